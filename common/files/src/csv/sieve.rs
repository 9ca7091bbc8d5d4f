//! Checks the rows of a CSV file as its reader would.
use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use ancho_core::{
    convert::{Guess, spelling},
    error::Result,
    object_stores::SourceFile,
    source::ReadOptions,
};
use arrow::datatypes::{DataType, FieldRef, Schema};

use super::{
    read_head,
    rows::{Reading, Readings},
    spellings::Spelling,
    syntax::Syntax,
};
use crate::{
    format::{Inspect, ReadTask, Split},
    text::{
        Chunks,
        sift::{BadRow, OnBadRow, Siftable, Sifted, sift},
    },
};

/// `place` gives the columns to check, with their positions among the file's names.
pub(crate) async fn run(
    file: &SourceFile,
    options: &ReadOptions,
    wanted: &Inspect,
    place: &(dyn Fn(&[String]) -> Vec<(usize, FieldRef)> + Sync),
    on_bad_row: &mut OnBadRow<'_>,
) -> Result<Sifted> {
    let mut chunks = Chunks::open(file, options).await?;
    let head = read_head(&mut chunks, options, wanted).await?;
    if head.format.columns == 0 {
        return Ok(Sifted::default());
    }
    let placed = place(&head.names);
    let readings = Box::pin(commonest_readings(file, options, wanted, &placed)).await?;
    let (columns, fields): (Vec<usize>, Vec<FieldRef>) = placed.into_iter().unzip();
    let split = Split { range: 0..0, first: 1, rows: None, bytes: 0 };
    let task = ReadTask { split, layout: String::new(), schema: Arc::new(Schema::new(fields)), columns, batch_size: 0 };
    let check =
        |_: &Syntax, text: &str, rows: usize| head.format.arrays(text, rows, &task, options, &readings).map(drop);
    sift(chunks, head.format.syntax, check, on_bad_row).await
}

/// Inference wants one spelling for all values, which a single bad row prevents. Here the majority decides.
async fn commonest_readings(
    file: &SourceFile,
    options: &ReadOptions,
    wanted: &Inspect,
    placed: &[(usize, FieldRef)],
) -> Result<Readings> {
    let mut chunks = Chunks::open(file, options).await?;
    let format = read_head(&mut chunks, options, wanted).await?.format;
    let mut votes = vec![BTreeMap::<Option<Spelling>, u64>::new(); placed.len()];
    let count = |_: &Syntax, text: &str, _: usize| {
        format.visit(text, options, |table, _| {
            for ((column, field), votes) in placed.iter().zip(&mut votes) {
                for value in table.column(*column, false).flatten() {
                    for found in spellings_as(field.data_type(), value.trim_ascii(), format.syntax.delimiter, options) {
                        *votes.entry(found).or_default() += 1;
                    }
                }
            }
        })
    };
    let mut ignore = |_: BadRow| -> Result<()> { Ok(()) };
    sift(chunks, format.syntax, count, &mut ignore).await?;
    let readings = placed.iter().zip(votes).map(|((column, _), votes)| {
        let most = votes.into_iter().min_by_key(|(_, count)| Reverse(*count)).and_then(|(found, _)| found);
        (*column, Reading { has_markers: true, ..most.map(Spelling::reading).unwrap_or_default() })
    });
    Ok(readings.collect())
}

/// Those in which the value is one of the type. `None` is the spelling that the options give.
fn spellings_as(to: &DataType, value: &str, delimiter: u8, options: &ReadOptions) -> Vec<Option<Spelling>> {
    let may_differ = to.is_temporal() || (to.is_numeric() && value.contains([',', '.']));
    if !may_differ || value.is_empty() {
        return Vec::new();
    }
    let mut guess = Guess::default();
    guess.observe(value, &options.text);
    if guess.is_typed() && (to.is_temporal() || delimiter != b';') {
        let has_point = to.is_numeric() && options.text.decimal_comma.is_none();
        return vec![has_point.then_some(Spelling::Number { decimal_comma: false })];
    }
    let is_of_type = |found: &Spelling| match *found {
        Spelling::Date(_) => {
            to.is_temporal() && (options.text.date_format.is_none() || found.has_day_first().is_none())
        }
        Spelling::Number { decimal_comma } => {
            to.is_numeric()
                && spelling::number(value, decimal_comma).is_some_and(|n| !to.is_integer() || !n.contains('.'))
        }
        Spelling::Time => false,
    };
    Spelling::of(value, options).into_iter().filter(is_of_type).map(Some).collect()
}

impl Siftable for Syntax {
    const RESUMES: bool = true;

    fn first(&self, bytes: &[u8]) -> (usize, Option<usize>) {
        let mut start = 0;
        while let Some(next) = self.skipped_line(bytes, start, true).filter(|next| *next > start) {
            start = next;
        }
        (start, None)
    }
}

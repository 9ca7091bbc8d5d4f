//! Checks the rows of a CSV file as its reader would.
use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use ancho_core::{
    convert::{Guess, spelling},
    error::Result,
    object_stores::SourceFile,
    source::ReadOptions,
};
use arrow::{
    array::AsArray,
    datatypes::{DataType, FieldRef, Schema},
};

use super::{
    amounts, read_head,
    rows::{Leniency, Readings, is_missing},
    spellings::Spelling,
    syntax::Syntax,
};
use crate::{
    format::{Inspect, ReadTask, Split},
    text::{
        Chunks, Fault, NULL_REFUSED,
        sift::{BadRow, OnBadRow, Siftable, Sifted, check_text_types, must_keep, sift},
    },
};

/// So many values tell whether an inferred key is a string.
const KEY_SAMPLE: usize = 1000;

/// `place` gives the columns to check, with their positions among the file's names. Those in `exact` must keep
/// their values as they are written.
pub(crate) async fn run(
    file: &SourceFile,
    options: &ReadOptions,
    wanted: &Inspect,
    place: &(dyn Fn(&[String]) -> Vec<(usize, FieldRef)> + Sync),
    exact: &[FieldRef],
    on_bad_row: &mut OnBadRow<'_>,
) -> Result<Sifted> {
    let mut chunks = Chunks::open(file, options).await?;
    let head = read_head(&mut chunks, options, wanted).await?;
    if head.format.columns == 0 {
        return Ok(Sifted::default());
    }
    let placed = place(&head.names);
    let (mut readings, typed_keys) = Box::pin(commonest_readings(file, options, wanted, &placed)).await?;
    for (column, field) in &placed {
        let is_exact = exact.iter().any(|other| other.name() == field.name());
        readings.entry(*column).or_default().leniency =
            if is_exact { Leniency::Markers } else { Leniency::MarkersAndUnits };
    }
    let mut kept = placed.clone();
    kept.retain(|(_, field)| must_keep(exact, field));
    let (task, kept) = (task_for(placed), task_for(kept));
    let mut lossless = options.clone();
    lossless.text.lossless = true;
    let check = |_: &Syntax, text: &str, rows: usize| -> Result<(), Fault> {
        let arrays = head.format.arrays(text, rows, &task, options, &readings)?;
        for key in &typed_keys {
            if arrays[*key].as_string::<i32>().iter().flatten().any(|value| is_null(value, options)) {
                return Err(Fault {
                    column: Some(task.schema.field(*key).name().clone()),
                    ..Fault::new(0, NULL_REFUSED)
                });
            }
        }
        if !kept.columns.is_empty() {
            head.format.arrays(text, rows, &kept, &lossless, &readings)?;
        }
        check_text_types(task.schema.fields(), &arrays)
    };
    sift(chunks, head.format.syntax, check, on_bad_row).await
}

fn task_for(placed: Vec<(usize, FieldRef)>) -> ReadTask {
    let (columns, fields): (Vec<usize>, Vec<FieldRef>) = placed.into_iter().unzip();
    let split = Split { range: 0..0, first: 1, rows: None, bytes: 0 };
    ReadTask { split, layout: String::new(), schema: Arc::new(Schema::new(fields)), columns, batch_size: 0 }
}

/// Inference wants one spelling for all values, which a single bad row prevents. Here the majority decides.
/// Also returns which of `placed` are keys that are checked as strings, but will be inferred as another type.
async fn commonest_readings(
    file: &SourceFile,
    options: &ReadOptions,
    wanted: &Inspect,
    placed: &[(usize, FieldRef)],
) -> Result<(Readings, Vec<usize>)> {
    let mut chunks = Chunks::open(file, options).await?;
    let format = read_head(&mut chunks, options, wanted).await?.format;
    let mut votes = vec![BTreeMap::<Option<Spelling>, u64>::new(); placed.len()];
    let is_inferred =
        |index: &usize| wanted.names.as_ref().is_none_or(|names| !names.contains(placed[*index].1.name()));
    let mut keys: Vec<(usize, Vec<bool>)> =
        (0..placed.len()).filter(is_inferred).map(|key| (key, Vec::new())).collect();
    let count = |_: &Syntax, text: &str, _: usize| {
        format.visit(text, options, |table, _| {
            for (key, typed) in &mut keys {
                let values = table.column(placed[*key].0, false).flatten().filter(|value| !is_null(value, options));
                let room = KEY_SAMPLE - typed.len();
                typed.extend(values.take(room).map(|value| has_type(value.trim_ascii(), options)));
            }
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
        (*column, most.map(Spelling::reading).unwrap_or_default())
    });
    keys.retain(|(_, typed)| typed.iter().filter(|typed| **typed).count() * 2 > typed.len());
    Ok((readings.collect(), keys.into_iter().map(|(key, _)| key).collect()))
}

/// In a column that is not a string.
fn is_null(value: &str, options: &ReadOptions) -> bool {
    let value = value.trim_ascii();
    value.is_empty() || is_missing(value, options)
}

fn has_type(value: &str, options: &ReadOptions) -> bool {
    let mut guess = Guess::default();
    guess.observe(value, &options.text);
    guess.is_typed() || !Spelling::of(value, options).is_empty()
}

/// Those in which the value is one of the type. `None` is the spelling that the options give.
fn spellings_as(to: &DataType, value: &str, delimiter: u8, options: &ReadOptions) -> Vec<Option<Spelling>> {
    let may_differ = to.is_temporal() || (to.is_numeric() && value.contains([',', '.']));
    if !may_differ || value.is_empty() {
        return Vec::new();
    }
    let plain = amounts::ungrouped(value);
    let value = plain.as_deref().unwrap_or(value);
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

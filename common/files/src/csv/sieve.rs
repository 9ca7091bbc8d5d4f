//! Checks the rows of a CSV file as its reader would.
use std::sync::Arc;

use ancho_core::{error::Result, object_stores::SourceFile, source::ReadOptions};
use arrow::datatypes::{FieldRef, Schema};

use super::{Layout, inspect, read_head, syntax::Syntax};
use crate::{
    format::{Inspect, ReadTask, Split},
    text::{
        self, Chunks,
        sift::{OnBadRow, Siftable, Sifted, sift},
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
    // Values in a spelling that is detected are not bad.
    let layout =
        Box::pin(inspect(file, options, wanted)).await.and_then(|found| text::decode_layout::<Layout>(&found.layout));
    let readings = layout.map(|layout| layout.readings).unwrap_or_default();
    let (columns, fields): (Vec<usize>, Vec<FieldRef>) = place(&head.names).into_iter().unzip();
    let split = Split { range: 0..0, first: 1, rows: None, bytes: 0 };
    let task = ReadTask { split, layout: String::new(), schema: Arc::new(Schema::new(fields)), columns, batch_size: 0 };
    let check =
        |_: &Syntax, text: &str, rows: usize| head.format.arrays(text, rows, &task, options, &readings).map(drop);
    sift(chunks, head.format.syntax, check, on_bad_row).await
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

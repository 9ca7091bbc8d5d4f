//! Readers of source files. A scheduler inspects each file for its columns and splits; executors read the splits.

mod binary;
mod columns;
mod csv;
mod format;
mod hive;
pub mod jsonl;
pub mod listing;
mod marked;
mod merge;
mod note;
pub mod parquet;
pub mod scan;
mod sieve;
mod survey;
mod text;
mod vortex;
pub mod write;

use std::sync::Arc;

use ancho_core::{
    error::Result,
    object_stores::SourceFile,
    source::{Format, ReadOptions},
};
use arrow::array::RecordBatch;
use futures::stream::BoxStream;

pub use self::{
    columns::Columns,
    format::{Column, Inspect, Inspection, ReadTask, Split, Values},
    merge::first_changed,
    sieve::Sieve,
    survey::{Survey, survey},
    text::{
        NULL_REFUSED, made_up_for, refused_null,
        sift::{BadRow, Sifted},
    },
};
use self::{columns::Known, merge::Detail, note::Note};

/// The columns and splits of one file.
///
/// # Errors
/// The file cannot be read in this format; the message names it.
pub async fn inspect(file: &SourceFile, options: &ReadOptions, wanted: &Inspect) -> Result<Inspection> {
    Ok(inspect_with_notes(file, options, wanted, &Known::default()).await?.0)
}

/// Also returns what was decided without being stated, and either no details or one for each column.
async fn inspect_with_notes(
    file: &SourceFile,
    options: &ReadOptions,
    wanted: &Inspect,
    known: &Known,
) -> Result<(Inspection, Vec<Note>, Vec<Detail>)> {
    Ok(match options.format {
        Format::Csv => {
            let (inspection, notes) = csv::inspect_with_notes(file, options, wanted).await?;
            (inspection, notes, Vec::new())
        }
        Format::Jsonl => {
            let (inspection, found) = jsonl::inspect_with_notes(file, options, wanted, known).await?;
            (inspection, found.notes, found.shapes.into_iter().map(Box::new).map(Detail::Shape).collect())
        }
        Format::Parquet => {
            let (inspection, notes, types) = parquet::inspect_with_notes(file, wanted, known).await?;
            (inspection, notes, types.into_iter().map(|own| own.map_or(Detail::None, Detail::Marked)).collect())
        }
        Format::Vortex => (vortex::inspect(file).await?, Vec::new(), Vec::new()),
    })
}

/// The rows of a split, in the task's types. An error names the file, the column and the line or row.
pub fn read(file: SourceFile, options: Arc<ReadOptions>, task: ReadTask) -> BoxStream<'static, Result<RecordBatch>> {
    match options.format {
        Format::Parquet => parquet::read(file, options, task),
        Format::Csv => csv::read(file, options, task),
        Format::Jsonl => jsonl::read(file, options, task),
        Format::Vortex => vortex::read(file, options, task),
    }
}

pub fn is_text(options: &ReadOptions) -> bool {
    matches!(options.format, Format::Csv | Format::Jsonl)
}

pub fn lacks_header(options: &ReadOptions) -> bool {
    is_text(options) && !options.csv.has_header
}

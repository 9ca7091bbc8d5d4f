//! Readers of source files. A scheduler inspects each file for its columns and splits; executors read the splits.

mod binary;
mod columns;
pub mod csv;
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
pub mod vortex;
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
};
pub use self::{
    merge::first_changed,
    sieve::Sieve,
    survey::{Survey, survey},
    text::{
        NULL_REFUSED, made_up_for, refused_null,
        sift::{BadRow, Sifted},
    },
};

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

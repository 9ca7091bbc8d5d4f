//! Released items that the product no longer uses.
use ancho_core::{
    error::Result,
    object_stores::SourceFile,
    source::{ReadOptions, data_format::Format},
};

use crate::{Inspect, Inspection, columns::Known, csv, jsonl, parquet, vortex};

/// The columns and splits of a file.
///
/// # Errors
/// The file cannot be read in this format; the message names it.
pub async fn inspect(file: &SourceFile, options: &ReadOptions, wanted: &Inspect) -> Result<Inspection> {
    match options.format() {
        Format::Parquet => parquet::inspect(file, options, wanted).await,
        Format::Csv => csv::inspect(file, options, wanted).await,
        Format::Jsonl => jsonl::inspect(file, options, wanted).await,
        Format::Vortex => vortex::inspect(file, options, wanted).await,
    }
}

/// The columns and splits of a file, from all of its rows.
///
/// # Errors
/// A record is not a valid JSON object, or exceeds a limit; the message names the file and the line.
pub async fn inspect_jsonl(file: &SourceFile, options: &ReadOptions, wanted: &Inspect) -> Result<Inspection> {
    Ok(jsonl::inspect_with_notes(file, options, wanted, &Known::default()).await?.0)
}

//! Rows as the bytes of a file.
use std::{mem, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    export::{escape_formula_names, escape_formulas, with_distinct_names},
    source::{Format, ReadOptions},
};
use arrow::{datatypes::SchemaRef, record_batch::RecordBatch};
use bytes::Bytes;
use datafusion::{error::DataFusionError, execution::SendableRecordBatchStream};
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use parquet::{
    arrow::{ArrowWriter, arrow_writer::ArrowWriterOptions},
    basic::{Compression, ZstdLevel},
    errors::ParquetError,
    file::properties::WriterProperties,
};

use super::{
    Framing, Style,
    csv_lines::CsvLines,
    json_lines::{self, JsonArray},
    logical_types,
    workbook::Workbook,
};

/// Each stream of a task holds one row group.
const MAX_ROW_GROUP_BYTES: usize = 64 << 20;

/// The rows of a query on their way into a format.
pub(super) struct Encoding {
    rows: SendableRecordBatchStream,
    schema: SchemaRef,
    encoder: Encoder,
    escapes_formulas: bool,
    /// Bytes that have not been handed out.
    out: Vec<u8>,
    ended: bool,
    /// The number of rows so far, or why there are no more.
    outcome: Result<u64>,
}

enum Encoder {
    /// With the columns as it takes them.
    Parquet(Box<ArrowWriter<Vec<u8>>>, SchemaRef),
    Csv(CsvLines),
    Jsonl,
    JsonArray(JsonArray),
    Workbook(Box<Workbook>),
}

impl Encoding {
    /// # Errors
    /// `Unsupported` if the format cannot be written or cannot hold the columns.
    pub(super) fn new(
        rows: SendableRecordBatchStream,
        schema: SchemaRef,
        options: &ReadOptions,
        Style { escapes_formulas, framing }: Style,
    ) -> Result<Self> {
        let schema = match options.format {
            Format::Csv if escapes_formulas => escape_formula_names(&schema),
            Format::Csv => schema,
            _ => with_distinct_names(&schema),
        };
        let mut out = Vec::new();
        let encoder = match options.format {
            Format::Parquet => {
                let level = ZstdLevel::try_new(3).map_err(|e| Error::internal(e.to_string()))?;
                let properties = WriterProperties::builder().set_compression(Compression::ZSTD(level)).build();
                let (stored, described) = logical_types::schemas(&schema).map_err(not_parquet)?;
                let settings = ArrowWriterOptions::new().with_properties(properties).with_parquet_schema(described);
                let writer = ArrowWriter::try_new_with_options(Vec::new(), Arc::clone(&stored), settings);
                Encoder::Parquet(Box::new(writer.map_err(not_parquet)?), stored)
            }
            Format::Csv if framing == Framing::Workbook => {
                Encoder::Workbook(Box::new(Workbook::new(&schema, options.csv.has_header)?))
            }
            Format::Csv => {
                let (lines, empty) =
                    (CsvLines::new(&options.csv, &schema)?, RecordBatch::new_empty(Arc::clone(&schema)));
                if framing == Framing::Bom {
                    out.extend_from_slice("\u{feff}".as_bytes());
                }
                out.extend_from_slice(lines.header());
                // Checks the types even if there are no rows.
                lines.rows(&empty, &mut out)?;
                Encoder::Csv(lines)
            }
            Format::Jsonl if framing == Framing::Array => Encoder::JsonArray(JsonArray::default()),
            Format::Jsonl => Encoder::Jsonl,
            Format::Vortex => {
                return Err(Error::unsupported("writing Vortex is not supported; use parquet, csv, tsv or jsonl"));
            }
        };
        Ok(Self { rows, schema, encoder, escapes_formulas, out, ended: false, outcome: Ok(0) })
    }

    /// The bytes. A failure only ends them and shows in [`outcome`](Self::outcome), because its kind would not survive
    /// the way through a compressor.
    pub(super) fn chunks(&mut self) -> BoxStream<'_, Result<Bytes, DataFusionError>> {
        let chunks = stream::unfold(self, |this| async move {
            if this.ended {
                return None;
            }
            if let Err(error) = this.advance().await {
                this.outcome = Err(error);
                return None;
            }
            let chunk = Bytes::from(mem::take(&mut this.out));
            Some((Ok(chunk), this))
        });
        chunks.fuse().boxed()
    }

    /// How many rows the chunks held, if they were complete.
    pub(super) fn outcome(self) -> Result<u64> {
        self.outcome
    }

    /// Encodes the next batch, or the end of the file.
    async fn advance(&mut self) -> Result<()> {
        let Some(batch) = self.rows.next().await else {
            self.ended = true;
            match &mut self.encoder {
                Encoder::Parquet(writer, _) => {
                    writer.finish().map_err(not_parquet)?;
                    self.out = mem::take(writer.inner_mut());
                }
                Encoder::JsonArray(array) => array.finish(&mut self.out),
                Encoder::Workbook(workbook) => workbook.finish(&mut self.out)?,
                Encoder::Csv(_) | Encoder::Jsonl => {}
            }
            return Ok(());
        };
        let batch = in_columns(batch?, &self.schema)?;
        if let Ok(count) = &mut self.outcome {
            *count += batch.num_rows() as u64;
        }
        match &mut self.encoder {
            Encoder::Parquet(writer, stored) => {
                let columns = self.schema.fields().iter().zip(batch.columns());
                let columns = columns.map(|(field, values)| logical_types::stored(field, values));
                let batch = RecordBatch::try_new(Arc::clone(stored), columns.collect::<Result<_>>()?)?;
                writer.write(&batch).map_err(not_parquet)?;
                if writer.in_progress_size() >= MAX_ROW_GROUP_BYTES {
                    writer.flush().map_err(not_parquet)?;
                }
                self.out = mem::take(writer.inner_mut());
                Ok(())
            }
            Encoder::Csv(lines) if self.escapes_formulas => lines.rows(&escape_formulas(&batch)?, &mut self.out),
            Encoder::Csv(lines) => lines.rows(&batch, &mut self.out),
            Encoder::Jsonl => json_lines::rows(&batch, &mut self.out),
            Encoder::JsonArray(array) => array.rows(&batch, &mut self.out),
            Encoder::Workbook(workbook) => workbook.rows(&batch, &mut self.out),
        }
    }
}

fn not_parquet(error: ParquetError) -> Error {
    Error::unsupported(format!("these columns cannot be stored as Parquet: {error}"))
}

/// The rows with the names and types of the file.
fn in_columns(batch: RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let columns = batch
        .columns()
        .iter()
        .zip(schema.fields())
        .map(|(column, field)| {
            ancho_core::calendar::infinity::cast(column, field.data_type()).map_err(|e| {
                Error::out_of_range(format!("column {} cannot be written as {}: {e}", field.name(), field.data_type()))
            })
        })
        .collect::<Result<Vec<_>>>()?;
    RecordBatch::try_new(Arc::clone(schema), columns)
        .map_err(|e| Error::internal(format!("rows do not fit what was announced: {e}")))
}

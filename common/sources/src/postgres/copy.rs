//! Reads a split by `COPY … TO STDOUT (FORMAT binary)`.
use std::{pin::Pin, time::Duration};

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, postgres::ConnectOptions},
};
use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    datatypes::SchemaRef,
};
use bytes::Bytes;
use futures::{FutureExt, StreamExt, stream};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use tokio_postgres::CopyOutStream;

use super::{
    column::ColumnBuilder,
    connection::{no_reply, timed},
    driver::Borrowed,
    error::of_client,
    pool::{self, Pooled},
    types::{OUTPUT_SETTINGS, PgType},
    values::{BadValue, take, take_value},
};
use crate::{Batches, unsupported::UnsupportedValues};

const SIGNATURE: &[u8] = b"PGCOPY\n\xff\r\n\0";
/// A batch ends early once its rows took this many bytes.
const BATCH_BYTES: usize = 8 << 20;
/// How long the server may take for the next row. A view may compute for long before its first.
const ROW_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// A part of a scan.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Split {
    pub(super) snapshot: String,
    pub(super) query: String,
    /// Those of the query's columns.
    pub(super) types: Vec<PgType>,
    /// The query prints values, and must do so as a stream does.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) prints: bool,
}

impl Split {
    pub(super) fn encode(&self) -> Result<Bytes> {
        serde_json::to_vec(self).map(Bytes::from).map_err(|error| Error::internal(format!("encode a split: {error}")))
    }
}

pub(crate) async fn read(remote: &Remote, split: Bytes, schema: SchemaRef, batch_rows: usize) -> Result<Batches> {
    let split: Split =
        serde_json::from_slice(&split).map_err(|error| Error::internal(format!("decode a split: {error}")))?;
    let mut connection = pool::for_split(&ConnectOptions::resolve(remote)?).await?;
    connection.begin(Some(&split.snapshot)).await?;
    if split.prints {
        let settings = OUTPUT_SETTINGS.map(|(name, value)| format!("SET LOCAL {name} = '{value}'"));
        timed(connection.batch_execute(&settings.join("; "))).await?;
    }
    connection.is_reusable = false;
    let sql = format!("COPY ({}) TO STDOUT (FORMAT binary)", split.query);
    let started = timeout(ROW_TIMEOUT, Box::pin(connection.copy_out(sql.as_str()))).await;
    let messages = Box::pin(started.map_err(|_| no_reply(ROW_TIMEOUT))?.map_err(of_client)?);
    let decoder = Decoder::new(schema, &split.types, &UnsupportedValues::of(remote));
    let reader = Reader { messages, connection: Some((connection.borrow_driver()?, connection)), decoder, batch_rows };
    let batches = stream::try_unfold(reader, |mut reader| async move {
        Ok::<_, Error>(reader.next_batch().await?.map(|batch| (batch, reader)))
    });
    Ok(batches.boxed())
}

struct Reader {
    messages: Pin<Box<CopyOutStream>>,
    /// `None` after the last row.
    connection: Option<(Borrowed, Pooled)>,
    decoder: Decoder,
    batch_rows: usize,
}

impl Reader {
    async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        while let Some((driver, connection)) = &mut self.connection
            && self.decoder.rows < self.batch_rows.max(1)
            && self.decoder.bytes < BATCH_BYTES
        {
            // Most rows are buffered already, and need no timer.
            let message = match self.messages.next().now_or_never() {
                Some(message) => message,
                None => {
                    timeout(ROW_TIMEOUT, driver.wait(self.messages.next())).await.map_err(|_| no_reply(ROW_TIMEOUT))?
                }
            };
            match message {
                Some(message) => self.decoder.push(&message.map_err(of_client)?)?,
                None if self.decoder.ended => {
                    connection.is_reusable = true;
                    self.connection = None;
                }
                None => return Err(Error::unavailable("PostgreSQL ended a COPY before its last row")),
            }
        }
        if self.decoder.rows == 0 { Ok(None) } else { self.decoder.finish().map(Some) }
    }
}

/// Turns the messages of a binary `COPY` into batches. The protocol never splits a row among messages.
struct Decoder {
    schema: SchemaRef,
    columns: Vec<ColumnBuilder>,
    started: bool,
    ended: bool,
    /// Of the current batch.
    rows: usize,
    bytes: usize,
}

impl Decoder {
    fn new(schema: SchemaRef, types: &[PgType], unsupported: &UnsupportedValues) -> Self {
        let fields = schema.fields().iter().zip(types);
        let columns = fields
            .map(|(field, pg_type)| ColumnBuilder::new(field.name(), pg_type).with(unsupported.clone()))
            .collect();
        Self { schema, columns, started: false, ended: false, rows: 0, bytes: 0 }
    }

    fn push(&mut self, mut message: &[u8]) -> Result<()> {
        let malformed = |_: BadValue| Error::invalid("PostgreSQL sent malformed COPY data");
        self.bytes += message.len();
        if !self.started {
            message = message.strip_prefix(SIGNATURE).ok_or(BadValue::Malformed).map_err(malformed)?;
            let _flags: [u8; 4] = take(&mut message).map_err(malformed)?;
            let _extension = take_value(&mut message).map_err(malformed)?;
            self.started = true;
        }
        while !message.is_empty() {
            let Ok(count) = usize::try_from(i16::from_be_bytes(take(&mut message).map_err(malformed)?)) else {
                self.ended = true;
                break;
            };
            if count != self.columns.len() {
                return Err(malformed(BadValue::Malformed));
            }
            for column in &mut self.columns {
                column.append(take_value(&mut message).map_err(malformed)?)?;
            }
            self.rows += 1;
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<RecordBatch> {
        let columns = self.columns.iter_mut().map(ColumnBuilder::finish).collect::<Result<_>>()?;
        let options = RecordBatchOptions::new().with_row_count(Some(self.rows));
        (self.rows, self.bytes) = (0, 0);
        RecordBatch::try_new_with_options(self.schema.clone(), columns, &options)
            .map_err(|error| Error::internal(format!("the rows of a split do not match its columns: {error}")))
    }
}

//! `COPY … FROM STDIN` as a bulk ingestion, and `COPY … TO STDOUT` as a query.
mod options;
mod reader;
mod split;
mod statement;
mod writer;

use std::{
    mem,
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    postgres::Format,
    sql_text::quoted_identifier,
};
use arrow::{
    array::RecordBatch,
    datatypes::{Schema, SchemaRef},
};
use datafusion::{
    error::DataFusionError, logical_expr::sqlparser::tokenizer::Span, physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{
    Stream, TryStreamExt, future,
    stream::{self, BoxStream},
};
use tokio::{sync::mpsc, task::JoinSet};

pub use self::{reader::Reader, statement::CopyStatement};
use self::{
    statement::{Rows, Target},
    writer::Writer,
};
use crate::{
    caller::RequestId,
    positions::{at_offset, moved},
    service::{CopiedTable, Ingest, WhereMissing, WhereThere},
    statements::Statements,
};

/// The data that makes one batch.
const CHUNK_BYTES: usize = 1 << 20;
/// After this time less makes one, so that a slow client does not look idle.
const CHUNK_TIME: Duration = Duration::from_secs(1);

/// A `COPY` that is ready for its rows.
pub(crate) struct Started {
    pub(crate) format: Format,
    pub(crate) columns: usize,
    pub(crate) transfer: Transfer,
}

pub(crate) enum Transfer {
    In(CopyIn),
    Out(CopyOut),
}

impl CopyStatement {
    pub(crate) async fn start(&self, statements: &Statements, transaction: Option<String>) -> Result<Started> {
        let (columns, transfer) = match &self.rows {
            Rows::IntoTable(target) => self.start_in(statements, target, transaction).await?,
            Rows::OfQuery(query, _) => self.start_out(statements, query, transaction).await?,
            Rows::OfTable(target) => {
                let query =
                    query_of(statements, target, transaction.as_deref()).await.map_err(|e| e.at_position(None))?;
                self.start_out(statements, &query, transaction).await?
            }
        };
        Ok(Started { format: self.options.format(), columns, transfer })
    }

    async fn start_in(
        &self,
        statements: &Statements,
        target: &Target,
        transaction: Option<String>,
    ) -> Result<(usize, Transfer)> {
        let table = CopiedTable { name: &target.name, transaction: transaction.as_deref(), is_written: true };
        let copied = statements.service.copied_columns(statements.context(), table).await;
        let schema = statements.checked(&self.sql, copied.and_then(|all| listed(all, &target.columns)))?;
        let zone = statements.context().settings.time_zone.as_deref();
        let reader = statements.checked(&self.sql, Reader::new(self, Arc::clone(&schema), zone))?;
        let (columns, (chunks, received)) = (schema.fields().len(), mpsc::channel(1));
        let mut name = target.name.clone();
        let ingest = Ingest {
            table: name.pop().unwrap_or_default(),
            schema: name.pop(),
            catalog: name.pop(),
            missing: WhereMissing::Fail,
            there: WhereThere::Append,
            rows: Box::pin(RecordBatchStreamAdapter::new(
                schema,
                batches(reader, received).map_err(DataFusionError::from),
            )),
        };
        let (statements, mut write) = (statements.clone(), JoinSet::new());
        write.spawn(async move { statements.ingest(ingest, transaction, RequestId::default()).await });
        Ok((columns, Transfer::In(CopyIn { data: Vec::new(), flushed: Instant::now(), chunks, write })))
    }

    async fn start_out(
        &self,
        statements: &Statements,
        query: &str,
        transaction: Option<String>,
    ) -> Result<(usize, Transfer)> {
        let prepared = statements.prepare(query, transaction).await.map_err(|error| self.relocated(error, query))?;
        if prepared.schema.fields().is_empty() {
            let error = Error::unsupported("the statement inside of COPY must return rows");
            return statements.checked(&self.sql, Err(self.relocated(at_offset(error, query, 0), query)));
        }
        let zone = statements.context().settings.time_zone.as_deref();
        let writer = Box::new(statements.checked(&self.sql, Writer::new(&self.options, &prepared.schema, zone))?);
        let batches = statements.run(prepared.handle).await.map_err(|error| self.relocated(error, query))?.rows;
        Ok((prepared.schema.fields().len(), Transfer::Out(CopyOut { writer, batches, rows: 0 })))
    }

    /// Moves an error of the query that gives the rows into the statement.
    fn relocated(&self, error: Error, query: &str) -> Error {
        match &self.rows {
            Rows::OfQuery(_, start) => moved(error, query, &self.sql, |at| start + at),
            Rows::OfTable(target) | Rows::IntoTable(target) => {
                let unknown = error.unresolved_name().map(|name| name.trim_matches('"'));
                let column = target.columns.iter().find(|(name, _)| unknown == Some(name.as_str()));
                error.at_position(None).at(column.map_or(Span::empty(), |(_, span)| *span))
            }
        }
    }
}

async fn query_of(statements: &Statements, target: &Target, transaction: Option<&str>) -> Result<String> {
    let quoted = |names: &[String]| names.iter().map(|name| quoted_identifier(name)).collect::<Vec<_>>();
    let name = quoted(&target.name).join(".");
    let mut columns = Vec::from_iter(target.columns.iter().map(|(name, _)| name.clone()));
    if columns.is_empty() {
        // This checks that the user may see the columns.
        let all = statements.prepare(&format!("SELECT * FROM {name}"), transaction.map(str::to_owned)).await?.schema;
        let table = CopiedTable { name: &target.name, transaction, is_written: false };
        let copied = match statements.service.copied_columns(statements.context(), table).await {
            Err(error) if error.kind == ErrorKind::NotFound => all,
            copied => copied?,
        };
        columns.extend(copied.fields().iter().map(|field| field.name().clone()));
    }
    Ok(format!("SELECT {} FROM {name}", quoted(&columns).join(", ")))
}

/// The named columns, or all.
fn listed(table: SchemaRef, names: &[(String, Span)]) -> Result<SchemaRef> {
    let mut fields = Vec::new();
    for (position, (name, span)) in names.iter().enumerate() {
        let Some((_, field)) = table.fields().find(name) else {
            let error = Error::invalid(format!("column {name} does not exist, or is generated"));
            return Err(error.with(Condition::UnknownColumn).at(*span));
        };
        if names[..position].iter().any(|(earlier, _)| earlier == name) {
            let error = Error::invalid(format!("column {name} is listed twice"));
            return Err(error.with(Condition::DuplicateColumn).at(*span));
        }
        fields.push(Arc::clone(field));
    }
    Ok(if fields.is_empty() { table } else { Arc::new(Schema::new(fields)) })
}

struct Chunk {
    data: Vec<u8>,
    is_last: bool,
}

/// The write draws these, so they are parsed on a compute thread. Without a last chunk they end in an error.
fn batches(reader: Reader, chunks: mpsc::Receiver<Chunk>) -> impl Stream<Item = Result<RecordBatch>> + Send {
    let batches = stream::try_unfold(Some((reader, chunks)), |open| async move {
        let Some((mut reader, mut chunks)) = open else { return Ok(None) };
        let chunk = chunks.recv().await.ok_or_else(|| Error::new(ErrorKind::Cancelled, "the client aborted COPY"))?;
        let batch = reader.read(&chunk.data, chunk.is_last)?;
        Ok::<_, Error>(Some((batch, (!chunk.is_last).then_some((reader, chunks)))))
    });
    batches.try_filter(|batch: &RecordBatch| future::ready(batch.num_rows() > 0))
}

/// Takes the client's data. If it is dropped before [`CopyIn::finish`], nothing is written.
pub(crate) struct CopyIn {
    data: Vec<u8>,
    flushed: Instant,
    chunks: mpsc::Sender<Chunk>,
    write: JoinSet<Result<i64>>,
}

impl CopyIn {
    /// Waits while the write is behind.
    pub(crate) async fn send(&mut self, data: &[u8]) -> Result<()> {
        for part in data.chunks(CHUNK_BYTES) {
            self.data.extend_from_slice(part);
            if (self.data.len() >= CHUNK_BYTES || self.flushed.elapsed() >= CHUNK_TIME) && !self.flush(false).await {
                return self.outcome().await.and(Err(Error::internal("COPY ended before its data")));
            }
        }
        Ok(())
    }

    /// Returns the number of rows.
    pub(crate) async fn finish(mut self) -> Result<i64> {
        self.flush(true).await;
        self.outcome().await
    }

    /// Returns whether the write still reads.
    async fn flush(&mut self, is_last: bool) -> bool {
        let next = Vec::with_capacity(if is_last { 0 } else { self.data.len() * 9 / 8 });
        let is_sent = self.chunks.send(Chunk { data: mem::replace(&mut self.data, next), is_last }).await.is_ok();
        self.flushed = Instant::now();
        is_sent
    }

    async fn outcome(&mut self) -> Result<i64> {
        match self.write.join_next().await {
            Some(Ok(outcome)) => outcome,
            _ => Err(Error::internal("COPY ended abnormally")),
        }
    }
}

/// Gives the data for the client. Dropping it cancels the query.
pub(crate) struct CopyOut {
    writer: Box<Writer>,
    batches: BoxStream<'static, Result<RecordBatch>>,
    rows: i64,
}

impl CopyOut {
    pub(crate) async fn next(&mut self) -> Result<Option<RecordBatch>> {
        self.batches.try_next().await
    }

    /// Appends the messages of a batch.
    pub(crate) fn write(&mut self, batch: &RecordBatch, out: &mut Vec<u8>) -> Result<()> {
        self.rows += batch.num_rows() as i64;
        self.writer.write(batch, out)
    }

    /// Appends what follows the rows, and returns their number.
    pub(crate) fn finish(mut self, out: &mut Vec<u8>) -> Result<i64> {
        self.writer.finish(out).map(|()| self.rows)
    }
}

//! A bound statement, and the rows that it has yet to send. It holds at most one batch of them.
use std::sync::Arc;

use ancho_core::{
    error::Error,
    postgres::{Format, Origin, PgType},
};
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use futures::{TryStreamExt, stream::BoxStream};
use pgwire::messages::data::{FieldDescription, NoData, RowDescription};
use tokio_util::sync::CancellationToken;

use super::{
    failure::{Failure, Result, WRONG_STATE},
    rows::RowEncoder,
    statement::Statement,
    tag::Tag,
    wire::Wire,
};
use crate::{handle::StatementHandle, metrics::StatementMeter};

/// The label of this front end's metrics.
pub(super) const FRONTEND: &str = "postgres";

/// The columns of a result, which a statement shares with its portals.
#[derive(PartialEq, Eq)]
pub(super) struct Columns {
    pub schema: SchemaRef,
    origins: Vec<Origin>,
}

impl Columns {
    pub fn new(schema: SchemaRef) -> Arc<Self> {
        let origins = Origin::of_columns(&schema).collect();
        Arc::new(Self { schema, origins })
    }
}

pub(super) struct Portal {
    pub columns: Option<Arc<Columns>>,
    pub formats: Vec<Format>,
    pub state: State,
    pub lifetime: Lifetime,
    /// The number of savepoints that are older than it.
    pub depth: usize,
}

pub(super) enum State {
    /// It has a handle if the scheduler runs the statement.
    Bound(Arc<Statement>, Option<Box<StatementHandle>>),
    Open(Box<Rows>),
    /// A `FETCH` with so many rows left to take from this cursor.
    Fetching(String, u64),
    /// It has failed, or has run and has no rows.
    Done,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Lifetime {
    Transaction,
    /// A cursor `WITH HOLD` whose transaction is open.
    SessionIfCommitted,
    Session,
}

pub(super) struct Rows {
    /// `None` after the last batch.
    source: Option<(BoxStream<'static, std::result::Result<RecordBatch, Error>>, StatementMeter)>,
    /// What a row limit left of a batch.
    rest: Option<RecordBatch>,
    pub position: u64,
    pub tag: Tag,
}

impl Portal {
    pub fn rows(&mut self) -> Result<&mut Rows> {
        match &mut self.state {
            State::Open(rows) => Ok(rows.as_mut()),
            _ => Err(Failure::new(WRONG_STATE, "the portal is not open: it has failed, has ended or was never run")),
        }
    }

    /// Sends up to `most` rows, or skips them if there is no encoder. Returns their number.
    pub async fn advance(
        &mut self,
        wire: &mut Wire,
        cancel: &CancellationToken,
        encoder: Option<&RowEncoder>,
        most: u64,
    ) -> Result<u64> {
        let rows = self.rows()?;
        let sent = rows.advance(wire, cancel, encoder, most).await;
        if let Err(failure) = &sent {
            if let Some((_, meter)) = &mut rows.source {
                meter.fail(failure.cause.kind);
            }
            // Going on would leave rows out.
            self.state = State::Done;
        }
        sent
    }
}

impl Rows {
    pub fn new(
        batches: BoxStream<'static, std::result::Result<RecordBatch, Error>>,
        meter: StatementMeter,
        tag: Tag,
    ) -> Box<Self> {
        Box::new(Self { source: Some((batches, meter)), rest: None, position: 0, tag })
    }

    async fn advance(
        &mut self,
        wire: &mut Wire,
        cancel: &CancellationToken,
        encoder: Option<&RowEncoder>,
        most: u64,
    ) -> Result<u64> {
        let mut sent = 0;
        while sent < most {
            let Some((batches, meter)) = &mut self.source else { break };
            // A client that stops at a row limit has what it asked for.
            meter.succeed();
            let next = match self.rest.take() {
                Some(rest) => Some(rest),
                None => wire.unless_cancelled(cancel, batches.try_next()).await?,
            };
            let Some(mut batch) = next else {
                self.source = None;
                break;
            };
            let count = batch.num_rows().min(usize::try_from(most - sent).unwrap_or(usize::MAX));
            if count < batch.num_rows() {
                self.rest = Some(batch.slice(count, batch.num_rows() - count));
                batch = batch.slice(0, count);
            }
            if let Some(encoder) = encoder {
                encoder.data_rows(&batch, &mut wire.output).map_err(Failure::of_encoding)?;
                meter.add_rows(count);
                wire.flush_if_full().await?;
            }
            sent += count as u64;
        }
        self.position += sent;
        Ok(sent)
    }
}

/// Sends the description of a result. Without `formats`, it is in text.
pub(super) fn describe(wire: &mut Wire, columns: Option<&Columns>, formats: &[Format]) -> Result<()> {
    let Some(columns) = columns else { return wire.send(NoData::new()) };
    let fields = columns.schema.fields().iter().zip(&columns.origins).enumerate().map(|(at, (field, origin))| {
        let (name, of) = (field.name().replace('\0', " "), PgType::of(field));
        let format = formats.get(at).map_or(0, |format| format.code());
        FieldDescription::new(
            name,
            origin.table.cast_signed(),
            origin.column,
            of.oid(),
            of.length(),
            PgType::modifier(field),
            format,
        )
    });
    wire.send(RowDescription::new(fields.collect()))
}

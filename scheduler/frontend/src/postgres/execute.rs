//! Runs a portal: starts its statement, and sends its rows.
use std::mem;

use ancho_core::{
    error::{Error, ErrorKind},
    postgres::Format,
};
use futures::{StreamExt, stream};
use pgwire::messages::{
    PgWireFrontendMessage as Frontend,
    copy::{CopyDone, CopyInResponse, CopyOutResponse},
};

use super::{
    SLICE_BYTES,
    connection::Connection,
    copy::{CopyStatement, Transfer},
    cursor::{Declare, Fetch},
    failure::{Failure, LIMIT_EXCEEDED, NO_TRANSACTION, Result},
    portal::{FRONTEND, Lifetime, Portal, Rows, State},
    rows::RowEncoder,
    statement::{Planned, Statement},
};
use crate::{
    block::{Deallocate, Status},
    caller::RequestId,
    handle::StatementHandle,
    metrics::{Measured, StatementMeter},
    service::StatementKind,
    session::commands::SessionCommand,
    split::{encoded_bytes, split_batch},
};

/// How an Execute ends.
pub(super) enum End {
    Complete(String),
    Suspended,
    Empty,
}

enum Started {
    Ended(End),
    Rows(State),
}

fn complete(tag: impl Into<String>) -> Started {
    Started::Ended(End::Complete(tag.into()))
}

impl Connection {
    /// Runs a portal until it has sent `most` rows.
    pub(super) async fn run(&mut self, name: &str, most: u64) -> Result<End> {
        let before = mem::replace(&mut self.portals.get(name)?.state, State::Done);
        let state = match before {
            State::Bound(statement, handle) => match self.start(&statement, handle).await? {
                Started::Ended(end) => return Ok(end),
                Started::Rows(state) => state,
            },
            state => state,
        };
        let zone = self.settings().time_zone;
        let portal = self.portals.get(name)?;
        let columns = portal.columns.clone();
        let encoder =
            columns.as_ref().map(|columns| RowEncoder::new(&columns.schema, &portal.formats, zone.as_deref()));
        let (sent, tag) = if let State::Fetching(cursor, left) = state {
            let source = self.portals.get(&cursor)?;
            if source.columns != columns {
                return Err(Failure::changed_result());
            }
            let sent = source.advance(&mut self.wire, &self.cancel.token, encoder.as_ref(), most.min(left)).await?;
            self.portals.get(name)?.state = State::Fetching(cursor, left - sent);
            (sent, format!("FETCH {sent}"))
        } else {
            portal.state = state;
            let sent = portal.advance(&mut self.wire, &self.cancel.token, encoder.as_ref(), most).await?;
            (sent, portal.rows()?.tag.text(sent))
        };
        Ok(if sent == most { End::Suspended } else { End::Complete(tag) })
    }

    async fn start(&mut self, statement: &Statement, handle: Option<Box<StatementHandle>>) -> Result<Started> {
        let handle = handle.map(|handle| StatementHandle { transaction: self.block.transaction(), ..*handle });
        match (statement, handle) {
            (Statement::Sql(planned), Some(handle)) if handle.kind == StatementKind::Query => {
                Ok(Started::Rows(self.open(planned, handle).await?))
            }
            (Statement::Sql(planned), Some(handle)) => self.update(planned, handle).await,
            (Statement::Declare(declare, planned), Some(handle)) => self.declare(declare, planned, handle).await,
            (Statement::Sql(_) | Statement::Declare(..), None) => {
                Err(Error::internal("the portal is not bound").into())
            }
            (Statement::Empty, _) => Ok(Started::Ended(End::Empty)),
            (Statement::Control(sql), _) => Box::pin(self.control(sql)).await,
            (Statement::Deallocate(which, sql), _) => Box::pin(self.deallocate(which, sql)).await,
            (Statement::Fetch(fetch, sql), _) => {
                self.statements().checked(sql, self.portals.get(&fetch.name))?;
                self.fetch(fetch).await
            }
            (Statement::Close(Some(name), sql), _) => {
                self.statements().checked(sql, self.portals.get(name))?;
                self.portals.remove(name);
                Ok(complete("CLOSE CURSOR"))
            }
            (Statement::Close(None, _), _) => {
                self.portals.clear();
                Ok(complete("CLOSE CURSOR ALL"))
            }
            (Statement::Copy(copy), _) => {
                let mut meter = StatementMeter::start(FRONTEND, Measured::Update);
                let copied = Box::pin(self.copy(copy, &mut meter)).await;
                let rows = copied.inspect_err(|failure| meter.fail(failure.cause.kind))?;
                Ok(meter.finish_counted(Ok((complete(format!("COPY {rows}")), rows)))?)
            }
        }
    }

    async fn open(&mut self, planned: &Planned, handle: StatementHandle) -> Result<State> {
        let (statements, mut meter) = (self.statements(), StatementMeter::start(FRONTEND, Measured::Query));
        let query = Box::pin(statements.run_query(planned.text.clone(), handle));
        let started = self.wire.unless_cancelled(&self.cancel.token, query).await;
        let result = started.inspect_err(|failure| meter.fail(failure.cause.kind))?;
        if planned.columns.as_ref().is_some_and(|columns| columns.schema.fields().len() != result.schema.fields().len())
        {
            return Err(Failure::changed_result());
        }
        Ok(State::Open(Rows::new(result.rows, meter, planned.tag.clone())))
    }

    async fn update(&mut self, planned: &Planned, handle: StatementHandle) -> Result<Started> {
        let (statements, mut meter) = (self.statements(), StatementMeter::start(FRONTEND, Measured::Update));
        // A cancel request reaches the write itself, which alone knows whether it has committed.
        let update = Box::pin(statements.apply_one(planned.text.clone(), handle, RequestId::default(), usize::MAX));
        let applied = self.wire.while_open(update).await;
        let done = applied.inspect_err(|failure| meter.fail(failure.cause.kind))?;
        self.cancel.reset();
        if let Some(returned) = done.parameters {
            let batches = stream::iter(split_batch(returned, SLICE_BYTES)).map(Ok).boxed();
            return Ok(Started::Rows(State::Open(Rows::new(batches, meter, planned.tag.clone()))));
        }
        let rows = done.changed.unwrap_or(0);
        Ok(meter.finish_counted(Ok((complete(planned.tag.text(rows.unsigned_abs())), rows)))?)
    }

    async fn control(&mut self, sql: &str) -> Result<Started> {
        let statements = self.statements();
        let tag = self.block.control(&statements, sql).await;
        self.close_portals_if_idle(matches!(tag, Ok("COMMIT")));
        if matches!(tag, Ok("DISCARD ALL")) {
            self.prepared.clear();
            self.portals.clear();
        }
        if let (Ok(_), Some(Ok(command))) = (&tag, SessionCommand::parse(sql)) {
            self.follow_savepoints(&command);
        }
        let tag = tag?;
        self.note_control(tag);
        Ok(complete(tag))
    }

    /// `ROLLBACK TO` closes the portals that are younger than its savepoint: they may hold rows that it has undone.
    fn follow_savepoints(&mut self, command: &SessionCommand) {
        match command {
            SessionCommand::Savepoint(name) => self.savepoints.push(name.clone()),
            SessionCommand::Release(name) | SessionCommand::RollBackTo(name) => {
                let is_release = matches!(command, SessionCommand::Release(_));
                let older = self.savepoints.iter().rposition(|known| known == name).unwrap_or(0);
                self.savepoints.truncate(older + usize::from(!is_release));
                self.portals.retain(|portal| {
                    if is_release {
                        portal.depth = portal.depth.min(older);
                    }
                    portal.depth <= older
                });
            }
            _ => {}
        }
    }

    /// The statements of `PREPARE` are the scheduler's, and those of Parse are here.
    async fn deallocate(&mut self, which: &Deallocate, sql: &str) -> Result<Started> {
        let tag = match which {
            Deallocate::Named(name) if self.prepared.contains(name) => {
                self.prepared.remove(name);
                return Ok(complete("DEALLOCATE"));
            }
            Deallocate::Named(_) => "DEALLOCATE",
            Deallocate::All => {
                self.prepared.clear();
                "DEALLOCATE ALL"
            }
        };
        let (statements, transaction) = (self.statements(), self.block.transaction());
        statements.update_text(sql, transaction, RequestId::default()).await?;
        Ok(complete(tag))
    }

    async fn declare(&mut self, declare: &Declare, planned: &Planned, handle: StatementHandle) -> Result<Started> {
        if !declare.holds && self.block.status() == Status::Idle {
            return Err(Failure::new(NO_TRANSACTION, "a cursor needs a transaction, or WITH HOLD"));
        }
        let bytes = handle.sql.len() + handle.parameters.as_ref().map_or(0, encoded_bytes);
        // It starts now, so that it sees no later write.
        let state = self.open(planned, handle).await?;
        let columns = planned.columns.clone();
        let format = if declare.is_binary { Format::Binary } else { Format::Text };
        let formats = vec![format; columns.as_ref().map_or(0, |columns| columns.schema.fields().len())];
        let lifetime = if declare.holds { Lifetime::SessionIfCommitted } else { Lifetime::Transaction };
        let depth = self.savepoints.len();
        self.portals.insert(declare.name.clone(), Portal { columns, formats, state, lifetime, depth }, bytes)?;
        Ok(complete("DECLARE CURSOR"))
    }

    async fn fetch(&mut self, fetch: &Fetch) -> Result<Started> {
        // asyncpg moves in portals that it has only bound.
        if let State::Bound(statement, Some(handle)) = &self.portals.get(&fetch.name)?.state {
            let (statement, handle) = (statement.clone(), handle.as_ref().clone());
            if let (Statement::Sql(planned), StatementKind::Query) = (statement.as_ref(), handle.kind) {
                let handle = StatementHandle { transaction: self.block.transaction(), ..handle };
                let state = self.open(planned, handle).await?;
                self.portals.get(&fetch.name)?.state = state;
            }
        }
        let cursor = self.portals.get(&fetch.name)?;
        let (skipped, taken) = fetch.direction.steps(cursor.rows()?.position)?;
        cursor.advance(&mut self.wire, &self.cancel.token, None, skipped).await?;
        if !fetch.discards {
            return Ok(Started::Rows(State::Fetching(fetch.name.clone(), taken)));
        }
        let moved = cursor.advance(&mut self.wire, &self.cancel.token, None, taken).await?;
        Ok(complete(format!("MOVE {moved}")))
    }

    async fn copy(&mut self, copy: &CopyStatement, meter: &mut StatementMeter) -> Result<i64> {
        let (statements, transaction) = (self.statements(), self.block.transaction());
        let (wire, cancel) = (&mut self.wire, &self.cancel.token);
        let started = wire.unless_cancelled(cancel, Box::pin(copy.start(&statements, transaction))).await?;
        let columns = i16::try_from(started.columns).map_err(|_| Failure::new(LIMIT_EXCEEDED, "too many columns"))?;
        let (format, formats) = (i8::from(started.format.code() != 0), vec![started.format.code(); started.columns]);
        match started.transfer {
            Transfer::In(mut rows) => {
                wire.send(CopyInResponse::new(format, columns, formats))?;
                wire.flush().await?;
                loop {
                    let message = cancel.run_until_cancelled(wire.receive()).await.ok_or_else(Failure::cancelled)??;
                    match message {
                        Frontend::CopyData(data) => rows.send(&data.data).await?,
                        Frontend::CopyDone(_) => return wire.while_open(rows.finish()).await,
                        Frontend::CopyFail(fail) => {
                            let text = format!("the client aborted the COPY: {}", fail.message);
                            return Err(Error::new(ErrorKind::Cancelled, text).into());
                        }
                        // Clients send these before they know that the statement is a COPY.
                        Frontend::Flush(_) | Frontend::Sync(_) => {}
                        _ => return Err(Failure::malformed("expected the data of the COPY")),
                    }
                }
            }
            Transfer::Out(mut rows) => {
                meter.measure(Measured::Query);
                wire.send(CopyOutResponse::new(format, columns, formats))?;
                while let Some(batch) = wire.unless_cancelled(cancel, rows.next()).await? {
                    rows.write(&batch, &mut wire.output)?;
                    wire.flush_if_full().await?;
                }
                let count = rows.finish(&mut wire.output)?;
                wire.send(CopyDone::new())?;
                Ok(count)
            }
        }
    }
}

//! GetFlightInfo, GetSchema and DoGet: describing what a command asks for, and fetching it.
use ancho_core::error::{Error, Result};
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use arrow_flight::{
    FlightDescriptor, FlightEndpoint, FlightInfo, Ticket,
    sql::{Command, SqlInfo},
};
use bytes::Bytes;
use futures::{StreamExt, stream};
use prost::Message;

use super::{
    call::Call, decode_command, decode_descriptor, encode::schema_bytes, metadata::metadata_batch, refused,
    ticket::StatementTicket,
};
use crate::{
    handle::StatementHandle,
    metrics::{Measured, StatementMeter},
    service::StatementKind,
    statements::EdgeRows,
};

/// Flight's location for the server that gave the ticket.
const SAME_SERVER: &str = "arrow-flight-reuse-connection://?";
/// More than an endpoint takes beside its handle and settings.
const ENDPOINT_BYTES: usize = 1024;

impl Call {
    /// The statement that a command names, and the schema of its result; `None` for another command.
    pub(super) async fn planned(&self, command: &Command) -> Result<Option<(StatementHandle, SchemaRef)>> {
        let handle = match command {
            Command::CommandStatementQuery(query) => {
                let transaction = self.transaction(query.transaction_id.as_ref())?;
                let prepared = self.statements.prepare(&query.query, transaction).await?;
                if prepared.handle.kind == StatementKind::Query {
                    return Ok(Some((prepared.handle, prepared.schema)));
                }
                prepared.handle
            }
            Command::CommandPreparedStatementQuery(query) => self.prepared(&query.prepared_statement_handle)?.0,
            _ => return Ok(None),
        };
        let schema = self.statements.announced(&handle).await?;
        Ok(Some((handle, schema)))
    }

    /// The answer to a metadata command.
    fn metadata(&self, command: &Command) -> Result<RecordBatch> {
        // The ADBC driver asks just this when it connects, but not when it reconnects.
        if let Command::CommandGetSqlInfo(asked) = command
            && asked.info == [SqlInfo::FlightSqlServerTransaction as u32]
        {
            self.note_transaction(None);
        }
        let (service, context) = (self.statements.service.as_ref(), self.statements.context());
        metadata_batch(command, service, context, self.shared.transaction_idle, self.driver.is_java())?
            .ok_or_else(|| refused(command))
    }

    /// The schema of what a descriptor asks for.
    pub(super) async fn schema(&self, command: &Command) -> Result<SchemaRef> {
        if let Command::TicketStatementQuery(ticket) = command {
            let handle = StatementHandle::decode_for(self.owner(), &ticket.statement_handle)?;
            return self.statements.announced(&handle).await;
        }
        match self.planned(command).await? {
            Some((_, schema)) => Ok(schema),
            None => Ok(self.metadata(command)?.schema()),
        }
    }

    /// Schema and ticket of what a descriptor asks for. Applies it if it is an update.
    pub(super) async fn info(&self, descriptor: FlightDescriptor, meter: &mut StatementMeter) -> Result<FlightInfo> {
        let command = decode_descriptor(&descriptor.cmd)?;
        let planned = match &command {
            Command::CommandPreparedStatementQuery(query) => {
                let (handle, encoded) = self.prepared(&query.prepared_statement_handle)?;
                let schema = self.statements.announced(&handle).await?;
                Some((handle, schema, Some(encoded)))
            }
            other => self.planned(other).await?.map(|(handle, schema)| (handle, schema, None)),
        };
        let (schema, endpoint) = match planned {
            None => (self.metadata(&command)?.schema(), vec![endpoint_of(command.into_any().encode_to_vec().into())]),
            Some((handle, ..)) if handle.kind == StatementKind::Update => {
                let done = self.apply(handle, meter).await?;
                (self.statements.announced(&done).await?, self.endpoints(&done, self.encode(&done)?).await?)
            }
            Some((handle, schema, Some(encoded))) if encoded.len() <= self.limit / 2 => {
                (schema, self.endpoints(&handle, encoded).await?)
            }
            // Encoding checks that the client takes a handle of this size.
            Some((handle, schema, _)) => (schema, self.endpoints(&handle, self.encode(&handle)?).await?),
        };
        let mut info = FlightInfo {
            schema: schema_bytes(&self.shown(schema))?,
            ordered: endpoint.len() == 1,
            endpoint,
            ..FlightInfo::new().with_descriptor(descriptor)
        };
        // The descriptor repeats what the client sent, with the parameters that the ticket carries too.
        if info.encoded_len() > self.limit {
            info.flight_descriptor = None;
        }
        Ok(info)
    }

    /// One endpoint, or one for each part of the result if the session asks for that.
    async fn endpoints(&self, handle: &StatementHandle, encoded: Bytes) -> Result<Vec<FlightEndpoint>> {
        let context = self.statements.context();
        let whole = StatementTicket::new(encoded.clone(), context).to_bytes();
        // Each ticket repeats the statement, and all go into one message.
        let most = context.settings.result_endpoints().min(self.limit / 2 / (whole.len() + ENDPOINT_BYTES));
        let mut endpoints = Vec::new();
        for (part, url) in self.statements.split(handle, most).await? {
            let part = Some(serde_json::to_string(&part).map_err(|e| Error::internal(e.to_string()))?);
            let endpoint =
                endpoint_of(StatementTicket { part, ..StatementTicket::new(encoded.clone(), context) }.to_bytes());
            endpoints.push(match url {
                Some(url) => endpoint.with_location(url).with_location(SAME_SERVER),
                None => endpoint,
            });
        }
        Ok(if endpoints.is_empty() { vec![endpoint_of(whole)] } else { endpoints })
    }

    /// Applies an update; the handle that tells its outcome, however often it is fetched.
    async fn apply(&self, handle: StatementHandle, meter: &mut StatementMeter) -> Result<StatementHandle> {
        meter.measure(Measured::Update);
        let done = self.statements.apply(handle, self.request(), self.limit).await?;
        meter.add_rows(usize::try_from(done.changed.unwrap_or(0)).unwrap_or(0));
        Ok(done)
    }

    /// Starts what a ticket asks for.
    pub(super) async fn rows(&self, ticket: &Bytes) -> Result<EdgeRows> {
        if let Some(ticket) = StatementTicket::read(ticket)? {
            self.check_not_cancelled(&ticket)?;
            if let Some(rows) = self.job_rows(&ticket)? {
                return Ok(rows);
            }
            let handle = StatementHandle::decode_for(self.owner(), &ticket.handle)?;
            let statements = self.statements.for_request(ticket.context(self.statements.context())?);
            return statements.run(handle).await;
        }
        // A statement by its text is no ticket: it would be planned again with every fetch.
        match decode_command(ticket)? {
            Command::CommandPreparedStatementQuery(query) => {
                let (handle, _) = self.prepared(&query.prepared_statement_handle)?;
                self.statements.run(handle).await
            }
            command => {
                let batch = self.metadata(&command)?;
                Ok(EdgeRows { schema: batch.schema(), rows: stream::iter([Ok(batch)]).boxed() })
            }
        }
    }
}

fn endpoint_of(ticket: Bytes) -> FlightEndpoint {
    FlightEndpoint::new().with_ticket(Ticket::new(ticket))
}

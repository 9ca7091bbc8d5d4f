//! DoPut: updates, and parameters bound to prepared statements.
use std::sync::{Arc, OnceLock};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    ipc::{self, string_views},
    limits::{memory::process_memory, too_large},
};
use arrow::{
    array::RecordBatch,
    compute::concat_batches,
    datatypes::SchemaRef,
    ipc::{MessageHeader, root_as_message, writer::IpcWriteOptions},
};
use arrow_flight::{
    FlightData, SchemaAsIpc,
    decode::{DecodedPayload, FlightDataDecoder},
    error::FlightError,
    sql::{
        Command, CommandStatementIngest, DoPutPreparedStatementResult, DoPutUpdateResult, TableExistsOption,
        TableNotExistOption,
    },
};
use bytes::Bytes;
use datafusion::{execution::SendableRecordBatchStream, physical_plan::stream::RecordBatchStreamAdapter};
use futures::{StreamExt, TryStreamExt, stream};
use prost::Message;
use tonic::Streaming;

use super::{
    bindings::{statement_id, with_statement_id},
    call::Call,
    decode_command, jdbc, refused, undecodable,
};
use crate::{
    handle::StatementHandle,
    ingest_options::{until_end_marker, with_layout},
    service::{Ingest, WhereMissing, WhereThere},
};

type Messages = stream::BoxStream<'static, Result<FlightData, tonic::Status>>;

const NOTHING_SENT: &str = "the client sent nothing, not even a table's name, as the Go and ADBC drivers do for data \
                            without batches; to ingest no rows, send one empty batch, such as \
                            pyarrow.RecordBatch.from_pandas(frame)";

impl Call {
    /// Takes what a client puts; the metadata of the answer, and how many rows were changed.
    pub(super) async fn put(&self, mut messages: Streaming<FlightData>) -> Result<(Bytes, i64)> {
        // Not answered with 0 rows: the call may have been meant to create a table, or to replace its rows.
        let first = messages.message().await.map_err(not_received)?.ok_or_else(|| Error::invalid(NOTHING_SENT))?;
        let descriptor = first
            .flight_descriptor
            .clone()
            .ok_or_else(|| Error::invalid("the first message put carries no descriptor"))?;
        match decode_command(&descriptor.cmd)? {
            Command::CommandStatementUpdate(update) => {
                let transaction = self.transaction(update.transaction_id.as_ref())?;
                self.statements.update_text(&update.query, transaction, self.request()).await.map(updated)
            }
            Command::CommandPreparedStatementQuery(query) => {
                let bound = self.bind_query(&query.prepared_statement_handle, first, messages).await?;
                let answer = DoPutPreparedStatementResult { prepared_statement_handle: Some(bound) };
                Ok((answer.encode_to_vec().into(), 0))
            }
            Command::CommandPreparedStatementUpdate(update) => {
                let mut handle = StatementHandle::decode_for(self.owner(), &update.prepared_statement_handle)?;
                self.join_transaction(&mut handle);
                // JDBC and Go drivers send the rows along with the update instead of binding them first.
                let handle = self.bind(handle, first, messages).await?;
                self.statements.update(handle, self.request()).await.map(updated)
            }
            Command::CommandStatementIngest(command) => {
                let transaction = self.transaction_of_ingestion(command.transaction_id.as_ref())?;
                let rows = rows(first, until_end_marker(messages, &command.options)).await?;
                let rows = with_layout(rows, &command.options)?;
                self.statements.ingest(ingest(command, rows)?, transaction, self.request()).await.map(updated)
            }
            other => Err(refused(&other)),
        }
    }

    /// The handle with the parameters in it.
    async fn bind_query(&self, given: &[u8], first: FlightData, rest: Streaming<FlightData>) -> Result<Bytes> {
        let handle = StatementHandle::decode_for(self.owner(), given)?;
        let may_keep_first_handle = handle.parameters.is_none();
        // If this binding fails, the last one must not run in its place.
        self.forget_binding(given);
        let bound = self.bind(handle, first, rest).await.and_then(|handle| self.encode(&handle));
        let Some(id) = statement_id(given) else { return bound };
        if may_keep_first_handle {
            self.shared.bindings.remember(self.lease.session().id(), id, bound.clone());
        }
        Ok(with_statement_id(&bound?, id))
    }

    async fn bind(
        &self,
        handle: StatementHandle,
        first: FlightData,
        rest: Streaming<FlightData>,
    ) -> Result<StatementHandle> {
        let Some(mut parameters) = read_rows(first, rest).await? else { return Ok(handle) };
        if self.driver.is_java() {
            parameters = jdbc::with_integers(&parameters, &handle)?;
        }
        self.statements.bind_in_session(handle, &parameters)
    }
}

/// What a client asks for with its rows.
fn ingest(command: CommandStatementIngest, rows: SendableRecordBatchStream) -> Result<Ingest> {
    let options = command.table_definition_options.unwrap_or_default();
    let missing = match options.if_not_exist() {
        TableNotExistOption::Create => WhereMissing::Create,
        TableNotExistOption::Fail | TableNotExistOption::Unspecified => WhereMissing::Fail,
    };
    let there = match options.if_exists() {
        TableExistsOption::Append => WhereThere::Append,
        TableExistsOption::Replace => WhereThere::Replace,
        TableExistsOption::Fail | TableExistsOption::Unspecified => WhereThere::Fail,
    };
    let named = |name: Option<String>| name.filter(|name| !name.is_empty());
    let (catalog, mut schema) = (named(command.catalog), named(command.schema));
    if command.temporary {
        if schema.is_some() {
            return Err(Error::invalid(format!("table {}: a temporary table cannot have a schema", command.table)));
        }
        schema = Some("pg_temp".to_owned());
    }
    Ok(Ingest { catalog, schema, table: command.table, missing, there, rows })
}

/// The rows of a stream as they come, once their schema is here.
async fn rows(first: FlightData, rest: Messages) -> Result<SendableRecordBatchStream> {
    let real = Arc::new(OnceLock::new());
    let (first, noted) = (schema_to_decode(first, &real)?, Arc::clone(&real));
    let mut decoder = decoder(first, rest.map(move |message| Ok(schema_to_decode(message?, &noted)?)).boxed());
    let schema = loop {
        match decoder.next().await {
            Some(message) => match message.map_err(unreadable)?.payload {
                DecodedPayload::Schema(schema) => break schema,
                DecodedPayload::RecordBatch(_) => return Err(Error::invalid("rows came before their schema")),
                DecodedPayload::None => {}
            },
            None => return Err(Error::invalid("no rows were sent, not even their schema")),
        }
    };
    let real = real.get().filter(|real| real.fields() != schema.fields()).cloned();
    let schema = real.clone().unwrap_or(schema);
    let batches = decoder.filter_map(move |message| {
        std::future::ready(match message.map(|m| m.payload) {
            Ok(DecodedPayload::RecordBatch(batch)) => Some(match &real {
                Some(real) => string_views::checked(&batch, real).map_err(|error| unreadable(error.into()).into()),
                None => Ok(batch),
            }),
            Ok(_) => None,
            Err(error) => Some(Err(unreadable(error).into())),
        })
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
}

/// Replaces a schema by its form [`string_views::as_binary`], and notes the `real` one, which must not change.
fn schema_to_decode(message: FlightData, real: &OnceLock<SchemaRef>) -> Result<FlightData> {
    if !root_as_message(&message.data_header).is_ok_and(|header| header.header_type() == MessageHeader::Schema) {
        return Ok(message);
    }
    let schema = ipc::read_schema(&message.data_header);
    let schema = Arc::new(schema.map_err(|e| Error::invalid(format!("the schema of the rows cannot be read: {e}")))?);
    if real.get_or_init(|| Arc::clone(&schema)).fields() != schema.fields() {
        return Err(Error::invalid("the schema of the rows changed during the ingestion"));
    }
    let binary = string_views::as_binary(&schema);
    Ok(binary.map_or(message, |binary| SchemaAsIpc::new(&binary, &IpcWriteOptions::default()).into()))
}

fn updated(rows: i64) -> (Bytes, i64) {
    (DoPutUpdateResult { record_count: rows }.encode_to_vec().into(), rows)
}

/// All rows of a stream as one batch; `None` if it carries no schema.
async fn read_rows(first: FlightData, rest: Streaming<FlightData>) -> Result<Option<RecordBatch>> {
    let mut decoder = decoder(first, rest.boxed());
    let mut batches = Vec::new();
    let mut schema = None;
    while let Some(message) = decoder.next().await {
        match message.map_err(unreadable)?.payload {
            DecodedPayload::Schema(found) => schema = Some(found),
            DecodedPayload::RecordBatch(batch) => batches.push(batch),
            DecodedPayload::None => {}
        }
    }
    schema
        .map(|schema| concat_batches(&schema, &batches))
        .transpose()
        .map_err(|e| Error::invalid(format!("bound parameters cannot be put together: {e}")))
}

fn decoder(first: FlightData, rest: Messages) -> FlightDataDecoder {
    // A lone descriptor has an empty header, which is no Arrow message.
    let messages = stream::iter([Ok(first)]).chain(rest.map_err(FlightError::from));
    let messages = messages.try_filter(|message| std::future::ready(!message.data_header.is_empty()));
    FlightDataDecoder::new(messages.map(|message| message.and_then(within_memory)))
}

/// Arrow allocates whatever a compressed buffer claims to expand to.
fn within_memory(message: FlightData) -> Result<FlightData, FlightError> {
    let bytes = ipc::decompressed_bytes(&message.data_header, &message.data_body);
    if bytes <= process_memory() {
        return Ok(message);
    }
    let text = format!("a compressed batch expands to {bytes} bytes, more than --memory; send smaller batches");
    Err(tonic::Status::from(too_large(text)).into())
}

/// tonic calls a message that it cannot decode an internal error.
fn not_received(status: tonic::Status) -> Error {
    let error = Error::from(status);
    if error.kind == ErrorKind::Internal { undecodable(&error.message) } else { error }
}

fn unreadable(error: FlightError) -> Error {
    match error {
        FlightError::Tonic(status) => not_received(*status),
        other => Error::invalid(format!("the rows or parameters that were sent cannot be read: {other}")),
    }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{DataType, Field, Schema};

    use super::*;

    #[tokio::test]
    async fn a_schema_may_be_repeated_but_not_changed() {
        let message = |kind: &DataType| -> FlightData {
            let schema = Schema::new(vec![Field::new("a", kind.clone(), true)]);
            SchemaAsIpc::new(&schema, &IpcWriteOptions::default()).into()
        };
        let kinds = [DataType::Utf8View, DataType::BinaryView, DataType::Int64];
        for first in &kinds {
            for second in &kinds {
                let mut rows = rows(message(first), stream::iter([Ok(message(second))]).boxed()).await.unwrap();
                assert_eq!(rows.schema().field(0).data_type(), first);
                let refusal = rows.next().await.map(|batch| Error::from(batch.unwrap_err()).kind);
                assert_eq!(refusal, (first != second).then_some(ErrorKind::Invalid), "{first} to {second}");
            }
        }
    }

    #[tokio::test]
    async fn unreadable_rows_are_called_rows() {
        let junk = FlightData { data_header: Bytes::from_static(b"junk"), ..FlightData::default() };
        let error = rows(junk, stream::empty().boxed()).await.map(drop).unwrap_err();
        assert!(error.kind == ErrorKind::Invalid && error.message.contains("the rows"), "{error}");
    }
}

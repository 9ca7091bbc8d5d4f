//! Bulk ingestion as ADBC drivers do it.
use ancho_core::error::Error;
use ancho_integration::{Client, Failure, client};
use arrow::array::RecordBatch;
use arrow_flight::{
    FlightData, FlightDescriptor,
    encode::{DictionaryHandling, FlightDataEncoderBuilder},
    sql::{
        CommandStatementIngest, ProstMessageExt, TableDefinitionOptions, TableExistsOption, TableNotExistOption,
        client::FlightSqlServiceClient,
    },
};
use futures::{TryStreamExt, stream};
use prost::Message;
use tonic::transport::Endpoint;

/// Appends to the table, or creates it. Dictionaries arrive as such; [`Client::append`] would decode them first.
pub async fn ingest(client: &Client, table: &str, rows: RecordBatch) -> client::Result<()> {
    let options = TableDefinitionOptions {
        if_not_exist: TableNotExistOption::Create.into(),
        if_exists: TableExistsOption::Append.into(),
    };
    let command = CommandStatementIngest {
        table: table.to_owned(),
        table_definition_options: Some(options),
        ..CommandStatementIngest::default()
    };
    let encoder = FlightDataEncoderBuilder::new()
        .with_flight_descriptor(Some(FlightDescriptor::new_cmd(command.as_any().encode_to_vec())))
        .with_dictionary_handling(DictionaryHandling::Resend)
        .build(stream::iter([Ok(rows)]));
    let messages: Vec<FlightData> = encoder.try_collect().await?;
    let endpoint = Endpoint::try_from(client.url().replace("grpc://", "http://"))
        .map_err(|error| Failure::local(Error::invalid(error.to_string())))?;
    let mut connection = FlightSqlServiceClient::new(endpoint.connect_lazy());
    let mut replies = connection.do_put(stream::iter(messages)).await?;
    let reply = replies.message().await?;
    reply.map(drop).ok_or_else(|| Failure::local(Error::unavailable("the server ended an ingestion without a reply")))
}

//! Ancho's own entries in the `options` of a bulk ingestion.
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use ancho_core::{
    error::{Error, Result},
    table_options::{ON_CONFLICT, TIME_COLUMN, check_table_option},
};
use arrow_flight::FlightData;
use datafusion::{execution::SendableRecordBatchStream, physical_plan::stream::RecordBatchStreamAdapter};
use futures::{Stream, StreamExt, stream, stream::BoxStream};
use tonic::Status;

/// Partition expressions of the table, as a JSON array of strings.
pub const PARTITION_BY: &str = "ancho.partition_by";
/// Exact names of the table's primary key columns, as a JSON array of strings.
pub const PRIMARY_KEY: &str = "ancho.primary_key";
/// The `app_metadata` of the last message; without that message nothing is committed. gRPC servers cannot tell a request
/// stream that was cancelled from one that is complete.
pub const END_MARKER: &str = "ancho.end_marker";
/// In the metadata of a field of strings: the SQL type that its column gets in a new table, such as `JSON` or `UUID`.
pub const SQL_TYPE: &str = "ancho.sql_type";

/// The table options that an ingestion can state, each behind `ancho.`.
const TABLE_OPTIONS: [&str; 2] = [ON_CONFLICT, TIME_COLUMN];

/// How the table is to be declared. What is empty was not stated.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TableLayout {
    /// SQL expressions.
    pub partition_by: Vec<String>,
    /// Column names.
    pub primary_key: Vec<String>,
    /// The table options `on_conflict` and `time_column`.
    pub params: BTreeMap<String, String>,
}

impl TableLayout {
    /// From the options of a command, or the schema metadata of [`Ingest::rows`](crate::service::Ingest::rows).
    ///
    /// # Errors
    /// `Invalid` for a value that its option does not take.
    pub fn read(options: &HashMap<String, String>) -> Result<Self> {
        let list = |key: &str| -> Result<Vec<String>> {
            let Some(json) = options.get(key) else { return Ok(Vec::new()) };
            serde_json::from_str(json)
                .map_err(|e| Error::invalid(format!("the option {key} must be a JSON array of strings: {e}")))
        };
        let mut params = BTreeMap::new();
        for name in TABLE_OPTIONS {
            let Some(value) = options.get(&format!("ancho.{name}")) else { continue };
            check_table_option(name, value).map_err(|problem| Error::invalid(format!("ancho.{name}: {problem}")))?;
            params.insert(name.to_owned(), value.clone());
        }
        Ok(Self { partition_by: list(PARTITION_BY)?, primary_key: list(PRIMARY_KEY)?, params })
    }

    /// The options that state it.
    #[must_use]
    pub fn options(&self) -> HashMap<String, String> {
        [(PARTITION_BY, &self.partition_by), (PRIMARY_KEY, &self.primary_key)]
            .into_iter()
            .filter(|(_, list)| !list.is_empty())
            .map(|(key, list)| (key.to_owned(), serde_json::Value::from(list.clone()).to_string()))
            .chain(self.params.iter().map(|(name, value)| (format!("ancho.{name}"), value.clone())))
            .collect()
    }
}

/// The rows, with the layout in the metadata of their schema, where the service reads it.
pub(crate) fn with_layout(
    rows: SendableRecordBatchStream,
    options: &HashMap<String, String>,
) -> Result<SendableRecordBatchStream> {
    let is_unknown = |key: &&String| {
        key.strip_prefix("ancho.").is_some_and(|name| !TABLE_OPTIONS.contains(&name))
            && ![PARTITION_BY, PRIMARY_KEY, END_MARKER].contains(&key.as_str())
    };
    if let Some(key) = options.keys().find(is_unknown) {
        return Err(Error::unsupported(format!("the ingestion option {key} is not supported")));
    }
    let schema = rows.schema().as_ref().clone().with_metadata(TableLayout::read(options)?.options());
    Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::new(schema), rows)))
}

/// The messages. If the options announce an end marker and the last message lacks it, an error follows.
pub(crate) fn until_end_marker(
    messages: impl Stream<Item = Result<FlightData, Status>> + Send + 'static,
    options: &HashMap<String, String>,
) -> BoxStream<'static, Result<FlightData, Status>> {
    let Some(marker) = options.get(END_MARKER).cloned() else { return messages.boxed() };
    stream::unfold(Some((messages.boxed(), marker, false)), |state| async move {
        let (mut messages, marker, marked) = state?;
        match messages.next().await {
            Some(message) => {
                let marked = message.as_ref().is_ok_and(|message| message.app_metadata == marker);
                Some((message, Some((messages, marker, marked))))
            }
            None if marked => None,
            None => {
                let error = Error::invalid("the rows stopped before their end marker; nothing was written");
                Some((Err(Status::from(error)), None))
            }
        }
    })
    .fuse()
    .boxed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_announced_end_marker_must_come_last() {
        let announced = HashMap::from([(END_MARKER.to_owned(), "end".to_owned())]);
        let silent = HashMap::new();
        for (options, metadata, complete) in [
            (&announced, vec!["", "end"], true),
            (&announced, vec![""], false),
            (&announced, vec!["end", ""], false),
            (&announced, vec![], false),
            (&silent, vec![""], true),
        ] {
            let messages: Vec<Result<FlightData, Status>> =
                metadata.iter().map(|text| Ok(FlightData::new().with_app_metadata(*text))).collect();
            let seen: Vec<_> = until_end_marker(stream::iter(messages), options).collect().await;
            assert_eq!(seen.iter().all(|message| message.is_ok()), complete, "{metadata:?}");
        }
    }

    #[test]
    fn a_layout_survives_its_options() {
        let params = BTreeMap::from([(ON_CONFLICT.to_owned(), "replace".to_owned())]);
        let layout = TableLayout { partition_by: vec!["bucket(2, \"a,b\")".into()], primary_key: Vec::new(), params };
        assert_eq!(TableLayout::read(&layout.options()).unwrap(), layout);
        let wrong = HashMap::from([(PRIMARY_KEY.to_owned(), "id".to_owned())]);
        assert!(TableLayout::read(&wrong).unwrap_err().message.contains(PRIMARY_KEY));
    }
}

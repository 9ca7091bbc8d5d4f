//! The parameters of a `cdc:` source: Debezium's change events, which a client sends over HTTP.
use bytes::Bytes;

use super::{Declaration, Problem, Remote, schema_registry};

/// The schema of Avro events that do not name theirs.
pub const AVRO_SCHEMA: &str = "cdc_avro_schema";
/// The source tables whose events are applied.
pub const TABLES: &str = "cdc_tables";

pub(super) const DECLARATION: Declaration = Declaration {
    modes: &["changes"],
    is_database: false,
    problems,
    is_ignored: |_| false,
    local_paths: schema_registry::local_paths,
};

/// One request with change events.
#[derive(Debug, Clone, Default)]
pub struct Push {
    pub body: Bytes,
    pub is_avro: bool,
    pub avro_schema: Option<String>,
    /// If the event is the delete or the create of a key change: the key of the other half, as JSON.
    pub other_key: Option<Vec<u8>>,
}

fn problems(remote: &Remote) -> Vec<Problem> {
    let mut problems = schema_registry::problems(remote);
    for (key, value) in remote.params.iter().filter(|(key, _)| !schema_registry::is_key(remote.kind, key)) {
        let checked = value.check().and_then(|()| match (key.as_str(), value.resolve_with(|_| None)) {
            (AVRO_SCHEMA, _) if remote.params.contains_key("cdc_schema_registry_url") => {
                Err("give a schema or a registry, not both: their events cannot be told apart".to_owned())
            }
            (AVRO_SCHEMA, Ok(schema)) => serde_json::from_str::<serde_json::Value>(&schema)
                .map(drop)
                .map_err(|error| format!("expected an Avro schema in JSON: {error}")),
            (TABLES, Ok(tables)) if !tables.split(',').all(|table| table.contains('.')) => {
                Err("write schema.table, or several with commas between them".to_owned())
            }
            (AVRO_SCHEMA | TABLES, _) => Ok(()),
            _ => Err(format!("unknown key; expected cdc_schema_registry_url, {AVRO_SCHEMA} or {TABLES}")),
        });
        problems.extend(checked.err().map(|message| Problem { param: Some(key.clone()), message }));
    }
    problems
}

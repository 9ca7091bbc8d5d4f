//! The table metadata file, reduced to what the current snapshot needs.
use std::collections::HashMap;

use ancho_core::error::{Error, Result};
use serde::Deserialize;

#[derive(Debug)]
pub(super) struct Metadata {
    pub location: String,
    /// Of the current schema.
    pub fields: Vec<NestedField>,
    /// Of the other schemas, the newest first. Equality deletes can name a column that was dropped.
    pub former_fields: Vec<NestedField>,
    /// For data files without field IDs.
    pub name_mapping: Option<Vec<MappedField>>,
    /// `None` before the first write.
    pub snapshot: Option<Snapshot>,
    /// The sequence number of the snapshot; format version 1 has none.
    pub sequence: Option<i64>,
    specs: HashMap<i64, Vec<PartitionField>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct NestedField {
    pub id: i64,
    pub name: String,
    #[serde(rename = "type")]
    pub field_type: Type,
    pub initial_default: Option<serde_json::Value>,
}

#[derive(Debug, Deserialize)]
#[serde(untagged)]
pub(super) enum Type {
    Primitive(String),
    Nested(Box<Nested>),
}

#[derive(Debug, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", rename_all_fields = "kebab-case")]
pub(super) enum Nested {
    Struct { fields: Vec<NestedField> },
    List { element_id: i64, element: Type },
    Map { key_id: i64, key: Type, value_id: i64, value: Type },
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct MappedField {
    pub field_id: Option<i64>,
    pub names: Vec<String>,
    pub fields: Option<Vec<MappedField>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct PartitionField {
    /// `None` for a transform of several columns.
    pub source_id: Option<i64>,
    pub transform: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Snapshot {
    snapshot_id: i64,
    sequence_number: Option<i64>,
    pub manifest_list: Option<String>,
    key_id: Option<String>,
    summary: Option<HashMap<String, serde_json::Value>>,
}

impl Snapshot {
    /// A count of its summary.
    pub(super) fn total(&self, name: &str) -> Option<u64> {
        self.summary.as_ref()?.get(name)?.as_str()?.parse().ok()
    }
}

/// The file as it is written. Version 1 may have only `schema` and `partition-spec`.
#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Document {
    location: String,
    schema: Option<Schema>,
    schemas: Option<Vec<Schema>>,
    current_schema_id: Option<i64>,
    partition_spec: Option<Vec<PartitionField>>,
    partition_specs: Option<Vec<Spec>>,
    properties: Option<HashMap<String, serde_json::Value>>,
    current_snapshot_id: Option<i64>,
    snapshots: Option<Vec<Snapshot>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Schema {
    schema_id: Option<i64>,
    fields: Vec<NestedField>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Spec {
    spec_id: i64,
    fields: Vec<PartitionField>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Version {
    format_version: u32,
}

impl Metadata {
    pub(super) fn parse(json: &[u8]) -> Result<Self> {
        let Version { format_version } = serde_json::from_slice(json).map_err(corrupt)?;
        if !(1..=3).contains(&format_version) {
            return Err(Error::unsupported(format!(
                "Iceberg format version {format_version} is not supported; versions 1 to 3 are"
            )));
        }
        let document: Document = serde_json::from_slice(json).map_err(corrupt)?;
        let mut schemas = document.schemas.unwrap_or_default();
        schemas.sort_by_key(|schema| schema.schema_id);
        let schema = match document.current_schema_id.filter(|_| !schemas.is_empty()) {
            Some(id) => {
                schemas.iter().position(|schema| schema.schema_id.unwrap_or(0) == id).map(|at| schemas.remove(at))
            }
            None => document.schema,
        };
        let former_fields = schemas.into_iter().rev().flat_map(|schema| schema.fields).collect();
        let snapshot = match document.current_snapshot_id {
            None | Some(-1) => None,
            Some(id) => {
                let found = document.snapshots.into_iter().flatten().find(|snapshot| snapshot.snapshot_id == id);
                Some(found.ok_or_else(|| corrupt("it lacks its current snapshot"))?)
            }
        };
        if snapshot.as_ref().is_some_and(|snapshot| snapshot.key_id.is_some()) {
            return Err(Error::unsupported("encrypted Iceberg tables are not supported"));
        }
        let specs = match document.partition_specs {
            Some(specs) => specs.into_iter().map(|spec| (spec.spec_id, spec.fields)).collect(),
            None => HashMap::from([(0, document.partition_spec.unwrap_or_default())]),
        };
        let properties = document.properties.unwrap_or_default();
        let name_mapping = match properties.get("schema.name-mapping.default").and_then(serde_json::Value::as_str) {
            Some(text) => Some(serde_json::from_str(text).map_err(corrupt)?),
            None => None,
        };
        let fields = schema.ok_or_else(|| corrupt("it lacks its current schema"))?.fields;
        let sequence = snapshot.as_ref().and_then(|snapshot| snapshot.sequence_number).unwrap_or(0);
        let sequence = (format_version > 1).then_some(sequence);
        Ok(Self { location: document.location, fields, former_fields, name_mapping, snapshot, sequence, specs })
    }

    pub(super) fn spec(&self, id: i64) -> Result<&[PartitionField]> {
        self.specs.get(&id).map(Vec::as_slice).ok_or_else(|| corrupt(format!("it lacks the partition spec {id}")))
    }
}

fn corrupt(cause: impl std::fmt::Display) -> Error {
    Error::invalid(format!("the Iceberg metadata is corrupt or truncated: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const OLDEST: &str = r#"{"format-version": 1, "location": "/t", "current-snapshot-id": -1,
        "partition-spec": [{"source-id": 1, "transform": "identity"}],
        "schema": {"fields": [{"id": 1, "name": "a", "type": {"type": "list", "element-id": 2, "element": "int"}}]}}"#;

    #[test]
    fn version_1_needs_no_lists_of_schemas_and_specs() {
        let metadata = Metadata::parse(OLDEST.as_bytes()).unwrap();
        assert_eq!((metadata.fields[0].name.as_str(), metadata.spec(0).unwrap()[0].source_id), ("a", Some(1)));
        assert!(metadata.snapshot.is_none());
    }

    #[test]
    fn damage_is_not_an_empty_table() {
        for json in [&OLDEST[..100], &OLDEST.replace(": -1", ": 7")] {
            assert!(Metadata::parse(json.as_bytes()).unwrap_err().message.contains("corrupt"), "{json}");
        }
    }
}

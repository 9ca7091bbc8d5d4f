//! A remote source. Kafka is stored as the kind `http`, and the prefix of `from` tells the two apart.
use std::collections::BTreeMap;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::table::source::{
    Secret,
    remote::{self, RemoteKind},
};

#[derive(Serialize, Deserialize)]
struct Remote {
    kind: RemoteKind,
    from: String,
    params: BTreeMap<String, Secret>,
}

impl Serialize for remote::Remote {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { kind, from, params } = self.clone();
        let kind = if kind == RemoteKind::Kafka { RemoteKind::Http } else { kind };
        Remote { kind, from, params }.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for remote::Remote {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let Remote { kind, from, params } = Remote::deserialize(deserializer)?;
        let is_kafka = kind == RemoteKind::Http && RemoteKind::of(&from) == Some(RemoteKind::Kafka);
        Ok(Self { kind: if is_kafka { RemoteKind::Kafka } else { kind }, from, params })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::source::Format;

    #[test]
    fn kinds_keep_their_stored_names() {
        let names =
            "postgres mysql debezium delta_lake iceberg http mongodb cdc localpod dynamodb databricks flightsql";
        for (prefix, name) in names.split(' ').map(|name| (name, name)).chain([("kafka", "http"), ("https", "http")]) {
            let from = format!("{prefix}:t");
            let stored = format!(r#"{{"kind":"{name}","from":"{from}","params":{{}}}}"#);
            let remote = remote::Remote { kind: RemoteKind::of(&from).unwrap(), from, params: BTreeMap::new() };
            assert_eq!(serde_json::to_string(&remote).unwrap(), stored);
            assert_eq!(serde_json::from_str::<remote::Remote>(&stored).unwrap(), remote);
        }
    }

    #[test]
    fn formats_keep_their_stored_names() {
        for name in ["parquet", "csv", "jsonl", "vortex"] {
            assert_eq!(serde_json::json!(Format::of_path(&format!("a.{name}"))), name);
        }
    }
}

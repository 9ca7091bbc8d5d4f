//! One dataset: a table that mirrors a source.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_norway::Value;

use super::{
    acceleration::{APPEND_MODE, AccelerationSpec, CHANGES_MODE, SNAPSHOT_MODE},
    snapshots::{Defaults, check_ready_state},
};
use crate::{
    fields::{Fields, KeyPath, Problems},
    source::SourceSpec,
    table_options::TIME_COLUMN,
};

/// A declared dataset. Its serialised form is its definition: two datasets are declared alike when these are equal.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DatasetSpec {
    /// Name of the table, as written: it is not folded to lower case.
    pub name: String,
    /// For people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Where the rows come from.
    pub source: SourceSpec,
    /// The column that says which of several rows of a key is the newest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_column: Option<String>,
    /// `on_schema_change: block`: the stored rows are served on when the source's columns change, instead of being loaded anew.
    #[serde(skip)]
    pub keeps_columns: bool,
    /// How they are stored and spread.
    pub acceleration: AccelerationSpec,
}

/// Longest name, in bytes.
const MAX_NAME: usize = 200;

/// Keys that the format knows and Ancho does not offer yet.
const NOT_YET: &[&str] = &[
    "access",
    "dependsOn",
    "embeddings",
    "full_text_search",
    "has_metadata_table",
    "invalid_type_action",
    "metadata",
    "replication",
    "time_format",
    "time_partition_column",
    "time_partition_format",
    "unsupported_type_action",
    "vectors",
];

impl DatasetSpec {
    /// The definition as one line of JSON with its keys in a fixed order.
    #[must_use]
    pub fn definition(&self) -> String {
        // A struct of texts, numbers and string-keyed maps always has a JSON form.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Reads [`DatasetSpec::definition`]'s text.
    ///
    /// # Errors
    /// The text is not a definition that this version understands.
    pub fn from_definition(text: &str) -> Result<Self, serde_json::Error> {
        serde_json::from_str(text)
    }

    /// The parameters of its table: those of the engine, the time column, and what is to be done about snapshots.
    #[must_use]
    pub fn table_params(&self) -> BTreeMap<String, String> {
        let mut params = self.acceleration.params.clone();
        params.extend(self.acceleration.snapshots.clone());
        // Without a key it only says where an append begins or which rows expire, which is nothing to the engine.
        let of_engine =
            !(self.appends() || self.acceleration.retention.is_some()) || !self.acceleration.primary_key.is_empty();
        params.extend(
            self.time_column.iter().filter(|_| of_engine).map(|column| (TIME_COLUMN.to_owned(), column.clone())),
        );
        params
    }

    /// Whether a refresh adds rows and keeps those that are stored.
    #[must_use]
    pub fn appends(&self) -> bool {
        self.acceleration.refresh_mode == APPEND_MODE
    }

    /// Whether its source is a log of changes.
    #[must_use]
    pub fn follows_changes(&self) -> bool {
        self.acceleration.refresh_mode == CHANGES_MODE
    }

    pub(super) fn read(path: &KeyPath, value: &Value, defaults: &Defaults, problems: &mut Problems) -> Option<Self> {
        let mut fields = Fields::open(path.clone(), value, "a dataset", problems)?;
        let name = read_name(&mut fields, problems);
        let description = fields.text("description", problems).map(|(_, text)| text.to_owned());
        check_ready_state(&mut fields, problems);
        let follows =
            value["acceleration"]["refresh_mode"] == SNAPSHOT_MODE && value["params"]["file_format"] != "snapshot";
        let mut source = if follows {
            // They are the publisher's, and may name a source of any kind: it is never asked.
            let _ = (fields.get("from"), fields.get("params"), fields.get("columns"));
            None
        } else {
            SourceSpec::read(&mut fields, problems)
        };
        let published = follows || source.as_ref().is_some_and(SourceSpec::is_published);
        let mut acceleration = match fields.get("acceleration") {
            Some((path, value)) => AccelerationSpec::read(&path, value, published, problems),
            None if published => Some(AccelerationSpec::published()),
            None => {
                let path = fields.path("acceleration");
                problems.add(
                    &path,
                    "missing: Ancho serves the rows it holds, so every dataset is accelerated; write at least \
                     `acceleration: {enabled: true}`",
                );
                None
            }
        };
        if let Some(acceleration) = &mut acceleration {
            defaults.complete(&mut acceleration.snapshots);
            if follows {
                match defaults.followed(&mut acceleration.snapshots) {
                    Ok(location) => source = Some(location.as_source()),
                    Err(problem) => problems.add(&fields.path("acceleration").key("refresh_mode"), problem),
                }
            }
        }
        let time_column = fields.text("time_column", problems).map(|(_, column)| column.trim().to_owned());
        if published && time_column.is_some() {
            problems.add(&fields.path("time_column"), "the source is a snapshot, which is served as it is: remove it");
        }
        if time_column.is_none() && acceleration.as_ref().is_some_and(|a| a.refresh_mode == APPEND_MODE) {
            problems.add(
                &fields.path("time_column"),
                "missing: `refresh_mode: append` tells new rows by their time; name that column",
            );
        }
        if time_column.is_none() && acceleration.as_ref().is_some_and(|a| a.retention.is_some()) {
            problems.add(
                &fields.path("time_column"),
                "missing: `retention_period` tells old rows by their time; name that column",
            );
        }
        let keeps_columns = match fields.text("on_schema_change", problems) {
            None | Some((_, "sync_all_columns")) => false,
            Some((_, "block")) if !published => true,
            Some((path, other)) => {
                problems.add(
                    &path,
                    format!("`{other}` is not possible here: write `sync_all_columns`, or for files `block`"),
                );
                false
            }
        };
        fields.finish(NOT_YET, problems);
        Some(Self {
            keeps_columns,
            time_column,
            name: name?,
            description,
            source: source?,
            acceleration: acceleration?,
        })
    }
}

fn read_name(fields: &mut Fields<'_>, problems: &mut Problems) -> Option<String> {
    let path = fields.path("name");
    if fields.get("name").is_none() {
        problems.add(&path, "missing: give the table a name");
        return None;
    }
    let (path, name) = fields.text("name", problems)?;
    let trouble = if name.len() > MAX_NAME {
        format!("the name is {} bytes long: at most {MAX_NAME} are possible", name.len())
    } else if name.trim() != name {
        "the name starts or ends with blanks".to_owned()
    } else if name.contains('.') {
        format!("`{name}` has a dot: datasets are tables of the schema `public`, named without a schema")
    } else if let Some(odd) = name.chars().find(|c| c.is_control() || matches!(c, '/' | '\\' | '"')) {
        format!("{odd:?} cannot be part of a name")
    } else {
        return Some(name.to_owned());
    };
    problems.add(&path, trouble);
    None
}

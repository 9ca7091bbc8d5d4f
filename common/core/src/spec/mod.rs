//! The cluster spec: datasets declared in YAML, as `ancho apply` takes them.
//!
//! ```yaml
//! version: v1
//! kind: Cluster
//! name: shop
//! datasets:
//!   - from: s3://lake/orders/
//!     name: orders
//!     params:
//!       file_format: parquet
//!       s3_region: eu-central-1
//!       s3_key: ${env:LAKE_KEY}
//!       s3_secret: ${env:LAKE_SECRET}
//!     acceleration:
//!       engine: cayenne
//!       mode: file
//!       refresh_mode: full
//!       partition_by: [ "bucket(16, o_orderkey)" ]
//! ```
//!
//! [`ClusterSpec::parse`] checks everything that can be checked without the source, and reports all problems at once,
//! each with the path of its key. Nothing is ignored silently: a key is refused, has its effect, or gets a warning.
//!
//! * `dataset` – one dataset; `names`: its name; `catalog`: a dataset for each table of a database
//! * `acceleration` – how its rows are stored and spread
//! * `refresh` – when it is refreshed; `modes`, `refresh_keys`, `statements`: reading that; `stored`: storing it
//! * `engine`, `runtime` – keys of other engines, and keys for all datasets
//! * [`settings`] – `acceleration.params`, and table options that are checked together
//! * `snapshots` – where snapshots of tables go
//! * [`retention`] – for how long rows are kept
//! * `query` – views, and other datasets over queries; `results_cache`: `runtime.caching`
//! * `writes` – where the writes of statements go
mod acceleration;
mod aggregates;
mod catalog;
mod dataset;
mod engine;
mod expression;
mod modes;
mod names;
#[cfg(test)]
mod notice_tests;
mod pushed;
pub mod query;
mod refresh;
mod refresh_keys;
#[cfg(test)]
mod refresh_tests;
pub mod results_cache;
pub mod retention;
mod runtime;
pub mod settings;
mod snapshots;
mod statements;
mod stored;
#[cfg(test)]
mod tests;
mod topic;
mod urls;
mod writes;
mod yaml;

use std::collections::{BTreeMap, BTreeSet};

use serde_norway::Value;

pub use self::catalog::CatalogSpec;
use self::runtime::Runtime;
pub use self::{
    acceleration::{AccelerationSpec, CHECK_INTERVAL},
    dataset::DatasetSpec,
    modes::{APPEND_MODE, CACHING_MODE, CHANGES_MODE, DISABLED_MODE, FULL_MODE, SNAPSHOT_MODE},
    refresh::{Caching, LAST_MODIFIED, ReadyState, RefreshOptions, RefreshSql, Schedule, TimeFormat},
    runtime::environment_notices,
    writes::Writes,
};
pub use crate::table::fields::SpecError;
use crate::{
    store::snapshot::SnapshotLocation,
    table::{
        fields::{Fields, KeyPath, Problems},
        source::SourceSpec,
    },
};

/// The declared datasets of a cluster.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ClusterSpec {
    /// What people call it; decides nothing.
    pub name: Option<String>,
    /// Where snapshots go of tables that name no place of their own; nothing is said if `None`.
    pub snapshots: Option<SnapshotLocation>,
    /// In the order of the file; names are unique.
    pub datasets: Vec<DatasetSpec>,
    /// The names of the datasets that say whether their files have a header.
    pub stated_headers: BTreeSet<String>,
    pub catalogs: Vec<CatalogSpec>,
    /// `Some(None)` turns it off.
    pub results_cache: Option<Option<results_cache::ResultsCacheOptions>>,
    /// One for each key that lacks its usual effect, or is better written otherwise.
    pub warnings: Vec<String>,
}

/// The kinds of document that hold datasets. The second is what the format's origin calls it.
const KINDS: [&str; 2] = ["Cluster", "Spicepod"];

/// The versions of the format.
const VERSIONS: [&str; 5] = ["v1", "1", "v1beta1", "v2", "2"];

/// Top-level keys that the format knows and Ancho does not offer yet.
const NOT_YET: &[&str] = &["dependencies"];

/// Top-level keys that are accepted with a warning.
const WITHOUT_EFFECT: [(&str, &str); 2] = [
    ("secrets", "it has no effect: ${secrets:NAME} is the environment variable NAME of each node"),
    ("metadata", "it has no effect in Ancho"),
];

/// Said of a spec with the section `snapshots`.
const LEGACY_SECTION: &str = "the section `snapshots` is the older form: write `runtime.state.location` and \
    `runtime.state.params` (snapshots go to snapshots/ below it), and `snapshots_bootstrap_on_failure_behavior` in datasets";

impl ClusterSpec {
    /// Reads and checks a YAML document.
    ///
    /// # Errors
    /// Every problem found, in the order of the document; at least one.
    pub fn parse(text: &str) -> Result<Self, Vec<SpecError>> {
        let document = yaml::parse(text).map_err(|message| vec![SpecError { path: String::new(), message }])?;
        let mut problems = Problems::default();
        let spec = Self::read(&document, &mut problems);
        urls::check(&KeyPath::root(), &document, false, &mut problems);
        let of_keys = problems.take_warnings();
        match (spec, problems.into_errors()) {
            (Some(mut spec), errors) if errors.is_empty() => {
                spec.warnings.extend(of_keys);
                Ok(spec)
            }
            (_, errors) => Err(errors),
        }
    }

    fn read(document: &Value, problems: &mut Problems) -> Option<Self> {
        let mut top = Fields::open(KeyPath::root(), document, "the document", problems)?;
        top.one_of("version", &VERSIONS, problems);
        top.one_of("kind", &KINDS, problems);
        let name = top.text("name", problems).map(|(_, text)| text.to_owned());
        let runtime = Runtime::read(&mut top, problems);
        let mut stated_headers = BTreeSet::new();
        let mut datasets = match top.get("datasets") {
            Some((path, Value::Sequence(items))) => {
                read_datasets(&path, items, &runtime, &mut stated_headers, problems)
            }
            Some((path, _)) => {
                problems.add(&path, "a list is needed here: one entry per dataset, each starting with `- from:`");
                Vec::new()
            }
            None if top.get("catalogs").is_some() => Vec::new(),
            None if top.get("views").is_some() || runtime.results_cache.is_some() => Vec::new(),
            // A spec may only say where snapshots go.
            None if runtime.snapshots.location.is_some() => Vec::new(),
            None => {
                problems.add(&KeyPath::root().key("datasets"), "missing: list the datasets of the cluster");
                Vec::new()
            }
        };
        query::read_views(&mut top, &mut datasets, &runtime, problems);
        let catalogs = catalog::read_all(&mut top, &runtime, &datasets, problems);
        let defaults = runtime.snapshots;
        if let Some((path, queue)) = &defaults.queue
            && !datasets.iter().any(|dataset| dataset.refresh().s3_queue_url.as_ref() == Some(queue))
        {
            problems.warn(path, snapshots::UNUSED_QUEUE);
        }
        for (key, warning) in WITHOUT_EFFECT {
            if let Some((path, _)) = top.get(key) {
                problems.warn(&path, warning);
            }
        }
        top.finish(NOT_YET, problems);
        let warnings = Vec::from_iter(defaults.legacy.then(|| LEGACY_SECTION.to_owned()));
        Some(Self {
            name,
            snapshots: defaults.location,
            datasets,
            stated_headers,
            catalogs,
            results_cache: runtime.results_cache,
            warnings,
        })
    }
}

fn read_datasets(
    path: &KeyPath,
    items: &[Value],
    runtime: &Runtime,
    stated_headers: &mut BTreeSet<String>,
    problems: &mut Problems,
) -> Vec<DatasetSpec> {
    let mut first_with: BTreeMap<&str, usize> = BTreeMap::new();
    let mut datasets = Vec::new();
    for (position, item) in items.iter().enumerate() {
        let path = path.index(position);
        if let Some(name) = item.get("name").and_then(Value::as_str) {
            let first = *first_with.entry(names::normalized(name)).or_insert(position);
            if first != position {
                problems.add(
                    &path.key("name"),
                    format!("`{name}` is also the name of datasets[{first}]: names are unique"),
                );
            }
        }
        let Some(dataset) = DatasetSpec::read(&path, item, runtime, problems) else { continue };
        if SourceSpec::HEADER_PARAMS.iter().any(|key| !item["params"][*key].is_null()) {
            stated_headers.insert(dataset.name.clone());
        }
        datasets.push(dataset);
    }
    datasets
}

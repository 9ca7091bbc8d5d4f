//! Runs the refreshes of datasets. [`ancho_control::refresh`] decides when; the cluster state records each attempt.
//!
//! * `leader` – starts those that are due, and ends those whose scheduler is gone
//! * `attempt` – runs one, until it ends or another takes its place
//! * `requests` – a refresh on demand, a cancel, an override of `refresh_sql`
//! * `startup` – tells the cluster that this scheduler has started
//! * `status`, `metrics` – what users and probes see
mod attempt;
mod leader;
pub(crate) mod metrics;
pub(crate) mod requests;
mod startup;
pub(crate) mod status;

use std::{collections::BTreeMap, time::Duration};

use ancho_common::{
    error::{Error, ErrorKind, Result},
    release::ClusterVersion,
    spec::DatasetSpec,
};
use ancho_control::{
    raft::{RaftNode, submit::propose},
    refresh::{Declared, Policy},
    state::{Awaited, Command, RefreshEnd, RefreshStep, TableName},
};
use serde_json::Value;
use tokio::time::Instant;
use uuid::Uuid;

pub(crate) use self::{leader::run, startup::announce};
use crate::{context::QueryEngine, datasets};

/// The actions of `apply` that load no rows from a source.
const WITHOUT_LOAD: [&str; 4] = ["unchanged", "adjusted", "blocked", "waiting"];

/// Records how applying a dataset ended. A remote dataset whose source did not answer is retried from now on.
pub(crate) async fn record_apply(engine: &QueryEngine, spec: &DatasetSpec, started: Instant, result: &Result<Value>) {
    if let Err(error) = result {
        metrics::failed(&spec.name, error);
    }
    if let Err(error) = Box::pin(note_apply(engine.node(), spec, started.elapsed(), result)).await {
        tracing::warn!(dataset = spec.name, %error, "an apply could not be added to the history of refreshes");
    }
}

async fn note_apply(node: &RaftNode, spec: &DatasetSpec, took: Duration, result: &Result<Value>) -> Result<()> {
    let (state, name) = (node.state(), TableName::public(&spec.name));
    if state.cluster_version() < ClusterVersion::V2 || spec.source.is_published() {
        return Ok(());
    }
    let end = match result {
        Ok(done) if WITHOUT_LOAD.iter().any(|action| done["action"] == *action) => None,
        Ok(done) => Some(succeeded(done)),
        Err(error) => {
            let unreached =
                spec.source.remote().is_some() && matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Deadline);
            let stored = state.definition_of(&spec.name).and_then(|text| DatasetSpec::from_definition(text).ok());
            let awaits = unreached && state.table(&name).is_none();
            if awaits {
                let dataset = Awaited { definition: spec.definition(), from: spec.source.from.to_string() };
                propose(node, Command::AwaitDataset { name, dataset }).await?;
                datasets::note(node, &spec.name, Some(error)).await;
            } else if stored.is_none() {
                return Ok(());
            }
            // A retry loads the stored definition, which says nothing about another source.
            let transient = awaits || (unreached && stored.is_some_and(|stored| stored.source == spec.source));
            Some(RefreshEnd::Failed { kind: error.kind, message: error.message.clone(), transient })
        }
    };
    let known = state.refresh_state(&spec.name);
    if end.is_none() && known.is_none_or(|known| known.unfinished.is_none() && known.refresh_sql.is_none()) {
        return Ok(());
    }
    step(node, &spec.name, RefreshStep::Applied { id: Uuid::new_v4(), took_ms: millis(took), end }).await
}

async fn step(node: &RaftNode, dataset: &str, step: RefreshStep) -> Result<()> {
    Box::pin(propose(node, Command::Refresh { dataset: dataset.to_owned(), step })).await.map(drop)
}

fn succeeded(done: &Value) -> RefreshEnd {
    RefreshEnd::Succeeded {
        action: done["action"].as_str().unwrap_or_default().to_owned(),
        rows: done["rows"].as_u64(),
    }
}

/// Whether a retry may succeed. A missing file or table counts, since sources are often replaced by removing them first.
fn is_transient(error: &Error) -> bool {
    error.kind.retryable()
        || matches!(error.kind, ErrorKind::NotFound | ErrorKind::Unknown)
        || metrics::reason(error) == "object_generation_changed"
}

fn read_definition(name: &str, definition: &str) -> Result<DatasetSpec> {
    DatasetSpec::from_definition(definition)
        .map_err(|e| Error::internal(format!("the definition of dataset {name} cannot be read: {e}")))
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// The specs of datasets, parsed once per definition.
#[derive(Debug, Default)]
struct Specs(BTreeMap<String, Option<(DatasetSpec, Policy)>>);

impl Specs {
    /// Each dataset with its spec. Those of a later release are left out.
    fn of<'a>(&'a mut self, all: &[Declared<'a>]) -> Vec<(Declared<'a>, &'a DatasetSpec, &'a Policy)> {
        let mut former = std::mem::take(&mut self.0);
        for dataset in all {
            let (definition, parsed) = former.remove_entry(dataset.definition).unwrap_or_else(|| {
                let spec = DatasetSpec::from_definition(dataset.definition).ok();
                let parsed = spec.map(|spec| {
                    let policy = Policy::of(&spec);
                    (spec, policy)
                });
                (dataset.definition.to_owned(), parsed)
            });
            self.0.insert(definition, parsed);
        }
        let known = &self.0;
        all.iter()
            .filter_map(|dataset| {
                known.get(dataset.definition)?.as_ref().map(|(spec, policy)| (*dataset, spec, policy))
            })
            .collect()
    }
}

//! Runs the refreshes of datasets. [`ancho_control::refresh`] decides when; the cluster state records each attempt.
//!
//! * `leader` – starts those that are due, and ends those whose scheduler is gone
//! * `order` – which are due, given what datasets over queries read
//! * `attempt` – runs one, until it ends or another takes its place
//! * `requests` – a refresh on demand, a cancel, an override of `refresh_sql`
//! * `applying` – what an apply means for refreshes; `claim` – the entry of an attempt that a client waits for
//! * `startup` – tells the cluster that this scheduler has started
//! * `status`, `metrics` – what users and probes see
mod applying;
mod attempt;
mod claim;
mod leader;
pub(crate) mod metrics;
mod order;
pub(crate) mod requests;
mod startup;
pub(crate) mod status;

use std::{collections::BTreeMap, time::Duration};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    refresh::{Declared, Policy},
    state::{Command, RefreshEnd, RefreshStep},
};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    spec::DatasetSpec,
};
use serde_json::Value;

pub(crate) use self::{
    applying::apply,
    leader::{DUTY, run},
    startup::announce,
};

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

/// Other columns are for whoever applies the spec to decide on, unless it says to follow the source's.
fn for_refresh(spec: DatasetSpec) -> DatasetSpec {
    DatasetSpec { keeps_columns: !spec.refresh().sync_columns, ..spec }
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

#[cfg(test)]
mod tests {
    use ancho_core::error::FileFault;

    use super::*;

    #[test]
    fn an_overwritten_file_is_retried_and_a_corrupt_one_is_not() {
        for (error, expected) in [
            (Error::conflict("changed").with_file_fault(FileFault::Changed), ("object_generation_changed", true)),
            (Error::invalid("no footer").with_file_fault(FileFault::CorruptParquet), ("parquet_decode", false)),
            (Error::unavailable("no answer"), ("unavailable", true)),
        ] {
            assert_eq!((metrics::reason(&error), is_transient(&error)), expected, "{error}");
        }
    }
}

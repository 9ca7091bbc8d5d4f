//! The fields of the reply to `ancho.cluster_status` that the released `ClusterStatus` cannot get.
use ancho_core::disk::Disk;
use serde::Deserialize;

use super::protection::Protection;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Details {
    /// Where the catalog is stored.
    pub store: Option<String>,
    pub catalog_at_risk: bool,
    /// By table, the bytes that executors read from the store.
    pub store_only_bytes: std::collections::BTreeMap<String, u64>,
    pub schedulers: Vec<Scheduler>,
    pub executors: Vec<Executor>,
    pub tables: Vec<Table>,
}

#[derive(Deserialize)]
pub(super) struct Scheduler {
    pub url: String,
    pub disk: Option<Disk>,
}

#[derive(Deserialize)]
pub(super) struct Executor {
    id: String,
    name: Option<String>,
    pub url: String,
    pub disk: Option<Disk>,
    #[serde(default)]
    pub zone: String,
    pub compute_group: Option<String>,
    /// Set if it is slow or unreachable.
    problem: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Table {
    pub name: String,
    /// An older scheduler does not send it.
    pub protection: Option<Protection>,
    #[serde(default)]
    pub critical_zones: Vec<String>,
}

impl Details {
    pub(super) fn name(&self, id: &str) -> Option<&str> {
        self.executors.iter().find(|executor| executor.id == id)?.name.as_deref()
    }

    /// A line for each executor with a problem.
    pub(super) fn problems(&self) -> impl Iterator<Item = String> {
        self.executors.iter().filter_map(|e| Some(format!("AVOIDED: executor {} is {}", e.url, e.problem.as_ref()?)))
    }
}

//! The spec's `catalogs`: databases whose tables the leader keeps as datasets, and what it last found in them.
//!
//! A dataset belongs to the catalog that its definition names. A catalog never replaces or drops another table.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    release::ClusterVersion,
    spec::{CatalogSpec, DISABLED_MODE, DatasetSpec, Writes},
};
use serde::{Deserialize, Serialize};

use super::{
    apply::Applied,
    cluster::{ClusterState, Table, TableName},
    command::{NewTable, Outcome},
};

const MAX_CATALOGS: usize = 100;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SourceCatalog {
    pub spec: CatalogSpec,
    /// The revision of its last apply.
    pub applied: u64,
    /// The apply that `error` and `tables` answer.
    pub reported: u64,
    pub is_stopped: bool,
    /// Why no table can be listed or followed.
    pub error: Option<String>,
    /// By `from`.
    pub tables: BTreeMap<String, CatalogTable>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogTable {
    /// `schema.table` in the source.
    pub source: String,
    pub dataset: String,
    pub phase: CatalogPhase,
    pub problem: Option<String>,
    pub remedy: Option<String>,
    /// Those that an apply of its dataset gives.
    pub warnings: Vec<String>,
    /// What stays the same when the source renames it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<String>,
}

impl CatalogTable {
    /// The entry that it has under a new name, unless that gets no dataset.
    #[must_use]
    pub fn successor<'a>(&self, tables: &'a BTreeMap<String, Self>) -> Option<&'a Self> {
        let identity = self.identity.as_ref()?;
        let mut same = tables.values().filter(|it| it.identity.as_ref() == Some(identity) && it.source != self.source);
        same.find(|it| !matches!(it.phase, CatalogPhase::Skipped | CatalogPhase::Missing))
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CatalogPhase {
    #[default]
    Pending,
    Applied,
    Failed,
    /// It has no dataset, and gets none until its problem is solved.
    Skipped,
    /// The source no longer lists it.
    Missing,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SourceCatalogChange {
    /// Declares a catalog, or has the leader look at it again.
    Apply(CatalogSpec),
    /// What has changed since the leader's last report. It is ignored after a later apply.
    Report { name: String, applied: u64, error: Option<String>, tables: BTreeMap<String, Option<CatalogTable>> },
    /// Drops those of these datasets that still belong to it; renamed ones pass their grants on. It is ignored
    /// after a later apply.
    Prune { name: String, applied: u64, datasets: Vec<String> },
    /// Its datasets keep their rows, and are no longer refreshed.
    Stop { name: String },
    /// Removes it with its datasets.
    Drop { name: String },
}

/// How a table of a catalog is doing.
#[derive(Debug)]
pub struct TableStatus<'a> {
    pub entry: &'a CatalogTable,
    pub status: &'static str,
    pub problem: Option<String>,
    pub refresh_mode: Option<&'a str>,
    pub rows: Option<u64>,
}

impl SourceCatalog {
    /// Whether the leader has done what it can since the last apply.
    #[must_use]
    pub fn is_settled(&self) -> bool {
        let is_loading = self.error.is_none() && self.tables.values().any(|table| table.phase == CatalogPhase::Pending);
        self.is_stopped || (self.reported == self.applied && !is_loading)
    }

    #[must_use]
    pub fn status(&self) -> &'static str {
        match &self.error {
            _ if self.is_stopped => "Stopped",
            Some(_) => "Error",
            None if self.is_settled() => "Ready",
            None => "Initializing",
        }
    }

    #[must_use]
    pub fn table_statuses<'a>(&'a self, state: &'a ClusterState) -> Vec<TableStatus<'a>> {
        let loaded: BTreeMap<&TableName, &Arc<Table>> =
            state.listed().filter(|table| table.load.is_none()).map(|table| (&table.name, table)).collect();
        let mut statuses = Vec::new();
        for entry in self.tables.values() {
            let name = TableName::of_dataset(&entry.dataset);
            let table = loaded.get(&name).copied().filter(|_| entry.phase != CatalogPhase::Skipped);
            let trouble =
                table.map_or_else(|| state.troubles.get(&entry.dataset).cloned(), |table| state.dataset_error(table));
            let trouble = trouble.filter(|_| entry.phase == CatalogPhase::Applied && !self.is_stopped);
            let status = match entry.phase {
                CatalogPhase::Skipped => "Skipped",
                _ if self.is_stopped => "Stopped",
                CatalogPhase::Missing => "Missing",
                CatalogPhase::Failed => "Error",
                _ if trouble.is_some() => "Error",
                CatalogPhase::Applied if table.is_some() => "Ready",
                CatalogPhase::Applied | CatalogPhase::Pending => "Initializing",
            };
            statuses.push(TableStatus {
                entry,
                status,
                problem: trouble.or_else(|| entry.problem.clone()),
                refresh_mode: table.and_then(|table| Some(table.dataset.as_ref()?.refresh_mode.as_str())),
                rows: table.map(|table| table.rows()),
            });
        }
        statuses
    }
}

impl ClusterState {
    #[must_use]
    pub fn source_catalogs(&self) -> &BTreeMap<String, Arc<SourceCatalog>> {
        &self.objects.source_catalogs
    }

    /// The datasets of a catalog, by name.
    #[must_use]
    pub fn datasets_of_catalog(&self, catalog: &str) -> BTreeMap<String, DatasetSpec> {
        let stored = self.listed().filter_map(|table| Some(&table.dataset.as_ref()?.definition));
        let definitions = self.awaited.values().map(|dataset| &dataset.definition).chain(stored);
        let specs = definitions.filter_map(|definition| DatasetSpec::from_definition(definition).ok());
        specs.filter(|spec| spec.catalog() == Some(catalog)).map(|spec| (spec.name.clone(), spec)).collect()
    }

    /// The dataset that `catalog.schema.table` means.
    #[must_use]
    pub fn catalog_dataset(&self, catalog: &str, schema: &str, table: &str) -> Option<&str> {
        let source = format!("{schema}.{table}");
        let entry = self.source_catalogs().get(catalog)?.tables.values().find(|entry| entry.source == source)?;
        let has_dataset = entry.phase != CatalogPhase::Skipped && self.definition_of(&entry.dataset).is_some();
        has_dataset.then_some(entry.dataset.as_str())
    }

    /// Fences a load that began before its catalog was stopped, or before a user took the name.
    pub(super) fn check_catalog_may_create(&self, new: &NewTable) -> Result<()> {
        let Some(spec) = new.dataset.as_ref().and_then(|dataset| dataset.spec().ok()) else { return Ok(()) };
        let Some(name) = spec.catalog() else { return Ok(()) };
        let catalog = self.source_catalogs().get(name);
        let is_stopped = catalog.is_some_and(|catalog| catalog.is_stopped);
        let has_name = self.table(&new.name).map_or(catalog.is_some(), |table| {
            table.dataset.as_ref().is_some_and(|former| former.spec().is_ok_and(|was| was.catalog() == Some(name)))
        });
        if has_name && (!is_stopped || spec.acceleration.refresh_mode == DISABLED_MODE) {
            return Ok(());
        }
        Err(Error::conflict(format!("table {} is no longer maintained by catalog {name}", new.name)))
    }

    pub(super) fn change_source_catalog(&mut self, change: SourceCatalogChange) -> Applied {
        match change {
            SourceCatalogChange::Apply(spec) => self.apply_source_catalog(spec)?,
            SourceCatalogChange::Report { name, applied, error, tables } => {
                let catalog = self.source_catalog_mut(&name)?;
                if catalog.applied == applied && !catalog.is_stopped {
                    (catalog.reported, catalog.error) = (applied, error);
                    catalog.tables.retain(|from, _| !tables.contains_key(from));
                    catalog.tables.extend(tables.into_iter().filter_map(|(from, table)| Some((from, table?))));
                }
            }
            SourceCatalogChange::Prune { name, applied, datasets } => {
                if self.source_catalogs().get(&name).is_some_and(|now| now.applied == applied && !now.is_stopped) {
                    let own = self.datasets_of_catalog(&name);
                    for dataset in datasets.iter().filter(|dataset| own.contains_key(*dataset)) {
                        if let Some(new) = self.renamed_member(&name, dataset).filter(|new| own.contains_key(new)) {
                            self.rename_grants(&TableName::of_dataset(dataset), &TableName::of_dataset(&new));
                        }
                        self.drop_member(dataset);
                    }
                }
            }
            SourceCatalogChange::Stop { name } => {
                let catalog = self.source_catalog_mut(&name)?;
                (catalog.is_stopped, catalog.error) = (true, None);
                self.datasets_of_catalog(&name).into_values().for_each(|spec| self.stop_member(spec));
            }
            SourceCatalogChange::Drop { name } => {
                self.source_catalog_mut(&name)?;
                self.objects_mut().source_catalogs.remove(&name);
                self.datasets_of_catalog(&name).keys().for_each(|name| self.drop_member(name));
            }
        }
        Ok(Outcome::Done)
    }

    fn apply_source_catalog(&mut self, spec: CatalogSpec) -> Result<()> {
        let former = self.source_catalogs().get(&spec.name);
        if former.is_none() && self.source_catalogs().len() >= MAX_CATALOGS {
            return Err(Error::invalid(format!("the cluster has reached the limit of {MAX_CATALOGS} catalogs")));
        }
        let tables = former.map(|former| former.tables.clone()).unwrap_or_default();
        let catalog =
            SourceCatalog { spec, applied: self.revision, reported: 0, is_stopped: false, error: None, tables };
        self.objects_mut().source_catalogs.insert(catalog.spec.name.clone(), Arc::new(catalog));
        Ok(())
    }

    fn source_catalog_mut(&mut self, name: &str) -> Result<&mut SourceCatalog> {
        let found = self.objects_mut().source_catalogs.get_mut(name).map(Arc::make_mut);
        found.ok_or_else(|| Error::not_found(format!("catalog {name} does not exist; `ancho catalogs` lists them")))
    }

    fn renamed_member(&self, catalog: &str, dataset: &str) -> Option<String> {
        let tables = &self.source_catalogs().get(catalog)?.tables;
        Some(tables.values().find(|entry| entry.dataset == dataset)?.successor(tables)?.dataset.clone())
    }

    fn drop_member(&mut self, dataset: &str) {
        // It cannot fail: the name is no view's, and catalogs do not write back.
        let _ = self.drop_table(&TableName::of_dataset(dataset), true);
    }

    fn stop_member(&mut self, mut spec: DatasetSpec) {
        let table = self.table(&TableName::of_dataset(&spec.name)).filter(|table| table.load.is_none());
        let loaded = table.filter(|table| table.dataset.as_ref().is_some_and(|own| own.refreshed_at_ms.is_some()));
        let Some(id) = loaded.map(|table| table.id) else { return self.drop_member(&spec.name) };
        self.abandon_copies(id);
        self.positions.remove(&id);
        self.troubles.remove(&spec.name);
        self.refreshes.forget(&spec.name);
        // The stream's commits must not pass for writes, which would prevent the next copy.
        let is_as_loaded =
            spec.is_streamed() && spec.writes() != Writes::Local && self.cluster_version() >= ClusterVersion::V5;
        spec.disable_refreshes();
        let Some(table) = self.tables.get_mut(&id).map(Arc::make_mut) else { return };
        table.params_version += 1;
        if let Some(dataset) = &mut table.dataset {
            if is_as_loaded {
                dataset.loaded_version = table.version;
            }
            dataset.definition = spec.definition();
            dataset.refresh_mode = spec.acceleration.refresh_mode;
        }
    }
}

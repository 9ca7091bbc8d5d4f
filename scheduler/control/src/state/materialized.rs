//! Materialized views: datasets over a query that statements create, rename, index and drop.
use std::collections::BTreeSet;

use ancho_core::{
    error::{Error, Result},
    spec::query::{MATERIALIZED_VIEW, StoredQuery},
    table_options::INDEXES,
};

use super::{CONSTRAINTS, ClusterState, Table, TableName, definitions::is_pending_schema};

impl TableName {
    /// The tables and views that a query names.
    #[must_use]
    pub fn read_by(query: &StoredQuery) -> BTreeSet<Self> {
        query.reads.iter().cloned().map(|(schema, table)| Self { schema, table }).collect()
    }

    /// Refreshes know a dataset by its printed name, which must not be ambiguous.
    pub fn check_for_materialized_view(&self) -> Result<()> {
        if [&self.schema, &self.table].iter().any(|part| part.contains(['.', '"', '\\'])) {
            return Err(Error::invalid(format!(
                "materialized view {self}: its name cannot contain a dot, a double quote or a backslash"
            )));
        }
        Ok(())
    }
}

impl Table {
    #[must_use]
    pub fn is_materialized_view(&self) -> bool {
        self.dataset.as_ref().is_some_and(|dataset| dataset.from == MATERIALIZED_VIEW)
    }

    /// It is a materialized view `WITH NO DATA`.
    #[must_use]
    pub fn is_unpopulated(&self) -> bool {
        let is_refreshed = self.dataset.as_ref().is_some_and(|dataset| dataset.refreshed_at_ms.is_some());
        self.is_materialized_view() && self.load.is_none() && !is_refreshed && self.rows() == 0
    }

    /// The query of a dataset that has one.
    #[must_use]
    pub fn query(&self) -> Option<StoredQuery> {
        // Most definitions need not be parsed.
        self.dataset.as_ref().filter(|dataset| dataset.definition.contains("\"dataset.query\""))?.spec().ok()?.query()
    }

    /// Writes the name and indexes of a materialized view into its definition, so that refreshes keep them.
    pub(super) fn update_view_definition(&mut self) {
        let Some(dataset) = self.dataset.as_mut().filter(|dataset| dataset.from == MATERIALIZED_VIEW) else { return };
        let Ok(mut spec) = dataset.spec() else { return };
        if !is_pending_schema(&self.name.schema) {
            spec.name = self.name.to_string();
        }
        for key in [INDEXES, CONSTRAINTS] {
            spec.acceleration.params.remove(key);
            spec.acceleration.params.extend(self.params.get(key).map(|value| (key.to_owned(), value.clone())));
        }
        dataset.definition = spec.definition();
    }
}

impl ClusterState {
    #[must_use]
    pub fn is_materialized_view(&self, name: &TableName) -> bool {
        self.table(name).is_some_and(|table| table.is_materialized_view())
    }

    /// Each materialized view with the tables and views that it names.
    pub(super) fn materialized_reads(&self) -> Vec<(&TableName, BTreeSet<TableName>)> {
        let views = self.listed().filter(|table| table.is_materialized_view());
        views.filter_map(|table| Some((&table.name, TableName::read_by(&table.query()?)))).collect()
    }

    /// Removes a plain or materialized view.
    pub(super) fn remove_any_view(&mut self, name: &TableName) {
        self.remove_view(name);
        if let Some(id) = self.table(name).filter(|table| table.is_materialized_view()).map(|table| table.id) {
            self.forget_dataset(name);
            self.retire_table(id);
            self.abandon_copies(id);
        }
    }
}

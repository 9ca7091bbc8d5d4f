//! A snapshot in an object store as a table that can be scanned.
use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::Table;
use ancho_core::partition::Partitioner;
use ancho_exec::plan::{
    snapshot_scan::{Journals, SnapshotScanExec, SnapshotSource},
    stable_scan::{StableScanExec, filter},
};
use ancho_macros::async_trait;
use arrow::datatypes::SchemaRef;
use datafusion::{
    catalog::Session,
    datasource::{TableProvider, TableType},
    error::Result,
    logical_expr::{Expr, TableProviderFilterPushDown, TableScan},
    physical_plan::ExecutionPlan,
};

use super::table::matching_partitions;
use crate::{distribute::topology::Topology, scans::reads};

/// All rows of one snapshot.
#[derive(Debug)]
pub struct PublishedTable {
    source: Arc<SnapshotSource>,
    journals: Journals,
    /// The table whose partitions the parts are, if it has the same columns.
    layout: Option<Arc<Table>>,
}

/// Whether a scan reads one.
pub(crate) fn is_scan(scan: &TableScan) -> bool {
    reads::<PublishedTable>(scan)
}

impl PublishedTable {
    /// Of what is to be read.
    #[must_use]
    pub fn new(source: SnapshotSource) -> Self {
        Self::of_journals(source, Journals::default())
    }

    /// Of parts that are read from their journals.
    #[must_use]
    pub fn of_journals(source: SnapshotSource, journals: Journals) -> Self {
        Self { source: Arc::new(source), journals, layout: None }
    }

    /// Lets filters leave out parts by their keys in `table`, which must have these columns.
    #[must_use]
    pub fn partitioned_as(self, table: Option<Arc<Table>>) -> Self {
        Self { layout: table, ..self }
    }

    fn matching(&self, filters: &[Expr]) -> Result<Arc<SnapshotSource>> {
        let Some(table) = self.layout.as_ref().filter(|_| !filters.is_empty()) else {
            return Ok(Arc::clone(&self.source));
        };
        let partitioner = Partitioner::try_new(Arc::clone(&table.schema.0), &table.partition_spec)?;
        let kept: BTreeSet<_> = matching_partitions(table, &partitioner, filters)?.iter().map(|p| p.id).collect();
        let mut source = SnapshotSource::clone(&self.source);
        source.parts.retain(|part| kept.contains(&part.partition));
        Ok(Arc::new(source))
    }

    /// One of its partitions alone.
    #[must_use]
    pub fn only(&self, partition: ancho_core::ids::PartitionId) -> Self {
        let mut source = SnapshotSource::clone(&self.source);
        source.parts.retain(|part| part.partition == partition);
        Self::of_journals(source, Arc::clone(&self.journals))
    }

    /// Rows of all its parts.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.source.parts.iter().map(|part| part.rows).sum()
    }

    fn plan_scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let streams = session.config().target_partitions();
        if let Some(topology) = session.config().get_extension::<Topology>() {
            // Only executors can read a snapshot.
            let others = topology.of_other_releases();
            let is_in_group =
                session.config().get_extension::<crate::distribute::compute_group::ComputeGroup>().is_some();
            if !is_in_group && !others.is_empty() && others.len() == topology.state.live_owners().count() {
                if !self.journals.is_empty() {
                    let text = "reading a journal needs an executor of this scheduler's release; finish the upgrade";
                    return Err(ancho_core::error::Error::unsupported(text).into());
                }
                return Ok(Arc::new(StableScanExec::of_snapshot(&self.source, projection, &others, streams)?));
            }
        }
        let scan = SnapshotScanExec::try_new(self.matching(filters)?, projection.cloned(), streams)?;
        let filters = filters.iter().filter_map(|wanted| filter::encode(wanted, &self.source.schema)).collect();
        Ok(Arc::new(scan.with_journals(Arc::clone(&self.journals)).with_filters(filters)))
    }
}

#[async_trait]
impl TableProvider for PublishedTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.source.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        let support = |wanted: &&Expr| match filter::encode(wanted, &self.source.schema) {
            Some(_) => TableProviderFilterPushDown::Inexact,
            None => TableProviderFilterPushDown::Unsupported,
        };
        Ok(filters.iter().map(support).collect())
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.plan_scan(session, projection, filters)
    }
}

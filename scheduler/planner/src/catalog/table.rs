//! A table of the replicated state, as the query engine sees it.
use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::{ColumnSummary, Partition, Table, lookup::still_loading};
use ancho_core::{
    alter::uncommitted,
    error::Error,
    ids::PartitionId,
    partition::{PartitionKey, Partitioner, key},
    row_ids,
    table_options::aggregates::{MAINTAINED_AGGREGATES, parse_views},
};
use ancho_exec::plan::{
    parameters::revealed,
    scan::{CayenneScanExec, PlacedPartition, ScanSource, estimated_width},
    stable_scan::StableScanExec,
};
use ancho_macros::async_trait;
use ancho_types::json_paths::PathColumn;
use arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::{
    catalog::Session,
    common::{ColumnStatistics, Constraints, ScalarValue, Statistics, stats::Precision},
    datasource::{TableProvider, TableType},
    error::{DataFusionError, Result},
    execution::SessionState,
    logical_expr::{Expr, TableProviderFilterPushDown, TableScan},
    physical_plan::{ExecutionPlan, union::UnionExec},
};

use super::{
    aggregates,
    past::{PastTables, precedes_primary},
    scope::Scope,
};
use crate::{
    distribute::{
        compute_group::ComputeGroup,
        gather::GatherExec,
        partitioners::bucket_layout,
        topology::{FEW_PARTITIONS, QueryTables, Topology},
    },
    reads::{ReadSet, Scan},
};

/// In the session of one part of a result: the partitions that it reads.
#[derive(Debug)]
pub(crate) struct OnlyPartitions(pub(crate) BTreeSet<PartitionId>);

/// Schema and statistics come from the state; scans go to the owners of the partitions that a filter leaves.
#[derive(Debug)]
pub struct AnchoTable {
    table: Arc<Table>,
    /// The table's columns, then any JSON paths, then any names of its rows.
    schema: SchemaRef,
    /// The start of `schema` that statements see.
    shown: SchemaRef,
    constraints: Constraints,
    /// See [`super::collations::declared`].
    pub(super) collations: Vec<(String, String)>,
}

impl AnchoTable {
    /// For one version of a table's metadata.
    #[must_use]
    pub fn new(table: Arc<Table>) -> Self {
        // With conflict detection off keys repeat, so the optimizer must not build on a declared key.
        let constraints = Constraints::default();
        let shown = uncommitted::unmarked(Arc::clone(&table.schema.0));
        let collations = super::collations::declared(&table);
        Self { schema: Arc::clone(&table.schema.0), shown, table, constraints, collations }
    }

    /// The same without a column that is still being filled.
    pub(crate) fn for_clients(table: Arc<Table>) -> Self {
        Self { shown: ancho_core::alter::visible(&table.schema.0), ..Self::new(table) }
    }

    /// The same, its rows named in columns behind those of the table.
    #[must_use]
    pub fn with_row_ids(table: Arc<Table>) -> Self {
        let shown = row_ids::with_row_ids(&table.schema.0);
        Self { schema: uncommitted::marked_like(Arc::clone(&shown), &table.schema.0), shown, ..Self::new(table) }
    }

    /// The same with one more [path column](ancho_types::json_paths), and its position.
    pub(crate) fn with_path(&self, path: Field) -> (Self, usize) {
        let (position, mut fields) = (row_ids::own_columns(&self.schema), self.schema.fields().to_vec());
        fields.insert(position, Arc::new(path));
        let schema = Arc::new(Schema::new_with_metadata(fields, self.schema.metadata().clone()));
        (Self { shown: Arc::clone(&schema), schema, ..Self::new(Arc::clone(&self.table)) }, position)
    }

    /// Whether its scan may have paths into this column. Only owners of this release compute them, and a maintained aggregate
    /// whose filter reads the column is faster.
    pub(crate) fn takes_paths(&self, session: &SessionState, column: &str) -> bool {
        let past = session.config().get_extension::<PastTables>();
        let has_moved = past.as_ref().and_then(|past| past.newest()).is_some_and(|newest| {
            self.table
                .partitions
                .values()
                .any(|read| newest.find_partition(read.id).is_some_and(|(_, now)| precedes_primary(now, read.version)))
        });
        let views = self.table.params.get(MAINTAINED_AGGREGATES).and_then(|declared| parse_views(declared).ok());
        let is_maintained = views.iter().flatten().any(|view| view.uses(column));
        let topology = session.config().get_extension::<Topology>();
        let is_one_release = topology.is_some_and(|topology| topology.of_other_releases().is_empty());
        self.shown == self.schema && is_one_release && !has_moved && !is_maintained
    }

    /// The column itself, or the `JSON` column of a path.
    fn stored_column(&self, column: usize) -> usize {
        let path = PathColumn::of(self.schema.field(column).name());
        path.and_then(|path| self.schema.index_of(&path.column).ok()).unwrap_or(column)
    }

    /// Estimates, hidden columns included.
    fn estimates(&self, rows: u64, projection: Option<&Vec<usize>>) -> Statistics {
        let mut statistics = statistics(&self.table, rows, projection);
        statistics.column_statistics.resize(self.schema.fields().len(), ColumnStatistics::new_unknown());
        statistics
    }

    /// The metadata.
    #[must_use]
    pub fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// The source of a scan of the partitions that may hold rows for `filters`. The scan joins the session's reads.
    fn source(
        &self,
        (session, topology): (&dyn Session, &Topology),
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
    ) -> ancho_core::error::Result<ScanSource> {
        // A plan with parameters is reused only for values that leave the same `partitions`.
        let filters: Vec<Expr> = filters.iter().map(|filter| revealed(filter).into_owned()).collect();
        let filters = filters.as_slice();
        let partitioner = topology.partitioners.of(&self.table)?;
        let mut kept = matching_partitions(&self.table, &partitioner, filters)?;
        if let Some(only) = session.config().get_extension::<OnlyPartitions>() {
            kept.retain(|partition| only.0.contains(&partition.id));
        }
        // A former version never changes.
        let is_former = topology.state.tables.get(&self.table.id).is_some_and(|now| now.version > self.table.version);
        if let Some(reads) = session.config().get_extension::<ReadSet>().filter(|_| !is_former) {
            let is_in_utc = session.config().get_extension::<Scope>().is_none_or(|scope| scope.time_zone.is_none());
            let columns = projection.map(|read| read.iter().map(|column| self.stored_column(*column)).collect());
            reads.record(&self.table, &Scan { partitions: &kept, projection: columns.as_ref(), filters, is_in_utc });
        }
        let named = row_ids::are_in(&self.schema);
        let others = session.config().get_extension::<QueryTables>().unwrap_or_default();
        let group = session.config().get_extension::<ComputeGroup>();
        let partitions = topology.place_among(&self.table, &kept, named, &others.0, group.as_deref())?;
        let layout = bucket_layout(&partitioner).map(|(_, layout)| layout);
        Ok(ScanSource {
            table_id: self.table.id,
            table: self.table.name.to_string(),
            schema: Arc::clone(&self.schema),
            partitions,
            total_partitions: self.table.partitions.len(),
            layout,
            statistics: self.planned_estimates(topology, &kept, projection),
        })
    }

    /// The partitions that a scan with these filters reads; `None` if it cannot be planned.
    pub(crate) fn partitions(&self, session: &SessionState, filters: &[Expr]) -> Option<Vec<PartitionId>> {
        let topology = session.config().get_extension::<Topology>()?;
        let source = self.source((session as &dyn Session, topology.as_ref()), Some(&Vec::new()), filters).ok()?;
        Some(source.partitions.iter().map(|placed| placed.scan.partition).collect())
    }

    fn planned_estimates(
        &self,
        topology: &Topology,
        partitions: &[&Partition],
        projection: Option<&Vec<usize>>,
    ) -> Statistics {
        let mut estimates = self.estimates(partitions.iter().map(|p| p.rows).sum(), projection);
        if !topology.bounds {
            estimates.column_statistics.fill(ColumnStatistics::new_unknown());
        }
        estimates
    }

    /// Takes the partitions on executors with another plan key out of `source`, if there are any.
    fn split_off_other_releases(&self, topology: &Topology, source: &mut ScanSource) -> Option<ScanSource> {
        let others = topology.of_other_releases();
        let (taken, kept): (Vec<_>, Vec<_>) = source.partitions.drain(..).partition(|p| others.contains(&p.owner));
        source.partitions = kept;
        if taken.is_empty() {
            return None;
        }
        let estimates = |placed: &[PlacedPartition]| {
            let partitions = placed.iter().filter_map(|p| self.table.partitions.get(&p.scan.partition));
            self.planned_estimates(topology, &partitions.collect::<Vec<_>>(), None)
        };
        source.statistics = estimates(&source.partitions);
        Some(ScanSource { statistics: estimates(&taken), partitions: taken, ..source.clone() })
    }
}

/// The partitions that may hold rows for `filters`, by id. Of a large table, those that the filters name are looked up.
pub(super) fn matching_partitions<'a>(
    table: &'a Table,
    partitioner: &Partitioner,
    filters: &[Expr],
) -> ancho_core::error::Result<Vec<&'a Partition>> {
    let count = table.partitions.len();
    let fixed = if count > FEW_PARTITIONS { partitioner.fixed_keys(filters, count) } else { None };
    let mut candidates: Vec<&Partition> = match fixed {
        Some(keys) => keys.iter().filter_map(|key| table.partition(key)).collect(),
        None => table.partitions.values().collect(),
    };
    if filters.is_empty() {
        return Ok(candidates);
    }
    candidates.sort_unstable_by_key(|partition| partition.id);
    let keys: Vec<PartitionKey> = candidates.iter().map(|p| p.key.clone()).collect();
    let keep = partitioner.may_match(filters, &keys)?;
    Ok(candidates.into_iter().zip(keep).filter(|(_, keep)| *keep).map(|(p, _)| p).collect())
}

/// Estimates for so many rows of a table. All inexact: a count must come from the stored rows themselves.
/// Bounds are parsed from text, so only the columns that are read get them.
fn statistics(table: &Table, rows: u64, projection: Option<&Vec<usize>>) -> Statistics {
    let summary = |i: usize| table.columns.get(i).filter(|_| projection.is_none_or(|read| read.contains(&i)));
    let schema = &table.schema.0;
    let rows = usize::try_from(rows).unwrap_or(usize::MAX);
    let width: usize = schema.fields().iter().map(|f| estimated_width(f.data_type())).sum();
    let column_statistics =
        schema.fields().iter().enumerate().map(|(i, field)| column_statistics(summary(i), field.data_type())).collect();
    Statistics {
        num_rows: Precision::Inexact(rows),
        total_byte_size: Precision::Inexact(rows.saturating_mul(width)),
        column_statistics,
    }
}

/// The table that a scan reads, unless it reads files, a system table or the like.
pub(crate) fn scanned_table(scan: &TableScan) -> Option<&Arc<Table>> {
    crate::scans::provider::<AnchoTable>(scan).map(AnchoTable::table)
}

/// Whether the bounds of a column of times are infinite, or not known.
pub(crate) fn may_be_infinite(table: &Table, column: usize) -> bool {
    let Some((summary, field)) = table.columns.get(column).zip(table.schema.0.fields().get(column)) else {
        return false;
    };
    [&summary.min, &summary.max].into_iter().any(|bound| match bound.as_deref() {
        None => table.rows() > 0 && summary.nulls != Some(table.rows()),
        known => ancho_core::calendar::infinity::is_bound(known, field.data_type()),
    })
}

fn column_statistics(summary: Option<&ColumnSummary>, data_type: &DataType) -> ColumnStatistics {
    let Some(summary) = summary else { return ColumnStatistics::new_unknown() };
    let bound = |text: &Option<String>| -> Precision<ScalarValue> {
        let value = text.as_deref().and_then(|t| {
            let array = key::values(&[Some(t)], data_type).ok()?;
            ScalarValue::try_from_array(&array, 0).ok()
        });
        value.map_or(Precision::Absent, Precision::Inexact)
    };
    ColumnStatistics {
        null_count: summary
            .nulls
            .map_or(Precision::Absent, |n| Precision::Inexact(usize::try_from(n).unwrap_or(usize::MAX))),
        min_value: bound(&summary.min),
        max_value: bound(&summary.max),
        ..ColumnStatistics::new_unknown()
    }
}

#[async_trait]
impl TableProvider for AnchoTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.shown)
    }

    fn constraints(&self) -> Option<&Constraints> {
        Some(&self.constraints)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn statistics(&self) -> Option<Statistics> {
        // Each statement asks for the bounds of times, which decide on types. A scan has those of all its columns.
        let is_temporal = |column: &usize| self.schema.field(*column).data_type().is_temporal();
        let times: Vec<usize> = (0..self.schema.fields().len()).filter(is_temporal).collect();
        let mut statistics = self.estimates(self.table.rows(), Some(&times));
        statistics.column_statistics.truncate(self.shown.fields().len());
        Some(statistics)
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> Result<Vec<TableProviderFilterPushDown>> {
        // Inexact: the filters prune partitions here; the physical filter is pushed into the scan later.
        use TableProviderFilterPushDown::{Inexact, Unsupported};
        Ok(filters.iter().map(|filter| if super::postgres::has_call(filter) { Unsupported } else { Inexact }).collect())
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        match self.in_journals(state, projection, filters).await? {
            Some(rows) => rows.scan(state, projection, filters, limit).await,
            None => self.plan_scan(state, projection, filters, limit),
        }
    }
}

impl AnchoTable {
    /// The same rows in the store, if a transaction reads a version that the new owners of its partitions lack.
    ///
    /// # Errors
    /// `Conflict` if the store cannot stand in, since waiting would not bring the version back.
    async fn in_journals(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
    ) -> ancho_core::error::Result<Option<Arc<dyn TableProvider>>> {
        let Some(past) = session.config().get_extension::<PastTables>() else { return Ok(None) };
        let Some(newest) = past.newest() else { return Ok(None) };
        let Some(topology) = session.config().get_extension::<Topology>() else { return Ok(None) };
        // This also records the read.
        let read = self.source((session, topology.as_ref()), projection, filters)?.partitions;
        let moved = read.iter().map(|placed| placed.scan).find(|scan| {
            newest.find_partition(scan.partition).is_some_and(|(_, now)| precedes_primary(now, scan.version))
        });
        let Some(moved) = moved.map(|scan| scan.partition) else { return Ok(None) };
        let is_changed = self.table.partitions.keys().any(|partition| topology.staged.contains_key(partition));
        let is_whole = session.config().get_extension::<OnlyPartitions>().is_none() && self.shown == self.schema;
        let rows = if is_whole && !is_changed { past.rows_of(newest, &self.table).await? } else { None };
        match rows.filter(|rows| rows.schema() == self.schema) {
            Some(rows) => Ok(Some(rows)),
            None => Err(Error::conflict(format!(
                "partition {moved} of table {} has moved, and its new owner lacks the version that the transaction \
                 reads; run the transaction again",
                self.table.name
            ))),
        }
    }

    fn plan_scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        limit: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let topology = state.config().get_extension::<Topology>().ok_or_else(|| {
            DataFusionError::Internal(format!("table {} is planned outside a query", self.table.name))
        })?;
        if self.table.load.is_some() {
            return Err(still_loading(&self.table).into());
        }
        let shown = self.shown.fields().len();
        let shown = (shown < self.schema.fields().len()).then(|| Vec::from_iter(0..shown));
        let projection = projection.or(shown.as_ref());
        let mut source = self.source((state, topology.as_ref()), projection, filters)?;
        // A limit counts rows after the filter, which only holds for a scan without one.
        let limit = limit.filter(|_| filters.is_empty());
        let mut scans: Vec<Arc<dyn ExecutionPlan>> = Vec::new();
        if let Some(others) = self.split_off_other_releases(&topology, &mut source) {
            scans.push(Arc::new(StableScanExec::of_table(&others, projection, filters, limit, topology.streams)?));
        }
        if scans.is_empty() || !source.partitions.is_empty() {
            let scan = CayenneScanExec::try_new(Arc::new(source), projection.cloned(), limit, topology.streams)?;
            let is_plain = self.schema == self.table.schema.0 && !uncommitted::is_marked(&self.schema);
            let session = state.as_any().downcast_ref::<SessionState>().filter(|_| is_plain);
            let views = session.map(|session| aggregates::candidates(session, &self.table, filters));
            let (candidates, roll_ups) = views.unwrap_or_default();
            scans.push(Arc::new(scan.with_candidates(candidates).with_roll_ups(roll_ups)));
        }
        // The union of one scan is that scan.
        let scan = UnionExec::try_new(scans)?;
        Ok(if topology.gather { Arc::new(GatherExec::new(scan)) } else { scan })
    }
}

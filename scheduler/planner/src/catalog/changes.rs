//! The inputs of an incremental view: a table at the version that the view has read, and the change since then.
use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use ancho_control::state::{ClusterState, Partition, Table};
use ancho_core::{
    alter::uncommitted::unmarked,
    clock::now_ms,
    error::{Error, Result},
    ids::{ExecutorId, PartitionId, TableId, WriteId},
    node_calls::{call, decode, encode},
};
use ancho_exec::plan::{
    change_scan::{COUNT_CALL, ChangeScan, VersionPair, with_weight},
    host::VERSION_RETENTION,
    scan::{CayenneScanExec, PlacedPartition, ScanSource},
};
use ancho_macros::async_trait;
use arrow::datatypes::SchemaRef;
use datafusion::{
    catalog::Session,
    common::{Statistics, TableReference, stats::Precision},
    datasource::{TableProvider, TableType, provider_as_source},
    error::Result as DfResult,
    execution::SessionState,
    logical_expr::{LogicalPlan, LogicalPlanBuilder, TableScan, expr_rewriter::unnormalize_cols},
    physical_plan::ExecutionPlan,
    prelude::Expr,
};
use futures::future::{BoxFuture, try_join_all};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh64::xxh64;

pub(crate) use ancho_exec::plan::change_scan::WEIGHT;

use super::table::{AnchoTable, scanned_table};
use crate::distribute::{gather::GatherExec, topology::Topology};

/// Owners may count the time since a version was superseded a little faster.
const MARGIN: Duration = Duration::from_secs(30);
const COUNT_TIMEOUT: Duration = Duration::from_secs(30);

/// Names the rows that a table had. A version number alone does not: it can recur after a restore or a loss.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableVersion {
    pub table: TableId,
    pub version: u64,
    schema_version: u64,
    /// A digest of the IDs and versions of the partitions that were ever written.
    partitions: u64,
    /// The write that made the version, if a partition remembers it.
    write: Option<WriteId>,
}

impl TableVersion {
    /// The present version of a table.
    #[must_use]
    pub fn of(table: &Table) -> Self {
        let written = table.partitions.values().filter(|partition| partition.version > 0);
        let versions: Vec<u8> = written.flat_map(|p| [p.id.0, p.version]).flat_map(u64::to_le_bytes).collect();
        let last = table.partitions.values().filter_map(|partition| partition.commits.last());
        Self {
            table: table.id,
            version: table.version,
            schema_version: table.schema_version,
            partitions: xxh64(&versions, 0),
            write: last.filter(|commit| commit.table_version == table.version).map(|commit| commit.write_id).max(),
        }
    }

    /// The table as it was, for reading.
    fn recall(&self, state: &ClusterState, table: &Table) -> std::result::Result<Table, Gap> {
        if table.id != self.table || table.version < self.version || table.load.is_some() {
            return Err(Gap::Replaced);
        }
        if table.schema_version != self.schema_version {
            return Err(Gap::Altered);
        }
        let former = state.table_as_of(table, self.version, now_ms(), VERSION_RETENTION.saturating_sub(MARGIN));
        let former = former.map_err(|_| Gap::Expired)?;
        let mut commits = former.partitions.values().filter_map(|partition| partition.commits.last());
        // A partition that no longer remembers its commits says nothing about the write.
        let is_forgotten = former.partitions.values().any(|p| p.version > 0 && p.commits.is_empty());
        let has_write = is_forgotten || self.write.is_none_or(|write| commits.any(|commit| commit.write_id == write));
        if has_write && Self::of(&former).partitions == self.partitions { Ok(former) } else { Err(Gap::Replaced) }
    }
}

/// Why the change of a table cannot be read. Its text follows the table's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gap {
    /// It is another table, or has lost a partition or a commit.
    Replaced,
    /// Its columns or its layout have changed.
    Altered,
    /// The older version is no longer kept.
    Expired,
    /// A partition has only owners that came after the older version.
    Moved,
    /// An executor runs another release.
    Upgrading,
}

impl fmt::Display for Gap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Replaced => "was replaced",
            Self::Altered => "was altered or repartitioned",
            Self::Expired => "changed too long ago: its older version has expired",
            Self::Moved => "has a partition that moved",
            Self::Upgrading => "cannot be compared during a rolling upgrade",
        })
    }
}

/// A table between two versions.
#[derive(Debug, Clone)]
pub struct TableChanges(Arc<Between>);

#[derive(Debug)]
struct Between {
    table: Arc<Table>,
    /// Each partition that has a newer version lists only the owner that has confirmed the older one.
    former: Arc<Table>,
    /// The partitions whose rows have changed, each with its older version.
    changed: Vec<(PlacedPartition, u64)>,
    rows: u64,
}

impl TableChanges {
    /// The change of a table of the session's state since a version; `None` if no row has changed.
    ///
    /// # Errors
    /// `Unavailable` or `StaleRoute` while an owner does not serve.
    pub fn since<'a>(
        session: &'a SessionState,
        table: &'a Arc<Table>,
        since: &'a TableVersion,
    ) -> BoxFuture<'a, Result<std::result::Result<Option<Self>, Gap>>> {
        Box::pin(async move {
            if TableVersion::of(table) == *since {
                return Ok(Ok(None));
            }
            let topology = session.config().get_extension::<Topology>();
            let topology = topology.ok_or_else(|| Error::internal("changes are planned outside a query"))?;
            match since.recall(&topology.state, table) {
                Ok(former) => Self::between(&topology, table, former).await,
                Err(gap) => Ok(Err(gap)),
            }
        })
    }

    /// What the session's transaction has staged in a table, which are about so many `rows`; `None` if nothing.
    ///
    /// # Errors
    /// `Unavailable` while an owner does not serve.
    pub fn staged(session: &SessionState, table: &Arc<Table>, rows: u64) -> Result<Option<Self>> {
        let topology = session.config().get_extension::<Topology>();
        let topology = topology.ok_or_else(|| Error::internal("changes are planned outside a query"))?;
        let written: Vec<&Partition> = topology.staged.keys().filter_map(|id| table.partitions.get(id)).collect();
        if written.is_empty() {
            return Ok(None);
        }
        let with_version = |placed: PlacedPartition| {
            let version = placed.scan.version;
            (placed, version)
        };
        let changed = topology.place(table, &written, true)?.into_iter().map(with_version).collect();
        Ok(Some(Self(Arc::new(Between { table: Arc::clone(table), former: Arc::clone(table), changed, rows }))))
    }

    async fn between(
        topology: &Topology,
        table: &Arc<Table>,
        mut former: Table,
    ) -> Result<std::result::Result<Option<Self>, Gap>> {
        let (mut newer, mut since) = (Vec::new(), BTreeMap::<PartitionId, u64>::new());
        for now in table.partitions.values() {
            if let Some(old) = former.partitions.get(&now.id).filter(|old| old.version < now.version) {
                let now = at_holder(&topology.state, now, old.version);
                let old = Partition { owners: now.owners.clone(), ..old.clone() };
                since.insert(now.id, old.version);
                former.partitions.insert(now.id, old);
                newer.push(now);
            }
        }
        if newer.is_empty() {
            return Ok(Ok(None));
        }
        if !topology.of_other_releases().is_empty() {
            return Ok(Err(Gap::Upgrading));
        }
        let mut by_owner: BTreeMap<String, Vec<(PlacedPartition, u64)>> = BTreeMap::new();
        for placed in topology.place(table, &newer.iter().collect::<Vec<_>>(), true)? {
            let before = since.get(&placed.scan.partition).copied().unwrap_or_default();
            by_owner.entry(placed.owner.url.clone()).or_default().push((placed, before));
        }
        let calls: Vec<_> = by_owner.iter().map(|(url, partitions)| count(topology, url, partitions)).collect();
        let counts = try_join_all(calls).await?;
        let (mut changed, mut rows) = (Vec::new(), 0);
        for ((placed, before), count) in by_owner.into_values().flatten().zip(counts.into_iter().flatten()) {
            let Some(count) = count else {
                let now = table.partitions.get(&placed.scan.partition);
                let has_moved = now.is_some_and(|now| now.joined_at.values().any(|joined| *joined > before));
                return Ok(Err(if has_moved { Gap::Moved } else { Gap::Expired }));
            };
            if count > 0 {
                changed.push((placed, before));
                rows += count;
            }
        }
        let between = Between { table: Arc::clone(table), former: Arc::new(former), changed, rows };
        Ok(Ok((rows > 0).then(|| Self(Arc::new(between)))))
    }

    /// The removed and the added rows, before they are netted by value. Rows that compaction has moved do not count.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.0.rows
    }

    /// What a scan of the table gives at the older version.
    ///
    /// # Errors
    /// The scan has other columns than the table.
    pub(crate) fn old_rows(&self, scan: &TableScan) -> DfResult<LogicalPlan> {
        let former = &self.0.former;
        let is_whole = scan.source.schema().fields().len() == former.schema.0.fields().len();
        let rows =
            if is_whole { AnchoTable::new(Arc::clone(former)) } else { AnchoTable::for_clients(Arc::clone(former)) };
        // Scans are compared by name. Without the version, the plans of two refreshes are equal.
        let name = TableReference::bare(format!("{}@{}.old", former.name, former.id));
        let (source, filters) = (provider_as_source(Arc::new(rows)), unnormalize_cols(scan.filters.clone()));
        let old = LogicalPlanBuilder::scan_with_filters(name, source, scan.projection.clone(), filters)?;
        old.alias(scan.table_name.clone())?.build()
    }

    /// The change of the scan's columns, and then [`WEIGHT`]. Rows are netted by these columns, whichever the plan uses.
    ///
    /// # Errors
    /// The scan has other columns than the table.
    pub(crate) fn changed_rows(&self, scan: &TableScan) -> DfResult<LogicalPlan> {
        let columns = scan.projection.clone().unwrap_or_else(|| (0..scan.source.schema().fields().len()).collect());
        self.of_columns(columns)?.alias(scan.table_name.clone())?.build()
    }

    /// The same for these columns.
    ///
    /// # Errors
    /// The table has no such column.
    pub fn of_columns(&self, columns: Vec<usize>) -> DfResult<LogicalPlanBuilder> {
        let table = &self.0.table;
        let name = format!("{}@{}.changes{columns:?}", table.name, table.id);
        let schema = with_weight(&unmarked(Arc::new(table.schema.0.project(&columns)?)));
        let rows = provider_as_source(Arc::new(ChangedRows { between: Arc::clone(&self.0), columns, schema }));
        LogicalPlanBuilder::scan(TableReference::bare(name), rows, None)
    }
}

/// The stored table that a scan reads.
#[must_use]
pub(crate) fn input_of(scan: &TableScan) -> Option<&Arc<Table>> {
    scanned_table(scan)
}

/// The partition with only one owner: the first that serves and came no later than `version`, or else the primary.
fn at_holder(state: &ClusterState, partition: &Partition, version: u64) -> Partition {
    let came_in_time =
        |owner: &ExecutorId| version == 0 || partition.joined_at.get(owner).is_none_or(|joined| *joined <= version);
    let holder =
        partition.owners.iter().find(|&owner| came_in_time(owner) && state.serving(owner, partition).is_some());
    Partition { owners: holder.or(partition.owners.first()).cloned().into_iter().collect(), ..partition.clone() }
}

/// The changed rows of each partition of one owner, if that has the older version.
fn count<'a>(
    topology: &'a Topology,
    url: &'a str,
    partitions: &'a [(PlacedPartition, u64)],
) -> BoxFuture<'a, Result<Vec<Option<u64>>>> {
    let pair = |(PlacedPartition { scan, .. }, before): &(PlacedPartition, u64)| VersionPair {
        partition: scan.partition,
        epoch: scan.epoch,
        before: *before,
        after: scan.version,
        write: scan.write_id,
    };
    let pairs: Vec<VersionPair> = partitions.iter().map(pair).collect();
    Box::pin(async move {
        let (channel, request) = (topology.channels.get(url)?, encode(&pairs)?);
        let counts: Vec<Option<u64>> = decode(&call(channel, COUNT_CALL, request, COUNT_TIMEOUT).await?)?;
        if counts.len() == pairs.len() {
            Ok(counts)
        } else {
            Err(Error::internal("an owner has counted other partitions"))
        }
    })
}

/// The change of some columns as a table.
#[derive(Debug)]
pub(crate) struct ChangedRows {
    between: Arc<Between>,
    columns: Vec<usize>,
    schema: SchemaRef,
}

impl ChangedRows {
    pub(crate) fn table(&self) -> &Arc<Table> {
        &self.between.table
    }

    /// The partitions whose rows have changed, each with its older version.
    pub(crate) fn changed(&self) -> &[(PlacedPartition, u64)] {
        &self.between.changed
    }

    pub(crate) fn rows(&self) -> u64 {
        self.between.rows
    }

    fn estimates(&self, schema: &SchemaRef) -> Statistics {
        let rows = usize::try_from(self.between.rows).unwrap_or(usize::MAX);
        Statistics { num_rows: Precision::Inexact(rows), ..Statistics::new_unknown(schema) }
    }

    fn plan_scan(&self, session: &dyn Session, projection: Option<&Vec<usize>>) -> DfResult<Arc<dyn ExecutionPlan>> {
        let topology = session.config().get_extension::<Topology>();
        let topology = topology.ok_or_else(|| Error::internal("changes are planned outside a query"))?;
        let Between { table, changed, .. } = self.between.as_ref();
        let schema = with_weight(&table.schema.0);
        let all: Vec<usize> = self.columns.iter().copied().chain([table.schema.0.fields().len()]).collect();
        let projection = projection.map_or_else(|| all.clone(), |wanted| wanted.iter().map(|at| all[*at]).collect());
        let source = ScanSource {
            table_id: table.id,
            table: table.name.to_string(),
            statistics: self.estimates(&schema),
            schema,
            partitions: changed.iter().map(|(placed, _)| placed.clone()).collect(),
            total_partitions: table.partitions.len(),
            layout: None,
        };
        let since: BTreeMap<PartitionId, u64> =
            changed.iter().map(|(placed, before)| (placed.scan.partition, *before)).collect();
        let scan = CayenneScanExec::try_new(Arc::new(source), Some(projection), None, topology.streams)?;
        let scan: Arc<dyn ExecutionPlan> =
            Arc::new(scan.with_changes(ChangeScan { since, columns: self.columns.clone() }));
        Ok(if topology.gather { Arc::new(GatherExec::new(scan)) } else { scan })
    }
}

#[async_trait]
impl TableProvider for ChangedRows {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn statistics(&self) -> Option<Statistics> {
        Some(self.estimates(&self.schema))
    }

    async fn scan(
        &self,
        state: &dyn Session,
        projection: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        self.plan_scan(state, projection)
    }
}

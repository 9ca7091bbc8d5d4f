//! The optional rule for [join filters](ancho_exec::plan::join_filters).
//!
//! Filters stay within a stage, so they are planned after distribution, which follows all physical rules.
use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::{ClusterState, Table};
use ancho_exec::plan::join_filters::{TableIndex, insert};
use datafusion::{error::Result, execution::SessionState, physical_plan::ExecutionPlan};

use super::hints::is_enabled;
use crate::distribute::{guard, topology::Topology};

/// The switch for looking a join's keys up in primary keys and secondary indexes.
pub const INDEX_JOINS: &str = "ancho_index_joins";
/// A smaller table is scanned in about the time that a look-up takes, unless an index was declared for it.
pub(super) const MIN_INDEXED_ROWS: u64 = 1 << 15;

/// The distributed plan with join filters.
pub(crate) fn add(plan: Arc<dyn ExecutionPlan>, session: &SessionState) -> Result<Arc<dyn ExecutionPlan>> {
    let indexes = if is_enabled(session, INDEX_JOINS) { indexes(&plan, session) } else { Vec::new() };
    insert(plan, &indexes)
}

/// The indexes of the tables that a plan reads.
fn indexes(plan: &Arc<dyn ExecutionPlan>, session: &SessionState) -> Vec<TableIndex> {
    let Some(topology) = session.config().get_extension::<Topology>() else { return Vec::new() };
    let read: BTreeSet<_> = guard::scans(plan).iter().map(|source| source.table_id).collect();
    let tables = read.iter().filter_map(|id| topology.state.tables.get(id));
    let mut all = Vec::new();
    for table in tables {
        let indexes = usable_indexes(&topology.state, table);
        all.extend(indexes.into_iter().map(|columns| TableIndex { table: table.id, columns }));
    }
    all
}

/// The columns by which a join can look up rows of a table.
pub(super) fn usable_indexes(state: &ClusterState, table: &Table) -> Vec<Vec<String>> {
    let mut all = state.indexes_of(table);
    if !table.primary_key.is_empty() && table.rows() >= MIN_INDEXED_ROWS && !all.contains(&table.primary_key) {
        all.push(table.primary_key.clone());
    }
    all
}

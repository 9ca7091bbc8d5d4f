//! The optional rule for [join filters](ancho_common::plan::join_filters).
//!
//! Filters stay within a stage, so they are planned after distribution, which follows all physical rules.
use std::{collections::BTreeSet, sync::Arc};

use ancho_common::{
    plan::join_filters::{TableIndex, insert},
    table_options::{INDEXES, TableOptions},
};
use datafusion::{error::Result, execution::SessionState, physical_plan::ExecutionPlan};

use super::hints::is_enabled;
pub use crate::compat::rules::JoinFilters;
use crate::distribute::{guard, topology::Topology};

pub(crate) const NAME: &str = "ancho_join_filters";
/// The switch for looking a join's keys up in secondary indexes.
pub const INDEX_JOINS: &str = "ancho_index_joins";

/// The distributed plan with join filters.
pub(crate) fn add(plan: Arc<dyn ExecutionPlan>, session: &SessionState) -> Result<Arc<dyn ExecutionPlan>> {
    let indexes = if is_enabled(session, INDEX_JOINS) { indexes(&plan, session) } else { Vec::new() };
    insert(plan, &indexes)
}

/// The secondary indexes of the tables that a plan reads.
fn indexes(plan: &Arc<dyn ExecutionPlan>, session: &SessionState) -> Vec<TableIndex> {
    let Some(topology) = session.config().get_extension::<Topology>() else { return Vec::new() };
    let read: BTreeSet<_> = guard::scans(plan).iter().map(|source| source.table_id).collect();
    let tables = read.iter().filter_map(|id| topology.state.tables.get(id));
    let mut all = Vec::new();
    for table in tables.filter(|table| table.params.contains_key(INDEXES)) {
        let indexes = TableOptions::parse(&table.params).indexes;
        all.extend(indexes.into_iter().map(|columns| TableIndex { table: table.id, columns }));
    }
    all
}

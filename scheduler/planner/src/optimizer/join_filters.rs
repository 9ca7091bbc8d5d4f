//! The optional rule for [join filters](ancho_common::plan::join_filters).
//!
//! Filters stay within a stage, so they are planned after distribution, which follows all physical rules. The entry in
//! the list of rules is the switch for `disable_rules`.
use std::{collections::BTreeSet, sync::Arc};

use ancho_common::{
    plan::join_filters::{TableIndex, insert},
    table_options::{INDEXES, TableOptions},
};
use datafusion::{
    config::ConfigOptions, error::Result, execution::SessionState, physical_optimizer::PhysicalOptimizerRule,
    physical_plan::ExecutionPlan,
};

use crate::distribute::{guard, topology::Topology};

const NAME: &str = "ancho_join_filters";
/// The switch for looking a join's keys up in secondary indexes.
pub const INDEX_JOINS: &str = "ancho_index_joins";

/// See the module.
#[derive(Debug)]
pub struct JoinFilters;

impl JoinFilters {
    /// The distributed plan with join filters, if the session has this rule.
    ///
    /// # Errors
    /// Only what rewriting a plan can raise.
    pub fn after_distribution(plan: Arc<dyn ExecutionPlan>, session: &SessionState) -> Result<Arc<dyn ExecutionPlan>> {
        let has = |name: &str| session.physical_optimizers().iter().any(|rule| rule.name() == name);
        if !has(NAME) {
            return Ok(plan);
        }
        let indexes = if has(INDEX_JOINS) { indexes(&plan, session) } else { Vec::new() };
        insert(plan, &indexes)
    }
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

impl PhysicalOptimizerRule for JoinFilters {
    fn name(&self) -> &'static str {
        NAME
    }

    fn schema_check(&self) -> bool {
        false
    }

    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(plan)
    }
}

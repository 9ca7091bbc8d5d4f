//! Plans that read rows by key, compiled once for all values of their parameters.
//!
//! The ordinary analyzer and optimizer make the plan. It qualifies if it is a chain of filters, projections, sorts and
//! limits over one scan whose whole primary key or secondary index is fixed, over a maintained aggregate, or over no table.
//!
//! * `parameters` – where parameters may stand
//! * `keys` – the keys that a filter fixes, and their partitions
//! * `aggregate` – the states of a maintained aggregate, and how they are merged
//! * `steps` – what is done to the rows that were found
//! * `change` – the same plan for the rows of an `UPDATE` or `DELETE`
mod aggregate;
mod change;
mod keys;
pub(crate) mod parameters;
mod steps;

use std::sync::Arc;

use ancho_common::workarounds::floats::canonicalize_keys;
use ancho_control::state::Table;
use arrow::datatypes::Schema;
use datafusion::{
    common::ScalarValue,
    execution::SessionState,
    logical_expr::{LogicalPlan, TableScan, utils::conjunction},
};

#[doc(hidden)]
pub use self::change::{ChangePlan, ChangedKeys};
pub use self::{
    aggregate::{MaintainedScan, has_aggregates},
    keys::{KeyedScan, has_keys},
    steps::Steps,
};
use crate::{
    catalog::{reads_outside_state, table::scanned_table},
    distribute::topology::Topology,
};

/// See the module.
#[derive(Debug)]
pub struct LookupPlan {
    /// Without this or `aggregate`, the steps start from one row without columns.
    pub scan: Option<KeyedScan>,
    /// The steps start from its groups.
    pub aggregate: Option<MaintainedScan>,
    /// From the rows of the scan to the result.
    pub steps: Steps,
    /// The parameters that are cast to `UUID`.
    uuids: Vec<usize>,
}

impl LookupPlan {
    /// `plan` is unbound and not optimized, `parameters` has the types of `$1`, `$2`, …, and `table` is the only one
    /// that it may read. `None` if it does not qualify.
    #[must_use]
    pub fn of(
        session: &SessionState,
        plan: LogicalPlan,
        parameters: &Schema,
        table: Option<&Arc<Table>>,
    ) -> Option<Self> {
        if !is_reusable(&plan, parameters) {
            return None;
        }
        Self::compile(session, plan, parameters, table)
    }

    /// The same for a plan that is known to serve every run.
    fn compile(
        session: &SessionState,
        plan: LogicalPlan,
        parameters: &Schema,
        table: Option<&Arc<Table>>,
    ) -> Option<Self> {
        let uuids = parameters::cast_to_uuid(&plan, parameters).ok()?;
        let plan = session.optimize(&parameters::without_lists(plan).ok()?).ok()?;
        let (mut above, leaf) = chain(&plan);
        let mut steps = Steps::default();
        let scan = match (leaf, table) {
            (LogicalPlan::EmptyRelation(empty), None) if empty.produce_one_row => None,
            (LogicalPlan::TableScan(scan), Some(table)) if scan.fetch.is_none() && table.load.is_none() => {
                // The scan's own filters only prune partitions; the filter above it has them all.
                let Some(LogicalPlan::Filter(filter)) = above.pop().filter(|_| is_stored(scan, table)) else {
                    return None;
                };
                let partitioner = session.config().get_extension::<Topology>()?.partitioners.of(table).ok()?;
                let (keyed, residual) = KeyedScan::of(table, partitioner, scan, &filter.predicate, parameters)?;
                if let Some(residual) = conjunction(residual) {
                    steps.add_filter(session, residual, &scan.projected_schema, parameters)?;
                }
                Some(keyed)
            }
            _ => return None,
        };
        for node in above.into_iter().rev() {
            steps.add(session, node, parameters)?;
        }
        Some(Self { scan, aggregate: None, steps, uuids })
    }

    /// The same for an aggregate over all rows of `table`, in a plan without parameters.
    pub async fn of_aggregate(session: &SessionState, plan: LogicalPlan, table: &Arc<Table>) -> Option<Self> {
        let parameters = Schema::empty();
        if !is_reusable(&plan, &parameters) {
            return None;
        }
        let plan = canonicalize_keys(session.optimize(&plan).ok()?).ok()?;
        let (above, leaf) = chain(&plan);
        if !matches!(leaf, LogicalPlan::TableScan(scan) if is_stored(scan, table)) {
            return None;
        }
        let at = above.iter().rposition(|node| matches!(node, LogicalPlan::Aggregate(_)))?;
        let mut steps = Steps::default();
        for node in above[..at].iter().rev() {
            steps.add(session, node, &parameters)?;
        }
        let aggregate = MaintainedScan::of(session, above[at], table).await?;
        Some(Self { scan: None, aggregate: Some(aggregate), steps, uuids: Vec::new() })
    }

    /// False for values with which a statement fails even if it finds no row.
    #[must_use]
    pub fn accepts(&self, values: &[ScalarValue]) -> bool {
        self.uuids.iter().all(|position| values.get(*position).and_then(parameters::as_uuid).is_some())
    }
}

/// Whether one compilation serves every run, whatever the values.
fn is_reusable(plan: &LogicalPlan, parameters: &Schema) -> bool {
    !reads_outside_state(plan) && parameters::are_only_compared(plan, parameters)
}

/// The nodes with one input, from the top down, and the node below them.
fn chain(mut plan: &LogicalPlan) -> (Vec<&LogicalPlan>, &LogicalPlan) {
    let mut above = Vec::new();
    while let [input] = plan.inputs()[..] {
        above.push(plan);
        plan = input;
    }
    (above, plan)
}

/// Whether the scan reads the current rows of this very table.
fn is_stored(scan: &TableScan, table: &Arc<Table>) -> bool {
    scanned_table(scan).is_some_and(|read| Arc::ptr_eq(read, table))
}

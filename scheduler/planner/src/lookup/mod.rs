//! Plans that read rows by key, compiled once for all values of their parameters.
//!
//! The ordinary analyzer and optimizer make the plan. It qualifies if it is a chain of filters, projections, sorts and
//! limits over one scan whose whole primary key or secondary index is fixed, over a maintained aggregate, or over no table.
//!
//! * `parameters` – where parameters may stand
//! * `keys` – the keys that a filter fixes, and their partitions
//! * `list` – the parameters that stand for the items of a list of keys
//! * `aggregate` – the states of a maintained aggregate, and how they are merged
//! * `steps` – what is done to the rows that were found
//! * `change` – the same plan for the rows of an `UPDATE` or `DELETE`
mod aggregate;
mod change;
mod keys;
mod list;
pub(crate) mod parameters;
mod steps;

use std::{ops::Range, sync::Arc};

use ancho_control::state::{Partition, Table};
use ancho_core::lookup::MAX_KEYS;
use ancho_semantics::dialect::floats::canonicalize_keys;
use arrow::{array::ArrayRef, datatypes::Schema};
use datafusion::{
    common::ScalarValue,
    execution::SessionState,
    logical_expr::{LogicalPlan, TableScan, utils::conjunction},
};

pub use self::change::{ChangePlan, ChangedKeys};
use self::list::{Listed, count_keys};
pub use self::{
    aggregate::{MaintainedScan, has_aggregates},
    keys::{KeyedScan, has_keys},
    steps::Steps,
};
use crate::{
    catalog::{reads_outside_state, table::scanned_table},
    distribute::topology::Topology,
    optimizer::policy_barriers,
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
    listed: Listed,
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
        let plan = session.optimize(&parameters::without_lists(plan).ok()?).and_then(policy_barriers::lift).ok()?;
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
        Some(Self { scan, aggregate: None, steps, uuids, listed: Listed::default() })
    }

    /// The same for an aggregate over all rows of `table`, in a plan without parameters.
    pub async fn of_aggregate(session: &SessionState, plan: LogicalPlan, table: &Arc<Table>) -> Option<Self> {
        let parameters = Schema::empty();
        if !is_reusable(&plan, &parameters) {
            return None;
        }
        let plan = canonicalize_keys(session.optimize(&plan).and_then(policy_barriers::lift).ok()?).ok()?;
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
        Some(Self { scan: None, aggregate: Some(aggregate), steps, uuids: Vec::new(), listed: Listed::default() })
    }

    /// False for values with which a statement fails even if it finds no row.
    #[must_use]
    pub fn accepts(&self, values: &[ScalarValue]) -> bool {
        self.accepts_list(values, &[])
    }

    /// The same plan, in which these parameters stand for one item of a list. `None` unless they only fix its keys.
    #[must_use]
    pub fn with_list(self, listed: Range<usize>) -> Option<Self> {
        if listed.is_empty() {
            return Some(self);
        }
        let listed = Listed::of(listed, self.scan.as_ref()?, &self.steps)?;
        Some(Self { listed, ..self })
    }

    /// As [`accepts`](Self::accepts), and false for too many keys. `items` has all values of each listed parameter, none
    /// of them NULL.
    #[must_use]
    pub fn accepts_list(&self, values: &[ScalarValue], items: &[Vec<ScalarValue>]) -> bool {
        self.scan.as_ref().is_none_or(|scan| count_keys(scan, items) <= MAX_KEYS)
            && self.listed.are_uuids(&self.uuids, values, items)
    }

    /// As [`KeyedScan::split`], for the keys of all items.
    #[must_use]
    pub fn split<'a>(
        &self,
        table: &'a Table,
        values: &[ScalarValue],
        items: &[Vec<ScalarValue>],
    ) -> Option<Vec<(&'a Partition, Vec<ArrayRef>)>> {
        let scan = self.scan.as_ref()?;
        match items {
            [] => scan.split(table, values).ok(),
            _ => scan.route_to_written(table, &self.listed.keys(scan, values, items)?).ok(),
        }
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

//! A hash aggregate for unordered input, in place of `AggregateExec`.
//!
//! It uses the aggregates' own accumulators and state formats, so its steps can be mixed with DataFusion's.
//!
//! * `keys` numbers the groups. `columns` and `strings` encode each key column as 64-bit words, for the tables of
//!   `ancho_kernels::groups`.
//! * `program` compiles exact sums, averages and counts, and `sums` computes them together, also for `ungrouped`.
//! * `row_count` is a `count(*)` alone.
//! * `table` holds the groups with those sums and the other calls' accumulators.
//! * `partitioned` replaces a large table by many that fit the cache. Their rows wait in `blocks`.
//! * `sets` derives grouping sets from the groups of the finest one.
//! * `stream` drives a table: it spills, or emits early and stops aggregating as `reduction` says.
mod blocks;
mod columns;
mod keys;
mod partitioned;
#[cfg(test)]
mod partitioned_tests;
mod program;
mod reduction;
mod row_count;
mod sets;
#[cfg(test)]
mod states_tests;
mod stream;
mod strings;
mod sums;
#[cfg(test)]
mod sums_tests;
mod table;
#[cfg(test)]
mod tests;
mod ungrouped;

use std::{ops::Range, sync::Arc};

use ancho_semantics::exact::decimal_kernels::with_kernels;
use arrow::datatypes::{FieldRef, Schema, SchemaRef};
use datafusion::{
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{PhysicalExpr, aggregate::AggregateFunctionExpr},
    physical_plan::{
        ExecutionPlan, InputOrderMode,
        aggregates::{AggregateExec, AggregateMode},
        metrics::{ExecutionPlanMetricsSet, MetricsSet},
    },
};
use datafusion_distributed::DistributedTaskContext;

use self::{program::Program, row_count::RowCount, ungrouped::Ungrouped};
use super::{Operator, Switches};

const RULE: &str = "ancho_hash_aggregate";
const SHARED_SUMS: &str = "ancho_shared_sums";
const RADIX: &str = "ancho_radix_aggregate";

pub(super) const RULES: &[&str] = &[RULE, SHARED_SUMS, RADIX];

pub(super) fn operator(node: &Arc<dyn ExecutionPlan>, switches: &Switches) -> Option<Arc<dyn Operator>> {
    let aggregate = node.downcast_ref::<AggregateExec>().filter(|_| switches.is_on(RULE))?;
    let shares_sums = switches.is_on(SHARED_SUMS);
    if shares_sums && let Some(count) = RowCount::of(aggregate) {
        return Some(Arc::new(count));
    }
    if shares_sums && let Some(ungrouped) = Ungrouped::of(aggregate) {
        return Some(Arc::new(ungrouped));
    }
    let operator = HashAggregate::of(aggregate, shares_sums)?;
    Some(Arc::new(if switches.is_on(RADIX) { operator.partitioning_at(partitioned::MIN_GROUPS) } else { operator }))
}

#[derive(Debug)]
struct HashAggregate {
    input: Arc<dyn ExecutionPlan>,
    spec: Arc<Spec>,
    metrics: ExecutionPlanMetricsSet,
}

/// What a node computes.
#[derive(Debug, Clone)]
struct Spec {
    keys: Vec<Arc<dyn PhysicalExpr>>,
    calls: Vec<Call>,
    /// The sums among the calls, over the node's input and over spilled states.
    input_program: Option<Arc<Program>>,
    spill_program: Option<Arc<Program>>,
    /// Empty for a plain `GROUP BY`. The grouping ID is a column of `schema` only.
    sets: Vec<sets::GroupingSet>,
    /// The input holds partial states instead of rows.
    merges: bool,
    /// The output holds partial states, and may repeat a group.
    is_partial: bool,
    /// The number of groups at which a hash table is split into radix partitions.
    partition_at: Option<usize>,
    key_schema: SchemaRef,
    /// Keys and partial states, as they are spilled.
    state_schema: SchemaRef,
    schema: SchemaRef,
}

/// One aggregate function of a node.
#[derive(Debug, Clone)]
struct Call {
    function: Arc<AggregateFunctionExpr>,
    arguments: Vec<Arc<dyn PhysicalExpr>>,
    filter: Option<Arc<dyn PhysicalExpr>>,
    /// Its columns in a batch of partial states.
    state: Range<usize>,
}

impl Call {
    /// The node's calls. Their states are appended to `fields`.
    fn all_of(node: &AggregateExec, fields: &mut Vec<FieldRef>) -> Option<Vec<Self>> {
        let mut calls = Vec::new();
        for (function, filter) in node.aggr_expr().iter().zip(node.filter_expr()) {
            let start = fields.len();
            fields.extend(function.state_fields().ok()?);
            calls.push(Call {
                function: Arc::clone(function),
                arguments: function.expressions(),
                filter: filter.clone(),
                state: start..fields.len(),
            });
        }
        (calls.len() == node.aggr_expr().len()).then_some(calls)
    }
}

impl HashAggregate {
    fn of(node: &AggregateExec, shares_sums: bool) -> Option<Self> {
        let (merges, is_partial) = match node.mode() {
            AggregateMode::Partial => (false, true),
            AggregateMode::Final | AggregateMode::FinalPartitioned => (true, false),
            AggregateMode::Single | AggregateMode::SinglePartitioned => (false, false),
            AggregateMode::PartialReduce => (true, true),
        };
        let group_by = node.group_expr();
        let is_supported = !group_by.expr().is_empty()
            && if group_by.is_single() {
                matches!(group_by.groups(), [nulled] if !nulled.contains(&true))
            } else {
                is_partial && !merges
            }
            && *node.input_order_mode() == InputOrderMode::Linear
            && node.properties().output_ordering().is_none()
            && node.limit_options().is_none()
            && node.aggr_expr().iter().all(|function| function.order_bys().is_empty());
        if !is_supported {
            return None;
        }
        let input_schema = node.input().schema();
        let mut fields: Vec<FieldRef> = group_by.group_schema(&input_schema).ok()?.fields().to_vec();
        let sets = if group_by.is_single() { Vec::new() } else { sets::of(node, fields.pop()?.data_type())? };
        let key_schema = Arc::new(Schema::new(fields.clone()));
        let calls = Call::all_of(node, &mut fields)?;
        if merges && fields.len() > input_schema.fields().len() {
            return None;
        }
        let fields: Vec<_> = fields.iter().map(|field| field.as_ref().clone().with_nullable(true)).collect();
        let state_schema = Arc::new(Schema::new(fields));
        let program = |rows: Option<&Schema>| if shares_sums { Program::of(&calls, &state_schema, rows) } else { None };
        let spill_program = if is_partial && !merges { None } else { program(None) };
        let input_program = if merges { spill_program.clone() } else { program(Some(input_schema.as_ref())) };
        let spec = Spec {
            keys: group_by.expr().iter().map(|(key, _)| with_kernels(key, &input_schema)).collect(),
            calls,
            input_program,
            spill_program,
            sets,
            merges,
            is_partial,
            partition_at: None,
            key_schema,
            state_schema,
            schema: node.schema(),
        };
        Some(Self { input: Arc::clone(node.input()), spec: Arc::new(spec), metrics: ExecutionPlanMetricsSet::new() })
    }

    fn partitioning_at(mut self, groups: usize) -> Self {
        if partitioned::supports(&self.spec, &self.input.schema()) {
            // Rows have to become states first, so partitioning them pays later.
            let groups = if self.spec.merges { groups } else { 2 * groups };
            Arc::make_mut(&mut self.spec).partition_at = Some(groups);
        }
        self
    }
}

impl Operator for HashAggregate {
    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let input = self.input.execute(partition, Arc::clone(&context))?;
        let tasks = DistributedTaskContext::from_ctx(&context).task_count;
        let streams = tasks * self.input.properties().partitioning.partition_count();
        stream::aggregate(Arc::clone(&self.spec), input, context, &self.metrics, partition, streams)
    }

    fn implementation(&self) -> Option<(&'static str, bool)> {
        Some((RULE, !self.spec.is_partial))
    }

    fn metrics(&self) -> MetricsSet {
        self.metrics.clone_inner()
    }
}

//! Answers an aggregate from a maintained one: the scan returns partial states, in place of the partial aggregate above it.
//!
//! The final aggregate stays, so results have the same types and limits as those of a scan. The rule runs first, while
//! filters are still nodes of their own and no join has pushed one into the scan.
use std::sync::Arc;

use ancho_core::{table_options::aggregates::Function, tree::Tree};
use ancho_exec::plan::{
    aggregate_scan::{AggregateScan, Candidate, RollUp},
    scan::CayenneScanExec,
};
use ancho_types::measure::Measure;
use arrow::datatypes::{DataType, Schema};
use datafusion::{
    common::{
        ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    config::ConfigOptions,
    error::Result,
    physical_expr::{
        PhysicalExpr,
        aggregate::AggregateFunctionExpr,
        expressions::{CastExpr, Column, Literal},
        split_conjunction,
    },
    physical_expr_common::physical_expr::is_volatile,
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::{
        ExecutionPlan,
        aggregates::{AggregateExec, AggregateMode},
        filter::FilterExec,
        projection::ProjectionExec,
    },
};

use super::{
    bucket_lineage::column_index,
    leakproof::cannot_fail,
    roll_ups::{Answer, MAX_CONDITIONS, MAX_SETS, depends_on_keys, has_all_keys},
};

/// Most filters and projections between the aggregate and the scan.
const MAX_DEPTH: usize = 8;
/// With this many keys, a grouping ID has room for any number of repeated sets.
const MAX_KEYS: usize = 32;

type Plan = Arc<dyn ExecutionPlan>;
type Expr = Arc<dyn PhysicalExpr>;

/// See the module.
#[derive(Debug)]
pub struct UseMaintainedAggregates;

impl PhysicalOptimizerRule for UseMaintainedAggregates {
    fn name(&self) -> &'static str {
        "ancho_maintained_aggregates"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(|node| {
            let query = node.downcast_ref::<AggregateExec>().and_then(Query::of);
            let replacement = query.and_then(|query| query.answer().map(Answer::into_plan)).transpose()?;
            Ok(replacement.map_or_else(|| Transformed::no(node), Transformed::yes))
        })
        .data()
    }
}

/// The input of an aggregate, as expressions over the columns of a table.
struct Input<'a> {
    scan: &'a CayenneScanExec,
    columns: Vec<Expr>,
    predicates: Vec<Expr>,
}

impl<'a> Input<'a> {
    fn of(node: &'a Plan, depth: usize) -> Option<Self> {
        let has_views = |scan: &&CayenneScanExec| !scan.candidates().is_empty() || !scan.roll_ups().is_empty();
        if let Some(scan) = node.downcast_ref::<CayenneScanExec>().filter(has_views) {
            let schema = &scan.source().schema;
            let column = |index: &usize| Arc::new(Column::new(schema.field(*index).name(), *index)) as Expr;
            let columns = scan.projection().iter().map(column).collect();
            return Some(Self { scan, columns, predicates: scan.predicates().to_vec() });
        }
        let depth = depth.checked_sub(1)?;
        if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
            let input = Self::of(projection.input(), depth)?;
            let columns = projection.expr().iter().map(|shown| input.resolve(&shown.expr)).collect::<Option<_>>()?;
            return Some(Self { columns, ..input });
        }
        let filter = node.downcast_ref::<FilterExec>().filter(|_| node.fetch().is_none())?;
        let mut input = Self::of(filter.input(), depth)?;
        let predicate = input.resolve(filter.predicate()).filter(|predicate| !is_volatile(predicate))?;
        // The filter below may be a row policy, which must run first.
        if !input.predicates.is_empty() && !cannot_fail(&predicate, &input.scan.source().schema) {
            return None;
        }
        input.predicates.extend(split_conjunction(&predicate).into_iter().cloned());
        if let Some(kept) = filter.projection() {
            input.columns = kept.iter().map(|index| input.columns.get(*index).cloned()).collect::<Option<_>>()?;
        }
        Some(input)
    }

    fn resolve(&self, expr: &Expr) -> Option<Expr> {
        let mut is_complete = true;
        let resolved = Arc::clone(expr).transform_up(|part| {
            let Some(index) = column_index(&part) else { return Ok(Transformed::no(part)) };
            is_complete &= index < self.columns.len();
            Ok(self.columns.get(index).cloned().map_or_else(|| Transformed::no(part), Transformed::yes))
        });
        resolved.data().ok().filter(|_| is_complete)
    }

    /// The function and column of a plain call.
    fn call(&self, call: &AggregateFunctionExpr) -> Option<(Function, Option<usize>)> {
        let function = Function::named(call.fun().name())?;
        let [argument] = <[Expr; 1]>::try_from(call.expressions()).ok()?;
        let argument = self.resolve(&argument).filter(|_| !call.is_distinct() && call.order_bys().is_empty())?;
        if let Some(literal) = argument.downcast_ref::<Literal>() {
            return (function == Function::Count && !literal.value().is_null()).then_some((function, None));
        }
        let Some(cast) = argument.downcast_ref::<CastExpr>() else {
            return Some((function, Some(column_index(&argument)?)));
        };
        // Sums and averages take narrow types in a wider one.
        let column = column_index(cast.expr()).filter(|_| matches!(function, Function::Sum | Function::Avg))?;
        let stored = self.scan.source().schema.field(column).data_type();
        keeps_values(stored, cast.cast_type()).then_some((function, Some(column)))
    }
}

fn keeps_values(from: &DataType, to: &DataType) -> bool {
    use DataType::{Decimal32, Decimal64, Decimal128, Float32, Float64, Int64, UInt64};
    let is_narrow_integer = from.is_integer() && !matches!(from, Int64 | UInt64);
    match (from, to) {
        (Decimal32(digits, scale) | Decimal64(digits, scale), Decimal128(more, same)) => {
            more >= digits && same == scale
        }
        (Float32, Float64) | (Int64 | UInt64, Decimal128(20.., 0)) => true,
        (_, Int64 | Float64) => is_narrow_integer,
        (_, UInt64) => from.is_unsigned_integer(),
        _ => false,
    }
}

/// What a partial aggregate computes, over the columns of a table.
struct Query<'a> {
    partial: &'a AggregateExec,
    input: Input<'a>,
    keys: Vec<Expr>,
    calls: Vec<(Function, Option<usize>)>,
}

impl<'a> Query<'a> {
    fn of(partial: &'a AggregateExec) -> Option<Self> {
        let group_by = partial.group_expr();
        let is_plain = group_by.is_single() && !group_by.expr().is_empty();
        if *partial.mode() != AggregateMode::Partial
            || group_by.groups().len() > MAX_SETS
            || group_by.expr().len() > MAX_KEYS
            || (partial.aggr_expr().is_empty() && !is_plain)
            || !partial.filter_expr().iter().flatten().all(is_true)
        {
            return None;
        }
        let input = Input::of(partial.input(), MAX_DEPTH)?;
        let keys = group_by.expr().iter().map(|(key, _)| input.resolve(key)).collect::<Option<_>>()?;
        let calls = partial.aggr_expr().iter().map(|call| input.call(call)).collect::<Option<_>>()?;
        Some(Self { partial, input, keys, calls })
    }

    /// From the view with the fewest keys, and of those from a filtered one.
    fn answer(&self) -> Option<Answer<'_>> {
        let Input { scan, predicates, .. } = &self.input;
        let is_same = |candidate: &&Candidate| {
            self.partial.group_expr().is_single()
                && has_all_keys(&self.keys, &candidate.view.group_by)
                && candidate.is_filtered != predicates.is_empty()
        };
        let same = scan.candidates().iter().filter(is_same);
        let same = same.filter_map(|candidate| self.answer_from(candidate, predicates.clone(), Vec::new()));
        // Rows are counted without reading them.
        let coarser = scan.roll_ups().iter().filter(|_| !scan.projection().is_empty());
        let all = same.chain(coarser.filter_map(|roll_up| self.rolled_up(roll_up)));
        all.min_by_key(|answer| (answer.view.group_by.len(), answer.view.predicates.is_empty()))
    }

    fn rolled_up(&self, RollUp { candidate, filter }: &RollUp) -> Option<Answer<'_>> {
        let schema = &self.input.scan.source().schema;
        let is_on_keys = |condition: &Expr| {
            !filter.contains(condition) && depends_on_keys(condition, &candidate.view.group_by, schema)
        };
        let (conditions, own): (Vec<Expr>, Vec<Expr>) = self.input.predicates.iter().cloned().partition(is_on_keys);
        // The view's filter also runs on the rows that the conditions remove, where it must not fail.
        let is_safe = conditions.is_empty() || own.iter().all(|predicate| cannot_fail(predicate, schema));
        // With any other predicate, executors would keep one more view for each of its values.
        if own.len() > filter.len() || conditions.len() > MAX_CONDITIONS || !is_safe {
            return None;
        }
        self.answer_from(candidate, own, conditions)
    }

    fn answer_from(&self, candidate: &Candidate, predicates: Vec<Expr>, conditions: Vec<Expr>) -> Option<Answer<'_>> {
        let (partial, scan) = (self.partial, self.input.scan);
        let (schema, view) = (&scan.source().schema, &candidate.view);
        let mut outputs = Vec::new();
        for call in &self.calls {
            outputs.extend(positions(candidate, *call, schema)?);
        }
        let fits = partial.group_expr().num_group_exprs() + outputs.len() == partial.schema().fields().len();
        if !fits || !self.keys.iter().all(|key| depends_on_keys(key, &view.group_by, schema)) {
            return None;
        }
        let view = AggregateScan {
            label: candidate.label.clone(),
            schema: Arc::clone(schema),
            group_by: view.group_by.clone(),
            measures: view.measures.clone(),
            predicates,
            outputs,
        };
        Some(Answer { partial, scan, keys: &self.keys, conditions, view })
    }
}

fn is_true(filter: &Expr) -> bool {
    filter.downcast_ref::<Literal>().is_some_and(|literal| *literal.value() == ScalarValue::Boolean(Some(true)))
}

/// Where a call's state is among the view's keys and measures, if the view has it.
fn positions(candidate: &Candidate, call: (Function, Option<usize>), schema: &Schema) -> Option<Vec<usize>> {
    let counts_rows = |(function, column): (Function, Option<usize>)| {
        function == Function::Count && column.is_none_or(|column| !schema.field(column).is_nullable())
    };
    let view = &candidate.view;
    // A key is its group's minimum and maximum.
    if let (Function::Min | Function::Max, Some(column)) = call
        && let Some(position) = view.group_by.iter().position(|key| *key == column)
        && !schema.field(column).data_type().is_floating()
    {
        return Some(vec![position]);
    }
    // In PostgreSQL's dialect, an average is a sum divided by a count.
    let is_averaged =
        matches!(call.0, Function::Sum | Function::Count) && view.calls.contains(&(Function::Avg, call.1));
    let declared = view.calls.iter().find(|own| **own == call || (counts_rows(**own) && counts_rows(call)));
    let (function, column) = declared.copied().or(is_averaged.then_some(call))?;
    let position = |wanted: Measure| Some(view.group_by.len() + view.measures.iter().position(|own| *own == wanted)?);
    function.measures(column).into_iter().map(position).collect()
}

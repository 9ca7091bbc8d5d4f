//! Answers an aggregate from a maintained one: the scan returns partial states, in place of the partial aggregate above it.
//!
//! The final aggregate stays, so results have the same types and limits as those of a scan. The rule runs first, while
//! filters are still nodes of their own and no join has pushed one into the scan.
use std::sync::Arc;

use ancho_common::{
    measure::Measure,
    plan::{
        aggregate_scan::{AggregateScan, Candidate},
        scan::CayenneScanExec,
    },
    table_options::aggregates::Function,
    tree::Tree,
    workarounds::floats::is_key_function,
};
use arrow::datatypes::{DataType, FieldRef, Schema};
use datafusion::{
    common::{
        ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    config::ConfigOptions,
    error::Result,
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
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
        projection::{ProjectionExec, ProjectionExpr},
    },
};

use super::bucket_lineage::column_index;

/// Most filters and projections between the aggregate and the scan.
const MAX_DEPTH: usize = 8;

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
            let replacement = match node.downcast_ref::<AggregateExec>().and_then(Matched::of) {
                Some(matched) => Some(matched.into_plan(&node.schema())?),
                None => None,
            };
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
        if let Some(scan) = node.downcast_ref::<CayenneScanExec>().filter(|scan| !scan.candidates().is_empty()) {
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

/// The column of a grouping key, which for floats is made canonical.
fn key_column(key: &Expr) -> Option<usize> {
    match key.downcast_ref::<ScalarFunctionExpr>().map(|call| (call.name(), call.args())) {
        Some((name, [argument])) if is_key_function(name) => column_index(argument),
        _ => column_index(key),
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

/// A partial aggregate and the view that answers it.
struct Matched {
    scan: CayenneScanExec,
    keys: Vec<Expr>,
    aggregate: AggregateScan,
}

impl Matched {
    fn of(partial: &AggregateExec) -> Option<Self> {
        if *partial.mode() != AggregateMode::Partial
            || !partial.group_expr().is_single()
            || partial.aggr_expr().is_empty()
            || !partial.filter_expr().iter().flatten().all(is_true)
        {
            return None;
        }
        let input = Input::of(partial.input(), MAX_DEPTH)?;
        let keys: Vec<Expr> =
            partial.group_expr().expr().iter().map(|(key, _)| input.resolve(key)).collect::<Option<_>>()?;
        let group_by: Vec<usize> = keys.iter().map(key_column).collect::<Option<_>>()?;
        let calls: Vec<_> = partial.aggr_expr().iter().map(|call| input.call(call)).collect::<Option<_>>()?;
        let schema = &input.scan.source().schema;
        input.scan.candidates().iter().find_map(|candidate| {
            if candidate.view.group_by != group_by || candidate.is_filtered == input.predicates.is_empty() {
                return None;
            }
            let mut outputs: Vec<usize> = (0..keys.len()).collect();
            for call in &calls {
                outputs.extend(positions(candidate, *call, schema)?.into_iter().map(|position| keys.len() + position));
            }
            let aggregate = AggregateScan {
                label: candidate.label.clone(),
                schema: Arc::clone(schema),
                group_by: group_by.clone(),
                measures: candidate.view.measures.clone(),
                predicates: input.predicates.clone(),
                outputs,
            };
            let fits = aggregate.outputs.len() == partial.schema().fields().len();
            fits.then(|| Self { scan: input.scan.clone(), keys: keys.clone(), aggregate })
        })
    }

    /// A plan with the columns of the partial aggregate.
    fn into_plan(self, states: &Schema) -> Result<Plan> {
        let mut fields: Vec<FieldRef> = states.fields().to_vec();
        let mut columns = Vec::new();
        for (index, field) in fields.iter_mut().enumerate() {
            let mut expr: Expr = Arc::new(Column::new(field.name(), index));
            if let Some(key) = self.keys.get(index).filter(|key| !key.is::<Column>()) {
                let stored = self.aggregate.schema.field(self.aggregate.group_by[index]);
                *field = Arc::new(stored.clone().with_name(field.name()));
                expr = Arc::clone(key).with_new_children(vec![expr])?;
            }
            columns.push(ProjectionExpr { expr, alias: field.name().clone() });
        }
        let schema = Arc::new(Schema::new_with_metadata(fields, states.metadata().clone()));
        let scan: Plan = Arc::new(self.scan.aggregated(self.aggregate, schema)?);
        if self.keys.iter().all(|key| key.is::<Column>()) {
            return Ok(scan);
        }
        Ok(Arc::new(ProjectionExec::try_new(columns, scan)?))
    }
}

fn is_true(filter: &Expr) -> bool {
    filter.downcast_ref::<Literal>().is_some_and(|literal| *literal.value() == ScalarValue::Boolean(Some(true)))
}

/// Where a call's state is among the view's measures, if the view declares the call.
fn positions(candidate: &Candidate, call: (Function, Option<usize>), schema: &Schema) -> Option<Vec<usize>> {
    let counts_rows = |(function, column): (Function, Option<usize>)| {
        function == Function::Count && column.is_none_or(|column| !schema.field(column).is_nullable())
    };
    let view = &candidate.view;
    // In PostgreSQL's dialect, an average is a sum divided by a count.
    let is_averaged =
        matches!(call.0, Function::Sum | Function::Count) && view.calls.contains(&(Function::Avg, call.1));
    let declared = view.calls.iter().find(|own| **own == call || (counts_rows(**own) && counts_rows(call)));
    let (function, column) = declared.copied().or(is_averaged.then_some(call))?;
    let position = |wanted: Measure| view.measures.iter().position(|measure| *measure == wanted);
    function.measures(column).into_iter().map(position).collect()
}

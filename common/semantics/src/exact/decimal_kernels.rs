//! Replaces the decimal operators and casts to dates of projections and aggregate arguments with faster functions.
//! Sums of times and intervals are replaced in filters too.
//!
//! This is the last physical rule, so pushdown, pruning and common subexpression elimination have seen the operators,
//! and columns have their names.
use std::sync::{Arc, LazyLock};

use ancho_core::tree::Tree;
use arrow::datatypes::{DataType, Schema};
use datafusion::{
    common::tree_node::{Transformed, TransformedResult},
    config::ConfigOptions,
    error::Result,
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        aggregate::AggregateFunctionExpr,
        expressions::{BinaryExpr, CaseExpr, CastExpr, NegativeExpr},
    },
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::{
        ExecutionPlan,
        aggregates::{AggregateExec, AggregateInputMode},
        filter::{FilterExec, FilterExecBuilder},
        projection::{ProjectionExec, ProjectionExpr},
    },
};

use super::decimal_functions::{DecimalFunction, Kernel};

/// Levels of an expression that are rewritten. A chain of operators is serialized flat, but calls nest.
const MAX_DEPTH: usize = 12;

/// The rule.
#[derive(Debug)]
pub struct DecimalKernels;

impl PhysicalOptimizerRule for DecimalKernels {
    fn optimize(&self, plan: Arc<dyn ExecutionPlan>, _: &ConfigOptions) -> Result<Arc<dyn ExecutionPlan>> {
        plan.transform_up(|node| {
            let rewritten = match node.downcast_ref::<ProjectionExec>() {
                Some(projection) => in_projection(projection),
                None if node.is::<FilterExec>() => node.downcast_ref::<FilterExec>().and_then(in_filter),
                None => node.downcast_ref::<AggregateExec>().and_then(in_aggregate),
            };
            Ok(match rewritten {
                Some(rewritten) => Transformed::yes(rewritten),
                None => Transformed::no(node),
            })
        })
        .data()
    }

    fn name(&self) -> &'static str {
        "ancho_decimal_kernels"
    }

    fn schema_check(&self) -> bool {
        true
    }
}

/// Whether the expression is a call that this rule makes, which takes no longer than an operator.
pub fn is_kernel(expr: &Arc<dyn PhysicalExpr>) -> bool {
    ScalarFunctionExpr::try_downcast_func::<DecimalFunction>(expr.as_ref()).is_some()
}

/// The expression with the calls that this rule makes.
pub fn with_kernels(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Arc<dyn PhysicalExpr> {
    rewrite(expr, schema, &Kernel::ALL, MAX_DEPTH).unwrap_or_else(|| Arc::clone(expr))
}

/// A scan's predicate with the calls for intervals. Other calls would hide casts from its pruning.
pub fn with_interval_kernels(predicate: Arc<dyn PhysicalExpr>, schema: &Schema) -> Arc<dyn PhysicalExpr> {
    rewrite(&predicate, schema, &Kernel::OF_INTERVALS, MAX_DEPTH).unwrap_or(predicate)
}

/// Operators above may rely on an order or a partitioning that DataFusion derives through operators only.
fn if_equivalent(new: Arc<dyn ExecutionPlan>, old: &dyn ExecutionPlan) -> Option<Arc<dyn ExecutionPlan>> {
    fn properties(node: &dyn ExecutionPlan) -> String {
        format!("{} {}", node.properties().equivalence_properties(), node.properties().output_partitioning())
    }
    (new.schema() == old.schema() && properties(new.as_ref()) == properties(old)).then_some(new)
}

fn in_filter(old: &FilterExec) -> Option<Arc<dyn ExecutionPlan>> {
    let predicate = rewrite(old.predicate(), &old.input().schema(), &Kernel::OF_INTERVALS, MAX_DEPTH)?;
    if_equivalent(Arc::new(FilterExecBuilder::from(old).with_predicate(predicate).build().ok()?), old)
}

fn in_projection(old: &ProjectionExec) -> Option<Arc<dyn ExecutionPlan>> {
    let exprs = rewrite_all(
        old.expr().iter().map(|column| &column.expr).collect(),
        &old.input().schema(),
        &Kernel::ALL,
        MAX_DEPTH,
    )?;
    let columns =
        exprs.into_iter().zip(old.expr()).map(|(expr, old)| ProjectionExpr { expr, alias: old.alias.clone() });
    let new = ProjectionExec::try_new_with_schema_metadata(columns, Arc::clone(old.input()), &old.schema()).ok()?;
    if_equivalent(Arc::new(new), old)
}

fn in_aggregate(old: &AggregateExec) -> Option<Arc<dyn ExecutionPlan>> {
    if old.mode().input_mode() != AggregateInputMode::Raw {
        return None;
    }
    let (schema, mut changed) = (old.input().schema(), false);
    let nullable = |arg: &Arc<dyn PhysicalExpr>| arg.return_field(&schema).ok().map(|field| field.is_nullable());
    let mut calls: Vec<Arc<AggregateFunctionExpr>> = old.aggr_expr().to_vec();
    for call in calls.iter_mut().filter(|call| call.order_bys().is_empty() && !call.is_reversed()) {
        // An executor derives the state from the arguments again, and the final step keeps the old ones. The nullability
        // of a CASE depends on the form of its conditions.
        let old_args = call.expressions();
        let args = rewrite_all(old_args.iter().collect(), &schema, &Kernel::ALL, MAX_DEPTH)
            .filter(|args| args.iter().map(nullable).eq(old_args.iter().map(nullable)));
        if let Some(new) = args.and_then(|args| call.with_new_expressions(args, Vec::new())) {
            *call = Arc::new(new);
            changed = true;
        }
    }
    if !changed {
        return None;
    }
    Some(Arc::new(old.with_new_aggr_exprs(calls)))
}

/// All the expressions, if at least one of them changes.
fn rewrite_all(
    exprs: Vec<&Arc<dyn PhysicalExpr>>,
    schema: &Schema,
    kernels: &[Kernel],
    depth: usize,
) -> Option<Vec<Arc<dyn PhysicalExpr>>> {
    let rewritten: Vec<_> = exprs.iter().map(|expr| rewrite(expr, schema, kernels, depth)).collect();
    if rewritten.iter().all(Option::is_none) {
        return None;
    }
    Some(rewritten.into_iter().zip(exprs).map(|(new, old)| new.unwrap_or_else(|| Arc::clone(old))).collect())
}

/// The expression, if it changes.
fn rewrite(
    expr: &Arc<dyn PhysicalExpr>,
    schema: &Schema,
    kernels: &[Kernel],
    depth: usize,
) -> Option<Arc<dyn PhysicalExpr>> {
    // Others, such as lambdas, may evaluate their children on another schema.
    let is_known = expr.is::<BinaryExpr>()
        || expr.is::<CastExpr>()
        || expr.is::<CaseExpr>()
        || expr.is::<NegativeExpr>()
        || expr.is::<ScalarFunctionExpr>();
    if depth == 0 || !is_known {
        return None;
    }
    let children = rewrite_all(expr.children(), schema, kernels, depth - 1);
    let rebuilt = children.and_then(|children| Arc::clone(expr).with_new_children(children).ok());
    as_call(rebuilt.as_ref().unwrap_or(expr), schema, kernels).or(rebuilt)
}

/// The call that computes the expression's topmost operator, if there is one with the same type.
fn as_call(expr: &Arc<dyn PhysicalExpr>, schema: &Schema, kernels: &[Kernel]) -> Option<Arc<dyn PhysicalExpr>> {
    /// The functions read no option.
    static OPTIONS: LazyLock<Arc<ConfigOptions>> = LazyLock::new(Arc::default);
    let kernel = match expr.downcast_ref::<BinaryExpr>() {
        Some(binary) => *kernels.iter().filter(|kernel| kernel.operator() == Some(*binary.op())).find(|kernel| {
            Kernel::OF_INTERVALS.contains(*kernel)
                == matches!(binary.right().data_type(schema), Ok(DataType::Interval(_)))
        })?,
        None if *expr.downcast_ref::<CastExpr>()?.cast_type() == DataType::Date32 => Kernel::ToDate,
        None => Kernel::FromInteger,
    };
    let field = expr.return_field(schema).ok()?;
    let is_of_times = kernel == Kernel::ToDate || Kernel::OF_INTERVALS.contains(&kernel);
    if !kernels.contains(&kernel) || is_of_times == matches!(field.data_type(), DataType::Decimal128(..)) {
        return None;
    }
    let args = expr.children().into_iter().cloned().collect();
    let call = ScalarFunctionExpr::try_new(kernel.function(), args, schema, Arc::clone(&OPTIONS)).ok()?;
    if call.return_type() != field.data_type() || call.nullable() != field.is_nullable() {
        return None;
    }
    Some(Arc::new(call))
}

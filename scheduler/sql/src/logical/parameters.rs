//! The types and values of parameters.
//!
//! The planner gives a parameter the type of the operand beside it: in `ts > ? - INTERVAL '1' DAY` that of the interval. What
//! is compared with a date or a timestamp is one itself, so the parameter gets that type instead.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{
    error::Error,
    expressions::compares,
    limits::chain_sql,
    tree::{PlanTree, Tree},
};
use ancho_semantics::dialect::time::widening::widen;
use arrow::record_batch::RecordBatch;
use datafusion::{
    arrow::datatypes::{DataType, Field},
    common::{
        DFSchema, ScalarValue,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{Between, BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, utils::merge_schema},
};

/// The plan with such parameters typed.
///
/// # Errors
/// Only what rewriting a plan can raise.
pub fn points_in_time(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.transform_plans_up(|node| {
        let schema = merge_schema(&node.inputs());
        let typed = node.map_exprs(|expr| expr.transform_up(|e| Ok(compared(e, &schema))))?;
        if typed.transformed { typed.map_data(LogicalPlan::recompute_schema) } else { Ok(typed) }
    })
    .data()
}

/// The type of an expression that is compared, if that is a point in time.
fn point(expr: &Expr, schema: &DFSchema) -> Option<DataType> {
    expr.get_type(schema).ok().filter(|t| matches!(t, DataType::Timestamp(..) | DataType::Date32 | DataType::Date64))
}

fn compared(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { mut left, op, mut right }) if compares(op) => {
            let changed = match (point(&left, schema), point(&right, schema)) {
                (Some(wanted), None) => shifted(&mut right, &wanted),
                (None, Some(wanted)) => shifted(&mut left, &wanted),
                _ => false,
            };
            let compared = Expr::BinaryExpr(BinaryExpr { left, op, right });
            if changed { Transformed::yes(compared) } else { Transformed::no(compared) }
        }
        Expr::Between(Between { mut expr, negated, mut low, mut high }) => {
            let mut changed = false;
            if let Some(wanted) = point(&expr, schema) {
                changed |= shifted(&mut low, &wanted);
                changed |= shifted(&mut high, &wanted);
            } else if let Some(wanted) = point(&low, schema).or_else(|| point(&high, schema)) {
                changed |= shifted(&mut expr, &wanted);
            }
            let between = Expr::Between(Between { expr, negated, low, high });
            if changed { Transformed::yes(between) } else { Transformed::no(between) }
        }
        other => Transformed::no(other),
    }
}

/// Types the parameter that intervals are added to, or taken from.
fn shifted(expr: &mut Expr, wanted: &DataType) -> bool {
    let Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::Plus | Operator::Minus), right }) = expr else {
        return false;
    };
    if shifted(left, wanted) || typed(left, wanted) {
        return true;
    }
    // A point in time is not taken from an interval.
    *op == Operator::Plus && (shifted(right, wanted) || typed(right, wanted))
}

fn typed(operand: &mut Expr, wanted: &DataType) -> bool {
    let Expr::Placeholder(placeholder) = operand else { return false };
    let is_interval =
        placeholder.field.as_ref().is_some_and(|field| matches!(field.data_type(), DataType::Interval(_)));
    if is_interval {
        placeholder.field = Some(Arc::new(Field::new("", wanted.clone(), true)));
    }
    is_interval
}

/// The type of each parameter, by name. One that meets columns of different types takes any value.
///
/// # Errors
/// The plan also has a list of `VALUES`, which needs one type.
pub fn parameter_types(plan: &LogicalPlan) -> Result<HashMap<String, Option<DataType>>> {
    plan.get_parameter_types().or_else(|conflict| {
        if plan.exists(|node| Ok(matches!(node, LogicalPlan::Values(_))))? {
            return Err(conflict);
        }
        let mut types: HashMap<String, Option<DataType>> = HashMap::new();
        let mut note = |expr: &Expr| {
            if let Expr::Placeholder(parameter) = expr {
                let own = parameter.field.as_ref().map(|field| field.data_type());
                types.entry(parameter.id.clone()).or_insert_with(|| own.cloned()).take_if(|known| Some(&*known) != own);
            }
            Ok(TreeNodeRecursion::Continue)
        };
        plan.apply_plans(|node| node.apply_expressions(|expr| expr.apply(&mut note)))?;
        Ok(types)
    })
}

/// The names of the parameters that are an operand of `+`, `-`, `*`, `/` or `%`, each with whether it is one of `/`.
///
/// # Errors
/// Only what walking a plan can raise.
pub fn operands_of_arithmetic(plan: &LogicalPlan) -> Result<HashMap<String, bool>> {
    let mut names = HashMap::new();
    let mut note = |expr: &Expr| {
        let operands: Vec<&Expr> = match expr {
            Expr::BinaryExpr(binary) if binary.op.is_numerical_operators() => vec![&binary.left, &binary.right],
            Expr::ScalarFunction(call) if call.name() == chain_sql::NAME => call.args.iter().collect(),
            _ => Vec::new(),
        };
        for operand in operands {
            if let Expr::Placeholder(parameter) = operand {
                let divides = matches!(expr, Expr::BinaryExpr(binary) if binary.op == Operator::Divide);
                *names.entry(parameter.id.clone()).or_default() |= divides;
            }
        }
        Ok(TreeNodeRecursion::Continue)
    };
    plan.apply_plans(|node| node.apply_expressions(|expr| expr.apply(&mut note)))?;
    Ok(names)
}

/// The plan with NULL for each parameter that has an alias and no type, to find its columns before values are bound.
/// DataFusion looks for the type of such a parameter in an input column of the alias's name.
///
/// # Errors
/// Only what rewriting a plan can raise.
pub fn without_aliased(plan: LogicalPlan) -> Result<LogicalPlan> {
    let replace = |mut expr: Expr| {
        let Expr::Alias(alias) = &mut expr else { return Ok(Transformed::no(expr)) };
        let is_untyped = matches!(alias.expr.as_ref(), Expr::Placeholder(parameter) if parameter.field.is_none());
        if is_untyped {
            *alias.expr = Expr::Literal(ScalarValue::Null, None);
        }
        Ok(Transformed::new_transformed(expr, is_untyped))
    };
    plan.transform_plans_up(|node| node.map_exprs(replace)).data()
}

/// Puts the values of a one-row batch in place of `$1`, `$2`, ….
///
/// # Errors
/// A parameter has no value, or the batch has not exactly one row.
pub fn bind(plan: LogicalPlan, parameters: Option<&RecordBatch>) -> ancho_core::error::Result<LogicalPlan> {
    let Some(batch) = parameters else { return Ok(plan) };
    if batch.num_rows() != 1 {
        return Err(Error::invalid(format!("parameters must be one row, not {}", batch.num_rows())));
    }
    let values = batch
        .columns()
        .iter()
        .map(|column| ScalarValue::try_from_array(column, 0))
        .collect::<datafusion::error::Result<Vec<_>>>()?;
    Ok(widen(plan.with_param_values(values)?)?)
}

//! Gives canonical operands to the expressions that compare floats.
use std::sync::Arc;

use ancho_core::{
    expressions::{changed, columns_of, compares},
    schema::item_of,
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{Column, DFSchema, Result, tree_node::Transformed},
    logical_expr::{
        Expr, ExprSchemable, LogicalPlan, Projection, Subquery,
        expr::{InSubquery, ScalarFunction, SetComparison},
    },
};

use super::{
    canonical::{Form, has_floats},
    matching,
};

/// The rule. It runs after type coercion.
pub(crate) fn analyze(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = columns_of(&node)?;
    changed(node, |mut expr| {
        let changed = canonicalize_operands(&mut expr, &schema);
        Transformed::new_transformed(expr, changed)
    })
}

/// Canonicalizes the operands of the topmost operator, if it compares them. Returns whether anything changed.
pub(super) fn canonicalize_operands(expr: &mut Expr, schema: &DFSchema) -> bool {
    match expr {
        Expr::BinaryExpr(binary) if compares(binary.op) => {
            // Decorrelation needs a plain column here. The join that it makes is canonicalized with the other keys.
            let correlated = binary.left.contains_outer() || binary.right.contains_outer();
            !correlated && Form::Key.apply_all([&mut *binary.left, &mut *binary.right], schema)
        }
        Expr::Between(between) => {
            Form::Key.apply_all([&mut *between.expr, &mut *between.low, &mut *between.high], schema)
        }
        Expr::InList(list) => Form::Key.apply_all(std::iter::once(&mut *list.expr).chain(&mut list.list), schema),
        Expr::Case(case) => case.expr.as_deref_mut().is_some_and(|operand| {
            let whens = case.when_then_expr.iter_mut().map(|(when, _)| &mut **when);
            Form::Key.apply_all(std::iter::once(operand).chain(whens), schema)
        }),
        Expr::InSubquery(InSubquery { expr, subquery, .. })
        | Expr::SetComparison(SetComparison { expr, subquery, .. }) => {
            let changed = canonicalize_subquery(subquery);
            Form::Key.apply(expr, schema) || changed
        }
        Expr::ScalarFunction(call) => canonicalize_arguments(call, schema),
        _ => false,
    }
}

fn canonicalize_subquery(subquery: &mut Subquery) -> bool {
    let schema = subquery.subquery.schema();
    if schema.fields().len() != 1 {
        return false;
    }
    let mut value = Expr::Column(Column::from(schema.qualified_field(0)));
    if !Form::Key.apply(&mut value, schema) {
        return false;
    }
    let projection = Projection::try_new(vec![value.alias("__ancho_float_key")], Arc::clone(&subquery.subquery));
    projection.map(|projection| subquery.subquery = Arc::new(LogicalPlan::Projection(projection))).is_ok()
}

fn canonicalize_arguments(call: &mut ScalarFunction, schema: &DFSchema) -> bool {
    let first_type = |args: &[Expr]| args.first().and_then(|first| first.get_type(schema).ok()).filter(has_floats);
    match call.func.name() {
        "array_has" | "array_has_all" | "array_has_any" | "array_position" | "array_positions" | "array_distinct"
        | "array_union" | "array_intersect" | "array_except" | "list_distinct" | "ancho_pg_compare" => {
            Form::Key.apply_all(&mut call.args, schema)
        }
        "greatest" | "least" => {
            first_type(&call.args).is_some_and(|values| Form::for_ordering(&values).apply_all(&mut call.args, schema))
        }
        "array_sort" | "array_min" | "array_max" => first_type(&call.args)
            .is_some_and(|list| Form::for_ordering(item_type(&list)).apply_all(&mut call.args, schema)),
        name => {
            let replacement = matching::replacement(name).filter(|_| first_type(&call.args).is_some());
            replacement.map(|function| call.func = function).is_some()
        }
    }
}

fn item_type(list: &DataType) -> &DataType {
    item_of(list).map_or(list, |item| item.data_type())
}

//! What the rules over single expressions share: the walk over a plan node's expressions.
use arrow::datatypes::DataType;
use datafusion::{
    common::{
        DFSchema,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator, expr_rewriter::NamePreserver, utils::merge_schema},
};

use crate::runtime::tree::{PlanTree, Tree};

/// The columns that the expressions of a node may refer to, those of a table for the filters of its scan.
///
/// # Errors
/// The columns of a scanned table do not make a schema.
pub fn columns_of(node: &LogicalPlan) -> Result<DFSchema> {
    match node {
        // Many rules ask for each node, and making a schema sorts or hashes all its names.
        LogicalPlan::TableScan(scan) if scan.filters.is_empty() => Ok(DFSchema::clone(&scan.projected_schema)),
        LogicalPlan::Join(join) if join.on.is_empty() && join.filter.is_none() => Ok(DFSchema::clone(&join.schema)),
        LogicalPlan::TableScan(scan) => {
            DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema())
        }
        _ => Ok(merge_schema(&node.inputs())),
    }
}

/// The node with `change` made to each part of its expressions, inner ones first. They keep their names.
///
/// # Errors
/// Those of the library's walk.
pub fn changed(
    node: LogicalPlan,
    mut change: impl FnMut(Expr) -> Transformed<Expr>,
) -> Result<Transformed<LogicalPlan>> {
    try_changed(node, |part| Ok(change(part)))
}

/// Like [`changed`], for a change that can fail.
///
/// # Errors
/// Those of `change`.
pub fn try_changed(
    node: LogicalPlan,
    mut change: impl FnMut(Expr) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    map_keeping_names(node, |expr| expr.transform_up(&mut change))
}

/// The node with `rewrite` applied to each whole expression. They keep their names.
///
/// # Errors
/// Those of `rewrite`.
pub fn map_keeping_names(
    node: LogicalPlan,
    mut rewrite: impl FnMut(Expr) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&node);
    let mut named = |expr: Expr| {
        let name = names.save(&expr);
        let changed = rewrite(expr)?;
        Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
    };
    // A grouping set cannot have an alias; its members can.
    node.map_exprs(|expr| match expr {
        Expr::GroupingSet(_) => expr.map_children(&mut named),
        other => named(other),
    })
}

/// The type of the values, also of those in a dictionary.
///
/// `Null` where it is not known, which leaves the expression to DataFusion.
pub fn type_of(expr: &Expr, schema: &DFSchema) -> DataType {
    match expr.get_type(schema) {
        Ok(DataType::Dictionary(_, values)) => *values,
        other => other.unwrap_or(DataType::Null),
    }
}

/// Whether computing an expression may raise an error for some row.
pub fn may_fail(expr: &Expr, schema: &DFSchema) -> bool {
    let fails = |e: &Expr| {
        Ok(match e {
            Expr::Negative(_) | Expr::ScalarFunction(_) => true,
            Expr::BinaryExpr(binary) => matches!(
                binary.op,
                Operator::Plus | Operator::Minus | Operator::Multiply | Operator::Divide | Operator::Modulo
            ),
            Expr::Cast(cast) => match cast.expr.get_type(schema) {
                Ok(from) => !holds_all(&from, cast.field.data_type()),
                Err(_) => true,
            },
            _ => false,
        })
    };
    expr.exists(fails).unwrap_or(true)
}

/// Whether every value of a type has one of another type.
fn holds_all(from: &DataType, to: &DataType) -> bool {
    let text = |t: &DataType| matches!(t, DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View);
    match (from, to) {
        (from, to) if from == to || text(to) => true,
        (from, to) if from.is_integer() && to.is_floating() => true,
        (from, to) if from.is_signed_integer() && to.is_signed_integer() => {
            from.primitive_width() <= to.primitive_width()
        }
        (DataType::Float32, DataType::Float64) => true,
        _ => false,
    }
}

/// Whether an operator compares its operands.
pub fn compares(op: Operator) -> bool {
    use Operator::{Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq};
    matches!(op, Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom)
}

/// Applies `rewrite` to those expressions of `node` that contain a `wanted` part. They keep their names.
///
/// # Errors
/// Those of `rewrite`.
pub fn rewrite_expressions(
    node: LogicalPlan,
    wanted: impl Fn(&Expr) -> bool,
    mut rewrite: impl FnMut(Expr, &DFSchema) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    let contains = |expr: &Expr| expr.exists(|part| Ok(wanted(part)));
    let search = node.apply_expressions(|expr| {
        Ok(if contains(expr)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    if search != TreeNodeRecursion::Stop {
        return Ok(Transformed::no(node));
    }
    let schema = columns_of(&node)?;
    map_keeping_names(node, |expr| {
        if !contains(&expr)? {
            return Ok(Transformed::no(expr));
        }
        rewrite(expr, &schema).map(|done| Transformed::new_transformed(done.data, done.transformed))
    })
}

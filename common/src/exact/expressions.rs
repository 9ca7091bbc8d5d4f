//! What the rules over single expressions share: the walk over a plan node's expressions.
use datafusion::{
    common::{DFSchema, tree_node::Transformed, tree_node::TreeNode},
    error::Result,
    logical_expr::{Expr, LogicalPlan, expr_rewriter::NamePreserver, utils::merge_schema},
};

/// The columns that the expressions of a node may refer to, those of a table for the filters of its scan.
///
/// # Errors
/// The columns of a scanned table do not make a schema.
pub(crate) fn columns_of(node: &LogicalPlan) -> Result<DFSchema> {
    let mut schema = merge_schema(&node.inputs());
    if let LogicalPlan::TableScan(scan) = node {
        schema.merge(&DFSchema::try_from_qualified_schema(scan.table_name.clone(), &scan.source.schema())?);
    }
    Ok(schema)
}

/// The node with `change` made to each part of its expressions, inner ones first. They keep their names.
///
/// # Errors
/// Those of the library's walk.
pub(crate) fn changed(
    node: LogicalPlan,
    mut change: impl FnMut(Expr) -> Transformed<Expr>,
) -> Result<Transformed<LogicalPlan>> {
    try_changed(node, |part| Ok(change(part)))
}

/// Like [`changed`], for a change that can fail.
///
/// # Errors
/// Those of `change`.
pub(crate) fn try_changed(
    node: LogicalPlan,
    mut change: impl FnMut(Expr) -> Result<Transformed<Expr>>,
) -> Result<Transformed<LogicalPlan>> {
    let names = NamePreserver::new(&node);
    let mut named = |expr: Expr| {
        let name = names.save(&expr);
        let changed = expr.transform_up(&mut change)?;
        Ok(if changed.transformed { changed.update_data(|expr| name.restore(expr)) } else { changed })
    };
    // A grouping set cannot have an alias; its members can.
    node.map_expressions(|expr| match expr {
        Expr::GroupingSet(_) => expr.map_children(&mut named),
        other => named(other),
    })
}

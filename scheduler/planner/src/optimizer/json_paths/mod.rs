//! Turns constant paths into `JSON` columns into [scan columns](ancho_types::json_paths) (decision 0082).
//!
//! It runs on the finished logical plan, so cached plans, look-ups by key and the reads of a transaction know only the table's
//! own columns. [`provide`] brings a path's column up from its scan, and [`filters`] prepares conditions on it for the scan.
//!
//! A cast can fail, and must do so only for the rows that reach it. So it stays where it is, for the texts that are not plainly
//! of its type: `CASE WHEN rest IS NULL THEN value ELSE CAST(rest AS BIGINT) END`.
mod filters;
mod provide;

use std::sync::Arc;

use ancho_core::{expressions::try_changed, tree::Tree};
use ancho_semantics::functions::json::ConstantPath;
use ancho_types::json_paths::{Part, is_json, is_value_type};
use datafusion::{
    common::{
        Column, ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    execution::SessionState,
    logical_expr::{Cast, Expr, LogicalPlan, Projection, TryCast, lit, when},
    optimizer::Optimizer,
};

use self::provide::{Provider, Wanted};
use crate::catalog::table::scanned_table;

/// What a cast to a decimal applies to its operand. It changes no plain number.
const RESPELLING: &str = "ancho_normalize_decimal";

pub(super) fn rewrite(plan: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    if !plan.exists(|node| Ok(reads_json(node)))? {
        return Ok(plan);
    }
    let mut provider = Provider::new(session);
    let rewritten = plan.transform_up(|node| rewrite_node(node, &mut provider)?.transform_data(filters::prepare))?;
    if !rewritten.transformed {
        return Ok(rewritten.data);
    }
    // This takes the documents out of the scans.
    let pruning = session.optimizers().iter().filter(|rule| rule.name() == "optimize_projections");
    Optimizer::with_rules(pruning.cloned().collect()).optimize(rewritten.data, session, |_, _| {})
}

fn reads_json(node: &LogicalPlan) -> bool {
    matches!(node, LogicalPlan::TableScan(scan)
        if scanned_table(scan).is_some() && scan.projected_schema.fields().iter().any(|field| is_json(field)))
}

/// The node keeps its output columns.
fn rewrite_node(node: LogicalPlan, provider: &mut Provider<'_>) -> Result<Transformed<LogicalPlan>> {
    let passes_columns = match node {
        LogicalPlan::Projection(_) | LogicalPlan::Aggregate(_) => false,
        LogicalPlan::Filter(_) | LogicalPlan::Join(_) | LogicalPlan::Sort(_) | LogicalPlan::Window(_) => true,
        _ => return Ok(Transformed::no(node)),
    };
    let schema = Arc::clone(node.schema());
    let mut inputs: Vec<LogicalPlan> = node.inputs().into_iter().cloned().collect();
    let changed = try_changed(node, |part| {
        let mut column_for = |column: &Column, wanted: &Wanted| provider.in_inputs(&mut inputs, column, wanted);
        let replacement = match as_text(&part, &mut column_for)? {
            None => as_cast(&part, &mut column_for)?,
            found => found,
        };
        Ok(replacement.map_or_else(|| Transformed::no(part), Transformed::yes))
    })?;
    if !changed.transformed {
        return Ok(changed);
    }
    let node = with_inputs(changed.data, inputs)?;
    if !passes_columns {
        return Ok(Transformed::yes(node));
    }
    let node = filters::prepare(node.recompute_schema()?)?.data;
    let columns = schema.columns().into_iter().map(Expr::Column).collect();
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new_with_schema(columns, Arc::new(node), schema)?)))
}

/// The node's own schema stays as it is.
fn with_inputs(node: LogicalPlan, inputs: Vec<LogicalPlan>) -> Result<LogicalPlan> {
    let mut inputs = inputs.into_iter();
    node.map_children(|former| Ok(Transformed::yes(inputs.next().unwrap_or(former)))).data()
}

type ColumnFor<'a> = &'a mut dyn FnMut(&Column, &Wanted) -> Result<Option<Column>>;

/// The column that takes the place of `->>`.
fn as_text(expr: &Expr, column_for: ColumnFor<'_>) -> Result<Option<Expr>> {
    let Some(ConstantPath { document: Expr::Column(document), keys, lookup, is_text: true }) = ConstantPath::of(expr)
    else {
        return Ok(None);
    };
    Ok(column_for(document, &Wanted::Text { keys, lookup })?.map(Expr::Column))
}

/// What takes the place of a cast of such a column.
fn as_cast(expr: &Expr, column_for: ColumnFor<'_>) -> Result<Option<Expr>> {
    let (Expr::Cast(Cast { expr: operand, field }) | Expr::TryCast(TryCast { expr: operand, field })) = expr else {
        return Ok(None);
    };
    let (to, mut guards) = (field.data_type(), Vec::new());
    let Some(text) = read_column(operand, &mut guards).filter(|_| is_value_type(to) && field.metadata().is_empty())
    else {
        return Ok(None);
    };
    let Some(value) = column_for(text, &Wanted::Part(Part::Value(to.clone())))? else { return Ok(None) };
    let Some(rest) = column_for(text, &Wanted::Part(Part::Rest(to.clone())))? else { return Ok(None) };
    let mut of_rest = expr.clone();
    read_instead(&mut of_rest, &rest);
    let mut value = Expr::Column(value);
    for guard in guards.into_iter().rev() {
        value = when(guard.clone(), lit(ScalarValue::try_from(to)?)).otherwise(value)?;
    }
    when(Expr::Column(rest).is_null(), value).otherwise(of_rest).map(Some)
}

/// The column whose plain numbers are the operand's, unless one of the `guards` makes them NULL.
fn read_column<'a>(operand: &'a Expr, guards: &mut Vec<&'a Expr>) -> Option<&'a Column> {
    match operand {
        Expr::ScalarFunction(call) if call.name() == RESPELLING => read_column(call.args.first()?, guards),
        Expr::Cast(Cast { expr, field }) if field.data_type().is_string() => read_column(expr, guards),
        Expr::Column(column) => Some(column),
        other => {
            let (guard, value) = filters::guarded(other)?;
            guards.push(guard);
            read_column(value, guards)
        }
    }
}

/// Replaces that column in a cast.
fn read_instead(expr: &mut Expr, column: &Column) {
    match expr {
        Expr::Cast(Cast { expr, .. }) | Expr::TryCast(TryCast { expr, .. }) => read_instead(expr, column),
        Expr::ScalarFunction(call) => call.args.iter_mut().for_each(|text| read_instead(text, column)),
        Expr::Case(case) => case.else_expr.iter_mut().for_each(|text| read_instead(text, column)),
        other => *other = Expr::Column(column.clone()),
    }
}

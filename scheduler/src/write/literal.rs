//! `INSERT … VALUES` of constants needs no optimizer and no distributed plan, which would cost a single row more than storing it.
use std::sync::Arc;

use ancho_exec::plan::{changes::WriteForm, write::WriteTarget};
use arrow::{
    array::{ArrayRef, RecordBatch, RecordBatchOptions},
    compute::concat_batches,
    datatypes::Schema,
};
use datafusion::{
    common::DFSchema,
    execution::SessionState,
    logical_expr::{Cast, Expr, LogicalPlan, expr::Alias},
};

use super::{expressions::MAX_LISTED_ROWS, target::fitted};

/// The scan of bound rows that stand for a short list of values.
pub(crate) const BOUND: &str = "__ancho_bound";

/// The rows of a plan that only lists and casts constants, in the table's columns. `None` for any other plan, and wherever
/// something is wrong: the ordinary way says what.
pub(super) fn rows(session: &SessionState, plan: &LogicalPlan, target: &WriteTarget) -> Option<RecordBatch> {
    if target.form != WriteForm::Rows || !lists_constants(plan) {
        return None;
    }
    let plan = fitted(plan.clone(), target).ok()?;
    // It says what a cast means.
    let plan = session.analyzer().execute_and_check(plan, session.config_options(), |_, _| {}).ok()?;
    RecordBatch::try_new(Arc::clone(&target.schema), evaluate(session, &plan)?.columns().to_vec()).ok()
}

/// Whether the rows are a short list of values.
pub(crate) fn is_list(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(projection) => is_list(&projection.input),
        LogicalPlan::Values(list) => list.values.len() <= MAX_LISTED_ROWS,
        LogicalPlan::EmptyRelation(_) => true,
        LogicalPlan::TableScan(scan) => scan.table_name.table() == BOUND,
        _ => false,
    }
}

fn lists_constants(plan: &LogicalPlan) -> bool {
    match plan {
        LogicalPlan::Projection(p) => p.expr.iter().all(is_plain) && lists_constants(&p.input),
        LogicalPlan::Values(list) => list.values.iter().flatten().all(is_plain),
        _ => false,
    }
}

fn is_plain(expr: &Expr) -> bool {
    match expr {
        Expr::Literal(..) | Expr::Column(_) => true,
        Expr::Alias(Alias { expr, .. }) | Expr::Cast(Cast { expr, .. }) => is_plain(expr),
        _ => false,
    }
}

fn evaluate(session: &SessionState, plan: &LogicalPlan) -> Option<RecordBatch> {
    let schema = plan.schema().inner();
    let project = |exprs: &[Expr], over: &DFSchema, input: &RecordBatch| {
        let column = |expr: &Expr| {
            let expr = session.create_physical_expr(expr.clone(), over).ok()?;
            expr.evaluate(input).ok()?.into_array(input.num_rows()).ok()
        };
        RecordBatch::try_new(Arc::clone(schema), exprs.iter().map(column).collect::<Option<Vec<ArrayRef>>>()?).ok()
    };
    match plan {
        LogicalPlan::Projection(p) => project(&p.expr, p.input.schema(), &evaluate(session, &p.input)?),
        LogicalPlan::Values(list) => {
            let one_row = RecordBatchOptions::new().with_row_count(Some(1));
            let nothing = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &one_row).ok()?;
            let rows = list.values.iter().map(|row| project(row, &DFSchema::empty(), &nothing));
            concat_batches(schema, &rows.collect::<Option<Vec<_>>>()?).ok()
        }
        _ => None,
    }
}

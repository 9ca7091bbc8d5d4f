//! Traces the columns of a result to those of tables and views, which drivers then look up in the catalog.
use std::sync::Arc;

use ancho_control::state::{ClusterState, Table, View};
use ancho_core::{dialect::SqlDialect, postgres::Origin};
use arrow::datatypes::{DataType, Schema, SchemaRef};
use datafusion::{
    common::Column,
    execution::SessionState,
    logical_expr::{Distinct, Expr, ExprSchemable, LogicalPlan, SubqueryAlias},
};

use super::{model::view_oid, relations::table_oid};
use crate::{catalog::table_name, distribute::topology::Topology};

/// The columns of `plan`, with their origins in the dialect `postgresql`. The plan of a `RETURNING` clause scans the rows
/// of the table `written`.
#[must_use]
pub fn with_origins(
    columns: SchemaRef,
    plan: &LogicalPlan,
    session: &SessionState,
    written: Option<&Table>,
) -> SchemaRef {
    let config = session.config();
    match config.get_extension::<Topology>() {
        Some(topology) if SqlDialect::of(config).is_postgresql() => {
            let positions = 0..plan.schema().fields().len();
            let origins = positions.map(|at| trace(plan, at, &topology.state, written).unwrap_or_default());
            Arc::new(Origin::mark(Arc::unwrap_or_clone(columns), origins))
        }
        _ => columns,
    }
}

fn trace(mut plan: &LogicalPlan, mut at: usize, state: &ClusterState, written: Option<&Table>) -> Option<Origin> {
    loop {
        let name = plan.schema().fields().get(at)?.name();
        let column = match plan {
            LogicalPlan::TableScan(scan) => {
                let table: &Table = match written {
                    Some(table) => table,
                    None => state.table(&table_name(&scan.table_name).ok()?)?.as_ref(),
                };
                return origin(table_oid(table.id.0), &table.schema.0, name);
            }
            LogicalPlan::SubqueryAlias(alias) => {
                // The tables below a view may be hidden from the user.
                if let Some(view) = inlined_view(alias, state) {
                    return origin(view_oid(&view.name), &view.columns.0, name);
                }
                plan = alias.input.as_ref();
                continue;
            }
            LogicalPlan::Projection(projection) => shown(projection.expr.get(at)?, &projection.input)?.clone(),
            LogicalPlan::Distinct(Distinct::On(on)) => shown(on.select_expr.get(at)?, &on.input)?.clone(),
            LogicalPlan::Aggregate(_)
            | LogicalPlan::Distinct(_)
            | LogicalPlan::Filter(_)
            | LogicalPlan::Join(_)
            | LogicalPlan::Limit(_)
            | LogicalPlan::Sort(_)
            | LogicalPlan::Window(_) => Column::from(plan.schema().qualified_field(at)),
            _ => return None,
        };
        let mut inputs = plan.inputs().into_iter();
        (plan, at) = inputs.find_map(|input| Some((input, input.schema().maybe_index_of_column(&column)?)))?;
    }
}

fn origin(table: u32, columns: &Schema, name: &str) -> Option<Origin> {
    Some(Origin { table, column: i16::try_from(columns.fields().find(name)?.0 + 1).ok()? })
}

fn inlined_view<'a>(alias: &SubqueryAlias, state: &'a ClusterState) -> Option<&'a Arc<View>> {
    let view = state.view(&table_name(&alias.alias).ok()?)?;
    let names = alias.schema.fields().iter().map(|field| field.name());
    let has_its_columns = names.eq(view.columns.0.fields().iter().map(|field| field.name()));
    (has_its_columns && !matches!(*alias.input, LogicalPlan::TableScan(_))).then_some(view)
}

/// The column that an expression shows unchanged, or only in the session's time zone.
fn shown<'a>(expr: &'a Expr, input: &LogicalPlan) -> Option<&'a Column> {
    let has_zone = |expr: &Expr| matches!(expr.get_type(input.schema().as_ref()), Ok(DataType::Timestamp(_, Some(_))));
    match expr {
        Expr::Alias(alias) => shown(&alias.expr, input),
        Expr::Cast(cast) if has_zone(expr) && has_zone(&cast.expr) => shown(&cast.expr, input),
        other => other.try_as_col(),
    }
}

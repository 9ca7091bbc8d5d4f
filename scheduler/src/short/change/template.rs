//! What the ordinary planner makes of the shape of an `UPDATE` or `DELETE`.
use std::sync::Arc;

use ancho_control::state::{ClusterState, Table, TableName, policies::PolicyCommand};
use ancho_core::{
    error::Result,
    sql_text::{Shape, Text},
};
use ancho_exec::plan::changes::WriteForm;
use ancho_frontend::request::RequestContext;
use ancho_planner::{
    attempt::Attempt,
    catalog::{federation::writable, policies::WriteRules},
    lookup::ChangePlan,
    options::PlanOptions,
    reuse::basis::Basis,
};
use ancho_sql::{dialect::assign_columns, logical::result_types::may_change, passes::of_query};
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Field, SchemaRef};
use datafusion::logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, Projection};

use crate::{
    context::StatementContext,
    permit::Need,
    short::{
        Examined, Runner,
        template::{Parameters, Restricted},
    },
    statements::{
        dml::{Change, Planned, with_typed_parameters},
        statement::Statement,
    },
    write::{WriteKind, fitted_to, foreign_keys::checks_of, policies::RowCheck},
};

#[derive(Debug)]
pub(super) struct Template {
    pub(super) table: TableName,
    pub(super) form: WriteForm,
    pub(super) plan: ChangePlan,
    /// The types of its [`Parameters`].
    pub(super) parameters: SchemaRef,
    /// Whether new rows are checked or completed, which plans and runs queries.
    pub(super) has_constraints: bool,
    /// What the new rows must pass, if policies may refuse one.
    pub(super) check: Option<RowCheck>,
    needs: Vec<Need>,
}

impl Restricted for Template {
    fn needs(&self) -> &[Need] {
        &self.needs
    }
}

impl Template {
    /// The template that the user may run, with the newest state, on which it holds.
    pub(super) async fn of(
        runner: &Runner,
        context: &RequestContext,
        shape: &Shape,
    ) -> Result<Option<(Arc<Self>, Arc<ClusterState>)>> {
        let found = runner.permitted_template(context, shape, |engine, text, parameters, state| async move {
            Box::pin(examine(&engine, &text, parameters, &state)).await
        });
        found.await
    }
}

/// An error or `None` if nothing lasting was found out: the table is missing, or the user may not change it.
async fn examine(
    engine: &StatementContext,
    text: &str,
    parameters: Parameters,
    state: &Arc<ClusterState>,
) -> Result<Option<Examined<Template>>> {
    let Ok(statement) = engine.parse(&Text::new(text), state) else { return Ok(Some((Basis::default(), None))) };
    let Statement::Change(change) = &statement else { return Ok(Some((Basis::default(), None))) };
    let table = writable(state, &change.table()?)?;
    let Some(basis) = Basis::of(state, engine.scope(), vec![table.name.clone()]) else { return Ok(None) };
    // The writes of a dataset may be refused, or go to its source.
    if table.primary_key.is_empty() || table.dataset.is_some() {
        return Ok(Some((basis, None)));
    }
    engine.admit(&statement).await?;
    let attempt = engine.attempt(state, PlanOptions::default())?;
    let needs = StatementContext::needs_of(&statement, state)?;
    let template = Box::pin(plan(engine, (&attempt, state), (change, &table), parameters, needs)).await;
    Ok(Some((basis, template)))
}

async fn plan(
    engine: &StatementContext,
    (attempt, state): (&Attempt, &ClusterState),
    (change, table): (&Change, &Arc<Table>),
    given: Parameters,
    needs: Vec<Need>,
) -> Option<Template> {
    let check = match WriteRules::of(attempt.session(), &table.name).ok()?.filter(WriteRules::checks_rows) {
        Some(rules) => Some(Box::pin(RowCheck::of(attempt.session(), &rules, PolicyCommand::Update, table)).await?),
        None => None,
    };
    let Planned::Changes(form, query) = change.plan(table).ok()? else { return None };
    // Checks of foreign keys need a transaction. An update of some columns needs none.
    if !checks_of(state, table, WriteKind::Change(form)).is_empty() && change.narrow(attempt, table).ok()?.is_none() {
        return None;
    }
    let statement = of_query(query).ok()?;
    let query = attempt.logical(statement, None).await.ok()?;
    let query = with_typed_summands(with_typed_parameters(query, table).ok()?, table, given.placeholders)?;
    let parameters = given.types_in(&query)?;
    // The casts to the table's columns depend on types that only values settle.
    if may_change(&query).ok()? {
        return None;
    }
    let adds_rows = form != WriteForm::Deletes;
    let rows = match adds_rows {
        true => assign_columns(engine.dialect(), query.clone(), table.schema.0.fields()).ok()?,
        false => query.clone(),
    };
    let rows = fitted_to(rows, table, form).ok()?;
    let plan = ChangePlan::of(attempt.session(), (&query, rows), (parameters.as_ref(), given.listed), table)?;
    let has_constraints = adds_rows
        && (table.generates()
            || crate::write::labels::has_enums(&table.schema.0)
            || !table.constraints().ok()?.named.is_empty());
    Some(Template { table: table.name.clone(), form, plan, parameters, has_constraints, check, needs })
}

/// Gives a literal that is added to a decimal column, or taken from it, the digits of that column.
///
/// PostgreSQL's dialect makes a parameter there a `NUMERIC`. A literal is none: with more places than its column, the sum
/// could overflow where that of a `NUMERIC` does not.
fn with_typed_summands(query: LogicalPlan, table: &Table, placeholders: usize) -> Option<LogicalPlan> {
    let LogicalPlan::Projection(Projection { expr: mut values, input, .. }) = query else { return None };
    for (value, column) in values.iter_mut().zip(table.schema.0.fields().iter()) {
        if let DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale) = column.data_type()
            && let Expr::Alias(alias) = value
            && let Expr::BinaryExpr(BinaryExpr { op: Operator::Plus | Operator::Minus, right, .. }) =
                alias.expr.as_mut()
            && let Expr::Placeholder(summand) = right.as_mut()
            && summand.id.strip_prefix('$')?.parse::<usize>().ok()? > placeholders
        {
            let precision = DECIMAL128_MAX_PRECISION.min(*precision);
            let digits = (scale.unsigned_abs() <= precision).then_some(DataType::Decimal128(precision, *scale))?;
            summand.field = Some(Arc::new(Field::new("", digits, true)));
        }
    }
    Projection::try_new(values, input).ok().map(LogicalPlan::Projection)
}

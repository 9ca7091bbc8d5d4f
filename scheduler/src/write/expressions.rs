//! SQL over rows that are not in a table: the expressions of defaults and checks, and the queries of upserts and `RETURNING`.
use std::sync::Arc;

use ancho_core::{
    calendar::precision::Precision,
    dialect::SqlDialect,
    error::{Condition, Error, Result},
};
pub(crate) use ancho_exec::plan::row_checks::MAX_LISTED_ROWS;
use ancho_planner::{
    catalog::{
        files,
        functions::{self, Lookup},
        time_zone,
    },
    optimizer::rules,
};
use ancho_semantics::{functions::dates::rounded_to, workarounds::logical::simplify_expressions};
use ancho_sql::{
    dialect::assigned,
    logical::parameters::bind,
    parse::parse_query,
    passes::{of_query, with_parameter_types},
};
use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::{Field, Schema, SchemaRef},
};
use datafusion::{
    catalog::{TableFunctionArgs, TableFunctionImpl},
    datasource::{MemTable, TableProvider},
    error::Result as DfResult,
    execution::SessionState,
    logical_expr::{Expr, LogicalPlan, Projection, lit, sqlparser::ast::Query},
    optimizer::Optimizer,
    physical_plan::PhysicalExpr,
    prelude::ident,
    scalar::ScalarValue,
};

/// The relation that such SQL reads, and the name of its scan in the plan.
pub(crate) const INPUT: &str = "__ancho_input()";

/// Functions whose value is the time of the statement.
pub(crate) const CLOCKS: [&str; 3] = ["now", "current_date", "current_time"];

#[derive(Debug)]
pub(super) struct Input(pub(super) Arc<dyn TableProvider>);

impl TableFunctionImpl for Input {
    fn call_with_args(&self, _: TableFunctionArgs<'_, '_>) -> DfResult<Arc<dyn TableProvider>> {
        Ok(Arc::clone(&self.0))
    }
}

/// The plan of a query in which [`INPUT`] has these rows.
pub(crate) async fn plan_over(
    session: &SessionState,
    query: Box<Query>,
    rows: RecordBatch,
    parameters: Option<&RecordBatch>,
) -> Result<LogicalPlan> {
    let rows = time_zone::in_session(table_of(rows)?, INPUT, session)?;
    Box::pin(plan_reading(session, query, rows, parameters)).await
}

pub(super) async fn plan_reading(
    session: &SessionState,
    query: Box<Query>,
    rows: Arc<dyn TableProvider>,
    parameters: Option<&RecordBatch>,
) -> Result<LogicalPlan> {
    let mut session = Box::new(session.clone());
    session.register_udtf(INPUT.trim_end_matches("()"), Arc::new(Input(rows)));
    let statement = of_query(query)?;
    let session = with_parameter_types(&session, &statement, parameters).unwrap_or(session);
    let plan = Box::pin(files::plan(&session, statement)).await.map_err(|mut error| {
        // Errors list columns with their relation, whose name means nothing to users.
        error.message = error.message.replace(&format!("\"{INPUT}\"."), "");
        error
    })?;
    bind(rules::rewrite(plan, &session)?, parameters)
}

/// The rows as a table.
pub(crate) fn table_of(rows: RecordBatch) -> Result<Arc<dyn TableProvider>> {
    Ok(Arc::new(MemTable::try_new(rows.schema(), vec![vec![rows]])?))
}

/// A schema of these fields in which every one allows NULL.
pub(crate) fn nullable(fields: &[Arc<Field>]) -> SchemaRef {
    Arc::new(Schema::new(fields.iter().map(|field| Field::clone(field).with_nullable(true)).collect::<Vec<_>>()))
}

/// Plans expressions that depend on nothing but one row with these columns. The session's dialect does not apply.
pub(crate) async fn of_one_row(session: &SessionState, columns: &Schema, sql: &[&str]) -> Result<Projection> {
    let isolated = sql.iter().map(|sql| super::text::isolated(sql));
    let items: Vec<String> = isolated.enumerate().map(|(n, sql)| format!("{sql} AS __ancho_value_{n}")).collect();
    let sql = format!("SELECT {} FROM {INPUT}", items.join(", "));
    let (query, rows) = (parse_query(&sql)?, table_of(RecordBatch::new_empty(nullable(columns.fields())))?);
    let without_functions = Lookup::Nowhere.apply(session);
    let planned = Box::pin(plan_reading(without_functions.as_deref().unwrap_or(session), query, rows, None)).await;
    if planned.as_ref().is_err_and(|error| error.has_condition(Condition::UnknownFunction))
        && let Some(function) = functions::called(session, &mut parse_query(&sql)?).first()
    {
        return Err(Error::unsupported(format!(
            "function {} can be replaced, so it is not supported in a default, a check or a generated column",
            function.name
        )));
    }
    over_input(planned?)
}

/// The same for stored expressions, each in the type and with the name of the column that it is for.
pub(crate) async fn assigned_to(session: &SessionState, row: &Schema, all: &[(&Field, &str)]) -> Result<Projection> {
    let sql: Vec<&str> = all.iter().map(|(_, sql)| *sql).collect();
    let Projection { expr, input, .. } = Box::pin(of_one_row(session, row, &sql)).await?;
    let mut values = Vec::new();
    for (value, (field, sql)) in expr.into_iter().zip(all) {
        let value = assigned(SqlDialect::of_stored(sql).0, value.unalias(), field.data_type(), input.schema())?;
        values.push(rounded_to(value, Precision::of(field)).alias(field.name()));
    }
    Ok(Projection::try_new(values, input)?)
}

fn over_input(plan: LogicalPlan) -> Result<Projection> {
    match plan {
        LogicalPlan::Projection(projection) if matches!(*projection.input, LogicalPlan::TableScan(_)) => Ok(projection),
        _ => Err(Error::invalid("subqueries, aggregates, window functions and unnest are not allowed here")),
    }
}

/// Computes expressions for batches, with the meaning that they have in a query.
#[derive(Debug)]
pub(crate) struct Evaluator(pub(super) Vec<Arc<dyn PhysicalExpr>>);

impl Evaluator {
    /// For expressions that [`of_one_row`] planned.
    pub(crate) fn new(session: &SessionState, expressions: Projection) -> Result<Self> {
        let plan = LogicalPlan::Projection(expressions);
        let plan = session.analyzer().execute_and_check(plan, session.config_options(), |_, _| {})?;
        // Some functions, such as `now()`, exist only to be simplified.
        let plan = Optimizer::with_rules(vec![simplify_expressions()]).optimize(plan, session, |_, _| {})?;
        let Projection { expr, input, .. } = over_input(plan)?;
        let physical = expr.into_iter().map(|expr| session.create_physical_expr(expr, input.schema()));
        Ok(Self(physical.collect::<DfResult<_>>()?))
    }

    /// One array for each expression.
    pub(crate) fn evaluate(&self, rows: &RecordBatch) -> Result<Vec<ArrayRef>> {
        let arrays = self.0.iter().map(|expr| expr.evaluate(rows)?.into_array(rows.num_rows()));
        Ok(arrays.collect::<DfResult<_>>()?)
    }
}

/// A filter that passes at least the rows that equal one of `rows` in all of `columns`. Scans use it to skip partitions and
/// to look keys up. `None` if each of the rows has a NULL there, so that nothing equals it.
pub(crate) fn matching(columns: &[String], rows: &[RecordBatch]) -> Result<Option<Expr>> {
    let mut conditions = Vec::new();
    for name in columns {
        let mut values = Vec::new();
        for array in rows.iter().filter_map(|batch| batch.column_by_name(name)) {
            for row in 0..array.len() {
                let value = ScalarValue::try_from_array(array, row)?;
                values.extend((!value.is_null()).then(|| lit(value)));
            }
        }
        if values.is_empty() {
            return Ok(None);
        }
        conditions.push(ident(name).in_list(values, false));
    }
    Ok(conditions.into_iter().reduce(Expr::and))
}

//! Changes that rewrite every row. The rows go into a pending table, which takes the table's place with the commit.
use std::sync::Arc;

use ancho_control::state::{
    ClusterState, NewTable, Table,
    definitions::Step,
    lookup::existing,
    swap::{COPY_OF, TableSwap},
};
use ancho_core::{
    alter::{ColumnChange, visible},
    dialect::SqlDialect,
    error::{Condition, Error, Result},
    ids::WriteId,
    sql_text::quoted_identifier,
    table_options::cold::is_of_cold_tier,
};
use ancho_exec::plan::changes::KeyRule;
use ancho_frontend::caller::Caller;
use ancho_planner::{attempt::Attempt, catalog::definition::new_table};
use ancho_sql::{dialect::assign_columns, logical::result_types, parse::parse_query, passes::of_query};
use datafusion::{
    logical_expr::{
        Expr, LogicalPlan, Projection, lit,
        sqlparser::ast::{self, Ident, SelectItem, SetExpr},
    },
    scalar::ScalarValue,
};
use futures::{FutureExt, future::BoxFuture};

use super::{
    rewrite::{Rewrite, Value},
    types::check_result,
};
use crate::{
    context::StatementContext,
    statements::constraints::{
        alter::{command_of, editable},
        defaults,
    },
    write::{
        WriteKind,
        load::{Begun, given_up},
    },
};

impl StatementContext {
    /// Copies a table as a step of the transaction, whose commit fails if another write has changed the table.
    pub(crate) fn copy_table<'a>(
        &'a self,
        former: &'a Table,
        rewrite: Rewrite,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let transaction = self.transaction().ok_or_else(|| Error::internal("a copy outside a transaction"))?;
            let state = self.state().await?;
            let definition = definition(&state, former, &rewrite.table)?;
            transaction.depend_on(former);
            self.check_deferred_keys().await?;
            let Begun::Load(load) = self.begin_pending(transaction, definition).boxed().await? else {
                return Err(Error::internal("a table that was to be replaced was kept"));
            };
            let (id, rules, rewrite) = (load.id(), &rewrite.rules_for_copy()?, &rewrite);
            // The privilege to alter the table covers the scan of its rows.
            self.permit.lock().target = Some(former.name.clone());
            let engine = &self.bypassing_policies();
            let copied = engine.attempts(|state, attempt| async move {
                let rows = rows(&attempt, former, rewrite, rules).boxed().await?;
                let copy = state.tables.get(&id).ok_or_else(|| given_up(id))?;
                let writer = engine.writer().with_key_rule(KeyRule::Unique).enforcing_only(rules);
                writer.write(&attempt, &state, copy, rows, WriteKind::Fill, caller).await
            });
            load.run(copied.boxed()).await.map_err(|error| self.hide_values(error, &former.name, true))?;
            let Table { schema_version, params_version, .. } = *former;
            let (change, write_id) = (ColumnChange::list(rewrite.parts.clone()), WriteId::new());
            let swap = TableSwap { copy: id, former: former.id, schema_version, params_version, change, write_id };
            self.defer(Step::Swap(Box::new(swap))).await?;
            self.verify_keys_of(id).boxed().await?;
            self.restart_after_copy(rewrite).boxed().await
        })
    }

    /// Restarts the sequences that the statement restarts, except for those which have just filled their column.
    async fn restart_after_copy(&self, rewrite: &Rewrite) -> Result<()> {
        let is_old = |column: &&String| {
            rewrite.index_of(column).is_ok_and(|index| !matches!(rewrite.values[index], Value::Filled(_)))
        };
        let state = self.state().await?;
        let table = existing(&state, &rewrite.table.name)?;
        let mut change = editable(&table)?;
        change
            .restarts
            .extend(rewrite.restarts.keys().filter(is_old).map(|name| (name.clone(), rewrite.restarts[name])));
        change.unverified.extend(rewrite.unverified.iter().filter(is_old).cloned());
        if change.restarts.is_empty() && change.unverified.is_empty() {
            return Ok(());
        }
        self.define(command_of(&state, &table, change)?, &Caller::default()).boxed().await.map(drop)
    }
}

/// The pending table that gets the rows.
fn definition(state: &ClusterState, former: &Table, wanted: &Table) -> Result<NewTable> {
    let name = &former.name;
    if visible(&former.schema.0).fields().len() < former.schema.0.fields().len() {
        return Err(Error::conflict(format!(
            "another statement is adding a column to table {name}; try again after it"
        )));
    }
    let refused = [
        (former.dataset.is_some(), "is a dataset"),
        (state.relayout(former.id).is_some_and(|job| job.is_active() && !job.automatic), "is being repartitioned"),
    ];
    if let Some((_, why)) = refused.iter().find(|(holds, _)| *holds) {
        return Err(Error::unsupported(format!("this change needs a copy of table {name}, which {why}")));
    }
    let mut params = wanted.params.clone();
    params.retain(|option, _| !is_of_cold_tier(option));
    params.insert(COPY_OF.to_owned(), former.committed_id().to_string());
    let (schema, partitioning) = (Arc::clone(&wanted.schema.0), wanted.partition_spec.declared().to_vec());
    let copy = new_table(name.clone(), schema, partitioning, wanted.primary_key.clone(), params)?;
    Ok(NewTable { or_replace: true, ..copy })
}

/// The rows of the copy. `rules` has the defaults and identities that fill its new columns.
async fn rows(attempt: &Attempt, former: &Table, rewrite: &Rewrite, rules: &Table) -> Result<LogicalPlan> {
    let read = result_types::resolve(attempt.logical(query(former, &rewrite.values)?, None).await?, attempt.session())?;
    check_per_row(&read)?;
    let (fields, schema) = (rewrite.table.schema.0.fields(), Arc::clone(read.schema()));
    let (mut columns, mut values, mut given) =
        (schema.columns().into_iter().zip(schema.fields()), Vec::new(), Vec::new());
    for (field, value) in fields.iter().zip(&rewrite.values) {
        given.extend((!matches!(value, Value::Filled(_))).then(|| field.name().clone()));
        let planned = match value {
            Value::Constant(constant) => lit(constant.clone()),
            Value::Filled(_) => lit(ScalarValue::try_new_null(field.data_type())?),
            Value::Stored(_) | Value::Computed(_) => {
                let (column, found) = columns.next().ok_or_else(|| Error::internal("the copy lacks a column"))?;
                if matches!(value, Value::Computed(written) if !matches!(**written, ast::Expr::Value(_))) {
                    check_result(found.data_type(), field)?;
                }
                Expr::Column(column)
            }
        };
        values.push(planned.alias(field.name()));
    }
    let rows = LogicalPlan::Projection(Projection::try_new(values, Arc::new(read))?);
    let rows = assign_columns(SqlDialect::of(attempt.session().config()), rows, fields)?;
    defaults::complete(attempt.session(), rules, rows, &given).boxed().await
}

/// Selects the values that come from the former rows.
fn query(former: &Table, values: &[Value]) -> Result<datafusion::sql::parser::Statement> {
    let (table, alias) = (former.name.quoted(), quoted_identifier(&former.name.table));
    let mut query = parse_query(&format!("SELECT 1 AS one FROM {table} AS {alias}"))?;
    let read = values.iter().filter_map(|value| match value {
        Value::Stored(column) => Some(ast::Expr::Identifier(Ident::with_quote('"', column))),
        Value::Computed(value) => Some(ast::Expr::clone(value)),
        Value::Constant(_) | Value::Filled(_) => None,
    });
    let item = |(n, expr)| SelectItem::ExprWithAlias { expr, alias: Ident::new(format!("__ancho_value_{n}")) };
    let items: Vec<SelectItem> = read.enumerate().map(item).collect();
    if let SetExpr::Select(select) = query.body.as_mut()
        && !items.is_empty()
    {
        select.projection = items;
    }
    of_query(query)
}

/// Refuses a `USING` that would change the number of rows, or depend on other ones.
fn check_per_row(plan: &LogicalPlan) -> Result<()> {
    let refused = |what: &str| Error::invalid(format!("{what} is not allowed in USING"));
    match plan {
        LogicalPlan::Aggregate(_) => Err(refused("an aggregate").with(Condition::Grouping)),
        LogicalPlan::Window(_) => Err(refused("a window function").with(Condition::Windowing)),
        LogicalPlan::Unnest(_) => Err(Error::unsupported("a function that returns rows is not allowed in USING")),
        other => other.inputs().into_iter().try_for_each(check_per_row),
    }
}

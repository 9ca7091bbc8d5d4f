//! Plans a statement for its columns and parameters, without running it.
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
};

use ancho_control::state::lookup::existing;
use ancho_core::{error::Result, sql_text::Text};
use ancho_frontend::{
    binding::{as_operand, with_suggested_type},
    service::{PreparedStatement, StatementKind},
    session::commands::SessionCommand,
};
use ancho_planner::explain;
use ancho_sql::{
    logical::{
        client_types,
        parameters::{operands_of_arithmetic, parameter_types},
    },
    passes::{Sought, of_query},
};
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use datafusion::logical_expr::LogicalPlan;
use futures::FutureExt;

use super::{
    caching::Call,
    constraints::like,
    ddl,
    dml::{self, run::Write, with_typed_parameters},
    explain_postgresql::Format,
    statement::Statement,
};
use crate::{context::StatementContext, write::WriteKind};

impl StatementContext {
    pub(crate) async fn plan_statement(
        &self,
        sql: &Text,
        parameters: Option<&RecordBatch>,
    ) -> Result<PreparedStatement> {
        // These take no snapshot, and `ROLLBACK TO` must pass in a failed transaction.
        if SessionCommand::parse(sql).transpose()?.is_some() {
            let none = Arc::new(Schema::empty());
            return Ok(PreparedStatement { schema: Arc::clone(&none), parameters: none, kind: StatementKind::Update });
        }
        let call = Call { sql, parameters };
        let cached = self.cached(call);
        let state = self.state().await?;
        if let Some(mut query) = self.usable(cached.as_ref(), &state)? {
            // An attempt also checks that its transaction can go on.
            if query.plan.to_bind(call).is_some() || self.transaction().is_some() {
                query = self.for_values(&self.announcing(&state)?, call, &query).await?;
            }
            let (schema, parameters) = (Arc::clone(&query.plan.schema), Arc::clone(&query.plan.wanted));
            return Ok(PreparedStatement { schema, parameters, kind: StatementKind::Query });
        }
        let parts = dml::with::split(sql)?;
        if !parts.is_empty() {
            return self.announce_parts(sql, &parts).await;
        }
        let statement = self.parse(sql, &state)?;
        self.admit_in_state(&statement, &state)?;
        let kind = statement.kind();
        let mut attempt = self.announcing(&state)?;
        let none: SchemaRef = Arc::new(Schema::empty());
        let (schema, parameters) = match &statement {
            Statement::Query(statement) => {
                let query = Box::pin(self.plan_query((&attempt, &state), call, statement)).await?;
                self.keep_announced(&attempt, &query);
                (Arc::clone(&query.plan.schema), Arc::clone(&query.plan.wanted))
            }
            Statement::User(statement) => statement.schemas(),
            Statement::Role(statement) => (none, statement.parameters()),
            Statement::Setting(statement) => (statement.schema(self.dialect()), none),
            Statement::Explain { inner, tree, json, .. } => {
                let plan = super::explain::logical(&attempt, &state, inner, None).await?;
                let schema = self.postgresql_format(*tree, *json).map_or_else(explain::schema, Format::schema);
                (schema, plan.as_ref().map(parameter_schema).transpose()?.unwrap_or(none))
            }
            Statement::Insert(statement) => {
                let write = Box::pin(dml::insert::plan(&attempt, &state, statement, None, false)).await?;
                Box::pin(write.announce(&attempt)).await?
            }
            // As in PostgreSQL, a definition is checked when it runs.
            Statement::CreateTable(create) if create.query.is_none() && self.sought.is_none() => {
                (Arc::clone(&none), none)
            }
            Statement::CreateTable(create) => {
                let mut create = like::expanded(create.as_ref().clone(), &state)?;
                super::constraints::foreign_keys::take(&mut create);
                let request = match self.sought.is_some() {
                    true => super::positions::located_request(attempt.session(), create).boxed().await?,
                    false => ddl::create_request(attempt.session(), create, None).await?,
                };
                let wanted = request.query.as_ref().map(parameter_schema).transpose()?;
                (Arc::clone(&none), wanted.unwrap_or(none))
            }
            Statement::Change(change) => {
                let table = existing(&state, &change.table()?)?;
                let stand_in = change.stand_in(&table)?;
                let change = stand_in.as_ref().unwrap_or(change);
                if let Some(sought) = self.sought.as_deref() {
                    let targets = table.schema.0.fields().to_vec();
                    attempt = attempt.with_extension(Arc::new(Sought { targets, ..sought.clone() }));
                }
                match change.plan_in(&attempt, &table)? {
                    dml::Planned::Clear => (Arc::clone(&none), none),
                    dml::Planned::Changes(form, query) => {
                        let rows = change.bind(&attempt, query, None).await?;
                        let rows = with_typed_parameters(rows, &table)?;
                        let (kind, returning) = (WriteKind::Change(form), change.returning(&table)?);
                        let write = Write { table, rows, kind, first_of: Vec::new(), returning, named: Vec::new() };
                        Box::pin(write.announce(&attempt)).await?
                    }
                }
            }
            Statement::Copy(copy) if self.sought.is_some() => {
                if let Some(query) = copy.query() {
                    attempt.logical(of_query(Box::new(query.clone()))?, None).boxed().await?;
                }
                (Arc::clone(&none), none)
            }
            Statement::Copy(_)
            | Statement::Catalog(_)
            | Statement::Policy(_)
            | Statement::DropTable { .. }
            | Statement::Kill(_)
            | Statement::Lock(_)
            | Statement::DiscardPending(_)
            | Statement::Optimize { .. }
            | Statement::Analyze { .. }
            | Statement::Snapshot(_)
            | Statement::Grant(_)
            | Statement::Workload(_)
            | Statement::Function(_)
            | Statement::Object(_)
            | Statement::Index(_)
            | Statement::AlterTable(_) => (Arc::clone(&none), none),
        };
        let parameters = match statement {
            Statement::Explain { .. } | Statement::Insert(_) | Statement::CreateTable(_) | Statement::Change(_) => {
                with_unused(parameters, sql.placeholders())
            }
            _ => parameters,
        };
        Ok(PreparedStatement { schema, parameters, kind })
    }
}

/// Adds the parameters that are in the text but not in the plan, like those of an unused `WITH` query. They take any value.
pub(super) fn with_unused(planned: SchemaRef, written: &BTreeSet<usize>) -> SchemaRef {
    let number = |name: &str| name.trim_start_matches('$').parse::<usize>().unwrap_or(0);
    let mut unused = written.clone();
    for field in planned.fields() {
        unused.remove(&number(field.name()));
    }
    let unused = unused.into_iter().map(|number| Arc::new(Field::new(format!("${number}"), DataType::Null, true)));
    let mut fields: Vec<_> = planned.fields().iter().cloned().chain(unused).collect();
    fields.sort_by_key(|field| number(field.name()));
    Arc::new(Schema::new(fields))
}

pub(crate) fn parameter_schema(plan: &LogicalPlan) -> Result<SchemaRef> {
    let mut types: Vec<(usize, String, Option<DataType>)> = parameter_types(plan)?
        .into_iter()
        .map(|(name, data_type)| (name.trim_start_matches('$').parse().unwrap_or(0), name, data_type))
        .collect();
    types.sort();
    let operands = if types.is_empty() { HashMap::new() } else { operands_of_arithmetic(plan)? };
    let suggested = if types.is_empty() { HashMap::new() } else { client_types::of_parameters(plan)? };
    let fields = types.into_iter().map(|(_, name, data_type)| {
        let field = Field::new(name, data_type.unwrap_or(DataType::Null), true);
        let suggested = suggested.get(field.name()).copied();
        let field = match operands.get(field.name()) {
            Some(divides) => as_operand(field, *divides),
            None => field,
        };
        with_suggested_type(field, suggested)
    });
    let fields: Vec<Field> = fields.collect();
    Ok(Arc::new(Schema::new(fields)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_that_the_plan_lacks_are_added_in_order() {
        let planned = Arc::new(Schema::new(vec![Field::new("$2", DataType::Int64, true)]));
        let all =
            with_unused(planned, Text::new("WITH u AS (SELECT $10, $1, '$3', a$4) SELECT $2 + 1 -- $5").placeholders());
        let all: Vec<String> = all.fields().iter().map(|f| format!("{} {}", f.name(), f.data_type())).collect();
        assert_eq!(all, ["$1 Null", "$2 Int64", "$10 Null"]);
    }
}

//! Plans a statement for its columns and parameters, without running it.
use std::{collections::BTreeSet, sync::Arc};

use ancho_common::{
    error::Result,
    sql_text::{Kind, Scanner},
};
use ancho_control::state::lookup::existing;
use ancho_frontend::{
    binding::as_operand,
    service::{PreparedStatement, StatementKind},
};
use ancho_planner::explain;
use ancho_sql::{
    ast::parameters_in_values,
    logical::parameters::{bind, operands_of_arithmetic, without_aliased},
    passes::of_query,
};
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use datafusion::logical_expr::LogicalPlan;

use super::{
    caching::Parsed,
    constraints::like,
    ddl,
    dml::{self, run::Write, with_typed_parameters},
    statement::Statement,
};
use crate::{context::QueryEngine, plan_cache::Planned, write::WriteKind};

impl QueryEngine {
    pub(crate) async fn plan_statement(
        &self,
        sql: &str,
        parameters: Option<&RecordBatch>,
    ) -> Result<PreparedStatement> {
        if let Some(query) = self.cached(sql, parameters)
            && let Some(wanted) = query.wanted.clone()
        {
            let state = self.state().await?;
            if query.is_valid_on(&state) {
                let schema = Arc::clone(&query.schema);
                return Ok(PreparedStatement { schema, parameters: wanted, kind: StatementKind::Query });
            }
        }
        let state = self.state().await?;
        let statement = self.parse(sql, &state)?;
        self.admit_prepared(&statement, &state)?;
        let kind = statement.kind();
        let attempt = self.announcing(&state)?;
        let none: SchemaRef = Arc::new(Schema::empty());
        let (schema, parameters) = match &statement {
            Statement::Query(written) => {
                let statement = &super::show_create::resolved(written, &state)?;
                let unbound = attempt.logical(statement.clone(), None).await?;
                let wanted = with_unused(parameter_schema(&unbound)?, sql);
                let plan =
                    match parameters.is_some() && parameters_in_values::rewrite(&mut statement.clone(), parameters) {
                        true => attempt.logical(statement.clone(), parameters).await?,
                        false => bind(unbound, parameters)?,
                    };
                let schema = match parameters.is_none() && !wanted.fields().is_empty() {
                    true => attempt.announced(&without_aliased(plan.clone())?)?,
                    false => attempt.announced(&plan)?,
                };
                let parsed = Parsed { sql, parameters, statement: written };
                if self.cache((&attempt, state.as_ref()), parsed, &plan, &schema, Some(Arc::clone(&wanted))).is_none()
                    && !ancho_planner::catalog::views::are_large(attempt.session())
                {
                    let planned =
                        Planned { state: Arc::clone(&state), scope: self.scope(), plan, schema: Arc::clone(&schema) };
                    self.recent.put(sql, parameters, planned);
                }
                (schema, wanted)
            }
            Statement::User(statement) => statement.schemas(),
            Statement::Setting(statement) => (statement.schema(), none),
            Statement::Explain { inner, .. } => {
                let plan = super::explain::logical(&attempt, &state, inner, None).await?;
                (explain::schema(), plan.as_ref().map(parameter_schema).transpose()?.unwrap_or(none))
            }
            Statement::Insert(statement) => {
                let write = Box::pin(dml::insert::plan(&attempt, &state, statement, None, false)).await?;
                Box::pin(write.announce(&attempt)).await?
            }
            // The definition matters only if the table is missing when it runs.
            Statement::CreateTable(create) if create.if_not_exists && create.query.is_none() => {
                (Arc::clone(&none), none)
            }
            Statement::CreateTable(create) => {
                let create = like::expanded(create.as_ref().clone(), &state)?;
                let request = ddl::create_request(attempt.session(), create, None).await?;
                let wanted = request.query.as_ref().map(parameter_schema).transpose()?;
                (Arc::clone(&none), wanted.unwrap_or(none))
            }
            Statement::Change(change) => {
                let table = existing(&state, &change.table()?)?;
                match change.plan(&table)? {
                    dml::Planned::Clear => (Arc::clone(&none), none),
                    dml::Planned::Changes(form, query) => {
                        let rows = with_typed_parameters(attempt.logical(of_query(query)?, None).await?, &table)?;
                        let (kind, returning) = (WriteKind::Change(form), change.returning(&table)?);
                        let write = Write { table, rows, kind, first_of: Vec::new(), returning, named: Vec::new() };
                        Box::pin(write.announce(&attempt)).await?
                    }
                }
            }
            Statement::Copy(_)
            | Statement::Catalog(_)
            | Statement::DropTable { .. }
            | Statement::Kill(_)
            | Statement::DiscardPending(_)
            | Statement::Optimize { .. }
            | Statement::Analyze { .. }
            | Statement::Snapshot(_)
            | Statement::Grant(_)
            | Statement::AlterTable(_) => (Arc::clone(&none), none),
        };
        let parameters = match statement {
            Statement::Explain { .. } | Statement::Insert(_) | Statement::CreateTable(_) | Statement::Change(_) => {
                with_unused(parameters, sql)
            }
            _ => parameters,
        };
        Ok(PreparedStatement { schema, parameters, kind })
    }
}

/// Adds the parameters that are in the text but not in the plan, like those of an unused `WITH` query. They take any value.
fn with_unused(planned: SchemaRef, sql: &str) -> SchemaRef {
    if !sql.contains('$') {
        return planned;
    }
    let number = |name: &str| name.trim_start_matches('$').parse::<usize>().unwrap_or(0);
    let (mut unused, mut after_dollar) = (BTreeSet::new(), false);
    for token in Scanner::DEFAULT.tokens(sql) {
        if after_dollar {
            unused.insert(number(token.text));
        }
        after_dollar = token.kind == Kind::Parameter;
    }
    unused.remove(&0);
    for field in planned.fields() {
        unused.remove(&number(field.name()));
    }
    let unused = unused.into_iter().map(|number| Arc::new(Field::new(format!("${number}"), DataType::Null, true)));
    let mut fields: Vec<_> = planned.fields().iter().cloned().chain(unused).collect();
    fields.sort_by_key(|field| number(field.name()));
    Arc::new(Schema::new(fields))
}

pub(crate) fn parameter_schema(plan: &LogicalPlan) -> Result<SchemaRef> {
    let mut types: Vec<(usize, String, Option<DataType>)> = plan
        .get_parameter_types()?
        .into_iter()
        .map(|(name, data_type)| (name.trim_start_matches('$').parse().unwrap_or(0), name, data_type))
        .collect();
    types.sort();
    let operands = operands_of_arithmetic(plan)?;
    let fields = types.into_iter().map(|(_, name, data_type)| {
        let field = Field::new(name, data_type.unwrap_or(DataType::Null), true);
        match operands.get(field.name()) {
            Some(divides) => as_operand(field, *divides),
            None => field,
        }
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
        let all = with_unused(planned, "WITH u AS (SELECT $10, $1, '$3', a$4) SELECT $2 + 1 -- $5");
        let all: Vec<String> = all.fields().iter().map(|f| format!("{} {}", f.name(), f.data_type())).collect();
        assert_eq!(all, ["$1 Null", "$2 Int64", "$10 Null"]);
    }
}

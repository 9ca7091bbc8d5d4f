//! `CREATE VIEW`.
use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::{
    ClusterState, Command, Comments, ObjectChange, Schema, TableName, View, functions::Bindings,
};
use ancho_core::{
    dialect::{SqlDialect, folded},
    error::{Condition, Error, Result},
    spec::query::StoredQuery,
    sql_text::significant,
    text_types::MarkedType,
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{
    collations::OnlyDefining, functions::bind_calls, names::Names, object_name, scope::Scope, time_zone,
    views::ViewQuery,
};
use ancho_sql::{
    ast::file_calls,
    logical::text_types::enums_of_columns,
    parse::{as_of, statement::standard},
    redact::redacted,
};
use arrow::datatypes::{Field, Schema as ArrowSchema};
use datafusion::{
    logical_expr::{
        LogicalPlan,
        sqlparser::{
            ast::{self, CreateTableOptions, Spanned},
            keywords::Keyword,
            tokenizer::{Location, Token},
        },
    },
    sql::parser::Statement as DfStatement,
};

use super::stored_sql::Place;
use crate::context::StatementContext;

/// A `CREATE VIEW`.
#[derive(Debug, Clone)]
pub struct CreateView {
    /// The view.
    pub name: TableName,
    /// Its query.
    pub query: ViewQuery,
    /// It may replace a view of that name.
    pub or_replace: bool,
    pub(super) if_not_exists: bool,
    /// Names for the first columns.
    columns: Vec<(String, Location)>,
    /// The query as written. Printing a syntax tree does not always give the same query back.
    sql: String,
}

impl CreateView {
    /// `text` is what `create` was parsed from.
    pub(super) fn of(create: &ast::CreateView, text: &str, names: &Names<'_>) -> Result<Self> {
        let span = create.name.span();
        if create.materialized {
            return Err(
                Error::unsupported("write CREATE [OR REPLACE] MATERIALIZED VIEW without further words").at(span)
            );
        }
        let refused = [
            (create.or_alter, "OR ALTER"),
            (create.secure, "SECURE"),
            (create.options != CreateTableOptions::None || create.params.is_some(), "options"),
            (!create.cluster_by.is_empty(), "CLUSTER BY"),
            (create.comment.is_some(), "COMMENT"),
            (create.with_no_schema_binding, "NO SCHEMA BINDING"),
            (create.copy_grants, "COPY GRANTS"),
            (create.to.is_some(), "TO"),
            (create.columns.iter().any(|c| c.data_type.is_some() || c.options.is_some()), "column types or options"),
        ];
        if let Some((_, clause)) = refused.iter().find(|(given, _)| *given) {
            return Err(Error::unsupported(format!("CREATE VIEW with {clause} is not supported")).at(span));
        }
        if create.or_replace && create.if_not_exists {
            return Err(Error::invalid("IF NOT EXISTS and OR REPLACE exclude each other; write one of them").at(span));
        }
        let mut name = create.name.clone();
        names.created(&mut name, create.temporary).map_err(|error| error.at(span))?;
        let written = with_recursion(create, text, query_text(text)?.0).map_err(|error| error.at(span))?;
        let sql = SqlDialect::parsing().view(&written);
        Ok(Self {
            name: object_name(&name)?,
            query: ViewQuery::parse(&sql, names)?,
            or_replace: create.or_replace,
            if_not_exists: create.if_not_exists,
            columns: create.columns.iter().map(|column| (folded(&column.name), column.name.span.start)).collect(),
            sql,
        })
    }

    pub(super) async fn run(
        &self,
        engine: &StatementContext,
        state: &Arc<ClusterState>,
        caller: &Caller,
    ) -> Result<u64> {
        if self.if_not_exists && state.has_relation(&self.name) {
            return Ok(0);
        }
        let view = Box::pin(self.planned(engine, state)).await?.0;
        let claims = state.changed_claims(&engine.access(state)?).filter(|_| !self.name.is_temporary());
        Box::pin(engine.change_access(state, Vec::from_iter(claims), &caller.unnamed())).await?;
        self.define(view, engine, caller).await
    }

    /// The view with the columns that its query has in `state`.
    pub(super) async fn planned(
        &self,
        engine: &StatementContext,
        state: &Arc<ClusterState>,
    ) -> Result<(View, LogicalPlan)> {
        self.check_no_secret()?;
        let dialect = SqlDialect::of_stored(&self.sql).0;
        let view = View {
            name: self.name.clone(),
            sql: self.sql.clone(),
            columns: Schema(Arc::new(ArrowSchema::empty())),
            outputs: Vec::new(),
            bindings: self.bindings(state, &engine.scope()),
            reads: self.query.reads.clone(),
            comments: Comments::default(),
        };
        // Its columns are named after the calls as its readers will qualify them.
        let statement = match view.bindings == self.query.bindings {
            true => self.query.statement.clone(),
            false => ViewQuery::parse(&view.sql, &Names::View(&view))?.statement,
        };
        let attempt =
            engine.announcing(state)?.with_extension(Arc::new(dialect)).with_extension(Arc::new(OnlyDefining));
        let planning = futures::FutureExt::boxed(attempt.logical(statement, None));
        let plan = engine.caller().unless_gone(planning).await?;
        if !plan.get_parameter_names()?.is_empty() {
            return Err(Error::invalid("a view cannot have parameters").with(Condition::UnboundParameter));
        }
        let announced = attempt.announced(&plan)?;
        let outputs = time_zone::stored(&announced, attempt.session());
        let sql = Place::Query(&Names::View(&view)).storable(attempt.session(), view.sql.clone()).await?;
        let by_name = outputs.fields().iter().filter(|_| self.query.has_wildcard);
        let view = View {
            sql,
            columns: self.named(&outputs, &enums_of_columns(&plan))?,
            outputs: by_name.map(|field| field.name().clone()).collect(),
            ..view
        };
        Ok((view, plan))
    }

    /// Those of its tables, and of the functions, types and sequences that it names in `state`.
    fn bindings(&self, state: &ClusterState, scope: &Scope) -> Bindings {
        let mut bindings = self.query.bindings.clone();
        if let DfStatement::Statement(mut sql) = self.query.statement.clone() {
            bindings.extend(bind_calls(&mut sql, state, scope));
        }
        bindings
    }

    async fn define(&self, view: View, engine: &StatementContext, caller: &Caller) -> Result<u64> {
        engine.provide_schema(&self.name).await?;
        let change = ObjectChange::CreateView { view, or_replace: self.or_replace, if_not_exists: self.if_not_exists };
        engine.define(Command::ChangeObjects(Box::new(change)), caller).await
    }

    /// The query goes into the Raft log, and to everybody who may see the view.
    fn check_no_secret(&self) -> Result<()> {
        let DfStatement::Statement(mut sql) = self.query.statement.clone() else { return Ok(()) };
        if !file_calls::take(&mut sql)?.is_empty() && redacted(&self.sql) != self.sql {
            return Err(Error::invalid(
                "a view cannot contain credentials; let the nodes take them from their environment, or declare a dataset",
            ));
        }
        Ok(())
    }

    /// The columns of the view, given those of its query and their enum types.
    fn named(&self, outputs: &ArrowSchema, enums: &[Option<MarkedType>]) -> Result<Schema> {
        let (given, available) = (self.columns.len(), outputs.fields().len());
        if let Some((_, at)) = self.columns.get(available) {
            return Err(Error::invalid(format!(
                "view {} names {given} columns, but its query has {available}",
                self.name
            ))
            .at_location(*at));
        }
        let (mut fields, mut seen) = (Vec::new(), BTreeSet::new());
        for (index, output) in outputs.fields().iter().enumerate() {
            let (name, at) = match self.columns.get(index) {
                Some((name, at)) => (name, *at),
                None => (output.name(), Location::empty()),
            };
            if !seen.insert(name) {
                let text = format!("view {} has column {name} more than once; give each its own name", self.name);
                return Err(Error::invalid(text).with(Condition::DuplicateColumn).at_location(at));
            }
            let field = Field::new(name, output.data_type().clone(), true).with_metadata(output.metadata().clone());
            fields.push(match enums.get(index).copied().flatten() {
                Some(own) => own.mark(field),
                None => MarkedType::without_enum(field),
            });
        }
        Ok(Schema(Arc::new(ArrowSchema::new(fields))))
    }
}

impl StatementContext {
    /// Checks the query of a view in a spec, and finds what its names mean.
    pub(crate) fn query_of_view(sql: String, state: &ClusterState) -> Result<StoredQuery> {
        let create = of_spec(&sql, state)?;
        create.check_no_secret()?;
        let bindings = create.bindings(state, &Scope::default());
        let reads = create.query.reads.into_iter().map(|name| (name.schema, name.table)).collect();
        Ok(StoredQuery { sql, reads, bindings, ..StoredQuery::default() })
    }

    /// Brings a view in line with a spec. Returns the action for `apply` to report.
    pub(crate) async fn apply_view(&self, name: TableName, sql: &str) -> Result<&'static str> {
        let state = self.state().await?;
        let create = CreateView { name, ..of_spec(sql, &state)? };
        let view = Box::pin(create.planned(self, &state)).await?.0;
        let action = match state.view(&view.name) {
            Some(former)
                if (&former.sql, &former.columns, &former.reads) == (&view.sql, &view.columns, &view.reads) =>
            {
                return Ok("unchanged");
            }
            Some(_) => "replaced",
            None => "created",
        };
        Box::pin(create.define(view, self, &Caller::default())).await.map(|_| action)
    }
}

fn of_spec(query: &str, state: &ClusterState) -> Result<CreateView> {
    let scope = Scope::default();
    let names = Names::Session { state, scope: &scope, temporary: None };
    let sql = format!("CREATE OR REPLACE VIEW v AS {query}");
    SqlDialect::of_stored(query).0.parse(|| CreateView::of(&parse_create(&sql)?, &sql, &names))
}

/// Parses exactly one statement that creates a view.
pub(super) fn parse_create(sql: &str) -> Result<ast::CreateView> {
    let mut parsed = standard(sql, |parser| Ok(parser.parse_statements()?))?;
    if let Some(DfStatement::Statement(first)) = parsed.pop_front()
        && parsed.is_empty()
        && let ast::Statement::CreateView(create) = *first
    {
        return Ok(create);
    }
    Err(Error::invalid("a view has one query; send other statements one by one"))
}

/// The query of a `CREATE`, without the semicolons and comments at its end, and its byte offset.
pub(crate) fn query_text(sql: &str) -> Result<(String, usize)> {
    let (mut tokens, mut depth) = (as_of::written(sql)?, 0);
    while tokens.pop_if(|(token, _)| matches!(token, Token::Whitespace(_) | Token::SemiColon)).is_some() {}
    let at = tokens.iter().position(|(token, _)| {
        depth += i32::from(*token == Token::LParen) - i32::from(*token == Token::RParen);
        depth == 0 && matches!(token, Token::Word(word) if word.keyword == Keyword::AS)
    });
    let at = at.ok_or_else(|| Error::invalid("CREATE VIEW needs AS and a query"))?;
    let query: String = tokens.drain(at + 1..).map(|(_, text)| text).collect();
    let head: usize = tokens.iter().map(|(_, text)| text.len()).sum();
    Ok((query.trim().to_owned(), head + query.len() - query.trim_start().len()))
}

/// The query of `CREATE RECURSIVE VIEW` as the `WITH RECURSIVE` that it is short for.
fn with_recursion(create: &ast::CreateView, sql: &str, query: String) -> Result<String> {
    let is_recursive = significant(sql).take_while(|token| !token.is("view")).any(|token| token.is("recursive"));
    let Some(name) = create.name.0.last().filter(|_| is_recursive) else { return Ok(query) };
    if create.columns.is_empty() {
        return Err(Error::invalid("a recursive view needs a list of its columns").with(Condition::Syntax));
    }
    let columns = Vec::from_iter(create.columns.iter().map(|column| column.name.to_string())).join(", ");
    Ok(format!("WITH RECURSIVE {name} ({columns}) AS ({query}) SELECT * FROM {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_query_is_kept_as_written() {
        for (sql, query) in [
            ("CREATE VIEW v AS FROM t VERSION AS OF 1;", "FROM table_at_version('t', 1) AS t"),
            ("CREATE VIEW v AS SELECT - -1 AS a", "SELECT - -1 AS a"),
            ("/* as */ create view \"as\" (ä)\nas(select 'é'''';') ; -- done", "(select 'é'''';')"),
            ("CREATE VIEW v AS\n  -- why\n  SELECT 1 -- one\n;", "-- why\n  SELECT 1"),
        ] {
            let (found, at) = query_text(sql).unwrap();
            assert_eq!((found.as_str(), sql.get(at..at + 4)), (query, query.get(..4)));
        }
    }
}

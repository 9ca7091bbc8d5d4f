//! `INSERT`: its rows with the defaults of the table, and what it does about conflicts.
use std::ops::ControlFlow;

use ancho_control::state::{ClusterState, Table, TableName};
use ancho_core::{
    alter::visible,
    dialect::{SqlDialect, folded},
    error::{Error, Result},
    walk::Walk,
};
use ancho_planner::{
    attempt::Attempt,
    catalog::{federation::writable, object_name, policies::WriteRules},
    refusal::PlanResult,
};
use ancho_sql::{logical::result_types, parse::parse_query};
use arrow::array::RecordBatch;
use datafusion::{
    datasource::provider_as_source,
    logical_expr::{
        LogicalPlanBuilder,
        sqlparser::{
            ast::{
                Expr as SqlExpr, FunctionArguments, Insert, ObjectName, OnConflictAction, OnInsert, Query, SetExpr,
                Spanned, SqliteOnConflict, Statement as Sql, TableObject, Value, Values, VisitorMut, With,
            },
            tokenizer::Span,
        },
    },
    sql::parser::Statement as DfStatement,
};

use super::{
    check_clauses,
    generated::{Overriding, check_value, not_null, refuses_null, without_nulls},
    quoted, returning,
    run::Write,
    target::Target,
    upsert::Upsert,
};
use crate::{
    statements::{
        constraints::{defaults, text},
        statement::with_tables,
        update::inserted,
    },
    write::{expressions::table_of, literal::BOUND},
};

/// Refuses the forms that are not supported.
pub(crate) fn check(insert: &Insert) -> Result<()> {
    let conflict_clauses =
        usize::from(insert.on.is_some()) + usize::from(insert.or.is_some()) + usize::from(insert.ignore);
    let whole = |is_given: bool| is_given.then_some(insert.insert_token.0.span);
    check_clauses(
        "INSERT",
        &[
            (insert.output.as_ref().map(Spanned::span), "OUTPUT; write RETURNING; this form"),
            (
                insert.on.as_ref().filter(|on| !matches!(on, OnInsert::OnConflict(_))).map(Spanned::span),
                "ON DUPLICATE KEY; write ON CONFLICT; this form",
            ),
            (whole(insert.replace_into), "as REPLACE INTO; write INSERT OR REPLACE; this form"),
            (
                whole(!matches!(insert.or, None | Some(SqliteOnConflict::Ignore | SqliteOnConflict::Replace))),
                "OR ABORT, FAIL or ROLLBACK",
            ),
            (
                whole(conflict_clauses + usize::from(insert.overwrite) > 1),
                "with more than one of OVERWRITE, OR and ON CONFLICT",
            ),
            (whole(insert.partitioned.is_some()), "PARTITION; rows find their partitions by their values; naming them"),
            (insert.assignments.first().map(Spanned::span), "SET; write (columns) VALUES (values); this form"),
        ],
    )
}

/// Defines the tables of a leading `WITH` in the subqueries of `ON CONFLICT` and `RETURNING`, which are planned apart
/// from the source.
pub(crate) fn define_in_clauses(insert: &mut Insert, with: &With) -> Result<()> {
    let mut visitor = Define { with, depth: 0 };
    if let Some(OnInsert::OnConflict(on)) = &mut insert.on
        && let OnConflictAction::DoUpdate(update) = &mut on.action
    {
        for assignment in &mut update.assignments {
            visitor.apply(&mut assignment.value)?;
        }
        visitor.apply(&mut update.selection)?;
    }
    visitor.apply(&mut insert.returning)
}

/// Puts a `WITH` before each outermost query.
struct Define<'a> {
    with: &'a With,
    depth: usize,
}

impl Define<'_> {
    fn apply(&mut self, node: &mut impl Walk) -> Result<()> {
        node.walk_mut(self).break_value().map_or(Ok(()), Err)
    }
}

impl VisitorMut for Define<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.depth += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.depth -= 1;
        if self.depth == 0 {
            match with_tables(self.with.clone(), Box::new(query.clone())) {
                Ok(defined) => *query = *defined,
                Err(error) => return ControlFlow::Break(error),
            }
        }
        ControlFlow::Continue(())
    }
}

/// Whether it says that stored rows are to be updated.
#[must_use]
pub fn updates_rows(insert: &Insert) -> bool {
    insert.or == Some(SqliteOnConflict::Replace)
        || matches!(&insert.on, Some(OnInsert::OnConflict(on)) if matches!(on.action, OnConflictAction::DoUpdate(_)))
}

/// The table of an `INSERT`.
pub(crate) fn table(statement: &DfStatement) -> Option<TableName> {
    let DfStatement::Statement(sql) = statement else { return None };
    let Sql::Insert(Insert { table: TableObject::TableName(name), .. }) = sql.as_ref() else { return None };
    object_name(name).ok()
}

/// What a repeated key means if policies restrict an upsert: its join has not found the row that the user may not update.
pub(crate) fn hidden_conflict(attempt: &Attempt, statement: &DfStatement, table: &Table) -> Result<Option<Error>> {
    let DfStatement::Statement(sql) = statement else { return Ok(None) };
    if !matches!(sql.as_ref(), Sql::Insert(insert) if updates_rows(insert))
        || WriteRules::of(attempt.session(), &table.name)?.is_none()
        // With a further key, the duplicate may be in that one.
        || table.constraints()?.unique().count() + usize::from(!table.primary_key.is_empty()) > 1
    {
        return Ok(None);
    }
    let text = format!("new row violates row-level security policy (USING expression) for table \"{}\"", table.name);
    Ok(Some(Error::permission_denied(text)))
}

/// What an `INSERT` writes. If it `runs`, planning may already compute its list of values.
pub(crate) async fn plan(
    attempt: &Attempt,
    state: &ClusterState,
    statement: &DfStatement,
    parameters: Option<&RecordBatch>,
    runs: bool,
) -> PlanResult<Write> {
    Box::pin(plan_apart(attempt, state, statement, parameters)).await?.into_write(attempt, parameters, runs).await
}

/// An `INSERT` whose conflict clause is not planned yet.
#[derive(Debug)]
pub(crate) struct Apart {
    /// What it writes without that clause.
    pub(crate) plain: Write,
    upsert: Option<Upsert>,
    alias: String,
    named: Vec<String>,
}

impl Apart {
    async fn into_write(self, attempt: &Attempt, parameters: Option<&RecordBatch>, runs: bool) -> PlanResult<Write> {
        let Self { plain, upsert, alias, named } = self;
        match upsert {
            Some(upsert) => Box::pin(upsert.plan(attempt, plain, (&alias, &named), parameters, runs)).await,
            None => Ok(plain),
        }
    }

    /// How many of the first `rows` have the same effect in one statement as in one each.
    pub(crate) fn independent_rows(&self, attempt: &Attempt, rows: &RecordBatch) -> Result<usize> {
        let Some(upsert) = &self.upsert else { return Ok(rows.num_rows()) };
        upsert.independent_rows(attempt, &self.plain.table, rows)
    }

    /// What it writes with `rows`, which have the table's columns, in the place of its own.
    pub(crate) async fn with_rows(mut self, attempt: &Attempt, rows: RecordBatch) -> PlanResult<Write> {
        self.plain.rows = LogicalPlanBuilder::scan(BOUND, provider_as_source(table_of(rows)?), None)?.build()?;
        self.into_write(attempt, None, true).await
    }
}

/// The text of an `INSERT … VALUES` that adds the rows as they are listed.
#[derive(Debug, Clone, Copy)]
pub(crate) struct List {
    pub(crate) rows: usize,
    pub(crate) handles_conflicts: bool,
    /// No value is computed from others.
    pub(crate) is_simple: bool,
}

impl List {
    pub(crate) fn of(statement: &DfStatement) -> Option<Self> {
        let DfStatement::Statement(sql) = statement else { return None };
        let Sql::Insert(insert) = sql.as_ref() else { return None };
        let SetExpr::Values(values) = insert.source.as_ref()?.body.as_ref() else { return None };
        (!insert.overwrite && insert.returning.is_none() && !values.rows.is_empty()).then(|| Self {
            rows: values.rows.len(),
            handles_conflicts: insert.on.is_some() || insert.or.is_some() || insert.ignore,
            is_simple: values.rows.iter().flat_map(|row| &row.content).all(is_simple),
        })
    }
}

fn is_simple(value: &SqlExpr) -> bool {
    match value {
        SqlExpr::Value(_) | SqlExpr::TypedString(_) | SqlExpr::Identifier(_) => true,
        SqlExpr::Cast { expr, .. } | SqlExpr::UnaryOp { expr, .. } => is_simple(expr),
        SqlExpr::Function(call) => match &call.args {
            FunctionArguments::None => true,
            FunctionArguments::List(list) => list.args.is_empty(),
            FunctionArguments::Subquery(_) => false,
        },
        _ => false,
    }
}

/// Plans the rows of an `INSERT`.
pub(crate) async fn plan_apart(
    attempt: &Attempt,
    state: &ClusterState,
    written: &DfStatement,
    parameters: Option<&RecordBatch>,
) -> PlanResult<Apart> {
    let mut statement = written.clone();
    let misparsed = || Error::internal("an INSERT was parsed as something else");
    let DfStatement::Statement(sql) = &mut statement else { return Err(misparsed().into()) };
    let Sql::Insert(insert) = sql.as_mut() else { return Err(misparsed().into()) };
    let (upsert, items, alias) = (Upsert::take(insert), insert.returning.take(), insert.table_alias.take());
    let overriding = Overriding::take(&mut insert.columns);
    let is_query = insert.source.as_mut().is_some_and(|source| list_of(&mut source.body).is_none());
    if let TableObject::TableName(name) = &insert.table
        && let Some(table) = object_name(name).ok().and_then(|name| state.table(&name))
        && table.generates()
    {
        refuse_listed_nulls(insert, table, overriding, parameters)?;
    }
    let defaulted = resolve_defaults(insert, state)?;
    let listed = insert.columns.clone();

    let (table, mut rows, kind) = inserted(state, attempt.logical(statement, parameters).await?)?;
    rows = ancho_sql::dialect::assign_inserted(SqlDialect::of(attempt.session().config()), rows)?;
    let (mut given, generation) = (given_columns(&table, &listed), table.generation()?);
    // The plan lacks the last columns if the source does.
    let width = rows.schema().fields().len();
    let has_names = !listed.is_empty() || width < given.len();
    given.truncate(width);
    let named = if has_names { given.clone() } else { Vec::new() };
    for (position, column) in given.iter().enumerate().filter(|(position, _)| !defaulted.contains(position)) {
        check_value(&generation, column, Some(overriding)).map_err(|error| error.at(given_value(written, position)))?;
    }
    if is_query {
        let unchecked = given.iter().filter(|column| refuses_null(&generation, column, Some(overriding)));
        rows = without_nulls(&table, rows, &Vec::from_iter(unchecked.cloned()))?;
    }
    given.retain(|column| !overriding.ignores(&generation, column));
    if given.len() < table.schema.0.fields().len() {
        rows = Box::pin(defaults::complete(attempt.session(), &table, rows, &given)).await?;
    }
    let rows = result_types::resolve(rows, attempt.session())?;
    let alias = alias.map_or_else(|| table.name.table.clone(), |alias| folded(&alias.alias));
    let returning = items.map(|items| returning::query(&Target::aliased(&table, &alias), items)).transpose()?;
    Ok(Apart {
        plain: Write { table, rows, kind, first_of: Vec::new(), returning, named: named.clone() },
        upsert,
        alias,
        named,
    })
}

/// The first value other than `DEFAULT` at this position of the rows of an `INSERT`, or else their query.
fn given_value(statement: &DfStatement, position: usize) -> Span {
    let DfStatement::Statement(sql) = statement else { return Span::empty() };
    let Sql::Insert(Insert { source: Some(source), .. }) = sql.as_ref() else { return Span::empty() };
    let SetExpr::Values(list) = source.body.as_ref() else { return source.span() };
    let mut values = list.rows.iter().filter_map(|row| row.content.get(position));
    values.find(|value| !defaults::is_keyword(value)).map_or(Span::empty(), Spanned::span)
}

fn column_name(name: &ObjectName) -> Option<String> {
    name.0.last().and_then(|part| part.as_ident()).map(folded)
}

/// The columns for which an `INSERT` with this list has values.
fn given_columns(table: &Table, listed: &[ObjectName]) -> Vec<String> {
    match listed {
        [] => visible(&table.schema.0).fields().iter().map(|field| field.name().clone()).collect(),
        _ => listed.iter().filter_map(column_name).collect(),
    }
}

/// As [`without_nulls`], but value by value: in a list, `DEFAULT` may stand in the same column, and becomes NULL.
fn refuse_listed_nulls(
    insert: &mut Insert,
    table: &Table,
    overriding: Overriding,
    parameters: Option<&RecordBatch>,
) -> Result<()> {
    let (given, generation) = (given_columns(table, &insert.columns), table.generation()?);
    let Some(values) = insert.source.as_mut().and_then(|source| list_of(&mut source.body)) else { return Ok(()) };
    // Otherwise parameters stay bare, so that they get the column's type and the statement a template.
    let binds_null = parameters.is_some_and(|bound| bound.columns().iter().any(|values| values.is_nullable()));
    for (position, column) in
        given.iter().enumerate().filter(|(_, column)| refuses_null(&generation, column, Some(overriding)))
    {
        let field = table.schema.0.field_with_name(column)?;
        for value in values.rows.iter_mut().filter_map(|row| row.content.get_mut(position)) {
            if binds_null || !matches!(&*value, SqlExpr::Value(bare) if matches!(bare.value, Value::Placeholder(_))) {
                *value = not_null(field, value)?;
            }
        }
    }
    Ok(())
}

fn list_of(mut body: &mut SetExpr) -> Option<&mut Values> {
    loop {
        match body {
            SetExpr::Query(inner) => body = inner.body.as_mut(),
            SetExpr::Values(values) => return Some(values),
            _ => return None,
        }
    }
}

/// Replaces `DEFAULT VALUES` and the keyword `DEFAULT` in a list of values. Returns the positions that had nothing else.
fn resolve_defaults(insert: &mut Insert, state: &ClusterState) -> Result<Vec<usize>> {
    let TableObject::TableName(name) = &insert.table else { return Ok(Vec::new()) };
    if insert.source.is_none() {
        // The other columns are left out, and so get their defaults too.
        let table = writable(state, &object_name(name)?)?;
        insert.columns = vec![ObjectName::from(vec![quoted(table.schema.0.field(0).name())])];
        insert.source = Some(parse_query("VALUES (DEFAULT)")?);
    }
    let Some(values) = insert.source.as_mut().and_then(|source| list_of(&mut source.body)) else {
        return Ok(Vec::new());
    };
    if !values.rows.iter().flat_map(|row| &row.content).any(defaults::is_keyword) {
        return Ok(Vec::new());
    }
    let table = writable(state, &object_name(name)?)?;
    defaults::check_known(&table)?;
    let defaults = listed_defaults(&table, &insert.columns)?;
    let mut defaulted = Vec::from_iter(0..defaults.len());
    for row in &mut values.rows {
        defaulted.retain(|position| row.content.get(*position).is_some_and(defaults::is_keyword));
        for (position, value) in row.content.iter_mut().enumerate().filter(|(_, value)| defaults::is_keyword(value)) {
            *value = defaults.get(position).cloned().unwrap_or_else(|| SqlExpr::value(Value::Null));
        }
    }
    Ok(defaulted)
}

/// The default for each position of a row of values.
fn listed_defaults(table: &Table, columns: &[ObjectName]) -> Result<Vec<SqlExpr>> {
    let declared = table.constraints()?.defaults;
    let default = |name: String| match declared.get(&name) {
        Some(sql) => text::parse(&defaults::for_keyword(table.schema.0.field_with_name(&name)?, sql)),
        None => Ok(SqlExpr::value(Value::Null)),
    };
    given_columns(table, columns).into_iter().map(default).collect()
}

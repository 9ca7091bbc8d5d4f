//! `DELETE`, `UPDATE`, `TRUNCATE` and `MERGE`: statements that say which rows change and how.
//!
//! Each becomes a query over the target and whatever else it reads, whose rows name the stored rows that go and hold the
//! rows that take their place. So conditions, subqueries and joins mean what they mean in a query; and the write reads
//! the same commits in all that it reads.
pub(crate) mod ctid;
mod generated;
pub mod insert;
mod merge;
mod merge_keys;
mod merge_scope;
mod mistakes;
mod narrow;
mod returning;
pub(crate) mod run;
mod same_row;
mod splices;
mod target;
pub(crate) mod template;
mod upsert;
pub(crate) mod with;
mod written;

use std::{fmt::Display, sync::Arc};

use ancho_control::state::{ClusterState, Table, TableName};
use ancho_core::{
    dialect::{folded, quoted},
    error::{Condition, Error, Result},
    row_ids,
    sql_text::quoted_identifier,
    tree::Tree,
};
use ancho_exec::plan::changes::{NEW_COLUMN, WriteForm};
use ancho_planner::{
    attempt::Attempt,
    catalog::{CATALOG, object_name, policies::WriteRules, rows_schema},
    distribute::topology::Topology,
};
use ancho_sql::parse::parse_query;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    logical_expr::{
        Expr, LogicalPlan, Projection,
        sqlparser::{
            ast::{
                Assignment, AssignmentTarget, CascadeOption, Delete, Distinct, Expr as SqlExpr, FromTable, Merge,
                ObjectName, OutputClause, Query, Select, SelectItem, SetExpr, Spanned, Statement as Sql,
                TableWithJoins, Truncate, TruncateIdentityOption, Update, UpdateTableFromKind, Value, With,
            },
            tokenizer::{Span, Token},
        },
    },
};

use self::target::Target;
use super::{
    constraints::{defaults, key_actions::needed_on_delete},
    statement::{Statement, with_tables},
};

/// A statement that changes rows.
#[derive(Debug, Clone)]
pub struct Change {
    form: Form,
    /// Tables that a leading `WITH` defines.
    with: Option<With>,
}

#[derive(Debug, Clone)]
enum Form {
    /// `DELETE FROM t [USING …] [WHERE …]`
    Delete(Box<Delete>),
    /// `UPDATE t SET … [FROM …] [WHERE …]`
    Update(Box<Update>),
    /// `MERGE INTO t USING … ON … WHEN …`
    Merge(Box<Merge>),
    /// `TRUNCATE TABLE t, …`, with at least one table.
    Truncate { tables: Vec<ObjectName>, restarts_identity: bool, cascades: bool },
}

/// What is to be done to the target.
#[derive(Debug)]
pub enum Planned {
    /// All rows go.
    Clear,
    /// The changes are the rows of this query, which has the columns of the form.
    Changes(WriteForm, Box<Query>),
}

impl Change {
    /// If it is one. `with` is what stands before it.
    ///
    /// # Errors
    /// `Unsupported`, naming the clause that is not offered.
    pub fn of(statement: &Sql, with: Option<With>) -> Result<Option<Self>> {
        let form = match statement {
            Sql::Delete(delete) => {
                check_delete(delete)?;
                Form::Delete(Box::new(delete.clone()))
            }
            Sql::Update(update) => {
                check_update(update)?;
                Form::Update(Box::new(update.clone()))
            }
            Sql::Merge(merge) => {
                merge::check(merge)?;
                Form::Merge(Box::new(merge.clone()))
            }
            Sql::Truncate(truncate) => truncation(truncate)?,
            _ => return Ok(None),
        };
        Ok(Some(Self { form, with }))
    }

    /// One `TRUNCATE` for each table, if it has several or says `CASCADE`.
    pub(crate) fn truncations(&self) -> Option<Vec<Self>> {
        let Form::Truncate { ref tables, restarts_identity, cascades } = self.form else { return None };
        let one = |name: &ObjectName| Form::Truncate { tables: vec![name.clone()], restarts_identity, cascades: false };
        (cascades || tables.len() > 1).then(|| tables.iter().map(|name| Self { form: one(name), with: None }).collect())
    }

    pub(crate) fn is_truncate(&self) -> bool {
        matches!(self.form, Form::Truncate { .. })
    }

    pub(crate) fn cascades(&self) -> bool {
        matches!(self.form, Form::Truncate { cascades: true, .. })
    }

    /// Whether it is a `DELETE` that policies keep from some rows.
    fn spares_hidden(&self, attempt: &Attempt, table: &Table) -> Result<bool> {
        Ok(matches!(self.form, Form::Delete(_)) && WriteRules::of(attempt.session(), &table.name)?.is_some())
    }

    /// As [`Self::plan`], for the user of an attempt.
    pub(crate) fn plan_in(&self, attempt: &Attempt, table: &Table) -> Result<Planned> {
        let is_restricted =
            matches!(self.form, Form::Merge(_)) && WriteRules::of(attempt.session(), &table.name)?.is_some();
        let state = state_of(attempt)?;
        let is_referenced = state.links_to(table.id).any(|link| link.child.id != table.id);
        match self.planned(table, is_restricted, &needed_on_delete(&state, table.id))? {
            Planned::Clear if is_referenced || self.spares_hidden(attempt, table)? => {
                Ok(Planned::Changes(WriteForm::Deletes, every_row(table)?))
            }
            planned => Ok(planned),
        }
    }

    /// Whether it is `TRUNCATE … RESTART IDENTITY`.
    pub(crate) fn restarts_identity(&self) -> bool {
        matches!(self.form, Form::Truncate { restarts_identity: true, .. })
    }

    /// The table whose rows change.
    ///
    /// # Errors
    /// It is not named like a table.
    pub fn table(&self) -> Result<TableName> {
        match &self.form {
            Form::Truncate { tables, .. } => object_name(&tables[0]),
            Form::Delete(delete) => Target::name(&delete_target(delete)?.relation),
            Form::Update(update) => Target::name(&update.table.relation),
            Form::Merge(merge) => Target::name(&merge.table),
        }
    }

    /// What it does to the table as it is now.
    ///
    /// # Errors
    /// `Invalid` for columns that do not exist or are set twice; `Unsupported`, naming the clause.
    pub fn plan(&self, table: &Table) -> Result<Planned> {
        self.planned(table, false, &[])
    }

    /// A `DELETE` gives the values of the `needed` columns with each row.
    fn planned(&self, table: &Table, has_policies: bool, needed: &[String]) -> Result<Planned> {
        let planned = match &self.form {
            Form::Truncate { .. } => Planned::Clear,
            Form::Delete(delete) => planned_delete(delete, table, needed)?,
            Form::Update(update) => planned_update(update, table)?,
            Form::Merge(merge) => Planned::Changes(WriteForm::Changes, merge::query(merge, table, has_policies)?),
        };
        let planned = match planned {
            Planned::Clear if table.writes().go_by_row() => every_row_deleted(table)?,
            planned => planned,
        };
        let Planned::Changes(form, mut query) = planned else { return Ok(planned) };
        if let Some(with) = &self.with {
            query = with_tables(with.clone(), query)?;
        }
        if matches!(self.form, Form::Delete(_) | Form::Update(_)) {
            same_row::compare_keys(&mut query, table)?;
        }
        Ok(Planned::Changes(form, query))
    }

    /// The query of its `RETURNING` clause, if it has one.
    pub(crate) fn returning(&self, table: &Table) -> Result<Option<Box<Query>>> {
        let (relation, items) = match &self.form {
            Form::Delete(delete) => (&delete_target(delete)?.relation, delete.returning.as_ref()),
            Form::Update(update) => (&update.table.relation, update.returning.as_ref()),
            Form::Merge(merge) => match &merge.output {
                Some(OutputClause::Returning { select_items, .. }) => (&merge.table, Some(select_items)),
                _ => return Ok(None),
            },
            Form::Truncate { .. } => return Ok(None),
        };
        let Some(items) = items else { return Ok(None) };
        let query = returning::query(&Target::of(relation, table)?, items.clone())?;
        match &self.with {
            Some(with) => with_tables(with.clone(), query).map(Some),
            None => Ok(Some(query)),
        }
    }
}

/// The state that an attempt plans on.
fn state_of(attempt: &Attempt) -> Result<Arc<ClusterState>> {
    let topology = attempt.session().config().get_extension::<Topology>();
    Ok(Arc::clone(&topology.ok_or_else(|| Error::internal("a write is planned outside a query"))?.state))
}

/// The update that gives a new column its default.
pub(crate) fn backfill(table: &Table, column: &str) -> Result<Change> {
    let [schema, name, column] = [table.name.schema.as_str(), table.name.table.as_str(), column].map(quoted_identifier);
    match Statement::parse(&format!("UPDATE {schema}.{name} SET {column} = DEFAULT WHERE {column} IS NULL"))? {
        Statement::Change(change) => Ok(change),
        _ => Err(Error::internal("an UPDATE was parsed as something else")),
    }
}

/// The names of all rows of a table as a query: what empties it row by row.
///
/// # Errors
/// Only faults of this module.
pub fn every_row(table: &Table) -> Result<Box<Query>> {
    let names: Vec<String> = row_ids::fields().iter().map(|field| quoted_identifier(field.name())).collect();
    let schema = rows_schema(&table.name);
    let relation = [CATALOG, &schema, &table.name.table].map(quoted_identifier).join(".");
    parse_query(&format!("SELECT {} FROM {relation}", names.join(", ")))
}

/// The deletes of all rows, with their columns.
fn every_row_deleted(table: &Table) -> Result<Planned> {
    let target = Target::aliased(table, &table.name.table);
    let mut query = target.query()?;
    select_of(&mut query)?.projection = changed_rows(&target, table, Vec::new(), false);
    Ok(Planned::Changes(WriteForm::Changes, query))
}

fn unsupported(statement: &str, clause: &str) -> Error {
    Error::unsupported(format!("{statement} … {clause} is not offered"))
}

/// Refuses the first clause that is given, which is one with a span.
pub(super) fn check_clauses(statement: &str, clauses: &[(Option<Span>, &str)]) -> Result<()> {
    clauses
        .iter()
        .try_for_each(|(given, clause)| given.map_or(Ok(()), |span| Err(unsupported(statement, clause).at(span))))
}

fn check_delete(delete: &Delete) -> Result<()> {
    check_clauses(
        "DELETE",
        &[
            (delete.tables.first().map(Spanned::span), "of several tables"),
            (delete.output.as_ref().map(Spanned::span), "OUTPUT; write RETURNING; this form"),
            (delete.order_by.first().map(Spanned::span), "ORDER BY"),
            (delete.limit.as_ref().map(Spanned::span), "LIMIT"),
        ],
    )
}

fn check_update(update: &Update) -> Result<()> {
    check_clauses(
        "UPDATE",
        &[
            (update.or.is_some().then_some(update.update_token.0.span), "OR"),
            (update.output.as_ref().map(Spanned::span), "OUTPUT; write RETURNING; this form"),
            (update.order_by.first().map(Spanned::span), "ORDER BY"),
            (update.limit.as_ref().map(Spanned::span), "LIMIT"),
            (update.table.joins.first().map(Spanned::span), "of a join"),
        ],
    )
}

fn truncation(truncate: &Truncate) -> Result<Form> {
    let whole = truncate.span();
    check_clauses(
        "TRUNCATE",
        &[
            (truncate.partitions.is_some().then_some(whole), "PARTITION"),
            (truncate.on_cluster.as_ref().map(|name| name.span), "ON CLUSTER"),
            (truncate.if_exists.then_some(whole), "IF EXISTS"),
            (truncate.table_names.is_empty().then_some(whole), "of no table"),
        ],
    )?;
    Ok(Form::Truncate {
        tables: truncate.table_names.iter().map(|table| table.name.clone()).collect(),
        restarts_identity: matches!(truncate.identity, Some(TruncateIdentityOption::Restart)),
        cascades: truncate.cascade == Some(CascadeOption::Cascade),
    })
}

fn delete_target(delete: &Delete) -> Result<&TableWithJoins> {
    let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
    match from.as_slice() {
        [only] if only.joins.is_empty() => Ok(only),
        _ => {
            Err(unsupported("DELETE", "of several tables; name one, and the others behind USING")
                .at(delete.from.span()))
        }
    }
}

fn planned_delete(delete: &Delete, table: &Table, needed: &[String]) -> Result<Planned> {
    if delete.selection.is_none() && delete.using.is_none() && delete.returning.is_none() && needed.is_empty() {
        return Ok(Planned::Clear);
    }
    let target = Target::of(&delete_target(delete)?.relation, table)?;
    let mut query = target.query()?;
    let select = select_of(&mut query)?;
    // The rows that are returned, or deleted in a source, are read with their columns.
    let (form, projection) = match delete.returning.is_some() || table.writes().reach_source() {
        true => (WriteForm::Changes, changed_rows(&target, table, Vec::new(), false)),
        false if needed.is_empty() => (WriteForm::Deletes, target.row_names()),
        false => {
            let unread = |name: &String| (!needed.contains(name)).then(|| SqlExpr::value(Value::Null));
            let values = table.schema.0.fields().iter().map(|field| unread(field.name())).collect();
            (WriteForm::Changes, changed_rows(&target, table, values, false))
        }
    };
    select.projection = projection;
    select.selection = delete.selection.clone();
    if let Some(using) = &delete.using {
        // A row with several partners goes once.
        select.distinct = Some(Distinct::Distinct);
        select.from.extend(using.iter().cloned());
    }
    target.unqualify(&mut query);
    Ok(Planned::Changes(form, query))
}

fn planned_update(update: &Update, table: &Table) -> Result<Planned> {
    let target = Target::of(&update.table.relation, table)?;
    let values = assigned(&update.assignments, table)?;
    let mut query = target.query()?;
    let select = select_of(&mut query)?;
    select.projection = changed_rows(&target, table, values, true);
    select.selection = update.selection.clone();
    forbid_aggregates(select, "UPDATE");
    if let Some(UpdateTableFromKind::BeforeSet(from) | UpdateTableFromKind::AfterSet(from)) = &update.from {
        select.from.extend(from.iter().cloned());
    }
    target.unqualify(&mut query);
    Ok(Planned::Changes(WriteForm::Changes, query))
}

/// The select list of a change of stored rows. Columns without a value stay as they are.
fn changed_rows(target: &Target<'_>, table: &Table, mut values: Vec<Option<SqlExpr>>, adds: bool) -> Vec<SelectItem> {
    (0..table.schema.0.fields().len())
        .map(|index| SelectItem::ExprWithAlias {
            expr: values.get_mut(index).and_then(Option::take).unwrap_or_else(|| target.column(index)),
            alias: quoted(table.schema.0.field(index).name()),
        })
        .chain(target.row_names())
        .chain([SelectItem::ExprWithAlias { expr: SqlExpr::value(Value::Boolean(adds)), alias: quoted(NEW_COLUMN) }])
        .collect()
}

fn select_of(query: &mut Query) -> Result<&mut Select> {
    match query.body.as_mut() {
        SetExpr::Select(select) => Ok(select),
        _ => Err(Error::internal("the query of a change is not a SELECT")),
    }
}

/// The binder refuses aggregates in a select whose keyword is `UPDATE` or `MERGE`. No client can write such a select.
fn forbid_aggregates(select: &mut Select, keyword: &str) {
    select.select_token.0.token = Token::make_keyword(keyword);
}

/// The new value of each column, where there is one.
fn assigned(assignments: &[Assignment], table: &Table) -> Result<Vec<Option<SqlExpr>>> {
    let mut values = vec![None; table.schema.0.fields().len()];
    for Assignment { target, value } in assignments {
        match target {
            AssignmentTarget::ColumnName(name) => assign(&mut values, name, value, table)?,
            AssignmentTarget::Tuple(names) => match value {
                SqlExpr::Tuple(items) if items.len() == names.len() => {
                    names.iter().zip(items).try_for_each(|(name, value)| assign(&mut values, name, value, table))?;
                }
                SqlExpr::Subquery(query) => {
                    let items = ancho_sql::ast::array_subqueries::row(query, names.len())?;
                    names.iter().zip(&items).try_for_each(|(name, value)| assign(&mut values, name, value, table))?;
                }
                _ => {
                    let text = "SET (…) = … needs as many values in parentheses as columns";
                    return Err(Error::unsupported(text).at(value.span()));
                }
            },
        }
    }
    Ok(values)
}

fn assign(values: &mut [Option<SqlExpr>], name: &ObjectName, value: &SqlExpr, table: &Table) -> Result<()> {
    let index = column_index(name, table)?;
    if table.primary_key.contains(table.schema.0.field(index).name()) && table.writes().reach_source() {
        return Err(Error::unsupported(format!(
            "setting key column {name} is not supported for dataset {}, which writes to its source; use DELETE and INSERT",
            table.name
        )).at(name.span()));
    }
    let value = generated::checked(&table.generation()?, table.schema.0.field(index), value, None)?;
    let value = if defaults::is_keyword(&value) { defaults::of_column(table, index)? } else { value };
    match values[index].replace(value) {
        None => Ok(()),
        Some(_) => {
            let text = format!("column {} is set twice", table.schema.0.field(index).name());
            Err(Error::invalid(text).with(Condition::Syntax).at(name.span()))
        }
    }
}

/// The column of the table that a name means; what stands before its last part must be the table.
fn column_index(name: &ObjectName, table: &Table) -> Result<usize> {
    let last = name.0.last().and_then(|part| part.as_ident()).map(folded);
    let index = last.as_deref().and_then(|name| table.schema.0.index_of(name).ok());
    index.ok_or_else(|| no_column(table, name, name.span()))
}

/// An empty span gives no position.
fn no_column(table: &Table, name: impl Display, span: Span) -> Error {
    Error::invalid(format!("table {} has no column {name}", table.name)).with(Condition::UnknownColumn).at(span)
}

/// Gives parameters that stand alone in place of a column's value the column's type.
///
/// # Errors
/// Only what rewriting a plan can raise.
pub fn with_typed_parameters(plan: LogicalPlan, table: &Table) -> Result<LogicalPlan> {
    let LogicalPlan::Projection(projection) = plan else { return Ok(plan) };
    let fields = table.schema.0.fields();
    let typed = projection
        .expr
        .into_iter()
        .enumerate()
        .map(|(index, expr)| {
            let Some(field) = fields.get(index) else { return Ok(expr) };
            expr.transform_down(|e| match e {
                Expr::Placeholder(mut placeholder) if placeholder.field.is_none() => {
                    placeholder.field = Some(Arc::clone(field));
                    Ok(Transformed::yes(Expr::Placeholder(placeholder)))
                }
                Expr::Alias(_) => Ok(Transformed::no(e)),
                // Inside of an expression its operator decides.
                other => Ok(Transformed::new(other, false, TreeNodeRecursion::Stop)),
            })
            .data()
        })
        .collect::<datafusion::error::Result<Vec<Expr>>>()?;
    Ok(LogicalPlan::Projection(Projection::try_new(typed, projection.input)?))
}

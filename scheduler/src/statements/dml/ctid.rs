//! `SELECT ctid FROM t`, and then `UPDATE` or `DELETE … WHERE ctid = $1` in the same transaction, as `postgres_fdw` writes.
//!
//! The query passes each row's primary key to a function that keeps it in the transaction. The change compares that key.
use std::sync::Arc;

use ancho_control::state::{ClusterState, Table, lookup::existing};
use ancho_core::{
    error::{Condition, Error, Result},
    sql_text::{Text, quoted_identifier},
};
use ancho_frontend::caller::Caller;
use ancho_planner::{
    catalog::{effects::Declaration, keys::unique_key, object_name},
    distribute::topology::Topology,
};
use ancho_semantics::functions::vectorized::views::compact_batch;
use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch, StringArray},
    compute::cast,
    datatypes::DataType,
};
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::ast::{
        BinaryOperator, Expr, Ident, SelectItem, SetExpr, Spanned, Statement as Sql, TableFactor, TableWithJoins, Value,
    },
    sql::parser::Statement as DfStatement,
};
use futures::FutureExt;

use super::{Change, Form, folded, same_row::CTID, select_of};
use crate::{
    context::StatementContext,
    statements::effects::{Call, Effect},
    write::transaction::{Ctid, Revision},
};

const ISSUE: &str = "ancho_ctid";
const MAX_KEY_COLUMNS: usize = 8;
const ANY: DataType = DataType::Null;

/// It takes a revision and the columns of a key.
pub(crate) static EFFECTS: &[Effect] = &[Effect {
    declaration: Declaration {
        name: ISSUE,
        forms: &[&[ANY; 2], &[ANY; 3], &[ANY; 4], &[ANY; 5], &[ANY; 6], &[ANY; 7], &[ANY; 8], &[ANY; 9]],
        returns: DataType::Utf8,
    },
    run: |call| Box::pin(std::future::ready(issue(&call))),
}];

fn needs_transaction() -> Error {
    Error::unsupported("ctid is not supported outside a transaction, since it means a row only within one")
}

fn key_of(table: &Table) -> Result<Vec<String>> {
    unique_key(table).filter(|key| key.len() <= MAX_KEY_COLUMNS).ok_or_else(|| {
        Error::unsupported(format!(
            "ctid is not supported for table {}: it needs an enforced primary key of at most {MAX_KEY_COLUMNS} columns",
            table.name
        ))
    })
}

fn first_string(values: &ArrayRef) -> Result<Option<String>> {
    Ok(cast(values, &DataType::Utf8)?.as_string::<i32>().iter().next().flatten().map(str::to_owned))
}

fn batch(columns: &[ArrayRef]) -> Result<RecordBatch> {
    let named = columns.iter().enumerate().map(|(at, column)| (format!("${}", at + 1), Arc::clone(column)));
    Ok(RecordBatch::try_from_iter(named)?)
}

fn issue(call: &Call) -> Result<ArrayRef> {
    let transaction = call.statement.transaction().ok_or_else(needs_transaction)?;
    let revision = first_string(&call.arguments[0])?.and_then(|text| text.parse().ok()).map(Revision);
    let revision = revision.ok_or_else(|| Error::invalid(format!("{ISSUE} is only for the planner")))?;
    let keys = &call.arguments[1..];
    let ctids = transaction.ctids.lock().issue(revision, compact_batch(&batch(keys)?)?)?;
    // An outer join that found no row has no key.
    let texts = ctids.iter().enumerate().map(|(row, ctid)| keys[0].is_valid(row).then(|| ctid.to_string()));
    Ok(Arc::new(texts.collect::<StringArray>()))
}

/// If the expression is `ctid` or `t.ctid`, its qualifiers.
fn qualifiers(expr: &Expr) -> Option<&[Ident]> {
    let parts = match expr {
        Expr::Nested(inner) => return qualifiers(inner),
        Expr::Identifier(name) => std::slice::from_ref(name),
        Expr::CompoundIdentifier(parts) if parts.len() == 2 => parts.as_slice(),
        _ => return None,
    };
    let (name, before) = parts.split_last()?;
    (name.value.eq_ignore_ascii_case(CTID) && folded(name) == CTID).then_some(before)
}

fn factors<'a>(item: &'a TableWithJoins, all: &mut Vec<&'a TableFactor>) {
    for factor in item.joins.iter().map(|join| &join.relation).chain([&item.relation]) {
        match factor {
            TableFactor::NestedJoin { table_with_joins, alias: None } => factors(table_with_joins, all),
            other => all.push(other),
        }
    }
}

/// The table whose current rows a factor reads, and what the query calls it. `None` if it has a column `ctid`.
fn table_of<'a>(factor: &TableFactor, state: &'a ClusterState) -> Option<(&'a Arc<Table>, String)> {
    let TableFactor::Table { name, alias, args: None, version: None, .. } = factor else { return None };
    let table = state.table(&object_name(name).ok()?).filter(|table| table.schema.0.index_of(CTID).is_err())?;
    match alias {
        Some(alias) => alias.columns.is_empty().then(|| (table, folded(&alias.name))),
        None => Some((table, table.name.table.clone())),
    }
}

/// Replaces each `ctid` that is an item of the outermost select list. The binder refuses any other.
pub(crate) fn selected(mut statement: DfStatement, session: &SessionState) -> Result<DfStatement> {
    if let DfStatement::Statement(sql) = &mut statement
        && let Sql::Query(query) = sql.as_mut()
        && query.with.is_none()
        && let SetExpr::Select(select) = query.body.as_mut()
        && select.distinct.is_none()
    {
        let select = &mut **select;
        for item in &mut select.projection {
            let (expr, alias) = match &*item {
                SelectItem::UnnamedExpr(expr) => (expr, None),
                SelectItem::ExprWithAlias { expr, alias } => (expr, Some(alias)),
                _ => continue,
            };
            if let Some(before) = qualifiers(expr)
                && let Some(call) = call_for(before, &select.from, session).map_err(|error| error.at(expr.span()))?
            {
                let alias = alias.cloned().unwrap_or_else(|| Ident::new(CTID));
                *item = SelectItem::ExprWithAlias { expr: call, alias };
            }
        }
    }
    Ok(statement)
}

fn call_for(qualifiers: &[Ident], from: &[TableWithJoins], session: &SessionState) -> Result<Option<Expr>> {
    let (Some(topology), mut all) = (session.config().get_extension::<Topology>(), Vec::new()) else { return Ok(None) };
    from.iter().for_each(|item| factors(item, &mut all));
    let mut tables = all.iter().filter_map(|factor| table_of(factor, &topology.state));
    let found = match qualifiers.first() {
        Some(qualifier) => tables.find(|(_, name)| *name == folded(qualifier)),
        None => tables.next().filter(|_| all.len() == 1),
    };
    let Some((table, name)) = found else { return Ok(None) };
    let columns =
        key_of(table)?.into_iter().map(|column| format!("{}.{}", quoted_identifier(&name), quoted_identifier(&column)));
    let revision = Revision::of(table, &topology.staged).0;
    parsed(&format!("{ISSUE}('{revision}', {})", Vec::from_iter(columns).join(", "))).map(Some)
}

fn parsed(sql: &str) -> Result<Expr> {
    let mut query = ancho_sql::parse::parse_query(&format!("SELECT 1 WHERE {sql}"))?;
    select_of(&mut query)?.selection.take().ok_or_else(|| Error::internal("a query has lost its condition"))
}

/// The literal or parameter of `ctid = value`.
fn compared(condition: &Expr) -> Option<(&[Ident], &Value)> {
    match condition {
        Expr::Nested(inner) => compared(inner),
        Expr::BinaryOp { left, op: BinaryOperator::Eq, right } => {
            let value = match &**right {
                Expr::Cast { expr, .. } => &**expr,
                other => other,
            };
            if let Expr::Value(value) = value { Some((qualifiers(left)?, &value.value)) } else { None }
        }
        _ => None,
    }
}

impl Change {
    /// The value, if it reads no other table and its whole condition is `ctid = value`.
    pub(crate) fn ctid(&self) -> Option<&Value> {
        let (relation, condition) = match &self.form {
            Form::Update(update) if update.from.is_none() => (&update.table.relation, update.selection.as_ref()?),
            Form::Delete(delete) if delete.using.is_none() => {
                let condition = delete.selection.as_ref()?;
                (&super::delete_target(delete).ok()?.relation, condition)
            }
            _ => return None,
        };
        let (qualifiers, value) = compared(condition)?;
        let name = match relation {
            TableFactor::Table { alias: Some(alias), .. } => folded(&alias.name),
            _ => self.table().ok()?.table,
        };
        qualifiers.iter().all(|qualifier| folded(qualifier) == name).then_some(value)
    }

    fn with_condition(&self, sql: &str) -> Result<Self> {
        let (mut change, condition) = (self.clone(), Some(parsed(sql)?));
        match &mut change.form {
            Form::Update(update) => update.selection = condition,
            Form::Delete(delete) => delete.selection = condition,
            Form::Merge(_) | Form::Truncate { .. } => {}
        }
        Ok(change)
    }

    /// If it goes by `ctid`, a change with the same parameters and columns that can be planned without the value.
    pub(crate) fn stand_in(&self, table: &Table) -> Result<Option<Self>> {
        let Some(value) = self.ctid().filter(|_| table.schema.0.index_of(CTID).is_err()) else { return Ok(None) };
        key_of(table)?;
        self.with_condition(&format!("CAST({value} AS TEXT) = ''")).map(Some)
    }
}

/// `None` for NULL.
fn given(value: &Value, parameters: &[ArrayRef]) -> Result<Option<Ctid>> {
    let text = match value {
        Value::Null => None,
        Value::Placeholder(name) => {
            let number = name.get(1..).and_then(|number| number.parse::<usize>().ok());
            first_string(number.and_then(|number| parameters.get(number.checked_sub(1)?)).ok_or_else(unbound)?)?
        }
        other => Some(other.clone().into_string().unwrap_or_default()),
    };
    text.as_deref().map(Ctid::parse).transpose()
}

fn unbound() -> Error {
    Error::invalid("a parameter of the statement has no value").with(Condition::UnboundParameter)
}

impl StatementContext {
    pub(crate) async fn change_by_ctid(
        &self,
        (sql, change): (&Text, &Change),
        parameters: Option<&RecordBatch>,
        caller: &Caller,
    ) -> Result<u64> {
        let name = change.table()?;
        let table = existing(&*self.state().await?, &name)?;
        let Some(value) = change.ctid().filter(|_| table.schema.0.index_of(CTID).is_err()) else {
            return self.change(change, parameters, caller).boxed().await;
        };
        let (columns, transaction) = (key_of(&table)?, self.transaction().ok_or_else(needs_transaction)?);
        let mut values = parameters.map(|row| row.columns().to_vec()).unwrap_or_default();
        // The key's parameters follow the client's.
        if sql.placeholders().last().is_some_and(|last| *last > values.len()) {
            return Err(unbound());
        }
        let before = Revision::of(&table, &transaction.staged());
        let found = given(value, &values)?.map(|ctid| transaction.ctids.lock().resolve(ctid, table.id, before));
        let Some((key, true)) = found.transpose()? else {
            // As in PostgreSQL, a row that was written has another ctid.
            let none = change.with_condition("FALSE")?;
            return self.change(&none, parameters, caller).boxed().await;
        };
        if key.num_columns() != columns.len() {
            return Err(Error::invalid(format!("the ctid is not of table {name}")).with(Condition::WrongState));
        }
        let equal =
            columns.iter().zip(values.len() + 1..).map(|(column, at)| format!("{} = ${at}", quoted_identifier(column)));
        let by_key = change.with_condition(&Vec::from_iter(equal).join(" AND "))?;
        values.extend(key.columns().iter().cloned());
        let mut fields = parameters.map(|row| row.schema().fields().to_vec()).unwrap_or_default();
        fields.extend(batch(&values)?.schema().fields().iter().skip(fields.len()).cloned());
        let all = RecordBatch::try_new(Arc::new(arrow::datatypes::Schema::new(fields)), values)?;
        let changed = self.change(&by_key, Some(&all), caller).boxed().await?;
        if changed > 0 {
            let table = existing(&*self.state().await?, &name)?;
            let after = Revision::of(&table, &transaction.staged());
            transaction.ctids.lock().note_write(table.id, &key, [before, after])?;
        }
        Ok(changed)
    }
}

//! Checks foreign keys against the rows that a transaction sees.
//!
//! Owners compare what the transaction has staged with its snapshot. The values that a child has gained are looked up in the
//! parent, and those that a parent has lost in the child. The commit validates these look-ups at every isolation level, so of a
//! concurrent insert and delete only one succeeds.
//!
//! That comparison grows with the transaction. So after an insert of a few rows, only their values are looked up at first.
use std::sync::Arc;

use ancho_control::state::{ClusterState, Link, Table};
use ancho_core::{
    compute::workload::Workload,
    error::{Condition, Error, Result},
    ids::TableId,
};
use ancho_exec::plan::{change_scan::WEIGHT, changes::WriteForm};
use ancho_planner::{
    attempt::Attempt,
    catalog::{changes::TableChanges, drafts},
    refusal::{PlanError, PlanResult},
};
use arrow::{
    array::{ArrayRef, RecordBatch},
    compute::{SortOptions, cast, concat_batches, sort_limit},
};
use datafusion::{
    common::{JoinType, ScalarValue, TableReference},
    datasource::{TableProvider, provider_as_source},
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, lit},
    prelude::ident,
};
use futures::{FutureExt, future::BoxFuture};

use super::{
    WriteKind, Writer,
    constraints::shown_value,
    expressions::{MAX_LISTED_ROWS, matching, table_of},
    transaction::Transaction,
};
use crate::retry::until_served;

/// Most distinct values that the scheduler fetches, to narrow the scan of the other table.
const MAX_FETCHED: usize = 1 << 20;

/// What a check follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Checked {
    /// A write that adds rows to the child.
    Added,
    /// One that removes rows from the parent.
    Removed,
    /// DDL, so that all rows of the child are checked.
    Stored,
    /// The same, for a key that concurrent writers enforce already. The commit does not depend on their rows.
    StoredBefore,
}

/// One check of one key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct KeyCheck {
    pub(crate) child: TableId,
    pub(crate) name: String,
    pub(crate) checked: Checked,
}

impl KeyCheck {
    pub(crate) fn of(link: Link<'_>, checked: Checked) -> Self {
        Self { child: link.child.id, name: link.name.to_owned(), checked }
    }
}

/// The checks that a write needs. With any, it runs in a transaction.
pub(crate) fn checks_of(state: &ClusterState, table: &Table, kind: WriteKind<'_>) -> Vec<KeyCheck> {
    let mut checks = Vec::new();
    for link in state.links(table.id) {
        if link.child.id == table.id && kind.form() != WriteForm::Deletes {
            checks.push(KeyCheck::of(link, Checked::Added));
        }
        // A row that replaces another has its primary key, but maybe not its other unique values.
        let replaces_values = || {
            !link.key.referenced.iter().all(|column| table.primary_key.contains(column))
                && (kind == WriteKind::Replace || table.replaces_rows(state.cluster_version()) == Some(true))
        };
        if link.parent.id == table.id && (kind.form() != WriteForm::Rows || kind.overwrites() || replaces_values()) {
            checks.push(KeyCheck::of(link, Checked::Removed));
        }
    }
    checks
}

impl Writer {
    /// Fails if the transaction violates a key. The error quotes a value only if `shows_values`. `inserted` has
    /// all that it has written since the key last held, if that is known.
    pub(crate) fn check_key<'a>(
        &'a self,
        transaction: &'a Transaction,
        check: &'a KeyCheck,
        inserted: Option<&'a RecordBatch>,
        shows_values: bool,
        workload: Workload,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(until_served(&self.node, self.partition_wait, None, move |newest, retry| {
            let checking = async move {
                let state = transaction.sees(&newest);
                let Some(link) = state.link(check.child, &check.name) else { return Ok(()) };
                let (session, running) =
                    self.sessions()?.open_as(&state, retry.options, transaction.staged(), workload)?;
                let mut attempt = Attempt::new(session, running);
                if check.checked != Checked::StoredBefore {
                    attempt = attempt.with_extension(Arc::clone(transaction.premises()));
                }
                // A row without a parent may have been replaced at once, so only the comparison proves a violation.
                if let Some(rows) = inserted
                    && check.checked == Checked::Added
                    && !is_altered(&state, link.child)
                    && have_parents(&attempt, &state, link, rows).boxed().await?
                {
                    return Ok(());
                }
                let found = find_violation(&attempt, &state, transaction, link, check.checked).boxed().await?;
                let Some(value) = found else { return Ok(()) };
                Err::<(), PlanError>(violation(link, check.checked, shows_values.then_some(&value)).into())
            };
            checking.boxed()
        }))
    }
}

/// Whether the transaction has changed the columns of a table.
fn is_altered(state: &ClusterState, table: &Table) -> bool {
    state.draft(table.id).is_some_and(|draft| !draft.keeps_columns())
}

/// Whether these rows of the child satisfy a key.
async fn have_parents(attempt: &Attempt, state: &ClusterState, link: Link<'_>, rows: &RecordBatch) -> PlanResult<bool> {
    let values = renamed(rows, &link.key.columns, key_name)?;
    let values = RecordBatch::try_from_iter_with_nullable(values).map_err(Error::from)?;
    if values.columns().iter().all(|column| column.logical_null_count() == column.len()) {
        return Ok(true);
    }
    let parent = (link.parent, &link.key.referenced[..]);
    let filter = among(parent, values.columns())?;
    let values = LogicalPlanBuilder::from(plan_of(values)?).filter(needs_parent(link))?.build()?;
    Ok(first_joined(attempt, state, (values, filter), parent, JoinType::LeftAnti).await?.is_none())
}

/// A value that violates a key.
async fn find_violation(
    attempt: &Attempt,
    state: &ClusterState,
    transaction: &Transaction,
    link: Link<'_>,
    checked: Checked,
) -> PlanResult<Option<RecordBatch>> {
    let (child, parent) = ((link.child, &link.key.columns[..]), (link.parent, &link.key.referenced[..]));
    let (added, deleted) = (transaction.staged_rows(link.child.id).0, transaction.staged_rows(link.parent.id).1);
    // Both sides, whichever was written: a row that is added and deleted again is no change of its own table.
    let sides = [
        (added, child, ident(WEIGHT).gt(lit(0_i64)).and(needs_parent(link)), parent, JoinType::LeftAnti),
        (deleted, parent, ident(WEIGHT).lt(lit(0_i64)), child, JoinType::LeftSemi),
    ];
    // Owners do not compare rows in columns that are not committed.
    if matches!(checked, Checked::Stored | Checked::StoredBefore)
        || sides.iter().any(|(rows, (table, _), ..)| *rows > 0 && is_altered(state, table))
    {
        let values = scan(link.child, drafts::provider(state, link.child)?)?.project(aliased(child.1, key_name))?;
        let values = values.filter(needs_parent(link))?.build()?;
        return first_joined(attempt, state, (values, lit(true)), parent, JoinType::LeftAnti).await;
    }
    for (rows, changed, condition, other, join) in sides {
        let changes = if rows > 0 { TableChanges::staged(attempt.session(), changed.0, rows)? } else { None };
        let Some(changes) = changes else { continue };
        let values = net_values(attempt, &changes, changed, condition)?;
        let fetched = attempt.collect(values.clone().limit(0, Some(MAX_FETCHED + 1))?.build()?).await?;
        let found = match concatenated(&fetched)? {
            None => None,
            Some(all) if all.num_rows() <= MAX_FETCHED => first_of(attempt, state, all, other, join).await?,
            Some(_) => first_joined(attempt, state, (values.build()?, lit(true)), other, join).await?,
        };
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// The distinct values of some columns whose weight over all partitions passes a condition.
fn net_values(
    attempt: &Attempt,
    changes: &TableChanges,
    (table, columns): (&Arc<Table>, &[String]),
    condition: Expr,
) -> Result<LogicalPlanBuilder> {
    let fields = table.schema.0.fields();
    let positions = (0..fields.len()).filter(|position| columns.contains(fields[*position].name())).collect();
    let sum = attempt.session().aggregate_functions().get("sum").ok_or_else(|| Error::internal("sum is missing"))?;
    let keys = || (0..columns.len()).map(|n| ident(key_name(n)));
    let renamed = aliased(columns, key_name).chain([ident(WEIGHT).alias("weight")]);
    let net = changes.of_columns(positions)?.project(renamed)?;
    let net = net.aggregate(keys(), [sum.call(vec![ident("weight")]).alias(WEIGHT)])?;
    Ok(net.filter(condition)?.project(keys())?)
}

/// Whether the values of a child's key must be in the parent. With `MATCH FULL`, those that are partly NULL never are.
fn needs_parent(link: Link<'_>) -> Expr {
    let given = (0..link.key.columns.len()).map(|n| ident(key_name(n)).is_not_null());
    given.reduce(if link.key.matches_full() { Expr::or } else { Expr::and }).unwrap_or_else(|| lit(false))
}

/// What plans and batches call a column of a key. No table has a column of this name.
pub(crate) fn key_name(position: usize) -> String {
    format!("__ancho_key_{position}")
}

/// These columns under names that depend on their positions.
pub(crate) fn aliased(columns: &[String], name: fn(usize) -> String) -> impl Iterator<Item = Expr> {
    columns.iter().enumerate().map(move |(n, column)| ident(column).alias(name(n)))
}

/// Some columns of a batch under names that depend on their positions.
pub(crate) fn renamed(
    rows: &RecordBatch,
    columns: &[String],
    name: fn(usize) -> String,
) -> Result<Vec<(String, ArrayRef, bool)>> {
    let column = |(n, column): (usize, &String)| -> Result<(String, ArrayRef, bool)> {
        Ok((name(n), Arc::clone(rows.column(rows.schema_ref().index_of(column)?)), true))
    };
    columns.iter().enumerate().map(column).collect()
}

/// The conditions under which these columns have the values of a key.
pub(crate) fn equal_to_key(columns: &[String]) -> Vec<Expr> {
    columns.iter().enumerate().map(|(n, column)| ident(column).eq(ident(key_name(n)))).collect()
}

pub(crate) fn scan(table: &Table, rows: Arc<dyn TableProvider>) -> Result<LogicalPlanBuilder> {
    let name = TableReference::partial(table.name.schema.as_str(), table.name.table.as_str());
    Ok(LogicalPlanBuilder::scan(name, provider_as_source(rows), None)?)
}

/// The plan that has these rows.
pub(crate) fn plan_of(rows: RecordBatch) -> Result<LogicalPlan> {
    Ok(LogicalPlanBuilder::scan("held", provider_as_source(table_of(rows)?), None)?.build()?)
}

/// `None` without rows.
pub(crate) fn concatenated(batches: &[RecordBatch]) -> Result<Option<RecordBatch>> {
    let Some(first) = batches.iter().find(|rows| rows.num_rows() > 0) else { return Ok(None) };
    Ok(Some(concat_batches(first.schema_ref(), batches)?))
}

/// A filter that passes at least the rows of a table that have one of these values in these columns. It lists a few values,
/// and has the bounds of more.
pub(crate) fn among((table, columns): (&Arc<Table>, &[String]), values: &[ArrayRef]) -> Result<Expr> {
    let mut conditions = Vec::new();
    for (name, values) in columns.iter().zip(values) {
        // A value that does not fit the column becomes NULL, and no row has it.
        let values = cast(values, table.schema.0.field_with_name(name)?.data_type())?;
        let condition = if values.len() <= MAX_LISTED_ROWS {
            matching(std::slice::from_ref(name), &[RecordBatch::try_from_iter([(name, values)])?])?
        } else {
            let first = |descending: bool| -> Result<ScalarValue> {
                let first = sort_limit(&values, Some(SortOptions { descending, nulls_first: false }), Some(1))?;
                Ok(ScalarValue::try_from_array(&first, 0)?)
            };
            let (min, max) = (first(false)?, first(true)?);
            (!min.is_null()).then(|| ident(name).gt_eq(lit(min)).and(ident(name).lt_eq(lit(max))))
        };
        conditions.push(condition.unwrap_or_else(|| lit(false)));
    }
    Ok(conditions.into_iter().reduce(Expr::and).unwrap_or_else(|| lit(true)))
}

/// One of these values of a key that a table has, for a semi join, or that it lacks, for an anti join.
pub(crate) async fn first_of(
    attempt: &Attempt,
    state: &ClusterState,
    values: RecordBatch,
    other: (&Arc<Table>, &[String]),
    join: JoinType,
) -> PlanResult<Option<RecordBatch>> {
    let filter = among(other, values.columns())?;
    first_joined(attempt, state, (plan_of(values)?, filter), other, join).await
}

/// The same for the values of a plan, and the rows that pass a filter.
async fn first_joined(
    attempt: &Attempt,
    state: &ClusterState,
    (values, filter): (LogicalPlan, Expr),
    (table, columns): (&Arc<Table>, &[String]),
    join: JoinType,
) -> PlanResult<Option<RecordBatch>> {
    let rows = scan(table, drafts::provider(state, table)?)?.filter(filter)?.build()?;
    let joined = LogicalPlanBuilder::from(values).join_on(rows, join, equal_to_key(columns))?;
    Ok(concatenated(&attempt.collect(joined.limit(0, Some(1))?.build()?).await?)?)
}

/// The first row of `value` has the values of the key.
pub(crate) fn violation(link: Link<'_>, checked: Checked, value: Option<&RecordBatch>) -> Error {
    let (name, child, parent) = (link.name, link.child.name.shown(), link.parent.name.shown());
    let key = |columns: &[String]| match value {
        Some(value) => {
            let values: Vec<String> = value.columns().iter().take(columns.len()).map(shown_value).collect();
            format!("({}) = ({})", columns.join(", "), values.join(", "))
        }
        None => "a key".to_owned(),
    };
    // ORMs go by PostgreSQL's words and quotes.
    let text = match checked {
        Checked::Removed => format!(
            "update or delete on table \"{parent}\" violates foreign key constraint \"{name}\" on table \"{child}\": {} \
             is still referenced. Change the rows that reference it first",
            key(&link.key.referenced)
        ),
        _ => format!(
            "insert or update on table \"{child}\" violates foreign key constraint \"{name}\": {} is not in table \
             {parent}. Add the referenced row first",
            key(&link.key.columns)
        ),
    };
    Error::invalid(format!("{text}, or declare the foreign key NOT ENFORCED")).with(Condition::ForeignKeyViolation)
}

//! `ON DELETE` and `ON UPDATE`. The scheduler holds the changes of a referenced table, takes the keys that they remove, and
//! changes the rows that reference any of them with one write.
use std::sync::Arc;

use ancho_control::state::{ClusterState, KeyAction, Link, Table};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::TableId,
    row_ids,
};
use ancho_exec::plan::changes::{NEW_COLUMN, WriteForm};
use ancho_frontend::caller::Caller;
use ancho_planner::{attempt::Attempt, catalog::drafts, reads::ReadSet, refusal::PlanResult};
use arrow::{
    array::{AsArray, BooleanArray, RecordBatch},
    compute::{and, filter_record_batch, is_not_null, kernels::cmp::distinct, not, or},
};
use datafusion::{
    common::{JoinType, ScalarValue},
    execution::memory_pool::MemoryReservation,
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, lit},
    prelude::ident,
};
use futures::{FutureExt, future::BoxFuture};

use super::{defaults, validate::table_of};
use crate::{
    context::StatementContext,
    statements::dml::run::hold,
    write::{
        WriteKind,
        foreign_keys::{
            Checked, aliased, among, concatenated, equal_to_key, first_of, key_name, plan_of, renamed, scan, violation,
        },
        in_columns,
        key_work::{KeyWork, LostKeys},
    },
};

/// The columns whose values the actions need when a row of a table is deleted.
pub(crate) fn needed_on_delete(state: &ClusterState, table: TableId) -> Vec<String> {
    let acting = state.links_to(table).filter(|link| link.key.on_delete() != KeyAction::NoAction);
    acting.flat_map(|link| link.key.referenced.clone()).collect()
}

fn new_name(position: usize) -> String {
    format!("__ancho_new_{position}")
}

fn id_names() -> Vec<String> {
    row_ids::fields().iter().map(|field| field.name().clone()).collect()
}

/// The input of a write, the keys that it removes, and the memory of its rows if they are held.
type Examined = (LogicalPlan, Vec<LostKeys>, Option<MemoryReservation>);

impl StatementContext {
    /// Finds the keys that changes of a table take from foreign keys with actions. To be called before they are staged.
    pub(super) fn lost_keys<'a>(
        &'a self,
        attempt: &'a Attempt,
        (state, table): (&'a ClusterState, &'a Table),
        changes: LogicalPlan,
    ) -> BoxFuture<'a, PlanResult<Examined>> {
        Box::pin(async move {
            let acts = |link: &Link<'_>| [link.key.on_delete(), link.key.on_update()] != [KeyAction::NoAction; 2];
            let links: Vec<Link<'a>> = state.links_to(table.id).filter(acts).collect();
            if links.is_empty() {
                return Ok((changes, Vec::new(), None));
            }
            let fields = WriteForm::Changes.input(&table.schema.0);
            let changes = in_columns(changes, &table.name.shown(), &fields)?;
            let (held, memory) = hold(attempt, changes, &fields).boxed().await?;
            let (deleted, updated) = of_stored_rows(&held, table)?;
            let mut lost = Vec::new();
            for link in links {
                let keys = |is_update, values| LostKeys {
                    child: link.child.id,
                    name: link.name.to_owned(),
                    is_update,
                    values,
                };
                if deleted.num_rows() > 0 && link.key.on_delete() != KeyAction::NoAction {
                    let values =
                        RecordBatch::try_from_iter_with_nullable(renamed(&deleted, &link.key.referenced, key_name)?);
                    lost.push(keys(false, values.map_err(Error::from)?));
                }
                if updated.num_rows() > 0 && link.key.on_update() != KeyAction::NoAction {
                    let values = self.changed_keys(link, &updated).await?;
                    lost.extend((values.num_rows() > 0).then(|| keys(true, values)));
                }
            }
            Ok((plan_of(held)?, lost, Some(memory)))
        })
    }

    /// The former and the new keys of those `updated` rows whose keys change.
    fn changed_keys<'a>(&'a self, link: Link<'a>, updated: &'a RecordBatch) -> BoxFuture<'a, Result<RecordBatch>> {
        Box::pin(async move {
            let (columns, ids) = (&link.key.referenced, &id_names());
            let new = [renamed(updated, columns, new_name)?, renamed(updated, ids, key_name)?].concat();
            let new = &RecordBatch::try_from_iter_with_nullable(new)?;
            // Most updates keep the keys, which then find their rows without a scan.
            for filter in [among((link.parent, columns), new.columns())?, lit(true)] {
                let filter = &filter;
                let found = self.attempts(|state, attempt| {
                    let finding = async move {
                        let rows = stored_rows(&state, table_of(&state, link.parent.id)?)?.filter(filter.clone())?;
                        let pairs = rows.join_on(plan_of(new.clone())?, JoinType::Inner, equal_to_key(ids))?;
                        let both = aliased(columns, key_name).chain((0..columns.len()).map(|n| ident(new_name(n))));
                        let pairs = pairs.project(both)?.build()?;
                        // The write depends on these rows by their IDs.
                        attempt.with_extension(Arc::<ReadSet>::default()).collect(pairs).await
                    };
                    finding.boxed()
                });
                if let Some(pairs) = concatenated(&found.boxed().await?)?.filter(|all| all.num_rows() == new.num_rows())
                {
                    let (former, new) = pairs.columns().split_at(columns.len());
                    let mut differs = BooleanArray::from(vec![false; pairs.num_rows()]);
                    for (former, new) in former.iter().zip(new) {
                        differs = or(&differs, &distinct(former, new)?)?;
                    }
                    return Ok(filter_record_batch(&pairs, &differs)?);
                }
            }
            let text =
                format!("rows of table {} were compacted while they were updated; run it again", link.parent.name);
            Err(Error::conflict(text))
        })
    }

    /// Does to the rows that reference lost keys what their foreign key declares. Privileges and policies do not apply.
    pub(super) fn run_key_action<'a>(
        &'a self,
        work: &'a KeyWork,
        lost: &'a LostKeys,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let (engine, premises) = (&self.bypassing_policies(), self.keys_transaction()?.premises());
            if self.sees_own_definitions() {
                self.prepare_for_rows(&table_of(&*self.state().await?, lost.child)?.name).await?;
            }
            let acting = engine.attempts(|state, attempt| {
                let acting = async move {
                    let attempt = &attempt.with_extension(Arc::clone(premises));
                    let Some(link) = state.link(lost.child, &lost.name) else { return Ok(()) };
                    let action = if lost.is_update { link.key.on_update() } else { link.key.on_delete() };
                    if action == KeyAction::Restrict {
                        let child = (link.child, &link.key.columns[..]);
                        let finding = first_of(attempt, &state, lost.values.clone(), child, JoinType::LeftSemi);
                        let Some(value) = caller.unless_gone(finding.boxed()).await? else { return Ok(()) };
                        let value = self.reads_both(&state, link).then_some(&value);
                        return Err(violation(link, Checked::Removed, value).into());
                    }
                    let (changes, form) = changes_of(attempt, &state, link, action, lost).boxed().await?;
                    let (table, kind) = ((&*state, &**link.child), WriteKind::Change(form));
                    let staged = engine.stage_linked(work, attempt, table, changes, kind, &caller.unnamed()).await;
                    staged.map(drop).map_err(|failed| {
                        if failed.error.kind != ErrorKind::OutOfRange {
                            return failed;
                        }
                        let (child, columns) = (link.child.name.shown(), link.key.columns.join(", "));
                        failed.context(&format!("foreign key {} of table {child} ({columns})", link.name))
                    })
                };
                acting.boxed()
            });
            acting.boxed().await
        })
    }

    /// Stages the deletes of an overwrite, which cause no actions. The commit fails if another write adds a row.
    pub(super) fn delete_all<'a>(
        &'a self,
        work: &'a KeyWork,
        table: &'a Table,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(self.attempts(move |state, attempt| {
            let deleting = async move {
                let table = table_of(&state, table.id)?;
                self.keys_transaction()?.depend_on(table);
                let ids = stored_rows(&state, table)?.project(id_names().into_iter().map(ident))?.build()?;
                let kind = WriteKind::Change(WriteForm::Deletes);
                self.stage_linked(work, &attempt, (&state, table), ids, kind, &caller.unnamed()).await
            };
            deleting.boxed()
        }))
    }
}

fn stored_rows(state: &ClusterState, table: &Arc<Table>) -> Result<LogicalPlanBuilder> {
    scan(table, drafts::with_row_ids(state, table)?)
}

/// Of the changes of a table, those that delete a stored row and those that replace one.
fn of_stored_rows(changes: &RecordBatch, table: &Table) -> Result<(RecordBatch, RecordBatch)> {
    let adds = changes.columns().last().and_then(|adds| adds.as_boolean_opt());
    let adds = adds.ok_or_else(|| Error::internal("changes of rows do not say which rows are new"))?;
    let is_stored = is_not_null(changes.column(table.schema.0.fields().len()))?;
    let deleted = filter_record_batch(changes, &and(&is_stored, &not(adds)?)?)?;
    Ok((deleted, filter_record_batch(changes, &and(&is_stored, adds)?)?))
}

/// The write that an action makes to the child.
async fn changes_of(
    attempt: &Attempt,
    state: &ClusterState,
    link: Link<'_>,
    action: KeyAction,
    lost: &LostKeys,
) -> Result<(LogicalPlan, WriteForm)> {
    let (child, columns) = (link.child, &link.key.columns);
    let rows = stored_rows(state, child)?.filter(among((child, columns), lost.values.columns())?)?;
    let rows = rows.join_on(plan_of(lost.values.clone())?, JoinType::Inner, equal_to_key(columns))?;
    let deletes = action == KeyAction::Cascade && !lost.is_update;
    let needed = needed_on_delete(state, child.id);
    if deletes && needed.is_empty() {
        return Ok((rows.project(id_names().into_iter().map(ident))?.build()?, WriteForm::Deletes));
    }
    let (mut values, mut stored_defaults) = (Vec::new(), child.constraints()?.defaults);
    for field in child.schema.0.fields() {
        let (name, null) = (field.name(), lit(ScalarValue::try_from(field.data_type())?));
        let default = stored_defaults.remove(name).filter(|_| action == KeyAction::SetDefault);
        let value = match (columns.iter().position(|column| column == name), default) {
            _ if deletes && !needed.contains(name) => null,
            (Some(n), _) if action == KeyAction::Cascade && !deletes => ident(new_name(n)),
            (Some(_), Some(sql)) => {
                let planned = defaults::planned(attempt.session(), &[(Arc::clone(field), sql)]).boxed().await?;
                planned.expr.into_iter().next().map_or(null, Expr::unalias)
            }
            (Some(_), None) if !deletes => null,
            _ => ident(name),
        };
        values.push(value.alias(name));
    }
    values.extend(id_names().into_iter().map(ident).chain([lit(!deletes).alias(NEW_COLUMN)]));
    Ok((rows.project(values)?.build()?, WriteForm::Changes))
}

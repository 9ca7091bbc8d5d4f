//! Statements that undo a mistake or give that up: `UNDROP`, `RESTORE`, `PURGE` and the cluster's retention.
pub(crate) mod columns;
mod copied_files;
pub(super) mod parse;
pub(crate) mod restore;

use std::{sync::Arc, time::Duration};

use ancho_control::{
    raft::submit::propose,
    state::{ClusterState, Command, ObjectChange, Privilege, Table, TableName, lookup::existing, undo::UndoChange},
};
use ancho_core::{
    error::{Error, Result},
    identity::Role,
    ids::TableId,
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{names::Names, object_name};
use datafusion::logical_expr::sqlparser::ast::ObjectName;
use futures::FutureExt;

use self::restore::Source;
use super::catalog::CatalogStatement;
use crate::{
    background,
    collector::Connected,
    context::StatementContext,
    permit::Need,
    snapshot::{
        backups,
        history::{StoredPacks, make_drops_final, purge_history, remove_journals, stored_checkpoints},
    },
};

/// One of them, with names as written.
#[derive(Debug, Clone)]
pub(super) enum UndoStatement {
    Undrop {
        table: ObjectName,
        id: Option<TableId>,
        to: Option<ObjectName>,
    },
    Restore {
        table: ObjectName,
        source: Source,
        to: Option<ObjectName>,
    },
    /// A `DROP` of tables or schemas, with `PURGE`.
    DropAndPurge(CatalogStatement),
    PurgeDropped {
        table: ObjectName,
        id: Option<TableId>,
    },
    PurgeAllDropped,
    PurgeHistory {
        table: ObjectName,
    },
    SetRetention(Option<Duration>),
}

impl UndoStatement {
    pub(super) fn qualify(&mut self, names: &Names<'_>) -> Result<()> {
        match self {
            Self::Undrop { table, to, .. } | Self::Restore { table, to, .. } => {
                names.existing(table)?;
                to.as_mut().map_or(Ok(()), |to| names.renamed(table, to))
            }
            Self::PurgeDropped { table, .. } | Self::PurgeHistory { table } => names.existing(table),
            Self::DropAndPurge(_) | Self::PurgeAllDropped | Self::SetRetention(_) => Ok(()),
        }
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Undrop { .. } => "UNDROP TABLE",
            Self::Restore { .. } => "RESTORE TABLE",
            Self::DropAndPurge(drop) => drop.name(),
            Self::PurgeDropped { .. } => "PURGE DROPPED TABLE",
            Self::PurgeAllDropped => "PURGE DROPPED TABLES",
            Self::PurgeHistory { .. } => "PURGE HISTORY",
            Self::SetRetention(_) => "ALTER SYSTEM",
        }
    }

    /// What depends on the dropped table or snapshot is checked once that is found.
    pub(super) fn needs(&self, of_drop: fn(&CatalogStatement) -> Result<Vec<Need>>) -> Result<Vec<Need>> {
        let on = |privilege: Privilege, name: &ObjectName| object_name(name).map(|name| Need::Table(privilege, name));
        match self {
            Self::Undrop { table, to, .. } => Ok(vec![Need::Create(object_name(to.as_ref().unwrap_or(table))?)]),
            Self::Restore { table, to: Some(to), .. } => {
                Ok(vec![on(Privilege::Select, table)?, Need::Create(object_name(to)?)])
            }
            Self::Restore { table, source: Source::Snapshot(_), .. } => {
                Ok(vec![Need::Role(Role::Write, self.name()), Need::Redefine(object_name(table)?)])
            }
            Self::PurgeDropped { .. } => Ok(vec![Need::Role(Role::Write, self.name())]),
            Self::Restore { table, .. } => {
                [Privilege::Select, Privilege::Insert, Privilege::Delete].into_iter().map(|p| on(p, table)).collect()
            }
            Self::DropAndPurge(drop) => of_drop(drop),
            Self::PurgeHistory { table } => Ok(vec![on(Privilege::Drop, table)?]),
            Self::PurgeAllDropped | Self::SetRetention(_) => Ok(vec![Need::Role(Role::Admin, self.name())]),
        }
    }

    pub(super) async fn run(&self, engine: &StatementContext, caller: &Caller) -> Result<u64> {
        let state = engine.node().linearizable().await?;
        match self {
            Self::Restore { table, source, to } => {
                let to = to.as_ref().map(object_name).transpose()?;
                return restore::restore(engine, &object_name(table)?, source, to, caller).boxed().await;
            }
            Self::Undrop { table, id, to } => {
                let (name, to) = (object_name(table)?, object_name(to.as_ref().unwrap_or(table))?);
                let table = dropped(engine, &state, &name, *id)?[0].id;
                if to.schema != name.schema {
                    engine.access(&state)?.require_role(Role::Write, "UNDROP TABLE into another schema")?;
                }
                engine.define(Command::Undo(UndoChange::Undrop { table, name: to }), caller).boxed().await?;
            }
            Self::DropAndPurge(drop) => drop_and_purge(engine, &state, drop, caller).boxed().await?,
            Self::PurgeDropped { table, id } => {
                let tables = dropped(engine, &state, &object_name(table)?, *id)?;
                purge_dropped(engine, &state, &tables, caller).boxed().await?;
            }
            Self::PurgeAllDropped => {
                let dropped = state.dropped_tables().map(|dropped| &dropped.table);
                let tables: Vec<_> = dropped.filter(|table| !table.is_former_layout()).cloned().collect();
                purge_dropped(engine, &state, &tables, caller).boxed().await?;
            }
            Self::PurgeHistory { table } => {
                let table = existing(&state, &object_name(table)?)?;
                // One renewal is not enough. A synchronous journal keeps its former checkpoint to fall back on. In an
                // asynchronous one, an upload that began at the same revision may be recorded in the renewal's place.
                caller.await_store(renew_journals(engine, table.id).boxed()).await?;
                let mut checkpoints = caller.await_store(stored_checkpoints(&state, &table).boxed()).await?;
                let mut packs = caller.await_store(StoredPacks::list(&state, &table, &mut checkpoints).boxed()).await?;
                let purge = async {
                    renew_journals(engine, table.id).boxed().await?;
                    let cluster = connected(engine);
                    if !packs.is_empty() {
                        renew_journals(engine, table.id).boxed().await?;
                        packs.keep_unneeded(&cluster).boxed().await?;
                    }
                    purge_history(&cluster, &table, checkpoints).boxed().await?;
                    packs.remove().boxed().await
                };
                // It does not go on in the background, where it would take the history of later writes too.
                let left = "some of the history may be gone, and the rest is kept; run the statement again";
                caller.await_store_leaving(left, purge.boxed()).await?;
                let former = state.former_layouts(table.id);
                if !former.is_empty() {
                    purge_dropped(engine, &state, &former, caller).boxed().await?;
                }
                // Executors keep former versions for some minutes, whatever the store has.
                let hide = Command::Undo(UndoChange::PurgeHistory { table: table.id, before: table.version });
                if hide.since() <= state.cluster_version() {
                    propose(engine.node(), hide).boxed().await?;
                }
            }
            Self::SetRetention(retention) => {
                let change = UndoChange::SetRetention { retention: *retention };
                propose(engine.node(), Command::Undo(change)).boxed().await?;
            }
        }
        Ok(0)
    }
}

/// The dropped tables of a name that the user may bring back, the last first. There is at least one.
fn dropped(
    engine: &StatementContext,
    state: &ClusterState,
    name: &TableName,
    id: Option<TableId>,
) -> Result<Vec<Arc<Table>>> {
    let access = engine.access(state)?;
    let mut found = state.dropped_as(name);
    found.retain(|dropped| id.is_none_or(|id| id == dropped.table.id));
    if found.is_empty() {
        let id = id.map(|id| format!(" with ID {id}")).unwrap_or_default();
        return Err(Error::not_found(format!(
            "no dropped table {name}{id} is kept; system.dropped_tables lists those that are. A table is kept for its \
             undo_retention, by default a day if it is in an object store and else not at all"
        )));
    }
    found.retain(|dropped| dropped.is_managed_by(&access));
    access.unless(!found.is_empty(), || {
        format!(
            "the role write, or to have had DROP on table {name}; if it had row-level security, to have owned it; if it \
             read a topic, the role admin"
        )
    })?;
    Ok(found.into_iter().rev().map(|dropped| Arc::clone(&dropped.table)).collect())
}

/// Makes the drop of tables final, and removes their journals. `before` is a state that knows them.
async fn purge_dropped(
    engine: &StatementContext,
    before: &Arc<ClusterState>,
    tables: &[Arc<Table>],
    caller: &Caller,
) -> Result<()> {
    let (cluster, before) = (connected(engine), Arc::clone(before));
    let tables = make_drops_final(&cluster.node, &before, tables).boxed().await?;
    // No statement can name these tables again, so the removal outlives this one.
    let removal = async move {
        let removed = remove_journals(&cluster, &before, &tables).boxed().await;
        removed.inspect_err(|error| tracing::warn!(%error, "the journals of purged tables are left to the clean-up"))
    };
    let removed = background::spawn(removal.boxed());
    let left = "it cannot be undone, and the removal from the object store goes on in the background";
    caller.await_store_leaving(left, removed).await
}

fn connected(engine: &StatementContext) -> Connected {
    Connected { node: engine.node().clone(), channels: engine.channels().clone() }
}

async fn drop_and_purge(
    engine: &StatementContext,
    state: &Arc<ClusterState>,
    drop: &CatalogStatement,
    caller: &Caller,
) -> Result<()> {
    let tables: Vec<Arc<Table>> = state.listed().filter(|table| drops(drop, &table.name)).cloned().collect();
    drop.run(engine, caller).await?;
    if let Err(error) = purge_dropped(engine, state, &tables, caller).boxed().await {
        engine.request.notices.warn(format!("dropped, but not purged: {}", error.message));
    }
    Ok(())
}

fn drops(statement: &CatalogStatement, table: &TableName) -> bool {
    match statement {
        CatalogStatement::DropTables { names, .. } => names.contains(table),
        CatalogStatement::Change(change) => {
            matches!(&**change, ObjectChange::DropSchemas { names, .. } if names.contains(&table.schema))
        }
        CatalogStatement::CreateView(_) | CatalogStatement::Materialized(_) => false,
    }
}

/// Gives the journals of a table checkpoints that name only its present files.
async fn renew_journals(engine: &StatementContext, id: TableId) -> Result<()> {
    let writer = &engine.writer().renewing_checkpoints();
    let renewed = engine.write_attempts(|state, _| async move {
        match state.tables.get(&id) {
            Some(table) if state.journals_async(table) => backups::renew(engine.publisher(), id).await?,
            Some(table) => writer.begin_journals(&state, table).await?,
            None => {}
        }
        Ok(())
    });
    renewed.await
}

//! What `apply` and `refresh` do to a streamed dataset.
use std::{sync::Arc, time::Duration};

use ancho_control::state::{ClusterState, Command, Table, TableName, fixed_difference};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    source::{
        Location,
        remote::{RemoteKind, mapping},
    },
    spec::{DatasetSpec, ReadyState, Writes},
};
use ancho_frontend::caller::Caller;
use ancho_sources::changes::ChangeSource;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{
    checkpoint::Checkpoint,
    columns,
    copy::{copy, new_table},
    evolution::evolve,
    is_being_copied, is_served, remote_of, subscription,
};
use crate::{
    context::StatementContext,
    datasets::apply::{Applier, declared, done},
};

const POLL_INTERVAL: Duration = Duration::from_millis(25);
/// A stream counts as broken if it shows an error for so long while its source answers. It is retried within that time.
const BROKEN_AFTER: Duration = Duration::from_secs(15);
/// The longest wait of a refresh.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(600);

/// Brings a streamed dataset in line with its declaration. With `refresh`, it then has all that the source had committed.
///
/// # Errors
/// Those of the source and of the copy, after which the table is as it was; `Deadline` if the stream does not catch up.
pub(crate) async fn apply(engine: &StatementContext, spec: &DatasetSpec, refresh: bool) -> Result<Value> {
    let name = TableName::of_dataset(&spec.name);
    let state = engine.node().linearizable().await?;
    state.check_owns_source(&spec.name)?;
    let Some(table) = state.table(&name).cloned() else { return Box::pin(create(engine, spec, refresh)).await };
    let definition = Some(spec.definition()).filter(|new| declared(&table).is_ok_and(|old| old.definition != *new));
    let mut keyed = spec.clone();
    keyed.acceleration.primary_key.clone_from(&table.primary_key);
    let is_kept = declared(&table)?.spec().is_ok_and(|former| former.loads_alike(spec) || only_admits_more(former, spec))
        && table.load.is_none()
        // The source has none of the writes so far.
        && !(table.writes() == Writes::Local && spec.writes().reach_source())
        && (refresh || !spec.acceleration.recreate)
        && fixed_difference(&table.params, &keyed.table_params_for(&table.schema.0)).is_none();
    if !is_kept {
        let action = if table.load.is_some() { "created" } else { "replaced" };
        return Ok(done(spec, action, Box::pin(copy(engine, spec, Some(&table), None)).await?));
    }
    if refresh {
        return Box::pin(catch_up(engine, spec, &name)).await;
    }
    if definition.is_none() {
        return Ok(done(spec, "unchanged", table.rows()));
    }
    Applier::new(engine).adjust(&table, &keyed, definition).await?;
    Ok(done(spec, "adjusted", table.rows()))
}

/// Whether a topic just begins to read unsupported values as NULL. No stored row had one, and a new copy would lack the
/// rows of expired messages.
fn only_admits_more(mut former: DatasetSpec, spec: &DatasetSpec) -> bool {
    let (Location::Remote(was), Some(now)) = (&mut former.source.from, spec.source.remote()) else { return false };
    let Some(action) = now.params.get(mapping::VALUE_ACTION).filter(|_| mapping::sets_null(now)) else { return false };
    was.params.insert(mapping::VALUE_ACTION.to_owned(), action.clone());
    now.kind == RemoteKind::Debezium && former.loads_alike(spec)
}

async fn create(engine: &StatementContext, spec: &DatasetSpec, refresh: bool) -> Result<Value> {
    if refresh || spec.refresh().ready_state == ReadyState::OnLoad {
        return Ok(done(spec, "created", copy(engine, spec, None, None).await?));
    }
    // It has no position, so the leader copies it. Queries read the source until then.
    let source = ancho_sources::changes(remote_of(spec)?)?;
    let table = new_table(engine, spec, source.as_ref(), None).await?;
    engine.define(Command::CreateTable(Box::new(table)), &Caller::default()).await?;
    Ok(done(spec, "created", 0))
}

/// Waits until the stream has come to the present end of the source's log, or copies the table if it is broken.
async fn catch_up(engine: &StatementContext, spec: &DatasetSpec, name: &TableName) -> Result<Value> {
    let source = ancho_sources::changes(remote_of(spec)?)?;
    let end = source.end_order().await?.unwrap_or(0);
    let (started, mut last_fine) = (Instant::now(), Instant::now());
    loop {
        let state = engine.node().state();
        let dropped = || Error::not_found(format!("dataset {name} was dropped while it was refreshed"));
        let table = Arc::clone(state.table(name).ok_or_else(dropped)?);
        if !state.troubles.contains_key(&spec.name) {
            last_fine = Instant::now();
        }
        let mut order = reached(engine, &state, &table);
        if order.is_some_and(|order| order >= end)
            && (is_being_copied(&state, table.id)
                || Box::pin(is_outdated(spec, source.as_ref(), &state, &table)).await?)
        {
            order = None;
            if !is_being_copied(&state, table.id)
                && Box::pin(evolve(engine, spec, source.as_ref(), (&state, table.id))).await?
            {
                continue;
            }
        }
        match order {
            Some(order) if order >= end => return Ok(done(spec, "followed", table.rows())),
            Some(_) if last_fine.elapsed() < BROKEN_AFTER => {}
            // A second copy would only compete with it.
            _ if is_being_copied(&state, table.id) => last_fine = Instant::now(),
            _ => match Box::pin(copy(engine, spec, Some(&table), None)).await {
                // The leader's copy came first.
                Err(_) if has_successor(&engine.node().state(), &table) => last_fine = Instant::now(),
                copied => return Ok(done(spec, "refreshed", copied?)),
            },
        }
        if started.elapsed() > CATCH_UP_LIMIT {
            let text =
                format!("dataset {name} has not caught up with its source within ten minutes; it keeps following it");
            return Err(Error::new(ErrorKind::Deadline, text));
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Up to which order a table has all changes; `None` if it needs a new copy.
fn reached(engine: &StatementContext, state: &ClusterState, table: &Table) -> Option<u64> {
    let stored = Checkpoint::of(state, table.id).filter(|stored| stored.halt.is_none())?;
    let live = engine.writer().streams().get(table.id).map(|progress| progress.order);
    is_served(state, table).then_some(stored.order.max(live).unwrap_or(0))
}

/// Whether DDL that the stream has not noticed yet calls for a new copy.
async fn is_outdated(
    spec: &DatasetSpec,
    source: &dyn ChangeSource,
    state: &ClusterState,
    table: &Table,
) -> Result<bool> {
    // A replayed log carries its own changes of the schema.
    let Some(stored) = Checkpoint::of(state, table.id).filter(|_| !source.replays()) else { return Ok(false) };
    let schema = source.describe_at(&stored.position(), &table.schema.0).await?.schema();
    let Ok(followed) = columns::followed(spec, table, &schema) else { return Ok(true) };
    source.is_outdated(&subscription::name(&state.cluster_id, table.id), &stored.position(), &followed).await
}

fn has_successor(state: &ClusterState, table: &Table) -> bool {
    !state.tables.contains_key(&table.id) || is_being_copied(state, table.id)
}

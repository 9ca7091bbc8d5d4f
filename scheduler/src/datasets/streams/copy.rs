//! The initial copy: a new table with its own subscription, which replaces the old one once its rows are committed.
//!
//! In a group, the table stays unseen after that, until the group's apply loop has brought it to the others' position.
use std::{sync::Arc, time::Duration};

use ancho_connectors::remote;
use ancho_control::{
    raft::submit::propose,
    sessions::wait_until,
    state::{ClusterState, Command, NewTable, Table, TableName, streams::Copies},
};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::TableId,
    spec::{DatasetSpec, Writes, settings::keeps_repeats},
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::loads::LoadProgress;
use ancho_sources::{
    changes::{ChangeSource, ChangeStream, InitialCopy},
    table::SourceTableRef,
};
use futures::FutureExt;
use tokio::{sync::OwnedSemaphorePermit, time::Instant};

use super::{
    checkpoint::{Checkpoint, Halt},
    columns,
    definitions::Definitions,
    keyless, remote_of,
    replay::History,
    subscription,
};
use crate::{
    context::StatementContext,
    datasets::{
        apply::{Applier, dataset_of, loadable, matched, table_of},
        indexes,
        load::sort,
        retention,
        source::{Source, selection, with_source_key},
        widening,
    },
    write::{WriteKind, Writer},
};

/// How often a copy starts again for a client, as after DDL in the source has ended it.
const RETRIES: u32 = 2;
/// A copy whose position stands still for so long while it should catch up is given up.
const STALL_LIMIT: Duration = Duration::from_secs(600);

/// Copies the source into a new table, which takes the place of `former`. Returns the number of rows. The `turn` ends when
/// the source has been read.
pub(super) async fn copy(
    engine: &StatementContext,
    spec: &DatasetSpec,
    former: Option<&Table>,
    mut turn: Option<OwnedSemaphorePermit>,
) -> Result<u64> {
    // The leader's copies come with a turn, and with pauses of their own.
    let mut retries = if turn.is_some() { 0 } else { RETRIES };
    loop {
        let mut created = None;
        match try_copy(engine, spec, former, turn.take(), &mut created).boxed().await {
            Err(error) if error.kind == ErrorKind::Unavailable && created.is_some() && retries > 0 => retries -= 1,
            copied => return copied,
        }
    }
}

async fn try_copy(
    engine: &StatementContext,
    spec: &DatasetSpec,
    former: Option<&Table>,
    turn: Option<OwnedSemaphorePermit>,
    created: &mut Option<TableId>,
) -> Result<u64> {
    let source = ancho_sources::changes(remote_of(spec)?)?;
    let copied = Box::pin(copy_once(engine, spec, source.as_ref(), former, turn, created)).await;
    if copied.as_ref().is_err_and(|error| error.kind == ErrorKind::OutOfRange) && source.infer_from_all_rows() {
        return Box::pin(copy_once(engine, spec, source.as_ref(), former, None, created)).await;
    }
    let wider = widening::after(&engine.node().state(), spec, &copied).await;
    let Some(wider) = wider else { return copied };
    let source = ancho_sources::changes(remote_of(&wider)?)?;
    Box::pin(copy_once(engine, &wider, source.as_ref(), former, None, created)).await
}

async fn copy_once(
    engine: &StatementContext,
    spec: &DatasetSpec,
    source: &dyn ChangeSource,
    former: Option<&Table>,
    turn: Option<OwnedSemaphorePermit>,
    created: &mut Option<TableId>,
) -> Result<u64> {
    if let Some(former) = former {
        Box::pin(subscription::adopt(engine.node(), former)).await?;
        // A slot of its own would hold the source's log in vain, and may be the one that the copy needs.
        let state = engine.node().state();
        if Checkpoint::of(&state, former.id).is_some_and(|stored| stored.halt.is_some())
            && former.writes() != Writes::Back
        {
            source.unsubscribe(&subscription::name(&state.cluster_id, former.id)).await?;
        }
    }
    let table = Box::pin(new_table(engine, spec, source, former)).await?;
    let applier = Applier::new(engine);
    let loaded = applier.create(table, former.map(|table| table.id), |id| {
        *created = Some(id);
        Box::pin(load(engine, spec, source, id, turn))
    });
    let loaded = Box::pin(loaded).await;
    let (Some(id), Ok(state)) = (*created, engine.node().linearizable().await) else { return loaded };
    match state.tables.get(&id) {
        Some(table) if table.load.is_none() => {
            Box::pin(sort(engine, &state, table)).await;
        }
        Some(_) => {}
        None => {
            // The leader may have released the subscription before the source had made it.
            let subscriber = subscription::name(&state.cluster_id, id);
            if subscription::leave(engine.node(), source, &subscriber).boxed().await.is_err()
                && let Err(error) = subscription::record(engine.node(), &subscriber, spec).await
            {
                tracing::warn!(dataset = spec.name, subscriber, %error, "the source may still keep changes for a failed copy");
            }
        }
    }
    loaded
}

/// The table for the source as it is now. Its definition is the declared one, so that each copy infers the key anew.
pub(super) async fn new_table(
    engine: &StatementContext,
    spec: &DatasetSpec,
    source: &dyn ChangeSource,
    former: Option<&Table>,
) -> Result<NewTable> {
    if keeps_repeats(&spec.acceleration.params) {
        return Err(Error::invalid(
            "`refresh_mode: changes` replaces rows by key; remove `pk_conflict_detection: none`",
        ));
    }
    let described = source.describe().await?;
    // A dataset that is followed already may well be right, so it goes on with a warning. Subscribing reports other faults.
    if former.is_none_or(|table| !table.is_streamed())
        && let Ok(Some(cause)) = source.missed_changes().await
    {
        return Err(Error::invalid(cause));
    }
    let mut table = table_for(engine, spec, source, &described, former)?;
    Box::pin(indexes::infer(&mut table, spec, Some(&described))).await;
    Ok(table)
}

/// The same for a description, without the source's indexes.
pub(super) fn table_for(
    engine: &StatementContext,
    spec: &DatasetSpec,
    source: &dyn ChangeSource,
    described: &SourceTableRef,
    former: Option<&Table>,
) -> Result<NewTable> {
    let (keyed, schema) = match former.filter(|table| keeps_columns(spec, table)) {
        Some(table) => {
            let kept = widening::columns(spec, &table.schema.0, &described.schema());
            columns::in_source(spec, &kept, &described.schema()).map_err(|cause| {
                Error::invalid(format!(
                    "{cause}, so changes are not applied; undo that in the source, or apply the dataset without \
                     `on_schema_change: block`"
                ))
            })?;
            let mut keyed = spec.clone();
            if keyed.acceleration.primary_key.is_empty() {
                keyed.acceleration.primary_key = described.primary_key();
            }
            (keyed, Arc::new(kept))
        }
        None => {
            let source = Source::of_remote(engine, spec, Arc::clone(described))?;
            (with_source_key(spec, &source), source.columns(spec, None)?)
        }
    };
    let key = &keyed.acceleration.primary_key;
    if key.is_empty() {
        keyless::check(spec, source.follows_without_key(), &schema)?;
    }
    if spec.acceleration.primary_key.is_empty() {
        columns::check_source_key(&schema, key)?;
    }
    let schema = columns::stored(&schema, key);
    crate::datasets::aggregates::check(engine, spec, &schema)?;
    retention::check(engine, spec, &schema)?;
    table_of(&keyed, TableName::of_dataset(&spec.name), schema, dataset_of(spec))
}

/// Whether a new copy has the columns of this table, whatever the source has added.
fn keeps_columns(spec: &DatasetSpec, table: &Table) -> bool {
    let was = table.dataset.as_ref().and_then(|dataset| dataset.spec().ok());
    columns::is_blocking(spec)
        && !spec.acceleration.recreate
        && table.load.is_none()
        && was.is_some_and(|was| widening::has_same_source(&was, spec) && selection(&was) == selection(spec))
}

/// Subscribes, and commits the rows with the position that they are at.
async fn load(
    engine: &StatementContext,
    spec: &DatasetSpec,
    source: &dyn ChangeSource,
    id: TableId,
    turn: Option<OwnedSemaphorePermit>,
) -> Result<u64> {
    let state = engine.node().linearizable().await?;
    let (table, subscriber) = (loadable(&state, id)?, subscription::name(&state.cluster_id, id));
    let progress = engine.loads().begin(table.name.to_string());
    subscription::record(engine.node(), &subscriber, spec).await?;
    let initial = source.join(&subscriber, &table.primary_key).await?;
    // The stream reports only what changes after the subscription.
    let (now, before) = (initial.table.schema(), &table.schema.0);
    let changed = |cause: String| Error::unavailable(format!("the source changed while it was subscribed to: {cause}"));
    let followed = columns::followed(spec, &table, &now).map_err(changed)?;
    if followed.all_columns {
        let all = Source::of_remote(engine, spec, Arc::clone(&initial.table))?.columns(spec, None)?;
        if all.fields().len() != before.fields().len() {
            return Err(changed("a column was added".to_owned()));
        }
    }
    if source.replays() {
        let stream = source.follow(&subscriber, &initial.position, &followed).await?;
        let loaded = Box::pin(replay(engine, spec, id, stream)).await;
        return loaded.map_err(|error| error.context(&format!("loading {}", spec.source.from)));
    }
    let mut start = Checkpoint::at(&initial.position).replacing(id, None)?;
    if source.group().is_none() || initial.position.order.is_none() {
        return read(engine, spec, (id, &progress), initial, engine.writer().with_positions(vec![start])).boxed().await;
    }
    // The source must keep its log from here on, and no more.
    propose(engine.node(), Command::SetPositions { positions: vec![start.clone()] }).boxed().await?;
    start.expected = Some(start.token.clone());
    let writer =
        engine.writer().with_positions(vec![start]).with_copies(Copies { hidden: vec![id], shown: Vec::new() });
    let reading = async {
        let _turn = turn;
        read(engine, spec, (id, &progress), initial, writer).boxed().await
    };
    Ok(tokio::try_join!(reading, shown(engine, id).boxed())?.0)
}

/// Waits until the group shows a copy, or gives it up.
async fn shown(engine: &StatementContext, id: TableId) -> Result<()> {
    loop {
        let state = engine.node().state();
        let table = loadable(&state, id)?;
        if table.load.is_none() {
            return Ok(());
        }
        let failed = |cause: &str| Error::unavailable(format!("the new copy of {} was given up: {cause}", table.name));
        if let Some(Halt::Gap(cause) | Halt::Outdated(cause)) = Checkpoint::stored(&state, id).and_then(|c| c.halt) {
            return Err(failed(&cause));
        }
        let has_moved = |now: &ClusterState| {
            now.position(id) != state.position(id) || now.tables.get(&id).is_none_or(|table| table.load.is_none())
        };
        if wait_until(engine.node().watch(), has_moved, Instant::now() + STALL_LIMIT).await.is_err() {
            if table.version > 0 && !is_held(&state, id) && !is_held(&engine.node().state(), id) {
                return Err(failed("it does not catch up with the other datasets of its source"));
            }
            engine.node().linearizable().await?;
        }
    }
}

/// Whether the group of a table commits nothing, because it waits for a new copy.
fn is_held(state: &ClusterState, id: TableId) -> bool {
    let mut definitions = Definitions::default();
    definitions.read(state);
    let group = definitions.iter().find(|(_, dataset)| dataset.table == id).map(|(key, _)| key);
    definitions.iter().any(|(key, dataset)| Some(key) == group && dataset.is_awaited(state))
}

/// Commits the rows of an initial copy.
async fn read(
    engine: &StatementContext,
    spec: &DatasetSpec,
    (id, progress): (TableId, &LoadProgress),
    initial: InitialCopy,
    writer: Writer,
) -> Result<u64> {
    let estimate = initial.table.estimated_rows();
    let (rows, dataset) = (remote::provider(remote_of(spec)?, initial.table), dataset_of(spec));
    let (writer, rows, dataset) = (&writer, &rows, &dataset);
    let loaded = engine.attempts(|state, attempt| async move {
        let (attempt, table) = (attempt.reporting_to(progress), loadable(&state, id)?);
        progress.loading(estimate);
        let plan = matched(Arc::clone(rows), &table)?;
        writer.write(&attempt, &state, &table, plan, WriteKind::Refresh(dataset), &Caller::default()).await
    });
    loaded.await.map_err(|error| error.context(&format!("loading {}", spec.source.from)))
}

/// Commits the rows that a stream has delivered by its first commit.
async fn replay(
    engine: &StatementContext,
    spec: &DatasetSpec,
    id: TableId,
    stream: Box<dyn ChangeStream>,
) -> Result<u64> {
    let (history, position) = History::read(stream).await?;
    let writer = engine.writer().with_positions(vec![Checkpoint::at(&position).replacing(id, None)?]);
    let dataset = dataset_of(spec);
    let (writer, history, dataset) = (&writer, &history, &dataset);
    let loaded = engine.attempts(|state, _attempt| async move {
        let table = loadable(&state, id)?;
        let rows = history.rows(&table.schema.0, &table.primary_key)?;
        Ok(writer.ingest(&state, &table, rows, WriteKind::Refresh(dataset), &Caller::default()).await?)
    });
    loaded.await
}

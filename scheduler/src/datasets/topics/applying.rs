//! Applies the spec of a `kafka:` dataset. Its table may have messages that the topic has lost, so it is replaced only on request.
use std::{sync::Arc, time::Duration};

use ancho_control::{
    raft::submit::propose,
    state::{Awaited, ClusterState, Command, FIRST_POSITION, PositionUpdate, Table, TableName},
};
use ancho_core::{
    alter::ColumnChange,
    error::{Error, ErrorKind, Result},
    ids::TableId,
    source::remote::{
        kafka::{ReadOptions, Start, position::TopicPosition},
        messages::MessageOptions,
    },
    spec::DatasetSpec,
    text_types::TextType,
};
use ancho_planner::options::PlanOptions;
use ancho_sources::topic::{self, columns::metadata};
use arrow::datatypes::{Field, Schema, SchemaRef};
use futures::{FutureExt, future::BoxFuture};
use serde_json::Value;

use super::{
    batch::{self, Batch, Loaded, MAX_FIRST_OFFSETS, Mode},
    plan, recovery, remote_of, retyping, turns,
};
use crate::{
    context::StatementContext,
    datasets::{
        aggregates,
        alteration::Alteration,
        apply::{Applier, dataset_of, declared, done, is_made_for, loadable, table_of},
        column_types,
        decision::Change,
        load::sort,
        source::{effective, mismatch},
    },
    write::WriteKind,
};

/// How often a load starts again after another one came first, and the pause before that.
const CONFLICTS: u32 = 20;
const PAUSE: Duration = Duration::from_millis(50);

/// Creates the table or adjusts it, and loads the messages that the topic has now.
pub(in crate::datasets) async fn apply(engine: &StatementContext, spec: &DatasetSpec) -> Result<Value> {
    let state = engine.node().linearizable().await?;
    let former = state.table(&TableName::of_dataset(&spec.name));
    let Some(table) = former else { return create(engine, spec, None, Cause::Applied).boxed().await };
    let (dataset, is_loaded) = (declared(table)?, table.load.is_none());
    let was = dataset.spec()?;
    if !is_loaded || spec.acceleration.recreate || !was.appends() {
        if is_loaded {
            Applier::new(engine).keep_last(table, spec).boxed().await?;
        }
        return create(engine, spec, Some(table), Cause::Applied).boxed().await;
    }
    if dataset.from != spec.source.from.to_string() {
        return Err(refusal(spec, "source changed"));
    }
    let id = adjust(engine, spec, table).boxed().await?;
    let rows = catch_up(engine, id).boxed().await?;
    Ok(done(spec, Change::Appended.name(), rows))
}

/// The error for a change that needs a new table.
fn refusal(spec: &DatasetSpec, change: &str) -> Error {
    Error::invalid(format!(
        "its {change}; undo that, or start over without the messages that the topic has lost: drop table {} first, or \
         apply the dataset once with `mode: file_create`",
        spec.name
    ))
}

/// Checks that the topic can be read. If it `samples`, it returns the columns that a new table would get.
pub(crate) async fn inspect(engine: &StatementContext, mut spec: DatasetSpec, samples: bool) -> Result<Vec<Field>> {
    column_types::settle(engine, &mut spec).boxed().await?;
    let topic = topic::open(remote_of(&spec)?)?;
    let extent = topic.extent().await?;
    let fields = if samples { topic.columns(&extent, &extent.starts).await? } else { None };
    let schema = fields.map(|fields| with_metadata(&spec, fields)).transpose()?;
    Ok(schema.iter().flat_map(|schema| schema.fields().iter()).map(|field| field.as_ref().clone()).collect())
}

/// Whether the topic of a spec has the ID of the one that a table has read, at whatever address.
pub(crate) async fn is_same_topic(state: &ClusterState, table: &Table, spec: &DatasetSpec) -> Result<bool> {
    let position = state.position(table.id).and_then(TopicPosition::parse);
    let Some(id) = position.and_then(|position| position.topic_id) else { return Ok(false) };
    let topic = topic::open(remote_of(spec)?)?;
    Ok(topic.extent().await?.id == Some(id))
}

/// Loads a table with `mode: memory` again.
pub(in crate::datasets) async fn reload(engine: &StatementContext, spec: &DatasetSpec, lost: &Table) -> Result<()> {
    create(engine, spec, Some(lost), Cause::Lost).boxed().await.map(drop)
}

/// Why a table is made.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    Applied,
    /// The leader tries again for an apply that could not make it.
    Awaited,
    /// The former table has lost its rows, and gives the columns.
    Lost,
}

/// Makes the table with its first rows, or waits for a message to take the columns from.
pub(super) async fn create(
    engine: &StatementContext,
    spec: &DatasetSpec,
    former: Option<&Table>,
    cause: Cause,
) -> Result<Value> {
    let is_lost = cause == Cause::Lost;
    let (remote, name, state) = (remote_of(spec)?, TableName::of_dataset(&spec.name), engine.node().state());
    let (topic, lost) = (topic::open(remote)?, former.filter(|_| is_lost));
    let start = match ReadOptions::of(remote)?.start {
        Start::Latest if found_empty(&state, spec) => Start::Earliest,
        start => start,
    };
    let extent = topic.extent().await?;
    let firsts = match lost.and_then(|lost| recovery::recorded_firsts(lost, &extent)) {
        Some(firsts) => firsts,
        None => recovery::firsts(topic.as_ref(), &extent, start).await?,
    };
    let schema = match lost {
        Some(lost) => Some(Arc::clone(&lost.schema.0)),
        None => topic.columns(&extent, &firsts).await?.map(|fields| with_metadata(spec, fields)).transpose()?,
    };
    let Some(schema) = schema else { return wait(engine, spec, former.is_some()).await };
    check(engine, spec, &schema)?;
    let (dataset, effective) = (dataset_of(spec), if is_lost { effective(&state, spec)? } else { spec.clone() });
    let kind = lost.map_or(WriteKind::Refresh(&dataset), |lost| WriteKind::Reload(&dataset, lost));
    let (position, progress) = (TopicPosition::at(&extent, &firsts), engine.loads().begin(name.to_string()));
    let mut new = table_of(spec, name, schema, dataset.clone())?;
    new.params.insert(FIRST_POSITION.to_owned(), position.token());
    let (mut loaded, applier) = (None, Applier::new(engine));
    let (outcome, effective, seen_ms) = (&mut loaded, &effective, extent.seen_ms);
    let load = move |table: TableId| {
        async move {
            let batch = Batch { engine, spec: effective, table, position, seen_ms, mode: Mode::First(kind, progress) };
            *outcome = Some((table, batch.run().await?));
            Ok(0)
        }
        .boxed()
    };
    applier.create(new, former.map(|table| table.id), load).boxed().await?;
    let (id, Loaded { mut rows, offsets, left, bad_message }) =
        loaded.ok_or_else(|| Error::internal("a topic's table was made without its load"))?;
    if let Some(error) = bad_message {
        return Err(error);
    }
    let state = engine.node().linearizable().await?;
    sort(engine, &state, &*loadable(&state, id)?).boxed().await;
    // Otherwise the rest is left to the leader.
    if left > 0 && (!spec.follows_topic() || (cause == Cause::Applied && offsets + left <= MAX_FIRST_OFFSETS)) {
        turns::await_backlog(engine, spec, id).boxed().await;
        catch_up(engine, id).boxed().await?;
        rows = loadable(&*engine.node().linearizable().await?, id)?.rows();
    }
    let replaces = former.is_some_and(|table| table.load.is_none());
    Ok(done(spec, if replaces { Change::Replaced } else { Change::Created }.name(), rows))
}

/// Whether the dataset waits because its topic was empty. All messages are newer than its apply then.
fn found_empty(state: &ClusterState, spec: &DatasetSpec) -> bool {
    state.awaited(&TableName::of_dataset(&spec.name)).is_some()
        && state.refresh_state(&spec.name).is_none_or(|known| known.unfinished.is_none())
}

async fn wait(engine: &StatementContext, spec: &DatasetSpec, has_table: bool) -> Result<Value> {
    if has_table {
        return Err(Error::invalid(format!(
            "{} has no message to take the columns from; declare them in `columns`, or drop the table first",
            spec.source.from
        )));
    }
    let (name, definition) = (TableName::of_dataset(&spec.name), spec.definition());
    if engine.node().state().awaited(&name).is_none_or(|awaited| awaited.definition != definition) {
        let dataset = Awaited { definition, from: spec.source.from.to_string() };
        propose(engine.node(), Command::AwaitDataset { name, dataset }).boxed().await?;
    }
    Ok(done(spec, "waiting", 0))
}

/// The stored form of the messages' columns, and then those from Kafka's records.
fn with_metadata(spec: &DatasetSpec, fields: Vec<Field>) -> Result<SchemaRef> {
    let key = &spec.acceleration.primary_key;
    let used: Vec<&str> = key.iter().chain(&spec.time_column).map(String::as_str).collect();
    let own = column_types::stored(spec, &Schema::new(fields))?;
    let all = own.fields().iter().map(|field| field.as_ref().clone()).chain(metadata(remote_of(spec)?, &used)?);
    let all = all.map(|field| {
        let is_key = key.contains(field.name());
        field.with_nullable(!is_key)
    });
    Ok(Arc::new(Schema::new(all.collect::<Vec<_>>())))
}

/// Whether the filters and aggregates of the spec fit the columns.
fn check(engine: &StatementContext, spec: &DatasetSpec, schema: &SchemaRef) -> Result<()> {
    aggregates::check(engine, spec, schema)?;
    let attempt = engine.attempt(&engine.node().state(), PlanOptions::default())?;
    plan::wanted(attempt.session(), spec, schema).map(drop)
}

/// Adds the columns that the spec asks for, and stores its settings. Both apply to later messages only. Wider types make
/// a new table, so it returns the ID.
async fn adjust(engine: &StatementContext, spec: &DatasetSpec, table: &Table) -> Result<TableId> {
    if !is_made_for(table, spec, &table.schema.0) {
        return Err(refusal(spec, "key, partitions or fixed parameters changed"));
    }
    let remote = remote_of(spec)?;
    let required = with_metadata(spec, topic::open(remote)?.required_columns().await?)?;
    let (stored, mut added, mut columns) = (&table.schema.0, Vec::new(), table.schema.0.fields().to_vec());
    for field in &retyping::respelled(stored.fields(), required.fields()) {
        let Some((index, old)) = stored.fields().find(field.name()) else {
            added.push(Arc::clone(field));
            continue;
        };
        // Inferred and declared strings differ in their layout.
        if old.data_type().is_string() && field.data_type().is_string() && TextType::of(old) == TextType::of(field) {
            continue;
        }
        if let Some(why) = mismatch(&Schema::new(vec![Arc::clone(old)]), &Schema::new(vec![Arc::clone(field)])) {
            if !retyping::is_wider(old, field) || table.primary_key.contains(field.name()) {
                return Err(refusal(spec, &format!("columns changed ({why})")));
            }
            columns[index] = Arc::clone(field);
        }
    }
    let all: Vec<_> = columns.iter().chain(&added).cloned().collect();
    check(engine, spec, &Arc::new(Schema::new(all)))?;
    let mut copy = None;
    if columns != stored.fields().to_vec() {
        let epochs = MessageOptions::resolve(remote)?.epochs;
        copy = Some(retyping::copy(engine, table, Arc::new(Schema::new(columns)), epochs).boxed().await?);
    }
    let table = copy.as_deref().unwrap_or(table);
    let changes: Vec<_> = added.iter().map(|field| ColumnChange::Add { column: field.as_ref().clone() }).collect();
    if !changes.is_empty() {
        let changes = changes.as_slice();
        despite_conflicts(Box::new(move || alter(engine, table, changes).boxed())).await?;
    }
    let table = loadable(&*engine.node().linearizable().await?, table.id)?;
    let definition = Some(spec.definition()).filter(|new| declared(&table).is_ok_and(|old| old.definition != *new));
    Applier::new(engine).adjust(&table, spec, definition).boxed().await?;
    Ok(table.id)
}

/// The position stays as it is. A batch that commits meanwhile is a conflict.
async fn alter(engine: &StatementContext, table: &Table, changes: &[ColumnChange]) -> Result<()> {
    let expected = engine.node().linearizable().await?.position(table.id).map(str::to_owned);
    let position = PositionUpdate { table: table.id, token: expected.clone().unwrap_or_default(), expected };
    Alteration::checked(engine, table, changes.to_vec())?.commit(engine, position).await
}

/// Loads until the table has as many more messages as the topic had at first. Returns the number of rows.
async fn catch_up(engine: &StatementContext, table: TableId) -> Result<u64> {
    let (mut rows, mut left) = (0, u64::MAX);
    while left > 0 {
        let loaded = despite_conflicts(Box::new(move || batch::next(engine, table).boxed())).await?;
        if let Some(error) = loaded.bad_message {
            return Err(error);
        }
        (rows, left) = (rows + loaded.rows, left.saturating_sub(loaded.offsets).min(loaded.left));
    }
    Ok(rows)
}

/// Starts a commit.
type Attempt<'a, T> = Box<dyn Fn() -> BoxFuture<'a, Result<T>> + Send + Sync + 'a>;

/// Tries again if a batch of another load came first.
async fn despite_conflicts<T>(attempt: Attempt<'_, T>) -> Result<T> {
    for _ in 0..CONFLICTS {
        match attempt().await {
            Err(error) if error.kind == ErrorKind::Conflict => {}
            outcome => return outcome,
        }
        tokio::time::sleep(PAUSE).await;
    }
    attempt().await
}

//! The initial copy: a new table with its own subscription, which replaces the old one once its rows are committed.
use std::sync::Arc;

use ancho_common::{
    error::{Error, Result},
    ids::TableId,
    spec::{DatasetSpec, settings::keeps_repeats},
};
use ancho_connectors::remote;
use ancho_control::state::{NewTable, Table, TableName};
use ancho_frontend::caller::Caller;
use ancho_sources::changes::{ChangeSource, ChangeStream};

use super::{checkpoint::Checkpoint, columns, remote_of, replay::History, subscription};
use crate::{
    context::StatementContext,
    datasets::{
        apply::{Applier, dataset_of, loadable, matched, table_of},
        indexes,
        load::sort,
        retention,
        source::{Source, selection, with_source_key},
    },
    write::WriteKind,
};

/// Copies the source into a new table, which takes the place of `former`. Returns the number of rows.
pub(super) async fn copy(engine: &StatementContext, spec: &DatasetSpec, former: Option<&Table>) -> Result<u64> {
    let source = ancho_sources::changes(remote_of(spec)?)?;
    let source = source.as_ref();
    if let Some(former) = former {
        Box::pin(subscription::adopt(engine.node(), former)).await?;
    }
    let table = Box::pin(new_table(engine, spec, source, former)).await?;
    let (applier, mut created) = (Applier::new(engine), None);
    let loaded = applier.create(table, former.map(|table| table.id), |id| {
        created = Some(id);
        Box::pin(load(engine, spec, source, id))
    });
    let loaded = Box::pin(loaded).await;
    let (Some(id), Ok(state)) = (created, engine.node().linearizable().await) else { return loaded };
    match state.tables.get(&id) {
        Some(table) if table.load.is_none() => {
            Box::pin(sort(engine, &state, table)).await;
        }
        Some(_) => {}
        None => {
            // The leader may have released the subscription before the source had made it.
            let subscriber = subscription::name(&state.cluster_id, id);
            if source.unsubscribe(&subscriber).await.is_err()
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
    let (keyed, schema) = match former.filter(|table| keeps_columns(spec, table)) {
        Some(table) => {
            columns::in_source(spec, &table.schema.0, &described.schema()).map_err(|cause| {
                Error::invalid(format!(
                    "{cause}, so changes are not applied; undo that in the source, or apply the dataset without \
                     `on_schema_change: block`"
                ))
            })?;
            let mut keyed = spec.clone();
            if keyed.acceleration.primary_key.is_empty() {
                keyed.acceleration.primary_key = described.primary_key();
            }
            (keyed, Arc::clone(&table.schema.0))
        }
        None => {
            let source = Source::of_remote(engine, spec, Arc::clone(&described))?;
            (with_source_key(spec, &source), source.columns(spec, None)?)
        }
    };
    let key = &keyed.acceleration.primary_key;
    if key.is_empty() {
        let from = &spec.source.from;
        return Err(Error::invalid(format!(
            "`refresh_mode: changes` needs a key, and {from} has none; set `primary_key`"
        )));
    }
    let schema = columns::stored(&schema, key);
    crate::datasets::aggregates::check(engine, spec, &schema)?;
    retention::check(engine, spec, &schema)?;
    let mut table = table_of(&keyed, TableName::public(&spec.name), schema, dataset_of(spec))?;
    Box::pin(indexes::infer(&mut table, spec, Some(&described))).await;
    Ok(table)
}

/// Whether a new copy has the columns of this table, whatever the source has added.
fn keeps_columns(spec: &DatasetSpec, table: &Table) -> bool {
    let was = table.dataset.as_ref().and_then(|dataset| dataset.spec().ok());
    columns::is_blocking(spec)
        && !spec.acceleration.recreate
        && table.load.is_none()
        && was.is_some_and(|was| was.source.from == spec.source.from && selection(&was) == selection(spec))
}

/// Subscribes, and commits the rows with the position that they are at.
async fn load(engine: &StatementContext, spec: &DatasetSpec, source: &dyn ChangeSource, id: TableId) -> Result<u64> {
    let state = engine.node().linearizable().await?;
    let (table, subscriber) = (loadable(&state, id)?, subscription::name(&state.cluster_id, id));
    let progress = engine.loads().begin(table.name.to_string());
    subscription::record(engine.node(), &subscriber, spec).await?;
    let initial = source.subscribe(&subscriber, &table.primary_key).await?;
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
    let writer = engine.writer().with_positions(vec![Checkpoint::at(&initial.position).replacing(id, None)?]);
    let estimate = initial.table.estimated_rows();
    let (rows, dataset) = (remote::provider(remote_of(spec)?, initial.table), dataset_of(spec));
    let (writer, rows, dataset, progress) = (&writer, &rows, &dataset, &progress);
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

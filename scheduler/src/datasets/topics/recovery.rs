//! The position of a table whose rows are not those of its last commit: it was restored, overwritten, or lost a partition.
//!
//! The topic is read again. A table without a key leaves out the offsets that it has; in one with a key, repeats change nothing.
use std::collections::BTreeMap;

use ancho_control::{
    raft::submit::propose,
    state::{Command, Dataset, FIRST_POSITION, PositionUpdate, Table},
};
use ancho_core::{
    error::{Error, Result},
    ids::{TableId, WriteId},
    source::remote::kafka::{
        OFFSET, ON_LOST_MESSAGES, PARTITION, ReadOptions, Start,
        position::{Extent, TopicPosition},
    },
};
use ancho_sources::topic::Topic;
use arrow::{
    array::AsArray,
    datatypes::{Int32Type, Int64Type},
};
use datafusion::{functions_aggregate::expr_fn::max, logical_expr::ident};
use futures::FutureExt;

use super::plan;
use crate::{
    context::StatementContext,
    datasets::apply::{declared, loadable},
};

/// Whether no partition was lost since its position was stored.
pub(super) fn is_complete(table: &Table) -> bool {
    table.dataset.as_ref().is_some_and(|dataset| dataset.refreshed_at_ms.is_some())
}

/// The offsets at which a new dataset begins.
pub(super) async fn firsts(topic: &dyn Topic, extent: &Extent, start: Start) -> Result<Vec<i64>> {
    match start {
        Start::Earliest => Ok(extent.starts.clone()),
        Start::Latest => Ok(extent.ends.clone()),
        Start::Time(time_ms) => topic.offsets_at(&extent.ends, time_ms).await,
    }
}

/// The offsets at which a table began.
pub(super) fn recorded_firsts(table: &Table, extent: &Extent) -> Option<Vec<i64>> {
    Some(TopicPosition::parse(table.params.get(FIRST_POSITION)?)?.firsts_in(extent))
}

/// Where a table without a position began.
pub(super) async fn position(
    engine: &StatementContext,
    (topic, extent): (&dyn Topic, &Extent),
    options: &ReadOptions,
    table: &Table,
) -> Result<TopicPosition> {
    let stored = last_offsets(engine, table.id).boxed().await?;
    let is_beyond = |&(partition, last): &(usize, i64)| extent.ends.get(partition).is_none_or(|end| last >= *end);
    if let Some((partition, last)) = stored.into_iter().find(is_beyond).filter(|_| !options.skips_lost) {
        return Err(Error::invalid(format!(
            "the table has offset {last} of partition {partition}, which the topic has not reached; if the topic was \
             created again, set `{ON_LOST_MESSAGES}: skip`, or apply the dataset once with `mode: file_create`"
        )));
    }
    let firsts = match recorded_firsts(table, extent) {
        Some(firsts) => firsts,
        None => firsts(topic, extent, options.start).await?,
    };
    Ok(TopicPosition::at(extent, &firsts))
}

/// The highest stored offset of each partition.
async fn last_offsets(engine: &StatementContext, table: TableId) -> Result<BTreeMap<usize, i64>> {
    let batches = engine.attempts(|state, attempt| async move {
        let rows = plan::stored(&loadable(&state, table)?)?;
        attempt.collect(rows.aggregate([ident(PARTITION)], [max(ident(OFFSET))])?.build()?).await
    });
    let mut lasts = BTreeMap::new();
    for batch in batches.await? {
        let rows = batch.column(0).as_primitive::<Int32Type>().iter().zip(batch.column(1).as_primitive::<Int64Type>());
        // Statements may have inserted rows without an offset.
        lasts.extend(rows.filter_map(|(partition, last)| Some((usize::try_from(partition?).ok()?, last?))));
    }
    Ok(lasts)
}

/// Stores the position from which the topic is read again, and marks the dataset as loaded.
///
/// # Errors
/// `Conflict` if the table has changed since `table`.
pub(super) async fn commit(engine: &StatementContext, table: &Table, position: PositionUpdate) -> Result<()> {
    // An apply may have changed the definition meanwhile.
    let now = loadable(&*engine.node().linearizable().await?, table.id)?;
    let command = Command::CommitWrite {
        table: table.id,
        write_id: WriteId::new(),
        overwrite: false,
        parts: Vec::new(),
        refreshed: Some(Dataset { refreshed_at_ms: None, served: None, ..declared(&now)?.clone() }),
        based_on: Some((table.id, table.version)),
        request: None,
        schema_version: table.schema_version,
    };
    propose(engine.node(), Command::WithPositions { command: Box::new(command), positions: vec![position] })
        .boxed()
        .await?;
    tracing::info!(dataset = %table.name, "the topic is read again, since the table's rows were restored or lost");
    Ok(())
}

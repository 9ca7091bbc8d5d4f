//! `cdc:` datasets, whose changes a client sends.
//!
//! The scheduler that receives a request stages and commits it as a stream does its batch, and the comparison of positions
//! orders the requests of different schedulers. No source can repeat these rows, so nothing copies the table again.
//!
//! * `applying` – `apply` and `refresh`; `continued` – updates that need a stored row
mod applying;
mod continued;

use std::{sync::Arc, time::Duration};

use ancho_control::state::{ClusterState, Table, TableName};
use ancho_core::{
    clock::now_ms,
    error::{Condition, Error, ErrorKind, Result},
    source::remote::{cdc::Push, mapping},
    spec::DatasetSpec,
};
use ancho_sources::{changes::Followed, push::Decoder};
use arrow::datatypes::{Field, FieldRef, Schema};
use futures::{FutureExt, future::BoxFuture};
use tokio::time::{Instant, sleep, timeout_at};

pub(crate) use self::applying::{apply, check_source};
use super::{Fault, backlog::Backlog, change_set::ChangeSet, checkpoint::Checkpoint, metrics, remote_of, stage::stage};
use crate::{
    context::StatementContext,
    datasets::{apply::declared, note},
    retry::{passes, surface},
    write::{pushes::Turn, transaction::StreamTransaction},
};

/// How long a request waits for other requests to its dataset.
const WAIT_LIMIT: Duration = Duration::from_secs(30);
const OWNER_WAIT: Duration = Duration::from_secs(10);
const OWNER_PAUSE: Duration = Duration::from_millis(50);
const CONFLICT_PAUSE: Duration = Duration::from_millis(5);

/// Commits the events of a request, and returns their number.
///
/// # Errors
/// `Unknown` if they may be committed. After any other error they are not.
pub(crate) fn receive(engine: StatementContext, name: String, push: Push) -> BoxFuture<'static, Result<usize>> {
    Box::pin(async move {
        let name = TableName::of_dataset(&name);
        let state = engine.node().linearizable().await?;
        engine.admit_changes(&name, &state)?;
        let (_room, turn) = engine.pushes.enter(&state, table_of(&state, &name)?.id, push.body.len())?;
        let (user, engine, deadline) = (&engine, engine.as_cluster(), Instant::now() + WAIT_LIMIT);
        let busy =
            || Error::exhausted(format!("dataset {name} is busy; send the events again")).with(Condition::Overloaded);
        let mut turn = timeout_at(deadline, turn.lock()).await.map_err(|_| busy())?;
        let (mut state, started) = (engine.node().linearizable().await?, Instant::now());
        while Instant::now() < deadline {
            let table = table_of(&state, &name)?;
            let error = match commit(&engine, &mut turn, (&state, &table), &push).boxed().await {
                Err(error) if error.kind != ErrorKind::Unknown => error,
                // A heartbeat does not show that refused events now pass.
                Ok(events @ 1..) => {
                    note(engine.node(), &name.to_string(), None).boxed().await;
                    return Ok(events);
                }
                ended => return ended,
            };
            sleep(CONFLICT_PAUSE).await;
            let newest = engine.node().linearizable().await?;
            let is_overtaken = newest.position(table.id) != state.position(table.id)
                || newest.table(&name).is_none_or(|now| now.schema_version != table.schema_version);
            // As a statement does, it waits for partitions that are loading or moving.
            if passes(&error) && started.elapsed() < OWNER_WAIT {
                sleep(OWNER_PAUSE).await;
            } else if !is_overtaken && error.kind != ErrorKind::Conflict {
                metrics::failed(&name.to_string());
                let error = surface(error);
                note(engine.node(), &name.to_string(), Some(&error)).boxed().await;
                return Err(user.hide_partition_keys(user.hide_values(error, &name, false)));
            }
            state = newest;
        }
        Err(busy())
    })
}

fn table_of(state: &ClusterState, name: &TableName) -> Result<Arc<Table>> {
    let table = state.table(name).filter(|table| table.is_pushed() && !name.is_pinned_copy());
    table.cloned().ok_or_else(|| Error::not_found(format!("there is no dataset {name} with `from: cdc:…`")))
}

fn decoder(spec: &DatasetSpec, stored: &Schema) -> Result<Box<dyn Decoder>> {
    let remote = remote_of(spec)?;
    let field = |stored: &FieldRef| {
        let data_type = mapping::declared_type(remote, stored.name()).unwrap_or_else(|| stored.data_type().clone());
        Field::new(stored.name(), data_type, true)
    };
    let schema = Arc::new(Schema::new(stored.fields().iter().map(field).collect::<Vec<_>>()));
    ancho_sources::decoder(
        remote,
        Followed { schema, primary_key: spec.acceleration.primary_key.clone(), all_columns: false },
    )
}

async fn commit(
    engine: &StatementContext,
    turn: &mut Turn,
    (state, table): (&ClusterState, &Arc<Table>),
    push: &Push,
) -> Result<usize> {
    let dataset = declared(table)?;
    let made_for = format!("{} {} {}", table.id, table.schema_version, dataset.definition);
    let known = match turn.take().filter(|(known, _)| *known == made_for) {
        Some(known) => known,
        None => (made_for, decoder(&dataset.spec()?, &table.schema.0)?),
    };
    let stored = Checkpoint::of(state, table.id).map(|checkpoint| checkpoint.position());
    let pushed = turn.insert(known).1.decode(push, stored.as_ref()).await?;
    let Some(position) = pushed.position else { return Ok(pushed.events) };
    let mut set = ChangeSet::default();
    if pushed.truncates {
        set.truncate();
    }
    if let Some(mut changes) = pushed.changes {
        continued::settle(engine, table, &mut changes, &pushed.sent, pushed.truncates).boxed().await?;
        set.push(changes)?;
    }
    let update = Checkpoint::at(&position).replacing(table.id, state.position(table.id).map(str::to_owned))?;
    let mut backlog = Backlog::default();
    backlog.push(set, position, now_ms());
    let batch = backlog.up_to(u64::MAX).ok_or_else(|| Error::internal("the events make no batch"))?;
    let transaction = StreamTransaction::new(engine.writer());
    stage(engine, &transaction, table.id, &batch).boxed().await.map_err(Fault::into_error)?;
    transaction.commit(vec![update]).boxed().await?;
    metrics::applied(&table.name.to_string(), batch.rows());
    Ok(pushed.events)
}

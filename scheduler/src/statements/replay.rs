//! Replays a bulk ingestion from its spool when an executor is lost. Each attempt is a new write, and at most one commits.
use std::sync::Arc;

use ancho_control::state::{ClusterState, Table};
use ancho_core::error::{Error, ErrorKind, Result};
use ancho_frontend::caller::Caller;
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use datafusion::{
    error::DataFusionError, execution::SendableRecordBatchStream, physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{FutureExt, StreamExt, TryStreamExt, future::BoxFuture, stream, stream::Fuse};
use metrics::counter;
use tokio::sync::Mutex;

use crate::{
    context::StatementContext,
    retry::{MAX_RESUMPTIONS, not_resumed, passes},
    spool::{RESUMED, Spool},
    write::{WriteKind, draws::Draws},
};

/// The rows of a client: those that it has sent, and those to come.
struct Input {
    schema: SchemaRef,
    spool: Spool,
    client: Fuse<SendableRecordBatchStream>,
    batches: u64,
    has_failed: bool,
}

impl Input {
    /// Cancel safe: a failed attempt drops it, and no batch may get lost.
    async fn next(&mut self) -> Option<Result<RecordBatch, DataFusionError>> {
        self.spool.make_room().await;
        let next = self.client.next().await?;
        self.batches += 1;
        match &next {
            Ok(batch) => self.spool.push(batch.clone()),
            Err(_) => self.has_failed = true,
        }
        Some(next)
    }
}

async fn from_start(input: &Arc<Mutex<Input>>) -> Result<SendableRecordBatchStream> {
    let mut input = Arc::clone(input).lock_owned().await;
    let (schema, spooled) = (Arc::clone(&input.schema), input.spool.read().await?);
    let rest = stream::unfold(input, |mut input| async move { Some((input.next().await?, input)) });
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, spooled.map_err(DataFusionError::from).chain(rest.fuse()))))
}

impl StatementContext {
    /// Writes a client's rows, with `Append` or `Fill`.
    pub(super) async fn ingest_replaying(
        &self,
        (state, table): (&ClusterState, &Table),
        rows: SendableRecordBatchStream,
        kind: WriteKind<'static>,
        caller: &Caller,
    ) -> Result<u64> {
        let draws = &Arc::<Draws>::default();
        if table.replicas() < 2 || self.spools.limit == 0 {
            return self.ingest_once((state, table), rows, kind, draws, caller).await;
        }
        let (schema, spool) = (rows.schema(), Spool::new(&self.spools));
        let input = &Arc::new(Mutex::new(Input { schema, spool, client: rows.fuse(), batches: 0, has_failed: false }));
        let rows = from_start(input).await?;
        let mut loss = match self.ingest_once((state, table), rows, kind, draws, caller).await {
            Err(error) if self.may_replay(input, &error).await => error,
            outcome => return outcome,
        };
        self.suspects().observe(&loss);
        for _ in 0..MAX_RESUMPTIONS {
            tracing::info!(table = %table.name, error = %loss, "replaying an ingestion");
            let received = input.lock().await.batches;
            loss = match self.replay(table, input, kind, draws, caller, &loss).boxed().await {
                Ok(outcome) => return outcome.inspect(|_| counter!(RESUMED, "kind" => "ingestion").increment(1)),
                Err(error) => error,
            };
            // After progress this is another loss, which gets its own time.
            if !passes(&loss) || input.lock().await.batches == received {
                break;
            }
        }
        Err(loss)
    }

    /// Tries for as long as any statement does. The inner result is final.
    async fn replay(
        &self,
        table: &Table,
        input: &Arc<Mutex<Input>>,
        kind: WriteKind<'static>,
        draws: &Arc<Draws>,
        caller: &Caller,
        loss: &Error,
    ) -> Result<Result<u64>> {
        self.write_attempts(|state, _| async move {
            // Defaults were filled in, and privileges checked, for these columns and this key.
            let now = state.tables.get(&table.id);
            let Some(now) = now.filter(|now| now.schema.0 == table.schema.0 && now.primary_key == table.primary_key)
            else {
                return Ok(Err(loss.clone()));
            };
            let rows = match caller.unless_gone(from_start(input).map(Ok::<_, Error>)).await? {
                Ok(rows) => rows,
                Err(cause) => return Ok(Err(not_resumed(loss, &cause))),
            };
            self.writer().check_owners(&state, now)?;
            match self.ingest_once((&state, now), rows, kind, draws, caller).await {
                Err(error) if self.may_replay(input, &error).await => Err(error.into()),
                outcome => Ok(outcome),
            }
        })
        .await
    }

    async fn may_replay(&self, input: &Mutex<Input>, error: &Error) -> bool {
        // An owner's restart is a conflict, but a conflict ends a transaction.
        let is_transient = passes(error) || (error.kind == ErrorKind::Conflict && self.transaction().is_none());
        // A broken connection to the client can look like a lost executor, and a replay would commit only some rows.
        is_transient && !input.lock().await.has_failed
    }

    fn ingest_once<'a>(
        &'a self,
        (state, table): (&'a ClusterState, &'a Table),
        rows: SendableRecordBatchStream,
        kind: WriteKind<'static>,
        draws: &Arc<Draws>,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<u64>> {
        draws.rewind(0);
        let draws = Some(Arc::clone(draws));
        match kind {
            WriteKind::Append => self.append_stream((state, table), rows, draws, caller).boxed(),
            _ => {
                let writer = self.writer().clone().with_draws(draws);
                async move { writer.ingest(state, table, rows, kind, caller).await }.boxed()
            }
        }
    }
}

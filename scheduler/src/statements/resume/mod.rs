//! Resumes a result whose executor is lost after rows went out: the query runs again on the same versions and with the
//! same `now()`, and the client gets the rows that it lacks.
mod sent;
mod stability;

use std::sync::Arc;

use ancho_control::state::ClusterState;
use ancho_core::{
    error::{Error, Result},
    ids::TableId,
    limits::watch::DEFAULT_PLANNING_TIME,
    sql_text::Text,
};
use ancho_planner::{
    attempt::{Attempt, used_tables::UsedTables},
    reads::ReadSet,
    refusal::PlanResult,
};
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Schema, SchemaRef},
};
use datafusion::{
    error::DataFusionError,
    execution::SendableRecordBatchStream,
    logical_expr::{LogicalPlan, execution_props::ExecutionProps},
    physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use metrics::counter;
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use self::{
    sent::{SentRows, differs},
    stability::{Overlap, overlap},
};
use super::{caching::Call, query::blaming};
use crate::{
    context::StatementContext,
    retry::{MAX_RESUMPTIONS, not_resumed, passes, surface},
    spool::RESUMED,
};

/// What it takes to run a query again.
pub(super) struct Resumption {
    context: StatementContext,
    sql: Text,
    parameters: Option<RecordBatch>,
    first_run: ExecutionProps,
    used: Arc<UsedTables>,
    /// Those of its transaction.
    reads: Option<Arc<ReadSet>>,
    overlap: Overlap,
    sent: Mutex<SentRows>,
    resumed: usize,
}

impl StatementContext {
    /// `None` if no second run could continue this attempt's result.
    pub(super) fn resumption(
        &self,
        (attempt, state): (&Attempt, &Arc<ClusterState>),
        call: Call<'_>,
        plan: &LogicalPlan,
    ) -> Option<Box<Resumption>> {
        let used = attempt.session().config().get_extension::<UsedTables>()?;
        let tables = used.tables();
        if self.spools.limit == 0 || tables.iter().all(|table| table.replicas() < 2) {
            return None;
        }
        // Uncommitted rows have no replicas, and the transaction's next statement may change them.
        let staged = self.transaction().map(|transaction| transaction.staged()).unwrap_or_default();
        if staged.keys().any(|partition| tables.iter().any(|table| table.partitions.contains_key(partition))) {
            return None;
        }
        Some(Box::new(Resumption {
            overlap: overlap(plan)?,
            context: self.reading(state),
            sql: call.sql.clone(),
            parameters: call.parameters.cloned(),
            first_run: attempt.session().execution_props().clone(),
            used,
            reads: self.transaction().map(|transaction| Arc::clone(transaction.reads())),
            sent: Mutex::new(SentRows::new(&self.spools)),
            resumed: 0,
        }))
    }
}

impl Resumption {
    /// The rows of the first run, and after a loss those of the next.
    pub(super) fn protect(self: Box<Self>, rows: SendableRecordBatchStream) -> SendableRecordBatchStream {
        let schema = rows.schema();
        let rows = stream::try_unfold((self, rows), |(mut this, mut rows)| async move {
            loop {
                let error = match rows.next().await {
                    None => return Ok::<_, Error>(None),
                    Some(Ok(batch)) => {
                        this.sent.get_mut().add(&batch).await;
                        return Ok(Some((batch, (this, rows))));
                    }
                    Some(Err(error)) => surface(Error::from(error)),
                };
                if !passes(&error) || this.resumed == MAX_RESUMPTIONS {
                    return Err(error);
                }
                this.resumed += 1;
                let schema = rows.schema();
                // Its tasks end, and free their memory.
                drop(rows);
                rows = this.resume(&schema, &error).boxed().await.map_err(|cause| not_resumed(&error, &cause))?;
            }
        });
        Box::pin(RecordBatchStreamAdapter::new(schema, rows.map_err(DataFusionError::from)))
    }

    async fn resume(&self, schema: &SchemaRef, loss: &Error) -> Result<SendableRecordBatchStream> {
        self.context.suspects().observe(loss);
        self.sent.lock().await.check()?;
        tracing::info!(error = %loss, "resuming a result");
        let _pins = self.context.version_pins.keep(&self.used);
        let attempts = self.context.attempts(|state, attempt| async move {
            let mut attempt = attempt.with_time_of(&self.first_run);
            if let Some(reads) = &self.reads {
                attempt = attempt.with_extension(Arc::clone(reads));
            }
            match self.unsent(&mut attempt, &state, schema).boxed().await {
                Ok(rows) => Ok(blaming(rows, attempt)),
                Err(failure) => Err(attempt.blame(failure).await),
            }
        });
        attempts.await.inspect(|_| counter!(RESUMED, "kind" => "result").increment(1))
    }

    async fn unsent(
        &self,
        attempt: &mut Attempt,
        state: &Arc<ClusterState>,
        schema: &SchemaRef,
    ) -> PlanResult<SendableRecordBatchStream> {
        let limit = self.context.request.settings.planning_timeout.unwrap_or(DEFAULT_PLANNING_TIME);
        let planning = async { Ok::<_, Error>(self.run(attempt, state).await) }.boxed();
        let rows = ancho_sql::limits::watched(&self.sql, limit, CancellationToken::new(), planning).await??;
        let used = attempt.session().config().get_extension::<UsedTables>().unwrap_or_default();
        if types(&rows.schema()) != types(schema) || versions(&used) != versions(&self.used) {
            return Err(differs().into());
        }
        let pool = &attempt.session().runtime_env().memory_pool;
        Ok(self.sent.lock().await.subtract_from(rows, self.overlap, pool).await?)
    }

    /// Plans from the text, since a plan may hold the former owners.
    async fn run(&self, attempt: &mut Attempt, state: &Arc<ClusterState>) -> PlanResult<SendableRecordBatchStream> {
        let (context, row) = (&self.context, self.parameters.as_ref());
        let plan = match context.request.part {
            Some(part) => context.plan_part(attempt, state, &self.sql, row, part).await?,
            None => context.authorized_plan((&*attempt, state), &self.sql, row).await?.ok_or_else(differs)?,
        };
        attempt.stream(plan).await
    }
}

fn types(schema: &Schema) -> Vec<DataType> {
    schema.fields().iter().map(|field| field.data_type().clone()).collect()
}

fn versions(used: &UsedTables) -> Vec<(TableId, u64)> {
    used.tables().iter().map(|table| (table.id, table.version)).collect()
}

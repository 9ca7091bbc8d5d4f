//! Runs statements that return rows.
use std::{sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, Result},
    sql_text::Text,
};
use ancho_frontend::service::{QueryStream, StatementKind};
use ancho_planner::{attempt::Attempt, catalog::past::PastTables, refusal::PlanResult};
use arrow::{
    array::RecordBatch,
    compute::concat_batches,
    datatypes::{DataType, SchemaRef},
};
use datafusion::{
    execution::SendableRecordBatchStream, logical_expr::LogicalPlan, physical_plan::stream::RecordBatchStreamAdapter,
    prelude::SessionContext, sql::parser::Statement as DfStatement,
};
use futures::{StreamExt, TryStreamExt, stream};

use super::{
    caching::{Call, Logical, Query},
    resume::Resumption,
    statement::Statement,
};
use crate::{context::StatementContext, results_cache::Lookup, retry::surface};

/// Time for the tasks of a failed query to end and give their memory back.
const RELEASE_TIME: Duration = Duration::from_millis(250);

impl StatementContext {
    pub(crate) async fn run_query(&self, sql: &Text, parameters: Option<RecordBatch>) -> Result<QueryStream> {
        if let Some(part) = self.request.part {
            let engine = self.hinted(sql)?;
            return Box::pin(engine.run_part(sql, parameters.as_ref(), part)).await;
        }
        let call = Call { sql, parameters: parameters.as_ref() };
        let (known, parsed) = match self.cached(call) {
            Some(cached) => (Some(cached), None),
            None => match self.parsed(sql).await? {
                Statement::Query(statement) => (self.take_announced(call), Some(statement)),
                Statement::Setting(statement) => return self.show_settings(&statement).map(single),
                Statement::Explain { inner, analyze, verbose, tree, json } => {
                    return self
                        .hinted(sql)?
                        .explained(&inner, [analyze, verbose, tree, json], parameters.as_ref())
                        .await;
                }
                Statement::User(statement) => {
                    self.check_outside_transaction(statement.name())?;
                    return Box::pin(statement.query(self)).await.map(single);
                }
                other => {
                    return Err(match other.kind() {
                        StatementKind::Update => Error::invalid("this statement yields no rows; run it as an update"),
                        StatementKind::Query => Error::internal("a query of unknown form"),
                    });
                }
            },
        };
        let engine = self.hinted(sql)?;
        let error = match engine.rows(call, known.as_ref(), parsed.as_ref()).await {
            Ok(rows) => return Ok(rows),
            Err(error) => error,
        };
        let Some(engine) = engine.without_estimates_after(&error) else { return Err(error) };
        tracing::debug!(%error, "planning a query again without estimates");
        tokio::time::sleep(RELEASE_TIME).await;
        Box::pin(engine.rows(call, known.as_ref(), parsed.as_ref())).await
    }

    /// `known` is the plan of an earlier call, if there is one.
    async fn rows(&self, call: Call<'_>, known: Option<&Query>, parsed: Option<&DfStatement>) -> Result<QueryStream> {
        self.attempts(|state, mut attempt| async move {
            let known = known.filter(|_| PastTables::refusal(attempt.session()).is_none());
            let query = if let Some(query) = self.usable(known, &state)? {
                self.for_values(&attempt, call, &query).await?
            } else {
                // A cached plan must have the names of its own state, where one may be shadowed by now.
                let parsed = parsed.filter(|_| !self.scope().depends_on_state());
                let reparsed = parsed.is_none().then(|| self.parse(call.sql, &state)).transpose()?;
                if let Some(statement) = &reparsed {
                    self.admit_in_state(statement, &state)?;
                }
                let ((Some(statement), _) | (None, Some(Statement::Query(statement)))) = (parsed, &reparsed) else {
                    return Err(Error::internal("a cached statement is no query").into());
                };
                Box::pin(self.plan_query((&attempt, &state), call, statement)).await?
            };
            let recording = match self.cached_result(call, &query, &state) {
                Lookup::Hit(rows) => return Ok(rows),
                Lookup::Run(recording) => recording,
            };
            let stream = match &query.plan.logical {
                Logical::Reusable(plan) => {
                    let bytes = plan.bytes();
                    let stream = attempt.stream_cached(plan, call.parameters).await;
                    if plan.bytes() != bytes {
                        self.cache(&query);
                    }
                    stream
                }
                Logical::Once(plan) => match local_answer(&attempt, plan).await? {
                    Some(batch) => return Ok(single(batch)),
                    None => attempt.stream(LogicalPlan::clone(plan)).await,
                },
            };
            let resumption = |attempt: &Attempt| match &query.plan.logical {
                Logical::Reusable(plan) => plan
                    .limited_by(call.parameters)
                    .ok()
                    .and_then(|plan| self.resumption((attempt, &state), call, &plan)),
                Logical::Once(plan) => self.resumption((attempt, &state), call, plan),
            };
            let rows = delivered(Arc::clone(&query.plan.schema), stream, attempt, resumption).await?;
            Ok(match recording {
                Some(recording) => recording.record(rows),
                None => rows,
            })
        })
        .await
    }
}

/// The result of an attempt, once its first rows are here.
pub(super) async fn delivered(
    schema: SchemaRef,
    stream: PlanResult<SendableRecordBatchStream>,
    attempt: Attempt,
    resumption: impl FnOnce(&Attempt) -> Option<Box<Resumption>>,
) -> PlanResult<QueryStream> {
    let stream = match stream {
        Ok(stream) => started(stream).await,
        Err(error) => Err(error),
    };
    match stream {
        Ok((rows, is_complete)) => {
            let resumption = if is_complete { None } else { resumption(&attempt) };
            let mut stream = blaming(rows, attempt);
            if let Some(resumption) = resumption {
                stream = resumption.protect(stream);
            }
            Ok(QueryStream { schema, stream })
        }
        Err(error) => Err(attempt.blame(error).await),
    }
}

/// Statements that the library answers without a physical plan.
async fn local_answer(attempt: &Attempt, plan: &LogicalPlan) -> Result<Option<RecordBatch>> {
    if !matches!(plan, LogicalPlan::DescribeTable(_) | LogicalPlan::Statement(_)) {
        return Ok(None);
    }
    let context = SessionContext::new_with_state(attempt.session().clone());
    let frame = context.execute_logical_plan(plan.clone()).await?;
    let schema = Arc::new(frame.schema().as_arrow().clone());
    let batches = frame.collect().await?;
    let batch = concat_batches(&schema, &batches).map_err(|e| Error::internal(e.to_string()))?;
    Ok(Some(batch))
}

pub(super) fn single(batch: RecordBatch) -> QueryStream {
    let schema = batch.schema();
    let rows = stream::once(async move { Ok(batch) });
    QueryStream { schema: Arc::clone(&schema), stream: Box::pin(RecordBatchStreamAdapter::new(schema, rows)) }
}

/// After the first batch, rows are held back for so long and up to so many bytes: a short answer goes out whole or not at all.
/// The time covers an executor that is killed after its last row, whose connections close only when its threads have ended.
const HOLD_BACK: (Duration, usize) = (Duration::from_secs(2), 1 << 20);
/// A complete answer of at most so many bytes goes out as one batch, which takes no further task.
const MAX_MERGED_BYTES: usize = 64 << 10;

/// Waits for the first rows: until they go out, a failed query can be planned again. Also says whether they are all.
async fn started(rows: SendableRecordBatchStream) -> PlanResult<(SendableRecordBatchStream, bool)> {
    let schema = rows.schema();
    let mut rows = rows.fuse();
    let mut first = Vec::from_iter(rows.next().await.transpose()?);
    let until = tokio::time::Instant::now() + HOLD_BACK.0;
    let mut bytes: usize = first.iter().map(RecordBatch::get_array_memory_size).sum();
    while bytes < HOLD_BACK.1
        && tokio::time::Instant::now() < until
        && let Ok(Some(batch)) = tokio::time::timeout_at(until, rows.next()).await
    {
        let batch = batch?;
        bytes += batch.get_array_memory_size();
        first.push(batch);
    }
    let is_complete = rows.is_done();
    if is_complete && first.len() > 1 && bytes <= MAX_MERGED_BYTES {
        first = merged(first);
    }
    let rest = rows.map(|batch| batch.map_err(|error| surface(Error::from(error)).into()));
    Ok((Box::pin(RecordBatchStreamAdapter::new(schema, stream::iter(first).map(Ok).chain(rest))), is_complete))
}

/// One batch with the same rows, unless it could have a dictionary, whose keys may overflow.
fn merged(batches: Vec<RecordBatch>) -> Vec<RecordBatch> {
    let is_flat =
        |own: &DataType| !own.is_nested() && !matches!(own, DataType::Dictionary(..) | DataType::RunEndEncoded(..));
    let schema = batches.first().map(RecordBatch::schema);
    let schema = schema.filter(|schema| schema.fields().iter().all(|field| is_flat(field.data_type())));
    let whole = schema.and_then(|schema| concat_batches(&schema, &batches).ok());
    whole.map_or(batches, |whole| vec![whole])
}

/// An error after the first rows also names the partition whose executor was lost.
pub(super) fn blaming(rows: SendableRecordBatchStream, attempt: Attempt) -> SendableRecordBatchStream {
    let (schema, attempt) = (rows.schema(), Arc::new(attempt));
    let rows = rows.or_else(move |error| {
        let attempt = Arc::clone(&attempt);
        async move { Err(attempt.blame(Error::from(error).into()).await.error.into()) }
    });
    Box::pin(RecordBatchStreamAdapter::new(schema, rows))
}

#[cfg(test)]
mod tests {
    use ancho_core::error::ErrorKind;
    use arrow::array::Int64Array;

    use super::*;

    /// One batch of `rows` rows, and half a second later the loss of the executor.
    fn lost_after(rows: i64) -> SendableRecordBatchStream {
        let batch = RecordBatch::try_from_iter([("k", Arc::new(Int64Array::from_iter_values(0..rows)) as _)]).unwrap();
        let lost = stream::once(async {
            tokio::time::sleep(Duration::from_millis(500)).await;
            Err(Error::unavailable("an executor was lost").into())
        });
        Box::pin(RecordBatchStreamAdapter::new(batch.schema(), stream::iter([Ok(batch)]).chain(lost)))
    }

    #[tokio::test(start_paused = true)]
    async fn a_short_answer_can_be_retried_when_its_executor_is_lost_after_the_last_row() {
        let failure = started(lost_after(1)).await.err().expect("no row goes out");
        assert_eq!(failure.error.kind, ErrorKind::Unavailable);
    }

    #[tokio::test(start_paused = true)]
    async fn a_complete_answer_tells_its_number_of_batches() {
        let batch = RecordBatch::try_from_iter([("k", Arc::new(Int64Array::from(vec![1])) as _)]).unwrap();
        let unknown = single(batch).stream.filter(|_| std::future::ready(true));
        let rows = Box::pin(RecordBatchStreamAdapter::new(unknown.get_ref().schema(), unknown));
        let (rows, is_complete) = started(rows).await.expect("rows go out");
        assert_eq!((is_complete, rows.size_hint()), (true, (1, Some(1))));
    }

    #[tokio::test(start_paused = true)]
    async fn a_small_answer_is_one_batch() {
        let batch =
            |keys: Vec<i64>| RecordBatch::try_from_iter([("k", Arc::new(Int64Array::from(keys)) as _)]).unwrap();
        let (whole, parts) = (batch(vec![1, 2, 3]), [batch(vec![1]), batch(vec![2, 3])]);
        let rows = Box::pin(RecordBatchStreamAdapter::new(whole.schema(), stream::iter(parts).map(Ok)));
        let (rows, _) = started(rows).await.expect("rows go out");
        assert_eq!(rows.try_collect::<Vec<_>>().await.unwrap(), [whole]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_long_answer_is_not_held_back() {
        let (mut rows, _) = started(lost_after(200_000)).await.expect("rows go out");
        assert_eq!(rows.next().await.unwrap().unwrap().num_rows(), 200_000);
        assert!(rows.next().await.unwrap().is_err());
    }
}

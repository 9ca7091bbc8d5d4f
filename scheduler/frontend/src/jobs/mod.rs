//! Statements that run in the background while their client polls.
//!
//! A job lives in the memory of the scheduler that started it, and only its owner can see it. Its result is kept until
//! nobody has asked for it for [`JOB_TIMEOUT`]; a job that still runs then is cancelled.
mod job;

use std::{
    collections::HashMap,
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};

use ancho_core::{
    error::{Error, Result},
    limits::too_large,
    sql_text::{Verb, statements},
};
use futures::{StreamExt, future::BoxFuture};
use parking_lot::Mutex;

pub use self::job::{Job, JobRows, JobState, kill_query};
use crate::{
    request::RequestContext,
    service::StatementKind,
    split::encoded_bytes,
    statements::{ScriptResult, Statements},
};

/// How long a job outlives its last use.
pub const JOB_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Clone, Copy)]
struct Limits {
    jobs: usize,
    jobs_per_owner: usize,
    bytes: usize,
    bytes_per_job: usize,
    timeout: Duration,
}

const LIMITS: Limits =
    Limits { jobs: 1024, jobs_per_owner: 256, bytes: 256 << 20, bytes_per_job: 64 << 20, timeout: JOB_TIMEOUT };

type Table = HashMap<String, Job>;

/// The jobs of a scheduler. Clones share them.
#[derive(Clone)]
pub struct Jobs {
    table: Arc<Mutex<Table>>,
    limits: Limits,
}

impl Default for Jobs {
    fn default() -> Self {
        Self { table: Arc::default(), limits: LIMITS }
    }
}

impl fmt::Debug for Jobs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Jobs").finish_non_exhaustive()
    }
}

impl Jobs {
    /// Starts `work` for the request of `statements`. It gets that context without the deadline, and with a query ID.
    ///
    /// # Errors
    /// `Exhausted` when there are too many jobs that still run or whose result has not been fetched.
    pub fn start(
        &self,
        statements: &Statements,
        kind: StatementKind,
        work: impl FnOnce(Statements) -> BoxFuture<'static, Result<ScriptResult>>,
    ) -> Result<Job> {
        let context = statements.context();
        let job = self.add(context, kind)?;
        let context = RequestContext { deadline: None, query_id: Some(job.query_id().into()), ..context.clone() };
        self.spawn(&job, work(statements.for_request(context)));
        Ok(job)
    }

    /// A job of this owner. Asking for it counts as a use.
    ///
    /// # Errors
    /// `NotFound`, also for another user's job.
    pub fn get(&self, owner: &str, id: &str) -> Result<Job> {
        let job = self.table.lock().get(id).filter(|job| job.owner() == owner).cloned();
        job.inspect(Job::touch).ok_or_else(|| {
            Error::not_found("the query is not known here: it has expired, or was started at another scheduler")
        })
    }

    /// The jobs of this owner. Listing them is no use.
    pub(crate) fn of_owner(&self, owner: &str) -> Vec<Job> {
        self.table.lock().values().filter(|job| job.owner() == owner).cloned().collect()
    }

    /// Forgets a job, and frees its result.
    pub(crate) fn remove(&self, job: &Job) {
        self.table.lock().remove(job.id());
        job.remove();
    }

    fn add(&self, context: &RequestContext, kind: StatementKind) -> Result<Job> {
        let (owner, Limits { jobs, jobs_per_owner, .. }) = (context.principal.owner(), self.limits);
        let mut table = self.table.lock();
        let owned = table.values().filter(|job| job.owner() == owner).count();
        if (owned >= jobs_per_owner && !evict(&mut table, Some(owner)))
            || (table.len() >= jobs && !evict(&mut table, None))
        {
            return Err(Error::exhausted(format!(
                "too many background queries ({jobs_per_owner} per user, {jobs} in all); fetch or cancel some first"
            )));
        }
        let job = Job::new(context, kind, self.limits.timeout);
        table.insert(job.id().to_owned(), job.clone());
        Ok(job)
    }

    fn spawn(&self, job: &Job, work: BoxFuture<'static, Result<ScriptResult>>) {
        let (jobs, running) = (self.clone(), job.clone());
        let task = tokio::spawn(async move {
            let state = running.stopped().run_until_cancelled(jobs.collect(&running, work)).await;
            if let Some(state) = state {
                running.finish(state.unwrap_or_else(JobState::Failed));
            }
        });
        let (table, job) = (Arc::downgrade(&self.table), job.clone());
        tokio::spawn(async move {
            let watch = async {
                if let Err(error) = task.await {
                    job.finish(JobState::Failed(Error::internal(format!("the query ended abnormally: {error}"))));
                }
            };
            tokio::join!(watch, expire(table, &job));
        });
    }

    async fn collect(&self, job: &Job, work: BoxFuture<'static, Result<ScriptResult>>) -> Result<JobState> {
        let mut rows = match work.await? {
            ScriptResult::Changed(changed) => return Ok(JobState::Changed(changed)),
            ScriptResult::Rows(rows) => rows,
        };
        let mut batches = Vec::new();
        while let Some(batch) = rows.rows.next().await.transpose()? {
            if let Err(error) = self.reserve(job, encoded_bytes(&batch)) {
                return Ok(JobState::TooLarge(error));
            }
            batches.push(batch);
        }
        Ok(JobState::Rows(Arc::new(JobRows { schema: rows.schema, batches })))
    }

    /// Makes room for more rows of a job, at the expense of results that were fetched.
    fn reserve(&self, job: &Job, bytes: usize) -> Result<()> {
        let mut table = self.table.lock();
        if job.add_bytes(bytes) > self.limits.bytes_per_job {
            let limit = self.limits.bytes_per_job;
            return Err(too_large(format!("the result is larger than {limit} bytes; run the query in the foreground")));
        }
        while table.values().map(Job::bytes).sum::<usize>() > self.limits.bytes {
            if !evict(&mut table, None) {
                return Err(Error::exhausted("the memory for results of background queries is full; fetch some first"));
            }
        }
        Ok(())
    }
}

/// Whether a text has `CREATE API KEY`. It must not run as a job: any credential of its user could fetch the new key.
pub(crate) fn returns_secret(sql: &str) -> bool {
    statements(sql).into_iter().any(|statement| Verb::of(statement) == Verb::CreateKey)
}

/// Removes the least recently used of the jobs whose outcome has been delivered.
fn evict(table: &mut Table, owner: Option<&str>) -> bool {
    let delivered = table.values().filter(|job| job.is_delivered() && owner.is_none_or(|owner| job.owner() == owner));
    let Some(job) = delivered.min_by_key(|job| job.expires()).cloned() else { return false };
    table.remove(job.id());
    job.remove();
    true
}

async fn expire(table: Weak<Mutex<Table>>, job: &Job) {
    let idle = async {
        while job.expires() > tokio::time::Instant::now() {
            tokio::time::sleep_until(job.expires()).await;
        }
    };
    job.removed().run_until_cancelled(idle).await;
    if let Some(table) = table.upgrade() {
        table.lock().remove(job.id());
    }
    job.remove();
}

#[cfg(test)]
mod tests {
    use ancho_core::error::ErrorKind;
    use arrow::array::{Int64Array, RecordBatch};
    use futures::{FutureExt, future, stream};

    use super::*;
    use crate::statements::EdgeRows;

    const PATIENCE: Duration = Duration::from_secs(60);

    fn start(jobs: &Jobs, rows: i64) -> Result<Job> {
        let batch = RecordBatch::try_from_iter([("n", Arc::new(Int64Array::from_iter_values(0..rows)) as _)]).unwrap();
        let rows = EdgeRows { schema: batch.schema(), rows: stream::iter([Ok(batch)]).boxed() };
        let job = jobs.add(&RequestContext::default(), StatementKind::Query)?;
        jobs.spawn(&job, future::ready(Ok(ScriptResult::Rows(rows))).boxed());
        Ok(job)
    }

    #[tokio::test]
    async fn only_delivered_results_make_room() {
        let jobs = Jobs { limits: Limits { jobs_per_owner: 1, bytes_per_job: 8000, ..LIMITS }, ..Jobs::default() };
        let first = start(&jobs, 3).unwrap();
        assert!(matches!(first.wait(PATIENCE).await, JobState::Rows(rows) if rows.num_rows() == 3));
        assert_eq!(jobs.get("another", first.id()).err().unwrap().kind, ErrorKind::NotFound);
        assert_eq!(start(&jobs, 3).err().unwrap().kind, ErrorKind::Exhausted);
        first.mark_delivered();
        let large = start(&jobs, 10_000).unwrap();
        assert!(jobs.get("", first.id()).is_err());
        assert!(matches!(large.wait(PATIENCE).await, JobState::TooLarge(_)));
        assert_eq!(large.bytes(), 0);
    }

    #[tokio::test]
    async fn an_abandoned_job_is_cancelled() {
        let jobs = Jobs { limits: Limits { timeout: Duration::from_millis(10), ..LIMITS }, ..Jobs::default() };
        let job = jobs.add(&RequestContext::default(), StatementKind::Query).unwrap();
        jobs.spawn(&job, future::pending().boxed());
        assert!(matches!(job.wait(PATIENCE).await, JobState::Failed(error) if error.kind == ErrorKind::Cancelled));
        assert!(jobs.get("", job.id()).is_err());
    }
}

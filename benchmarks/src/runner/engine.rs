//! What the suite asks of an engine.

use super::mixed::{MixedLoad, MixedRun};
use ancho_macros::async_trait;
use arrow::record_batch::RecordBatch;
use serde::Deserialize;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// The rows of one run with the time it took.
#[derive(Debug)]
pub struct TimedResult {
    /// All rows; at least one batch, without rows when the result has none.
    pub batches: Vec<RecordBatch>,
    /// From handing over the SQL text to having the last row as Arrow.
    pub elapsed: Duration,
}

impl TimedResult {
    /// Number of rows over all batches.
    pub fn row_count(&self) -> usize {
        self.batches.iter().map(RecordBatch::num_rows).sum()
    }
}

/// One query of a concurrent client.
#[derive(Debug, Clone, Copy, Deserialize)]
pub struct ClientRun {
    /// Its latency in milliseconds.
    pub ms: f64,
    pub rows: usize,
}

/// Several clients' queries, run at the same time.
#[derive(Debug, Deserialize)]
pub struct ConcurrentRun {
    /// Milliseconds from the start to the last client's last row.
    pub ms: f64,
    /// For each client its queries, in the order of the scripts.
    pub clients: Vec<Vec<ClientRun>>,
}

/// A database with the TPC-H tables loaded, which runs one query at a time.
#[async_trait]
pub trait SqlEngine: Send {
    /// The name in reports.
    fn name(&self) -> &str;

    /// Whether the engine shares no code with the one under test, so that its answers can judge.
    fn is_independent(&self) -> bool {
        false
    }

    /// Runs a query to its end and gives all its rows. A result without rows comes as one empty batch,
    /// so that its columns are known.
    async fn run(&mut self, sql: &str) -> anyhow::Result<Vec<RecordBatch>>;

    /// As [`SqlEngine::run`], timed. An engine whose answers take a detour on their way here (a file
    /// that another process writes) measures inside, so that the detour does not count.
    async fn run_timed(&mut self, sql: &str) -> anyhow::Result<TimedResult> {
        let start = Instant::now();
        let batches = self.run(sql).await?;
        Ok(TimedResult { batches, elapsed: start.elapsed() })
    }

    /// Runs a query and gives the time that its planning took, where the engine tells; `None` otherwise.
    async fn planning(&mut self, _sql: &str) -> anyhow::Result<Option<Duration>> {
        Ok(None)
    }

    /// Runs the scripts at the same time, each as a client that sends one query after the other.
    async fn run_concurrently(&mut self, _scripts: &[Vec<String>]) -> anyhow::Result<ConcurrentRun> {
        anyhow::bail!("this engine takes only one client")
    }

    /// Runs a statement that writes, and returns its row count.
    async fn run_update(&mut self, _sql: &str) -> anyhow::Result<i64> {
        anyhow::bail!("writes are not supported for {}", self.name())
    }

    /// Runs queries while another connection writes.
    async fn run_mixed(&mut self, _load: &MixedLoad) -> anyhow::Result<MixedRun> {
        anyhow::bail!("a second connection is not supported for {}", self.name())
    }

    /// Stops the engine and starts it again on the same files.
    async fn restart_processes(&mut self) -> anyhow::Result<()> {
        anyhow::bail!("restarts are not supported for {}", self.name())
    }

    /// The names and IDs of its processes on this machine, where they are known.
    fn process_ids(&self) -> Vec<(String, u32)> {
        Vec::new()
    }

    /// The files and directories that hold its tables, where they are known.
    fn stored_paths(&self) -> Vec<PathBuf> {
        Vec::new()
    }

    /// The peak memory that it had at this point, if it only repeats recorded runs.
    fn recorded_peak_bytes(&self) -> Option<u64> {
        None
    }

    /// The size that its files had, if it only repeats recorded runs.
    fn recorded_stored_bytes(&self) -> Option<u64> {
        None
    }
}

/// Runs each script on its client, in a task of its own. The first failure cancels the others.
pub(super) async fn run_in_tasks<E: SqlEngine + 'static>(
    clients: Vec<E>,
    scripts: &[Vec<String>],
) -> anyhow::Result<ConcurrentRun> {
    let start = Instant::now();
    let mut tasks = JoinSet::new();
    for (position, (mut client, script)) in clients.into_iter().zip(scripts.iter().cloned()).enumerate() {
        tasks.spawn(async move {
            let mut runs = Vec::new();
            for sql in script {
                let result = client.run_timed(&sql).await?;
                runs.push(ClientRun { ms: result.elapsed.as_secs_f64() * 1000.0, rows: result.row_count() });
            }
            anyhow::Ok((position, runs))
        });
    }
    let mut finished = vec![Vec::new(); scripts.len()];
    while let Some(joined) = tasks.join_next().await {
        let (position, runs) = joined??;
        finished[position] = runs;
    }
    Ok(ConcurrentRun { ms: start.elapsed().as_secs_f64() * 1000.0, clients: finished })
}

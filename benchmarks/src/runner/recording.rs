//! A peer that runs before the engine under test, for data of which the disk holds only one copy.

use std::{
    collections::{HashMap, VecDeque},
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use ancho_macros::async_trait;
use anyhow::Context;
use arrow::record_batch::RecordBatch;

use super::{
    engine::{ConcurrentRun, SqlEngine, TimedResult},
    measurement::stored_bytes,
};
use crate::resident::peak_resident_bytes;

const MISSING: &str = "this did not succeed when the peer ran alone";

/// The successful runs by their texts, each with the peak memory after it.
#[derive(Default)]
struct Runs {
    queries: HashMap<String, VecDeque<(TimedResult, u64)>>,
    clients: HashMap<Vec<Vec<String>>, VecDeque<(ConcurrentRun, u64)>>,
}

fn lock(runs: &Mutex<Runs>) -> MutexGuard<'_, Runs> {
    runs.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns `engine` with its runs being recorded, and an engine that later gives their answers and times again.
///
/// # Errors
/// Its files cannot be listed.
pub fn record(engine: Box<dyn SqlEngine>) -> anyhow::Result<[Box<dyn SqlEngine>; 2]> {
    let runs: Arc<Mutex<Runs>> = Arc::default();
    let replay: Box<dyn SqlEngine> = Box::new(Replay {
        name: engine.name().to_owned(),
        is_independent: engine.is_independent(),
        stored_bytes: stored_bytes(engine.as_ref())?,
        peak_bytes: 0,
        runs: Arc::clone(&runs),
    });
    let recorder: Box<dyn SqlEngine> = Box::new(Recorder { engine, runs });
    Ok([recorder, replay])
}

struct Recorder {
    engine: Box<dyn SqlEngine>,
    runs: Arc<Mutex<Runs>>,
}

impl Recorder {
    fn peak_bytes(&self) -> u64 {
        self.engine.process_ids().into_iter().filter_map(|(_, pid)| peak_resident_bytes(pid)).sum()
    }
}

#[async_trait]
impl SqlEngine for Recorder {
    fn name(&self) -> &str {
        self.engine.name()
    }

    async fn run(&mut self, sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
        self.engine.run(sql).await
    }

    async fn run_timed(&mut self, sql: &str) -> anyhow::Result<TimedResult> {
        let result = self.engine.run_timed(sql).await?;
        let copy = TimedResult { batches: result.batches.clone(), elapsed: result.elapsed };
        lock(&self.runs).queries.entry(sql.to_owned()).or_default().push_back((copy, self.peak_bytes()));
        Ok(result)
    }

    async fn run_concurrently(&mut self, scripts: &[Vec<String>]) -> anyhow::Result<ConcurrentRun> {
        let run = self.engine.run_concurrently(scripts).await?;
        let copy = ConcurrentRun { ms: run.ms, clients: run.clients.clone() };
        lock(&self.runs).clients.entry(scripts.to_vec()).or_default().push_back((copy, self.peak_bytes()));
        Ok(run)
    }

    async fn restart_processes(&mut self) -> anyhow::Result<()> {
        self.engine.restart_processes().await
    }

    fn process_ids(&self) -> Vec<(String, u32)> {
        self.engine.process_ids()
    }

    fn stored_paths(&self) -> Vec<PathBuf> {
        self.engine.stored_paths()
    }
}

struct Replay {
    name: String,
    is_independent: bool,
    stored_bytes: u64,
    /// After the run that was replayed last.
    peak_bytes: u64,
    runs: Arc<Mutex<Runs>>,
}

#[async_trait]
impl SqlEngine for Replay {
    fn name(&self) -> &str {
        &self.name
    }

    fn is_independent(&self) -> bool {
        self.is_independent
    }

    async fn run(&mut self, sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
        Ok(self.run_timed(sql).await?.batches)
    }

    async fn run_timed(&mut self, sql: &str) -> anyhow::Result<TimedResult> {
        let next = lock(&self.runs).queries.get_mut(sql).and_then(VecDeque::pop_front);
        let (result, peak_bytes) = next.context(MISSING)?;
        self.peak_bytes = peak_bytes;
        Ok(result)
    }

    async fn run_concurrently(&mut self, scripts: &[Vec<String>]) -> anyhow::Result<ConcurrentRun> {
        let next = lock(&self.runs).clients.get_mut(scripts).and_then(VecDeque::pop_front);
        let (run, peak_bytes) = next.context(MISSING)?;
        self.peak_bytes = peak_bytes;
        Ok(run)
    }

    /// The recorded runs had their restarts.
    async fn restart_processes(&mut self) -> anyhow::Result<()> {
        Ok(())
    }

    fn recorded_peak_bytes(&self) -> Option<u64> {
        Some(self.peak_bytes)
    }

    fn recorded_stored_bytes(&self) -> Option<u64> {
        Some(self.stored_bytes)
    }
}

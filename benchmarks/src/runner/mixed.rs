//! Queries on one connection while another commits at a fixed rate. `python/clients.py` does the same for DuckDB.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use futures::future::try_join;
use serde::Deserialize;
use tokio::time::{Instant, sleep_until};

use super::engine::SqlEngine;

/// The statements of both connections.
#[derive(Debug)]
pub struct MixedLoad {
    /// They run in turn and without a pause, each at least once, until the last write has ended.
    pub queries: Vec<String>,
    pub writes: Vec<String>,
    /// Write n is due after n times this. One that is late begins at once.
    pub interval: Duration,
}

/// All runs, in their order.
#[derive(Debug, Deserialize)]
pub struct MixedRun {
    pub queries: Vec<Timing>,
    pub writes: Vec<Timing>,
}

/// One run of a statement.
#[derive(Debug, Clone, Copy, Deserialize)]
pub struct Timing {
    /// Since the start of the load.
    pub start_ms: f64,
    pub ms: f64,
    /// Returned, or changed.
    pub rows: u64,
}

impl MixedLoad {
    /// Runs it on two connections to one database.
    ///
    /// # Errors
    /// A statement fails, which ends the other connection's too.
    pub async fn run(&self, reader: &mut dyn SqlEngine, writer: &mut dyn SqlEngine) -> anyhow::Result<MixedRun> {
        let (began, is_written) = (Instant::now(), AtomicBool::new(false));
        let writing = async {
            let (mut runs, mut due) = (Vec::new(), began);
            for sql in &self.writes {
                sleep_until(due).await;
                due += self.interval;
                let start = Instant::now();
                let rows = writer.run_update(sql).await?;
                runs.push(Timing::ending_now(began, start, u64::try_from(rows)?));
            }
            is_written.store(true, Ordering::Relaxed);
            anyhow::Ok(runs)
        };
        let reading = async {
            let mut runs = Vec::new();
            for sql in self.queries.iter().cycle() {
                if runs.len() >= self.queries.len() && is_written.load(Ordering::Relaxed) {
                    break;
                }
                let start = Instant::now();
                let rows = reader.run_timed(sql).await?.row_count();
                runs.push(Timing::ending_now(began, start, rows as u64));
            }
            anyhow::Ok(runs)
        };
        let (writes, queries) = try_join(writing, reading).await?;
        Ok(MixedRun { queries, writes })
    }
}

impl Timing {
    fn ending_now(began: Instant, start: Instant, rows: u64) -> Self {
        Self { start_ms: (start - began).as_secs_f64() * 1e3, ms: start.elapsed().as_secs_f64() * 1e3, rows }
    }
}

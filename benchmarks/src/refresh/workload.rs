//! A steady stream of changes to `orders`, and the client that sees them arrive.

use std::{
    fs,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::Context;
use arrow::{
    array::AsArray,
    compute::cast,
    datatypes::{DataType, TimeUnit, TimestampMicrosecondType},
};

use super::orders::Orders;
use crate::{
    postgres::{Server, output_of},
    resident::status_bytes,
    runner::SqlEngine,
};

/// What one call of `change_orders` changes, apart from a marker.
const ROWS_PER_TRANSACTION: f64 = 10.0;
const MARKERS_PER_SECOND: f64 = 50.0;
/// Queries without a pause would take the cores from what they measure.
const QUERY_PAUSE: Duration = Duration::from_millis(50);

/// How many transactions run, and how fast. The last one has a marker, so all are visible once that is.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Workload {
    transactions_per_second: f64,
    marker_every: u64,
    markers: u64,
}

/// What a client saw during a workload.
#[derive(Debug, Clone, Default)]
pub struct Observed {
    /// Of each marker: from its commit to the first answer that had it.
    pub lags_ms: Vec<f64>,
    /// The time of each query.
    pub queries_ms: Vec<f64>,
    /// For each process, its resident bytes after each query; empty without Linux's `/proc`.
    pub resident_bytes: Vec<Vec<f64>>,
}

impl Workload {
    /// About `rate` changed rows a second, for about `duration`.
    pub fn new(rate: u32, duration: Duration) -> Self {
        let transactions_per_second = f64::from(rate) / ROWS_PER_TRANSACTION;
        let marker_every = (transactions_per_second / MARKERS_PER_SECOND).round().max(1.0);
        let markers = (transactions_per_second * duration.as_secs_f64() / marker_every).round().max(1.0);
        Self { transactions_per_second, marker_every: marker_every as u64, markers: markers as u64 }
    }

    /// Rows that it inserts, updates or deletes, without the markers.
    pub fn changed_rows(&self) -> u64 {
        self.transactions() * ROWS_PER_TRANSACTION as u64
    }

    fn transactions(&self) -> u64 {
        self.markers * self.marker_every
    }

    /// Commits the changes, once per table, and gives the seconds that it took.
    ///
    /// # Errors
    /// A transaction fails.
    pub async fn commit(&self, orders: &Orders) -> anyhow::Result<f64> {
        self.call(&orders.server, "change_orders", orders.keys()).await
    }

    /// Each transaction calls `procedure` with `size` and the distance between markers.
    pub(super) async fn call(&self, server: &Server, procedure: &str, size: u64) -> anyhow::Result<f64> {
        let script = server.dir().join("changes.sql");
        fs::write(&script, format!("CALL {procedure}({size}, {})\n", self.marker_every))?;
        // One client, so that markers commit in order and no transaction can deadlock.
        let mut pgbench = server.command("pgbench");
        pgbench.args(["--no-vacuum", "--protocol", "prepared", "--file"]).arg(&script);
        pgbench.arg(format!("--rate={}", self.transactions_per_second));
        pgbench.arg(format!("--transactions={}", self.transactions()));
        let start = Instant::now();
        output_of(pgbench).await?;
        Ok(start.elapsed().as_secs_f64())
    }

    /// Queries the dataset until it has every marker, and reads the memory of the processes `pids` meanwhile.
    ///
    /// # Errors
    /// A query fails.
    pub async fn observe(&self, engine: &mut dyn SqlEngine, pids: &[u32]) -> anyhow::Result<Observed> {
        self.observe_table("orders", engine, pids).await
    }

    pub(super) async fn observe_table(
        &self,
        table: &str,
        engine: &mut dyn SqlEngine,
        pids: &[u32],
    ) -> anyhow::Result<Observed> {
        let mut observed = Observed { resident_bytes: vec![Vec::new(); pids.len()], ..Observed::default() };
        while (observed.lags_ms.len() as u64) < self.markers {
            tokio::time::sleep(QUERY_PAUSE).await;
            let next = observed.lags_ms.len() + 1;
            let answer = engine.run_timed(&format!("SELECT updated_at FROM {table} WHERE id <= -{next}")).await?;
            // The server runs on this machine, so both times are of one clock.
            let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).context("read the clock")?.as_secs_f64() * 1e3;
            observed.queries_ms.push(answer.elapsed.as_secs_f64() * 1e3);
            for batch in &answer.batches {
                let times = cast(batch.column(0), &DataType::Timestamp(TimeUnit::Microsecond, None))?;
                let micros = times.as_primitive::<TimestampMicrosecondType>().values();
                observed.lags_ms.extend(micros.iter().map(|committed| now_ms - *committed as f64 / 1e3));
            }
            for (samples, pid) in observed.resident_bytes.iter_mut().zip(pids) {
                samples.extend(status_bytes(*pid, "VmRSS:").map(|bytes| bytes as f64));
            }
        }
        Ok(observed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_workload_ends_with_a_marker() {
        let usual = Workload::new(5000, Duration::from_secs(60));
        assert_eq!(usual, Workload { transactions_per_second: 500.0, marker_every: 10, markers: 3000 });
        assert_eq!(usual.changed_rows(), 300_000);
        let least = Workload::new(10, Duration::from_millis(1));
        assert_eq!(least, Workload { transactions_per_second: 1.0, marker_every: 1, markers: 1 });
    }
}

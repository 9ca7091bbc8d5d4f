//! Runs the queries on one cluster after the other, and reads each node's CPU time around them.

use super::report::{ClusterCpu, QueryCpu, ScaleOutReport};
use crate::compare::{RowSet, diff_with};
use crate::findings::percentile;
use crate::runner::{SqlEngine, SuiteOptions};
use crate::tpch::{Query, query};
use anyhow::{Context, ensure};
use std::collections::BTreeMap;
use std::fs;

/// The unit of times in `/proc`: Linux's `USER_HZ`.
const TICKS_PER_SECOND: f64 = 100.0;

/// A measurement in progress.
pub struct ScaleOut {
    options: SuiteOptions,
    /// Each query's first answer, which all later ones must equal.
    answers: BTreeMap<usize, RowSet>,
    report: ScaleOutReport,
}

impl ScaleOut {
    /// Takes the scale, the queries, the numbers of runs and the timeout from `options`.
    pub fn new(options: SuiteOptions) -> Self {
        let report = ScaleOutReport { scale: options.scale, repeat: options.repeat, clusters: Vec::new() };
        Self { options, answers: BTreeMap::new(), report }
    }

    /// Measures one cluster. `clocks` gives the CPU seconds that its nodes have used so far, the scheduler first.
    ///
    /// # Errors
    /// When a query fails or gives other rows than its first run did, or a clock cannot be read.
    pub async fn add(
        &mut self,
        executors: usize,
        engine: &mut dyn SqlEngine,
        clocks: impl Fn() -> anyhow::Result<Vec<f64>>,
    ) -> anyhow::Result<()> {
        let (cpu, _) = self.time(executors, engine, clocks, |_| Ok(())).await?;
        self.report.clusters.push(cpu);
        Ok(())
    }

    /// The CPU times of one cluster, and each query's median elapsed seconds. `limit` is called with `true` before the
    /// timed runs and with `false` after them, so that warming up runs at full speed.
    pub async fn time(
        &mut self,
        executors: usize,
        engine: &mut dyn SqlEngine,
        clocks: impl Fn() -> anyhow::Result<Vec<f64>>,
        limit: impl Fn(bool) -> anyhow::Result<()>,
    ) -> anyhow::Result<(ClusterCpu, Vec<f64>)> {
        let (warmup, repeat) = (self.options.warmup, self.options.repeat);
        ensure!(repeat > 0, "the number of timed runs must be above zero");
        let (mut queries, mut elapsed) = (Vec::new(), Vec::new());
        for number in self.options.queries.clone() {
            let query = query(number).with_context(|| format!("there is no TPC-H query {number}"))?;
            let place = || format!("Q{number} on a cluster of size {executors}");
            self.run(engine, query, warmup).await.with_context(place)?;
            limit(true)?;
            let before = clocks()?;
            elapsed.push(percentile(&self.run(engine, query, repeat).await.with_context(place)?, 50));
            let used = clocks()?.into_iter().zip(before).map(|(after, before)| (after - before) / repeat as f64);
            queries.push(QueryCpu { number, node_seconds: used.collect() });
            limit(false)?;
        }
        Ok((ClusterCpu { executors, queries }, elapsed))
    }

    /// The number of rows of each query that has run.
    pub fn row_counts(&self) -> BTreeMap<usize, usize> {
        self.answers.iter().map(|(number, rows)| (*number, rows.rows.len())).collect()
    }

    /// The clusters measured so far.
    pub fn report(&self) -> &ScaleOutReport {
        &self.report
    }

    async fn run(&mut self, engine: &mut dyn SqlEngine, query: &Query, times: usize) -> anyhow::Result<Vec<f64>> {
        let timeout = self.options.timeout;
        let mut seconds = Vec::new();
        for _ in 0..times {
            let answer = tokio::time::timeout(timeout, engine.run_timed(query.sql)).await;
            let answer = answer.with_context(|| format!("no answer within {timeout:?}"))??;
            seconds.push(answer.elapsed.as_secs_f64());
            let rows = RowSet::from_batches(&answer.batches)?;
            let first = self.answers.entry(query.number).or_insert_with(|| rows.clone());
            diff_with(first, &rows, &query.diff_options()).context("the rows differ from those of the first run")?;
        }
        Ok(seconds)
    }
}

/// The user and system time that a process has used, with that of its ended threads.
///
/// # Errors
/// Without Linux's `/proc`, or when the process is gone.
pub fn cpu_seconds(pid: u32) -> anyhow::Result<f64> {
    let path = format!("/proc/{pid}/stat");
    let stat = fs::read_to_string(&path).with_context(|| format!("read the CPU time in {path} (Linux only)"))?;
    let ticks = cpu_ticks(&stat).with_context(|| format!("{path} has no CPU times"))?;
    Ok(ticks as f64 / TICKS_PER_SECOND)
}

fn cpu_ticks(stat: &str) -> Option<u64> {
    // The name in parentheses may contain anything, so fields count from its end.
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    let user: u64 = fields.nth(11)?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    Some(user + system)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ancho_macros::async_trait;
    use arrow::array::{ArrayRef, Int64Array, RecordBatch};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    /// Gives one number as every answer, and counts its runs.
    struct Constant(i64, Arc<AtomicU32>);

    #[async_trait]
    impl SqlEngine for Constant {
        fn name(&self) -> &str {
            "constant"
        }

        async fn run(&mut self, _sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
            self.1.fetch_add(1, Ordering::Relaxed);
            let column: ArrayRef = Arc::new(Int64Array::from(vec![self.0]));
            Ok(vec![RecordBatch::try_from_iter([("n", column)])?])
        }
    }

    #[tokio::test]
    async fn only_timed_runs_count_and_clusters_must_agree() {
        let runs = Arc::new(AtomicU32::new(0));
        let clocks = || -> anyhow::Result<Vec<f64>> {
            let runs = f64::from(runs.load(Ordering::Relaxed));
            Ok(vec![runs, 5.0 * runs])
        };
        let mut measurement = ScaleOut::new(SuiteOptions { queries: vec![6], ..SuiteOptions::new(1.0, 2) });
        measurement.add(1, &mut Constant(1, runs.clone()), clocks).await.expect("measured");
        assert_eq!(runs.load(Ordering::Relaxed), 4);
        assert_eq!(measurement.report().clusters[0].queries[0].node_seconds, [1.0, 5.0]);

        let error = measurement.add(2, &mut Constant(2, runs.clone()), clocks).await.expect_err("other rows");
        assert!(format!("{error:#}").starts_with("Q6 on a cluster of size 2: the rows differ"), "{error:#}");
    }

    #[test]
    fn user_and_system_time_add_up() {
        assert_eq!(cpu_ticks("7 (a) b) S 1 7 7 0 -1 4194304 90 0 3 0 120 34 5 6 20 0 9 0 100"), Some(154));
        assert_eq!(cpu_ticks("7 (a) S 1"), None);
    }
}

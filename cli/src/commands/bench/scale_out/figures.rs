//! The sections that measure one cluster, without CPU limits.
use std::{
    cell::Cell,
    io,
    time::{Duration, Instant},
};

use ancho_benchmarks::{
    clients::expect_integers,
    findings::percentile,
    runner::{DuckDbEngine, SqlEngine, SuiteOptions, run_suite},
    scale_out::ScaleOut,
    tpch::Table,
};
use anyhow::{Context, ensure};
use arrow::{array::AsArray, datatypes::Float64Type};

use super::{Bench, clusters::IMPORT_EXECUTORS, tables::Layout};
use crate::commands::bench::{cores, import::import, peers::start_duckdb};

const SHARE_AIM: f64 = 0.35;
const DUCKDB_AIM: f64 = 1.3;
const EXCHANGE_AIM: f64 = 1.5;
const WRITE_AIM_SECONDS: f64 = 2.0;

const MOST_ROWS: &str = "SELECT CAST(max(n) AS DOUBLE) FROM \
    (SELECT sum(\"rows\") AS n FROM system.partitions WHERE table_name = 'lineitem' GROUP BY owners)";

/// Few rows, so that what a shuffle sends beside them shows.
const GROUPS: i64 = 20_000;
/// The hint gives the stages as many tasks as those of a large table.
const GROUP_BY: &str =
    "/*+ disable_rules(ancho_size_stages) */ SELECT count(*), max(s) FROM (SELECT sum(k) AS s FROM t GROUP BY g)";

impl Bench<'_> {
    pub(super) async fn share(&mut self) -> anyhow::Result<()> {
        self.imported().await?;
        let mut sql = self.clusters.sql().await?;
        let batches = sql.run(MOST_ROWS).await?;
        let most = batches.iter().find_map(|batch| batch.column(0).as_primitive::<Float64Type>().iter().next()?);
        let (most, all) = (most.context("lineitem has no partitions")?, self.data.row_count(Table::Lineitem) as f64);
        self.findings.cost("share: lineitem on the busiest executor", "rows", most, ("all", all), Some(SHARE_AIM));

        let mut scan = ScaleOut::new(SuiteOptions { queries: vec![1], ..self.options.clone() });
        let (cpu, _) = scan.time(IMPORT_EXECUTORS, &mut sql, || self.clusters.clocks(), |_| Ok(())).await?;
        let used = &cpu.queries[0].node_seconds[1..];
        let (most, all) = (percentile(used, 100), used.iter().sum::<f64>());
        self.findings.cost("share: CPU time of Q1 on the busiest executor", "s", most, ("all", all), Some(SHARE_AIM));
        Ok(())
    }

    pub(super) async fn import(&mut self) -> anyhow::Result<()> {
        self.imported().await?;
        let duckdb = start_duckdb(&self.data.dataset(), &self.options).await?;
        let mut engines: [Box<dyn SqlEngine>; 2] = [Box::new(self.clusters.sql().await?), Box::new(duckdb)];
        self.clusters.enforce(true)?;
        let report = run_suite(&mut engines, &self.options, &mut io::stdout()).await?;
        let total = |engine: usize| -> Option<f64> {
            report.queries.iter().map(|query| query.results.get(engine)?.median_ms).sum()
        };
        let (ours, theirs) = total(0).zip(total(1)).filter(|_| report.failed() == 0).context("a query failed")?;
        self.findings.cost("import: TPC-H on 4 executors", "ms", ours, (DuckDbEngine::NAME, theirs), Some(DUCKDB_AIM));
        Ok(())
    }

    async fn imported(&mut self) -> anyhow::Result<()> {
        self.loaded(self.data, Layout::Imported, IMPORT_EXECUTORS).await?;
        self.clusters.start(IMPORT_EXECUTORS, u32::try_from(cores().div_ceil(IMPORT_EXECUTORS))?).await?;
        self.clusters.settle().await
    }

    pub(super) async fn exchange(&mut self) -> anyhow::Result<()> {
        let (few, many) = (self.exchanged_kilobytes(2).await?, self.exchanged_kilobytes(32).await?);
        self.findings.cost("exchange: a GROUP BY at 32 streams", "kB", many, ("2 streams", few), Some(EXCHANGE_AIM));
        Ok(())
    }

    async fn exchanged_kilobytes(&mut self, streams: u32) -> anyhow::Result<f64> {
        let (_, executors) = self.args.first_and_last();
        self.clusters.select(None).await?;
        self.clusters.start_with(executors, streams, &[format!("--streams={streams}")]).await?;
        let mut sql = self.clusters.sql().await?;
        sql.update(&format!("CREATE TABLE t (k BIGINT, g BIGINT) PARTITION BY (bucket({}, k))", self.args.buckets))
            .await?;
        sql.update(&format!("INSERT INTO t SELECT n, n * 7919 FROM generate_series(1, {GROUPS}) AS s(n)")).await?;
        let mut sent = Vec::new();
        // The first run opens connections and fetches statistics.
        for _ in 0..=self.args.repeat {
            expect_integers(&mut sql, GROUP_BY, &[GROUPS, GROUPS]).await?;
            // Tasks send their metrics after the last row.
            tokio::time::sleep(Duration::from_millis(500)).await;
            sent.push(self.clusters.reply_bytes()? as f64 / 1e3);
        }
        let kilobytes = percentile(&sent.windows(2).map(|pair| pair[1] - pair[0]).collect::<Vec<_>>(), 50);
        ensure!(kilobytes > 0.0, "ss reports no sent bytes");
        Ok(kilobytes)
    }

    pub(super) async fn repartition(&mut self) -> anyhow::Result<()> {
        let (_, executors) = self.args.first_and_last();
        self.clusters.select(None).await?;
        self.clusters.start(executors, self.args.streams).await?;
        let (clusters, buckets) = (&self.clusters, 2 * i64::from(self.args.buckets));
        import(&clusters.program, clusters.url(), &self.data.dir, "orders", &["--primary-key", "o_orderkey"]).await?;
        clusters.settle().await?;
        clusters.enforce(true)?;
        let (mut sql, mut writer, done) = (clusters.sql().await?, clusters.sql().await?, Cell::new(false));
        let alter = async {
            let start = Instant::now();
            sql.update(&format!("ALTER TABLE orders PARTITION BY (bucket({buckets}, o_orderkey))")).await?;
            done.set(true);
            anyhow::Ok(start.elapsed().as_secs_f64())
        };
        let write = async {
            let mut seconds = Vec::new();
            while !done.get() {
                let start = Instant::now();
                writer.update("UPDATE orders SET o_shippriority = o_shippriority + 1 WHERE o_orderkey = 1").await?;
                seconds.push(start.elapsed().as_secs_f64());
            }
            anyhow::Ok(seconds)
        };
        let (elapsed, writes) = tokio::try_join!(alter, write)?;
        let partitions = "SELECT count(*) FROM system.partitions WHERE table_name = 'orders'";
        expect_integers(&mut sql, partitions, &[buckets]).await?;
        // The generator leaves this column at 0.
        let expected = [self.data.row_count(Table::Orders) as i64, writes.len() as i64];
        expect_integers(&mut sql, "SELECT count(*), sum(o_shippriority) FROM orders", &expected).await?;
        self.findings.note(format!("repartitioning orders took {elapsed:.1} s, beside {} updates", writes.len()));
        let longest = percentile(&writes, 100);
        self.findings.cost("repartition: the longest write", "s", longest, ("the limit", WRITE_AIM_SECONDS), Some(1.0));
        Ok(())
    }
}

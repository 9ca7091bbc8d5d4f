//! Short queries with fresh literals through the PostgreSQL port, in turns with the same queries on DuckDB.

use std::ops::RangeFrom;

use anyhow::ensure;

use super::{
    DashboardBench,
    port::Port,
    shapes::{DASHBOARD, Query, Shape, TWO_DAYS, draw},
};
use crate::{
    clients::ROUNDS,
    findings::percentile,
    python::PythonEnv,
    runner::{ConcurrentRun, DuckDbEngine, SqlEngine},
    scale_out::cpu_seconds,
    short::line,
};

const DUCKDB: &str = DuckDbEngine::NAME;

/// The runs of one side.
#[derive(Default)]
struct Totals {
    latencies_ms: Vec<f64>,
    elapsed_ms: f64,
    /// Of the scheduler or DuckDB, and of the executors.
    cpu_ms: [f64; 2],
}

impl Totals {
    fn add(&mut self, run: &ConcurrentRun, cpu_before: [f64; 2], cpu_after: [f64; 2]) {
        self.latencies_ms.extend(run.clients.iter().flatten().map(|query| query.ms));
        self.elapsed_ms += run.ms;
        for ((total, before), after) in self.cpu_ms.iter_mut().zip(cpu_before).zip(cpu_after) {
            *total += (after - before) * 1e3;
        }
    }

    fn per_query(&self, total: f64) -> f64 {
        total / self.latencies_ms.len() as f64
    }

    /// The inverse of the rate of all clients.
    fn time(&self) -> f64 {
        self.per_query(self.elapsed_ms)
    }
}

/// The same queries on Ancho and on DuckDB.
#[derive(Default)]
struct Sides {
    ours: Totals,
    theirs: Totals,
}

/// Queries that no earlier call has drawn.
struct Draws {
    shapes: &'static [Shape],
    numbers: RangeFrom<u64>,
}

impl Draws {
    fn scripts(&mut self, clients: usize, each: usize) -> anyhow::Result<Vec<Vec<Query>>> {
        let mut scripts = Vec::new();
        for _ in 0..clients {
            let script = self.numbers.by_ref().take(each).map(|number| draw(self.shapes, number));
            scripts.push(script.collect::<anyhow::Result<Vec<Query>>>()?);
        }
        Ok(scripts)
    }
}

/// The ratios to DuckDB that the project aims at.
struct Aims {
    time: f64,
    p99: Option<f64>,
    scheduler_cpu: Option<f64>,
}

impl DashboardBench<'_> {
    /// The dashboard's first runs, and then its queries from each of these numbers of clients.
    ///
    /// # Errors
    /// A query fails or has a wrong answer.
    pub async fn dashboard(&mut self, python: &PythonEnv, clients: &[usize]) -> anyhow::Result<()> {
        let aims = Aims { time: 1.0, p99: Some(1.0), scheduler_cpu: Some(0.15) };
        self.beside_duckdb(python, "dashboard", &DASHBOARD, clients, &aims).await
    }

    /// A count of two days by three groups, from one client.
    ///
    /// # Errors
    /// A query fails or has a wrong answer.
    pub async fn two_days(&mut self, python: &PythonEnv) -> anyhow::Result<()> {
        let aims = Aims { time: 1.5, p99: None, scheduler_cpu: None };
        self.beside_duckdb(python, "two days", &TWO_DAYS, &[1], &aims).await
    }

    async fn beside_duckdb(
        &mut self,
        python: &PythonEnv,
        what: &str,
        shapes: &'static [Shape],
        client_counts: &[usize],
        aims: &Aims,
    ) -> anyhow::Result<()> {
        let url = self.target.postgres_url.clone();
        let mut draws = Draws { shapes, numbers: 0.. };
        let mut single = Port::connect(python, &url, 1, &[]).await?;
        let mut first = Sides::default();
        self.round(&draws.scripts(1, shapes.len())?, &mut single, &mut first).await?;
        self.findings.cost(
            &format!("{what}, first runs"),
            "ms",
            first.ours.time(),
            (DUCKDB, first.theirs.time()),
            None,
        );

        // Warms both sides, and tells how many queries fill a round.
        let mut warm = Sides::default();
        let round_ms = (self.duration / ROUNDS).as_secs_f64() * 1e3;
        while warm.ours.elapsed_ms <= round_ms {
            self.round(&draws.scripts(1, shapes.len())?, &mut single, &mut warm).await?;
        }
        let per_round = warm.ours.latencies_ms.len();

        for &clients in client_counts {
            for (name, prepared) in [(what.to_owned(), &[][..]), (format!("{what}, prepared"), shapes)] {
                let mut port = Port::connect(python, &url, clients, prepared).await?;
                let mut sides = Sides::default();
                for _ in 0..ROUNDS {
                    self.round(&draws.scripts(clients, per_round.div_ceil(clients))?, &mut port, &mut sides).await?;
                }
                self.report(&line(&name, clients), &sides, aims);
            }
        }
        Ok(())
    }

    /// Runs the scripts through the port and on DuckDB, and then checks every answer.
    async fn round(&mut self, scripts: &[Vec<Query>], port: &mut Port, sides: &mut Sides) -> anyhow::Result<()> {
        let before = self.target.cpu_seconds()?;
        let (run, rows) = port.run(scripts).await?;
        sides.ours.add(&run, before, self.target.cpu_seconds()?);
        let texts: Vec<Vec<String>> =
            scripts.iter().map(|script| script.iter().map(|query| query.sql.clone()).collect()).collect();
        let before = self.duckdb_cpu_seconds()?;
        let run = self.reference.duckdb.run_concurrently(&texts).await?;
        sides.theirs.add(&run, [before, 0.0], [self.duckdb_cpu_seconds()?, 0.0]);

        let texts = texts.concat();
        ensure!(rows.len() == texts.len(), "{} queries have {} answers", texts.len(), rows.len());
        for (sql, found) in texts.iter().zip(&rows) {
            self.reference.check_text(sql, found).await?;
        }
        Ok(())
    }

    fn duckdb_cpu_seconds(&self) -> anyhow::Result<f64> {
        self.reference.duckdb.process_ids().into_iter().map(|(_, pid)| cpu_seconds(pid)).sum()
    }

    fn report(&mut self, name: &str, Sides { ours, theirs }: &Sides, aims: &Aims) {
        self.findings.cost(name, "ms", ours.time(), (DUCKDB, theirs.time()), Some(aims.time));
        let p99 = |side: &Totals| percentile(&side.latencies_ms, 99);
        let name = format!("  p99 of {} queries", ours.latencies_ms.len());
        self.findings.cost(&name, "ms", p99(ours), (DUCKDB, p99(theirs)), aims.p99);
        let whole = ("duckdb, whole query", theirs.per_query(theirs.cpu_ms[0]));
        let [scheduler, executors] = ours.cpu_ms.map(|total| ours.per_query(total));
        self.findings.cost("  scheduler's CPU for each query", "ms", scheduler, whole, aims.scheduler_cpu);
        self.findings.cost("  executors' CPU for each query", "ms", executors, whole, None);
    }
}

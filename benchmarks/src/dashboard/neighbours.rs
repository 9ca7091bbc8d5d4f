//! Short queries and single-row inserts beside other work, against the same alone; and what they cost that work.

use std::{
    cell::{Cell, RefCell},
    sync::mpsc,
    time::Duration,
};

use anyhow::{Context, ensure};
use arrow::record_batch::RecordBatch;
use futures::future::try_join_all;

use super::{
    DashboardBench,
    shapes::{DASHBOARD, LARGE, LONG, draw},
};
use crate::{
    clients::{Clients, ROUNDS, Timings, expect_integers},
    findings::percentile,
    runner::{FlightSqlEngine, SqlEngine},
    storage::tables::{CREATE_SINGLES, insert_single},
};

const LONG_CLIENTS: usize = 4;
const LARGE_CLIENTS: usize = 8;

/// A query's text and its rows.
type Answer = (String, Vec<RecordBatch>);

/// Clients over Flight SQL. Their answers are checked at the end, so that this takes no time from the cluster.
struct Load {
    url: String,
    queries: Clients,
    inserts: Clients,
    answers: RefCell<Vec<Answer>>,
}

impl Load {
    fn new(url: &str) -> Self {
        Self {
            url: url.to_owned(),
            queries: Clients::new(url),
            inserts: Clients::new(url),
            answers: RefCell::default(),
        }
    }

    /// One client of the dashboard.
    async fn short_queries(&self, duration: Duration) -> anyhow::Result<Timings> {
        let (sender, receiver) = mpsc::channel::<Answer>();
        let step = async move |ancho: &mut FlightSqlEngine, _: usize, number: i64| -> anyhow::Result<()> {
            let sql = draw(&DASHBOARD, number.unsigned_abs())?.sql;
            let rows = ancho.run(&sql).await.with_context(|| sql.clone())?;
            Ok(sender.send((sql, rows))?)
        };
        let timings = self.queries.run(1, duration, step).await?;
        self.answers.borrow_mut().extend(receiver.try_iter());
        Ok(timings)
    }

    /// One client of the dashboard, and one that inserts.
    async fn short_statements(&self, duration: Duration) -> anyhow::Result<[Timings; 2]> {
        let insert = async move |ancho: &mut FlightSqlEngine, client: usize, number: i64| -> anyhow::Result<()> {
            let rows = ancho.update(&insert_single(client, number.unsigned_abs())).await?;
            ensure!(rows == 1, "an insert of one row reports {rows}");
            Ok(())
        };
        let (queries, inserts) = tokio::try_join!(self.short_queries(duration), self.inserts.run(1, duration, insert))?;
        Ok([queries, inserts])
    }

    async fn long_query(&self, sql: &str) -> anyhow::Result<()> {
        let mut ancho = FlightSqlEngine::connect("ancho", &self.url).await?;
        let rows = ancho.run(sql).await.with_context(|| sql.to_owned())?;
        self.answers.borrow_mut().push((sql.to_owned(), rows));
        Ok(())
    }
}

/// Queries, and the cluster's CPU time while they ran.
#[derive(Default)]
struct Work {
    queries: usize,
    cpu_seconds: f64,
}

impl Work {
    fn add(&mut self, queries: usize, cpu_seconds: f64) {
        self.queries += queries;
        self.cpu_seconds += cpu_seconds;
    }

    fn rate(&self) -> f64 {
        self.queries as f64 / self.cpu_seconds
    }
}

/// Runs `foreground` while `clients` repeat `step`, which gets the client's index. Waits for the steps that have begun,
/// and returns the number of all.
async fn beside<T>(
    foreground: impl Future<Output = anyhow::Result<T>>,
    clients: usize,
    step: &impl AsyncFn(usize) -> anyhow::Result<()>,
) -> anyhow::Result<(T, usize)> {
    let (over, steps) = (&Cell::new(false), &Cell::new(0_usize));
    let foreground = async {
        let result = foreground.await;
        over.set(true);
        result
    };
    let background = try_join_all((0..clients).map(|client| async move {
        loop {
            step(client).await?;
            steps.set(steps.get() + 1);
            if over.get() {
                return anyhow::Ok(());
            }
        }
    }));
    let (result, _) = tokio::try_join!(foreground, background)?;
    Ok((result, steps.get()))
}

impl DashboardBench<'_> {
    /// Short statements beside clients of a long join, and then the joins' rate for each CPU second.
    ///
    /// # Errors
    /// A statement fails or has a wrong answer.
    pub async fn beside_long_queries(&mut self) -> anyhow::Result<()> {
        let load = Load::new(&self.target.flight_url);
        let step = async |_: usize| load.long_query(LONG[0]).await;
        self.latencies(&load, &format!("{LONG_CLIENTS} long queries"), LONG_CLIENTS, &step).await?;

        let (mut short, mut long, mut shared) = (Work::default(), Work::default(), Work::default());
        let mut shorts_beside = 0.0;
        let cpu = || self.target.cpu_seconds().map(|[scheduler, executors]| scheduler + executors);
        let round = self.duration / ROUNDS;
        for _ in 0..ROUNDS {
            let before = cpu()?;
            let count = load.short_queries(round).await?.latencies.len();
            short.add(count, cpu()? - before);

            let before = cpu()?;
            let wait = async {
                tokio::time::sleep(round).await;
                anyhow::Ok(())
            };
            let ((), count) = beside(wait, LONG_CLIENTS, &step).await?;
            long.add(count, cpu()? - before);

            let before = cpu()?;
            let (timings, count) = beside(load.short_queries(round), LONG_CLIENTS, &step).await?;
            shared.add(count, cpu()? - before);
            shorts_beside += timings.count() as f64;
        }
        shared.cpu_seconds -= shorts_beside / short.rate();
        self.findings.rate(
            "long queries beside short ones, by CPU time",
            shared.rate(),
            ("alone", long.rate()),
            Some(0.9),
        );
        self.check_answers(&load).await
    }

    /// Short statements beside queries that each want all memory.
    ///
    /// # Errors
    /// A statement fails or has a wrong answer.
    pub async fn beside_large_queries(&mut self) -> anyhow::Result<()> {
        let load = Load::new(&self.target.flight_url);
        let step = async |client: usize| load.long_query(LARGE[client % LARGE.len()]).await;
        self.latencies(&load, &format!("{LARGE_CLIENTS} large queries"), LARGE_CLIENTS, &step).await?;
        self.check_answers(&load).await
    }

    /// Short statements while `import` runs again and again.
    ///
    /// # Errors
    /// A statement or an import fails, or an answer is wrong.
    pub async fn beside_import(&mut self, import: impl AsyncFn(usize) -> anyhow::Result<()>) -> anyhow::Result<()> {
        let load = Load::new(&self.target.flight_url);
        self.latencies(&load, "an import", 1, &import).await?;
        self.check_answers(&load).await
    }

    async fn latencies(
        &mut self,
        load: &Load,
        neighbour: &str,
        clients: usize,
        step: &impl AsyncFn(usize) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut ancho = FlightSqlEngine::connect("ancho", &load.url).await?;
        ancho.update(CREATE_SINGLES).await?;
        let round = self.duration / ROUNDS;
        let mut inserted = load.short_statements(round).await?[1].count();
        let (mut alone, mut shared): ([Vec<f64>; 2], [Vec<f64>; 2]) = Default::default();
        let mut steps = 0;
        for _ in 0..ROUNDS {
            let first = load.short_statements(round).await?;
            let (second, count) = beside(load.short_statements(round), clients, step).await?;
            steps += count;
            inserted += first[1].count() + second[1].count();
            for (all, timings) in alone.iter_mut().zip(first).chain(shared.iter_mut().zip(second)) {
                all.extend(timings.latencies.iter().map(|micros| micros / 1e3));
            }
        }
        let stored = "SELECT count(*), count(DISTINCT number) FROM singles";
        expect_integers(&mut ancho, stored, &[inserted, inserted]).await?;
        for ((what, shared), alone) in ["short queries", "inserts"].into_iter().zip(&shared).zip(&alone) {
            let p50 = format!("{what} beside {neighbour}, p50");
            let p99 = format!("  p99 of {}, during {steps} runs", shared.len());
            for (name, percent, aim) in [(p50, 50, 1.5), (p99, 99, 3.0)] {
                let (ours, baseline) = (percentile(shared, percent), percentile(alone, percent));
                self.findings.cost(&name, "ms", ours, ("alone", baseline), Some(aim));
            }
        }
        Ok(())
    }

    async fn check_answers(&mut self, load: &Load) -> anyhow::Result<()> {
        for (sql, rows) in load.answers.take() {
            self.reference.check(&sql, &rows).await?;
        }
        Ok(())
    }
}

//! What timed sections share: concurrent clients, checked answers and alternating rounds.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};
use arrow::{array::AsArray, datatypes::Int64Type};
use futures::{TryStreamExt, stream::FuturesUnordered};

use crate::{
    findings::percentile,
    runner::{FlightSqlEngine, SqlEngine},
};

/// The sides of a comparison take turns this often, and their medians count.
pub const ROUNDS: u32 = 3;

/// How long the last statements may take after the time is over.
const PATIENCE: Duration = Duration::from_secs(60);

/// Clients that each take one step after the other, over a connection of their own.
#[derive(Debug, Clone)]
pub struct Clients {
    url: String,
    /// Steps are numbered through the whole run, so that a round does not repeat the texts of the one before.
    next: Arc<AtomicI64>,
    setup: Vec<String>,
}

/// What a group of clients did.
#[derive(Debug)]
pub struct Timings {
    /// Of each step, in microseconds.
    pub latencies: Vec<f64>,
    seconds: f64,
}

impl Timings {
    /// Steps of all clients.
    pub fn count(&self) -> i64 {
        self.latencies.len() as i64
    }

    /// Steps per second.
    pub fn rate(&self) -> f64 {
        self.latencies.len() as f64 / self.seconds
    }
}

impl Clients {
    /// Clients of this Flight SQL address.
    pub fn new(url: &str) -> Self {
        Self { url: url.to_owned(), next: Arc::default(), setup: Vec::new() }
    }

    /// Clients that first run `sql`, such as a `SET`. They share the numbering with these.
    #[must_use]
    pub fn with_setup(&self, sql: &str) -> Self {
        let mut clients = self.clone();
        clients.setup.push(sql.to_owned());
        clients
    }

    /// Runs `count` clients for `duration`, each for at least one step. `step` gets the connection, the client's index
    /// and the step's number. The clients share one thread, as pgbench's do: waking other threads would take the cores
    /// from the cluster.
    ///
    /// # Errors
    /// A step fails or does not end.
    pub async fn run<S>(&self, count: usize, duration: Duration, step: S) -> anyhow::Result<Timings>
    where
        S: AsyncFn(&mut FlightSqlEngine, usize, i64) -> anyhow::Result<()> + Send + 'static,
    {
        let clients = self.clone();
        let work = move || -> anyhow::Result<Timings> {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(async {
                let running = clients.run_here(count, duration, &step);
                tokio::time::timeout(duration + PATIENCE, running).await.context("a statement does not end")?
            })
        };
        tokio::task::spawn_blocking(work).await?
    }

    async fn run_here<S>(&self, count: usize, duration: Duration, step: &S) -> anyhow::Result<Timings>
    where
        S: AsyncFn(&mut FlightSqlEngine, usize, i64) -> anyhow::Result<()>,
    {
        let mut connections = Vec::new();
        for _ in 0..count {
            let mut ancho = FlightSqlEngine::connect("ancho", &self.url).await?;
            for sql in &self.setup {
                ancho.update(sql).await?;
            }
            connections.push(ancho);
        }
        let start = Instant::now();
        let mut running = FuturesUnordered::new();
        for (client, mut ancho) in connections.into_iter().enumerate() {
            running.push(async move {
                let mut latencies = Vec::new();
                loop {
                    let sent = Instant::now();
                    step(&mut ancho, client, self.next.fetch_add(1, Ordering::Relaxed)).await?;
                    let answered = Instant::now();
                    latencies.push((answered - sent).as_secs_f64() * 1e6);
                    if answered >= start + duration {
                        return anyhow::Ok(latencies);
                    }
                }
            });
        }
        let mut latencies = Vec::new();
        while let Some(ended) = running.try_next().await? {
            latencies.extend(ended);
        }
        Ok(Timings { latencies, seconds: start.elapsed().as_secs_f64() })
    }
}

/// Measures the sides `0..N` in turns, [`ROUNDS`] times each, and gives the median of each side.
///
/// # Errors
/// A measurement fails.
pub async fn medians<const N: usize>(
    mut measure: impl AsyncFnMut(usize) -> anyhow::Result<f64>,
) -> anyhow::Result<[f64; N]> {
    let mut figures: [Vec<f64>; N] = std::array::from_fn(|_| Vec::new());
    for _ in 0..ROUNDS {
        for (side, of_side) in figures.iter_mut().enumerate() {
            of_side.push(measure(side).await?);
        }
    }
    Ok(figures.map(|of_side| percentile(&of_side, 50)))
}

/// Runs a query of `BIGINT` columns, whose values must be `expected`: column after column, each in ascending order.
///
/// # Errors
/// The query fails or has another answer.
pub async fn expect_integers(ancho: &mut FlightSqlEngine, sql: &str, expected: &[i64]) -> anyhow::Result<()> {
    let batches = ancho.run(sql).await.with_context(|| sql.to_owned())?;
    let mut found: Vec<Option<i64>> = Vec::with_capacity(expected.len());
    for column in 0..batches.first().map_or(0, |batch| batch.num_columns()) {
        let start = found.len();
        for batch in &batches {
            let values = batch.column(column).as_primitive_opt::<Int64Type>();
            found.extend(values.with_context(|| format!("{sql} gives another type than BIGINT"))?.iter());
        }
        found[start..].sort_unstable();
    }
    ensure!(found.iter().copied().eq(expected.iter().copied().map(Some)), "{sql} gives {found:?}, not {expected:?}");
    Ok(())
}

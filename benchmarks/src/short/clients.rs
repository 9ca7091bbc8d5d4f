//! Clients that each send one statement after the other, over a connection of their own.

use std::{
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::Context;
use tokio::task::JoinSet;

use super::statement::Statement;
use crate::runner::FlightSqlEngine;

/// How long the last statements may take after the time is over.
const PATIENCE: Duration = Duration::from_secs(60);

/// How to reach the cluster.
#[derive(Debug, Clone)]
pub(super) struct Clients {
    url: String,
    rows: i64,
    /// Statements are numbered through the whole run, so that a round does not repeat the texts of the one before.
    next: Arc<AtomicI64>,
    short_paths: bool,
}

/// What a group of clients did.
#[derive(Debug)]
pub(super) struct Timings {
    /// Of each statement, in microseconds.
    pub(super) latencies: Vec<f64>,
    seconds: f64,
}

impl Timings {
    pub(super) fn count(&self) -> i64 {
        self.latencies.len() as i64
    }

    /// Statements per second.
    pub(super) fn rate(&self) -> f64 {
        self.latencies.len() as f64 / self.seconds
    }
}

impl Clients {
    pub(super) fn new(url: &str, rows: i64) -> Self {
        Self { url: url.to_owned(), rows, next: Arc::default(), short_paths: true }
    }

    /// Clients whose sessions turn the short paths off.
    pub(super) fn on_ordinary_path(&self) -> Self {
        Self { short_paths: false, ..self.clone() }
    }

    /// Runs `count` clients for `duration`. They share one thread, as pgbench's do: waking other threads would take
    /// the cores from the cluster.
    pub(super) async fn run(&self, statement: Statement, count: usize, duration: Duration) -> anyhow::Result<Timings> {
        let clients = self.clone();
        let work = move || -> anyhow::Result<Timings> {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            runtime.block_on(async {
                let running = clients.run_here(statement, count, duration);
                tokio::time::timeout(duration + PATIENCE, running).await.context("a statement does not end")?
            })
        };
        tokio::task::spawn_blocking(work).await?
    }

    async fn run_here(&self, statement: Statement, count: usize, duration: Duration) -> anyhow::Result<Timings> {
        let mut connections = Vec::new();
        for _ in 0..count {
            let mut ancho = FlightSqlEngine::connect("ancho", &self.url).await?;
            if !self.short_paths {
                ancho.update("SET short_paths = off").await?;
            }
            connections.push(ancho);
        }
        let start = Instant::now();
        let mut tasks = JoinSet::new();
        for (client, ancho) in connections.into_iter().enumerate() {
            tasks.spawn(self.clone().send_until(ancho, client, statement, start + duration));
        }
        let mut latencies = Vec::new();
        while let Some(ended) = tasks.join_next().await {
            latencies.extend(ended??);
        }
        Ok(Timings { latencies, seconds: start.elapsed().as_secs_f64() })
    }

    /// Sends at least one statement.
    async fn send_until(
        self,
        mut ancho: FlightSqlEngine,
        client: usize,
        statement: Statement,
        end: Instant,
    ) -> anyhow::Result<Vec<f64>> {
        let mut latencies = Vec::new();
        loop {
            let sent = Instant::now();
            statement.run(&mut ancho, client, self.next.fetch_add(1, Ordering::Relaxed), self.rows).await?;
            let answered = Instant::now();
            latencies.push((answered - sent).as_secs_f64() * 1e6);
            if answered >= end {
                return Ok(latencies);
            }
        }
    }
}

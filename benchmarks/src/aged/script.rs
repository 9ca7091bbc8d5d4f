//! Runs the same statements on both engines, compares their answers, and reports their times.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use super::AgedBench;
use crate::{
    compare::{RowSet, diff},
    findings::percentile,
    runner::{DuckDbEngine, MixedLoad, Observations, SqlEngine, geometric_mean_ms, unix_seconds},
};

/// One run of a statement. Runs with the same label make one figure.
pub(super) struct Step {
    label: String,
    statement: Statement,
}

enum Statement {
    Query(String),
    Write(Commit),
    /// Named queries beside commits at an interval. What a query sees depends on its timing, so no answer is compared.
    Mixed(&'static [(&'static str, &'static str)], Vec<Commit>, Duration),
}

/// A statement that writes.
pub(super) struct Commit {
    label: String,
    sql: String,
    /// The rows that it must change.
    rows: u64,
}

impl Commit {
    pub(super) fn new(label: &str, sql: String, rows: u64) -> Self {
        Self { label: label.to_owned(), sql, rows }
    }

    pub(super) fn upsert(label: &str, table: &str, query: &str, rows: u64) -> Self {
        Self::new(label, format!("INSERT OR REPLACE INTO {table} {query}"), rows)
    }

    fn check(&self, changed: u64) -> anyhow::Result<()> {
        ensure!(changed == self.rows, "{changed} rows changed instead of {}", self.rows);
        Ok(())
    }
}

impl Step {
    pub(super) fn query(label: &str, sql: &str) -> Self {
        Self { label: label.to_owned(), statement: Statement::Query(sql.to_owned()) }
    }

    pub(super) fn write(label: &str, sql: String, rows: u64) -> Self {
        Self::commit(Commit::new(label, sql, rows))
    }

    pub(super) fn commit(commit: Commit) -> Self {
        Self { label: commit.label.clone(), statement: Statement::Write(commit) }
    }

    /// The labels of its runs begin with the phase.
    pub(super) fn mixed(
        phase: &str,
        queries: &'static [(&'static str, &'static str)],
        commits: Vec<Commit>,
        interval: Duration,
    ) -> Self {
        Self { label: phase.to_owned(), statement: Statement::Mixed(queries, commits, interval) }
    }

    /// Returns rows only for a query.
    async fn run(&self, engine: &mut dyn SqlEngine, observed: &mut Observations) -> anyhow::Result<RowSet> {
        let (start, timer) = (unix_seconds(), Instant::now());
        let (elapsed, batches) = match &self.statement {
            Statement::Query(sql) => {
                let result = engine.run_timed(sql).await?;
                (result.elapsed, result.batches)
            }
            Statement::Write(commit) => {
                let sql = commit.sql.as_str();
                let changed = engine.run_update(sql).await?;
                commit.check(u64::try_from(changed)?)?;
                (timer.elapsed(), Vec::new())
            }
            Statement::Mixed(queries, commits, interval) => {
                let load = MixedLoad {
                    queries: queries.iter().map(|(_, sql)| (*sql).to_owned()).collect(),
                    writes: commits.iter().map(|commit| commit.sql.clone()).collect(),
                    interval: *interval,
                };
                let runs = engine.run_mixed(&load).await?;
                for ((name, _), timing) in queries.iter().cycle().zip(runs.queries) {
                    observed.add_timing(format!("{}: {name}", self.label), engine.name(), start, timing);
                }
                for (commit, timing) in commits.iter().zip(runs.writes) {
                    commit.check(timing.rows)?;
                    observed.add_timing(format!("{}: {}", self.label, commit.label), engine.name(), start, timing);
                }
                (timer.elapsed(), Vec::new())
            }
        };
        observed.add_run(self.label.clone(), engine, start, Some(elapsed));
        RowSet::from_batches(&batches)
    }
}

/// Which of a statement's times counts.
#[derive(Clone, Copy)]
pub(super) enum Runs {
    First,
    /// The median of the others.
    Later,
    /// The median of all.
    All,
}

impl Runs {
    fn time(self, times: &[f64]) -> f64 {
        let (first, later) = times.split_at(times.len().min(1));
        match self {
            Self::First => percentile(first, 50),
            Self::Later => percentile(later, 50),
            Self::All => percentile(times, 50),
        }
    }
}

impl AgedBench<'_> {
    /// Runs all steps on DuckDB and then on Ancho, so that the compaction that they cause does not slow DuckDB.
    pub(super) async fn run(&mut self, steps: &[Step]) -> anyhow::Result<()> {
        let mut answers = Vec::new();
        for step in steps {
            let answer = step.run(self.duckdb, self.observed).await;
            answers.push(answer.with_context(|| format!("{} on DuckDB", step.label))?);
        }
        for (step, expected) in steps.iter().zip(&answers) {
            let found = step.run(self.ancho, self.observed).await.with_context(|| step.label.clone())?;
            diff(expected, &found).with_context(|| format!("{}: the answer differs from DuckDB's", step.label))?;
        }
        Ok(())
    }

    /// Ancho's time, and DuckDB's.
    fn times(&self, label: &str, runs: Runs) -> [f64; 2] {
        [self.ancho.name(), self.duckdb.name()].map(|engine| runs.time(&self.observed.times_ms(label, engine)))
    }

    pub(super) fn report(&mut self, name: &str, label: &str, runs: Runs, aim: Option<f64>) {
        let [ours, theirs] = self.times(label, runs);
        self.findings.cost(name, "ms", ours, (DuckDbEngine::NAME, theirs), aim);
    }

    /// Reports a statement's later runs, and then its first.
    pub(super) fn report_with_first(&mut self, label: &str, aim: f64) {
        self.report(label, label, Runs::Later, Some(aim));
        self.report(&format!("{label}, first run"), label, Runs::First, None);
    }

    /// Reports how many of these statements ran in a second.
    pub(super) fn report_rate(&mut self, name: &str, labels: &[String], aim: f64) {
        let [ours, theirs] = [self.ancho.name(), self.duckdb.name()].map(|engine| self.observed.rate(labels, engine));
        self.findings.rate(name, ours, (DuckDbEngine::NAME, theirs), Some(aim));
    }

    /// Reports the geometric mean of the statements' times.
    pub(super) fn report_mean(&mut self, name: &str, labels: &[String], runs: Runs, aim: Option<f64>) {
        let times: Vec<[f64; 2]> = labels.iter().map(|label| self.times(label, runs)).collect();
        let [ours, theirs] = [0, 1].map(|side: usize| geometric_mean_ms(times.iter().map(|pair| pair[side])));
        self.findings.cost(name, "ms", ours, (DuckDbEngine::NAME, theirs), aim);
    }
}

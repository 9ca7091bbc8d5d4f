//! Runs the same statements on both engines, compares their answers, and reports their times.

use std::time::Instant;

use anyhow::{Context, ensure};

use super::AgedBench;
use crate::{
    compare::{RowSet, diff},
    findings::percentile,
    runner::{ADDED_MS, DuckDbEngine, Observations, SqlEngine, unix_seconds},
};

/// One run of a statement. Runs with the same label make one figure.
pub(super) struct Step {
    label: String,
    statement: Statement,
}

enum Statement {
    Query(String),
    /// DuckDB's text, Ancho's, and the rows that each must change.
    Write([String; 2], u64),
}

impl Step {
    pub(super) fn query(label: &str, sql: &str) -> Self {
        Self { label: label.to_owned(), statement: Statement::Query(sql.to_owned()) }
    }

    pub(super) fn write(label: &str, sql: String, rows: u64) -> Self {
        Self { label: label.to_owned(), statement: Statement::Write([sql.clone(), sql], rows) }
    }

    /// In Ancho, a plain `INSERT` replaces the rows of its keys.
    pub(super) fn upsert(label: &str, table: &str, query: &str, rows: u64) -> Self {
        let texts = ["INSERT OR REPLACE", "INSERT"].map(|verb| format!("{verb} INTO {table} {query}"));
        Self { label: label.to_owned(), statement: Statement::Write(texts, rows) }
    }

    /// Returns no rows for a write.
    async fn run(&self, engine: &mut dyn SqlEngine, observed: &mut Observations) -> anyhow::Result<RowSet> {
        let (start, timer) = (unix_seconds(), Instant::now());
        let (elapsed, batches) = match &self.statement {
            Statement::Query(sql) => {
                let result = engine.run_timed(sql).await?;
                (result.elapsed, result.batches)
            }
            Statement::Write([theirs, ours], rows) => {
                let sql = if engine.name() == DuckDbEngine::NAME { theirs } else { ours };
                let changed = engine.run_update(sql).await?;
                ensure!(u64::try_from(changed) == Ok(*rows), "{changed} rows changed instead of {rows}");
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

    /// Reports the geometric mean of the statements' times, each with [`ADDED_MS`].
    pub(super) fn report_mean(&mut self, name: &str, labels: &[String], runs: Runs, aim: Option<f64>) {
        let times: Vec<[f64; 2]> = labels.iter().map(|label| self.times(label, runs)).collect();
        let [ours, theirs] = [0, 1].map(|side: usize| {
            f64::exp(times.iter().map(|pair| (pair[side] + ADDED_MS).ln()).sum::<f64>() / times.len() as f64)
        });
        self.findings.cost(name, "ms", ours, (DuckDbEngine::NAME, theirs), aim);
    }
}

//! Runs the queries on all engines in turn and judges the answers.

use super::case::{Case, Workload};
use super::conditions::{Conditions, Restart, evict};
use super::digest::same_rows;
use super::engine::SqlEngine;
use super::flight_sql::{explain_analyze, planning_of};
use super::measurement::{Measurement, Observations, unix_seconds};
use super::report::{EngineResult, QueryReport, Report};
use crate::compare::{RowSet, diff_with};
use crate::dataset::Benchmark;
use crate::tpch::{AnswerKey, check_answer};
use anyhow::{Context, bail, ensure};
use arrow::record_batch::RecordBatch;
use std::fs;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// Called after every query with its report, the number of queries done, and the number in all.
pub type OnQuery = Arc<dyn Fn(&QueryReport, usize, usize) + Send + Sync>;

/// How to run the suite.
#[derive(Clone)]
pub struct SuiteOptions {
    /// Scale factor of the loaded data: decides which stored answers apply.
    pub scale: f64,
    /// Timed runs per query and engine; at least 1.
    pub repeat: usize,
    /// Runs per query and engine before the timed ones.
    pub warmup: usize,
    /// Whether to compare the rows with the stored answers, or, at a scale that has none, with those
    /// of the first independent peer, or of the last peer when none is independent.
    pub verify: bool,
    /// Numbers of the queries to run, in this order.
    pub queries: Vec<usize>,
    /// Cores that each engine was given; for the report only.
    pub cores: usize,
    /// Longest time of one run; then it counts as failed.
    pub timeout: Duration,
    /// Told of every finished query.
    pub on_query: Option<OnQuery>,
}

impl SuiteOptions {
    /// All queries once cold and three times timed, verified.
    pub fn new(scale: f64, cores: usize) -> Self {
        Self {
            scale,
            repeat: 3,
            warmup: 1,
            verify: true,
            queries: (1..=22).collect(),
            cores,
            timeout: Duration::from_secs(600),
            on_query: None,
        }
    }
}

/// Runs the suite. The first engine is the one under test; the others are peers.
///
/// For every query each round runs all engines one after the other, so that a slow phase of the machine
/// meets them all. A query passes when the engine under test ran it every time without an error, with
/// the same number of rows, and, with [`SuiteOptions::verify`], gave the right rows. A peer that fails or
/// disagrees with the stored answer is reported and changes no verdict; when the answers are a peer's
/// (no stored ones at this scale) and that peer fails, the query fails as not verifiable.
///
/// Writes one line per query, a line of totals, one of ratios per peer, and last `tpch: P passed, F failed`.
///
/// # Errors
/// When the options make no sense or `out` cannot be written; a failing query is no error here.
pub async fn run_suite(
    engines: &mut [Box<dyn SqlEngine>],
    options: &SuiteOptions,
    out: &mut (dyn Write + Send),
) -> anyhow::Result<Report> {
    let report = run_queries(Workload::Tpch, engines, options, &Conditions::default(), out).await?.report;
    write!(out, "{}", report.footer(Workload::Tpch.benchmark()))?;
    out.flush()?;
    Ok(report)
}

/// As [`run_suite`] for any benchmark and under `conditions`, with first runs, peak memory and stored sizes before the last line.
pub async fn run_under(
    conditions: &Conditions,
    workload: Workload<'_>,
    engines: &mut [Box<dyn SqlEngine>],
    options: &SuiteOptions,
    out: &mut (dyn Write + Send),
) -> anyhow::Result<Measurement> {
    let measured = run_queries(workload, engines, options, conditions, out).await?;
    write!(out, "{}{measured}{}", measured.report.totals(), measured.report.conclusion(workload.benchmark()))?;
    out.flush()?;
    Ok(measured)
}

async fn run_queries(
    workload: Workload<'_>,
    engines: &mut [Box<dyn SqlEngine>],
    options: &SuiteOptions,
    conditions: &Conditions,
    out: &mut (dyn Write + Send),
) -> anyhow::Result<Measurement> {
    let benchmark = workload.benchmark();
    let mut queries = Vec::new();
    for number in &options.queries {
        queries.push(workload.case(*number)?);
    }
    ensure!(options.repeat > 0, "the number of timed runs must be above zero");
    let judge = Judge::new(benchmark, engines, options, conditions.writes.is_some())?;
    let names = engines.iter().map(|engine| engine.name().to_owned()).collect();
    let mut report = Report::new(names, options, judge.description());
    writeln!(out, "{}", report.header(benchmark))?;
    let mut observed = Observations::default();
    engines.iter().try_for_each(|engine| observed.add_stored_size(engine.as_ref()))?;
    let mut runner = Runner { engines, options, conditions, judge, observed, step: 0 };
    let per_round = if conditions.restart == Some(Restart::Pass) { queries.len().max(1) } else { 1 };
    for group in queries.chunks(per_round) {
        let mut runs = vec![vec![EngineRuns::default(); report.engines.len()]; group.len()];
        for round in 0..options.warmup + options.repeat {
            if conditions.restart.is_some() {
                for engine in runner.engines.iter_mut() {
                    engine.restart_processes().await?;
                }
            }
            for (&query, runs) in group.iter().zip(&mut runs) {
                runner.round(query, round, runs).await?;
            }
        }
        for (&query, mut runs) in group.iter().zip(runs) {
            runner.explain(query, &mut runs[0]).await;
            let line = verdict(query, &report.engines, runs);
            writeln!(out, "{}", report.line(&line))?;
            report.queries.push(line);
            if let (Some(on_query), Some(last)) = (&options.on_query, report.queries.last()) {
                on_query(last, report.queries.len(), queries.len());
            }
        }
    }
    Ok(Measurement::new(report, runner.observed))
}

/// A run in progress.
struct Runner<'a> {
    engines: &'a mut [Box<dyn SqlEngine>],
    options: &'a SuiteOptions,
    conditions: &'a Conditions,
    judge: Judge,
    observed: Observations,
    /// Rounds so far, of all queries.
    step: usize,
}

impl Runner<'_> {
    /// Runs a query once on each engine that has not failed it.
    async fn round(&mut self, query: Case<'_>, round: usize, runs: &mut [EngineRuns]) -> anyhow::Result<()> {
        let (options, conditions) = (self.options, self.conditions);
        self.step += 1;
        if let Some(writes) = &conditions.writes {
            writes.apply(self.step, self.engines).await?;
        }
        let sql = text(query, conditions);
        for (engine, runs) in self.engines.iter_mut().zip(runs.iter_mut()) {
            if runs.error.is_some() {
                continue;
            }
            if conditions.cold {
                evict(engine.as_ref())?;
            }
            let start = unix_seconds();
            let elapsed = run_once(engine.as_mut(), &sql, conditions.writes.is_none(), options, runs).await;
            self.observed.add_run(format!("Q{}", query.number()), engine.as_ref(), start, elapsed);
            if round >= options.warmup {
                runs.milliseconds.extend(elapsed.map(|time| time.as_secs_f64() * 1000.0));
            }
        }
        // The first run reads files and the last one caches; writes change the answer each time.
        if round == 0 || round + 1 == options.warmup + options.repeat || conditions.writes.is_some() {
            let reference = self.judge.reference(query, self.engines, options, runs).await;
            self.judge.check(query, runs, &reference);
        }
        for runs in runs {
            runs.answer = None;
        }
        Ok(())
    }

    /// Only the engine under test: what it spends before the first row is computed.
    async fn explain(&mut self, query: Case<'_>, runs: &mut EngineRuns) {
        let (options, conditions) = (self.options, self.conditions);
        let engine = self.engines[0].as_mut();
        match &conditions.plans {
            None => {
                for _ in 0..options.repeat {
                    measure_planning(engine, &text(query, conditions), options, runs).await;
                }
            }
            Some(_) if runs.error.is_some() => {}
            Some(dir) => {
                let file = dir.join(format!("q{}.txt", query.number()));
                match save_plan(engine, &text(query, conditions), options.timeout, &file).await {
                    Ok(planning) => runs.planning.extend(planning),
                    Err(error) => runs.error = Some(format!("EXPLAIN ANALYZE failed: {error:#}")),
                }
            }
        }
    }
}

/// Plans are cached by their exact SQL, so a comment makes a text new.
fn text(query: Case<'_>, conditions: &Conditions) -> String {
    if conditions.new_texts { format!("/* {} */ {}", unix_seconds(), query.sql()) } else { query.sql().to_owned() }
}

/// Returns the milliseconds of planning.
async fn save_plan(
    engine: &mut dyn SqlEngine,
    sql: &str,
    timeout: Duration,
    file: &Path,
) -> anyhow::Result<Option<f64>> {
    let plan = tokio::time::timeout(timeout, explain_analyze(engine, sql)).await??;
    fs::write(file, format!("{sql}\n{plan}")).with_context(|| format!("write {}", file.display()))?;
    Ok(planning_of(&plan))
}

/// What one engine made of one query.
#[derive(Default, Clone)]
struct EngineRuns {
    milliseconds: Vec<f64>,
    /// Rows of the current round.
    answer: Option<Vec<RecordBatch>>,
    /// Row count of the first run.
    rows: Option<usize>,
    error: Option<String>,
    /// The first wrong answer. The runs go on after it.
    wrong: Option<String>,
    planning: Vec<f64>,
}

/// Returns the time, unless the run fails. With `same_count`, it must give as many rows as the first one.
async fn run_once(
    engine: &mut dyn SqlEngine,
    sql: &str,
    same_count: bool,
    options: &SuiteOptions,
    runs: &mut EngineRuns,
) -> Option<Duration> {
    let result = match tokio::time::timeout(options.timeout, engine.run_timed(sql)).await {
        Ok(Ok(result)) => result,
        Ok(Err(error)) => {
            runs.error = Some(format!("{error:#}"));
            return None;
        }
        Err(_) => {
            runs.error = Some(format!("no answer within {:?}", options.timeout));
            return None;
        }
    };
    let rows = result.row_count();
    let first = *runs.rows.get_or_insert(rows);
    if same_count && rows != first {
        runs.error = Some(format!("{first} rows at first, {rows} in a later run"));
        return None;
    }
    runs.answer = Some(result.batches);
    Some(result.elapsed)
}

async fn measure_planning(engine: &mut dyn SqlEngine, sql: &str, options: &SuiteOptions, runs: &mut EngineRuns) {
    if runs.error.is_some() {
        return;
    }
    match tokio::time::timeout(options.timeout, engine.planning(sql)).await {
        Ok(Ok(planning)) => runs.planning.extend(planning.map(|time| time.as_secs_f64() * 1000.0)),
        Ok(Err(error)) => runs.error = Some(format!("EXPLAIN ANALYZE failed: {error:#}")),
        Err(_) => runs.error = Some(format!("EXPLAIN ANALYZE gave no answer within {:?}", options.timeout)),
    }
}

/// Where the right answers come from.
enum Judge {
    Unverified,
    Stored(AnswerKey),
    /// The engine at this position.
    Peer(usize, String),
}

impl Judge {
    /// Stored answers do not hold for tables that are `written` to.
    fn new(
        benchmark: Benchmark,
        engines: &[Box<dyn SqlEngine>],
        options: &SuiteOptions,
        written: bool,
    ) -> anyhow::Result<Self> {
        ensure!(!engines.is_empty(), "the suite needs an engine to run on");
        if !options.verify {
            return Ok(Judge::Unverified);
        }
        if let Some(key) = AnswerKey::for_scale(options.scale).filter(|_| benchmark == Benchmark::Tpch && !written) {
            return Ok(Judge::Stored(key));
        }
        let peers = engines.iter().enumerate().skip(1);
        let independent = peers.clone().find(|(_, peer)| peer.is_independent());
        match independent.or_else(|| peers.last()) {
            Some((at, peer)) => Ok(Judge::Peer(at, peer.name().to_owned())),
            None if benchmark != Benchmark::Tpch => {
                bail!("{} has no stored answers: add DuckDB as a peer", benchmark.title())
            }
            None => bail!(
                "there are no stored answers at scale {}: verify at scale 0.01, or add a peer \
                 to compare with",
                options.scale
            ),
        }
    }

    fn description(&self) -> Option<String> {
        match self {
            Judge::Unverified => None,
            Judge::Stored(key) => Some(key.to_string()),
            Judge::Peer(_, name) => Some(format!("answers of {name}")),
        }
    }

    /// The judging peer's run that holds the right rows; an empty one when no peer judges.
    async fn reference(
        &self,
        query: Case<'_>,
        engines: &mut [Box<dyn SqlEngine>],
        options: &SuiteOptions,
        runs: &[EngineRuns],
    ) -> EngineRuns {
        let mut reference = EngineRuns::default();
        match (self, query) {
            (Judge::Peer(at, _), Case::Builtin(_)) => reference = runs[*at].clone(),
            (Judge::Peer(at, _), Case::Tpcds(query)) => {
                run_once(engines[*at].as_mut(), &query.reference, false, options, &mut reference).await;
            }
            _ => {}
        }
        reference
    }

    fn check(&self, query: Case<'_>, runs: &mut [EngineRuns], reference: &EngineRuns) {
        for (position, runs) in runs.iter_mut().enumerate() {
            if runs.error.is_some() || runs.wrong.is_some() {
                continue;
            }
            let rows = runs.answer.take().unwrap_or_default();
            let wrong = match (self, query) {
                (Judge::Stored(key), Case::Builtin(query)) => check_answer(*key, query, &rows).err().map(Into::into),
                (Judge::Peer(at, _), Case::Builtin(_)) if position == *at => None,
                // In TPC-DS the judge's own answer is checked too: that shows a reference that departs from its query.
                (Judge::Peer(_, name), _) => {
                    check_against(query, name, reference.answer.as_deref(), reference.error.as_deref(), &rows).err()
                }
                _ => None,
            };
            runs.wrong = wrong.map(|error: anyhow::Error| format!("wrong answer: {error:#}"));
        }
    }
}

fn verdict(query: Case<'_>, names: &[String], runs: Vec<EngineRuns>) -> QueryReport {
    let results = names.iter().zip(runs).map(|(name, runs)| {
        EngineResult::new(name, runs.milliseconds, runs.rows.unwrap_or(0), runs.error.or(runs.wrong))
            .planned_in(runs.planning)
    });
    QueryReport::new(query, results.collect())
}

fn check_against(
    query: Case<'_>,
    name: &str,
    answer: Option<&[RecordBatch]>,
    error: Option<&str>,
    actual: &[RecordBatch],
) -> anyhow::Result<()> {
    let answer = match (answer, error) {
        (Some(answer), None) => answer,
        (_, error) => bail!("not verified, since {name} failed: {}", error.unwrap_or("no rows came")),
    };
    // Millions of rows would take gigabytes as a `RowSet`.
    if matches!(query, Case::Builtin(query) if query.order.is_empty()) && same_rows(answer, actual) {
        return Ok(());
    }
    let expected = RowSet::from_batches(answer)?;
    let actual = RowSet::from_batches(actual)?;
    match query {
        Case::Builtin(query) => Ok(diff_with(&expected, &actual, &query.diff_options())?),
        Case::Tpcds(query) => Ok(query.check(&expected, actual)?),
    }
}

#[cfg(test)]
#[path = "suite_tests.rs"]
mod tests;

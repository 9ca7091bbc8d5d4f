//! The SQL corpus on clusters, judged by the rows that DuckDB and PostgreSQL computed.
//!
//! By default 2 executors with 2 streams run the core cases, a third of the cases of mended faults and a tenth of the others, and
//! 1 executor a small sample. Neither has the files of hard partition keys.
//! With `ANCHO_GATE=full` all of it runs on 1, 2 and 3 executors with 1 and 16 streams.
//! `ANCHO_GATE_ONLY=part` runs only the cases whose name contains that part.
mod oracle;
mod report;
mod tpch;

use std::{
    env,
    time::{Duration, Instant},
};

use ancho_integration::{
    Client,
    cluster::in_process::ClusterBuilder,
    gate, run,
    slt::{self, Case, Expected, Script},
    turns,
};
use futures::{StreamExt, stream};
use tokio::time::timeout;

use self::report::Report;

/// Files under way at once.
const CONCURRENCY: usize = 4;

/// Longest time of one statement.
const STATEMENT_LIMIT: Duration = Duration::from_secs(240);

/// Topologies that run a sample.
const SAMPLED: u64 = 5;

/// A sample holds one of this many cases that are not core cases.
const ONE_IN: u64 = 100;

/// Files from this number on hold the cases of mended faults.
const FIRST_FILE_OF_FAULTS: &str = "33";

/// Tests that share the files on the main topology.
const SHARDS: usize = 4;

/// Which part of the corpus a test runs.
#[derive(Debug, Clone, Copy)]
enum Scope {
    /// The files whose position leaves this remainder.
    Shard(usize),
    /// The sample with this number; no two samples overlap. In a full run, everything.
    Sample(u64),
}

impl Scope {
    fn has_file(self, file: usize) -> bool {
        !matches!(self, Self::Shard(shard) if file % SHARDS != shard)
    }

    /// Whether a quick run has this case. A sample loads only the tables that it reads.
    fn samples(self, script: &Script, case: &Case) -> bool {
        // The tables of hard partition keys have hundreds of partitions, and take longer to load than all others.
        let is_cheap = !script.name.contains("_partition_");
        match self {
            _ if case.expected == Expected::Success => false,
            Self::Shard(_) if script.name.as_str() >= FIRST_FILE_OF_FAULTS => case.is_core() || case.share(3) == 0,
            Self::Shard(_) => is_cheap && (case.is_core() || case.share(10) == 0),
            Self::Sample(number) => is_cheap && case.share(if case.is_core() { SAMPLED } else { ONE_IN }) == number,
        }
    }
}

#[test]
fn two_executors_shard_0() {
    run(corpus(2, gate::pick(2, 16), Scope::Shard(0)));
}

#[test]
fn two_executors_shard_1() {
    run(corpus(2, gate::pick(2, 16), Scope::Shard(1)));
}

#[test]
fn two_executors_shard_2() {
    run(corpus(2, gate::pick(2, 16), Scope::Shard(2)));
}

#[test]
fn two_executors_shard_3() {
    run(corpus(2, gate::pick(2, 16), Scope::Shard(3)));
}

#[test]
fn two_executors_one_stream() {
    run(corpus(2, 1, Scope::Sample(0)));
}

#[test]
fn one_executor_one_stream() {
    run(corpus(1, 1, Scope::Sample(1)));
}

#[test]
fn one_executor_many_streams() {
    run(corpus(1, 16, Scope::Sample(2)));
}

#[test]
fn three_executors_one_stream() {
    run(corpus(3, 1, Scope::Sample(3)));
}

#[test]
fn three_executors_many_streams() {
    run(corpus(3, 16, Scope::Sample(4)));
}

async fn corpus(executors: usize, streams: usize, scope: Scope) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let scripts = slt::load(&slt::dir())?;
    let files = choose(&scripts, scope)?;
    let cluster = ClusterBuilder::default().executors(executors).streams(streams).start().await?;
    let client = cluster.client()?;
    let start = Instant::now();
    let runs: Vec<_> = files.into_iter().map(|cases| run_file(cases, &client)).collect();
    let results: Vec<_> = stream::iter(runs).buffer_unordered(CONCURRENCY).concat().await;
    let shard = if let Scope::Shard(shard) = scope { format!("-shard-{shard}") } else { String::new() };
    let mut report = Report::new(&format!("differential-{executors}-executors-{streams}-streams{shard}"));
    report.add_topology(&format!("{executors} executors, {streams} streams"), start.elapsed(), results);
    cluster.stop().await?;
    report.finish()
}

/// The cases to run, by file. Those asked for by name run on every topology.
fn choose(scripts: &[Script], scope: Scope) -> anyhow::Result<Vec<Vec<&Case>>> {
    let only = env::var("ANCHO_GATE_ONLY").ok();
    if let Some(part) = &only {
        let exists = scripts.iter().flat_map(|script| &script.cases).any(|case| case.name.contains(part));
        anyhow::ensure!(exists, "ANCHO_GATE_ONLY: no case has {part:?} in its name");
    }
    let wanted = |script: &Script, case: &Case| match &only {
        Some(part) => case.name.contains(part),
        None => gate::is_full() || scope.samples(script, case),
    };
    let files = scripts.iter().enumerate().filter(|(file, _)| scope.has_file(*file));
    Ok(files.map(|(_, script)| script.select(|case| wanted(script, case))).collect())
}

/// Runs cases in order, until a statement that prepares tables fails.
async fn run_file<'a>(cases: Vec<&'a Case>, client: &Client) -> Vec<(&'a Case, Result<(), String>)> {
    let mut results = Vec::new();
    for case in cases {
        match check(case, client).await {
            Err(problem) if case.expected == Expected::Success => {
                results.push((case, Err(format!("{problem}\nthe rest of the file was not run"))));
                break;
            }
            result => results.push((case, result)),
        }
    }
    results
}

async fn check(case: &Case, client: &Client) -> Result<(), String> {
    for round in 1..=case.repeat {
        let checked = timeout(STATEMENT_LIMIT, check_once(case, client)).await;
        let checked = checked.unwrap_or_else(|_| Err(format!("no end within {STATEMENT_LIMIT:?}")));
        checked.map_err(|problem| match case.repeat {
            1 => problem,
            rounds => format!("run {round} of {rounds}: {problem}"),
        })?;
    }
    Ok(())
}

async fn check_once(case: &Case, client: &Client) -> Result<(), String> {
    if case.is_query {
        slt::check_query(case, &client.query(&case.sql).await)
    } else {
        slt::check_statement(case, &client.update(&case.sql).await)
    }
}

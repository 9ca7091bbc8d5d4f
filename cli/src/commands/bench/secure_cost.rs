//! `ancho bench tpch --secure-cost`: what TLS and authentication cost, from two clusters that take turns.
use std::{
    fs,
    io::{self, Write},
    path::Path,
};

use ancho_benchmarks::{
    dataset::Dataset,
    runner::{SuiteOptions, Workload},
};
use anyhow::Context;

use super::suite::{SuiteArgs, loaded_engine};
use crate::{
    commands::{server::stop_signal, up::report},
    local::{self, UpOptions},
};

/// The secure cluster's time may be so many times the plain one's.
const AIM: f64 = 1.10;

pub(super) async fn run(
    suite: &SuiteArgs,
    dir: &Path,
    data: &Dataset,
    buckets: u32,
    options: &SuiteOptions,
) -> anyhow::Result<()> {
    let cluster = suite.cluster(dir);
    let both = cluster.options();
    let [secure, plain] =
        ["secure", "plain"].map(|name| UpOptions { data_dir: both.data_dir.join(name), ..both.clone() });
    let measure = async {
        let mut engines = Vec::new();
        for (name, up, is_secure) in [("secure", &secure, true), ("plain", &plain, false)] {
            let started = local::up(up, is_secure, &[], &[], &|_| {}).await.map_err(report)?;
            engines.push(loaded_engine(name, started.cluster.access()?, data, buckets).await?);
        }
        let outcome = suite.run(data, Workload::Tpch, &mut engines, options).await?;
        let summary = outcome.measured.report.summaries().pop().filter(|summary| summary.left_out.is_empty());
        suite.conclude(data.benchmark, &[outcome])?;
        let ratio = summary.context("the plain cluster did not answer every query")?.total;
        let verdict = if ratio <= AIM { "met" } else { "missed" };
        writeln!(io::stdout(), "TLS and authentication: {ratio:.3} times the plain total; aim {AIM:.2}: {verdict}")?;
        anyhow::Ok(())
    };
    let result = tokio::select! {
        result = measure => result,
        signal = stop_signal() => signal.and_then(|signal| Err(anyhow::anyhow!("stopped by {signal} before the end"))),
    };
    let stopped = tokio::join!(local::down(&secure.data_dir, false), local::down(&plain.data_dir, false));
    if cluster.keep || result.is_err() {
        eprintln!("the clusters' directories and logs are kept in {}", both.data_dir.display());
    } else {
        fs::remove_dir_all(&both.data_dir).with_context(|| format!("remove {}", both.data_dir.display()))?;
    }
    result.and(stopped.0).and(stopped.1).map(drop)
}

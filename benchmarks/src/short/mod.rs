//! Look-ups and small writes as applications send them, next to DuckDB and PostgreSQL on the same cores and disk.
//!
//! Each public method of [`ShortBench`] is a section that can run alone. It fails on a wrong answer or row count.

mod adbc;
mod analytics;
mod clients;
mod inserts;
mod lookups;
mod pgbench;
mod port;
mod statement;

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use anyhow::Context;

use self::clients::Clients;
use crate::{
    clients::ROUNDS,
    findings::Findings,
    python::PythonEnv,
    runner::FlightSqlEngine,
    storage::{peer::StoragePeer, tables},
};

/// Rows of the look-up table, unless chosen otherwise.
pub const DEFAULT_ROWS: i64 = tables::NUMBERS;

/// What to run on.
#[derive(Debug, Clone)]
pub struct ShortOptions {
    /// Flight SQL address of a cluster without tables.
    pub url: String,
    /// A directory for DuckDB, on the cluster's disk.
    pub work_dir: PathBuf,
    pub cores: usize,
    /// Rows of the look-up table.
    pub rows: i64,
    /// How long each figure is measured.
    pub duration: Duration,
}

/// A run.
pub struct ShortBench {
    pub findings: Findings,
    options: ShortOptions,
    ancho: FlightSqlEngine,
    clients: Clients,
    python: Option<PythonEnv>,
    has_numbers: bool,
    /// Ancho's statements per second by the name of their line, to put beside PostgreSQL's.
    rates: BTreeMap<String, f64>,
}

impl ShortBench {
    /// Without `python`, DuckDB's figures are missing and the sections of ADBC fail.
    ///
    /// # Errors
    /// The cluster is not reached.
    pub async fn connect(options: ShortOptions, python: anyhow::Result<PythonEnv>) -> anyhow::Result<Self> {
        let mut findings = Findings::default();
        Ok(Self {
            python: findings.check("Python", python),
            findings,
            ancho: FlightSqlEngine::connect("ancho", &options.url).await?,
            clients: Clients::new(&options.url, options.rows),
            options,
            has_numbers: false,
            rates: BTreeMap::new(),
        })
    }

    async fn ensure_numbers(&mut self) -> anyhow::Result<()> {
        if !self.has_numbers {
            tables::create_numbers(&mut self.ancho, "numbers", "", self.options.rows).await?;
            self.has_numbers = true;
        }
        Ok(())
    }

    /// With an empty database. If it does not start, Ancho is measured alone.
    async fn duckdb(&mut self) -> Option<StoragePeer> {
        let peer = StoragePeer::start(self.python.as_ref()?, &self.options.work_dir, self.options.cores).await;
        self.findings.check("DuckDB", peer)
    }

    fn python(&self) -> anyhow::Result<&PythonEnv> {
        self.python.as_ref().context("the ADBC driver needs Python")
    }

    fn round(&self) -> Duration {
        self.options.duration / ROUNDS
    }
}

/// The name of a line, such as `look-ups by key, 16 clients`.
pub(crate) fn line(what: &str, clients: usize) -> String {
    format!("{what}, {clients} client{}", if clients == 1 { "" } else { "s" })
}

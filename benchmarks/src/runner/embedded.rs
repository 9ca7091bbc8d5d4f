//! A database embedded in a Python child process. `python/duckdb_peer.py` describes the protocol.

use super::engine::{ConcurrentRun, TimedResult};
use super::mixed::{MixedLoad, MixedRun};
use crate::dataset::Dataset;
use crate::peer::Peer;
use crate::python::PythonEnv;
use anyhow::{Context, ensure};
use arrow::ipc::reader::StreamReader;
use arrow::record_batch::RecordBatch;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use std::fs::{self, File};
use std::io::BufReader as FileReader;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// What the child process runs.
pub(super) struct Program<'a> {
    /// The database's name in messages.
    pub(super) title: &'static str,
    pub(super) python: &'a PythonEnv,
    pub(super) script: &'a str,
    /// Statements that every connection runs first.
    pub(super) settings: &'a [&'a str],
}

/// The running database with the tables loaded. Dropping it ends the process.
pub(super) struct Embedded {
    title: &'static str,
    python: PythonEnv,
    script: String,
    /// The request that opened the database.
    open: Value,
    peer: Peer,
    result_file: PathBuf,
    version: String,
}

#[derive(Deserialize)]
struct QueryAnswer {
    ms: f64,
    rows: usize,
}

impl Embedded {
    /// Opens `database` and loads `data` into it, unless that has been done before.
    pub(super) async fn start(
        program: &Program<'_>,
        database: &Path,
        data: &Dataset,
        threads: usize,
        timeout: Option<Duration>,
    ) -> anyhow::Result<Self> {
        let title = program.title;
        let open = json!({
            "op": "open",
            "database": database,
            "threads": threads.max(1),
            "settings": program.settings,
            "timeout": timeout.map(|timeout| timeout.as_secs_f64()),
        });
        if let Some(parent) = database.parent() {
            fs::create_dir_all(parent).with_context(|| format!("create {}", parent.display()))?;
        }
        let mut peer = Peer::start(title, program.python, program.script)?;
        let opened =
            peer.request(open.clone()).await.with_context(|| format!("open {} with {title}", database.display()))?;
        let mut engine = Self {
            title,
            python: program.python.clone(),
            script: program.script.to_owned(),
            open,
            peer,
            result_file: database.with_added_extension("result.arrows"),
            version: opened["version"].as_str().unwrap_or("unknown").to_owned(),
        };
        engine.load(data).await.with_context(|| format!("load the tables into {title}"))?;
        Ok(engine)
    }

    pub(super) fn version(&self) -> &str {
        &self.version
    }

    pub(super) fn pid(&self) -> Option<u32> {
        self.peer.pid()
    }

    /// Adds a statement that runs after each later restart.
    pub(super) fn add_setting(&mut self, statement: String) {
        if let Some(settings) = self.open["settings"].as_array_mut() {
            settings.push(statement.into());
        }
    }

    /// Ends the process, and opens `database` in a new one.
    pub(super) async fn restart(&mut self, database: &Path) -> anyhow::Result<()> {
        self.peer.stop().await?;
        self.peer = Peer::start(self.title, &self.python, &self.script)?;
        self.open["database"] = json!(database);
        let opened = self.peer.request(self.open.clone()).await;
        opened.map(drop).with_context(|| format!("open {} with {}", database.display(), self.title))
    }

    pub(super) async fn update(&mut self, sql: &str) -> anyhow::Result<i64> {
        let answer = self.peer.request(json!({"op": "update", "sql": sql})).await?;
        answer["rows"].as_i64().with_context(|| format!("{} reported no row count", self.title))
    }

    pub(super) async fn run_mixed(&mut self, load: &MixedLoad) -> anyhow::Result<MixedRun> {
        let MixedLoad { queries, writes, interval } = load;
        let request = json!({"op": "mixed", "queries": queries, "writes": writes, "interval": interval.as_secs_f64()});
        let answer = self.peer.request(request).await?;
        serde_json::from_value(answer).with_context(|| format!("read {}'s answer", self.title))
    }

    async fn load(&mut self, data: &Dataset) -> anyhow::Result<()> {
        let mut tables = Map::new();
        for table in &data.tables {
            let files = data.dir.join(&table.name).join("*.parquet");
            tables.insert(table.name.clone(), json!(files));
        }
        let source = format!("{} {}", data.dir.display(), data.version);
        let answer = self.peer.request(json!({"op": "load", "source": source, "tables": tables})).await?;
        for table in &data.tables {
            let loaded = answer["rows"][table.name.as_str()].as_u64();
            ensure!(
                loaded == Some(table.rows),
                "table `{}` has {} generated rows and {loaded:?} loaded ones",
                table.name,
                table.rows
            );
        }
        Ok(())
    }

    pub(super) async fn run_timed(&mut self, sql: &str) -> anyhow::Result<TimedResult> {
        let (title, path) = (self.title, self.result_file.clone());
        let answer = self.peer.request(json!({"op": "query", "sql": sql, "result": path})).await?;
        let answer: QueryAnswer = serde_json::from_value(answer).with_context(|| format!("read {title}'s answer"))?;
        let batches = read_result(&path).with_context(|| format!("read the rows in {}", path.display()))?;
        let result = TimedResult { batches, elapsed: Duration::from_secs_f64(answer.ms / 1000.0) };
        ensure!(
            result.row_count() == answer.rows,
            "{title} answered {} rows and wrote {}",
            answer.rows,
            result.row_count()
        );
        Ok(result)
    }

    pub(super) async fn run_concurrently(&mut self, scripts: &[Vec<String>]) -> anyhow::Result<ConcurrentRun> {
        let answer = self.peer.request(json!({"op": "clients", "scripts": scripts})).await?;
        serde_json::from_value(answer).with_context(|| format!("read {}'s answer", self.title))
    }
}

fn read_result(path: &Path) -> anyhow::Result<Vec<RecordBatch>> {
    let reader = StreamReader::try_new(FileReader::new(File::open(path)?), None)?;
    let schema = reader.schema();
    let mut batches = reader.collect::<Result<Vec<_>, _>>()?;
    if batches.is_empty() {
        batches.push(RecordBatch::new_empty(schema));
    }
    Ok(batches)
}

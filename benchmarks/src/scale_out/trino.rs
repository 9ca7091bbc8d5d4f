//! Trino as a peer: a coordinator and workers on the loopback address, with the Hive connector on the Parquet files.

use std::{
    fs::{self, File},
    net::{Ipv4Addr, TcpListener},
    path::Path,
    process::{Child, Command, Stdio},
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_core::tls::http_client_builder;
use ancho_macros::async_trait;
use anyhow::{Context, bail};
use arrow::{
    array::{ArrayRef, RecordBatch, StringArray},
    datatypes::DataType,
};
use serde_json::Value;
use tempfile::TempDir;

use crate::{
    conda,
    runner::SqlEngine,
    tpch::{GeneratedData, Table},
};

const PACKAGE: &str = "trino-server=434";
const START_TIMEOUT: Duration = Duration::from_secs(900);
/// The coordinator's heap, and the least of a worker.
const MIN_HEAP: u64 = 1 << 30;

/// A running cluster. Dropping it ends the processes.
pub struct Trino {
    /// The coordinator first.
    nodes: Vec<Child>,
    url: String,
    client: reqwest::Client,
    dir: TempDir,
}

impl Trino {
    /// Installs it in `dir` on first use, starts workers with `heap` bytes each, and declares and analyzes the tables.
    pub async fn start(dir: &Path, data: &GeneratedData, workers: usize, heap: u64) -> anyhow::Result<Self> {
        let parent = dir.to_owned();
        let installed = tokio::task::spawn_blocking(move || conda::install(&parent, PACKAGE)).await??;
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
        let client = http_client_builder(None)?.no_proxy().build()?;
        let url = format!("http://127.0.0.1:{port}");
        let mut trino = Self { nodes: Vec::new(), url, client, dir: tempfile::tempdir_in(dir)? };
        trino.spawn(&installed, port, MIN_HEAP)?;
        for _ in 0..workers {
            trino.spawn(&installed, 0, heap.max(MIN_HEAP))?;
        }
        trino.wait().await?;
        trino.rows("CREATE SCHEMA tpch").await?;
        for table in Table::ALL {
            trino.rows(&declaration(data, table)).await?;
            trino.rows(&format!("ANALYZE {table}")).await?;
        }
        Ok(trino)
    }

    /// The coordinator first.
    pub fn pids(&self) -> Vec<u32> {
        self.nodes.iter().map(Child::id).collect()
    }

    fn spawn(&mut self, installed: &Path, port: u16, heap: u64) -> anyhow::Result<()> {
        let (node, server) = (self.nodes.len(), installed.join("opt/trino-server"));
        let dir = self.dir.path().join(node.to_string());
        fs::create_dir_all(dir.join("etc/catalog"))?;
        fs::create_dir(dir.join("plugin"))?;
        std::os::unix::fs::symlink(server.join("plugin/hive"), dir.join("plugin/hive"))?;
        let catalog = "connector.name=hive\nhive.metastore=file\nhive.metastore.catalog.dir=${ENV:METASTORE}\n";
        fs::write(dir.join("etc/catalog/hive.properties"), catalog)?;
        let config = format!(
            "coordinator={}\nnode-scheduler.include-coordinator=false\nnode.environment=bench\nnode.id=node-{node}\n\
             node.bind-ip=127.0.0.1\nnode.internal-address=127.0.0.1\nhttp-server.http.port={port}\n\
             http-server.log.enabled=false\ndiscovery.uri={}\nquery.max-memory-per-node={}B\n",
            node == 0,
            self.url,
            heap / 10 * 6,
        );
        fs::write(dir.join("etc/config.properties"), config)?;
        let log = File::create(dir.join("log"))?;
        let mut java = Command::new(installed.join("bin/java"));
        java.arg(format!("-Xmx{}m", heap >> 20)).args(["-XX:+UseG1GC", "-XX:+ExitOnOutOfMemoryError"]);
        java.args(["-Dconfig=etc/config.properties", "-cp"])
            .arg(server.join("lib/*"))
            .arg("io.trino.server.TrinoServer");
        java.env("METASTORE", format!("file://{}/metastore", self.dir.path().display()));
        java.env("AWS_EC2_METADATA_DISABLED", "true");
        java.current_dir(dir).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.nodes.push(java.spawn().context("start Trino")?);
        Ok(())
    }

    async fn wait(&mut self) -> anyhow::Result<()> {
        let start = Instant::now();
        loop {
            for (node, child) in self.nodes.iter_mut().enumerate() {
                if child.try_wait()?.is_some() || start.elapsed() > START_TIMEOUT {
                    self.dir.disable_cleanup(true);
                    bail!("Trino did not start: see {}/{node}/log", self.dir.path().display());
                }
            }
            let active = self.rows("SELECT 1 FROM system.runtime.nodes WHERE state = 'active'").await;
            if active.is_ok_and(|(_, rows)| rows.len() == self.nodes.len()) {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }

    /// The number of columns, and the rows.
    async fn rows(&self, sql: &str) -> anyhow::Result<(usize, Vec<Value>)> {
        let request = self.client.post(format!("{}/v1/statement", self.url));
        let request = request.header("X-Trino-Catalog", "hive").header("X-Trino-Schema", "tpch");
        let mut request = request.body(sql.trim_end().trim_end_matches(';').to_owned());
        let mut rows = Vec::new();
        loop {
            let reply = request.header("X-Trino-User", "bench").send().await?.error_for_status()?;
            let mut page: Value = serde_json::from_slice(&reply.bytes().await?)?;
            if let Some(error) = page.get("error") {
                bail!("Trino: {}", error["message"]);
            }
            if let Some(Value::Array(data)) = page.get_mut("data") {
                rows.append(data);
            }
            match page["nextUri"].as_str() {
                Some(next) => request = self.client.get(next),
                None => return Ok((page["columns"].as_array().map_or(0, Vec::len), rows)),
            }
        }
    }
}

fn declaration(data: &GeneratedData, table: Table) -> String {
    let schema = table.schema();
    let columns = schema.fields().iter().map(|field| {
        let name = field.name();
        match field.data_type() {
            DataType::Int32 => format!("{name} integer"),
            DataType::Int64 => format!("{name} bigint"),
            DataType::Date32 => format!("{name} date"),
            DataType::Decimal128(precision, scale) => format!("{name} decimal({precision}, {scale})"),
            _ => format!("{name} varchar"),
        }
    });
    let columns = columns.collect::<Vec<_>>().join(", ");
    let dir = data.table_dir(table).display().to_string().replace('\'', "''");
    format!("CREATE TABLE {table} ({columns}) WITH (format = 'PARQUET', external_location = 'file://{dir}')")
}

/// Numbers become floats, which sort like them; all else stays a string.
fn column(rows: &[Value], at: usize) -> ArrayRef {
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let strings: StringArray = rows.iter().map(|row| (!row[at].is_null()).then(|| text(&row[at]))).collect();
    let strings: ArrayRef = Arc::new(strings);
    let numbers = arrow::compute::cast(&strings, &DataType::Float64).ok();
    numbers.filter(|numbers| numbers.null_count() == strings.null_count()).unwrap_or(strings)
}

#[async_trait]
impl SqlEngine for Trino {
    fn name(&self) -> &str {
        "trino"
    }

    async fn run(&mut self, sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
        let (columns, rows) = self.rows(sql).await?;
        Ok(vec![RecordBatch::try_from_iter((0..columns).map(|at| (at.to_string(), column(&rows, at))))?])
    }
}

impl Drop for Trino {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            let _ = node.kill();
            let _ = node.wait();
        }
    }
}

//! No statement takes a process down: generated SQL is answered, and what is beyond a limit is refused.
//!
//! The processes run under a hard cap on memory, and each statement under a generous one on time.
mod generated;
mod refused;

use std::{fs, process::Command, time::Duration};

use ancho_core::error::Error;
use ancho_integration::{
    Client,
    client::single_integer,
    cluster::processes::{ProcessBuilder, Processes},
};
use anyhow::{Context, bail, ensure};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};

/// Longest time for a statement, in a debug build on a busy machine.
const TIME_LIMIT: Duration = Duration::from_secs(180);
/// Most resident memory of a process that has `--memory 512MiB`; the code of a debug build and what the
/// allocator has not yet given back count, too.
const RESIDENT_LIMIT_MIB: u64 = 1536;
/// An allocation beyond this fails, which ends the process and spares the machine.
const HARD_CAP: &str = "--data=6000000000";

/// A cluster with `t(k, v, s)`: `k` from 0 to 99, `v` its last digit or NULL for 0, and `s` always `'x'`.
struct Capped {
    cluster: Processes,
    client: Client,
}

impl Capped {
    async fn start(planning_timeout: &str) -> anyhow::Result<Self> {
        let flags = format!("--memory 512MiB --planning-timeout {planning_timeout}");
        let builder = ProcessBuilder::default().session_ttl(Duration::from_secs(30));
        let cluster = builder.scheduler_flags(&flags).executor_flags("--memory 512MiB").start().await?;
        for pid in cluster.pids() {
            let capped = Command::new("prlimit").args(["--pid", &pid.to_string(), HARD_CAP]).status();
            ensure!(capped.context("run prlimit")?.success(), "prlimit failed");
        }
        let client = cluster.client(0)?;
        client.update("CREATE TABLE t (k BIGINT, v BIGINT, s VARCHAR) PARTITION BY (bucket(4, k))").await?;
        client.update("INSERT INTO t SELECT value, nullif(value % 10, 0), 'x' FROM range(100)").await?;
        Ok(Self { cluster, client })
    }

    async fn answers(&self, sql: &str, expected: i64) -> anyhow::Result<()> {
        let answer = timeout(TIME_LIMIT, self.client.query(sql)).await.with_context(|| shown(sql))?;
        let found = single_integer(&answer.with_context(|| shown(sql))?)?;
        ensure!(found == expected, "{found} instead of {expected}: {}", shown(sql));
        Ok(())
    }

    async fn changes(&self, sql: &str, expected: i64) -> anyhow::Result<()> {
        let rows = timeout(TIME_LIMIT, self.client.update(sql)).await.with_context(|| shown(sql))?;
        let rows = rows.with_context(|| shown(sql))?;
        ensure!(rows == expected, "{rows} rows instead of {expected}: {}", shown(sql));
        Ok(())
    }

    async fn error(&self, sql: &str) -> anyhow::Result<Error> {
        match timeout(TIME_LIMIT, self.client.query(sql)).await.with_context(|| shown(sql))? {
            Err(failure) if failure.from_server => Ok(failure.error),
            Err(failure) => bail!("{failure}: {}", shown(sql)),
            Ok(_) => bail!("answered: {}", shown(sql)),
        }
    }

    async fn refuses(&self, sql: &str, sqlstate: &str, limit: &str) -> anyhow::Result<()> {
        let error = self.error(sql).await?;
        ensure!(error.sqlstate() == sqlstate && error.message.contains(limit), "{error}: {}", shown(sql));
        Ok(())
    }

    /// Sends a statement over HTTP; the reply is still to be read.
    async fn send(&self, sql: &str) -> anyhow::Result<TcpStream> {
        let mut stream = TcpStream::connect(self.cluster.http_address(0)).await?;
        let head = "POST /v1/sql HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n";
        stream.write_all(format!("{head}Content-Length: {}\r\n\r\n{sql}", sql.len()).as_bytes()).await?;
        Ok(stream)
    }

    /// The whole HTTP reply to a statement.
    async fn post(&self, sql: &str) -> anyhow::Result<String> {
        let mut reply = String::new();
        timeout(TIME_LIMIT, self.send(sql).await?.read_to_string(&mut reply)).await.with_context(|| shown(sql))??;
        Ok(reply)
    }

    /// Every process is alive, stayed within its memory, and serves.
    async fn finish(mut self) -> anyhow::Result<()> {
        self.cluster.check_alive()?;
        for pid in self.cluster.pids() {
            let status = fs::read_to_string(format!("/proc/{pid}/status"))?;
            let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("no peak size")?;
            let peak = peak.trim().trim_end_matches(" kB").parse::<u64>()? / 1024;
            ensure!(peak <= RESIDENT_LIMIT_MIB, "a process took {peak} MiB");
        }
        self.answers("SELECT count(*) FROM t WHERE k < 10", 10).await?;
        self.cluster.stop().await
    }
}

fn shown(sql: &str) -> String {
    sql.chars().take(160).collect()
}

/// `count` terms, `#` being the number of each.
fn joined(count: i64, term: &str, separator: &str) -> String {
    (0..count).map(|i| term.replace('#', &i.to_string())).collect::<Vec<_>>().join(separator)
}

/// `depth` levels of `pattern` around `innermost`; `@` is the level inside, `#` the number of the level.
fn nested(depth: i64, innermost: &str, pattern: &str) -> String {
    (0..depth).fold(innermost.to_owned(), |inner, i| pattern.replace('#', &i.to_string()).replace('@', &inner))
}

/// `last` over a chain of common table expressions that starts at `t`; `@` is the one before.
fn chained(count: i64, body: &str, last: &str) -> String {
    let tables = (0..count).map(|i| format!(", c{} AS ({})", i + 1, body.replace('@', &format!("c{i}"))));
    format!("WITH c0 AS (SELECT k, v FROM t){} {}", tables.collect::<String>(), last.replace('@', &format!("c{count}")))
}

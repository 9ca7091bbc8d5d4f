//! The same look-ups and inserts in PostgreSQL, sent by `pgbench`.

use std::{
    fs,
    net::{Ipv4Addr, TcpListener},
    os::unix::fs::MetadataExt,
    time::Duration,
};

use anyhow::{Context, ensure};

use super::{ShortBench, inserts, line, lookups};
use crate::{
    postgres::{Server, output_of, programs},
    storage::tables::{CLIENTS, CREATE_SINGLES},
};

/// PostgreSQL's own defaults, which a server for tests turns off.
const DURABLE: &str = "fsync = on\nsynchronous_commit = on\nfull_page_writes = on\nwal_level = replica\n";

/// `\gset` fails unless there is exactly one row, and the division if its value is wrong.
pub(super) const LOOKUP: &str = "\\set k random(0, :rows - 1)\nSELECT v FROM numbers WHERE k = :k \\gset\n\
    \\set checked 1 / (CASE WHEN :v = :k * 7 THEN 1 ELSE 0 END)\n";
const INSERT: &str = "\\set n :n + 1\nINSERT INTO singles VALUES (:client_id, :n, 'row :n of client :client_id')\n";

impl ShortBench {
    /// PostgreSQL's rates, beside those that the sections of look-ups and inserts have found. It is left out if it is
    /// not installed.
    ///
    /// # Errors
    /// The server or `pgbench` fails, an answer is wrong, or a row is missing.
    pub async fn postgres(&mut self) -> anyhow::Result<()> {
        self.measured_postgres().await.map(drop)
    }

    /// A running server with the tables; `None` if PostgreSQL is not installed.
    pub(super) async fn filled_postgres(&mut self) -> anyhow::Result<Option<Server>> {
        let programs = match programs() {
            Ok(programs) => programs,
            Err(error) => {
                self.findings.note(format!("{error:#}"));
                return Ok(None);
            }
        };
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
        let mut server = tokio::task::spawn_blocking(move || Server::create(programs, port, DURABLE)).await??;
        server.restart().await?;
        let select = format!("SELECT k, k * 7, 'row ' || k FROM generate_series(0, {}) k", self.options.rows - 1);
        for sql in [
            "CREATE TABLE numbers (k BIGINT, v BIGINT, t VARCHAR)",
            format!("INSERT INTO numbers {select}").as_str(),
            "ALTER TABLE numbers ADD PRIMARY KEY (k)",
            CREATE_SINGLES,
            "VACUUM ANALYZE numbers",
            "CHECKPOINT",
        ] {
            server.psql(sql).await?;
        }
        Ok(Some(server))
    }

    /// Leaves the server running.
    pub(super) async fn measured_postgres(&mut self) -> anyhow::Result<Option<Server>> {
        let Some(server) = self.filled_postgres().await? else { return Ok(None) };
        let (rows, duration) = (self.options.rows, self.options.duration);
        for clients in [CLIENTS, 1] {
            let (_, rate) = pgbench(&server, LOOKUP, rows, clients, duration, &[]).await?;
            self.beside_postgres(&line(lookups::NAME, clients), rate);
        }
        if !self.shares_disk(&server)? {
            self.findings.note(
                "PostgreSQL's inserts and COPY are left out: set TMPDIR to a directory on the cluster's disk".into(),
            );
            return Ok(Some(server));
        }
        let mut inserted = 0;
        for clients in [CLIENTS, 1] {
            let (count, rate) = pgbench(&server, INSERT, rows, clients, duration, &[]).await?;
            inserted += count;
            let stored = server.psql("SELECT count(*) FROM singles").await?;
            ensure!(stored.parse::<u64>()? == inserted, "{inserted} rows inserted and {stored} stored");
            self.beside_postgres(&line(inserts::NAME, clients), rate);
        }
        Ok(Some(server))
    }

    pub(super) fn shares_disk(&self, server: &Server) -> anyhow::Result<bool> {
        Ok(server.dir().metadata()?.dev() == self.options.work_dir.metadata()?.dev())
    }

    fn beside_postgres(&mut self, name: &str, rate: f64) {
        let ours = self.rates.get(name).copied().unwrap_or(f64::NAN);
        self.findings.rate(name, ours, ("postgres, pgbench", rate), None);
    }
}

/// The number of transactions, and their rate.
pub(super) async fn pgbench(
    server: &Server,
    script: &str,
    rows: i64,
    clients: usize,
    duration: Duration,
    arguments: &[&str],
) -> anyhow::Result<(u64, f64)> {
    let file = server.dir().join("script.sql");
    fs::write(&file, script)?;
    let mut command = server.command("pgbench");
    command.args(["--no-vacuum", "--define=n=0", "--file"]).arg(&file);
    command.arg(format!("--define=rows={rows}")).arg(format!("--client={clients}"));
    command.arg(format!("--time={}", duration.as_secs().max(1))).args(arguments);
    let output = output_of(command).await?;
    let after = |prefix: &str| {
        let rest = output.lines().find_map(|line| line.strip_prefix(prefix)?.split_whitespace().next());
        rest.with_context(|| format!("pgbench does not print `{prefix}`: {output}"))
    };
    Ok((after("number of transactions actually processed:")?.parse()?, after("tps =")?.parse()?))
}

//! The same `pgbench` scripts and `COPY` statements against Ancho's PostgreSQL port and PostgreSQL, in turns.

use std::{fs, time::Instant};

use anyhow::ensure;

use super::{
    ROUNDS, ShortBench, inserts, line, lookups,
    pgbench::{LOOKUP, pgbench},
};
use crate::{
    findings::percentile,
    postgres::{Server, output_of},
    storage::tables::CLIENTS,
};

const INSERT: &str = "\\set n :n + 1\nINSERT INTO prepared_singles VALUES (:client_id, :n, 'a row of pgbench')\n";
const CREATE_SINGLES: &str = "CREATE TABLE prepared_singles (client INT, number BIGINT, text VARCHAR)";
const CREATE_COPIED: &str =
    "CREATE TABLE copied (k BIGINT, price DECIMAL(12,2), ratio FLOAT8, made TIMESTAMP(6), note TEXT)";
const SUMMARY: &str = "SELECT sum(k), sum(price), max(ratio), max(made), max(note) FROM copied";
const FORMATS: [&str; 3] = ["text", "csv", "binary"];

/// A database, and the server whose client programs reach it.
#[derive(Clone, Copy)]
struct Side<'a> {
    server: &'a Server,
    database: &'a str,
}

impl Side<'_> {
    async fn psql(self, sql: &str) -> anyhow::Result<String> {
        let mut psql = self.server.command("psql");
        psql.current_dir(self.server.dir()).args(["--no-psqlrc", "--no-align", "--tuples-only"]);
        psql.args(["--command", sql, self.database]);
        output_of(psql).await
    }

    /// Rows per second.
    async fn copy(self, direction: &str, format: &str, rows: i64) -> anyhow::Result<f64> {
        let started = Instant::now();
        let tag = self.psql(&format!("\\copy copied {direction} (FORMAT {format})")).await?;
        ensure!(tag == format!("COPY {rows}"), "{rows} rows were to be copied: {tag}");
        Ok(rows as f64 / started.elapsed().as_secs_f64())
    }
}

impl ShortBench {
    /// As [`ShortBench::postgres`], and then the same clients against the port at `url`.
    pub async fn postgres_and_port(&mut self, url: &str) -> anyhow::Result<()> {
        let Some(server) = self.measured_postgres().await? else { return Ok(()) };
        let sides = [url, "postgres"].map(|database| Side { server: &server, database });
        if !self.prepared_statements(sides).await? {
            return Ok(());
        }
        let expected = make_files(sides[1], self.options.rows).await?;
        for format in FORMATS {
            self.copies(sides, format, &expected).await?;
        }
        Ok(())
    }

    /// Only the prepared look-ups and inserts of [`ShortBench::postgres_and_port`].
    pub async fn prepared_through_port(&mut self, url: &str) -> anyhow::Result<()> {
        let Some(server) = self.filled_postgres().await? else { return Ok(()) };
        let sides = [url, "postgres"].map(|database| Side { server: &server, database });
        if !self.prepared_statements(sides).await? {
            let text = "prepared inserts are left out: set TMPDIR to a directory on the cluster's disk";
            self.findings.note(text.to_owned());
        }
        Ok(())
    }

    /// Returns whether writes were compared too, which needs both sides on one disk.
    async fn prepared_statements(&mut self, sides: [Side<'_>; 2]) -> anyhow::Result<bool> {
        self.ensure_numbers().await?;
        self.prepared(sides, lookups::NAME, LOOKUP, 0.5).await?;
        if !self.shares_disk(sides[1].server)? {
            return Ok(false);
        }
        for side in sides {
            side.psql(CREATE_SINGLES).await?;
        }
        let counts = self.prepared(sides, inserts::NAME, INSERT, 0.4).await?;
        for (side, inserted) in sides.into_iter().zip(counts) {
            let stored = side.psql("SELECT count(*) FROM prepared_singles").await?;
            ensure!(stored == inserted.to_string(), "{inserted} rows inserted and {stored} stored");
        }
        Ok(true)
    }

    /// Returns each side's number of transactions.
    async fn prepared(&mut self, sides: [Side<'_>; 2], what: &str, script: &str, aim: f64) -> anyhow::Result<[u64; 2]> {
        let (mut counts, mut rates) = ([0; 2], [Vec::new(), Vec::new()]);
        for _ in 0..ROUNDS {
            for (at, side) in sides.into_iter().enumerate() {
                let arguments = ["--protocol=prepared", side.database];
                let (count, rate) =
                    pgbench(side.server, script, self.options.rows, CLIENTS, self.round(), &arguments).await?;
                counts[at] += count;
                rates[at].push(rate);
            }
        }
        self.report(&line(&format!("prepared {what}"), CLIENTS), &rates, aim);
        Ok(counts)
    }

    async fn copies(&mut self, sides: [Side<'_>; 2], format: &str, expected: &str) -> anyhow::Result<()> {
        let (mut inward, mut outward) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
        for _ in 0..ROUNDS {
            for (at, side) in sides.into_iter().enumerate() {
                side.psql(CREATE_COPIED).await?;
                inward[at].push(side.copy(&format!("FROM rows.{format}"), format, self.options.rows).await?);
                let found = side.psql(SUMMARY).await?;
                ensure!(found == expected, "COPY stored {found} instead of {expected}");
                outward[at].push(side.copy("TO result", format, self.options.rows).await?);
                let size = |name: &str| fs::metadata(side.server.dir().join(name)).map(|file| file.len());
                ensure!(size("result")? == size(&format!("rows.{format}"))?, "COPY gave other data than it got");
                side.psql("DROP TABLE copied").await?;
            }
        }
        self.report(&format!("rows of COPY in, {format}"), &inward, 1.0);
        self.report(&format!("rows of COPY out, {format}"), &outward, 1.0);
        Ok(())
    }

    /// The medians, which have the aim, and the first runs.
    fn report(&mut self, name: &str, [ours, theirs]: &[Vec<f64>; 2], aim: f64) {
        self.findings.rate(name, percentile(ours, 50), ("postgres", percentile(theirs, 50)), Some(aim));
        self.findings.rate(&format!("{name}, first run"), ours[0], ("postgres", theirs[0]), None);
    }
}

/// Has PostgreSQL write the rows in each format, and returns their [`SUMMARY`].
async fn make_files(postgres: Side<'_>, rows: i64) -> anyhow::Result<String> {
    let values = "k, k % 100000 / 100.0, k / 7::float8, TIMESTAMP '2024-01-01' + k * INTERVAL '1 second', md5(k::text)";
    postgres.psql(CREATE_COPIED).await?;
    postgres.psql(&format!("INSERT INTO copied SELECT {values} FROM generate_series(1, {rows}) k")).await?;
    for format in FORMATS {
        postgres.copy(&format!("TO rows.{format}"), format, rows).await?;
    }
    let summary = postgres.psql(SUMMARY).await?;
    postgres.psql("DROP TABLE copied").await?;
    Ok(summary)
}

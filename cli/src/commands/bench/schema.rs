//! `ancho bench schema`: what changes of columns and row policies cost.
use std::{path::PathBuf, time::Instant};

use ancho_benchmarks::{
    clients::expect_integers,
    findings::{Findings, percentile},
    outln,
    runner::FlightSqlEngine,
};
use ancho_core::identity::Secret;

use super::{Cluster, OutputArgs, at_most, conditions::program, cores, stop_cluster, suite::engine_of, until_signal};
use crate::{
    commands::up::report,
    connection::{Access, Connection, Credentials},
    local::{self, UpOptions},
};

const TENANTS: i64 = 10;
const SMALL_ROWS: i64 = 1000;
/// Look-ups in one run.
const KEYS: i64 = 200;

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Rows of the large table
    #[arg(
        long,
        value_name = "N",
        default_value_t = 10_000_000,
        value_parser = clap::value_parser!(i64).range(2_000..=1_000_000_000)
    )]
    rows: i64,
    /// Runs of each statement after its first
    #[arg(long, value_name = "R", default_value_t = 5, value_parser = clap::value_parser!(u16).range(1..=50))]
    repeat: u16,
    /// Executors of the cluster to start
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=32))]
    executors: u16,
    /// The binary of the cluster's nodes; by default this one
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

/// Measures.
///
/// # Errors
/// A section failed; the other sections have run then.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let dir = args.output.dir()?;
    let cluster = Cluster { dir: &dir, executors: usize::from(args.executors), streams: None, keep: false };
    let up = UpOptions { program: Some(program(args.binary.as_deref())?), ..cluster.options() };
    outln!(
        "{} rows, {} cores, {} executors; Ancho, what it is compared with, ratio, aim",
        args.rows,
        cores(),
        args.executors
    );
    // Policies need users, and so authentication.
    let started = local::up(&up, true, &[], &[], &|_| {}).await.map_err(report)?;
    let result = until_signal(async { measure(&args, started.cluster.access()?).await }).await;
    let stopped = stop_cluster(&up.data_dir, result.is_err()).await;
    let findings = result?;
    args.output.write(&findings)?;
    findings.conclude().and(stopped)
}

async fn measure(args: &Args, access: Access) -> anyhow::Result<Findings> {
    let mut findings = Findings::default();
    let mut bench = Bench { args, admin: connect(access.clone()).await?, findings: &mut findings };
    for (table, rows) in [("small", SMALL_ROWS), ("large", args.rows)] {
        let rows = format!(
            "SELECT n, 'tenant' || n % {TENANTS}, n % 1000, md5(n::text) FROM generate_series(1, {rows}) AS s(n)"
        );
        bench.admin.update(&format!("{} AS {rows}", create(table, "INT"))).await?;
    }
    let results = [
        ("policies", bench.policies(access).await),
        ("changes of columns", bench.column_changes().await),
        ("changes between writes", bench.migrations().await),
        ("USING", bench.conversions().await),
    ];
    for (section, result) in results {
        findings.check(section, result);
    }
    Ok(findings)
}

fn create(table: &str, amount: &str) -> String {
    format!("CREATE TABLE {table} (id BIGINT PRIMARY KEY, tenant TEXT, amount {amount}, note TEXT)")
}

async fn connect(access: Access) -> anyhow::Result<FlightSqlEngine> {
    let mut engine = engine_of("ancho", &Connection::open_with(access).await?);
    engine.update("SET dialect = 'postgresql'").await?;
    Ok(engine)
}

async fn milliseconds<T>(work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<f64> {
    let started = Instant::now();
    work.await?;
    Ok(started.elapsed().as_secs_f64() * 1e3)
}

struct Bench<'a> {
    args: &'a Args,
    admin: FlightSqlEngine,
    findings: &'a mut Findings,
}

impl Bench<'_> {
    fn compare(&mut self, name: &str, peer: &'static str, [ours, theirs]: &[Vec<f64>; 2], aim: Option<f64>) {
        self.findings.runs(name, ours, (peer, theirs.as_slice()), aim);
    }

    /// One user is restricted by a policy. The other one has a policy that admits all rows, and writes the filter.
    async fn policies(&mut self, access: Access) -> anyhow::Result<()> {
        let password = Secret::new(uuid::Uuid::new_v4().simple().to_string());
        let mut sides = Vec::new();
        self.admin.update("ALTER TABLE large ENABLE ROW LEVEL SECURITY").await?;
        for (user, policy, filter) in
            [("tenant0", "tenant = current_user", ""), ("auditor", "true", " AND tenant = 'tenant0'")]
        {
            for sql in [
                format!("CREATE USER {user} PASSWORD '{}'", password.expose()),
                format!("GRANT SELECT ON large TO {user}"),
                format!("CREATE POLICY of_{user} ON large TO {user} USING ({policy})"),
            ] {
                self.admin.update(&sql).await?;
            }
            let credentials = Credentials::password(user, &password)?;
            sides.push((connect(Access { credentials, ..access.clone() }).await?, filter));
        }
        let visible = self.args.rows / TENANTS;
        let sum = (1..=visible).map(|n| n * TENANTS % 1000).sum();
        let (mut scans, mut lookups) = ([vec![], vec![]], [vec![], vec![]]);
        for run in 0..=i64::from(self.args.repeat) {
            // The sides take turns at going first, since the other one then finds warm caches.
            let mut times = [0.0; 2];
            for (n, side) in (4 * run..).zip([0, 1, 1, 0]) {
                let (engine, filter) = &mut sides[side];
                let scan = format!("SELECT sum(amount) FROM large WHERE amount < {}{filter}", 1000 + n);
                times[side] += milliseconds(expect_integers(engine, &scan, &[sum])).await? / 2.0;
            }
            for (all, mean) in scans.iter_mut().zip(times) {
                all.push(mean);
            }
            // Each look-up has a key of its own, so that neither side warms a cache for the other.
            let mut totals = [0.0; 2];
            for (n, side) in (2 * KEYS * run..2 * KEYS * (run + 1)).zip([0, 1].into_iter().cycle()) {
                let (engine, filter) = &mut sides[side];
                let id = (n * 7919 % visible + 1) * TENANTS;
                let sql = format!("SELECT id FROM large WHERE id = {id}{filter}");
                totals[side] += milliseconds(expect_integers(engine, &sql, &[id])).await?;
            }
            for (times, total) in lookups.iter_mut().zip(totals) {
                times.push(total);
            }
        }
        self.compare("a scan under a policy", "the written filter", &scans, Some(1.1));
        self.compare(&format!("{KEYS} look-ups under a policy"), "the written filter", &lookups, Some(1.1));
        Ok(())
    }

    async fn in_transaction(&mut self, table: &str, change: &str) -> anyhow::Result<f64> {
        milliseconds(self.admin.update(&format!("BEGIN; ALTER TABLE {table} {change}; COMMIT"))).await
    }

    async fn column_changes(&mut self) -> anyhow::Result<()> {
        const CHANGES: [(&str, &str); 4] = [
            ("add", "ADD COLUMN a INT NOT NULL DEFAULT 7"),
            ("rename", "RENAME COLUMN a TO b"),
            ("widen", "ALTER COLUMN b TYPE BIGINT"),
            ("drop", "DROP COLUMN b"),
        ];
        for table in ["small", "large"] {
            let mut times = CHANGES.map(|_| Vec::new());
            for _ in 0..=self.args.repeat {
                for ((_, change), times) in CHANGES.iter().zip(&mut times) {
                    times.push(self.in_transaction(table, change).await?);
                }
            }
            for ((verb, _), times) in CHANGES.iter().zip(times) {
                let name = format!("{verb} a column of the {table} table");
                at_most(self.findings, &format!("{name}, first run"), "ms", times[0], 100.0);
                at_most(self.findings, &name, "ms", percentile(&times[1..], 50), 100.0);
            }
        }
        let list = |change: fn(u32) -> String| (0..200).map(change).collect::<Vec<_>>().join(", ");
        let added = self.in_transaction("large", &list(|n| format!("ADD c{n} INT"))).await?;
        at_most(self.findings, "add 200 columns", "ms", added, 1000.0);
        self.in_transaction("large", &list(|n| format!("DROP c{n}"))).await.map(drop)
    }

    /// Changes of columns whose transaction also writes, as migrations do.
    async fn migrations(&mut self) -> anyhow::Result<()> {
        const MIGRATION: &str = "BEGIN; UPDATE {t} SET a = 1 WHERE id = 1; ALTER TABLE {t} ADD b INT, ALTER a TYPE BIGINT; \
             UPDATE {t} SET a = 5000000000, b = 2 WHERE id = 2; COMMIT";
        let mut times = [vec![], vec![]];
        for _ in 0..=self.args.repeat {
            for (table, times) in ["large", "small"].into_iter().zip(&mut times) {
                self.in_transaction(table, "ADD a INT").await?;
                times.push(milliseconds(self.admin.update(&MIGRATION.replace("{t}", table))).await?);
                let sum = format!("SELECT (sum(a) + sum(b))::bigint FROM {table} WHERE id <= 2");
                expect_integers(&mut self.admin, &sum, &[5_000_000_003]).await?;
                self.in_transaction(table, "DROP a, DROP b").await?;
            }
        }
        self.compare("add and widen between two writes", "the small table", &times, None);
        Ok(())
    }

    /// Converts a column to strings and back in turns.
    async fn conversions(&mut self) -> anyhow::Result<()> {
        let mut times = [vec![], vec![]];
        for (_, to) in (0..=self.args.repeat).zip(["TEXT", "INT"].into_iter().cycle()) {
            let copy = format!("{} AS SELECT id, tenant, amount::{to}, note FROM large", create("copied", to));
            times[1].push(milliseconds(self.admin.update(&copy)).await?);
            self.admin.update("DROP TABLE copied PURGE").await?;
            let convert = format!("ALTER TABLE large ALTER amount TYPE {to} USING amount::{to}");
            times[0].push(milliseconds(self.admin.update(&convert)).await?);
        }
        self.compare("a change of type with USING", "CREATE TABLE AS", &times, Some(1.3));
        let same = "SELECT count(*) FROM large WHERE amount::int = id % 1000";
        expect_integers(&mut self.admin, same, &[self.args.rows]).await
    }
}

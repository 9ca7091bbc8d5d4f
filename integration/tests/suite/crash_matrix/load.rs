//! Statements of every kind over five tables, side by side, whose outcome is known: each has a request id, so one that failed
//! is sent again until it is applied, and then it is applied once.
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use ancho_core::error::ErrorKind;
use ancho_integration::{Answer, Client, wait_until};
use anyhow::{bail, ensure};
use futures::future::{join_all, try_join_all};
use tokio::time::{sleep, timeout};

use crate::{
    changes::{Rows, pairs},
    faults::evicted::{PADDED_ROWS, pad},
};

/// Keys of the table with a primary key.
const KEYS: i64 = 200;
/// Rows of the tables that are updated.
const ROWS: i64 = 100;
/// A statement must end within this.
const STATEMENT_LIMIT: Duration = Duration::from_secs(40);
/// A statement must be applied within this once everything is up.
const APPLIED_WITHIN: Duration = Duration::from_secs(60);

/// Statements of one table, in order; those of one step side by side.
type Script = Vec<Vec<String>>;

/// See the module's description.
#[derive(Debug)]
pub(super) struct Load {
    client: Client,
    /// Names the requests.
    name: String,
    /// Rounds that were begun.
    rounds: i64,
    /// The first round that changes the table with evicted files, if there is one.
    evicted_from: Option<i64>,
    /// What is left to do of the last round, by table.
    open: Vec<Vec<Vec<(String, String)>>>,
}

impl Load {
    /// Makes the tables.
    pub(super) async fn start(client: Client, name: &str) -> anyhow::Result<Self> {
        // Small writes of two tables go to the tail, those of the others to files.
        for (table, tail) in [("a", "0"), ("c", "auto"), ("d", "0"), ("e", "0")] {
            let options = format!("WITH (cayenne_tail_max_bytes = '{tail}')");
            client
                .update(&format!("CREATE TABLE {table} (k BIGINT, v BIGINT) {options} PARTITION BY (bucket(4, k))"))
                .await?;
        }
        client.update("CREATE TABLE b (k BIGINT, v BIGINT, PRIMARY KEY (k)) WITH (on_conflict = 'replace') PARTITION BY (bucket(4, k))").await?;
        for table in ["c", "d"] {
            let rows = format!("INSERT INTO {table} SELECT value, 0 FROM generate_series(1, {ROWS}) AS g(value)");
            ensure!(client.update(&rows).await? == ROWS);
        }
        let mut load = Self { client, name: name.to_owned(), rounds: 0, evicted_from: None, open: Vec::new() };
        // Partitions that never held rows would move away from an executor that is down.
        load.round().await?;
        load.finish().await?;
        load.check().await?;
        Ok(load)
    }

    /// Adds table `f`, whose rows are in evicted files. Each further round updates, deletes and upserts one of them.
    pub(super) async fn add_evicted_table(&mut self) -> anyhow::Result<()> {
        self.client.update("CREATE TABLE f (k BIGINT PRIMARY KEY, v BIGINT) PARTITION BY (bucket(3, k))").await?;
        self.evicted_from = Some(self.rounds);
        pad(&self.client, "f", "n, 0").await
    }

    /// What a round does to table `f`.
    fn evicted_script(round: i64) -> Script {
        let [updated, deleted, upserted] = [0, 1, 2].map(|n| (3 * round + n) % PADDED_ROWS);
        vec![
            vec![format!("UPDATE f SET v = v + 1 WHERE k + 0 = {updated}")],
            vec![format!("DELETE FROM f WHERE k = {deleted}")],
            vec![format!("INSERT INTO f (k, v) VALUES ({upserted}, 1) ON CONFLICT (k) DO UPDATE SET v = f.v + 1")],
        ]
    }

    /// Begins a round: appends, upserts with deletes by key, updates of other rows beside an insert, two updates of the same rows, and a
    /// replacement of all rows.
    fn scripts(round: i64) -> [Script; 5] {
        let series = |table: &str, from: i64, to: i64| {
            format!("INSERT INTO {table} SELECT value, {round} FROM generate_series({from}, {to}) AS g(value)")
        };
        let update = "UPDATE d SET v = v + 1".to_owned();
        [
            vec![vec![series("a", round * 100, round * 100 + 99)]],
            vec![vec![series("b", 1, KEYS)], vec![format!("DELETE FROM b WHERE k % 10 = {}", round % 10)]],
            vec![vec![
                format!("UPDATE c SET v = v + 1 WHERE k <= {ROWS} AND k % 2 = 0"),
                format!("UPDATE c SET v = v + 1 WHERE k <= {ROWS} AND k % 2 = 1"),
                format!("INSERT INTO c VALUES ({}, {round})", 1_000 + round),
            ]],
            vec![vec![update.clone(), update]],
            vec![vec!["TRUNCATE TABLE e".to_owned()], vec![series("e", 1, 50)]],
        ]
    }

    /// What the tables hold after the begun rounds, all of which are done.
    fn expected(&self) -> BTreeMap<&'static str, Rows> {
        let (done, last) = (self.rounds, self.rounds - 1);
        let row = |k: i64, v: i64| ((Some(k), Some(v)), 1);
        let appended = (0..done).flat_map(|r| (r * 100..r * 100 + 100).map(move |k| row(k, r)));
        let keyed = (1..=KEYS).filter(|k| k % 10 != last % 10).map(|k| row(k, last));
        let updated = (1..=ROWS).map(|k| row(k, done)).chain((0..done).map(|r| row(1_000 + r, r)));
        let evicted = self.evicted_from.map(|first| {
            let changes = |k: i64| (first..done).filter(|round| 3 * round % PADDED_ROWS == k - k % 3).count() as i64;
            (
                "f",
                (0..PADDED_ROWS)
                    .filter(|k| k % 3 != 1 || changes(*k) == 0)
                    .map(|k| row(k, changes(k)))
                    .collect::<Rows>(),
            )
        });
        let mut tables = BTreeMap::from([
            ("a", appended.collect()),
            ("b", keyed.filter(|_| done > 0).collect()),
            ("c", updated.collect()),
            ("d", (1..=ROWS).map(|k| row(k, 2 * done)).collect()),
            ("e", (1..=50).filter(|_| done > 0).map(|k| row(k, last)).collect()),
        ]);
        tables.extend(evicted);
        tables
    }

    /// Runs a round. What fails stays open, and so does all that comes after it in its table.
    async fn round(&mut self) -> anyhow::Result<()> {
        ensure!(self.is_done(), "the last round is not done");
        let round = self.rounds;
        self.rounds += 1;
        let named = |table: usize, script: Script| {
            let step = |at: usize, statements: Vec<String>| {
                let id = |n: usize| format!("{}-{round}-{table}-{at}-{n}", self.name);
                statements.into_iter().enumerate().map(|(n, sql)| (id(n), sql)).collect()
            };
            script.into_iter().enumerate().map(|(at, statements)| step(at, statements)).collect()
        };
        let scripts = Self::scripts(round).into_iter().chain(self.evicted_from.map(|_| Self::evicted_script(round)));
        self.open = scripts.enumerate().map(|(table, script)| named(table, script)).collect();
        self.go_on(false).await
    }

    /// Tries once more what is open, or runs the next round.
    pub(super) async fn advance(&mut self) -> anyhow::Result<()> {
        if self.is_done() { self.round().await } else { self.go_on(false).await }
    }

    /// Whether nothing is open.
    fn is_done(&self) -> bool {
        self.open.iter().all(Vec::is_empty)
    }

    /// Sends what is open until all of it is applied.
    pub(super) async fn finish(&mut self) -> anyhow::Result<()> {
        self.go_on(true).await?;
        ensure!(self.is_done());
        Ok(())
    }

    async fn go_on(&mut self, patient: bool) -> anyhow::Result<()> {
        let client = &self.client;
        let tables = std::mem::take(&mut self.open).into_iter().map(|mut steps| async move {
            while let Some(step) = steps.first() {
                let outcomes = join_all(step.iter().map(|(id, sql)| apply(client, id, sql, patient))).await;
                let applied = outcomes.into_iter().collect::<anyhow::Result<Vec<bool>>>()?;
                let mut applied = applied.into_iter();
                let left: Vec<_> = step.iter().filter(|_| !applied.next().unwrap_or(false)).cloned().collect();
                if !left.is_empty() {
                    steps[0] = left;
                    break;
                }
                steps.remove(0);
            }
            anyhow::Ok(steps)
        });
        self.open = try_join_all(tables).await?;
        Ok(())
    }

    /// The answer to a query, as soon as every owner has its session.
    async fn answer(&self, sql: &str) -> anyhow::Result<Answer> {
        let limit = Duration::from_secs(20);
        wait_until(sql, limit, || async { Ok(Some(self.client.query(sql).await?)) }).await
    }

    /// Every table holds what the rounds make, all of which are done.
    pub(super) async fn check(&self) -> anyhow::Result<()> {
        for (table, expected) in self.expected() {
            let sql = format!("SELECT k, v FROM {table}");
            let found = pairs(&self.answer(&sql).await?)?;
            if found != expected {
                let short: Vec<_> = expected.iter().filter(|(row, n)| found.get(row) != Some(n)).take(5).collect();
                let more: Vec<_> = found.iter().filter(|(row, n)| expected.get(row) != Some(n)).take(5).collect();
                bail!(
                    "table {table} after {} rounds: {} rows and not {}; missing {short:?}, wrong {more:?}",
                    self.rounds,
                    found.len(),
                    expected.len()
                );
            }
        }
        Ok(())
    }
}

/// Sends a statement, patiently until it is applied, or until it fails. Conflicts are always tried again.
async fn apply(client: &Client, id: &str, sql: &str, patient: bool) -> anyhow::Result<bool> {
    let client = client.clone().with_header("x-ancho-request-id", id)?;
    let begun = Instant::now();
    loop {
        let failure = match timeout(STATEMENT_LIMIT, client.update(sql)).await {
            Ok(Ok(_)) => return Ok(true),
            Ok(Err(failure)) => failure,
            Err(_) => bail!("no end within {STATEMENT_LIMIT:?}: {sql}"),
        };
        let may_be = !failure.from_server
            || failure.kind().retryable()
            || matches!(failure.kind(), ErrorKind::Unknown | ErrorKind::Exhausted);
        ensure!(may_be, "{sql} fails in a way it must not: {failure}");
        if !patient && failure.kind() != ErrorKind::Conflict {
            return Ok(false);
        }
        ensure!(begun.elapsed() < APPLIED_WITHIN, "{sql} is not applied: {failure}");
        sleep(Duration::from_millis(100)).await;
    }
}

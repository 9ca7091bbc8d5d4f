//! Concurrent clients. Each table has one writer, which compares it with a model after every write.
use std::{
    sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    time::Duration,
};

use ancho_core::error::ErrorKind::{Conflict, Unavailable, Unknown};
use ancho_integration::{
    Client,
    client::{Failure, sorted_rows},
    postgres::Postgres,
    wait_until,
};
use anyhow::{Context, ensure};
use tokio::time::{Instant, sleep, timeout};

pub(super) const LIMIT: Duration = Duration::from_secs(120);
/// Tables start with half of this, and pass it once they are told to grow.
pub(super) const SPREAD_ROWS: i64 = 2 * ROWS;
const ROWS: i64 = 1000;
const BALANCE: i64 = 100;
/// Leaves CPU for the cluster's own work.
const PAUSE: Duration = Duration::from_millis(150);

/// Every table has the columns `k` and `v`.
type Rows = Vec<[i64; 2]>;

pub(super) struct Workload {
    clients: Vec<Client>,
    postgres: Postgres,
    /// Only then may a statement fail for an outage.
    kills: bool,
    requests: AtomicUsize,
    /// Of each client.
    steps: [AtomicUsize; 4],
    pub(super) grow: AtomicBool,
    pub(super) stop: AtomicBool,
}

fn first_rows() -> Rows {
    (0..ROWS).map(|k| [k, BALANCE]).collect()
}

fn insert(table: &str, rows: &[[i64; 2]]) -> String {
    format!(
        "INSERT INTO {table} VALUES {}",
        rows.iter().map(|[k, v]| format!("({k}, {v})")).collect::<Vec<_>>().join(", ")
    )
}

/// Moves an amount between two of the first rows of the model, and returns their positions and the statement.
fn transfer(table: &str, model: &mut Rows, step: i64) -> ([usize; 2], String) {
    let [from, to] = [step * 37, step * 37 + 1 + step % 500].map(|k| (k % ROWS) as usize);
    model[from][1] -= step;
    model[to][1] += step;
    (
        [from, to],
        format!("UPDATE {table} SET v = v + CASE k WHEN {to} THEN {step} ELSE -{step} END WHERE k IN ({from}, {to})"),
    )
}

impl Workload {
    /// Creates a table with a key, one without, and a dataset with a change stream; none has `PARTITION BY`.
    pub(super) async fn create(clients: Vec<Client>, kills: bool) -> anyhow::Result<Self> {
        let (postgres, client) = (Postgres::start().await?, &clients[0]);
        for (table, key) in [("accounts", "PRIMARY KEY"), ("events", "")] {
            client.update(&format!("CREATE TABLE {table} (k BIGINT {key}, v BIGINT)")).await?;
            client.update(&insert(table, &first_rows())).await?;
        }
        postgres.execute("CREATE TABLE items (k bigint PRIMARY KEY, v bigint)").await?;
        postgres.execute(&insert("items", &first_rows())).await?;
        let source = format!("from: 'postgres:public.items', params: {}", postgres.params());
        client
            .apply(&format!("datasets: [{{name: items, {source}, acceleration: {{refresh_mode: changes}}}}]"))
            .await?;
        let (requests, steps, grow, stop) = Default::default();
        Ok(Self { clients, postgres, kills, requests, steps, grow, stop })
    }

    /// Runs until `stop` is set.
    pub(super) async fn run(&self) -> anyhow::Result<()> {
        tokio::try_join!(self.accounts(), self.events(), self.items(), self.queries())?;
        println!("steps of each client: {:?}", self.steps);
        Ok(())
    }

    /// Waits until every client has done each of its kinds of step again.
    pub(super) async fn progress(&self) -> anyhow::Result<()> {
        let wanted = self.steps.each_ref().map(|steps| steps.load(SeqCst) + 4);
        wait_until("progress of all clients", LIMIT, || async {
            Ok((0..wanted.len()).all(|client| self.steps[client].load(SeqCst) >= wanted[client]).then_some(()))
        })
        .await
    }

    async fn next_step(&self, client: usize) -> Option<i64> {
        sleep(PAUSE).await;
        (!self.stop.load(SeqCst)).then(|| self.steps[client].fetch_add(1, SeqCst) as i64 + 1)
    }

    /// New keys with the value 0, which leaves the sum as it is.
    fn new_rows(&self, model: &Rows, step: i64) -> Rows {
        let count = if self.grow.load(SeqCst) && model.len() as i64 <= SPREAD_ROWS { SPREAD_ROWS } else { 2 };
        (0..count).map(|n| [step * SPREAD_ROWS + n, 0]).collect()
    }

    async fn accounts(&self) -> anyhow::Result<()> {
        let mut model = first_rows();
        while let Some(step) = self.next_step(0).await {
            match step % 3 {
                0 => {
                    let rows = self.new_rows(&model, step);
                    self.update(&insert("accounts", &rows), rows.len()).await?;
                    model.extend(rows);
                }
                1 => self.update(&transfer("accounts", &mut model, step).1, 2).await?,
                _ => {
                    let rows = transfer("accounts", &mut model, step).0.map(|at| model[at]);
                    // Absolute values, so that it can be repeated after a commit whose outcome is unknown.
                    let transaction = |client: Client| async move {
                        let transaction = client.begin().await?;
                        for [k, v] in rows {
                            let sql = format!("UPDATE accounts SET v = {v} WHERE k = {k}");
                            if let Err(failure) = transaction.update(&sql).await {
                                let _ = transaction.roll_back().await;
                                return Err(failure);
                            }
                        }
                        transaction.commit().await
                    };
                    self.send("a transfer in a transaction", true, transaction).await?;
                }
            }
            self.compare("accounts", &model).await?;
        }
        Ok(())
    }

    /// Equal rows are inserted, updated and deleted soon after each other, so that one catch-up sees all three.
    async fn events(&self) -> anyhow::Result<()> {
        let mut model = first_rows();
        while let Some(step) = self.next_step(1).await {
            let k = step / 3 * 7 % ROWS;
            match step % 3 {
                0 => {
                    // Twice as many overfill its one partition, so that it is copied.
                    let rows =
                        [self.new_rows(&model, step).repeat(2), [[k, BALANCE], [k + 1, BALANCE]].repeat(2)].concat();
                    self.update(&insert("events", &rows), rows.len()).await?;
                    model.extend(rows);
                }
                1 => {
                    let mut changed = 0;
                    for row in model.iter_mut().filter(|row| row[0] % 97 == k % 97) {
                        row[1] += 1;
                        changed += 1;
                    }
                    self.update(&format!("UPDATE events SET v = v + 1 WHERE k % 97 = {}", k % 97), changed).await?;
                }
                _ => {
                    let before = model.len();
                    model.retain(|row| row[0] != k + 1);
                    self.update(&format!("DELETE FROM events WHERE k = {}", k + 1), before - model.len()).await?;
                }
            }
            self.compare("events", &model).await?;
        }
        Ok(())
    }

    /// The dataset lags, so it must equal the model of some step, and never that of an earlier one than before.
    async fn items(&self) -> anyhow::Result<()> {
        let mut model = first_rows();
        let mut possible = vec![model.clone()];
        while let Some(step) = self.next_step(2).await {
            let rows = self.new_rows(&model, step);
            let insert = insert("items", &rows);
            model.extend(rows);
            let ([deleted, _], (_, update)) = (model.remove(ROWS as usize), transfer("items", &mut model, step));
            self.postgres.execute(&format!("{insert}; {update}; DELETE FROM items WHERE k = {deleted}")).await?;
            possible.push(model.clone());
            let found = self.rows("SELECT k, v FROM items").await?;
            let at = possible.iter().position(|state| *state == found);
            possible.drain(..at.with_context(|| format!("items at step {step}: {}", difference(&found, &model)))?);
        }
        wait_until("the last change", LIMIT, || async { self.compare("items", &model).await.map(Some) }).await
    }

    async fn queries(&self) -> anyhow::Result<()> {
        let join =
            format!("SELECT count(*), sum(a.v + i.v) FROM accounts a JOIN items i ON a.k = i.k WHERE a.k < {ROWS}");
        let groups = "SELECT count(*), sum(s) FROM (SELECT sum(v) AS s FROM accounts GROUP BY k % 50)";
        while let Some(step) = self.next_step(3).await {
            let k = step * 13 % ROWS;
            let (sql, expected) = match step % 3 {
                0 => (join.clone(), [ROWS, 2 * ROWS * BALANCE]),
                1 => (groups.to_owned(), [50, ROWS * BALANCE]),
                _ => (format!("SELECT k, k AS again FROM accounts WHERE k = {k}"), [k, k]),
            };
            let found = self.rows(&sql).await?;
            ensure!(found == [expected], "{sql}: {found:?}, expected {expected:?}");
        }
        Ok(())
    }

    async fn compare(&self, table: &str, model: &Rows) -> anyhow::Result<()> {
        let (found, mut expected) = (self.rows(&format!("SELECT k, v FROM {table}")).await?, model.clone());
        expected.sort_unstable();
        ensure!(found == expected, "{table}: {}", difference(&found, &expected));
        Ok(())
    }

    /// Sorted.
    async fn rows(&self, sql: &str) -> anyhow::Result<Rows> {
        let answer = self.send(sql, false, |client| async move { client.query(sql).await }).await?;
        let mut rows = Rows::new();
        for row in sorted_rows(&answer)? {
            rows.push([row[0].parse()?, row[1].parse()?]);
        }
        rows.sort_unstable();
        Ok(rows)
    }

    async fn update(&self, sql: &str, expected: usize) -> anyhow::Result<()> {
        let id = &self.requests.fetch_add(1, SeqCst).to_string();
        let update = |client: Client| async move { client.with_header("x-ancho-request-id", id)?.update(sql).await };
        let changed = self.send(sql, false, update).await?;
        ensure!(changed == expected as i64, "{sql:.100} changed {changed} rows, expected {expected}");
        Ok(())
    }

    /// Uses the schedulers in turn. Without kills, only a transaction is ever repeated.
    async fn send<T, F>(&self, what: &str, transaction: bool, call: impl Fn(Client) -> F) -> anyhow::Result<T>
    where
        F: Future<Output = Result<T, Failure>>,
    {
        let start = Instant::now();
        loop {
            let client = self.clients[self.requests.fetch_add(1, SeqCst) % self.clients.len()].clone();
            let failure = match timeout(LIMIT, call(client)).await.with_context(|| format!("{what:.100}"))? {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            let outage = !failure.from_server || matches!(failure.kind(), Unavailable | Unknown);
            let expected = (self.kills && outage) || (transaction && failure.kind() == Conflict);
            ensure!(expected && start.elapsed() < LIMIT, "{what:.100}: {failure}");
            sleep(PAUSE).await;
        }
    }
}

fn difference(found: &Rows, expected: &Rows) -> String {
    let first = found.iter().zip(expected).find(|(found, expected)| found != expected);
    format!("{} rows, and {} in the model; the first that differ: {first:?}", found.len(), expected.len())
}

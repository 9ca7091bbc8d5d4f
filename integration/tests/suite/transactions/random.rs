//! Random transactions with predicate reads, inserts, updates and deletes: their histories have no dependency cycle.
use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering},
};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Answer, Client,
    client::Failure,
    cluster::in_process::ClusterBuilder,
    gate,
    history::{
        Key,
        cycles::{Committed, Predicate, Write, anomaly},
    },
    run, turns,
};
use anyhow::{Context, ensure};
use arrow::{array::AsArray, datatypes::Int64Type};
use rand::{RngExt, SeedableRng, rngs::StdRng};

/// Few, so that transactions meet. The last one begins empty.
const GROUPS: u64 = 4;
const FIRST_ROWS: u64 = 6;

/// A table of rows with key, group and version, and the clock of its clients.
pub(crate) struct Workload {
    table: &'static str,
    clock: AtomicU64,
}

impl Workload {
    /// Creates the table. The transaction that comes with it wrote the first rows.
    pub(crate) async fn create(
        client: &Client,
        table: &'static str,
        key: &str,
        layout: &str,
    ) -> anyhow::Result<(Self, Committed)> {
        client.update(&format!("CREATE TABLE {table} (k BIGINT {key}, g BIGINT, version BIGINT) {layout}")).await?;
        let first = |key: Key| Write { key, version: 1, group: Some(key % (GROUPS - 1)) };
        let values: Vec<String> = (0..FIRST_ROWS).map(|key| format!("({key}, {}, 1)", key % (GROUPS - 1))).collect();
        client.update(&format!("INSERT INTO {table} VALUES {}", values.join(", "))).await?;
        let created = Committed { writes: (0..FIRST_ROWS).map(first).collect(), ..Committed::default() };
        Ok((Self { table, clock: AtomicU64::new(FIRST_ROWS) }, created))
    }

    /// Later than every time before. It also numbers transactions and new rows.
    pub(crate) fn now(&self) -> u64 {
        self.clock.fetch_add(1, Ordering::SeqCst)
    }

    /// Runs the statements of a transaction that `open` has begun: two reads and mostly a write.
    pub(crate) async fn statements(&self, open: &Client, random: &mut StdRng) -> Result<Committed, Failure> {
        let (table, number) = (self.table, self.now());
        let mut done = Committed { number, began: number, ended: u64::MAX, ..Committed::default() };
        let mut found = BTreeMap::new();
        for _ in 0..2 {
            let predicate = match random.random_range(0..4) {
                0 => Predicate::Key(random.random_range(0..FIRST_ROWS)),
                _ => Predicate::Group(random.random_range(0..GROUPS)),
            };
            let rows = self.read(open, predicate).await?;
            found.extend(rows.clone());
            done.reads.push((predicate, rows));
        }
        let group = random.random_range(0..GROUPS);
        let stored =
            found.iter().nth(random.random_range(0..found.len().max(1))).map(|(key, version)| (*key, version + 1));
        let (sql, write) = match (random.random_range(0..8), stored) {
            (0, _) => return Ok(done),
            (1, Some((key, version))) => {
                (format!("DELETE FROM {table} WHERE k = {key}"), Write { key, version, group: None })
            }
            (2..=4, Some((key, version))) => (
                format!("UPDATE {table} SET g = {group}, version = {version} WHERE k = {key}"),
                Write { key, version, group: Some(group) },
            ),
            _ => (
                format!("INSERT INTO {table} (k, g, version) VALUES ({number}, {group}, 1)"),
                Write { key: number, version: 1, group: Some(group) },
            ),
        };
        open.update(&sql).await?;
        done.writes.push(write);
        Ok(done)
    }

    /// A read of all rows, which must show every committed write and no other.
    pub(crate) async fn last_read(&self, client: &Client) -> Result<Committed, Failure> {
        let number = self.now();
        let reads = vec![(Predicate::All, self.read(client, Predicate::All).await?)];
        Ok(Committed { number, began: number, ended: self.now(), reads, writes: Vec::new() })
    }

    async fn read(&self, client: &Client, predicate: Predicate) -> Result<BTreeMap<Key, u64>, Failure> {
        let filter = match predicate {
            Predicate::All => String::new(),
            Predicate::Key(key) => format!("WHERE k = {key}"),
            Predicate::Group(group) => format!("WHERE g = {group}"),
        };
        Ok(versions(&client.query(&format!("SELECT k, version FROM {} {filter}", self.table)).await?))
    }
}

fn versions(answer: &Answer) -> BTreeMap<Key, u64> {
    let mut rows = BTreeMap::new();
    for batch in &answer.batches {
        let column = |index: usize| batch.column(index).as_primitive::<Int64Type>().values().iter();
        rows.extend(column(0).zip(column(1)).map(|(key, version)| (key.unsigned_abs(), version.unsigned_abs())));
    }
    rows
}

/// Keeps three transactions open and commits them in a random order, until `count` have ended or there is an anomaly.
async fn interleave(
    client: &Client,
    (workload, created): (Workload, Committed),
    count: usize,
    seed: u64,
) -> anyhow::Result<(usize, Option<String>)> {
    let (mut random, mut history, mut open) = (StdRng::seed_from_u64(seed), vec![created], Vec::new());
    for ended in 0..count {
        while open.len() < 3 {
            let transaction = client.begin().await?;
            let done = workload.statements(&transaction, &mut random).await?;
            open.push((transaction, done));
        }
        let (transaction, done) = open.swap_remove(random.random_range(0..open.len()));
        match transaction.commit().await {
            Ok(()) => history.push(Committed { ended: workload.now(), ..done }),
            Err(failure) => ensure!(failure.kind() == ErrorKind::Conflict, "{failure:?}"),
        }
        if ended % 8 == 7 {
            client.update(&format!("OPTIMIZE TABLE {}", workload.table)).await?;
        }
        if anomaly(&history).is_some() {
            break;
        }
    }
    for (transaction, _) in open {
        transaction.roll_back().await?;
    }
    history.push(workload.last_read(client).await?);
    Ok((history.len() - 2, anomaly(&history)))
}

#[test]
fn histories_have_cycles_only_under_snapshot_isolation() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        let count = gate::pick(24, 300);
        for (table, key, layout) in [
            ("keyed", "PRIMARY KEY", "WITH (replicas = 2) PARTITION BY (bucket(2, k))"),
            ("grouped", "", "PARTITION BY (g)"),
        ] {
            let workload = Workload::create(&client, table, key, layout).await?;
            let (committed, found) = interleave(&client, workload, count, 1).await.context(table)?;
            ensure!(found.is_none(), "{table}: {found:?}");
            ensure!(committed >= count / 4 && committed < count, "{table}: {committed} of {count} committed");
        }
        client.update("SET default_transaction_isolation = 'snapshot'").await?;
        let workload = Workload::create(&client, "skewed", "", "").await?;
        let (_, found) = interleave(&client, workload, 300, 1).await?;
        ensure!(found.as_ref().is_some_and(|found| found.contains("-rw->")), "snapshot isolation gave {found:?}");
        cluster.stop().await
    });
}

//! Two connections of one user, with the short paths and without, and the statements on which they must agree.
use std::sync::{
    Arc,
    atomic::{AtomicI64, Ordering},
};

use ancho_core::error::ErrorKind;
use ancho_integration::{Client, client::sorted_rows, cluster::processes::Processes};
use anyhow::ensure;
use arrow::{
    array::{ArrayRef, Int64Array, RecordBatch, StringArray},
    datatypes::Fields,
};

const LOOKUPS: [&str; 4] = [
    "SELECT * FROM t WHERE k = 3",
    "SELECT v, n FROM t WHERE k = 3",
    "SELECT k, v FROM t WHERE n = 30",
    "SELECT * FROM t WHERE k IN (1, 2, 3, 4, 999)",
];

/// Keys of one side's inserts.
const KEYS: i64 = 6;
/// All keys of inserts have as many digits, so their texts sort as they do.
static NEXT_KEY: AtomicI64 = AtomicI64::new(100_000);

type Outcome<T> = Result<T, ErrorKind>;

pub(super) struct Paths {
    short: Client,
    ordinary: Client,
}

impl Paths {
    /// The clients must not share a connection. The setting ends with the scheduler's process.
    pub(super) async fn new(short: Client, ordinary: Client) -> anyhow::Result<Self> {
        ordinary.update("SET short_paths = off").await?;
        Ok(Self { short, ordinary })
    }

    pub(super) async fn of_admin(cluster: &Processes, scheduler: usize) -> anyhow::Result<Self> {
        Self::new(cluster.client(scheduler)?, cluster.client(scheduler)?).await
    }

    /// Runs four look-ups and four inserts on each path, and compares their types, rows, counts and errors. `auditor`
    /// reads what was written. `expected` has a character for each statement: `+` succeeds, `-` fails, `?` either.
    pub(super) async fn probe(&self, auditor: &Self, expected: &str) -> anyhow::Result<()> {
        let mut outcomes = Vec::new();
        for sql in LOOKUPS {
            let rows = self.read(sql).await?;
            ensure!(!rows.as_ref().is_ok_and(Vec::is_empty), "{sql} finds nothing");
            outcomes.push(rows.map(drop));
        }
        let (short, ordinary) = (auditor.written_by(&self.short).await?, auditor.written_by(&self.ordinary).await?);
        ensure!(short == ordinary, "short inserts give {short:?}, ordinary ones {ordinary:?}");
        outcomes.extend(short.0.into_iter().map(|count| count.map(drop)));
        for (outcome, sign) in outcomes.iter().zip(expected.chars().filter(|sign| *sign != ' ')) {
            ensure!(sign == '?' || outcome.is_ok() == (sign == '+'), "expected {expected}, got {outcomes:?}");
        }
        Ok(())
    }

    /// The answer on which both paths agree.
    async fn read(&self, sql: &str) -> anyhow::Result<Outcome<Vec<Vec<String>>>> {
        let (short, ordinary) = (answer(&self.short, sql).await?, answer(&self.ordinary, sql).await?);
        ensure!(short == ordinary, "{sql} gives {short:?} on the short path, and {ordinary:?} on the ordinary one");
        Ok(short.map(|(_, rows)| rows))
    }

    /// Lets `writer` insert new keys. Gives its outcomes, and the stored rows without their keys.
    async fn written_by(&self, writer: &Client) -> anyhow::Result<(Vec<Outcome<i64>>, Vec<Vec<String>>)> {
        let first = NEXT_KEY.fetch_add(KEYS, Ordering::Relaxed);
        let keys: ArrayRef = Arc::new(Int64Array::from_iter_values(first + 3..first + KEYS));
        let numbers: ArrayRef = Arc::new(Int64Array::from(vec![Some(7), None, Some(9)]));
        let texts: ArrayRef = Arc::new(StringArray::from(vec!["a", "b", "c"]));
        let bound = RecordBatch::try_from_iter([("0", keys), ("1", numbers), ("2", texts)])?;
        let counts = [
            writer.update(&format!("INSERT INTO t (k, n, v) VALUES ({first}, 5, 'named')")).await,
            writer.update(&format!("INSERT INTO t VALUES ({}, 6, 'by position')", first + 1)).await,
            writer.update(&format!("INSERT INTO t (k, n) VALUES ({}, 5000000000)", first + 2)).await,
            writer.update_bound("INSERT INTO t (k, n, v) VALUES (?, ?, ?)", bound).await,
        ];
        let counts = counts.map(|count| count.map_err(|failure| failure.kind()));
        let list = (first..first + KEYS).map(|key| key.to_string()).collect::<Vec<_>>().join(", ");
        let stored = self.read(&format!("SELECT * FROM t WHERE k IN ({list})")).await?.unwrap_or_default();
        let acknowledged: i64 = counts.iter().flatten().sum();
        ensure!(i64::try_from(stored.len())? == acknowledged, "inserts give {counts:?}, and store {stored:?}");
        Ok((counts.to_vec(), stored.iter().map(|row| row[1..].to_vec()).collect()))
    }
}

async fn answer(client: &Client, sql: &str) -> anyhow::Result<Outcome<(Fields, Vec<Vec<String>>)>> {
    match client.query(sql).await {
        Ok(answer) => Ok(Ok((answer.schema.fields().clone(), sorted_rows(&answer)?))),
        Err(failure) => {
            ensure!(failure.from_server, "{sql}: {failure}");
            Ok(Err(failure.kind()))
        }
    }
}

//! Three clients that insert, scan and look up without retrying, and note their longest waits.
use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use ancho_benchmarks::runner::FlightSqlEngine;
use anyhow::{Context, ensure};

use super::{cluster::Replicated, numbers};

const ROWS: u64 = 1000;
/// So many rows of an insert reach all executors.
const INSERTED: u64 = 20;
const PAUSE: Duration = Duration::from_millis(20);

/// The longest wait of an insert, a scan and a look-up during `work`. A failed statement or a wrong row is an error.
pub(super) async fn longest_waits(
    cluster: &Replicated,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<[Duration; 3]> {
    let url = &cluster.follower().await?;
    let mut sql = FlightSqlEngine::connect("ancho", url).await?;
    // Without a key, an insert that is applied twice shows.
    cluster.create(&mut sql, "written", "k BIGINT").await?;
    cluster.create(&mut sql, "keyed", "k BIGINT PRIMARY KEY, v BIGINT").await?;
    sql.update(&format!("INSERT INTO keyed SELECT value, 2 * value FROM range(0, {ROWS})")).await?;

    let (over, written) = (&Cell::new(false), &Cell::new(0));
    let inserts = repeat(url, over, async |sql, n| {
        let keys = n * INSERTED..(n + 1) * INSERTED;
        written.set(keys.end);
        let rows: Vec<String> = keys.map(|key| format!("({key})")).collect();
        sql.update(&format!("INSERT INTO written VALUES {}", rows.join(", "))).await.context("insert").map(drop)
    });
    let scans = repeat(url, over, async |sql, _| expect(sql, "SELECT count(*) FROM keyed WHERE v = 2 * k", ROWS).await);
    let lookups = repeat(url, over, async |sql, n| {
        expect(sql, &format!("SELECT v FROM keyed WHERE k = {}", n % ROWS), n % ROWS * 2).await
    });
    let work = async { work.await.map(|()| over.set(true)) };
    let (insert, scan, lookup, ()) = tokio::try_join!(inserts, scans, lookups, work)?;
    expect_each_once(&mut sql, "written", written.get()).await?;
    Ok([insert, scan, lookup])
}

async fn repeat(
    url: &str,
    over: &Cell<bool>,
    statement: impl AsyncFn(&mut FlightSqlEngine, u64) -> anyhow::Result<()>,
) -> anyhow::Result<Duration> {
    let (mut sql, mut longest) = (FlightSqlEngine::connect("ancho", url).await?, Duration::ZERO);
    for n in (0..).take_while(|_| !over.get()) {
        let begun = Instant::now();
        statement(&mut sql, n).await?;
        longest = longest.max(begun.elapsed());
        tokio::time::sleep(PAUSE).await;
    }
    Ok(longest)
}

pub(super) async fn expect_each_once(sql: &mut FlightSqlEngine, table: &str, rows: u64) -> anyhow::Result<()> {
    expect(sql, &format!("SELECT count(*) FROM {table}"), rows).await?;
    expect(sql, &format!("SELECT count(DISTINCT k) FROM {table}"), rows).await
}

async fn expect(sql: &mut FlightSqlEngine, query: &str, wanted: u64) -> anyhow::Result<()> {
    let found = numbers(sql, query).await.with_context(|| query.to_owned())?;
    ensure!(found == [wanted], "{query} gave {found:?}, not {wanted}");
    Ok(())
}

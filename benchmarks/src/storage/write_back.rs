//! Commits to a dataset with write-back whose source is 50 ms away, beside the same ones to a table without a source.
use std::{
    net::Ipv4Addr,
    time::{Duration, Instant},
};

use anyhow::ensure;
use serde_json::json;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{
        TcpListener, TcpStream,
        tcp::{OwnedReadHalf, OwnedWriteHalf},
    },
    sync::mpsc,
    task::JoinSet,
    time::{sleep, sleep_until},
};

use super::bench::StorageBench;
use crate::{
    clients::{Clients, expect_integers, medians},
    findings::percentile,
    runner::FlightSqlEngine,
};

/// Each way, so a round trip takes twice as long.
const DELAY: Duration = Duration::from_millis(25);
const TABLES: [&str; 2] = ["delivered", "kept"];
const AIM: f64 = 1.5;
const DRAIN_LIMIT: Duration = Duration::from_secs(120);

pub(super) async fn run(bench: &mut StorageBench) -> anyhow::Result<()> {
    let Some(server) = bench.postgres("").await? else { return Ok(()) };
    let (rows, buckets, duration) = (bench.rows(100_000), bench.options.buckets, bench.options.duration / 2);
    let columns = "(k BIGINT PRIMARY KEY, v BIGINT)";
    let fill = format!("SELECT value, 0 FROM generate_series(0, {}) AS g(value)", rows - 1);
    server.psql(&format!("CREATE TABLE delivered {columns}; INSERT INTO delivered {fill}")).await?;
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let (port, mut proxy) = (listener.local_addr()?.port(), JoinSet::new());
    proxy.spawn(forward(listener, server.port()));

    let mut cluster = bench.cluster().await?;
    cluster.loader.apply(&spec(port, &format!("bucket({buckets}, k)"))).await?;
    let mut ancho = cluster.connect().await?;
    ancho.update(&format!("CREATE TABLE kept {columns} PARTITION BY (bucket({buckets}, k))")).await?;
    ancho.update(&format!("INSERT INTO kept {fill}")).await?;

    let (clients, mut added) = (Clients::new(&cluster.url), [0; 2]);
    for (name, inserts) in [("an insert with write-back, median", true), ("an update with write-back, median", false)] {
        let [delivered, kept] = medians(async |side: usize| {
            let step = async move |ancho: &mut FlightSqlEngine, _: usize, number: i64| {
                let table = TABLES[side];
                let sql = match inserts {
                    true => format!("INSERT INTO {table} VALUES ({}, 1)", rows + number),
                    false => format!("UPDATE {table} SET v = v + 1 WHERE k = {}", number * 7919 % rows),
                };
                ancho.update(&sql).await.map(drop)
            };
            let timings = clients.run(1, duration, step).await?;
            added[side] += timings.count();
            // The other side must not pay for this one's deliveries.
            drain(&mut ancho).await?;
            Ok(percentile(&timings.latencies, 50) / 1000.0)
        })
        .await?;
        bench.findings.cost(name, "ms", delivered, ("no source", kept), Some(AIM));
    }

    ancho.update("UPDATE delivered SET v = v + 1").await?;
    let seconds = drain(&mut ancho).await?.as_secs_f64();
    let count: i64 = server.psql("SELECT count(*) FROM delivered").await?.trim().parse()?;
    bench.findings.note(format!("a backlog of {count} rows was delivered and confirmed in {seconds:.1} s"));
    let sum = added[0] + count;
    expect_integers(&mut ancho, "SELECT count(*), sum(v) FROM delivered", &[count, sum]).await?;
    expect_integers(&mut ancho, "SELECT sum(v) FROM kept", &[added[1]]).await?;
    let in_source = server.psql("SELECT sum(v) FROM delivered").await?;
    ensure!(in_source.trim() == sum.to_string(), "the source has the sum {in_source}, not {sum}");
    Ok(())
}

fn spec(port: u16, partition_by: &str) -> String {
    let dataset = json!({
        "name": "delivered",
        "from": "postgres:delivered",
        "params": {
            "pg_host": "127.0.0.1",
            "pg_port": port.to_string(),
            "pg_db": "postgres",
            "pg_user": "postgres",
            "pg_sslmode": "disable",
        },
        "access": "read_write",
        "replication": { "enabled": true, "max_pending_writes": 10_000_000 },
        "acceleration": { "refresh_mode": "changes", "write_mode": "write_back", "partition_by": [partition_by] },
    });
    json!({ "datasets": [dataset] }).to_string()
}

/// Waits until no write is pending, and returns how long that took.
async fn drain(ancho: &mut FlightSqlEngine) -> anyhow::Result<Duration> {
    let started = Instant::now();
    loop {
        match expect_integers(ancho, "SELECT CAST(pending_writes AS BIGINT) FROM system.write_back", &[0]).await {
            Ok(()) => return Ok(started.elapsed()),
            Err(error) if started.elapsed() > DRAIN_LIMIT => return Err(error),
            Err(_) => sleep(Duration::from_millis(50)).await,
        }
    }
}

/// Forwards connections to a local port, with a delay.
async fn forward(listener: TcpListener, port: u16) -> std::io::Result<()> {
    let mut copies = JoinSet::new();
    loop {
        let (client, _) = listener.accept().await?;
        let server = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await?;
        client.set_nodelay(true)?;
        server.set_nodelay(true)?;
        let ((from_client, to_client), (from_server, to_server)) = (client.into_split(), server.into_split());
        copies.spawn(copy_later(from_client, to_server));
        copies.spawn(copy_later(from_server, to_client));
    }
}

async fn copy_later(mut from: OwnedReadHalf, mut to: OwnedWriteHalf) {
    let (sender, mut receiver) = mpsc::channel::<(Instant, Vec<u8>)>(1024);
    let reading = async move {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(length @ 1..) = from.read(&mut buffer).await {
            if sender.send((Instant::now() + DELAY, buffer[..length].to_vec())).await.is_err() {
                return;
            }
        }
    };
    let writing = async move {
        while let Some((due, bytes)) = receiver.recv().await {
            sleep_until(due.into()).await;
            if to.write_all(&bytes).await.is_err() {
                return;
            }
        }
    };
    tokio::join!(reading, writing);
}

//! The sections on a Kafka topic that `ancho follow` reads: a backlog, and the lag of a stream.
use std::{
    net::{Ipv4Addr, TcpListener},
    time::Instant,
};

use ancho_benchmarks::{
    findings::{Findings, percentile},
    pipeline::{
        Broker,
        topics::{FIRST_MESSAGES, Stream, verify},
    },
    runner::FlightSqlEngine,
};
use anyhow::ensure;
use tokio::process::Command;

use super::Setup;
use crate::commands::bench::{
    engine::{ClusterEngine, NAME},
    settle::settle,
};

const TOPIC: &str = "events";

/// The consumer and a new table take turns.
pub(super) async fn backlog(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let messages = setup.args.messages;
    let measure = async |cluster: ClusterEngine, url: String| -> anyhow::Result<[Vec<f64>; 2]> {
        let (mut broker, mut ancho) = (start_broker(setup).await?, FlightSqlEngine::connect(NAME, &url).await?);
        let produced = broker.create(TOPIC, messages).await?;
        // Otherwise the first reader would wait for the broker's compiler.
        broker.count(TOPIC, messages).await?;
        let (mut ours, mut theirs) = (Vec::new(), Vec::new());
        for run in 0..=setup.args.repeat {
            settle(&url, &cluster.pids()).await?;
            theirs.push(broker.count(TOPIC, messages).await?);
            let (table, started) = (format!("backlog_{run}"), Instant::now());
            follow(setup, &url, &[&broker.url(TOPIC), "--name", &table]).await?;
            ours.push(started.elapsed().as_secs_f64());
            verify(&mut ancho, &table, messages, &[&produced]).await?;
            follow(setup, &url, &["--stop", &table, "--drop"]).await?;
        }
        broker.stop().await?;
        Ok([ours, theirs])
    };
    let [ours, theirs] = setup.on_cluster(&setup.program, measure).await?;
    let (name, peer) = ("messages of a backlog", "a counting consumer");
    let rate = |seconds: &[f64]| f64::from(messages) / percentile(seconds, 50);
    findings.rate(&format!("{name}, first run"), rate(&ours[..1]), (peer, rate(&theirs[..1])), None);
    findings.rate(name, rate(&ours[1..]), (peer, rate(&theirs[1..])), Some(0.3));
    Ok(())
}

pub(super) async fn lag(setup: &Setup<'_>, findings: &mut Findings) -> anyhow::Result<()> {
    let stream = Stream { topic: TOPIC, rate: setup.args.rate, duration: setup.args.duration };
    let measure = async |_: ClusterEngine, url: String| -> anyhow::Result<()> {
        let (mut broker, mut ancho) = (start_broker(setup).await?, FlightSqlEngine::connect(NAME, &url).await?);
        let first = broker.create(TOPIC, FIRST_MESSAGES).await?;
        follow(setup, &url, &[&broker.url(TOPIC)]).await?;
        stream.measure(&mut broker, &first, &mut ancho, findings).await?;
        broker.stop().await
    };
    setup.on_cluster(&setup.program, measure).await
}

async fn start_broker(setup: &Setup<'_>) -> anyhow::Result<Broker> {
    ensure!(
        cfg!(feature = "kafka") || setup.args.binary.is_some(),
        "this build has no Kafka connector; use a release build (`make bench-pipeline`)"
    );
    let ports = if let Some(base) = setup.args.base_port {
        [base, base + 1]
    } else {
        // Both are open at once, so that they differ.
        let free = [TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?, TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?];
        [free[0].local_addr()?.port(), free[1].local_addr()?.port()]
    };
    Broker::start(&setup.dir, ports).await
}

/// Runs `ancho follow`, which returns when the table has the messages that the topic had.
async fn follow(setup: &Setup<'_>, url: &str, arguments: &[&str]) -> anyhow::Result<()> {
    let mut command = Command::new(&setup.program);
    let output = command.args(["follow", "--url", url]).args(arguments).kill_on_drop(true).output().await?;
    ensure!(output.status.success(), "ancho follow: {}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(())
}

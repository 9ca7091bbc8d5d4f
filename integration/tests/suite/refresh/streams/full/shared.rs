//! The change streams of several databases, shared among the schedulers.
use std::ops::RangeInclusive;

use ancho_integration::{
    Client,
    cluster::processes::{ProcessBuilder, Processes},
    postgres::Postgres,
    run, turns, wait_until,
};
use anyhow::ensure;

use super::{DEADLINE, apply, converge, dataset};

const APPLIED: &str = "ancho_dataset_cdc_applied_rows_total";

/// Adds these rows to every source, and waits for them.
async fn insert(client: &Client, sources: &[Postgres], ids: RangeInclusive<u32>) -> anyhow::Result<()> {
    for (n, source) in sources.iter().enumerate() {
        source.execute(&format!("INSERT INTO t{n} SELECT generate_series({}, {})", ids.start(), ids.end())).await?;
    }
    for (n, source) in sources.iter().enumerate() {
        converge(client, source, &format!("SELECT id FROM t{n}")).await?;
    }
    Ok(())
}

/// Waits until the running schedulers have applied so many rows, in any order.
async fn wait_for_shares(cluster: &Processes, expected: &[f64]) -> anyhow::Result<()> {
    wait_until("the schedulers' shares", DEADLINE, || async {
        let mut shares = cluster.metric_by_node(APPLIED).await?[..expected.len()].to_vec();
        shares.sort_by(f64::total_cmp);
        ensure!(shares == expected, "{shares:?}, not {expected:?}");
        Ok(Some(()))
    })
    .await
}

#[test]
fn each_scheduler_follows_one_database_and_others_take_over() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = ProcessBuilder::default().schedulers(3).executors(1).start().await?;
        let (mut sources, mut specs) = (Vec::new(), Vec::new());
        for n in 0..3 {
            let source = Postgres::start().await?;
            source.execute(&format!("CREATE TABLE t{n} (id int PRIMARY KEY)")).await?;
            specs.push(dataset(&source, &format!("t{n}"), "", ""));
            sources.push(source);
        }
        let leader = cluster.wait_leader(DEADLINE).await?;
        let (lost, client) = ((leader + 1) % 3, cluster.client((leader + 2) % 3)?);
        apply(&client, &specs).await?;
        insert(&client, &sources, 1..=100).await?;
        wait_for_shares(&cluster, &[100.0; 3]).await?;

        // A frozen scheduler keeps its connection to the source, and wakes with an outdated position.
        cluster.pause_scheduler(lost, true)?;
        insert(&client, &sources, 101..=200).await?;
        cluster.pause_scheduler(lost, false)?;
        wait_for_shares(&cluster, &[100.0, 200.0, 300.0]).await?;
        let mut next = 201;
        while cluster.metric_by_node(APPLIED).await?[lost] == 100.0 {
            ensure!(next < 300, "the scheduler that returned gets no stream");
            insert(&client, &sources, next..=next).await?;
            next += 1;
        }

        cluster.kill_scheduler(leader)?;
        insert(&client, &sources, 301..=400).await?;
        cluster.stop().await
    });
}

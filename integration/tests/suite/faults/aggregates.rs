//! A maintained aggregate stays exact through failover, restarts and the loss of a disk.
use std::time::Duration;

use ancho_integration::{Client, run, turns, wait_until};
use rand::{SeedableRng, rngs::StdRng};

use super::{
    cluster_of,
    evicted::{Files, check_padding, wait_evicted, widen},
    lose, wait_whole,
};
use crate::aggregates::random::{KEYS, Model};

async fn advance(client: &Client, model: &mut Model, random: &mut StdRng) -> anyhow::Result<()> {
    model.check_when_served(client).await?;
    for _ in 0..4 {
        let sql = model.change(random);
        wait_until(&sql, Duration::from_secs(90), || async { Ok(Some(client.update(&sql).await?)) }).await?;
        model.check_when_served(client).await?;
    }
    Ok(())
}

#[test]
fn answers_are_exact_while_executors_fail() {
    run(fail_executors(Files::Local));
}

async fn fail_executors(files: Files) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let (mut cluster, _store) = files.start(cluster_of(3)).await?;
    let (client, mut random) = (cluster.client(0)?, StdRng::seed_from_u64(11));
    let mut model = Model::create(&client, 2).await?;
    if files == Files::Evicted {
        widen(&client, "k", KEYS).await?;
        wait_evicted(&client, "t").await?;
    }
    advance(&client, &mut model, &mut random).await?;

    // Replicas take over, without states or with older ones.
    lose(&mut cluster, 0)?;
    advance(&client, &mut model, &mut random).await?;
    wait_whole(&client).await?;
    advance(&client, &mut model, &mut random).await?;

    // All states are lost, right after a write that they may not have yet.
    client.update(&model.change(&mut random)).await?;
    for executor in 1..3 {
        cluster.kill_executor(executor)?;
    }
    for executor in 1..3 {
        cluster.start_executor(executor)?;
    }
    advance(&client, &mut model, &mut random).await?;
    if files == Files::Evicted {
        check_padding(&cluster, &client, "t", KEYS / 2).await?;
    }
    cluster.stop().await
}

mod full {
    use super::*;

    #[test]
    fn answers_from_evicted_files_are_exact_while_executors_fail() {
        run(fail_executors(Files::Evicted));
    }
}

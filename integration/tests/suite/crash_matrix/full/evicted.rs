//! The kills at each step, with a store and a table whose large files are evicted.
use super::*;
use crate::faults::evicted::{Files, PADDED_ROWS, check_padding, insert_padded};

/// The steps of an eviction.
const EVICTION: [&str; 2] = ["RecordCold", "RemoveLocalCopy"];

#[test]
fn killed_at_every_step_of_writes_and_of_an_eviction() {
    run(async {
        let _turn = turns::alone().await?;
        // The victim must keep its partitions, although the store has them.
        let (mut cluster, _store) = Files::Evicted.start(nodes().failover_after(Duration::from_secs(3600))).await?;
        let client = cluster.client(0)?;
        let mut load = Load::start(client.clone(), "evicted").await?;
        load.add_evicted_table().await?;
        for step in STEPS {
            let skip = if is_seldom(step) { 0 } else { 3 };
            kill_at(&mut cluster, &mut load, &format!("{step}:{skip}:kill")).await?;
        }
        check_padding(&cluster, &client, "f", PADDED_ROWS / 2).await?;

        for step in EVICTION {
            let table = step.to_lowercase();
            client
                .update(&format!("CREATE TABLE {table} (k BIGINT, padding VARCHAR) PARTITION BY (bucket(3, k))"))
                .await?;
            arm(&mut cluster, &format!("{step}:0:kill")).await?;
            client.update(&insert_padded(&table, "n")).await?;
            wait_dead(&mut cluster, DEADLINE).await.context(step)?;
            start_unarmed(&mut cluster)?;
            recover(&mut cluster, &mut load).await.context(step)?;
            check_padding(&cluster, &client, &table, PADDED_ROWS).await?;
        }
        cluster.stop().await
    });
}

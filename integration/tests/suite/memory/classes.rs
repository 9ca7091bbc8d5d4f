//! The memory cap and the spill quota of a workload class.
use std::time::Duration;

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    client::{Failure, single_integer},
    cluster::in_process::ClusterBuilder,
    run, turns, wait_until,
};
use anyhow::{Context, ensure};

use super::{ROWS, WIDE, answers};

fn halves(call: &str) -> String {
    format!("SELECT sum(w) FROM (SELECT s, {call} OVER (PARTITION BY k % 2) AS w FROM {WIDE}) WHERE length(s) + w > 0")
}

fn refused<T>(outcome: Result<T, Failure>, option: &str) -> anyhow::Result<()> {
    let failure = outcome.err().with_context(|| format!("{option} had no effect"))?;
    ensure!(failure.kind() == ErrorKind::Exhausted && failure.error.message.contains(option), "{failure}");
    Ok(())
}

#[test]
fn a_class_caps_the_memory_and_the_spill_files_of_its_statements() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(1).streams(2).memory(512 << 20).start().await?;
        let client = cluster.client()?;
        client.update("CREATE TABLE t (p BIGINT, k BIGINT) PARTITION BY (bucket(4, p))").await?;
        client.update(&format!("INSERT INTO t SELECT value / 8000, value FROM range({ROWS})")).await?;
        let (spilling, pinned) = (halves("count(*)"), halves("nth_value(k, 2)"));

        client.update("ALTER WORKLOAD CLASS \"default\" SET (memory_percent = 11)").await?;
        answers(&client, &spilling, ROWS * ROWS / 2).await?;
        let spilled = "SELECT count(*) FROM system.queries WHERE spilled_bytes > 0";
        wait_until("the spill is reported", Duration::from_secs(60), || async {
            Ok((single_integer(&client.query(spilled).await?)? > 0).then_some(()))
        })
        .await?;
        refused(client.query(&pinned).await, "memory_percent")?;

        client.update("ALTER WORKLOAD CLASS \"default\" SET (spill_quota = '1MiB')").await?;
        refused(client.query(&spilling).await, "spill_quota")?;
        for statement in ["CREATE TABLE copied", "CREATE MATERIALIZED VIEW kept"] {
            refused(client.update(&format!("{statement} AS {spilling}")).await, "spill_quota")?;
        }

        // Another connection, and so another session.
        let other = Client::new(client.url())?;
        other.update("SET workload_class = interactive").await?;
        answers(&other, &spilling, ROWS * ROWS / 2).await?;
        cluster.stop().await
    });
}

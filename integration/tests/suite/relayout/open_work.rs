//! What an automatic change of layout waits for.
use ancho_integration::cluster::processes::Processes;

use super::*;

const GROW: &str = "INSERT INTO t SELECT value, 1 FROM range(0, 2000)";
const PARTITIONS: &str = "SELECT partitions FROM system.tables WHERE table_name = 't'";

/// With the empty table `t`, and `u`.
async fn cluster(schedulers: usize) -> Result<Processes> {
    let builder = ProcessBuilder::default().schedulers(schedulers).executors(1);
    let cluster = builder.scheduler_flags("--spread-rows 1000").start().await?;
    script(&cluster.client(0)?, &format!("{CREATE}; CREATE TABLE u AS SELECT 7 AS k")).await?;
    Ok(cluster)
}

/// A transaction that has read only `u`.
async fn idle(client: &Client) -> Result<Client> {
    let open = client.begin().await?;
    assert_eq!(text(&open, "SELECT k FROM u").await?, "7");
    Ok(open)
}

async fn wait_until_delayed(client: &Client) -> Result<()> {
    let waited = "SELECT phase FROM system.relayouts WHERE changed_at < now() - INTERVAL '2 seconds'";
    wait_for(client, waited, "catching_up").await
}

#[test]
fn an_idle_transaction_may_still_come_to_a_table_and_short_ones_leave_a_gap() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = cluster(1).await?;
        let client = cluster.client(0)?;
        let open = idle(&client).await?;
        // A table that it cannot see does not wait for it.
        script(&client, "CREATE TABLE later (k BIGINT PRIMARY KEY); INSERT INTO later SELECT * FROM range(0, 2000)")
            .await?;
        assert_eq!(text(&client, "SELECT partitions FROM system.tables WHERE table_name = 'later'").await?, "16");
        client.update(GROW).await?;
        wait_until_delayed(&client).await?;
        open.update("INSERT INTO t VALUES (-1, 1)").await?;

        let began = std::time::Instant::now();
        let busy = async |first: i64| {
            let mut rows = 0;
            loop {
                ensure!(began.elapsed() < PATIENCE, "the swap is starved");
                let short = idle(&client).await?;
                rows += short.update(&format!("INSERT INTO t VALUES ({}, 1)", first + rows)).await?;
                let is_spread = text(&client, PARTITIONS).await? == "16";
                short.commit().await?;
                if is_spread {
                    return anyhow::Ok(rows);
                }
            }
        };
        let ending = async { anyhow::Ok(open.commit().await?) };
        let (a, b, c, ()) = tokio::try_join!(busy(100_000), busy(200_000), busy(300_000), ending)?;
        assert_eq!(text(&client, "SELECT sum(v) FROM t").await?, (2001 + a + b + c).to_string());
        cluster.stop().await
    });
}

mod full {
    use super::*;

    #[test]
    fn a_silent_scheduler_delays_a_swap_and_a_dead_one_does_not() {
        run(async {
            let _turn = turns::shared().await?;
            let mut cluster = cluster(3).await?;
            let leader = cluster.wait_leader(PATIENCE).await?;
            let (client, other) = (cluster.client(leader)?, (leader + 1) % 3);
            let (open, _lost) = (idle(&cluster.client(other)?).await?, idle(&cluster.client(other)?).await?);
            cluster.pause_scheduler(other, true)?;
            client.update(GROW).await?;
            wait_until_delayed(&client).await?;
            cluster.pause_scheduler(other, false)?;
            open.update("INSERT INTO t VALUES (-1, 1)").await?;
            open.commit().await?;
            cluster.kill_scheduler(other)?;
            wait_for(&client, PARTITIONS, "16").await?;
            assert_eq!(text(&client, "SELECT sum(v) FROM t").await?, "2001");
            cluster.stop().await
        });
    }

    #[test]
    fn a_delayed_automatic_change_makes_way_for_a_statement() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = cluster(1).await?;
            let client = cluster.client(0)?;
            let open = idle(&client).await?;
            client.update(GROW).await?;
            wait_until_delayed(&client).await?;
            tokio::time::timeout(PATIENCE, client.update("ALTER TABLE u PARTITION BY (bucket(2, k))")).await??;
            assert_eq!(text(&client, PARTITIONS).await?, "1");
            open.commit().await?;
            wait_for(&client, PARTITIONS, "16").await?;
            cluster.stop().await
        });
    }
}

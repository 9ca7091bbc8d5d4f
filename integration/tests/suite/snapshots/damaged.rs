//! Bytes that change unnoticed, on a disk or in the store, and the ways out of a loss.
use std::{fs, time::Duration};

use ancho_integration::{Client, client::first_column, cluster::processes::ProcessBuilder, run, turns};
use anyhow::ensure;

use super::{
    Damage, PATIENCE, ancho, contents, damage,
    datasets::{source, spec, standing},
    fails, fill, number, wait_for_rows, wipe,
};

async fn partitions(client: &Client, condition: &str) -> anyhow::Result<Vec<String>> {
    first_column(
        &client
            .query(&format!("SELECT CAST(partition_id AS VARCHAR) FROM system.partitions WHERE {condition}"))
            .await?,
    )
}

#[test]
fn a_query_that_meets_changed_bytes_gets_the_right_rows_or_their_name() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        // A repair would make and remove files in the directories that are put back below.
        let builder = ProcessBuilder::default().executors(1).executor_flags("--no-scrub");
        let cluster = builder.partition_wait(PATIENCE).start().await?;
        let (client, disk) = (cluster.client(0)?, cluster.executor_dir(0).join("partitions"));
        let place = format!("snapshots_location = 'file://{}'", store.path().display());
        for (table, more) in [("published", ""), ("journaled", ", durability = 'object_store'")] {
            fill(&client, table, 20_000, &format!(" WITH ({place}{more})")).await?;
        }
        client.update("CREATE SNAPSHOT OF published").await?;
        // Assignments arrive in order, so an executor that has written this table has heard of the snapshot.
        fill(&client, "bare", 20_000, &format!(" WITH ({place})")).await?;
        damage(&disk, ".vortex", Damage::Rotten)?;
        let right = async |table| {
            number(&client, &format!("SELECT count(*) FROM {table} WHERE s = md5(CAST(k AS VARCHAR))")).await
        };
        ensure!(right("published").await? == 20_000 && right("journaled").await? == 20_000);
        for words in ["table bare", ".vortex", "--accept-loss"] {
            fails(right("bare").await, words)?;
        }
        fails(client.update("CREATE SNAPSHOT OF bare").await, "damaged")?;

        // Put back.
        for id in partitions(&client, "table_name = 'bare'").await? {
            damage(&disk.join(id), ".vortex", Damage::Rotten)?;
        }
        ancho(&cluster, "partition verify").await?;
        wait_for_rows(&client, 12, "system.partitions WHERE state = 'served'").await?;
        ensure!(right("bare").await? == 20_000);
        cluster.stop().await
    });
}

#[test]
fn a_damaged_partition_is_named_and_holds_no_other_move_up() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster =
            ProcessBuilder::default().scheduler_flags("--moves-per-round 1 --copies-per-executor 1").start().await?;
        let client = cluster.client(0)?;
        fill(&client, "t", 20_000, "").await?;
        let first = partitions(&client, "true ORDER BY 1").await?.remove(0);
        let owner = first_column(
            &client.query(&format!("SELECT owners FROM system.partitions WHERE partition_id = {first}")).await?,
        )?
        .remove(0);
        for dir in [0, 1]
            .map(|executor| cluster.executor_dir(executor).join("partitions").join(&first))
            .iter()
            .filter(|dir| dir.exists())
        {
            damage(dir, ".vortex", Damage::Rotten)?;
        }
        ancho(&cluster, &format!("cluster drain {owner}")).await?;
        let left = format!("system.partitions WHERE owners = '{owner}'");
        wait_for_rows(&client, 1, &format!("{left} AND hindrance LIKE '%.vortex%'")).await?;
        wait_for_rows(&client, 1, &left).await?;
        ancho(&cluster, &format!("partition recover {first} --accept-loss")).await?;
        wait_for_rows(&client, 0, &left).await?;
        cluster.stop().await
    });
}

#[test]
fn what_has_gone_bad_in_the_store_is_uploaded_again() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        // The scrub would repair the local files from the store, and the last snapshot would succeed.
        let cluster = ProcessBuilder::default().executors(1).executor_flags("--no-scrub").start().await?;
        let client = cluster.client(0)?;
        fails(fill(&client, "t", 1, " WITH (snapshots = 'enabled')").await, "no place")?;
        fill(&client, "t", 20_000, &format!(" WITH (snapshots_location = 'file://{}')", store.path().display()))
            .await?;
        let expected = contents(&client, "t").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        let restore = format!(
            "snapshot restore t {}",
            first_column(&client.query("SELECT snapshot_id FROM system.snapshots").await?)?[0]
        );
        for finder in ["snapshot verify t", &restore] {
            damage(store.path(), ".vortex", Damage::Rotten)?;
            fails(ancho(&cluster, finder).await, ".vortex")?;
            ancho(&cluster, "snapshot create t").await?;
            ancho(&cluster, "snapshot verify t").await?;
        }
        ancho(&cluster, &restore).await?;
        ensure!(contents(&client, "t").await? == expected);

        // A file that is uploaded again does not carry its own damage over a sound object.
        client.update("CREATE SNAPSHOT OF t").await?;
        damage(store.path(), ".cayenne", Damage::Rotten)?;
        fails(ancho(&cluster, "snapshot verify t").await, ".cayenne")?;
        damage(&cluster.executor_dir(0).join("partitions"), ".vortex", Damage::Rotten)?;
        fails(client.update("CREATE SNAPSHOT OF t").await, "damaged")?;
        damage(store.path(), ".cayenne", Damage::Rotten)?;
        ancho(&cluster, "snapshot verify t").await?;
        cluster.stop().await
    });
}

#[test]
fn an_accepted_loss_costs_only_what_neither_snapshot_nor_source_has() {
    run(async {
        let _turn = turns::shared().await?;
        let folder = tempfile::tempdir()?;
        let dir = folder.path();
        let builder =
            ProcessBuilder::default().session_ttl(Duration::from_secs(4)).partition_wait(Duration::from_secs(8));
        let mut cluster = builder.failover_after(Duration::from_secs(1)).start().await?;
        let client = cluster.client(0)?;
        for (name, more) in [("kept", ""), ("risky", "durability: local")] {
            for rows in [100, 110] {
                source(dir, name, rows)?;
                client
                    .apply(
                        &spec(dir, name, &format!("refresh_mode: append, {more}"))
                            .replace("name:", "time_column: k, name:"),
                    )
                    .await?;
            }
        }
        fs::remove_file(dir.join("kept.csv"))?;
        let place = format!("snapshots_location = 'file://{}'", dir.display());
        client
            .update(&format!("CREATE TABLE t (k BIGINT PRIMARY KEY) WITH ({place}) PARTITION BY (bucket(2, k))"))
            .await?;
        client.update("INSERT INTO t SELECT value FROM range(0, 100)").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        client.update("INSERT INTO t SELECT value FROM range(100, 200)").await?;

        cluster.kill_executor(1)?;
        wait_for_rows(&client, 110, "kept WHERE k % 1 = 0").await?;
        fails(client.query("SELECT sum(k) FROM t").await, "if it is gone for good")?;
        for id in partitions(&client, "state <> 'served'").await? {
            ancho(&cluster, &format!("partition recover {id} --accept-loss")).await?;
        }
        ensure!(number(&client, "SELECT count(*) FROM t WHERE k < 100").await? == 100);
        ensure!((101..200).contains(&number(&client, "SELECT count(*) FROM t").await?));
        ensure!(standing(&client, "risky").await?["status"] == "Error");
        ancho(&cluster, "refresh risky").await?;
        ensure!(
            number(&client, "SELECT count(*) FROM risky").await? == 110
                && standing(&client, "risky").await?["status"] == "Ready"
        );

        wipe(&mut cluster, 0).await?;
        wait_for_rows(&client, 2, "system.partitions WHERE table_name = 't' AND hindrance LIKE '%is lost%'").await?;
        for id in partitions(&client, "table_name = 't'").await? {
            ancho(&cluster, &format!("partition recover {id} --accept-loss --empty")).await?;
        }
        ensure!(number(&client, "SELECT count(*) FROM t").await? == 0);
        cluster.stop().await
    });
}

#[test]
fn a_partition_that_both_sides_of_a_move_lose_is_restored() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster = ProcessBuilder::default().partition_wait(PATIENCE).start().await?;
        let client = cluster.client(0)?;
        fill(&client, "t", 2000, &format!(" WITH (snapshots_location = 'file://{}')", store.path().display())).await?;
        let expected = contents(&client, "t").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        // Its reader keeps the moves from ending.
        let mut connection = ancho_cli::connection::Connection::open(&cluster.flight_url(0)).await?;
        let endless = connection.run("SELECT k, value FROM t, range(1000000000)").await?;
        ancho(
            &cluster,
            &format!("cluster drain {}", first_column(&client.query("SELECT url FROM system.executors").await?)?[0]),
        )
        .await?;
        wait_for_rows(&client, 2, "system.moves WHERE phase = 'leaving'").await?;
        for executor in [0, 1] {
            cluster.kill_executor(executor)?;
            fs::remove_dir_all(cluster.executor_dir(executor).join("partitions"))?;
        }
        drop(endless);
        cluster.start_executor(0).and(cluster.start_executor(1))?;
        ensure!(contents(&client, "t").await? == expected);
        cluster.stop().await
    });
}

#[test]
fn nobody_waits_for_an_executor_that_has_lost_its_directory() {
    run(async {
        let _turn = turns::shared().await?;
        let folder = tempfile::tempdir()?;
        let dir = folder.path();
        let mut cluster = ProcessBuilder::default()
            .scheduler_flags("--restart-grace 1h")
            .failover_after(Duration::from_secs(1))
            .start()
            .await?;
        let client = cluster.client(0)?;
        fill(
            &client,
            "t",
            100,
            &format!(" WITH (durability = 'object_store', snapshots_location = 'file://{}')", dir.display()),
        )
        .await?;
        // Rows that have expired are no reason not to load it again.
        fs::write(
            dir.join("d.csv"),
            (0..20).fold("k,day\n0,2001-01-01\n".to_owned(), |text, k| format!("{text}{k},2201-01-01\n")),
        )?;
        let retention = "retention_period: 2d, retention_check_enabled: true, retention_check_interval: 1s";
        client.apply(&spec(dir, "d", retention).replace("name:", "time_column: day, name:")).await?;
        wait_for_rows(&client, 20, "d").await?;
        crate::faults::delete(cluster.executor_dir(1))?;
        wait_for_rows(&client, 1, "system.executors WHERE state = 'down'").await?;
        wait_for_rows(&client, 100, "t WHERE k % 1 = 0").await?;
        wait_for_rows(&client, 20, "d WHERE k % 1 = 0").await?;
        cluster.kill_executor(1)?;
        cluster.stop().await
    });
}

#[test]
fn lost_partitions_go_back_to_a_sound_snapshot_at_once_or_not_at_all() {
    run(async {
        let _turn = turns::shared().await?;
        let store = tempfile::tempdir()?;
        let mut cluster =
            ProcessBuilder::default().session_ttl(Duration::from_secs(4)).partition_wait(PATIENCE).start().await?;
        let client = cluster.client(0)?;
        let place = format!("snapshots_location = 'file://{}'", store.path().display());
        client
            .update(&format!(
                "CREATE TABLE t (k BIGINT PRIMARY KEY, a INT, b INT) WITH ({place}, on_conflict = 'replace') \
                 PARTITION BY (bucket(4, k))"
            ))
            .await?;
        for rows in ["0, 100", "100, 200"] {
            client.update(&format!("INSERT INTO t SELECT value, 1, 1 FROM range({rows})")).await?;
            client.update("CREATE SNAPSHOT OF t").await?;
            damage(store.path(), ".cayenne", Damage::Rotten)?;
        }
        // The manifests of the first snapshot were flipped twice, so only those of the second are damaged.
        for change in ["RENAME COLUMN a TO c", "DROP COLUMN b", "ADD COLUMN b INT"] {
            client.update(&format!("ALTER TABLE t {change}")).await?;
        }
        client.update("INSERT INTO t (k) SELECT value FROM range(200, 300)").await?;
        cluster.kill_executor(1)?;
        wait_for_rows(&client, 2, "system.partitions WHERE state <> 'served'").await?;
        let lost = partitions(&client, "state <> 'served'").await?;
        let recover = async |id: &str| ancho(&cluster, &format!("partition recover {id} --accept-loss")).await;
        damage(store.path(), ".vortex", Damage::Rotten)?;
        fails(recover(&lost[0]).await, "nothing was discarded")?;
        damage(store.path(), ".vortex", Damage::Rotten)?;

        let old = "SELECT count(c) - count(b) FROM t WHERE k < 100";
        let (seen, written, recovered) = tokio::join!(
            number(&client, old),
            client.update("INSERT INTO t (k, c) SELECT value, 2 FROM range(0, 20)"),
            async { recover(&lost[0]).await.and(recover(&lost[1]).await) }
        );
        recovered?;
        ensure!((seen?, written?) == (100, 20) && number(&client, "SELECT count(*) FROM system.tables").await? == 1);

        // They are partitions like any other, also when their former owner is back.
        cluster.start_executor(1)?;
        client.update("ALTER TABLE t RENAME COLUMN c TO d").await?;
        client.update("CREATE SNAPSHOT OF t").await?;
        wipe(&mut cluster, 0).await?;
        ensure!(number(&client, "SELECT sum(d) FROM t WHERE k < 100").await? == 120);
        cluster.stop().await
    });
}

//! `durability: object_store`: what is acknowledged survives the loss of every executor.
use std::{fs, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    client::{first_column, single_integer},
    object_store::S3Server,
    run, turns,
};
use anyhow::ensure;

use super::{
    check_on_short_paths, cluster_of, drain_primary, evicted::Files, ledger::Ledger, lose, spoil_files, wait_drained,
};

#[test]
fn every_acknowledged_write_comes_back_from_s3() {
    run(lose_all_executors(Files::Local));
}

async fn lose_all_executors(files: Files) -> anyhow::Result<()> {
    let _turn = turns::shared().await?;
    let server = S3Server::start().await?;
    let mut cluster = files.configure(cluster_of(2)).s3(&server, &server.endpoint()).start().await?;
    let clients = [cluster.client(0)?];
    clients[0]
        .apply(&format!("runtime:\n  state:\n    location: s3://{}/state\ndatasets: []\n", S3Server::BUCKET))
        .await?;
    let mut keyed = Ledger::start_with(files, &clients, "keyed", "PRIMARY KEY", "replicas = 1", false).await?;
    let mut plain = Ledger::start_with(files, &clients, "plain", "", "replicas = 1", false).await?;
    let promised = clients[0].query("SELECT DISTINCT durability FROM system.tables").await?;
    ensure!(first_column(&promised)? == ["object_store"], "the default where there is a store");
    keyed.advance(12).await?;

    lose(&mut cluster, 0)?;
    keyed.advance(6).await?;
    plain.advance(2).await?;
    clients[0].update("ALTER TABLE plain ADD COLUMN more INT").await?;
    lose(&mut cluster, 1)?;
    cluster.start_executor(0)?;
    plain.advance(4).await?;
    if files == Files::Evicted {
        cluster.start_executor(1)?;
        cluster.wait_executors_ready().await?;
        wait_drained(&clients[0], &drain_primary(&clients[0]).await?).await?;
    }
    check_on_short_paths(&cluster, &mut keyed).await?;
    plain.check().await?;
    keyed.check_evicted(&cluster).await?;
    plain.check_evicted(&cluster).await?;
    cluster.stop().await
}

#[test]
fn the_promise_covers_former_rows_and_is_not_made_without_the_store() {
    run(async {
        let _turn = turns::shared().await?;
        let mut cluster = cluster_of(1).partition_wait(Duration::from_secs(15)).start().await?;
        let client = cluster.client(0)?;
        let sum = async || anyhow::Ok(single_integer(&client.query("SELECT sum(k) FROM t").await?)?);
        let refused = client.update("CREATE TABLE t (k BIGINT) WITH (durability = 'object_store')").await;
        ensure!(refused.as_ref().is_err_and(|f| f.error.message.contains("needs an object store")), "{refused:?}");
        client.update("CREATE TABLE t (k BIGINT) PARTITION BY (bucket(2, k))").await?;
        client.update("INSERT INTO t SELECT value FROM range(0, 10000)").await?;
        let dir = tempfile::tempdir()?;
        let (store, away) = (dir.path().join("store"), dir.path().join("away"));
        client
            .update(&format!(
                "ALTER TABLE t SET (durability = 'object_store', snapshots_location = 'file://{}')",
                store.display()
            ))
            .await?;

        // Damaged files are replaced from there.
        spoil_files(&cluster, 0)?;
        ensure!(sum().await? == 49_995_000);
        // More writes than one checkpoint serves.
        for _ in 0..40 {
            client.update("INSERT INTO t VALUES (125)").await?;
        }

        fs::rename(&store, &away)?;
        fs::write(&store, "no folder")?;
        let refused = client.update("INSERT INTO t VALUES (1)").await;
        ensure!(refused.as_ref().is_err_and(|f| f.kind() == ErrorKind::Unavailable), "{refused:?}");
        ensure!(sum().await? == 50_000_000);

        // A store that does not answer is not an empty one.
        lose(&mut cluster, 0)?;
        cluster.start_executor(0)?;
        let refused = client.with_server_deadline(Duration::from_secs(5)).query("SELECT sum(k) FROM t").await;
        ensure!(refused.is_err(), "{refused:?}");
        fs::remove_file(&store)?;
        fs::rename(&away, &store)?;
        ensure!(sum().await? == 50_000_000);
        cluster.stop().await
    });
}

#[test]
fn rows_of_a_transaction_that_changed_columns_come_back() {
    run(async {
        const MIGRATION: &str = "BEGIN; INSERT INTO t (k, v) VALUES (-1, 1); ALTER TABLE t ADD c INT DEFAULT 1; \
                                 UPDATE t SET c = 2 WHERE k < 9; ALTER TABLE t ALTER v TYPE BIGINT; \
                                 INSERT INTO t (k, v, c) VALUES (-2, 5000000000, 0), (-3, 5000000000, 0)";
        let _turn = turns::shared().await?;
        let mut cluster = cluster_of(1).partition_wait(Duration::from_secs(15)).start().await?;
        let (client, store) = (cluster.client(0)?, tempfile::tempdir()?);
        let options = format!("durability = 'object_store', snapshots_location = 'file://{}'", store.path().display());
        for sql in [
            "SET dialect = 'postgresql'",
            &format!("CREATE TABLE t (k INT PRIMARY KEY, v INT, w INT) WITH ({options}) PARTITION BY (bucket(2, k))"),
            "INSERT INTO t SELECT k, 0, 0 FROM generate_series(0, 99) s (k)",
            // Only the owner knows the columns of this one, which must not change how the replay names later ones.
            &format!("{MIGRATION}; ROLLBACK"),
            &format!("{MIGRATION}; COMMIT"),
            "ALTER TABLE t DROP w",
            "ALTER TABLE t ADD w INT",
            "UPDATE t SET w = 7 WHERE k = 50",
        ] {
            client.update(sql).await?;
        }
        lose(&mut cluster, 0)?;
        cluster.start_executor(0)?;
        let sums = client.query("SELECT concat_ws(' ', count(*), sum(v), sum(c), sum(w)) FROM t").await?;
        ensure!(first_column(&sums)? == ["103 10000000001 111 7"], "{sums:?}");
        cluster.stop().await
    });
}

mod full {
    use super::*;

    #[test]
    fn evicted_files_come_back_from_s3_and_move() {
        run(lose_all_executors(Files::Evicted));
    }
}

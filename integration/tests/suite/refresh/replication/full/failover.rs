//! Standbys of PostgreSQL 18: decoding on one, and going on after its promotion.
use ancho_sources::changes::shared_log::SharedLog;

use super::{
    shared::{confirm, join, native},
    *,
};

async fn wait_for_replay(primary: &Postgres, standby: &Postgres) {
    let end = value(primary, "SELECT pg_current_wal_flush_lsn()").await;
    wait_for(standby, &format!("SELECT pg_last_wal_replay_lsn() >= '{end}'")).await;
}

#[tokio::test]
async fn a_promoted_standby_serves_the_positions_that_its_log_has() {
    let (mut primary, log) = (Postgres::start_18().await.unwrap(), SharedLog::default());
    primary.execute("CREATE TABLE t (id int PRIMARY KEY)").await.unwrap();
    let mut standby = primary.standby_18().await.unwrap();
    let mut table = join(&primary, "t").await;
    let mut stream = table.share(&log).await.unwrap();
    // A standby keeps its copy of a slot only once the original has passed the standby's own horizon.
    let syncing = standby.connect().await.unwrap();
    for attempt in 0.. {
        // Reading up to a record that is not flushed takes a transaction ID, which would move that horizon on.
        let record = value(&primary, "SELECT pg_log_standby_snapshot()").await;
        wait_for(&primary, &format!("SELECT pg_current_wal_flush_lsn() >= '{record}'")).await;
        table.read(&mut stream).await;
        confirm(&primary, &log, &table.position).await;
        wait_for_replay(&primary, &standby).await;
        syncing.batch_execute("SELECT pg_sync_replication_slots()").await.unwrap();
        if value(&standby, "SELECT count(*) FROM pg_replication_slots WHERE synced AND NOT temporary").await == "1" {
            break;
        }
        assert!(attempt < 20, "{}", standby.log());
    }
    drop(stream);
    let unsynced = Subscription::join(&native(&primary, "t"), "other_t").await.unwrap();
    primary.execute("INSERT INTO t VALUES (1)").await.unwrap();
    wait_for_replay(&primary, &standby).await;
    standby.kill();
    primary.execute("INSERT INTO t VALUES (2)").await.unwrap();
    let ahead = join(&primary, "t").await;

    primary.fail_over(standby).await.unwrap();
    primary.execute("CREATE TABLE filler AS SELECT generate_series(1, 5000); INSERT INTO t VALUES (3)").await.unwrap();
    assert_eq!(table.catch_up(&log).await, ["Upsert 1", "Commit", "Upsert 3", "Commit"]);
    primary.execute("INSERT INTO t VALUES (4)").await.unwrap();
    assert_eq!(table.catch_up(&log).await, ["Upsert 4", "Commit"]);
    ahead.assert_lost(&log, "timeline").await;
    unsynced.assert_lost(&SharedLog::default(), "no longer exists").await;
    assert_eq!(Subscription::join(&native(&primary, "t"), "other_t").await.unwrap().copied, ["1", "3", "4"]);
}

#[tokio::test]
async fn a_standby_decodes_with_a_publication_of_the_primary() {
    let primary = Postgres::start_18().await.unwrap();
    primary
        .execute("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); CREATE PUBLICATION p FOR ALL TABLES")
        .await
        .unwrap();
    let standby = primary.standby_18().await.unwrap();
    assert_refused(&native(&standby, "t"), "`pg_publication`").await;
    // A new slot waits for such a record.
    let logging = async { while primary.execute("SELECT pg_log_standby_snapshot(), pg_sleep(0.2)").await.is_ok() {} };
    let source = remote(&standby, "t", &[("pg_publication", "p")]);
    let mut table = tokio::select! {
        joined = Subscription::join(&source, "c_1") => joined.unwrap(),
        () = logging => panic!("{}", primary.log()),
    };
    assert_eq!(table.copied, ["1"]);
    primary.execute("INSERT INTO t VALUES (2)").await.unwrap();
    wait_for_replay(&primary, &standby).await;
    assert_eq!(table.catch_up(&SharedLog::default()).await, ["Upsert 2", "Commit"]);
    table.source.leave(&table.name, &Vec::new).await.unwrap();
    assert_eq!(value(&standby, LEFT).await, "1");
}

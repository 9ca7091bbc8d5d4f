//! Snapshots and mirrors across a change of layout.
use std::{fs, path::Path};

use ancho_core::snapshot::{Head, SnapshotSet, StoredObject};
use ancho_integration::{run, turns};

use super::*;

pub(super) const SUMS: &str = "SELECT count(*), sum(k) FROM t";
const NEWEST: &str = "SELECT snapshot_id FROM system.snapshots ORDER BY version DESC LIMIT 1";

/// A table of the keys below 1,000, with a snapshot.
pub(super) async fn published(client: &Client, key: &str, store: &Path) -> anyhow::Result<()> {
    let script = format!(
        "CREATE TABLE t (k BIGINT {key}) WITH (snapshots_location = 'file://{}', durability = 'local');
         INSERT INTO t SELECT * FROM range(0, 1000);
         CREATE SNAPSHOT OF t",
        store.display()
    );
    execute(client, &script).await
}

pub(super) async fn grow(client: &Client) -> anyhow::Result<()> {
    execute(client, "INSERT INTO t SELECT * FROM range(1000, 2000)").await?;
    eventually(client, &about("t", "partitions"), "16").await
}

/// As [`grow`], by a relayout also without a key: the filter hides the size, so all rows land in one partition.
pub(super) async fn grow_by_copy(client: &Client) -> anyhow::Result<()> {
    execute(client, "INSERT INTO t SELECT * FROM range(0, 2000) WHERE value >= 1000").await?;
    eventually(client, "SELECT phase FROM system.relayouts", "done").await
}

fn mirror_of(store: &Path) -> String {
    format!(
        "datasets: [{{name: t, from: 'file://{}/', params: {{file_format: snapshot}}, \
         acceleration: {{refresh_check_interval: 1s}}}}]",
        store.display()
    )
}

/// A mirror of 5bc81ce6 would fail on an automatic layout. Returns the snapshot's ID.
async fn check_newest_hides_its_layout(client: &Client, store: &Path) -> anyhow::Result<String> {
    let id = text(client, NEWEST).await?;
    let set = SnapshotSet::decode(&fs::read(store.join(format!("v1/dataset=t/sets/{id}.json")))?)?;
    ensure!(set.partition_spec.expressions.is_empty() && set.partitions.len() == 16, "{set:?}");
    Ok(id)
}

#[test]
fn mirrors_and_restores_read_snapshots_of_any_layout() {
    run(async {
        let _turn = turns::shared().await?;
        let ((publishing, client), (reading, mirror)) = tokio::try_join!(start(1), start(1))?;
        let store = tempfile::tempdir()?;
        published(&client, "", store.path()).await?;
        let before = text(&client, NEWEST).await?;
        mirror.apply(&mirror_of(store.path())).await?;
        let id = text(&mirror, &about("t", "table_id")).await?;
        grow(&client).await?;
        execute(&client, "CREATE SNAPSHOT OF t").await?;
        eventually(&mirror, &about("t", "table_id, partitions, rows"), &format!("{id} 16 2000")).await?;
        expect(&mirror, SUMS, "2000 1999000").await?;

        let after = check_newest_hides_its_layout(&client, store.path()).await?;

        let script = format!(
            "RESTORE TABLE t FROM SNAPSHOT '{after}' AS u; RESTORE TABLE t FROM SNAPSHOT '{before}'; CREATE SNAPSHOT OF t"
        );
        execute(&client, &script).await?;
        expect(&client, &about("u", "partitions, rows"), "16 2000").await?;
        expect(&client, SUMS, "1000 499500").await?;
        eventually(&mirror, SUMS, "1000 499500").await?;
        tokio::try_join!(publishing.stop(), reading.stop()).map(drop)
    });
}

/// Rewrites the newest set as release ca846580 writes it.
fn forget_newest_layout(store: &Path) -> anyhow::Result<()> {
    let path = store.join("v1/dataset=t/metadata.json");
    let mut head = Head::decode(&fs::read(&path)?)?;
    let entry = head.snapshots.last_mut().context("a snapshot")?;
    let stated = fs::read(store.join(&entry.set.key))?;
    let set = SnapshotSet::decode(&stated)?;
    let bytes = set.encode(&set.partition_spec)?;
    ensure!(bytes != stated, "the set states no layout");
    entry.set = StoredObject::of(entry.set.key.clone(), &bytes);
    fs::write(store.join(&entry.set.key), bytes)?;
    Ok(fs::write(path, head.encode()?)?)
}

#[test]
fn a_mirror_goes_back_and_forth_between_snapshots_with_and_without_their_layout() {
    run(async {
        let _turn = turns::shared().await?;
        let ((publishing, client), (reading, mirror)) = tokio::try_join!(start(1), start(1))?;
        let store = tempfile::tempdir()?;
        published(&client, "", store.path()).await?;
        grow(&client).await?;
        execute(&client, "CREATE SNAPSHOT OF t").await?;
        let older = text(&client, NEWEST).await?;
        forget_newest_layout(store.path())?;
        mirror.apply(&mirror_of(store.path())).await?;
        expect(&mirror, SUMS, "2000 1999000").await?;

        // Its partitions have other rows than the publisher's, also where those are unchanged.
        execute(&client, "DELETE FROM t WHERE k = 1000; CREATE SNAPSHOT OF t").await?;
        eventually(&mirror, SUMS, "1999 1998000").await?;
        execute(&client, &format!("PIN SNAPSHOT '{older}' OF t")).await?;
        eventually(&mirror, SUMS, "2000 1999000").await?;
        execute(&client, "UNPIN SNAPSHOT OF t").await?;
        eventually(&mirror, SUMS, "1999 1998000").await?;
        let sizes = "SELECT rows FROM system.partitions WHERE table_name = 't'";
        expect(&mirror, sizes, &text(&client, sizes).await?).await?;
        tokio::try_join!(publishing.stop(), reading.stop()).map(drop)
    });
}

#[test]
fn a_current_snapshot_is_taken_again_of_the_new_partitions() {
    run(async {
        let _turn = turns::shared().await?;
        let ((cluster, client), store) = (start(1).await?, tempfile::tempdir()?);
        published(&client, "PRIMARY KEY", store.path()).await?;
        let script = "ALTER TABLE t SET (spread = 'off'); INSERT INTO t VALUES (1000); CREATE SNAPSHOT OF t;
                      ALTER TABLE t SET (snapshots_retention = '1s', snapshots_min_keep = '2')";
        let first = text(&client, "SELECT snapshot_id FROM system.snapshots").await?;
        execute(&client, script).await?;
        // The first snapshot outlives its retention.
        tokio::time::sleep(Duration::from_millis(1100)).await;
        execute(&client, "ALTER TABLE t SET (spread = 'auto')").await?;
        eventually(&client, "SELECT version, rows FROM system.snapshots", "1 1000; 2 1001; 3 1001").await?;
        execute(&client, &format!("RESTORE TABLE t FROM SNAPSHOT '{first}'")).await?;
        expect(&client, SUMS, "1000 499500").await?;
        cluster.stop().await
    });
}

mod full {
    use ancho_integration::cluster::processes::{ProcessBuilder, released_binary};

    use super::*;

    #[test]
    fn the_last_release_mirrors_a_table_before_and_after_it_spreads() {
        run(async {
            let _turn = turns::shared().await?;
            let old = released_binary()?;
            for key in ["PRIMARY KEY", ""] {
                let ((publishing, client), store) = (start(2).await?, tempfile::tempdir()?);
                let reading = ProcessBuilder::default().binary(&old).schedulers(1).executors(1).start().await?;
                let mirror = reading.client(0)?;
                published(&client, key, store.path()).await?;
                mirror.apply(&mirror_of(store.path())).await?;
                expect(&mirror, SUMS, "1000 499500").await?;
                grow(&client).await?;
                execute(&client, "DELETE FROM t WHERE k = 1000; CREATE SNAPSHOT OF t").await?;
                eventually(&mirror, SUMS, "1999 1998000").await?;
                expect(&mirror, "SELECT k FROM t WHERE k = 1234", "1234").await?;
                expect(&mirror, &about("t", "partitions"), "16").await?;
                tokio::try_join!(publishing.stop(), reading.stop())?;
            }
            Ok(())
        });
    }

    #[test]
    fn a_table_keeps_its_layout_while_it_fails_over_from_a_snapshot_that_it_cannot_renew() {
        run(async {
            let _turn = turns::shared().await?;
            let ((cluster, client), store) = (start(1).await?, tempfile::tempdir()?);
            published(&client, "", store.path()).await?;
            let script = "ALTER TABLE t SET (spread = 'off'); INSERT INTO t SELECT * FROM range(1000, 9000);
                          CREATE SNAPSHOT OF t; ALTER TABLE t SET (snapshots = 'bootstrap_only', spread = 'auto');
                          CREATE TABLE u (k BIGINT PRIMARY KEY); INSERT INTO u SELECT * FROM range(0, 1000);
                          INSERT INTO u VALUES (1000)";
            execute(&client, script).await?;
            // The larger table had its turn first.
            eventually(&client, &about("u", "partitions"), "16").await?;
            expect(&client, &about("t", "partitions"), "1").await?;
            execute(&client, "INSERT INTO t VALUES (9000)").await?;
            eventually(&client, &about("t", "partitions"), "16").await?;
            cluster.stop().await
        });
    }
}

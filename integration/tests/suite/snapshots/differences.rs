//! Mirrors copy the files that they lack, and have the publisher's rows after every kind of change.
use std::time::Duration;

use ancho_benchmarks::s3::proxy::Traffic;
use ancho_common::error::ErrorKind;
use ancho_integration::{
    Client,
    client::{first_column, sorted_rows},
    cluster::processes::{ProcessBuilder, Processes},
    object_store::S3Server,
    run,
    store_proxy::StoreProxy,
    turns, wait_until,
};
use anyhow::{Context, ensure};

use super::{PATIENCE, number};

/// What a refresh may read besides data files.
const METADATA: u64 = 60_000;
const ROWS: &str = "SELECT value, md5(CAST(value AS VARCHAR)), value % 100 FROM generate_series(1, 20000) AS g(value)";

/// Two clusters, of which only the mirror reads through the proxy.
struct Pair {
    proxy: StoreProxy,
    publishing: Processes,
    reading: Processes,
    publisher: Client,
    mirror: Client,
    /// More keys of the mirror's acceleration.
    acceleration: &'static str,
}

impl Pair {
    /// Tables spread above 1,000 rows in both.
    async fn start(server: &S3Server, acceleration: &'static str) -> anyhow::Result<Self> {
        let proxy = StoreProxy::start(&server.address()).await?;
        let cluster = |executors: usize, endpoint: &str| {
            let builder = ProcessBuilder::default().schedulers(1).executors(executors);
            builder
                .scheduler_flags("--spread-rows 1000")
                .session_ttl(Duration::from_secs(4))
                .s3(server, endpoint)
                .start()
        };
        let direct = format!("http://{}", server.address());
        let (publishing, reading) = tokio::try_join!(cluster(1, &direct), cluster(2, &proxy.endpoint()))?;
        let (publisher, mirror) = (publishing.client(0)?, reading.client(0)?);
        Ok(Self { proxy, publishing, reading, publisher, mirror, acceleration })
    }

    /// Creates the publisher's table, which compacts only when it is told to.
    async fn create(&self, key: &str, options: &str, partitioning: &str) -> anyhow::Result<()> {
        let options = format!(
            "snapshots_location = '{}', durability = 'local', reorder = 'off', cayenne_compaction_trigger_files = 1000, \
             cayenne_compaction_trigger_protected_snapshots = 1000{options}",
            location()
        );
        let sql = format!("CREATE TABLE t (k BIGINT {key}, s VARCHAR, v BIGINT) WITH ({options}) {partitioning}");
        self.publisher.update(&sql).await?;
        Ok(())
    }

    /// Runs statements at the publisher, takes a snapshot, and compares all rows. Returns what the mirror read.
    async fn change(&self, script: &str) -> anyhow::Result<Traffic> {
        for sql in script.split(';').chain(["CREATE SNAPSHOT OF t"]) {
            self.publisher.update(sql).await.with_context(|| sql.to_owned())?;
        }
        self.refresh(&rows(&self.publisher, "SELECT * FROM t").await?).await.with_context(|| script.to_owned())
    }

    async fn refresh(&self, expected: &[Vec<String>]) -> anyhow::Result<Traffic> {
        let spec = format!(
            "datasets: [{{name: t, from: '{}', params: {{file_format: snapshot}}, \
             acceleration: {{refresh_check_interval: 1h{}}}}}]",
            location(),
            self.acceleration
        );
        let before = self.proxy.traffic();
        // The leader's first look may come between.
        let applied = wait_until("a refresh", PATIENCE, || async {
            let applied = self.mirror.apply(&spec).await;
            Ok(Some(applied).filter(|applied| !applied.as_ref().is_err_and(|f| f.kind() == ErrorKind::Conflict)))
        });
        applied.await??;
        let read = self.proxy.traffic() - before;
        let found = rows(&self.mirror, "SELECT * FROM t").await?;
        ensure!(
            found == expected,
            "the mirror has {} rows, which are not the {} expected",
            found.len(),
            expected.len()
        );
        let counted = number(&self.mirror, "SELECT count(*) FROM t").await?;
        ensure!(usize::try_from(counted)? == expected.len(), "it counts {counted} rows");
        Ok(read)
    }

    /// As [`change`](Self::change), for one that makes only small files.
    async fn small_change(&self, script: &str) -> anyhow::Result<Traffic> {
        let read = self.change(script).await?;
        ensure!(read.downloaded < 2 * METADATA, "{script}: {read:?}");
        Ok(read)
    }

    /// One new row costs the head, two sets, one manifest and one file; twice if the leader looks at the same time.
    async fn insert_one(&self, key: i64) -> anyhow::Result<()> {
        let read = self.change(&format!("INSERT INTO t (k) VALUES ({key})")).await?;
        ensure!(read.downloaded < METADATA && read.reads <= 16 && read.lists == 0, "key {key}: {read:?}");
        Ok(())
    }

    async fn same_answer(&self, sql: &str) -> anyhow::Result<()> {
        let (expected, found) = (rows(&self.publisher, sql).await?, rows(&self.mirror, sql).await?);
        ensure!(found == expected, "{sql}: {found:?} instead of {expected:?}");
        Ok(())
    }

    async fn same_layout(&self) -> anyhow::Result<()> {
        self.same_answer("SELECT partition_key, rows FROM system.partitions WHERE table_name = 't' AND rows > 0").await
    }

    async fn newest_snapshot(&self) -> anyhow::Result<String> {
        let newest =
            self.publisher.query("SELECT snapshot_id FROM system.snapshots ORDER BY version DESC LIMIT 1").await?;
        first_column(&newest)?.pop().context("a snapshot")
    }

    async fn stop(self) -> anyhow::Result<()> {
        tokio::try_join!(self.publishing.stop(), self.reading.stop()).map(drop)
    }
}

fn location() -> String {
    format!("s3://{}/published", S3Server::BUCKET)
}

async fn rows(client: &Client, sql: &str) -> anyhow::Result<Vec<Vec<String>>> {
    sorted_rows(&client.query(sql).await.with_context(|| sql.to_owned())?)
}

#[test]
fn a_replicated_mirror_of_a_keyed_table_reads_only_what_changed() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let mut pair = Pair::start(&server, ", replicas: 2").await?;
        pair.create("PRIMARY KEY", ", indexes = 'v'", "").await?;
        let all = pair.change(&format!("INSERT INTO t {ROWS}; DELETE FROM t WHERE k % 10 = 7")).await?;
        ensure!(all.downloaded > 5 * METADATA, "{all:?}");
        pair.same_layout().await?;
        let (first, oldest) = (pair.newest_snapshot().await?, rows(&pair.publisher, "SELECT * FROM t").await?);
        let look_ups = "SELECT * FROM t WHERE k IN (1, 2, 3, 13, 20001) UNION ALL SELECT * FROM t WHERE v = 1000";

        pair.insert_one(20_001).await?;
        pair.small_change("DELETE FROM t WHERE k % 10 = 3").await?;
        pair.small_change("UPDATE t SET s = 'new', v = 1000 WHERE k = 1; INSERT INTO t VALUES (2, 'upsert', 1000)")
            .await?;
        pair.same_answer(look_ups).await?;
        pair.change("UPDATE t SET v = v + 1").await?;
        pair.change("OPTIMIZE TABLE t; INSERT INTO t SELECT value, 'x', 1000 FROM range(30000, 30100)").await?;
        pair.insert_one(20_002).await?;
        pair.same_answer(look_ups).await?;

        pair.publisher.update(&format!("PIN SNAPSHOT '{first}' OF t")).await?;
        pair.refresh(&oldest).await?;
        pair.publisher.update("UNPIN SNAPSHOT OF t").await?;
        pair.refresh(&rows(&pair.publisher, "SELECT * FROM t").await?).await?;
        pair.small_change("DELETE FROM t WHERE k = 2").await?;

        // A restore copies the files too, with the rows that are deleted in them.
        let restore = format!("RESTORE TABLE t FROM SNAPSHOT '{first}' AS u");
        pair.publisher.update(&restore).await?;
        ensure!(rows(&pair.publisher, "SELECT * FROM u").await? == oldest);
        let bytes = |table: &str| format!("SELECT CAST(bytes AS BIGINT) FROM system.{table}");
        let restored = number(&pair.publisher, &bytes("tables WHERE table_name = 'u'")).await?;
        ensure!(
            restored == number(&pair.publisher, &bytes(&format!("snapshots WHERE snapshot_id = '{first}'"))).await?
        );
        pair.publisher.update("INSERT INTO u VALUES (1, 'upsert', 0)").await?;
        ensure!(number(&pair.publisher, "SELECT count(*) FROM u").await? == i64::try_from(oldest.len())?);

        // Half of the partitions are now served by their followers.
        pair.reading.kill_executor(0)?;
        pair.same_answer("SELECT * FROM t").await?;
        pair.same_answer(look_ups).await?;
        pair.reading.start_executor(0)?;
        pair.reading.wait_ready().await?;
        pair.change("TRUNCATE TABLE t").await?;
        pair.insert_one(1).await?;
        pair.stop().await
    });
}

#[test]
fn a_mirror_follows_changes_of_layout_and_columns() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let pair = Pair::start(&server, "").await?;
        pair.create("", "", "").await?;
        pair.change(&format!("INSERT INTO t {ROWS}")).await?;
        pair.same_layout().await?;
        pair.insert_one(20_001).await?;

        // The old files lack the column, so the rows are rewritten, into other numbered partitions.
        pair.change("ALTER TABLE t ADD COLUMN more BIGINT DEFAULT 7").await?;
        pair.change("DELETE FROM t WHERE k % 10 = 3; OPTIMIZE TABLE t").await?;
        pair.same_layout().await?;
        pair.insert_one(20_002).await?;
        pair.mirror.update("OPTIMIZE TABLE t").await?;
        pair.change("INSERT INTO t (k) VALUES (20003)").await?;
        pair.insert_one(20_004).await?;

        pair.publisher.update("ALTER TABLE t PARTITION BY (v)").await?;
        let by_value = "SELECT count(*) FROM system.partitions WHERE table_name = 't'";
        wait_until("the new layout", PATIENCE, || async {
            Ok((number(&pair.publisher, by_value).await? > 50).then_some(()))
        })
        .await?;
        pair.change("DELETE FROM t WHERE v >= 10").await?;
        pair.small_change("DELETE FROM t WHERE v = 5; INSERT INTO t (k, v) VALUES (0, 500)").await?;
        pair.same_layout().await?;

        pair.change("ALTER TABLE t RENAME COLUMN s TO text").await?;
        pair.change("UPDATE t SET text = 'renamed' WHERE k = 1").await?;
        let restore = format!("RESTORE TABLE t FROM SNAPSHOT '{}' AS u", pair.newest_snapshot().await?);
        pair.publisher.update(&restore).await?;
        ensure!(rows(&pair.publisher, "SELECT * FROM u").await? == rows(&pair.mirror, "SELECT * FROM t").await?);
        pair.stop().await
    });
}

#[test]
fn a_mirror_does_not_compact_and_grows_only_with_its_publisher() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let eager =
            ", params: {cayenne_compaction_trigger_files: 2, cayenne_compaction_trigger_protected_snapshots: 2}";
        let pair = Pair::start(&server, eager).await?;
        pair.create("", ", spread = 'off'", "").await?;
        let wide = "SELECT value, encode(sha512(CAST(value AS VARCHAR)), 'hex'), 0 FROM range(0, 1500)";
        let all = pair.change(&format!("INSERT INTO t {wide}")).await?;
        ensure!(all.downloaded > METADATA, "{all:?}");
        for key in 2000..2006 {
            pair.insert_one(key).await?;
        }
        pair.same_layout().await?;

        let partitions = "SELECT count(*) FROM system.partitions WHERE table_name = 't'";
        pair.publisher.update("ALTER TABLE t SET (spread = 'auto')").await?;
        wait_until("the growth", PATIENCE, || async {
            Ok((number(&pair.publisher, partitions).await? == 16).then_some(()))
        })
        .await?;
        pair.insert_one(3000).await?;
        pair.same_answer(partitions).await?;
        pair.same_layout().await?;
        pair.stop().await
    });
}

//! Mirrors copy the files that they lack, and have the publisher's rows after every kind of change.
use std::time::Duration;

use ancho_benchmarks::s3::proxy::Traffic;
use ancho_core::snapshot::{Head, HeadEntry};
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
use uuid::Uuid;

use super::{PATIENCE, number, wait_for_rows};

/// What a refresh may read besides data files.
const METADATA: u64 = 60_000;
const ROWS: &str = "SELECT value, md5(CAST(value AS VARCHAR)), value % 24 FROM generate_series(1, 20000) AS g(value)";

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

    /// Creates the publisher's table, which compacts only when it is told to, and its mirror.
    async fn create(&self, key: &str, options: &str, partitioning: &str) -> anyhow::Result<()> {
        let options = format!(
            "snapshots_location = '{}', durability = 'local', reorder = 'off', cayenne_compaction_trigger_files = 1000, \
             cayenne_compaction_trigger_protected_snapshots = 1000{options}",
            location()
        );
        let sql = format!("CREATE TABLE t (k BIGINT {key}, s VARCHAR, v BIGINT) WITH ({options}) {partitioning}");
        let before = self.proxy.traffic();
        self.change(&sql).await?;
        // The leader checks a new mirror once, which would count towards the next refresh. Each of the two reads twice.
        let reads = wait_until("the leader's first check", PATIENCE, || async {
            Ok(Some((self.proxy.traffic() - before).reads).filter(|reads| *reads >= 4))
        });
        let reads = reads.await?;
        ensure!(reads == 4, "{reads} reads of an empty table");
        Ok(())
    }

    /// Runs statements at the publisher, takes a snapshot, and compares all rows. Returns what the mirror read.
    async fn change(&self, script: &str) -> anyhow::Result<Traffic> {
        for sql in script.split(';').chain(["CREATE SNAPSHOT OF t"]) {
            self.publisher.update(sql).await.with_context(|| sql.to_owned())?;
        }
        self.refresh(&rows(&self.publisher, "SELECT * FROM t").await?).await.with_context(|| script.to_owned())
    }

    async fn apply(&self, interval: &str) -> anyhow::Result<()> {
        let spec = format!(
            "datasets: [{{name: t, from: '{}', params: {{file_format: snapshot}}, \
             acceleration: {{refresh_check_interval: {interval}{}}}}}]",
            location(),
            self.acceleration
        );
        self.mirror.apply(&spec).await?;
        Ok(())
    }

    async fn refresh(&self, expected: &[Vec<String>]) -> anyhow::Result<Traffic> {
        let before = self.proxy.traffic();
        self.apply("1h").await?;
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

    /// One new row costs the start of the head, two sets, one manifest and one file.
    async fn insert_one(&self, key: i64) -> anyhow::Result<()> {
        let read = self.change(&format!("INSERT INTO t (k) VALUES ({key})")).await?;
        ensure!(read.downloaded < METADATA && read.reads == 5 && read.lists == 0, "key {key}: {read:?}");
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

/// A column of `system.tables`.
async fn figure(client: &Client, column: &str, table: &str) -> anyhow::Result<i64> {
    number(client, &format!("SELECT CAST({column} AS BIGINT) FROM system.tables WHERE table_name = '{table}'")).await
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
        // A file that has lost its last row must not make its partition look changed.
        pair.small_change("INSERT OR REPLACE INTO t VALUES (20001, 'upsert', 0)").await?;
        pair.insert_one(20_005).await?;
        pair.small_change("DELETE FROM t WHERE k % 10 = 3").await?;
        pair.small_change(
            "UPDATE t SET s = 'new', v = 1000 WHERE k = 1; INSERT OR REPLACE INTO t VALUES (2, 'upsert', 1000)",
        )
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
        pair.publisher.update("INSERT OR REPLACE INTO u VALUES (1, 'upsert', 0)").await?;
        ensure!(number(&pair.publisher, "SELECT count(*) FROM u").await? == i64::try_from(oldest.len())?);

        pair.change("ALTER TABLE t RENAME COLUMN k TO id").await?;
        let read = pair.small_change("INSERT OR REPLACE INTO t VALUES (1, 'upsert', 0)").await?;
        ensure!(read.reads == 5, "{read:?}");

        // Half of the partitions are now served by their followers.
        pair.reading.kill_executor(0)?;
        pair.same_answer("SELECT * FROM t").await?;
        pair.same_answer(&look_ups.replace("k IN", "id IN")).await?;
        pair.reading.start_executor(0)?;
        pair.reading.wait_ready().await?;
        pair.change("TRUNCATE TABLE t; ALTER TABLE t RENAME COLUMN id TO k").await?;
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

        pair.change("ALTER TABLE t ADD COLUMN more BIGINT DEFAULT 7").await?;
        pair.same_layout().await?;
        pair.insert_one(20_005).await?;
        pair.change("DELETE FROM t WHERE k % 10 = 3; OPTIMIZE TABLE t").await?;
        pair.same_layout().await?;
        pair.insert_one(20_002).await?;
        pair.mirror.update("OPTIMIZE TABLE t").await?;
        pair.change("INSERT INTO t (k) VALUES (20003)").await?;
        pair.insert_one(20_004).await?;

        pair.publisher.update("ALTER TABLE t PARTITION BY (v)").await?;
        let by_value = "SELECT count(*) FROM system.partitions WHERE table_name = 't'";
        wait_until("the new layout", PATIENCE, || async {
            Ok((number(&pair.publisher, by_value).await? > 20).then_some(()))
        })
        .await?;
        pair.change("DELETE FROM t WHERE v >= 10").await?;
        pair.small_change("DELETE FROM t WHERE v = 5; INSERT INTO t (k, v) VALUES (0, 500)").await?;
        pair.same_layout().await?;

        pair.change("ALTER TABLE t RENAME COLUMN s TO text").await?;
        pair.small_change("UPDATE t SET text = 'renamed' WHERE k = 1").await?;
        let read = pair.small_change("INSERT INTO t (k) VALUES (20006)").await?;
        ensure!(read.reads == 5, "{read:?}");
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

#[test]
fn a_refresh_does_not_read_the_list_of_snapshots() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let pair = Pair::start(&server, "").await?;
        pair.create("PRIMARY KEY", "", "").await?;
        pair.change(&format!("INSERT INTO t {ROWS}")).await?;

        // A thousand snapshots more, in a head as release ca846580 writes it.
        pair.publisher.update("INSERT OR REPLACE INTO t (k, s, v) VALUES (0, NULL, NULL)").await?;
        pair.publisher.update("CREATE SNAPSHOT OF t").await?;
        let key = "published/v1/dataset=t/metadata.json";
        let mut head = Head::decode(&server.read(key).await?)?;
        let older = (0..1000).map(|_| HeadEntry { id: Uuid::new_v4(), ..head.snapshots[0].clone() });
        head.snapshots = older.chain(head.snapshots.clone()).collect();
        let list = head.encode()?;
        let once = list.len() as u64..list.len() as u64 + METADATA;
        server.write(key, list.into()).await?;
        let read = pair.refresh(&rows(&pair.publisher, "SELECT * FROM t").await?).await?;
        ensure!(read.reads == 6 && once.contains(&read.downloaded) && once.start > 5 * METADATA, "{read:?}");

        pair.insert_one(20_001).await?;
        let (pinned, then) = (pair.newest_snapshot().await?, rows(&pair.publisher, "SELECT * FROM t").await?);
        pair.insert_one(20_002).await?;
        pair.publisher.update(&format!("PIN SNAPSHOT '{pinned}' OF t")).await?;
        let read = pair.refresh(&then).await?;
        ensure!(read.reads == 4 && read.downloaded < METADATA, "{read:?}");

        // The leader's checks read no more.
        let before = pair.proxy.traffic();
        pair.apply("1s").await?;
        pair.publisher.update("UNPIN SNAPSHOT OF t").await?;
        wait_for_rows(&pair.mirror, 20_003, "t").await?;
        let read = pair.proxy.traffic() - before;
        ensure!(read.downloaded < METADATA, "{read:?}");
        ensure!(Head::decode(&server.read(key).await?)?.snapshots.len() == 1005, "older mirrors find the whole list");
        pair.stop().await
    });
}

#[test]
fn a_mirror_reads_only_what_changed_after_any_change_of_columns() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let pair = Pair::start(&server, ", replicas: 2").await?;
        pair.create("PRIMARY KEY", ", indexes = 'v'", "PARTITION BY (bucket(4, k))").await?;
        pair.change(&format!("INSERT INTO t {ROWS}; DELETE FROM t WHERE k % 10 = 7")).await?;
        let changes = [
            "ALTER TABLE t RENAME COLUMN s TO text",
            "ALTER TABLE t ADD COLUMN n INT DEFAULT 7; UPDATE t SET n = 8 WHERE k < 50",
            "ALTER TABLE t ALTER COLUMN n TYPE BIGINT",
            // The mirror's columns stay the same, but not their values.
            "ALTER TABLE t DROP COLUMN n; ALTER TABLE t ADD COLUMN n BIGINT",
            "ALTER TABLE t DROP COLUMN n",
        ];
        for (key, change) in (100..).zip(changes) {
            pair.change(change).await?;
            pair.insert_one(20_000 + key).await.context(change)?;
            let read = pair.small_change(&format!("DELETE FROM t WHERE k = {key}")).await?;
            ensure!(read.reads == 4, "{change}: {read:?}");
        }
        pair.same_layout().await?;
        pair.same_answer("SELECT * FROM t WHERE k IN (1, 7, 100, 20100) UNION ALL SELECT * FROM t WHERE v = 1").await?;

        let version = figure(&pair.publisher, "version", "t").await?;
        // Too few for the publisher to compact, so only its 4 manifests are new.
        let read = pair.change("DELETE FROM t WHERE k % 50 = 3").await?;
        ensure!(read.reads == 3 + 4, "{read:?}");
        pair.change(&format!("RESTORE TABLE t TO VERSION {version}")).await?;
        pair.insert_one(30_000).await?;
        pair.change("DELETE FROM t WHERE k % 3 = 0; OPTIMIZE TABLE t").await?;
        pair.insert_one(30_001).await?;
        pair.stop().await
    });
}

#[test]
fn a_former_version_is_restored_as_a_new_table_by_its_files() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        let builder = ProcessBuilder::default().schedulers(1).executors(2).scheduler_flags("--spread-rows 1000");
        let cluster = builder.s3(&server, &format!("http://{}", server.address())).start().await?;
        let client = cluster.client(0)?;
        // The files of the first are in packs. The second has one that a replay leaves in the store.
        for (t, key, spread, count) in [("keyed", "PRIMARY KEY", "auto", 20_000), ("large", "", "off", 80_000)] {
            let upsert = if key.is_empty() { "INSERT" } else { "INSERT OR REPLACE" };
            let script = format!(
                "CREATE TABLE {t} (k BIGINT {key}, s VARCHAR) WITH (snapshots_location = '{}', spread = '{spread}', \
                 durability = 'object_store', reorder = 'off', cayenne_compaction_trigger_files = 1000, \
                 cayenne_compaction_trigger_protected_snapshots = 1000);
                 INSERT INTO {t} SELECT value, md5(CAST(value AS VARCHAR)) FROM range(0, {count});
                 DELETE FROM {t} WHERE k % 20 = 7; {upsert} INTO {t} VALUES (1, 'again')",
                location()
            );
            let run = async |script: String| {
                for sql in script.split(';') {
                    client.update(sql).await.with_context(|| sql.to_owned())?;
                }
                anyhow::Ok(())
            };
            run(script).await?;
            let all = async |table: &str| rows(&client, &format!("SELECT * FROM {table}")).await;
            // The bytes include those of deleted rows, which a rewrite would leave out.
            let layout = async |table: &str| {
                let columns = "SELECT partition_key, rows, bytes FROM system.partitions";
                rows(&client, &format!("{columns} WHERE table_name = '{table}' AND rows > 0")).await
            };
            let (version, then, files) = (figure(&client, "version", t).await?, all(t).await?, layout(t).await?);
            run(format!(
                "DELETE FROM {t} WHERE k % 2 = 0; ALTER TABLE {t} RENAME COLUMN k TO id; OPTIMIZE TABLE {t};
                 RESTORE TABLE {t} TO VERSION {version} AS {t}_then"
            ))
            .await?;
            let restored = format!("{t}_then");
            ensure!(all(&restored).await? == then, "{t}");
            let found = layout(&restored).await?;
            ensure!(found == files, "{t}: {found:?} instead of {files:?}");

            // Now its files have other column names.
            let version = figure(&client, "version", t).await?;
            run(format!("RESTORE TABLE {t} TO VERSION {version} AS {t}_now")).await?;
            ensure!(all(&format!("{t}_now")).await? == all(t).await?, "{t}");

            run(format!("DROP TABLE {t} PURGE; {upsert} INTO {restored} VALUES (2, 'again')")).await?;
            ensure!(all(&restored).await?.len() == then.len() + usize::from(key.is_empty()), "{t}");
        }
        cluster.stop().await
    });
}

//! Writes to a source that is down, rejects rows, changes its columns, or is written to at the same time.
mod discarded;
mod postgres_18;
mod redundant;
mod rules;
mod unique;

use std::{collections::BTreeMap, sync::Arc};

use ancho_core::error::ErrorKind;
use ancho_integration::{
    Client,
    cluster::{
        in_process::ClusterBuilder,
        processes::{ProcessBuilder, Processes},
    },
    gate,
    postgres::Postgres,
    run, turns, wait_until,
};
use anyhow::{Context, ensure};
use arrow::array::{ArrayRef, Int32Array, Int64Array, RecordBatch};
use futures::future::try_join_all;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{
    BACK, BUCKETS, DEADLINE, ROWS, THROUGH, changes, converged, expect, here, pending, refused, spec, there, wait_for,
};

const GAUGE: &str = "dataset_acceleration_write_back_pending_keys";
const TABLE: &str =
    "CREATE TABLE t (id int PRIMARY KEY, v bigint CHECK (v >= 0)); INSERT INTO t VALUES (1, 10), (2, 20)";
const REJECTED: &str = "SELECT row_key FROM system.rejected_writes WHERE error_message LIKE '%23514%'";

async fn wait_for_gauge(cluster: &Processes, keys: f64) -> anyhow::Result<()> {
    wait_until(GAUGE, DEADLINE, || async move {
        let found = cluster.metric(GAUGE).await?;
        ensure!(found == keys, "{found}, not {keys}");
        Ok(Some(()))
    })
    .await
}

#[test]
fn the_backlog_is_bounded_observable_and_kept_until_it_is_delivered_or_discarded() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut postgres, cluster) =
            tokio::try_join!(Postgres::start(), ProcessBuilder::default().executors(1).start())?;
        let client = cluster.client(0)?;
        postgres.execute(TABLE).await?;
        client
            .apply(&spec(&postgres, "t", ("replication: {enabled: true, max_pending_writes: 4},", BACK.1), ""))
            .await?;
        let many = "INSERT INTO t SELECT value, 0 FROM generate_series(10, 14) g(value)";
        refused(&client, many, ErrorKind::Invalid, "max_pending_writes").await?;

        postgres.kill();
        changes(&client, "UPDATE t SET v = v + 1", 2).await?;
        changes(&client, "UPDATE t SET v = v + 1", 2).await?;
        wait_for_gauge(&cluster, 2.0).await?;
        wait_for(&client, "SELECT table_name FROM system.write_back WHERE error_message IS NOT NULL", &["t"]).await?;
        refused(&client, "INSERT INTO t VALUES (3, 30)", ErrorKind::Exhausted, "4 pending writes").await?;
        refused(&client, "DROP TABLE t", ErrorKind::Invalid, "DISCARD PENDING WRITES").await?;
        ensure!(client.apply(&spec(&postgres, "t", THROUGH, "")).await.is_err() && pending(&client).await? == 4);
        postgres.restart().await?;
        ensure!(converged(&client, &postgres, ROWS).await? == ["1:12", "2:22"]);
        wait_for_gauge(&cluster, 0.0).await?;

        // A rejected row holds up no other, and outlasts what the source does to its key.
        changes(&client, "INSERT INTO t VALUES (1, -1), (3, 30)", 2).await?;
        wait_for(&client, REJECTED, &["id = 1"]).await?;
        wait_for_gauge(&cluster, 1.0).await?;
        ensure!(there(&postgres, ROWS).await? == ["1:12", "2:22", "3:30"]);
        postgres.execute("UPDATE t SET v = 5; TRUNCATE t; INSERT INTO t VALUES (1, 6), (4, 40)").await?;
        wait_for(&client, ROWS, &["1:-1", "4:40"]).await?;
        changes(&client, "UPDATE t SET v = 7 WHERE id = 1", 1).await?;
        ensure!(converged(&client, &postgres, ROWS).await? == ["1:7", "4:40"]);

        changes(&client, "UPDATE t SET v = -1 WHERE id = 4", 1).await?;
        wait_for(&client, REJECTED, &["id = 4"]).await?;
        changes(&client, "DISCARD PENDING WRITES OF t", 1).await?;
        ensure!(converged(&client, &postgres, ROWS).await? == ["1:7", "4:40"]);
        wait_for_gauge(&cluster, 0.0).await?;
        changes(&client, "DELETE FROM t WHERE id = 4", 1).await?;
        ensure!(converged(&client, &postgres, ROWS).await? == ["1:7"]);
        client.apply(&spec(&postgres, "t", THROUGH, "")).await?;
        changes(&client, "UPDATE t SET v = 8", 1).await?;
        expect(&client, &postgres, ROWS, &["1:8"]).await?;
        cluster.stop().await
    });
}

#[test]
fn a_new_copy_waits_for_pending_writes() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(2).start())?;
        let client = cluster.client()?;
        postgres.execute(TABLE).await?;
        client.apply(&spec(&postgres, "t", BACK, BUCKETS)).await?;
        changes(&client, "UPDATE t SET v = -1 WHERE id = 1", 1).await?;
        wait_for(&client, REJECTED, &["id = 1"]).await?;
        ensure!(client.apply(&spec(&postgres, "t", BACK, "")).await.is_err(), "another partitioning needs a copy");

        postgres
            .execute("ALTER TABLE t ADD COLUMN w int DEFAULT 3 + 0 * random(); UPDATE t SET v = 21 WHERE id = 2")
            .await?;
        wait_until("the copy waits", DEADLINE, || async {
            let status = String::from_utf8(client.action("ancho.datasets", "").await?.to_vec())?;
            ensure!(status.contains("cannot be copied again"), "{status}");
            Ok(Some(()))
        })
        .await?;
        ensure!(here(&client, "SELECT v FROM t WHERE id = 1").await? == ["-1"]);
        postgres.execute("ALTER TABLE t DROP CONSTRAINT t_v_check").await?;
        let rows = "SELECT concat(id, ':', v, ':', w) FROM t";
        ensure!(converged(&client, &postgres, rows).await? == ["1:-1:3", "2:21:3"]);
        changes(&client, "UPDATE t SET w = 4 WHERE id = 2", 1).await?;
        ensure!(converged(&client, &postgres, rows).await? == ["1:-1:3", "2:21:4"]);
        cluster.stop().await
    });
}

#[test]
fn a_large_value_that_moves_to_another_key_is_not_taken_from_a_pending_row() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(2).start())?;
        let client = cluster.client()?;
        postgres
            .execute(
                "CREATE TABLE t (id int PRIMARY KEY, v bigint CHECK (v >= 0), large text);
                 ALTER TABLE t ALTER large SET STORAGE EXTERNAL;
                 INSERT INTO t VALUES (1, 10, repeat('x', 10000))",
            )
            .await?;
        client.apply(&spec(&postgres, "t", BACK, BUCKETS)).await?;
        changes(&client, "UPDATE t SET v = -1, large = 'mine' WHERE id = 1", 1).await?;
        wait_for(&client, REJECTED, &["id = 1"]).await?;
        postgres.execute("UPDATE t SET id = 3").await?;
        postgres.execute("ALTER TABLE t DROP CONSTRAINT t_v_check").await?;
        let rows = "SELECT concat(id, ':', v, ':', length(large)) FROM t";
        wait_for(&client, &format!("{rows} ORDER BY id"), &["1:-1:4", "3:10:10000"]).await?;
        ensure!(converged(&client, &postgres, rows).await? == ["1:-1:4", "3:10:10000"]);
        cluster.stop().await
    });
}

/// Stops the source, writes to all 20 rows of a new `t`, and returns the executor that has the outbox.
async fn leave_pending(client: &Client, postgres: &mut Postgres, spec: &str) -> anyhow::Result<String> {
    postgres
        .execute("CREATE TABLE t (id int PRIMARY KEY, v bigint); INSERT INTO t SELECT generate_series(1, 20), 0")
        .await?;
    client.apply(spec).await?;
    postgres.kill();
    // Each key has an entry of a delete too.
    changes(client, "DELETE FROM t", 20).await?;
    changes(client, "INSERT INTO t SELECT value, 1 FROM generate_series(1, 20) g(value)", 20).await?;
    here(client, "SELECT owners FROM system.partitions WHERE table_name <> 't'").await?.pop().context("no outbox")
}

#[test]
fn a_pending_row_that_is_lost_is_not_deleted_in_the_source() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut postgres, mut cluster) =
            tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(2).start())?;
        let (client, spec) = (cluster.client()?, spec(&postgres, "t", BACK, "partition_by: ['bucket(2, id)'],"));
        let holder = leave_pending(&client, &mut postgres, &spec).await?;
        let of_other = |what: &str| format!("SELECT {what} FROM system.partitions WHERE owners <> '{holder}'");
        let (partition, lost) =
            (here(&client, &of_other("partition_id")).await?, here(&client, &of_other("rows")).await?);
        ensure!(partition.len() == 1 && lost != ["0"], "the other executor has {lost:?} rows");
        let other = usize::from(cluster.executors()[0].id().0 == holder);
        cluster.stop_executor(other).await;
        let accept = format!(r#"{{"partition": {}, "accept_loss": true}}"#, partition[0]);
        wait_until("the loss is accepted", DEADLINE, || async {
            Ok(Some(client.action("ancho.recover", accept.clone()).await?))
        })
        .await?;

        postgres.restart().await?;
        let listed = "SELECT count(*) FROM system.rejected_writes WHERE error_message LIKE '%was lost%'";
        wait_for(&client, listed, &[lost[0].as_str()]).await?;
        wait_for(&client, "SELECT pending_writes - 2 * rejected_keys = 0 FROM system.write_back", &["true"]).await?;
        client.update("DISCARD PENDING WRITES OF t").await?;
        ensure!(converged(&client, &postgres, ROWS).await?.len() == 20);
        expect(&client, &postgres, "SELECT count(*) FROM t WHERE v = 0", &[lost[0].as_str()]).await?;
        cluster.stop().await
    });
}

#[test]
fn pending_writes_move_and_are_restored_from_a_journal() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut postgres, mut cluster) =
            tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(2).start())?;
        let (client, store) = (cluster.client()?, tempfile::tempdir()?);
        let location = format!("runtime: {{state: {{location: 'file://{}/'}}}}", store.path().display());
        let spec =
            format!("{location}\n{}", spec(&postgres, "t", BACK, &format!("{BUCKETS} durability: object_store,")));
        let holder = leave_pending(&client, &mut postgres, &spec).await?;
        client.action("ancho.drain", format!(r#"{{"executor": "{holder}"}}"#)).await?;
        wait_for(&client, &format!("SELECT count(*) FROM system.partitions WHERE owners LIKE '%{holder}%'"), &["0"])
            .await?;
        changes(&client, "UPDATE t SET v = 2 WHERE id <= 5", 5).await?;
        ensure!(here(&client, "SELECT DISTINCT durability FROM system.tables").await? == ["object_store"]);

        let other = usize::from(cluster.executors()[0].id().0 == holder);
        cluster.add_executor().await?;
        cluster.stop_executor(other).await;
        postgres.restart().await?;
        converged(&client, &postgres, ROWS).await?;
        expect(&client, &postgres, "SELECT sum(v) FROM t", &["25"]).await?;
        cluster.stop().await
    });
}

#[test]
fn values_and_names_arrive_as_they_are_and_what_the_source_makes_of_them_comes_back() {
    const COLUMNS: [(&str, &str); 21] = [
        ("bool", "true"),
        ("int2", "-32768"),
        ("oid", "4294967295"),
        ("float4", "NaN"),
        ("float8", "-Infinity"),
        ("float8", "0.1"),
        ("numeric(9,2)", "-9999999.90"),
        ("numeric", "1200.5"),
        ("money", "1.5"),
        ("text", "''); DROP TABLE b; -- \\N \"ü\""),
        ("char(3)", "a"),
        ("bytea", "\\x00ff"),
        ("date", "0001-01-01"),
        ("time", "23:59:59.999999"),
        ("timestamp", "9999-12-31 23:59:59.999999"),
        ("timestamptz", "1970-01-01 00:59:59.5+01"),
        ("interval", "14 months -3 days -25:01:00.5"),
        ("uuid", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380aff"),
        ("jsonb", "{\"b\": 1.10}"),
        ("inet", "192.0.2.1"),
        ("text[]", "{\"a,b\",NULL,\"NULL\"}"),
    ];
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        let list = |text: &dyn Fn(usize) -> String| (0..COLUMNS.len()).map(text).collect::<Vec<_>>().join(", ");
        let name = |n: usize| format!("\"C \"\"{n}\"");
        let declared = list(&|n| format!("{} {}", name(n), COLUMNS[n].0));
        let names = list(&name);
        let values = list(&|n| format!("'{}'", COLUMNS[n].1));
        for (table, mode) in [("b", BACK), ("t", THROUGH)] {
            postgres
                .execute(&format!(
                    "CREATE TABLE {table} (id int PRIMARY KEY, v bigint, {declared}); \
                     INSERT INTO {table} VALUES (1, 0, {values}); INSERT INTO {table} (id, v) VALUES (2, 0)"
                ))
                .await?;
            let each = format!("SELECT (to_jsonb(r) - 'id' - 'v')::text FROM {table} r");
            let before = there(&postgres, &each).await?;
            client.apply(&spec(&postgres, table, mode, "")).await?;
            changes(&client, &format!("INSERT INTO {table} SELECT id + 2, v, {names} FROM {table}"), 2).await?;
            changes(&client, &format!("UPDATE {table} SET v = 1"), 4).await?;
            let rows = converged(&client, &postgres, &format!("SELECT concat(id, ':', v) FROM {table}")).await?;
            ensure!(rows == ["1:1", "2:1", "3:1", "4:1"], "{rows:?}");
            let after = there(&postgres, &each).await?;
            ensure!(after == [0, 0, 1, 1].map(|row| before[row].clone()), "{table}: {before:#?} became {after:#?}");
        }

        postgres
            .execute(
                "CREATE TABLE k (code char(3), part int, v text, PRIMARY KEY (code, part)); \
                 CREATE FUNCTION shout() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.v = upper(NEW.v); RETURN NEW; END'; \
                 CREATE TRIGGER shout BEFORE INSERT OR UPDATE ON k FOR EACH ROW EXECUTE FUNCTION shout()",
            )
            .await?;
        client.apply(&spec(&postgres, "k", BACK, "partition_by: [part],")).await?;
        changes(&client, "INSERT INTO k VALUES ('a ', 1, 'x'), ('abc', 2, 'y')", 2).await?;
        let rows = converged(&client, &postgres, "SELECT concat(CAST(code AS text), part, v) FROM k").await?;
        ensure!(rows == ["a1X", "abc2Y"], "{rows:?}");
        cluster.stop().await
    });
}

/// Sends a statement again while it conflicts.
async fn until_committed(client: &Client, sql: &str) -> anyhow::Result<()> {
    loop {
        match client.update(sql).await {
            Err(failure) if failure.kind() == ErrorKind::Conflict => {}
            ended => return ended.map(drop).with_context(|| sql.to_owned()),
        }
    }
}

#[test]
fn concurrent_updates_are_not_lost() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(2).start())?;
        let client = cluster.client()?;
        let (client, postgres) = (&client, &postgres);
        postgres
            .execute(&format!(
                "{TABLE}; CREATE TABLE b (id int PRIMARY KEY, v bigint, stamp timestamptz); INSERT INTO b VALUES (1, 0); \
                 CREATE FUNCTION stamp() RETURNS trigger LANGUAGE plpgsql AS \
                 'BEGIN NEW.stamp = clock_timestamp(); RETURN NEW; END'; \
                 CREATE TRIGGER stamp BEFORE UPDATE ON b FOR EACH ROW EXECUTE FUNCTION stamp()"
            ))
            .await?;
        client.apply(&spec(postgres, "t", THROUGH, BUCKETS)).await?;
        client.apply(&spec(postgres, "b", BACK, BUCKETS)).await?;
        let add = "UPDATE t SET v = v + 1 WHERE id = 1";
        let writers = (0..3).map(|writer| async move {
            for _ in 0..5 {
                if writer == 0 {
                    postgres.execute(add).await?
                } else {
                    until_committed(client, add).await?
                }
                // Every echo of these differs from the stored row.
                for _ in 0..3 {
                    until_committed(client, "UPDATE b SET v = v + 1 WHERE id = 1").await?;
                }
            }
            anyhow::Ok(())
        });
        try_join_all(writers).await?;
        let rows = converged(client, postgres, "SELECT v FROM t WHERE id = 1 UNION ALL SELECT v FROM b").await?;
        ensure!(rows == ["25", "45"], "{rows:?}");
        cluster.stop().await
    });
}

#[test]
fn bulk_writes_full_refreshes_and_local_writes_follow_their_mode() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(1).start())?;
        let client = cluster.client()?;
        postgres.execute(TABLE).await?;
        let batch = |first: i32| {
            let ids: ArrayRef = Arc::new(Int32Array::from(vec![first, first + 1]));
            RecordBatch::try_from_iter([("id", ids), ("v", Arc::new(Int64Array::from(vec![1, 2])) as ArrayRef)])
        };
        std::fs::create_dir_all(cluster.dir().join("files"))?;
        let full = ("access: read_write,", "refresh_mode: full, primary_key: id");
        for mode in [full, THROUGH, BACK] {
            client.apply(&spec(&postgres, "t", mode, "")).await?;
            ensure!(client.append("t", batch(3)?).await.context(mode.1)? == 2);
            ensure!(client.update_bound("INSERT INTO t VALUES ($1, $2)", batch(5)?).await.context(mode.1)? == 2);
            let returned = here(&client, "UPDATE t SET v = v + 1 WHERE id > 4 RETURNING v").await?;
            ensure!(returned == ["2", "3"], "{}: {returned:?}", mode.1);
            let rows = converged(&client, &postgres, ROWS).await?;
            ensure!(rows == ["1:10", "2:20", "3:1", "4:2", "5:2", "6:3"], "{}: {rows:?}", mode.1);
            let file = format!("file://{}/files/t.csv", cluster.dir().display());
            client.update(&format!("COPY (SELECT id + 10 AS id, v FROM t) TO '{file}'")).await?;
            changes(&client, &format!("COPY t FROM '{file}'"), 6).await?;
            ensure!(converged(&client, &postgres, ROWS).await?.len() == 12);
            std::fs::remove_file(cluster.dir().join("files/t.csv"))?;
            changes(&client, "DELETE FROM t WHERE id > 2", 10).await?;
            ensure!(converged(&client, &postgres, ROWS).await? == ["1:10", "2:20"]);
        }

        client.apply(&spec(&postgres, "t", ("", "refresh_mode: changes, write_mode: acceleration"), "")).await?;
        changes(&client, "TRUNCATE t", 2).await?;
        changes(&client, "INSERT INTO t VALUES (7, 70)", 1).await?;
        postgres.execute("UPDATE t SET v = 21 WHERE id = 2").await?;
        wait_for(&client, ROWS, &["2:21", "7:70"]).await?;
        client.apply(&spec(&postgres, "t", BACK, "")).await?;
        expect(&client, &postgres, ROWS, &["1:10", "2:21"]).await?;
        cluster.stop().await
    });
}

/// A random write of a key, which it also applies to a model.
fn random_write(random: &mut StdRng, id: i64, model: &mut BTreeMap<i64, i64>) -> String {
    let v = random.random_range(0..100);
    match random.random_range(0..4) {
        0 => {
            model.remove(&id);
            format!("DELETE FROM t WHERE id = {id}")
        }
        1 => {
            model.entry(id).and_modify(|old| *old += v);
            format!("UPDATE t SET v = v + {v} WHERE id = {id}")
        }
        _ => {
            *model.entry(id).or_default() += v;
            format!("INSERT INTO t VALUES ({id}, {v}) ON CONFLICT (id) DO UPDATE SET v = t.v + excluded.v")
        }
    }
}

fn listed(model: &BTreeMap<i64, i64>) -> Vec<String> {
    let mut rows: Vec<String> = model.iter().map(|(id, v)| format!("{id}:{v}")).collect();
    rows.sort();
    rows
}

/// Ancho writes the keys below 10, the source those from 10 to 19, and both write those from 20 on.
#[test]
fn random_writes_on_both_sides_converge() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut postgres, cluster) =
            tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(2).start())?;
        let client = cluster.client()?;
        postgres.execute("CREATE TABLE t (id int PRIMARY KEY, v bigint)").await?;
        client.apply(&spec(&postgres, "t", BACK, &format!("{BUCKETS} replicas: 2,"))).await?;
        let (mut ours, mut theirs, mut shared) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let own_rows = format!("{ROWS} WHERE id < 10");
        for seed in 0..gate::pick(2, 10) {
            let random = &mut StdRng::seed_from_u64(seed);
            for step in 0..50 {
                let id = random.random_range(0..5);
                match random.random_range(0..20) {
                    0..6 => until_committed(&client, &random_write(random, id, &mut ours)).await?,
                    6..9 => {
                        let (transaction, mut changed) = (client.begin().await?, ours.clone());
                        for id in [id, id + 1, id] {
                            transaction.update(&random_write(random, id, &mut changed)).await?;
                        }
                        // Only echoes come between, and they must not conflict.
                        if random.random_bool(0.7) {
                            transaction.commit().await.with_context(|| format!("seed {seed}, step {step}"))?;
                            ours = changed;
                        } else {
                            transaction.roll_back().await?;
                        }
                    }
                    9..12 => postgres.execute(&random_write(random, id + 10, &mut theirs)).await?,
                    12..15 => postgres.execute(&random_write(random, id % 2 + 20, &mut shared)).await?,
                    15..18 => until_committed(&client, &random_write(random, id % 2 + 20, &mut shared)).await?,
                    18 => {
                        let others = "backend_type IN ('client backend', 'walsender') AND pid <> pg_backend_pid()";
                        postgres
                            .execute(&format!("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE {others}"))
                            .await?;
                    }
                    _ => postgres.restart().await?,
                }
                let found = here(&client, &own_rows).await?;
                ensure!(found == listed(&ours), "seed {seed}, step {step}: {found:?}, not {ours:?}");
            }
            converged(&client, &postgres, ROWS).await.with_context(|| format!("seed {seed}"))?;
            let all: BTreeMap<i64, i64> = ours.iter().chain(&theirs).map(|(id, v)| (*id, *v)).collect();
            let found = there(&postgres, &format!("{ROWS} WHERE id < 20")).await?;
            ensure!(found == listed(&all), "seed {seed}: {found:?}, not {all:?}");
        }
        cluster.stop().await
    });
}

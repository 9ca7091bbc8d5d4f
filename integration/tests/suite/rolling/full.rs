//! A rolling upgrade from the real binary of 5bc81ce6, and back to it, with a store, TLS and authentication.
use std::{env, path::PathBuf};

use ancho_integration::{
    Client,
    client::single_integer,
    cluster::processes::{ProcessBuilder, binary},
    run, turns, wait_until,
};
use anyhow::{Context, ensure};

use super::{LIMIT, Loaded, upgrade_status};

/// Statements whose effect on the stored state differs from cluster version 3 on.
const DEFINITIONS: &[&str] = &[
    "CREATE SCHEMA {s}",
    "CREATE TABLE {s}.first AS SELECT 1 AS k",
    "CREATE OR REPLACE TABLE {s}.first (k BIGINT PRIMARY KEY, v INT DEFAULT 2 CHECK (v > 0)) WITH (replicas = 2)",
    "INSERT INTO {s}.first (k) SELECT value FROM range(10)",
    "ALTER TABLE {s}.first ADD COLUMN d INT NOT NULL DEFAULT 7",
    "ALTER TABLE {s}.first RENAME TO t",
    "UPDATE {s}.t SET v = v + 1",
    "CREATE VIEW {s}.total AS SELECT sum(v * d) AS n FROM {s}.t",
    "CREATE USER {s} PASSWORD 'a password'",
    "GRANT SELECT ON {s}.total TO {s}",
    "CREATE TABLE {s}.dropped AS SELECT 1 AS k",
    "DROP TABLE {s}.dropped",
    "CREATE TABLE {s}.numbered (k INT AUTO_INCREMENT PRIMARY KEY)",
    "INSERT INTO {s}.numbered VALUES (1)",
    // Large enough for stored block checksums, which the last release must ignore.
    "CREATE TABLE {s}.large AS SELECT value AS k, md5(CAST(value AS VARCHAR)) AS h FROM range(60000)",
];

/// Definitions that the last release could not plan.
const WITH_NEW_FUNCTIONS: [&str; 3] = [
    "CREATE VIEW words AS SELECT * FROM regexp_split_to_table('a b', ' ')",
    "CREATE TABLE labeled (s TEXT DEFAULT format('%s', 1))",
    "CREATE TABLE even (k INT CHECK (mod(k, 2) = 0))",
];

/// Adds the objects of a round, and reads those of all rounds so far, each as its user.
async fn define_and_read(admin: &Client, round: usize) -> anyhow::Result<()> {
    for sql in DEFINITIONS {
        admin.update(&sql.replace("{s}", &format!("round_{round}"))).await.context(*sql)?;
    }
    for name in (0..=round).map(|round| format!("round_{round}")) {
        let user = admin.with_token(&admin.log_in(&name, "a password").await?);
        let total = single_integer(&user.query(&format!("SELECT n FROM {name}.total")).await?)?;
        ensure!(total == 210, "{name} has {total} in round {round}");
        admin.update(&format!("ANALYZE {name}.large")).await?;
        admin.update(&format!("UPDATE {name}.large SET k = k + 0 WHERE k % 2 = 0")).await?;
        admin.update(&format!("OPTIMIZE TABLE {name}.large")).await?;
        let intact =
            admin.query(&format!("SELECT count(*) FROM {name}.large WHERE h = md5(CAST(k AS VARCHAR))")).await?;
        ensure!(single_integer(&intact)? == 60_000, "{name}.large in round {round}");
    }
    Ok(())
}

#[test]
fn no_statement_fails_on_the_way_from_the_last_release_and_back() {
    run(async {
        let _turn = turns::alone().await?;
        let old = env::var_os("ANCHO_RELEASED_BINARY").context("set ANCHO_RELEASED_BINARY, or run `make test-full`")?;
        let (old, new, store) = (PathBuf::from(old), binary()?, tempfile::tempdir()?);
        let cluster = Loaded::idle(ProcessBuilder::default().binary(&old).secure()).await?;
        let spec = format!("runtime:\n  state:\n    location: file://{}\ndatasets: []\n", store.path().display());
        cluster.client(0)?.apply(&spec).await?;
        let mut loaded = Loaded::on(cluster).await?;
        for (round, binary) in [&new, &old, &new].into_iter().enumerate() {
            define_and_read(&loaded.cluster.client(0)?, round).await?;
            loaded.roll(binary).await?;
            ensure!(upgrade_status(&loaded.cluster.client(0)?).await?["cluster_version"] == 2);
        }
        let client = loaded.cluster.client(0)?;
        for sql in WITH_NEW_FUNCTIONS {
            let refusal = client.update(sql).await.err().context(sql)?.to_string();
            ensure!(refusal.contains("needs cluster version 3"), "{sql}: {refusal}");
        }
        loaded.finalize(&new).await?;
        for sql in WITH_NEW_FUNCTIONS {
            client.update(sql).await.context(sql)?;
        }
        loaded.check_nothing_failed()?;
        define_and_read(&loaded.cluster.client(0)?, 3).await?;

        let mut cluster = loaded.cluster;
        cluster.stop_scheduler(0).await?;
        cluster.set_scheduler_binary(0, &old);
        cluster.start_scheduler(0)?;
        wait_until("the former release refuses to start", LIMIT, || async {
            Ok(cluster.log("scheduler-1")?.contains("supports cluster versions 1 to 2, but the cluster").then_some(()))
        })
        .await?;
        cluster.kill_scheduler(0)?;
        cluster.stop().await
    });
}

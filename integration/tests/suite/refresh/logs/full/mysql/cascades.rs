//! Foreign keys on a server that does not log what they do.
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
use ancho_sources::table::ScanRequest;
use anyhow::{Context, ensure};
use arrow::{
    array::{AsArray, RecordBatch},
    datatypes::Int32Type,
};
use futures::TryStreamExt;
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::{CHANGES, Mysql, copies, remote};

const TABLES: &str = "CREATE TABLE makers (id int PRIMARY KEY); CREATE TABLE codes (id binary(4) PRIMARY KEY); \
    CREATE TABLE items (id int PRIMARY KEY, maker int, seller int, code binary(4), v int, \
      FOREIGN KEY (maker) REFERENCES makers (id) ON DELETE CASCADE ON UPDATE CASCADE, \
      FOREIGN KEY (seller) REFERENCES makers (id) ON DELETE SET NULL, \
      FOREIGN KEY (code) REFERENCES codes (id) ON DELETE SET NULL)";
const ITEMS: &str = "SELECT id, maker, seller, CASE WHEN code IS NULL THEN 0 ELSE 1 END AS coded, v FROM items";

/// The parent's columns, the child's, and statements after which the child is copied again. `@` stands for the child.
const WITH_COPY: &[(&str, &str, &str)] = &[
    ("id int PRIMARY KEY", "id int PRIMARY KEY, p int", "UPDATE @_parent SET id = 7 WHERE id = 1"),
    ("id char(1) PRIMARY KEY", "id int PRIMARY KEY, p char(1)", DELETE),
    ("id int UNIQUE", "id int PRIMARY KEY, p int", DELETE),
    ("id int PRIMARY KEY", "id int, p int", DELETE),
    (
        "id int PRIMARY KEY",
        "id int PRIMARY KEY, p int, up int, FOREIGN KEY (up) REFERENCES @ (id) ON DELETE CASCADE",
        "UPDATE @ SET up = 1 WHERE id = 2; DELETE FROM @_parent WHERE id = 1",
    ),
    (
        "id int PRIMARY KEY",
        "id int PRIMARY KEY, p int",
        "SET foreign_key_checks = 0; INSERT INTO @ VALUES (4, 9); SET foreign_key_checks = 1; DELETE FROM @_parent WHERE id = 1",
    ),
];
const DELETE: &str = "DELETE FROM @_parent WHERE id = 1";

#[test]
fn deletes_in_a_parent_reach_its_children() {
    run(async {
        let _turn = turns::shared().await?;
        // As before MySQL 9.6.
        let starting = Mysql::start("--innodb-native-foreign-keys=ON");
        let (mysql, cluster) = tokio::try_join!(starting, ClusterBuilder::default().executors(2).start())?;
        let client = cluster.client()?;
        Box::pin(a_copy_keeps_cascades_and_undoes_the_rest(&mysql)).await?;
        Box::pin(a_mix_of_writes_needs_no_copy(&mysql, &client)).await?;
        Box::pin(what_is_not_certain_is_copied(&mysql, &client)).await?;
        cluster.stop().await
    });
}

async fn create(mysql: &Mysql, table: &str, parent: &str, child: &str) -> anyhow::Result<()> {
    let setup = format!(
        "CREATE TABLE @_parent ({parent}); INSERT INTO @_parent VALUES (1), (2), (3); \
         CREATE TABLE @ ({child}, FOREIGN KEY (p) REFERENCES @_parent (id) ON DELETE CASCADE ON UPDATE CASCADE); \
         INSERT INTO @ (id, p) VALUES (1, 1), (2, 2), (3, 3)"
    );
    mysql.execute(&setup.replace('@', table)).await.map(drop)
}

async fn a_copy_keeps_cascades_and_undoes_the_rest(mysql: &Mysql) -> anyhow::Result<()> {
    create(mysql, "early", "id int PRIMARY KEY", "id int PRIMARY KEY, p int").await?;
    let remote = remote(&mysql.spec("early", "early", CHANGES))?;
    let (source, key) = (ancho_sources::changes(&remote)?, ["id".to_owned()]);
    // Without a key, a subscription gets no cascades.
    let keyless = source.subscribe("s", &[]).await?;
    let copy = source.subscribe("s", &key).await?;
    let later = "DELETE FROM early_parent WHERE id = 1; INSERT INTO early_parent VALUES (1); \
        INSERT INTO early VALUES (4, 1); DELETE FROM early WHERE id = 2";
    mysql.execute(later).await?;
    let request = || ScanRequest { projection: &[0, 1], filters: &[], limit: None, parallelism: 1 };

    let split = copy.table.splits(request()).await?.remove(0);
    let batches: Vec<RecordBatch> =
        ancho_sources::read(&remote, split, copy.table.schema(), 8).await?.try_collect().await?;
    let mut ids =
        Vec::from_iter(batches.iter().flat_map(|rows| rows.column(0).as_primitive::<Int32Type>().values().to_vec()));
    ids.sort_unstable();
    ensure!(ids == [2, 3], "{ids:?}");
    let settles_at = source.copy_settles_at(&copy.position).await?;
    ensure!(settles_at > copy.position.order, "{settles_at:?}");

    let split = keyless.table.splits(request()).await?.remove(0);
    let refused = ancho_sources::read(&remote, split, keyless.table.schema(), 8).await.err();
    ensure!(refused.as_ref().is_some_and(|error| error.message.contains("may have cascaded")), "{refused:?}");
    Ok(())
}

/// Statements that never fail.
fn transaction(random: &mut StdRng) -> String {
    let mut sql = "BEGIN;".to_owned();
    for _ in 0..random.random_range(1..12) {
        let [maker, seller, code] = [8, 8, 4].map(|count: u32| random.random_range(0..count));
        let (id, code) = (random.random_range(0..200_u32), format!("CAST('{code}' AS binary(4))"));
        let parents = format!(
            "INSERT IGNORE INTO makers VALUES ({maker}), ({seller}); INSERT IGNORE INTO codes VALUES ({code});"
        );
        sql += &match random.random_range(0..14_u32) {
            0 => format!("DELETE FROM makers WHERE id = {maker};"),
            1 => format!("DELETE FROM codes WHERE id = {code};"),
            2 => format!("REPLACE INTO makers VALUES ({maker});"),
            3 => format!("SAVEPOINT s; DELETE FROM makers WHERE id < {maker}; ROLLBACK TO s;"),
            4 => format!(
                "SET foreign_key_checks = 0; DELETE FROM makers WHERE id = {maker}; SET foreign_key_checks = 1; {parents}"
            ),
            5 => format!("DELETE FROM items WHERE id = {id};"),
            6 => format!("{parents} UPDATE items SET maker = {maker}, v = v + 1 WHERE id % 10 = {seller};"),
            7 => format!("UPDATE IGNORE items SET id = {id} WHERE seller = {seller} ORDER BY id LIMIT 1;"),
            _ => format!("{parents} REPLACE INTO items VALUES ({id}, {maker}, {seller}, {code}, 0);"),
        };
    }
    sql + "COMMIT"
}

async fn a_mix_of_writes_needs_no_copy(mysql: &Mysql, client: &Client) -> anyhow::Result<()> {
    let (mut random, is_copied) = (StdRng::seed_from_u64(23), AtomicBool::new(false));
    mysql.execute(TABLES).await?;
    for _ in 0..20 {
        mysql.execute(&transaction(&mut random)).await?;
    }
    let copying = async {
        client.apply(&mysql.spec("items", "items", CHANGES)).await?;
        is_copied.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    let writing = async {
        while !is_copied.load(Ordering::Relaxed) {
            mysql.execute(&transaction(&mut random)).await?;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(copying, writing)?;
    let first = copies(client).await?;
    mysql.compare(client, ITEMS).await?;
    for round in 0..10 {
        let sql = Vec::from_iter((0..=round).map(|_| transaction(&mut random))).join(";");
        if round % 5 == 4 {
            mysql.unobserved(&sql).await?;
        } else {
            mysql.execute(&sql).await?;
        }
        mysql.compare(client, ITEMS).await.with_context(|| format!("round {round}"))?;
    }
    // More values than a filter lists.
    let many = "SET cte_max_recursion_depth = 5000; \
        INSERT INTO makers WITH RECURSIVE r (n) AS (SELECT 1000 UNION ALL SELECT n + 1 FROM r WHERE n < 5499) TABLE r; \
        INSERT INTO items SELECT id, id, id + 1, NULL, 0 FROM makers WHERE id BETWEEN 1000 AND 5498";
    for sql in [many, "DELETE FROM makers WHERE id >= 1000 AND id % 2 = 0"] {
        mysql.execute(sql).await?;
        mysql.compare(client, ITEMS).await?;
    }
    ensure!(copies(client).await? == first, "a new copy");
    Ok(())
}

async fn what_is_not_certain_is_copied(mysql: &Mysql, client: &Client) -> anyhow::Result<()> {
    for (number, (parent, child, sql)) in WITH_COPY.iter().enumerate() {
        let table = format!("t{number}");
        create(mysql, &table, parent, child).await?;
        client.apply(&mysql.spec(&table, &table, CHANGES)).await?;
        let first = copies(client).await?;
        mysql.change(client, &table, sql).await?;
        ensure!(copies(client).await? != first, "no new copy of ({child}) after {sql}");
    }
    Ok(())
}

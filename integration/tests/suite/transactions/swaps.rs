//! Renames, which views follow, and swaps, which leave views and grants with their names.
use std::sync::atomic::{AtomicBool, Ordering};

use ancho_integration::{Client, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Result, ensure};
use futures::future::try_join3;

use super::meaning::number;
use crate::everyday::constraints::check;

const TABLES: &[(&str, &str)] = &[
    ("CREATE TABLE w (k INT PRIMARY KEY, v INT) PARTITION BY (bucket(2, k))", "0"),
    ("CREATE TABLE fresh (v INT CHECK (v > 0), k INT, extra INT)", "0"),
    ("INSERT INTO w VALUES (1, 1)", "1"),
    ("INSERT INTO fresh VALUES (2, 1, 0)", "1"),
    ("CREATE VIEW shown AS SELECT * FROM w", "0"),
];

const RENAMES: &[(&str, &str)] = &[
    ("ALTER TABLE w RENAME TO former", "0"),
    ("ALTER TABLE former RENAME v TO amount", "0"),
    ("CREATE TABLE w AS SELECT 9 AS k, 9 AS v", "1"),
    ("SELECT v FROM shown", "1"),
    ("DROP TABLE w", "0"),
    ("ALTER TABLE former RENAME amount TO v", "0"),
    ("ALTER TABLE former RENAME TO w", "0"),
];

const SWAPS: &[(&str, &str)] = &[
    ("SELECT v FROM w WHERE k = 1", "1"),
    ("EXCHANGE TABLES w AND fresh", "0"),
    ("SELECT v FROM w WHERE k = 1", "2"),
    ("SELECT * FROM shown", "1 2"),
    ("INSERT INTO w (k, v) VALUES (2, 0)", "!23514 fresh_v_check"),
    ("ALTER TABLE IF EXISTS missing SWAP WITH w", "0"),
    ("ALTER TABLE w SWAP WITH public.fresh", "0"),
    ("SELECT v FROM w WHERE k = 1", "1"),
    ("BEGIN; EXCHANGE TABLES w AND fresh; ROLLBACK", "0"),
    ("SELECT v FROM shown", "1"),
    ("CREATE SCHEMA staging", "0"),
    ("CREATE TABLE staging.w (k SERIAL, v INT)", "0"),
    ("EXCHANGE TABLES w AND staging.w", "0"),
    ("INSERT INTO w (v) VALUES (3) RETURNING k", "1"),
    ("EXCHANGE TABLES w AND staging.w", "0"),
    ("DROP SCHEMA staging CASCADE", "0"),
    ("SELECT v FROM shown", "1"),
];

const REFUSALS: &[(&str, &str)] = &[
    ("EXCHANGE TABLES w, fresh", "!42601 EXCHANGE TABLES table AND table"),
    ("EXCHANGE TABLES w AND missing", "!42P01 missing"),
    ("EXCHANGE TABLES w AND w", "!42 itself"),
    ("EXCHANGE TABLES shown AND w", "!42809 is a view"),
    ("CREATE MATERIALIZED VIEW stored AS SELECT * FROM w", "1"),
    ("EXCHANGE TABLES w AND stored", "!42809 materialized view"),
    ("DROP MATERIALIZED VIEW stored", "0"),
    ("CREATE TEMP TABLE own (k INT, v INT)", "0"),
    ("EXCHANGE TABLES w AND own", "!42 temporary"),
    ("CREATE TABLE narrow (k INT)", "0"),
    ("EXCHANGE TABLES narrow AND w", "!2BP01 view shown would fail"),
    ("CREATE TABLE child (k INT REFERENCES w)", "0"),
    ("EXCHANGE TABLES fresh AND w", "!2BP01 child_k_fkey"),
    ("DROP TABLE child", "0"),
    ("CREATE TABLE copied CLONE w", "!0A000 w TO TIMESTAMP now() AS"),
    ("SELECT v FROM shown", "1"),
];

const ACCESS: &[(&str, &str)] = &[
    ("CREATE ROLE reader", "0"),
    ("GRANT SELECT, ALTER ON w TO reader", "0"),
    ("GRANT SELECT (extra) ON fresh TO reader", "0"),
    ("EXCHANGE TABLES w AND fresh", "!2BP01 a grant names its column extra"),
    ("REVOKE ALL ON fresh FROM reader", "0"),
    ("ALTER TABLE w ENABLE ROW LEVEL SECURITY", "0"),
    ("CREATE POLICY even ON w USING (v % 2 = 0)", "0"),
    ("EXCHANGE TABLES fresh AND w", "!2BP01 ALTER TABLE fresh ENABLE ROW LEVEL SECURITY"),
    ("ALTER TABLE fresh ENABLE ROW LEVEL SECURITY", "0"),
    ("ALTER TABLE narrow ENABLE ROW LEVEL SECURITY", "0"),
    ("EXCHANGE TABLES w AND narrow", "!2BP01 policy even"),
    ("INSERT INTO fresh VALUES (3, 2, 0)", "1"),
    ("EXCHANGE TABLES fresh AND w", "0"),
    ("SET ROLE reader", "0"),
    ("SELECT v FROM w", "2"),
    ("SELECT v FROM fresh", "!42501 fresh"),
    ("EXCHANGE TABLES w AND fresh", "!42501 permission denied"),
    ("RESET ROLE", "0"),
    ("DELETE FROM w WHERE v = 3", "1"),
];

/// Each read sees one of the two tables whole.
async fn readers_never_fail(client: &Client, other: &Client) -> Result<()> {
    let is_done = &AtomicBool::new(false);
    let read = async |sql: &str| {
        while !is_done.load(Ordering::Relaxed) {
            ensure!([1, 2].contains(&number(other, sql).await?), "{sql}");
        }
        Ok(())
    };
    let swap = async {
        for _ in 0..6 {
            client.update("EXCHANGE TABLES w AND fresh").await?;
            client.update("BEGIN; ALTER TABLE w SWAP WITH fresh; COMMIT").await?;
        }
        is_done.store(true, Ordering::Relaxed);
        anyhow::Ok(())
    };
    let (of_view, by_key) = (read("SELECT sum(v) FROM shown"), read("SELECT v::BIGINT FROM w WHERE k = 1"));
    try_join3(of_view, by_key, swap).await.map(drop)
}

#[test]
fn views_follow_a_rename_and_stay_with_their_name_in_a_swap() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let client = cluster.client()?;
        check(&client, &[TABLES, RENAMES, SWAPS, REFUSALS, ACCESS].concat()).await?;
        readers_never_fail(&client, &cluster.client()?).await?;

        let open = client.begin().await?;
        let reload = [
            ("CREATE TABLE next AS SELECT 1 AS k, 7 AS v", "1"),
            ("ALTER TABLE next ENABLE ROW LEVEL SECURITY", "0"),
            ("EXCHANGE TABLES w AND next", "0"),
            ("DROP TABLE next", "0"),
            ("INSERT INTO w VALUES (2, 8)", "1"),
            ("SELECT v FROM shown", "7, 8"),
        ];
        check(&open, &reload).await?;
        check(&client, &[("SELECT v FROM shown", "2")]).await?;
        open.commit().await?;
        check(&client, &[("SELECT v FROM shown", "7, 8"), ("SET ROLE reader", "0"), ("SELECT v FROM w", "8")]).await?;
        cluster.stop().await
    });
}

//! The cluster that 5bc81ce6 stored, with its cold files on an S3 server.
use ancho_integration::{object_store::S3Server, run, turns};
use anyhow::{Context, ensure};

use super::fixture::{FIRST, Fixture, SECOND, fails_with};

pub fn with_fixture(test: fn(&mut Fixture) -> anyhow::Result<()>) {
    run(async move {
        let _turn = turns::shared().await?;
        let (server, mut fixture) = (S3Server::start().await?, Fixture::of(SECOND)?);
        fixture.environment.extend(server.environment());
        for file in fixture.files("cold")? {
            server.upload(&file, &file.strip_prefix(fixture.dir())?.to_string_lossy()).await?;
        }
        // The dataset must not be loaded from its source instead.
        fixture.remove("source")?;
        tokio::task::spawn_blocking(move || test(&mut fixture)).await?
    });
}

fn users_have_their_credentials_and_grants(fixture: &Fixture) -> anyhow::Result<()> {
    let path = |name: &str| fixture.dir().join(name).display().to_string();
    let (password, key) = (path("password"), path("api-key"));
    let query = |login: &[&str], sql| fixture.ancho(&[&["sql", "--format", "csv", "-c", sql], login].concat());
    // The file has the whole row that `CREATE API KEY` returned.
    fixture.write("api-key", std::fs::read_to_string(&key)?.split(',').next().context("no key")?)?;
    fixture.write("password", "the password of ann")?;
    for login in [&["--user", "ann", "--password-file", &password][..], &["--token-file", &key]] {
        ensure!(query(login, "SELECT count(*) AS n FROM shop.ranked, shop.totals")?.lines().eq(["n", "40"]));
        fails_with(query(login, "SELECT * FROM shop.orders"), "permission denied")?;
    }
    fixture.write("password", "the password of bob")?;
    let bob = ["--user", "bob", "--password-file", &password];
    ensure!(query(&bob, "SELECT count(*) AS n FROM shop.orders")?.lines().eq(["n", "3"]));
    fails_with(query(&bob, "DELETE FROM shop.orders"), "permission denied")
}

#[test]
fn rows_users_and_constraints_are_kept_before_and_after_finalizing() {
    with_fixture(|fixture| {
        fixture.ancho(&["up", "--secure"])?;
        fixture.replay("rows.txt")?;
        fixture.replay("shop_rows.txt")?;
        fixture.finalize()?;
        users_have_their_credentials_and_grants(fixture)?;
        fails_with(fixture.sql("UPDATE shop.orders SET amount = 0"), "SQLSTATE 23514")?;
        fails_with(
            fixture.sql("UPDATE shop.orders SET code = '00000000-0000-4000-8000-000000000001'"),
            "SQLSTATE 23505",
        )?;
        let definition = fixture.sql("SHOW CREATE TABLE shop.orders")?;
        ensure!(definition.contains("One row for each order") && definition.contains("by_kind"), "{definition}");
        fixture.replay("shop_changes.txt")
    });
}

#[test]
fn a_stored_table_spreads_after_the_raise() {
    with_fixture(|fixture| {
        fixture.ancho(&["up", "--spread-rows", "1000"])?;
        fixture.wait_for("SELECT partitions FROM system.tables WHERE table_name = 'indexed'", &["16"])?;
        fixture.replay_of(FIRST, "rows.txt")
    });
}

mod full {
    use std::time::{Duration, Instant};

    use serde_json::Value;

    use super::*;

    #[test]
    fn every_row_is_read_without_the_store() {
        with_fixture(|fixture| {
            // Otherwise a partition that cannot be opened would be restored, unnoticed.
            fixture.remove("store")?;
            fixture.up()?;
            fixture.replay("rows.txt")?;
            fixture.replay("shop_rows.txt")?;
            fixture.ancho(&["partition", "verify"]).map(drop)
        });
    }

    #[test]
    fn every_row_is_kept_through_a_troubled_raise() {
        with_fixture(|fixture| {
            crate::released::raise::by_a_troubled_raise(fixture)?;
            fixture.replay("rows.txt")?;
            fixture.replay("shop_rows.txt")
        });
    }

    #[test]
    fn a_moved_store_is_restored_without_its_cold_tier() {
        with_fixture(|fixture| {
            for node in ["scheduler-1", "executor-1", "executor-2"] {
                fixture.remove(node)?;
            }
            let (store, moved) = (fixture.dir().join("store"), fixture.dir().join("moved"));
            std::fs::rename(&store, &moved)?;
            fixture.up()?;
            let from = format!("file://{}", moved.display());
            fails_with(fixture.ancho(&["cluster", "restore", "--from", &from]), "shop.readings has no cold tier")?;
            fixture.replay("rows.txt")?;
            ensure!(fixture.sql("SELECT count(*) AS n FROM shop.readings, shop.orders")?.lines().eq(["n", "5940"]));
            fixture.replay("changes.txt")?;
            ensure!(fixture.sql("SHOW GRANTS FOR public")?.contains("READ FILES") && !store.exists());
            Ok(())
        });
    }

    #[test]
    fn after_the_raise_the_store_has_every_table() {
        with_fixture(|fixture| {
            fixture.up()?;
            let deadline = Instant::now() + Duration::from_secs(60);
            loop {
                let status: Value = serde_json::from_str(&fixture.ancho(&["cluster", "status", "--json"])?)?;
                let tables = status["tables"].as_array().context("no tables")?;
                if tables.iter().all(|table| table["protection"]["restores"] == "all") {
                    break;
                }
                ensure!(Instant::now() < deadline, "{status}");
                std::thread::sleep(Duration::from_millis(200));
            }
            fixture.ancho(&["down", "--kill"])?;
            fixture.lose_all_nodes_and_restore()?;
            fixture.replay("rows.txt")?;
            fixture.replay("shop_rows.txt")?;
            fixture.replay("shop_changes.txt")
        });
    }

    #[test]
    fn the_store_alone_gives_back_what_the_release_protected() {
        with_fixture(|fixture| {
            fails_with(fixture.lose_all_nodes_and_restore(), "missing")?;
            fixture.replay("rows.txt")?;
            ensure!(fixture.sql("SELECT count(*) AS n FROM shop.readings, shop.orders")?.lines().eq(["n", "5940"]));
            fixture.replay("changes.txt")
        });
    }
}

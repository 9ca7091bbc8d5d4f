//! The cluster that ca846580 stored. It was written in January 2026, so on today's clock all its history has expired.
use std::{fs, process::Command};

use ancho_cli::local::ClusterFile;
use anyhow::{Context, ensure};

use super::{
    fixture::{FIRST, Fixture, THIRD, fails_with, output, stored_by},
    with_copy,
};

fn unpack() -> anyhow::Result<Fixture> {
    let mut fixture = Fixture::of(THIRD)?;
    // As when it was written. By the default, the tables with automatic layouts are small enough for one partition.
    fixture.environment.push(("ANCHO_SPREAD_ROWS", "2000".to_owned()));
    fixture.environment.push(("ANCHO_LOCAL_FILES", "/proc/self/cwd/exports".to_owned()));
    // The datasets must not be loaded from their sources instead.
    fixture.remove("source")?;
    fs::remove_file(fixture.dir().join("goods.csv"))?;
    Ok(fixture)
}

fn with_fixture(test: fn(&mut Fixture) -> anyhow::Result<()>) {
    with_copy(unpack, test);
}

fn cluster_file(fixture: &Fixture) -> anyhow::Result<ClusterFile> {
    ClusterFile::read(fixture.dir())?.context("no cluster.json")
}

fn relayouts_end(fixture: &Fixture) -> anyhow::Result<()> {
    let relayouts = "SELECT table_name, phase FROM system.relayouts WHERE NOT automatic ORDER BY 1";
    fixture
        .wait_for(relayouts, &["app.ledger,done", "app.moving,done", "app.replaced,cancelled", "app.returned,done"])?;
    fixture.wait_for("SELECT count(*) FROM system.partitions WHERE table_name = 'app.moving'", &["2"])
}

/// Only the dropped table that was kept on a disk is lost. Views without a journal are computed again.
fn restore_from_the_store(fixture: &Fixture) -> anyhow::Result<()> {
    fails_with(fixture.lose_all_nodes_and_restore(), "restored without 1 partition")?;
    fixture.wait_for("SELECT total, n, v FROM app.live, pushed_count, pushed_copy", &["2,1,updated"])
}

fn constraints_keep_their_dialect(fixture: &Fixture) -> anyhow::Result<()> {
    for (sql, state) in [
        ("INSERT INTO app.plain (k, n) VALUES (3, 9.6)", "23514"),
        ("INSERT INTO app.strict (k, n) VALUES (3, 8.6)", "23514"),
        ("INSERT INTO app.strict (k, code) VALUES (3, 'abcd')", "22001"),
        ("UPDATE app.laps SET code = 'a' WHERE k = 2", "23505"),
    ] {
        fails_with(fixture.sql(sql), &format!("SQLSTATE {state}")).context(sql)?;
    }
    Ok(())
}

/// Only the stored position tells that the first event has been applied already.
fn pushed_events_are_applied_once(fixture: &Fixture) -> anyhow::Result<()> {
    let url = format!("http://{}/v1/datasets/pushed/cdc", cluster_file(fixture)?.schedulers[0].http);
    let push = |event: &str| output(Command::new("curl").args(["-fsS", "--noproxy", "*", "--json", event, &url]));
    let events = fs::read_to_string(stored_by(THIRD, "pushed.jsonl"))?;
    let first = events.lines().next().context("no event")?;
    push(first)?;
    push(&first.replace(r#""id": 1"#, r#""id": 2"#).replace("1000", "3000"))?;
    fixture.wait_for("SELECT id, v, n FROM pushed_copy, pushed_count ORDER BY id", &["1,updated,2", "2,created,2"])
}

#[test]
fn rows_definitions_and_positions_are_kept_and_take_writes() {
    with_fixture(|fixture| {
        fixture.up()?;
        relayouts_end(fixture)?;
        fixture.replay("app_rows.txt")?;
        fixture.finalize()?;
        fixture.replay_of(FIRST, "rows.txt")?;
        constraints_keep_their_dialect(fixture)?;
        pushed_events_are_applied_once(fixture)?;
        fixture.replay("app_changes.txt")
    });
}

mod undo {
    use super::*;

    #[test]
    fn former_versions_and_dropped_tables_come_back() {
        with_fixture(|fixture| {
            fixture.set_clocks_back()?;
            fixture.up()?;
            fixture.finalize()?;
            fixture.replay("app_undo.txt")?;
            fixture.sql("UNDROP TABLE app.gone_locally")?;
            fixture.wait_for("SELECT v FROM app.gone_locally", &["on disk"])
        });
    }

    mod full {
        use super::*;

        #[test]
        fn they_come_back_from_the_store_alone() {
            with_fixture(|fixture| {
                fixture.set_clocks_back()?;
                restore_from_the_store(fixture)?;
                fixture.replay("app_undo.txt")
            });
        }
    }
}

mod full {
    use ancho_integration::postgres::Postgres;
    use tokio::runtime::Handle;

    use super::*;

    #[test]
    fn every_row_is_read_without_the_store() {
        with_fixture(|fixture| {
            // Otherwise a partition that cannot be opened would be restored, unnoticed.
            fixture.remove("store")?;
            fixture.up()?;
            fixture.replay_of(FIRST, "rows.txt")?;
            fixture.replay("app_rows.txt")?;
            fixture.ancho(&["partition", "verify"]).map(drop)
        });
    }

    #[test]
    fn every_row_is_kept_through_a_troubled_raise() {
        with_fixture(|fixture| {
            crate::released::raise::by_a_troubled_raise(fixture)?;
            fixture.replay_of(FIRST, "rows.txt")?;
            fixture.replay("app_rows.txt")
        });
    }

    #[test]
    fn the_store_alone_gives_back_every_row() {
        with_fixture(|fixture| {
            restore_from_the_store(fixture)?;
            fixture.replay_of(FIRST, "rows.txt")?;
            fixture.replay("app_rows.txt")?;
            constraints_keep_their_dialect(fixture)?;
            fixture.replay_of(FIRST, "changes.txt")?;
            fixture.replay("app_changes.txt")
        });
    }

    #[test]
    fn users_keep_their_scram_verifiers_and_grants() {
        with_fixture(|fixture| {
            fixture.environment.push(("ANCHO_POSTGRES_SCRAM", "true".to_owned()));
            fixture.ancho(&["up", "--secure"])?;
            let described: serde_json::Value = serde_json::from_slice(&fs::read(fixture.dir().join("cluster.json"))?)?;
            let port = &described["postgres_ports"]["scheduler-1"];
            let login = format!("postgresql://sam:the%20password%20of%20sam@127.0.0.1:{port}/ancho?sslmode=require");
            let psql = ancho_benchmarks::postgres::programs()?.join("psql");
            let query = |sql: &str| output(Command::new(&psql).args(["-XAt", "-c", sql, &login]));
            ensure!(query("SELECT net FROM app.stale")?.trim() == "4");
            fails_with(query("SELECT * FROM app.items"), "permission denied")
        });
    }

    #[test]
    fn the_catalog_of_postgres_resumes_at_its_positions() {
        with_fixture(|fixture| {
            let runtime = Handle::current();
            let postgres = runtime.block_on(Postgres::restore_18(stored_by(THIRD, "postgres.tar.gz")))?;
            let address = format!("host=127.0.0.1 port={} user=postgres dbname=postgres", postgres.port());
            fixture.environment.push(("FIXTURE_POSTGRES", format!("{address} sslmode=disable")));
            fixture.up()?;
            fixture.wait_for("SELECT tier FROM shop.customers ORDER BY id", &["while down", "gold"])?;
            fixture.finalize()?;
            let changes = "DELETE FROM shop.orders WHERE ctid = '(0,1)'; \
                           CREATE TABLE shop.returns (id int PRIMARY KEY); INSERT INTO shop.returns VALUES (7)";
            runtime.block_on(postgres.execute(changes))?;
            fixture.wait_for("SELECT item, id FROM shop.orders, shop.returns ORDER BY 1", &["desk,7", "lamp,7"])?;
            // A new copy would have a higher ID than the table that the release created last.
            let kept = "SELECT t.table_name FROM system.tables t, system.tables last WHERE last.table_name = 'rekeyed' \
                        AND t.table_schema = 'shop' AND t.table_id < last.table_id ORDER BY 1";
            fixture.wait_for(kept, &["customers", "orders"])?;
            let slots = runtime.block_on(postgres.rows("SELECT slot_name FROM pg_replication_slots"))?;
            ensure!(slots.len() == 1, "{slots:?}");
            fixture.down()
        });
    }
}

//! The cluster that 7639f35e stored. It was written in January 2026, so on today's clock all its history has expired.
use anyhow::Context;

use super::{all_three_go_on, unpack, with_topic};
use crate::released::{
    fixture::{FIRST, FOURTH_WHOLE, Fixture, fails_with},
    with_copy,
};

fn with_fixture(test: fn(&mut Fixture) -> anyhow::Result<()>) {
    let without_sources = || -> anyhow::Result<Fixture> {
        let fixture = unpack(FOURTH_WHOLE)?;
        // The datasets must not be loaded from their sources instead.
        fixture.remove("source")?;
        fixture.remove("files")?;
        Ok(fixture)
    };
    with_copy(without_sources, test);
}

/// The stored member of a compute group is down, and would hold the version back.
fn finalize(fixture: &Fixture) -> anyhow::Result<()> {
    let member = fixture.sql("SELECT executor_id FROM system.executors WHERE compute_group = 'bi'")?;
    fixture.ancho(&["cluster", "remove", member.lines().nth(1).context("the group has no member")?])?;
    fixture.finalize()
}

fn rows_are_kept(fixture: &Fixture) -> anyhow::Result<()> {
    fixture.replay("app_rows.txt")?;
    fixture.replay("forms_rows.txt")
}

fn writes_follow_the_stored_definitions(fixture: &Fixture) -> anyhow::Result<()> {
    for (sql, state) in [
        ("SET ROLE eve; SELECT secret FROM app.tickets", "42501"),
        ("INSERT INTO app.tickets (urgency) VALUES ('none')", "22"),
        ("INSERT INTO app.patrons VALUES (3, 'ADA@example.com', 'new', false)", "23505"),
        ("INSERT INTO app.patrons VALUES (3, 'new', 'ada', false)", "23505"),
        ("INSERT INTO forms.inputs (k, d) VALUES (9, DATE '1975-01-01')", "23514"),
        // Each would pass if its expression rounded, or raised to a power.
        ("INSERT INTO forms.inputs (k, x) VALUES (9, 9.6)", "23514"),
        ("INSERT INTO forms.inputs (k, x) VALUES (9, 2.1)", "23505"),
        ("INSERT INTO forms.inputs (k, a, b) VALUES (9, 2, 2)", "23514"),
    ] {
        fails_with(fixture.sql(sql), &format!("SQLSTATE {state}")).context(sql)?;
    }
    fixture.replay("app_changes.txt")?;
    fixture.replay("forms_changes.txt")
}

/// To be called after the writes, which have made more orphans.
fn foreign_keys_wait_for_their_owner(fixture: &Fixture) -> anyhow::Result<()> {
    const ENFORCE: &str = "ALTER TABLE app.lines ALTER CONSTRAINT of_order ENFORCED";
    let listed = "SELECT table_name FROM information_schema.table_constraints WHERE constraint_type = 'FOREIGN KEY' \
                  AND enforced = 'NO' AND table_name IN ('lines', 'refunds') ORDER BY 1";
    fixture.wait_for(listed, &["lines", "refunds"])?;
    fails_with(fixture.sql(ENFORCE), "SQLSTATE 23503")?;
    fixture.sql(&format!("DELETE FROM app.lines WHERE order_id NOT IN (SELECT id FROM app.orders); {ENFORCE}"))?;
    fixture.wait_for(listed, &["refunds"])?;
    fixture.wait_for("SELECT id FROM app.lines", &["2"])?;
    fixture.sql("DELETE FROM app.orders WHERE id = 2")?;
    fixture.wait_for("SELECT count(*) FROM app.lines", &["0"])
}

fn a_dataset_that_was_written_to_waits_for_its_owner(fixture: &Fixture) -> anyhow::Result<()> {
    const IDS: &str = "SELECT id FROM stock ORDER BY id";
    fixture.write("files/stock.csv", "id,item\n1,desk\n")?;
    fails_with(fixture.sql("DELETE FROM stock"), "write_mode: acceleration")?;
    fails_with(fixture.ancho(&["refresh", "stock"]), "was written to")?;
    fixture.wait_for(IDS, &["2", "3"])?;
    let spec =
        "datasets: [{name: stock, from: 'file:///proc/self/cwd/files/stock.csv', acceleration: {mode: file_create}}]";
    fixture.write("stock.yaml", spec)?;
    fixture.ancho(&["apply", "-f", &fixture.dir().join("stock.yaml").to_string_lossy()])?;
    fixture.wait_for(IDS, &["1"])
}

#[test]
fn rows_and_definitions_are_kept_and_take_writes() {
    with_fixture(|fixture| {
        fixture.up()?;
        rows_are_kept(fixture)?;
        super::stored_sql::only_the_same_values_are_stored(fixture)?;
        finalize(fixture)?;
        rows_are_kept(fixture)?;
        super::stored_sql::printed_definitions_give_the_same_rows(fixture)?;
        super::stored_sql::new_definitions_have_the_new_values(fixture)?;
        writes_follow_the_stored_definitions(fixture)?;
        foreign_keys_wait_for_their_owner(fixture)?;
        a_dataset_that_was_written_to_waits_for_its_owner(fixture)
    });
}

mod full {
    use std::fs;

    use super::*;

    #[test]
    fn every_row_is_read_without_the_store() {
        with_fixture(|fixture| {
            // Otherwise a partition that cannot be opened would be restored, unnoticed.
            fixture.remove("store")?;
            fixture.up()?;
            fixture.replay_of(FIRST, "rows.txt")?;
            rows_are_kept(fixture)?;
            fixture.ancho(&["partition", "verify"]).map(drop)
        });
    }

    #[test]
    fn history_comes_back_and_writes_need_no_finalizing() {
        with_fixture(|fixture| {
            fixture.set_clocks_back()?;
            fixture.up()?;
            fixture.replay("app_undo.txt")?;
            writes_follow_the_stored_definitions(fixture)
        });
    }

    #[test]
    fn the_store_alone_gives_back_every_row_and_its_history() {
        with_fixture(|fixture| {
            fixture.set_clocks_back()?;
            fixture.lose_all_nodes_and_restore()?;
            fixture.replay_of(FIRST, "rows.txt")?;
            rows_are_kept(fixture)?;
            fixture.replay("app_undo.txt")?;
            fixture.replay_of(FIRST, "changes.txt")?;
            writes_follow_the_stored_definitions(fixture)
        });
    }

    #[test]
    fn its_sources_are_read_with_their_stored_options() {
        with_topic(FOURTH_WHOLE, |fixture, spec| {
            for file in fixture.files("files")? {
                fs::write(&file, fs::read_to_string(&file)?.replace("12", "13").replace("wind", "snow"))?;
            }
            fixture.up()?;
            finalize(fixture)?;
            for dataset in ["readings", "stations"] {
                fixture.ancho(&["refresh", dataset])?;
            }
            fixture.wait_for("SELECT count(*), sum(mm) FROM readings", &["3,13"])?;
            fixture.wait_for("SELECT doc->'tags'->>'kind' FROM stations ORDER BY 1", &["rain", "snow"])?;
            all_three_go_on(fixture, spec)
        });
    }
}

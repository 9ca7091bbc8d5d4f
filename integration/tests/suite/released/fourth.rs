//! A stored cluster of version 4, with a topic's table, a view in buckets of its hash, and the sketches of JSON paths.
mod stored_sql;
mod whole;

use ancho_integration::{kafka::Kafka, run, turns};
use anyhow::{Context, ensure};

use super::fixture::{FOURTH, Fixture};
use crate::refresh::kafka::{numbered, spec};

fn the_view_follows_its_table(fixture: &Fixture) -> anyhow::Result<()> {
    let layout = "SELECT partition_by, partitions FROM system.tables WHERE table_name = 'v'";
    fixture.wait_for(layout, &["auto_hash(16),16"])?;
    let totals = "SELECT count(*), sum(k * n) FROM v";
    fixture.wait_for(totals, &["1500,5071500"])?;
    // After an upgrade, the first refresh is a full one.
    for _ in 0..2 {
        fixture.sql("UPDATE t SET n = n + 1 WHERE k = 100; REFRESH MATERIALIZED VIEW v")?;
    }
    let mode = "SELECT mode FROM system.refreshes WHERE table_name = 'v' ORDER BY end_time DESC LIMIT 1";
    fixture.wait_for(mode, &["incremental"])?;
    fixture.wait_for(totals, &["1500,5071700"])
}

fn paths_have_their_distinct_counts(fixture: &Fixture) -> anyhow::Result<()> {
    let count = "SELECT count(*) FROM documents WHERE doc->>'kind' = 'k1'";
    fixture.wait_for(count, &["5715"])?;
    // The join has 16 million rows. Without the sketch of the path, the estimate is a seventh of that.
    let plan = fixture.sql("EXPLAIN SELECT a.id FROM documents a JOIN documents b ON a.doc->>'n' = b.doc->>'n'")?;
    let digits =
        plan.split_once("estimated_rows=").and_then(|(_, rest)| rest.split(|c: char| !c.is_ascii_digit()).next());
    let estimate: u64 = digits.with_context(|| plan.clone())?.parse()?;
    ensure!((15_000_000..17_000_000).contains(&estimate), "{plan}");
    Ok(())
}

/// The table began after the messages 0 to 5, so reading the topic again must leave them out.
fn the_topic_is_read_again_from_its_first_position(fixture: &Fixture, spec: &str) -> anyhow::Result<()> {
    fixture.wait_for("SELECT n FROM late", &["6"])?;
    fixture.write("spec.yaml", spec)?;
    fixture.ancho(&["apply", "-f", &fixture.dir().join("spec.yaml").display().to_string()])?;
    fixture.wait_for("SELECT n FROM late ORDER BY n", &["6", "7"])?;
    fixture.sql("INSERT OVERWRITE late SELECT * FROM late WHERE n = 7")?;
    fixture.wait_for("SELECT n FROM late ORDER BY n", &["6", "7"])
}

/// Runs a test on a copy of an archive, with the spec of a topic that has two more messages.
fn with_topic(archive: &'static str, test: fn(&mut Fixture, &str) -> anyhow::Result<()>) {
    run(async move {
        let _turn = turns::shared().await?;
        let mut kafka = Kafka::start(None).await?;
        kafka.omit_topic_ids().await?;
        kafka.create("late", 2).await?;
        kafka.produce(&numbered("late", 0..8)).await?;
        let spec = spec(&kafka, "late", "", "");
        tokio::task::spawn_blocking(move || test(&mut unpack(archive)?, &spec)).await?
    });
}

fn unpack(archive: &'static str) -> anyhow::Result<Fixture> {
    let mut fixture = Fixture::of(archive)?;
    // As when it was written. By the default, the view is small enough for one partition.
    fixture.environment.push(("ANCHO_SPREAD_ROWS", "1000".to_owned()));
    Ok(fixture)
}

fn all_three_go_on(fixture: &Fixture, spec: &str) -> anyhow::Result<()> {
    the_view_follows_its_table(fixture)?;
    paths_have_their_distinct_counts(fixture)?;
    the_topic_is_read_again_from_its_first_position(fixture, spec)
}

#[test]
fn its_view_its_paths_and_its_topic_go_on() {
    with_topic(FOURTH, |fixture, spec| {
        fixture.up()?;
        all_three_go_on(fixture, spec)
    });
}

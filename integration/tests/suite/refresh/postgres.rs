//! Datasets from a real PostgreSQL server, by full and append refreshes.
pub(super) mod full;
mod seeded;
mod types;

use ancho_integration::{client::first_column, cluster::in_process::ClusterBuilder, postgres::Postgres, run, turns};
use anyhow::ensure;
use arrow::{
    array::RecordBatch,
    util::display::{ArrayFormatter, FormatOptions},
};

/// The values of a column as text.
pub(super) fn texts(batches: &[RecordBatch], column: usize) -> anyhow::Result<Vec<String>> {
    let (options, mut texts) = (FormatOptions::default().with_null("NULL"), Vec::new());
    for batch in batches {
        let values = ArrayFormatter::try_new(batch.column(column).as_ref(), &options)?;
        texts.extend((0..batch.num_rows()).map(|row| values.value(row).to_string()));
    }
    Ok(texts)
}

#[test]
fn every_type_is_stored_exactly_and_an_append_asks_only_for_new_rows() {
    run(async {
        let _turn = turns::shared().await?;
        let (postgres, cluster) = tokio::try_join!(Postgres::start(), ClusterBuilder::default().executors(2).start())?;
        let (client, params) = (cluster.client()?, postgres.params());
        let spec = |name: &str, more: &str| {
            format!("datasets: [{{name: {name}, from: 'postgres:{name}', params: {params}, {more}}}]")
        };

        postgres.execute(&types::create_table()).await?;
        client.apply(&spec("typed", "acceleration: {enabled: true}")).await?;
        types::check(&client.query("SELECT * FROM typed ORDER BY id").await?.batches)?;

        postgres.execute("ALTER SYSTEM SET log_statement = 'all'").await?;
        postgres.execute("SELECT pg_reload_conf()").await?;
        postgres
            .execute(
                "CREATE TABLE events (id int, at timestamptz);
                 INSERT INTO events VALUES (1, '2026-01-01 00:00+00'), (2, '2026-01-05 02:00+02')",
            )
            .await?;
        let events = spec("events", "time_column: at, acceleration: {refresh_mode: append}");
        client.apply(&events).await?;
        postgres
            .execute(
                "DELETE FROM events WHERE id = 1;
                 INSERT INTO events VALUES (3, '2026-01-05 00:00+00'), (4, '2026-01-06 00:00+00'), (5, '2026-01-02 00:00+00')",
            )
            .await?;
        client.apply(&events).await?;
        let ids = first_column(&client.query("SELECT id FROM events ORDER BY id").await?)?;
        ensure!(ids == ["1", "2", "3", "4"], "{ids:?}");
        let log = postgres.log();
        let bound = "\"at\" >= TIMESTAMPTZ '2026-01-05 00:00:00+00'";
        ensure!(log.lines().any(|line| line.contains("COPY (") && line.contains(bound)), "{log}");

        // Neither an append nor a query leaves a lock in the source.
        let lock = "BEGIN; SET LOCAL lock_timeout = '20s'; LOCK events; COMMIT";
        postgres.execute(lock).await?;
        client.apply(&spec("events", "acceleration: {enabled: false}").replace("name: events", "name: direct")).await?;
        client.query("SELECT * FROM direct EXCEPT ALL SELECT * FROM events").await?;
        postgres.execute(lock).await?;

        postgres.execute("CREATE TABLE places (id int, spot point)").await?;
        let refused = client.try_apply(&spec("places", "acceleration: {enabled: true}")).await?.remove(0);
        ensure!(
            refused.detail.as_ref().is_some_and(|why| why.contains("spot") && why.contains("point")),
            "{refused:?}"
        );
        cluster.stop().await
    });
}

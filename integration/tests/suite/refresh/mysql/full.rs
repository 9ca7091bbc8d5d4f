//! MySQL datasets in a cluster: types, appends, retention and queries of the source.
mod connector;
mod types;

use std::time::Duration;

use ancho_integration::{
    Client, client::first_column, cluster::in_process::ClusterBuilder, mysql::Mysql, run, turns, wait_until,
};
use anyhow::{Context, ensure};

/// Server settings under which a careless client would get other values, or fewer rows.
const UNUSUAL_SETTINGS: &str = "SET GLOBAL time_zone = '+09:00', GLOBAL sql_select_limit = 1, \
    GLOBAL sql_mode = 'ANSI_QUOTES,NO_BACKSLASH_ESCAPES,PAD_CHAR_TO_FULL_LENGTH,EMPTY_STRING_IS_NULL'";

async fn check(client: &Client, sql: &str, expected: &[&str]) -> anyhow::Result<()> {
    let found = first_column(&client.query(sql).await.with_context(|| format!("run {sql}"))?)?;
    ensure!(found == expected, "{sql} gave {found:?}, not {expected:?}");
    Ok(())
}

fn spec(mysql: &Mysql, name: &str, table: &str, more: &str) -> String {
    format!("datasets: [{{name: {name}, from: 'mysql:{table}', params: {}, {more}}}]", mysql.params())
}

fn check_received(mysql: &Mysql, part: &str) -> anyhow::Result<()> {
    let log = mysql.statements();
    ensure!(log.lines().any(|line| line.contains("Execute") && line.contains(part)), "{part} is not in {log}");
    Ok(())
}

#[test]
fn datasets_are_loaded_appended_and_queried_at_the_source() {
    run(async {
        let _turn = turns::shared().await?;
        let (mut mysql, cluster) = tokio::try_join!(Mysql::start(), ClusterBuilder::default().executors(2).start())?;
        let client = cluster.client()?;
        mysql.execute(UNUSUAL_SETTINGS).await?;

        mysql.execute(&types::create_table()).await?;
        client.apply(&spec(&mysql, "typed", "typed", "acceleration: {enabled: true}")).await?;
        types::check(&client.query("SELECT * FROM typed ORDER BY id").await?.batches)?;

        mysql.execute("CREATE TABLE places (id int, spot point)").await?;
        let places = spec(&mysql, "places", "places", "acceleration: {enabled: true}");
        let refused = client.try_apply(&places).await?.remove(0);
        let why = refused.detail.clone().unwrap_or_default();
        ensure!(why.contains("spot") && why.contains("point"), "{refused:?}");

        appends_follow_soft_deletes(&client, &mysql).await?;

        let followed =
            client.try_apply(&spec(&mysql, "followed", "events", "acceleration: {refresh_mode: changes}")).await?;
        ensure!(
            followed[0].detail.as_ref().is_some_and(|why| why.contains("MariaDB") && why.contains("debezium:")),
            "{followed:?}"
        );

        let direct = spec(&mysql, "direct", "test.events", "acceleration: {enabled: false}");
        let reply = String::from_utf8(client.action("ancho.apply", direct).await?.to_vec())?;
        ensure!(reply.contains("`status`") && reply.contains("the source ignores case"), "{reply}");
        check(&client, "SELECT count(*) FROM direct", &["4"]).await?;
        check(&client, "SELECT id FROM direct WHERE status = 'Archived'", &["4"]).await?;
        check_received(&mysql, "`status` = 'Archived'")?;
        check(&client, "SELECT id FROM direct WHERE id > 3 LIMIT 2", &["4"]).await?;
        check_received(&mysql, "WHERE `id` > 3 LIMIT 2")?;

        let partial = "acceleration: {on_zero_results: use_source, refresh_sql: 'SELECT * FROM part WHERE id < 3', \
                       retention_sql: \"DELETE FROM part WHERE status = 'archived'\"}";
        client.apply(&spec(&mysql, "part", "events", partial)).await?;
        check(&client, "SELECT id FROM part", &["1"]).await?;
        check(&client, "SELECT id FROM part WHERE id > 1 ORDER BY id", &["3", "4"]).await?;

        mysql.kill();
        let failure = client.query("SELECT count(*) FROM direct").await.err().context("the source is down")?;
        ensure!(failure.error.sqlstate() == "08001", "{failure:?}");
        check(&client, "SELECT id FROM part", &["1"]).await?;
        cluster.stop().await
    });
}

async fn appends_follow_soft_deletes(client: &Client, mysql: &Mysql) -> anyhow::Result<()> {
    mysql
        .execute(
            "CREATE TABLE events (id int PRIMARY KEY, status varchar(9), updated_at timestamp NULL);
             INSERT INTO events VALUES (1, 'new', '2026-01-01 00:00'), (2, 'new', '2026-01-05 00:00')",
        )
        .await?;
    let settings = "time_column: updated_at, acceleration: {refresh_mode: append, refresh_append_overlap: 10m, \
                    primary_key: id, retention_check_enabled: true, retention_check_interval: 1s, \
                    retention_sql: \"DELETE FROM events WHERE status = 'archived'\"}";
    let events = spec(mysql, "events", "events", settings);
    client.apply(&events).await?;
    check(client, "SELECT id FROM events ORDER BY id", &["1", "2"]).await?;
    // Row 3 is late, but within the overlap. Row 4 is archived only in the server's collation.
    mysql
        .execute(
            "UPDATE events SET status = 'archived', updated_at = '2026-01-06 00:00' WHERE id = 2;
             INSERT INTO events VALUES (3, 'new', '2026-01-04 23:55'), (4, 'Archived', '2026-01-06 00:00')",
        )
        .await?;
    client.apply(&events).await?;
    wait_until("the archived row is evicted", Duration::from_secs(60), || async move {
        check(client, "SELECT id FROM events ORDER BY id", &["1", "3", "4"]).await.map(Some)
    })
    .await?;
    check_received(mysql, "`updated_at` >= TIMESTAMP '2026-01-04 23:50:00'")
}

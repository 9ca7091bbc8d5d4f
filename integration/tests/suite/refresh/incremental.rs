//! Incremental refreshes of materialized views. The generator `views` compares many more with DuckDB.
//!
//! Besides statements, `incremental.sql` has these lines:
//!
//! * `-- !refresh` refreshes the views, which must then have the rows of their queries. Each refresh must be incremental,
//!   unless a list such as `name: words of the reason; …` follows.
//! * `-- !forget` drops the views.
//! * `-- !is NUMBER: QUERY` and `-- !fails WORDS: STATEMENT`
//! * `-- !hides WORDS: STATEMENT` uses the unknown column `missing`, and its error must not have the words.
use ancho_integration::{
    Client,
    client::{first_column, sorted_rows},
    cluster::in_process::ClusterBuilder,
    run, turns,
};
use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use super::loads::{becomes, is};

/// Refreshes a view, and returns its mode and reason.
async fn refresh(client: &Client, name: &str, query: &str) -> Result<String> {
    let count = client.update(&format!("REFRESH MATERIALIZED VIEW {name}")).await?;
    let stored = sorted_rows(&client.query(&format!("SELECT * FROM {name}")).await?)?;
    let computed = sorted_rows(&client.query(query).await?)?;
    ensure!(
        stored == computed && usize::try_from(count)? == stored.len(),
        "{name} has {count}: {stored:?}, not {computed:?}"
    );
    let how = format!(
        "SELECT concat_ws(': ', mode, reason) FROM system.refreshes WHERE table_name = '{name}' AND status = 'succeeded' \
         ORDER BY end_time DESC LIMIT 1"
    );
    first_column(&client.query(&how).await?)?.pop().context("no refresh is listed")
}

async fn run_line<'a>(client: &Client, views: &mut Vec<(&'a str, &'a str)>, line: &'a str) -> Result<()> {
    let Some(directive) = line.strip_prefix("-- !") else {
        client.update(line).await?;
        if let Some((head, query)) = line.split_once("MATERIALIZED VIEW ").and_then(|(_, rest)| rest.split_once(" AS "))
        {
            let name = head.split(' ').next().unwrap_or(head);
            views.retain(|(known, _)| *known != name);
            views.push((name, query));
        }
        return Ok(());
    };
    let (word, rest) = directive.split_once(' ').unwrap_or((directive, ""));
    match (word, rest.split_once(": ")) {
        ("refresh", _) => {
            for (name, query) in views.iter() {
                let reason = rest.split("; ").find_map(|entry| entry.strip_prefix(name)?.strip_prefix(": "));
                let how = refresh(client, name, query).await?;
                let is_expected =
                    reason.map_or(how == "incremental", |words| how.starts_with("full") && how.contains(words));
                ensure!(is_expected, "{name}: {how}");
            }
        }
        ("forget", _) => {
            while let Some((name, _)) = views.pop() {
                client.update(&format!("DROP MATERIALIZED VIEW {name}")).await?;
            }
        }
        ("is", Some((number, query))) => is(client, query, number.parse()?).await?,
        ("fails", Some((words, sql))) => {
            let outcome = match sql.starts_with("SELECT") {
                true => client.query(sql).await.map(drop),
                false => client.update(sql).await.map(drop),
            };
            ensure!(format!("{outcome:?}").contains(words), "{outcome:?}");
        }
        ("hides", Some((words, sql))) => {
            let error = format!("{:?}", client.update(sql).await);
            ensure!(error.contains("missing does not exist") && !error.contains(words), "{error}");
        }
        _ => bail!("an unknown line"),
    }
    Ok(())
}

async fn views_of_a_spec_follow_each_other(client: &Client) -> Result<()> {
    client.update("CREATE TABLE clicks AS SELECT value % 3 AS page FROM range(9)").await?;
    let spec = "views:
  - {name: by_page, sql: 'SELECT page, count(*) AS n FROM clicks GROUP BY page', acceleration: {refresh_method: incremental}}
  - {name: all_pages, sql: 'SELECT sum(n) AS n FROM by_page', acceleration: {}}";
    client.apply(spec).await?;
    client.update("INSERT INTO clicks VALUES (1), (7)").await?;
    becomes(client, "SELECT n FROM all_pages", 11).await?;
    let incremental = "SELECT count(DISTINCT table_name) FROM system.refreshes \
                       WHERE table_name IN ('by_page', 'all_pages') AND mode = 'incremental'";
    becomes(client, incremental, 2).await?;
    client.update("CREATE MATERIALIZED VIEW one_page AS SELECT page FROM clicks LIMIT 1").await?;
    let listed: Vec<Value> = serde_json::from_slice(&client.action("ancho.datasets", "").await?)?;
    for (name, is_incremental) in [("by_page", true), ("one_page", false)] {
        let view = listed.iter().find(|dataset| dataset["name"] == name).context(name)?;
        assert_eq!(view["incremental"], is_incremental, "{view}");
    }
    // The same columns from other states.
    client.apply(&spec.replace("count(*)", "sum(page)")).await?;
    client.update("INSERT INTO clicks VALUES (7)").await?;
    becomes(client, "SELECT n FROM all_pages", 24).await
}

async fn expired_rows_leave_a_view(client: &Client) -> Result<()> {
    client
        .update("CREATE TABLE pings AS SELECT 1 AS k, now() + INTERVAL '1 day' AS at UNION ALL SELECT 2, NULL")
        .await?;
    client
        .apply(
            "datasets: [{name: fresh, from: 'localpod:pings', time_column: at, acceleration: {retention_period: 1h}}]",
        )
        .await?;
    let query = "SELECT k, count(*) AS n FROM fresh GROUP BY k";
    client.update("INSERT INTO pings VALUES (3, now() - INTERVAL '3597 seconds')").await?;
    client.action("ancho.refresh", r#"{"table": "fresh"}"#).await?;
    client.update(&format!("CREATE MATERIALIZED VIEW fresh_keys AS {query}")).await?;
    becomes(client, "SELECT count(*) FROM fresh", 2).await?;
    assert_eq!(refresh(client, "fresh_keys", query).await?, "incremental");
    client.update("INSERT INTO pings VALUES (1, now()), (4, now() - INTERVAL '2 hours')").await?;
    becomes(client, "SELECT count(*) FROM fresh", 3).await?;
    assert_eq!(refresh(client, "fresh_keys", query).await?, "incremental");
    Ok(())
}

/// The lines of the script, without comments.
fn script() -> impl Iterator<Item = &'static str> {
    let is_comment = |line: &str| line.is_empty() || (line.starts_with("--") && !line.starts_with("-- !"));
    include_str!("incremental.sql").lines().filter(move |line| !is_comment(line))
}

async fn run_lines(client: &Client, lines: Vec<&str>) -> Result<()> {
    let mut views = Vec::new();
    for line in lines {
        run_line(client, &mut views, line).await.with_context(|| line.to_owned())?;
    }
    Ok(())
}

#[test]
fn a_join_an_aggregate_and_a_window_follow_their_tables() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().start().await?;
        let is_wanted = |line: &&str| match line.strip_prefix("CREATE MATERIALIZED VIEW ") {
            Some(rest) => ["joined ", "totals ", "latest "].iter().any(|name| rest.starts_with(name)),
            None => true,
        };
        let lines = script().take_while(|line| *line != "-- !forget").filter(is_wanted).collect();
        run_lines(&cluster.client()?, lines).await?;
        cluster.stop().await
    });
}

mod full {
    use super::*;

    #[test]
    fn every_kind_of_view_follows_its_tables_or_says_why_it_is_full() {
        run(async {
            let _turn = turns::shared().await?;
            let cluster = ClusterBuilder::default().start().await?;
            let (client, lines) = (cluster.client()?, script().collect());
            run_lines(&client, lines).await?;
            views_of_a_spec_follow_each_other(&client).await?;
            expired_rows_leave_a_view(&client).await?;
            cluster.stop().await
        });
    }
}

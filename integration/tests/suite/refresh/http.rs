//! Files at URLs, APIs and `refresh_mode: caching`, against a local server.
mod full;
pub(super) mod server;

use ancho_integration::{Client, client::first_column, cluster::in_process::ClusterBuilder, run, turns};
use anyhow::{Context, ensure};

use self::server::{Reply, Server, plain};

fn dataset(name: &str, from: &str, more: &str) -> String {
    format!("datasets: [{{name: {name}, from: '{from}', {more}}}]")
}

async fn check(client: &Client, sql: &str, expected: &[&str]) -> anyhow::Result<()> {
    let found = first_column(&client.query(sql).await.with_context(|| format!("run {sql}"))?)?;
    ensure!(found == expected, "{sql} gave {found:?}, not {expected:?}");
    Ok(())
}

async fn check_fails(client: &Client, sql: &str, reason: &str) -> anyhow::Result<()> {
    let failure = client.query(sql).await.err();
    ensure!(failure.as_ref().is_some_and(|failure| failure.error.message.contains(reason)), "{sql}: {failure:?}");
    Ok(())
}

async fn refresh(client: &Client, name: &str) -> anyhow::Result<()> {
    client.action("ancho.refresh", format!(r#"{{"table": "{name}"}}"#)).await?;
    Ok(())
}

#[test]
fn files_are_loaded_and_responses_are_cached() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, server) = (ClusterBuilder::default().executors(2).start().await?, Server::start().await?);
        let client = cluster.client()?;

        server.set("/a.csv", &[plain("1;1234\n2;NA\n")]);
        let options = "params: {csv_has_header: false, csv_delimiter: ';', csv_null: NA, max_retries: 0}, \
                       columns: [{name: column_2, type: VARCHAR}], acceleration: {refresh_retry_enabled: false}";
        client.apply(&dataset("file", &format!("{}/a.csv", server.url), options)).await?;
        check(&client, "SELECT arrow_typeof(column_2) FROM file WHERE column_2 IS NOT NULL", &["Utf8View"]).await?;
        ensure!(server.requests("/a.csv").len() == 1);
        server.set("/a.csv", &[Reply::Status(503), plain("7;x\n")]);
        ensure!(refresh(&client, "file").await.is_err());
        check(&client, "SELECT sum(column_1) FROM file", &["3"]).await?;
        refresh(&client, "file").await?;
        check(&client, "SELECT sum(column_1) FROM file", &["7"]).await?;

        server.set("/v1/shows/1", &[plain(r#"[{"a": 1}, {"a": 2}]"#), plain("[3]")]);
        server.set("/v1/shows/2", &[Reply::Status(500), plain("[]")]);
        let options = "params: {allowed_request_paths: '/shows/*', max_retries: 0}, \
                       acceleration: {refresh_mode: caching, params: {caching_ttl: 1h}}";
        client.apply(&dataset("api", &format!("{}/v1", server.url), options)).await?;
        let both = "SELECT content FROM api WHERE request_path IN ('/shows/1', '/shows/2') ORDER BY content";
        check_fails(&client, both, "500 Internal Server Error").await?;
        for _ in 0..2 {
            check(&client, both, &[r#"{"a": 1}"#, r#"{"a": 2}"#]).await?;
        }
        check(&client, "SELECT count(*) FROM api, file WHERE request_path = '/shows/1'", &["2"]).await?;
        ensure!((server.requests("/v1/shows/1").len(), server.requests("/v1/shows/2").len()) == (1, 2));
        refresh(&client, "api").await?;
        check(&client, both, &["3"]).await?;

        let sent = server.total();
        for (filter, reason) in [
            ("request_path = '/admin'", "allowed_request_paths"),
            ("request_path = '/shows/..'", "`..`"),
            ("request_path LIKE '/shows/%'", "by = or IN"),
            ("request_query = 'a=1'", "request_query_filters"),
        ] {
            check_fails(&client, &format!("SELECT * FROM api WHERE {filter}"), reason).await?;
        }
        ensure!(server.total() == sent);
        only_whole_answers_are_loaded(&client, &server).await?;
        cluster.stop().await
    });
}

async fn only_whole_answers_are_loaded(client: &Client, server: &Server) -> anyhow::Result<()> {
    let (other, page) = (Server::start().await?, |content, next: &str| Reply::Page(content, next.to_owned()));
    server.set("/p/1", &[page("[1]", "2?page=2")]);
    server.set("/p/2", &[page("[2]", &format!("{}/3", other.url))]);
    other.set("/3", &[page("[3]", &format!("{}/p/4", server.url))]);
    server.set("/p/4", &[plain("[4]")]);
    let options = "params: {http_username: me, max_retries: 0, pagination_max_pages: 4}, acceleration: {refresh_retry_enabled: false}";
    let url = format!("{}/p/1", server.url);
    client.apply(&dataset("paged", &url, options)).await?;
    let pages = [server.requests("/p/2"), other.requests("/3"), server.requests("/p/4")];
    assert_eq!(pages.map(|requests| requests[0].contains_key("authorization")), [true, false, false]);
    for (last, cause) in
        [(Reply::Status(202), "202"), (page("[]", "1"), "leads back"), (page("[]", "5"), "more than 4 pages")]
    {
        server.set("/p/4", &[last]);
        let error = refresh(client, "paged").await.err().context(cause)?;
        ensure!(format!("{error:#}").contains(cause), "{error:#}");
    }
    check(client, "SELECT content FROM paged ORDER BY 1", &["1", "2", "3", "4"]).await?;

    client.apply(&dataset("chosen", &url, "params: {request_query_filters: enabled}")).await?;
    check(client, "SELECT content FROM chosen WHERE request_query = 'page=1'", &["1"]).await?;
    server.set("/p/4", &[plain("[4]")]);
    check(client, "SELECT count(*) FROM chosen", &["4"]).await?;
    for (file, content) in [("/p.csv", "n\n1\n"), ("/p.jsonl", "{\"n\": 1}\n")] {
        server.set(file, &[page(content, "2")]);
        let from = format!("{}{file}", server.url);
        let spec =
            |params: &str| dataset("part", &from, &format!("params: {{{params}}}, acceleration: {{enabled: true}}"));
        let refused = client.try_apply(&spec("")).await?.remove(0);
        ensure!(refused.detail.as_ref().is_some_and(|why| why.contains("next page")), "{refused:?}");
        client.apply(&spec("pagination: disabled")).await?;
        check(client, "SELECT n FROM part", &["1"]).await?;
    }
    client.apply(&dataset("one", &url, "params: {pagination: disabled}")).await?;
    check(client, "SELECT content FROM one", &["1"]).await
}

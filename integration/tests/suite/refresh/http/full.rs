//! Formats, large files, credentials, limits and the lifetimes of cached responses.
use std::{fmt::Write, fs, process::Command, sync::Arc, time::Duration};

use ancho_core::error::ErrorKind;
use ancho_integration::wait::wait_until;
use arrow::array::{ArrayRef, Int64Array, RecordBatch};
use bytes::Bytes;
use datafusion::parquet::{arrow::ArrowWriter, file::properties::WriterProperties};

use super::*;

const COPY: &str = "acceleration: {refresh_retry_enabled: false}";

/// About 2 MB, of the same size for each digit.
fn large_csv(digit: u8) -> Bytes {
    let mut text = "id,n\n".to_owned();
    for id in 1..=250_000 {
        writeln!(text, "{id},{digit}").unwrap();
    }
    text.into()
}

/// About 3 MB, in eight row groups.
fn large_parquet() -> anyhow::Result<Bytes> {
    let ids: ArrayRef = Arc::new(Int64Array::from_iter_values(1..=400_000));
    let batch = RecordBatch::try_from_iter([("id", ids)])?;
    let properties = WriterProperties::builder().set_dictionary_enabled(false).build();
    let mut writer = ArrowWriter::try_new(Vec::new(), batch.schema(), Some(properties))?;
    for group in 0..8 {
        writer.write(&batch.slice(group * 50_000, 50_000))?;
        writer.flush()?;
    }
    Ok(writer.into_inner()?.into())
}

async fn check_refused(client: &Client, spec: &str, kind: ErrorKind, reason: &str) -> anyhow::Result<()> {
    let failure = client.apply(spec).await.err().with_context(|| format!("{spec} was applied"))?;
    ensure!(failure.kind() == kind && failure.error.message.contains(reason), "{spec}: {failure:?}");
    Ok(())
}

#[test]
fn files_of_each_format_are_read_at_one_version() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, server) = (ClusterBuilder::default().executors(2).start().await?, Server::start().await?);
        let (client, dir) = (cluster.client()?, tempfile::tempdir()?);
        let at = |path: &str| format!("{}{path}", server.url);

        fs::write(dir.path().join("a"), "id\n1\n2\n")?;
        let packed = Command::new("gzip").arg("-c").arg(dir.path().join("a")).output()?.stdout;
        for (name, path, reply, sum) in [
            ("tsv", "/a.tsv", Reply::Tagged("id\tb\n1\tx\n2\ty\n".into(), "\"1\""), "3"),
            ("packed", "/a.csv.gz", plain(packed), "3"),
            ("listed", "/a.json", plain(r#"[{"id": 1}, {"id": 2}]"#), "3"),
            ("lined", "/a.jsonl", plain("{\"id\": 1}\n{\"id\": 2}\n"), "3"),
            ("whole", "/whole.parquet", plain(large_parquet()?), "80000200000"),
            ("ranged", "/ranged.parquet", Reply::Tagged(large_parquet()?, "\"1\""), "80000200000"),
            ("weak", "/weak.csv", Reply::Tagged(large_csv(1), "W/\"1\""), "31250125000"),
        ] {
            server.set(path, &[reply]);
            for (suffix, more) in [("copy", COPY), ("direct", "acceleration: {enabled: false}")] {
                client.apply(&dataset(&format!("{name}_{suffix}"), &at(path), more)).await?;
                check(&client, &format!("SELECT sum(id) FROM {name}_{suffix}"), &[sum]).await?;
            }
        }
        ensure!(server.requests("/ranged.parquet").iter().all(|headers| headers.contains_key("range")));
        check(&client, "SELECT id FROM ranged_direct WHERE id = 399999", &["399999"]).await?;

        // The first request of a refresh sees another version than those after it.
        let tagged = |digit: u8, tag: &'static str| Reply::Tagged(large_csv(digit), tag);
        for (name, [first, second, third]) in [
            ("by_digest", [1, 2, 3].map(|digit| plain(large_csv(digit)))),
            ("by_tag", [tagged(1, "\"1\""), tagged(2, "\"2\""), tagged(3, "\"3\"")]),
        ] {
            let (path, sum) = (format!("/{name}.csv"), format!("SELECT sum(n) FROM {name}"));
            server.set(&path, &[first]);
            client.apply(&dataset(name, &at(&path), COPY)).await?;
            server.set(&path, &[second, third]);
            let error = refresh(&client, name).await.err().context("the file changed")?;
            ensure!(format!("{error:#}").contains("was changed or removed while it was read"), "{error:#}");
            check(&client, &sum, &["250000"]).await?;
            refresh(&client, name).await?;
            check(&client, &sum, &["750000"]).await?;
        }

        server.set("/denied.csv", &[Reply::Status(403)]);
        server.set("/busy.csv", &[Reply::Status(429)]);
        server.set("/slow.csv", &[Reply::Never]);
        server.set("/loop.csv", &[Reply::Redirect("/loop.csv".to_owned())]);
        for (name, path, params, kind, reason) in [
            ("missing", "/missing.csv", "", ErrorKind::NotFound, "404"),
            ("denied", "/denied.csv", "", ErrorKind::Invalid, "403"),
            ("busy", "/busy.csv", "max_retries: 1", ErrorKind::Unavailable, "429"),
            ("slow", "/slow.csv", "max_retries: 0, client_timeout: 50ms", ErrorKind::Unavailable, "client_timeout"),
            ("looping", "/loop.csv", "", ErrorKind::Invalid, "redirects"),
            ("large", "/a.jsonl", "max_response_bytes: 10", ErrorKind::Invalid, "max_response_bytes"),
        ] {
            let spec = dataset(name, &at(path), &format!("params: {{{params}}}, {COPY}"));
            check_refused(&client, &spec, kind, reason).await?;
        }
        ensure!(server.requests("/denied.csv").len() == 1 && server.requests("/busy.csv").len() >= 2);

        let secure = Server::start_tls(dir.path()).await?;
        secure.set("/a.csv", &[plain("id\n5\n")]);
        let from = format!("{}/a.csv", secure.url);
        check_refused(&client, &dataset("untrusted", &from, COPY), ErrorKind::Invalid, "certificate").await?;
        let root = format!("params: {{http_root_certificate: '{}'}}, {COPY}", dir.path().join("ca.crt").display());
        client.apply(&dataset("trusted", &from, &root)).await?;
        check(&client, "SELECT id FROM trusted", &["5"]).await?;
        cluster.stop().await
    });
}

#[test]
fn queries_choose_requests_and_credentials_stay_with_their_origin() {
    run(async {
        let _turn = turns::shared().await?;
        let cluster = ClusterBuilder::default().executors(2).start().await?;
        let (client, server, other) = (cluster.client()?, Server::start().await?, Server::start().await?);
        // A variable that every process has stands in for a secret.
        let secret = std::env::var("PATH")?;
        let port = server.url.rsplit(':').next().context("a port")?;
        let params = format!(
            "params: {{http_port: {port}, http_password: '${{secrets:PATH}}', http_headers: 'X-Key: ${{env:PATH}}', \
             allowed_request_paths: '/**', request_query_filters: enabled, request_body_filters: enabled, \
             max_requests_per_scan: 4, health_probe: /health}}"
        );
        // `http_port` overrides the port of the URL.
        let from = format!("{}/v1?v=2", other.url.replace("://", "://me@"));
        check_refused(&client, &dataset("api", &from, &params), ErrorKind::NotFound, "health_probe").await?;
        server.set("/v1/health", &[plain("")]);
        client.apply(&dataset("api", &from, &params)).await?;

        server.set("/v1/echo", &[Reply::Status(503), Reply::Echo]);
        let echo = "SELECT content FROM api WHERE request_path = '/echo' AND request_query IN";
        let four = format!("{echo} ('a=1', 'a=2') AND request_body IN ('x', 'y') ORDER BY content");
        check(&client, &four, &["v=2&a=1 x", "v=2&a=1 y", "v=2&a=2 x", "v=2&a=2 y"]).await?;
        ensure!(server.requests("/v1/echo").len() == 5 && server.requests("/v1/health").len() == 2);
        check_fails(&client, &format!("{echo} ('a', 'b', 'c', 'd', 'e')"), "max_requests_per_scan").await?;
        check_fails(&client, &format!("{echo} ('v=3')"), "sets `v`").await?;

        server.set("/v1/near", &[Reply::Redirect("/v1/far".to_owned())]);
        server.set("/v1/far", &[Reply::Redirect(format!("{}/there", other.url))]);
        other.set("/there", &[plain("[1, 2]")]);
        let status = "SELECT response_status FROM api WHERE request_path = '/near' AND fetched_at > '2020-01-01'";
        check(&client, status, &["200", "200"]).await?;
        let (near, far) = (server.requests("/v1/far").remove(0), other.requests("/there").remove(0));
        ensure!(near["x-key"] == secret && near["authorization"].to_str()?.starts_with("Basic bWU6"));
        ensure!(!far.contains_key("x-key") && !far.contains_key("authorization"));

        let copy = "acceleration: {refresh_sql: \"SELECT content FROM copied WHERE request_path = '/near'\"}";
        client.apply(&dataset("copied", &from, &format!("{params}, {copy}"))).await?;
        check(&client, "SELECT content FROM copied ORDER BY content", &["1", "2"]).await?;
        cluster.stop().await
    });
}

#[test]
fn cached_responses_expire_and_a_refresh_reaches_every_scheduler() {
    run(async {
        let _turn = turns::shared().await?;
        let (cluster, server) = (ClusterBuilder::default().schedulers(3).start().await?, Server::start().await?);
        let clients = cluster.clients()?;
        let client = &clients[0];
        let cached = |name: &str, path: &str, lifetimes: &str| {
            let more =
                format!("params: {{max_retries: 0}}, acceleration: {{refresh_mode: caching, params: {{{lifetimes}}}}}");
            dataset(name, &format!("{}{path}", server.url), &more)
        };

        server.set("/expired", &[plain("1"), plain("2"), Reply::Status(503)]);
        client.apply(&cached("expired", "/expired", "caching_ttl: 0s")).await?;
        check(client, "SELECT content FROM expired", &["1"]).await?;
        check(client, "SELECT content FROM expired", &["2"]).await?;
        check_fails(client, "SELECT content FROM expired", "503").await?;

        server.set("/lenient", &[plain("1"), Reply::Status(503), Reply::Status(404)]);
        client.apply(&cached("lenient", "/lenient", "caching_ttl: 0s, caching_stale_if_error: enabled")).await?;
        check(client, "SELECT content FROM lenient", &["1"]).await?;
        check(client, "SELECT content FROM lenient", &["1"]).await?;
        check_fails(client, "SELECT content FROM lenient", "404").await?;

        server.set("/stale", &[plain("1"), plain("2")]);
        client.apply(&cached("stale", "/stale", "caching_ttl: 0s, caching_stale_while_revalidate_ttl: 1h")).await?;
        check(client, "SELECT content FROM stale", &["1"]).await?;
        check(client, "SELECT content FROM stale", &["1"]).await?;
        let is_new = || async { check(client, "SELECT content FROM stale", &["2"]).await.map(Some) };
        wait_until("the revalidation", Duration::from_secs(60), is_new).await?;

        // The limit holds for the misses of the first query, and for the revalidations of the second.
        server.set("/v1/slow", &[Reply::Slow]);
        let limited = "params: {allowed_request_paths: /slow, request_query_filters: enabled, max_concurrent_requests: 2}, \
                       acceleration: {refresh_mode: caching, \
                       params: {caching_ttl: 0s, caching_stale_while_revalidate_ttl: 1h}}";
        client.apply(&dataset("limited", &format!("{}/v1", server.url), limited)).await?;
        let five =
            "SELECT count(*) FROM limited WHERE request_path = '/slow' AND request_query IN ('a', 'b', 'c', 'd', 'e')";
        for sent in [5, 10] {
            check(client, five, &["5"]).await?;
            let have_arrived = || async { Ok((server.requests("/v1/slow").len() == sent).then_some(())) };
            wait_until("the requests", Duration::from_secs(60), have_arrived).await?;
            ensure!((1..=2).contains(&server.most_at_once()), "{} at once", server.most_at_once());
        }

        server.set("/a.csv", &[plain("id\n1\n")]);
        client.apply(&cached("file", "/a.csv", "caching_ttl: 1h")).await?;
        let queries = (0..8).map(|_| check(&clients[1], "SELECT id FROM file", &["1"]));
        futures::future::try_join_all(queries).await?;
        ensure!(server.requests("/a.csv").len() == 2, "one request to apply it, and one for all queries");
        server.set("/a.csv", &[plain("id\n2\n")]);
        check(&clients[1], "SELECT id FROM file", &["1"]).await?;
        refresh(client, "file").await?;
        check(&clients[1], "SELECT id FROM file", &["2"]).await?;
        server.set("/a.csv", &[plain("id\n3\n")]);
        client.apply(&cached("file", "/a.csv", "caching_ttl: 2h")).await?;
        check(&clients[1], "SELECT id FROM file", &["3"]).await?;
        cluster.stop().await
    });
}

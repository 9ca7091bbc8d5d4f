//! Datasets of another cluster, through Flight SQL.
use std::time::Duration;

use ancho_core::{source::SourceSpec, spec::ClusterSpec};
use ancho_integration::{
    Client, client::sorted_rows, cluster::in_process::ClusterBuilder, run, turns, wait::wait_until,
};
use anyhow::{Result, ensure};

const TABLE: &str = r#"CREATE TABLE taxi_trips (id BIGINT, "a ""b" VARCHAR, fare DECIMAL(20, 2), day DATE, paid BOOLEAN,
    seen TIMESTAMP(9), zoned TIMESTAMPTZ, ratio DOUBLE, stops INT[], took INTERVAL)"#;
const ROWS: &str = r"INSERT INTO taxi_trips VALUES
    (1, 'it''s', 123456789012345678.91, '2024-01-01', true, '2024-01-01 00:00:00.000000001', '2024-01-01 00:00:00+02', 0.5, [1, NULL], INTERVAL '1 day'),
    (2, 'a\b', -0.10, '2024-01-02', false, '2024-01-01 00:00:00.000000003', '2024-01-01 00:00:00+00', 1.5, [2], INTERVAL '2 hours'),
    (3, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL)";

async fn rows(client: &Client, sql: &str) -> Result<Vec<Vec<String>>> {
    sorted_rows(&client.query(sql).await?)
}

async fn compare(client: &Client, dataset: &str, source: &Client) -> Result<()> {
    let found = rows(client, &format!("SELECT * FROM {dataset}")).await?;
    let expected = rows(source, "SELECT * FROM taxi_trips").await?;
    ensure!(found == expected, "{dataset}: {found:?} instead of {expected:?}");
    Ok(())
}

fn spec(name: &str, from: &str, params: &str, keys: &str) -> String {
    format!("datasets: [{{name: {name}, from: '{from}', params: {{{params}}}, {keys}}}]")
}

async fn refused(client: &Client, from: &str, params: &str, reason: &str) -> Result<()> {
    let change = client.try_apply(&spec("refused", from, params, "acceleration: {enabled: true}")).await?.remove(0);
    ensure!(change.detail.as_ref().is_some_and(|why| why.contains(reason)), "{params}: no `{reason}` in {change:?}");
    Ok(())
}

#[test]
fn declarations_of_services_are_checked() {
    let (flight, rest) =
        ("flightsql_endpoint: 'grpc://127.0.0.1:1'", "iceberg:http://127.0.0.1:1/v1/namespaces/n/tables/t");
    for (from, params, problem) in [
        ("spice.ai/spiceai/quickstart/datasets/taxi_trips", "", None),
        ("spice.ai/t", "spiceai_api_key: literal", Some("reference")),
        (r#"flightsql:s."a "" b""#, flight, None),
        ("flightsql:t WHERE false", flight, Some("name a table")),
        ("flightsql:t", "flightsql_endpoint: 'grpc://u:p@127.0.0.1:1'", Some("without credentials")),
        ("databricks:my_dataset", "", None),
        ("databricks:a/b", "", Some("name a table")),
        ("databricks:t", "mode: spark_connect", Some("delta_lake")),
        ("dynamodb:t", "scan_segments: auto", None),
        ("dynamodb:t", "dynamodb_aws_access_key_id: k", Some("missing")),
        (rest, "iceberg_credential_vending: enabled", None),
        ("delta_lake:s3://b/t", "s3_auth: public", None),
        ("s3://b/a.csv", "s3_auth: public", None),
        ("s3://b/a.csv", "s3_auth: public, s3_key: k", Some("no credentials")),
        ("s3://b/t/", "s3_auth: public, file_format: snapshot", Some("snapshots")),
    ] {
        match (ClusterSpec::parse(&spec("t", from, params, "acceleration: {enabled: true}")), problem) {
            (Ok(_), None) => {}
            (Err(problems), Some(words)) if problems.iter().any(|problem| problem.message.contains(words)) => {}
            (other, _) => panic!("{from} with {params}: {other:?}"),
        }
    }
}

#[test]
fn stored_sources_equal_their_declarations() -> Result<()> {
    for line in include_str!("../../../fixtures/sources_3/sources.jsonl").lines() {
        let mut entry: serde_json::Value = serde_json::from_str(line)?;
        entry["declared"]["name"] = "t".into();
        let declared =
            ClusterSpec::parse(&format!("datasets: [{}]", entry["declared"])).expect(line).datasets.remove(0);
        let stored: SourceSpec = serde_json::from_value(entry["stored"].take())?;
        assert_eq!(stored, declared.source);
    }
    Ok(())
}

#[test]
fn another_cluster_is_copied_filtered_and_listed() {
    run(async {
        let _turn = turns::shared().await?;
        let upstream = ClusterBuilder::default().executors(1).start().await?;
        let cluster = ClusterBuilder::default().executors(1).start().await?;
        let (source, client) = (upstream.client()?, cluster.client()?);
        source.update(TABLE).await?;
        source.update(ROWS).await?;
        let (from, params) =
            ("flightsql:public.taxi_trips", format!("flightsql_endpoint: '{}'", upstream.flight_url()));
        client.apply(&spec("direct", from, &params, "acceleration: {enabled: false}")).await?;
        compare(&client, "direct", &source).await?;
        for (rest, ids, pushed) in [
            ("id NOT IN (1, 3) LIMIT 5", "2", "limit=5"),
            (r#""a ""b" = 'it''s'"#, "1", "filters="),
            (r#""a ""b" = 'a\b' OR ratio < 1"#, "12", "projection="),
            ("fare > 123456789012345678.90", "1", "projection=[id], filters="),
            ("NOT paid OR day IS NULL", "23", "projection=[id], filters="),
            ("day <= DATE '2024-01-01'", "1", "projection=[id], filters="),
            ("seen < CAST('2024-01-01 00:00:00.000000002' AS TIMESTAMP(9))", "1", "filters="),
            ("zoned = TIMESTAMPTZ '2023-12-31 22:00:00+00'", "1", "filters="),
        ] {
            let sql = format!("SELECT id FROM direct WHERE {rest}");
            let found = rows(&client, &sql).await?.concat().concat();
            let plan = rows(&client, &format!("EXPLAIN {sql}")).await?.concat().concat();
            let is_pushed = plan.lines().any(|line| line.contains(from) && line.contains(pushed));
            ensure!(found == ids && is_pushed, "{sql}: {found}\n{plan}");
        }
        ensure!(rows(&client, "SELECT count(*) FROM direct").await? == [["3"]]);

        let growing = spec("growing", from, &params, "time_column: zoned, acceleration: {refresh_mode: append}");
        client.apply(&growing).await?;
        source.update("INSERT INTO taxi_trips (id, zoned) VALUES (4, '2024-01-01 00:00:00.5+00')").await?;
        client.apply(&growing).await?;
        compare(&client, "growing", &source).await?;
        refused(&client, "flightsql:absent", &params, "absent").await?;

        client.apply(&format!("catalogs: [{{name: other, from: flightsql, params: {{{params}}}}}]")).await?;
        wait_until("the listed table", Duration::from_secs(30), || async {
            compare(&client, "taxi_trips", &source).await.map(Some)
        })
        .await?;
        upstream.stop().await?;
        ensure!(client.query("SELECT id FROM direct").await.is_err());
        cluster.stop().await
    });
}

mod full {
    use ancho_integration::cluster::processes::ProcessBuilder;

    use super::*;

    #[test]
    fn tls_passwords_tokens_and_the_form_of_spice() {
        run(async {
            let _turn = turns::shared().await?;
            let secure = ProcessBuilder::default().secure().executors(1).start().await?;
            let plain = ClusterBuilder::default().executors(1).start().await?;
            let source = secure.client(0)?;
            for client in [&source, &plain.client()?] {
                client.update(TABLE).await?;
                client.update(ROWS).await?;
            }
            source.update("CREATE USER reader PASSWORD 'open sesame, please' ROLE read").await?;
            let builder = ProcessBuilder::default().executors(1).env("PASSWORD", "open sesame, please");
            let builder = builder.env("SPICEAI_ENDPOINT", &plain.flight_url()).env("SPICEAI_API_KEY", "key");
            let cluster = builder.env("TOKEN", secure.admin_token().unwrap_or_default()).start().await?;
            let client = cluster.client(0)?;

            let (from, server) = ("flightsql:taxi_trips", format!("flightsql_endpoint: '{}'", secure.flight_url(0)));
            let trusted = format!("{server}, flightsql_tls_ca_certificate_file: '{}'", secure.ca_path().display());
            let login = |variable: &str| {
                format!("{trusted}, flightsql_username: reader, flightsql_password: '${{env:{variable}}}'")
            };
            let keys = "acceleration: {enabled: true, refresh_mode: full, refresh_check_interval: 10s}";
            for (name, from, params) in [
                ("by_password", from, login("PASSWORD")),
                ("by_token", from, format!("{trusted}, flightsql_token: '${{env:TOKEN}}'")),
                ("taxi_trips", "spice.ai/spiceai/quickstart/datasets/taxi_trips", String::new()),
            ] {
                client.apply(&spec(name, from, &params, keys)).await?;
                compare(&client, name, &source).await?;
            }
            refused(&client, from, &login("SPICEAI_API_KEY"), "credentials are missing or wrong").await?;
            refused(&client, from, &trusted, "credentials are missing or wrong").await?;
            refused(&client, from, &server, "certificate").await?;
            cluster.stop().await?;
            plain.stop().await?;
            secure.stop().await
        });
    }
}

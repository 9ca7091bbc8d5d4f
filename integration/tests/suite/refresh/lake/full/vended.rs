//! Catalogs that give credentials for a real S3 server. They are mocks of Unity Catalog's and Iceberg's REST APIs.
use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use ancho_core::{
    clock::now_ms,
    error::ErrorKind,
    source::{
        Secret,
        remote::{Remote, RemoteKind},
    },
};
use ancho_integration::wait::wait_until;
use ancho_sources::table::ScanRequest;
use arrow::{
    array::{ArrayRef, AsArray, Int64Array},
    datatypes::Int64Type,
};
use axum::{
    Router,
    extract::State,
    http::{HeaderMap, StatusCode, Uri},
    response::{IntoResponse, Response},
};
use datafusion::parquet::arrow::ArrowWriter;
use futures::TryStreamExt;
use serde_json::{Value, json};

use super::*;

#[derive(Default)]
struct Catalogs {
    iceberg_metadata: Value,
    s3_endpoint: String,
    is_revoked: AtomicBool,
    /// The next responses, the last first.
    faults: Mutex<Vec<Response>>,
    /// The last segment of each request's path.
    asked: Mutex<Vec<String>>,
}

fn unity_table(name: &str) -> Option<Value> {
    let (key, value) = match name {
        "my_dataset" | "changed" => ("comment", json!("")),
        "vectors" => ("storage_location", json!("s3://lake/vectors")),
        "managed" | "unflagged" => ("storage_location", json!("s3://lake/managed")),
        "view" => ("table_type", json!("VIEW")),
        "text" => ("data_source_format", json!("CSV")),
        "masked" => ("columns", json!([{"name": "id", "mask": {"function_name": "main.default.hide"}}])),
        _ => return None,
    };
    let mut table = json!({
        "name": name, "table_id": format!("id-{name}"), "table_type": "MANAGED", "data_source_format": "DELTA",
        "storage_location": "s3://lake/changed",
    });
    table[key] = value;
    if name == "managed" {
        table["properties"] = json!({"delta.feature.catalogManaged": "supported"});
    }
    Some(table)
}

fn staged_name(version: u64) -> String {
    format!("{version:020}.3a0d65cd-4a56-49a8-937b-95f9e3ee90e5.json")
}

/// The commits of the table `managed`. Each adds the file of its number, and the third removes the first one's.
fn managed_commit(version: u64) -> String {
    let path = format!("{version}.parquet");
    let mut actions = vec![
        json!({"commitInfo": {"inCommitTimestamp": version + 1, "txnId": path}}),
        json!({"add": {"path": path, "partitionValues": {}, "size": 1, "modificationTime": 0, "dataChange": true}}),
    ];
    if version == 0 {
        let schema =
            json!({"type": "struct", "fields": [{"name": "id", "type": "long", "nullable": true, "metadata": {}}]});
        actions.push(json!({"protocol": {
            "minReaderVersion": 3, "minWriterVersion": 7,
            "readerFeatures": ["catalogManaged"], "writerFeatures": ["catalogManaged", "inCommitTimestamp"],
        }}));
        actions.push(json!({"metaData": {
            "id": "id-managed", "format": {"provider": "parquet", "options": {}}, "schemaString": schema.to_string(),
            "partitionColumns": [], "configuration": {"delta.enableInCommitTimestamps": "true"},
        }}));
    }
    if version == 2 {
        actions.push(json!({"remove": {"path": "0.parquet", "dataChange": true}}));
    }
    actions.iter().map(Value::to_string).collect::<Vec<_>>().join("\n")
}

fn unity(path: &str, query: &str, body: &str) -> Option<Value> {
    Some(match path {
        "/api/2.0/unity-catalog/temporary-table-credentials" if body.contains("\"id-") && body.contains("\"READ\"") => {
            json!({
                "aws_temp_credentials": {"access_key_id": S3Server::KEY, "secret_access_key": S3Server::SECRET},
                "expiration_time": now_ms() + 2000,
            })
        }
        "/api/2.1/unity-catalog/delta/v1/catalogs/main/schemas/default/tables/managed" => {
            let commits = [2, 1].map(|version| {
                let (name, size) = (staged_name(version), managed_commit(version).len());
                json!({"version": version, "file-name": name, "file-size": size, "file-modification-timestamp": 0})
            });
            json!({"metadata": {"table-uuid": "id-managed"}, "commits": commits, "latest-table-version": 2})
        }
        "/api/2.1/unity-catalog/delta/v1/catalogs/main/schemas/default/tables/managed/credentials"
            if query == "operation=READ" =>
        {
            let entry = |prefix: &str, secret: &str| {
                let config = json!({"s3.access-key-id": S3Server::KEY, "s3.secret-access-key": secret});
                json!({"prefix": prefix, "expiration-time-ms": now_ms() + 3_600_000, "config": config})
            };
            let entries = [entry("s3://lake/managed", S3Server::SECRET), entry("s3://lake", "x")];
            json!({"storage-credentials": entries})
        }
        "/api/2.1/unity-catalog/schemas" => json!({"schemas": [{"name": "default"}, {"name": "information_schema"}]}),
        "/api/2.1/unity-catalog/tables" if query.contains("page_token=next") => {
            json!({"tables": [unity_table("changed")]})
        }
        "/api/2.1/unity-catalog/tables" => json!({"tables": [unity_table("view")], "next_page_token": "next"}),
        _ => unity_table(path.strip_prefix("/api/2.1/unity-catalog/tables/main.default.")?)?,
    })
}

async fn respond(
    State(state): State<Arc<Catalogs>>,
    uri: Uri,
    headers: HeaderMap,
    body: String,
) -> Result<String, StatusCode> {
    let header = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let login = header("authorization");
    let is_signed = login.starts_with("AWS4-HMAC-SHA256 Credential=catalog-key/") && login.contains("/eu-west-1/glue/");
    // `id:secret`
    let is_client = login == "Basic aWQ6c2VjcmV0" && body == "grant_type=client_credentials&scope=all-apis";
    let response = match uri.path() {
        "/oidc/v1/token" if is_client => json!({"access_token": "right", "token_type": "Bearer", "expires_in": 3600}),
        "/v1/config" if is_signed && uri.query() == Some("warehouse=w") => {
            json!({"defaults": {"s3.endpoint": state.s3_endpoint}})
        }
        "/v1/namespaces/n/tables/t" if is_signed => {
            let entry = |prefix: &str, secret: &str| json!({"prefix": prefix, "config": {"s3.access-key-id": S3Server::KEY, "s3.secret-access-key": secret}});
            let entries =
                [entry("s3://lake/remote/", S3Server::SECRET), entry("s3", "x"), entry("s3://lake/remote2/", "x")];
            let is_asked = header("x-iceberg-access-delegation") == "vended-credentials";
            json!({"metadata": state.iceberg_metadata, "storage-credentials": is_asked.then_some(entries)})
        }
        _ if login != "Bearer right" => return Err(StatusCode::UNAUTHORIZED),
        path if path.ends_with("credentials") && state.is_revoked.load(Ordering::Relaxed) => {
            return Err(StatusCode::FORBIDDEN);
        }
        path => unity(path, uri.query().unwrap_or_default(), &body).ok_or(StatusCode::NOT_FOUND)?,
    };
    Ok(response.to_string())
}

async fn respond_or_fail(State(state): State<Arc<Catalogs>>, uri: Uri, headers: HeaderMap, body: String) -> Response {
    state.asked.lock().unwrap().push(uri.path().rsplit('/').next().unwrap_or_default().to_owned());
    let fault = state.faults.lock().unwrap().pop();
    match fault {
        Some(response) => response,
        None => respond(State(state), uri, headers, body).await.into_response(),
    }
}

/// Lists the tables, after these faults. Returns the kind of the error, if any, and the requests.
async fn list(url: &str, secret: &str, state: &Catalogs, faults: Vec<Response>) -> (Option<ErrorKind>, String) {
    let params = [("databricks_endpoint", url), ("databricks_client_id", "id"), ("databricks_client_secret", secret)];
    let params = params.into_iter().map(|(key, value)| (key.to_owned(), Secret::new(value))).collect();
    let remote = Remote { kind: RemoteKind::Databricks, from: "databricks:main".to_owned(), params };
    *state.faults.lock().unwrap() = faults;
    let catalog = ancho_sources::catalog(&remote).unwrap();
    let failure = catalog.tables().await.err().map(|error| error.kind);
    let asked = std::mem::take(&mut *state.asked.lock().unwrap());
    (failure, asked.join(" "))
}

#[tokio::test]
async fn requests_to_a_catalog_are_retried_and_share_a_token() {
    let (state, listener) = (Arc::new(Catalogs::default()), TcpListener::bind("127.0.0.1:0").await.unwrap());
    let url = format!("http://{}", listener.local_addr().unwrap());
    let routes: Router = Router::new().fallback(respond_or_fail).with_state(Arc::clone(&state));
    tokio::spawn(axum::serve(listener, routes).into_future());
    let plain = |status: u16| StatusCode::from_u16(status).unwrap().into_response();
    let waiting = |seconds: &'static str| (StatusCode::TOO_MANY_REQUESTS, [("retry-after", seconds)]).into_response();
    let throttled = (StatusCode::BAD_REQUEST, [("x-amzn-errortype", "ThrottlingException")]).into_response();
    let (lasting, transient) = (Some(ErrorKind::Invalid), Some(ErrorKind::Unavailable));
    for (faults, failure, asked) in [
        (vec![plain(503)], None, "token token schemas tables tables"),
        (Vec::new(), None, "schemas tables tables"),
        (vec![throttled], None, "schemas schemas tables tables"),
        (vec![plain(401)], None, "schemas token schemas tables tables"),
        (vec![plain(400)], lasting, "schemas"),
        (vec![waiting("3600")], transient, "schemas"),
        ([503; 6].into_iter().map(plain).collect(), transient, "schemas schemas schemas schemas schemas schemas"),
    ] {
        assert_eq!(list(&url, "secret", &state, faults).await, (failure, asked.to_owned()));
    }
    assert_eq!(list(&url, "wrong", &state, Vec::new()).await, (lasting, "token".to_owned()));
    let started = Instant::now();
    assert_eq!(list(&url, "secret", &state, vec![waiting("1")]).await.0, None);
    assert!(started.elapsed() >= Duration::from_secs(1));
}

#[test]
fn a_managed_table_has_the_commits_that_its_catalog_ratified() {
    run(async {
        let _turn = turns::shared().await?;
        let server = S3Server::start().await?;
        for version in 0..4_u64 {
            let ids: ArrayRef = Arc::new(Int64Array::from(vec![i64::try_from(version)?]));
            let batch = RecordBatch::try_from_iter([("id", ids)])?;
            let mut writer = ArrowWriter::try_new(Vec::<u8>::new(), batch.schema(), None)?;
            writer.write(&batch)?;
            server.write(&format!("managed/{version}.parquet"), writer.into_inner()?.into()).await?;
            // Only the first is published, and the last is not ratified.
            let name = match version {
                0 => format!("{version:020}.json"),
                _ => format!("_staged_commits/{}", staged_name(version)),
            };
            server.write(&format!("managed/_delta_log/{name}"), managed_commit(version).into()).await?;
        }
        let (state, listener) = (Arc::new(Catalogs::default()), TcpListener::bind("127.0.0.1:0").await?);
        let (url, endpoint) = (format!("http://{}", listener.local_addr()?), server.endpoint());
        let routes: Router = Router::new().fallback(respond_or_fail).with_state(Arc::clone(&state));
        let catalog = tokio::spawn(axum::serve(listener, routes).into_future());
        let remote = |table: &str| {
            let params = [
                ("databricks_endpoint", url.as_str()),
                ("databricks_token", "right"),
                ("databricks_aws_endpoint", endpoint.as_str()),
            ];
            let params = params.into_iter().map(|(key, value)| (key.to_owned(), Secret::new(value))).collect();
            Remote { kind: RemoteKind::Databricks, from: format!("databricks:{table}"), params }
        };

        let managed = remote("managed");
        let table = ancho_sources::open(&managed).await?;
        let asked = state.asked.lock().unwrap().join(" ");
        ensure!(asked == "main.default.managed managed credentials", "{asked}");
        let mut batches: Vec<RecordBatch> = Vec::new();
        for split in table.splits(ScanRequest { projection: &[0], filters: &[], limit: None, parallelism: 1 }).await? {
            let read = ancho_sources::read(&managed, split, table.schema(), 10).await?;
            batches.extend(read.try_collect::<Vec<_>>().await?);
        }
        let mut ids: Vec<i64> =
            batches.iter().map(|batch| batch.column(0).as_primitive::<Int64Type>().value(0)).collect();
        ids.sort_unstable();
        ensure!(ids == [1, 2], "{ids:?}");

        // Its log alone would give old rows.
        let refusal = ancho_sources::open(&remote("unflagged")).await.err();
        ensure!(refusal.as_ref().is_some_and(|error| error.message.contains("feature catalogManaged")), "{refusal:?}");
        catalog.abort();
        Ok(())
    });
}

#[test]
fn unity_and_iceberg_catalogs_give_the_credentials() {
    run(async {
        let _turn = turns::shared().await?;
        let (delta, iceberg) = (Lake::create("delta", "delta_lake").await?, Lake::create("iceberg", "iceberg").await?);
        let server = S3Server::start().await?;
        for table in ["changed", "vectors"] {
            upload(&server, &delta.dir.path().join(table), table).await?;
        }
        let staged = iceberg.dir.path().join("bucket/remote");
        upload(&server, &staged, "remote").await?;
        let newest = files(&staged)?.into_iter().filter(|file| file.extension().is_some_and(|e| e == "json")).max();
        let iceberg_metadata = serde_json::from_slice(&fs::read(newest.unwrap_or_default())?)?;
        let state = Arc::new(Catalogs { iceberg_metadata, s3_endpoint: server.endpoint(), ..Catalogs::default() });
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("http://{}", listener.local_addr()?);
        let routes: Router = Router::new().fallback(respond).with_state(Arc::clone(&state));
        let catalogs = tokio::spawn(axum::serve(listener, routes).into_future());

        // The S3 server does not know the nodes' own key.
        let builder =
            ProcessBuilder::default().env("AWS_ACCESS_KEY_ID", "catalog-key").env("AWS_SECRET_ACCESS_KEY", "x");
        let builder = builder.env("AWS_ENDPOINT_URL_S3", &server.endpoint()).env("AWS_ALLOW_HTTP", "true");
        let builder = builder.env("DATABRICKS_HOST", &url).env("DATABRICKS_TOKEN", "right");
        let cluster = builder.env("CLIENT_SECRET", "secret").env("LAKE_SECRET", S3Server::SECRET).start().await?;
        let client = cluster.client(0)?;

        let from = format!("iceberg:{url}/v1/namespaces/n/tables/t");
        let keys = |vending: &str| {
            format!(
                "params: {{iceberg_sigv4_enabled: true, iceberg_signing_region: eu-west-1, iceberg_warehouse: w, \
                 iceberg_credential_vending: {vending}}}, {COPY}"
            )
        };
        client.apply(&spec("vended", &from, &keys("enabled"))).await?;
        iceberg.compare(&client, "vended", "remote", "true").await?;
        refused(&client, &from, &keys("disabled"), "cannot be read").await?;

        // As the spec writes it.
        let example = "acceleration: {refresh_mode: full, refresh_check_interval: 10m}";
        client.apply(&spec("accelerated_dataset", "databricks:my_dataset", example)).await?;
        delta.compare(&client, "accelerated_dataset", "changed", "true").await?;
        let oauth = format!(
            "params: {{mode: delta_lake, databricks_endpoint: '{url}', databricks_client_id: id, \
             databricks_client_secret: '${{secrets:CLIENT_SECRET}}'}}"
        );
        let direct = format!("{oauth}, acceleration: {{enabled: false}}");
        client.apply(&spec("direct", "databricks:main.default.vectors", &direct)).await?;
        delta.compare(&client, "direct", "vectors", "true").await?;
        for (table, reason) in [("view", "VIEW"), ("text", "CSV"), ("masked", "column mask"), ("absent", "404")] {
            refused(&client, &format!("databricks:{table}"), COPY, reason).await?;
        }
        // The token of the environment does not go to a stated endpoint.
        refused(&client, "databricks:changed", &format!("params: {{databricks_endpoint: '{url}'}}, {COPY}"), "401")
            .await?;

        client.apply(&format!("catalogs: [{{name: unity, from: 'databricks:main', {oauth}, {COPY}}}]")).await?;
        let limit = Duration::from_secs(30);
        wait_until("the listed table", limit, || async {
            delta.compare(&client, "changed", "changed", "true").await.map(Some)
        })
        .await?;

        state.is_revoked.store(true, Ordering::Relaxed);
        let denied =
            wait_until("the renewal", limit, || async { Ok(client.query("SELECT * FROM direct").await.err()) }).await?;
        ensure!(denied.to_string().contains("EXTERNAL USE SCHEMA"), "{denied}");
        let own = format!(
            "params: {{databricks_aws_access_key_id: {}, databricks_aws_secret_access_key: '${{env:LAKE_SECRET}}'}}, {COPY}",
            S3Server::KEY
        );
        client.apply(&spec("own_key", "databricks:changed", &own)).await?;
        delta.compare(&client, "own_key", "changed", "true").await?;
        catalogs.abort();
        cluster.stop().await
    });
}

//! The clients of S3, Azure and Google Cloud Storage against a mock on loopback, which also answers as a proxy would.
use std::sync::Arc;

use axum::{Router, extract::Request};
use http::{Method, StatusCode, header::AUTHORIZATION};
use object_store::UpdateVersion;
use parking_lot::Mutex;
use tokio::net::TcpListener;

use super::{ObjectVersion, SnapshotStore};
use crate::{runtime::error::ErrorKind, store::snapshot::SnapshotLocation};

/// Starts a server, and returns its URL.
async fn serve(answer: impl Fn(&Request) -> (StatusCode, &'static str) + Clone + Send + Sync + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let routes: Router = Router::new().fallback(move |request: Request| async move {
        let response = answer(&request);
        axum::body::to_bytes(request.into_body(), usize::MAX).await.unwrap();
        response
    });
    tokio::spawn(axum::serve(listener, routes).into_future());
    endpoint
}

/// Credentials must be stated, so that no others are looked for. Any variable that is set will do as a secret.
fn open(url: &str, params: &[(&str, &str)]) -> SnapshotStore {
    let params = params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    SnapshotLocation::parse(url, &params).unwrap().open().unwrap()
}

fn azure(endpoint: &str) -> SnapshotStore {
    let params = [("azure_endpoint", endpoint), ("azure_storage_token", "${env:PATH}"), ("allow_http", "true")];
    open("abfss://container@account.dfs.core.windows.net/p", &params)
}

#[tokio::test]
async fn an_object_is_missing_only_if_the_store_itself_says_so() {
    let body = Arc::new(Mutex::new(""));
    let shared = Arc::clone(&body);
    let endpoint = serve(move |_| (StatusCode::NOT_FOUND, *shared.lock())).await;
    let account = tempfile::NamedTempFile::new().unwrap();
    let key = r#"{"private_key": "", "private_key_id": "", "client_email": "", "disable_oauth": true}"#;
    std::fs::write(account.path(), key).unwrap();
    let (endpoint, account) = (endpoint.as_str(), account.path().to_str().unwrap());
    let s3 = open("s3://bucket/p", &[("s3_endpoint", endpoint), ("s3_key", "key"), ("s3_secret", "${env:PATH}")]);
    let google =
        open("gs://bucket/p", &[("gcs_base_url", endpoint), ("gcs_service_account", account), ("allow_http", "true")]);
    let azure = azure(endpoint);
    let version = ObjectVersion(UpdateVersion { e_tag: Some("1".to_owned()), version: Some("1".to_owned()) });

    for (answer, kind) in [
        ("404 page not found\n", ErrorKind::Unavailable),
        ("", ErrorKind::Unavailable),
        ("<html><h1>404 Not Found</h1></html>", ErrorKind::Unavailable),
        (r#"{"error":{"code":"NotFound"}}"#, ErrorKind::Unavailable),
        ("<Error><Code>NoSuchBucket</Code></Error>", ErrorKind::Invalid),
        ("<Error><Code>ContainerNotFound</Code></Error>", ErrorKind::Invalid),
    ] {
        *body.lock() = answer;
        for store in [&s3, &google, &azure] {
            let errors = [
                store.read("a").await.unwrap_err(),
                store.read_range("a", 0..1).await.unwrap_err(),
                store.read_versioned("a").await.unwrap_err(),
                store.look("a").await.unwrap_err(),
                store.list("a").await.unwrap_err(),
                store.write_if("a", "x".into(), Some(&version)).await.unwrap_err(),
                store.remove("a").await.unwrap_err(),
            ];
            for error in errors {
                assert_eq!(error.kind, kind, "{answer}: {error}");
            }
        }
    }
    for (store, answer) in [
        (&s3, "<Error><Code>NoSuchKey</Code></Error>"),
        (&google, "<Error><Code>NoSuchKey</Code></Error>"),
        (&azure, "<Error><Code>BlobNotFound</Code></Error>"),
        (&azure, r#"{"error":{"code":"PathNotFound"}}"#),
    ] {
        *body.lock() = answer;
        assert_eq!(store.read_range("a", 0..1).await.unwrap_err().kind, ErrorKind::NotFound, "{answer}");
        assert_eq!(store.look("a").await, Ok(None), "{answer}");
        assert_eq!(store.read_versioned("a").await, Ok(None), "{answer}");
    }
}

#[tokio::test]
async fn a_container_without_batches_is_asked_for_each_blob() {
    let deleted = Arc::new(Mutex::new(Vec::new()));
    let seen = Arc::clone(&deleted);
    let endpoint = serve(move |request| {
        if request.method() != Method::DELETE {
            return (StatusCode::BAD_REQUEST, r#"{"error":{"code":"BadRequest"}}"#);
        }
        if !request.headers().contains_key(AUTHORIZATION) || !request.headers().contains_key("x-ms-version") {
            return (StatusCode::UNAUTHORIZED, "");
        }
        match request.uri().path() {
            "/container/p/gone" => (StatusCode::NOT_FOUND, "<Error><Code>BlobNotFound</Code></Error>"),
            "/container/p/unrouted" => (StatusCode::NOT_FOUND, "404 page not found"),
            "/container/p/locked" => (StatusCode::FORBIDDEN, ""),
            path => {
                seen.lock().push(path.to_owned());
                (StatusCode::ACCEPTED, "")
            }
        }
    })
    .await;
    let store = azure(&endpoint);
    store.remove_all(&["a b", "gone", "c/d"].map(str::to_owned)).await.unwrap();
    for (key, status) in [("unrouted", "404 Not Found"), ("locked", "403 Forbidden")] {
        let refusal = store.remove(key).await.unwrap_err().message;
        assert!(refusal.contains(status), "{refusal}");
    }
    deleted.lock().sort();
    assert_eq!(*deleted.lock(), ["/container/p/a%20b", "/container/p/c/d"]);
}

#[tokio::test]
async fn a_directory_without_any_entry_is_not_mounted() {
    let dir = tempfile::tempdir().unwrap();
    let at = |path| SnapshotStore::folder(path, "directory".to_owned());
    for store in [at(dir.path().to_owned()), at(dir.path().join("below"))] {
        assert_eq!(store.check_mounted().await.unwrap_err().kind, ErrorKind::Unavailable);
        store.write("files/a", "x".into()).await.unwrap();
        store.remove("files/a").await.unwrap();
        store.check_mounted().await.unwrap();
    }
}

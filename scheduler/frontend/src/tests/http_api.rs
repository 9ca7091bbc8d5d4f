//! Typed JSON, asynchronous queries, and the OpenAPI document against the router.
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use ancho_core::error::{Error, Result};
use axum::{Router, body::Body};
use bytes::Bytes;
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use http::{HeaderMap, Request};
use serde_json::{Value, json};
use tower::ServiceExt;

use super::double::Double;
use super::router;
use crate::{
    auth::{protect_http, rules::HTTP_ROUTES},
    http::{QueryPeers, answer_peer, router_over},
    jobs::Jobs,
    session::Sessions,
};

/// Asks for typed JSON. `line` is a method and a path.
async fn send(router: &Router, line: &str, body: &str) -> (u16, HeaderMap, Value) {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(path).header("accept", "application/vnd.ancho.typed+json");
    let response = router.clone().oneshot(request.body(Body::from(body.to_owned())).unwrap()).await.unwrap();
    let (head, body) = response.into_parts();
    let body = axum::body::to_bytes(body, usize::MAX).await.unwrap();
    (head.status.as_u16(), head.headers, serde_json::from_slice(&body).unwrap_or_default())
}

/// The jobs of one other scheduler; `None` if it is down.
#[derive(Debug)]
struct Peer(Option<Jobs>);

impl QueryPeers for Peer {
    fn ask(&self, body: &Bytes, _: Duration) -> BoxStream<'static, Result<Bytes>> {
        match &self.0 {
            Some(jobs) => stream::once(answer_peer(jobs.clone(), body.clone())).boxed(),
            None => stream::iter([Err(Error::unavailable("it is down"))]).boxed(),
        }
    }
}

#[tokio::test]
async fn typed_json_keeps_names_and_digits() {
    let router = router(Arc::new(Double::new().await));
    let sql = "SELECT a.id, b.id, 9007199254740993 AS big, arrow_cast('0.10', 'Decimal128(38, 2)') AS d, \
               CAST(7 AS INT) AS i, [1, 2] AS l FROM t a JOIN t b ON a.id + 1 = b.id WHERE a.id = 1";
    let (_, headers, result) = send(&router, "POST /v1/sql", sql).await;
    assert_eq!(headers["content-type"], "application/vnd.ancho.typed+json", "{result}");
    let of_columns =
        |key: &str| result["columns"].as_array().unwrap().iter().map(|c| c[key].clone()).collect::<Value>();
    assert_eq!(of_columns("name"), json!(["id", "id", "big", "d", "i", "l"]));
    assert_eq!(of_columns("type"), json!(["BIGINT", "BIGINT", "BIGINT", "DECIMAL(38,2)", "INT", "BIGINT[]"]));
    assert_eq!(result["rows"], json!([["1", "2", "9007199254740993", "0.10", 7, ["1", "2"]]]));

    let (_, _, empty) = send(&router, "POST /v1/sql", "SELECT name FROM t WHERE id < 0").await;
    let column = json!({ "name": "name", "type": "VARCHAR", "arrow_type": "Utf8", "nullable": true });
    assert_eq!(empty, json!({ "columns": [column], "rows": [], "row_count": 0 }));
}

#[tokio::test]
async fn a_query_is_read_through_another_scheduler() {
    let (double, jobs) = (Arc::new(Double::new().await), Jobs::default());
    let home = router_over(double.clone(), Sessions::default(), jobs.clone(), None);
    let beside = |peer: Peer| router_over(double.clone(), Sessions::default(), Jobs::default(), Some(Arc::new(peer)));
    let (other, cut_off) = (beside(Peer(Some(jobs))), beside(Peer(None)));

    let (code, headers, submitted) = send(&home, "POST /v1/queries", "SELECT name FROM t ORDER BY id").await;
    let path = headers["location"].to_str().unwrap();
    assert_eq!((code, path), (202, format!("/v1/queries/{}", submitted["id"].as_str().unwrap()).as_str()));
    let (_, _, status) = send(&other, &format!("GET {path}?wait_ms=30000"), "").await;
    assert_eq!((&status["state"], &status["total_rows"]), (&json!("finished"), &json!(3)));
    assert_eq!(send(&other, &format!("POST {path}/cancel"), "").await.2["state"], "finished");

    let (_, headers, page) = send(&other, &format!("GET {path}/results?limit=2"), "").await;
    assert_eq!((&page["rows"], &page["next_offset"]), (&json!([["one"], ["two"]]), &json!(2)));
    assert_eq!(headers["link"], format!("<{path}/results?offset=2&limit=2>; rel=\"next\""));
    let (_, headers, page) = send(&other, &format!("GET {path}/results?offset=2"), "").await;
    assert_eq!((&page["rows"], headers.get("link")), (&json!([["three"]]), None));
    for wrong in ["/results?limit=0", "/results?offset=-1", "/results?page=1", "?wait_ms=30001"] {
        assert_eq!(send(&other, &format!("GET {path}{wrong}"), "").await.2["code"], "invalid", "{wrong}");
    }

    assert_eq!(send(&other, "GET /v1/queries", "").await.2["queries"][0]["id"], submitted["id"]);
    assert_eq!(send(&cut_off, "GET /v1/queries", "").await.2, json!({ "queries": [], "complete": false }));
    assert_eq!(send(&cut_off, &format!("GET {path}"), "").await.0, 503);
    assert_eq!(send(&other, &format!("DELETE {path}"), "").await.0, 200);
    assert_eq!(send(&other, &format!("GET {path}"), "").await.0, 404);
}

#[tokio::test]
async fn the_result_of_a_query_without_rows_is_its_count_or_its_error() {
    let router = router(Arc::new(Double::new().await));
    assert_eq!(send(&router, "POST /v1/queries", "SELECT nothing FROM t").await.0, 400);
    let (_, _, refused) = send(&router, "POST /v1/queries", "BEGIN; create /**/ api key k; COMMIT").await;
    assert!(refused["message"].as_str().unwrap().contains("/v1/sql"), "{refused}");
    for (sql, state, key, value) in [
        ("INSERT INTO t VALUES (4, 'four')", "finished", "rows_affected", json!(1)),
        ("FAIL LATE", "failed", "code", json!("unavailable")),
        ("ENDLESS", "failed", "sqlstate", json!("54000")),
    ] {
        let (_, _, status) = send(&router, "POST /v1/queries?wait_ms=30000", sql).await;
        assert_eq!(status["state"], state, "{status}");
        let (_, _, result) =
            send(&router, &format!("GET /v1/queries/{}/results", status["id"].as_str().unwrap()), "").await;
        assert_eq!(result[key], value, "{result}");
    }
}

#[tokio::test]
async fn the_document_the_rules_and_the_router_have_the_same_routes() {
    let router = protect_http(router(Arc::new(Double::new().await)), None);
    let (code, _, document) = send(&router, "GET /v1/openapi.json", "").await;
    assert_eq!(code, 200, "{document}");
    let (mut documented, mut served) = (BTreeSet::new(), BTreeSet::new());
    for (path, item) in document["paths"].as_object().unwrap() {
        let methods = item.as_object().unwrap().keys().filter(|key| *key != "parameters");
        documented.extend(methods.map(|method| (method.to_uppercase(), path.clone())));
        for method in ["GET", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "TRACE"] {
            let (code, _, body) = send(&router, &format!("{method} {}", path.replace(['{', '}'], "")), "").await;
            if code != 405 && !body.to_string().contains("there is no such path") {
                served.insert((method.to_owned(), path.clone()));
            }
        }
    }
    let ruled: BTreeSet<_> = HTTP_ROUTES.iter().map(|row| (row.0.to_owned(), row.1.to_owned())).collect();
    assert_eq!(documented, ruled);
    assert_eq!(served, ruled);
}

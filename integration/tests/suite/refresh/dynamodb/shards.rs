//! Shards that close, split and expire, which the emulator lacks. The mock follows the API reference of DynamoDB Streams.
use ancho_core::{
    clock::now_ms,
    error::ErrorKind,
    source::{
        Secret,
        remote::{Remote, RemoteKind},
    },
};
use ancho_integration::run;
use ancho_sources::changes::{Event, Followed, Position};
use anyhow::{Context, bail, ensure};
use arrow::{array::AsArray, datatypes::Int64Type};
use axum::{
    Router,
    http::{HeaderMap, StatusCode},
};
use serde_json::{Value, json};

use super::{action, serve};

/// In the second, the shard `old` is done, and `parent` is read up to its record 1.
const RELEASED_TOKENS: &str = include_str!("../../../../fixtures/ca846580/dynamodb_positions.jsonl");

async fn respond(headers: HeaderMap, body: String) -> (StatusCode, String) {
    let request: Value = serde_json::from_str(&body).unwrap_or_default();
    let text = |name: &str| request[name].as_str().unwrap_or_default();
    let shard = |id: &str, parent: &str| json!({"ShardId": id, "ParentShardId": parent});
    let page = |id: &str, next: Option<&str>| {
        let change = json!({"SequenceNumber": id, "Keys": {"id": {"N": id}}, "NewImage": {"id": {"N": id}}});
        json!({"Records": [{"eventName": "INSERT", "dynamodb": change}], "NextShardIterator": next})
    };
    let response = match (action(&headers), text("ShardIterator")) {
        ("DescribeTable", _) => json!({"Table": {
            "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
            "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "N"}],
            "StreamSpecification": {"StreamEnabled": true, "StreamViewType": "NEW_IMAGE"}, "LatestStreamArn": "arn",
        }}),
        ("Scan", _) => json!({"Items": []}),
        ("DescribeStream", _) => {
            let (shards, last) = match text("ExclusiveStartShardId") {
                "" => ([shard("left", "parent"), shard("old", "expired")], Some("old")),
                _ => ([shard("parent", "old"), shard("right", "parent")], None),
            };
            json!({"StreamDescription": {"StreamStatus": "ENABLED", "Shards": shards, "LastEvaluatedShardId": last}})
        }
        ("GetShardIterator", _) => json!({"ShardIterator": format!("{}@{}", text("ShardId"), text("SequenceNumber"))}),
        (_, "parent@1") => json!({"Records": [], "NextShardIterator": "later"}),
        (_, "later") => page("2", Some("parent@2")),
        (_, "parent@2") => page("3", None),
        (_, "left@") => page("4", Some("end")),
        (_, "right@") => page("5", Some("end")),
        (_, "left@4" | "right@5" | "end") => json!({"Records": [], "NextShardIterator": "end"}),
        _ => return (StatusCode::BAD_REQUEST, json!({"__type": "x#TrimmedDataAccessException"}).to_string()),
    };
    (StatusCode::OK, response.to_string())
}

#[test]
fn parents_are_read_before_children_and_gaps_are_noticed() {
    run(async {
        let url = serve(Router::new().fallback(respond)).await?;
        let params = [
            ("endpoint_url", url.as_str()),
            ("dynamodb_aws_access_key_id", "k"),
            ("dynamodb_aws_secret_access_key", "s"),
        ];
        let params = params.into_iter().map(|(key, value)| (key.to_owned(), Secret::new(value))).collect();
        let source =
            ancho_sources::changes(&Remote { kind: RemoteKind::Dynamodb, from: "dynamodb:t".to_owned(), params })?;
        let columns = Followed {
            schema: source.describe().await?.schema(),
            primary_key: vec!["id".to_owned()],
            all_columns: true,
        };
        let start = now_ms() - 60_000;
        let released = RELEASED_TOKENS.lines().nth(1).context("no second position")?;
        let mut stored = Position { token: released.to_owned(), order: Some(start) };
        // Each commit is followed by a restart.
        for (expected, has_caught_up) in [(vec![2_i64, 3], false), (vec![4, 5], true), (Vec::new(), true)] {
            let (mut stream, mut ids) = (source.follow("s", &stored, &columns).await?, Vec::<i64>::new());
            stored = loop {
                match stream.next().await? {
                    Event::Changes(changes) => {
                        ids.extend(changes.rows.column(0).as_primitive::<Int64Type>().iter().flatten())
                    }
                    Event::Commit { position, .. } => break position,
                    other => bail!("{other:?}"),
                }
            };
            ensure!(
                ids == expected && (stored.order > Some(start + 1000)) == has_caught_up,
                "{ids:?} up to {stored:?}"
            );
        }
        for (token, order) in [
            (released.replace('1', "0"), start),
            (released.replace(r#""arn""#, r#""former""#), start),
            (released.to_owned(), start - 86_400_000),
        ] {
            let position = Position { token, order: Some(order) };
            let event = match source.follow("s", &position, &columns).await {
                Ok(mut stream) => stream.next().await,
                Err(error) => Err(error),
            };
            ensure!(event.as_ref().is_err_and(|error| error.kind == ErrorKind::Corrupt), "{position:?}: {event:?}");
        }
        Ok(())
    });
}

//! Look-ups by key.
use ancho_core::{
    compute::Compute,
    error::ErrorKind,
    lookup::{MAX_LOOKUPS, Shape, Target},
};
use ancho_proto::v1::{lookup_client::LookupClient, lookup_stream_client::LookupStreamClient};
use arrow::array::ArrayRef;

use super::*;
use crate::lookup::LookupService;

#[tokio::test(flavor = "multi_thread")]
async fn each_look_up_of_a_call_has_its_own_version_and_result() {
    let dir = tempfile::tempdir().unwrap();
    let node = Node::start(dir.path()).await;
    node.assign(1, vec![proto::Assignment { primary_key: vec!["k".into()], ..assignment(1, 1, 0, &[]) }]).await;
    let (first, second) = (WriteId::new(), WriteId::new());
    node.stage(first, "a", false, &[(1, 1, rows(0..10))]).await.unwrap();
    node.seal(first, false, &[(1, 1, 10)]).await.unwrap();
    node.publish(first, &[(1, 1, 1)]).await.unwrap();
    // Committed, but its owner was not told.
    node.stage(second, "a", false, &[(1, 1, rows(10..20))]).await.unwrap();
    node.seal(second, false, &[(1, 1, 10)]).await.unwrap();

    let (listener, address) = server::listen(([127, 0, 0, 1], 0).into()).await.unwrap();
    let stop = CancellationToken::new();
    let (calls, streams) = LookupService::servers(Arc::clone(&node.host), Compute::start().unwrap(), stop.clone());
    let serving = tokio::spawn(server::serve(listener, Routes::new(calls).add_service(streams), stop.clone()));
    let mut client = LookupClient::connect(format!("http://{address}")).await.unwrap();

    let shape = Shape::new(&table_schema(), &[0], &[0, 1]).unwrap();
    let ask = |epoch: u64, version: u64, write: WriteId, key: i64| {
        let at = Target { partition: PartitionId(1), epoch, version, write_id: Some(write) };
        let keys: ArrayRef = Arc::new(Int64Array::from(vec![key]));
        shape.request(at, &[keys]).unwrap()
    };
    let other_columns = proto::GetLookup { digest: 1, ..ask(1, 1, first, 4) };
    let mut lookups = vec![ask(1, 2, second, 14), ask(1, 1, first, 14), ask(2, 1, first, 4), other_columns];
    lookups.resize(MAX_LOOKUPS + 1, ask(1, 1, first, 3));
    let mut request = proto::GetRequest { executor_id: node.host.executor_id().to_owned(), lookups };
    let mut streaming = LookupStreamClient::connect(format!("http://{address}")).await.unwrap();
    let (mut requests, sent) = futures::channel::mpsc::channel::<proto::GetRequest>(1);
    let mut replies = streaming.get(sent).await.unwrap().into_inner();
    // From the files, then from memory.
    for _ in 0..2 {
        let results = client.get(request.clone()).await.unwrap().into_inner().results;
        requests.try_send(request.clone()).unwrap();
        assert_eq!(replies.message().await.unwrap().unwrap().results, results);
        let found = |at: usize| shape.rows(&results[at]);
        assert_eq!(found(0).unwrap(), Some(rows(14..15)));
        assert_eq!(found(1).unwrap(), Some(rows(0..0)));
        assert_eq!(found(2).unwrap_err().kind, ErrorKind::StaleRoute);
        assert_eq!(found(3).unwrap(), None);
        assert_eq!(found(MAX_LOOKUPS - 1).unwrap(), Some(rows(3..4)));
        assert_eq!(found(MAX_LOOKUPS).unwrap(), None);
    }
    request.executor_id = "another".into();
    assert_eq!(Error::from(client.get(request.clone()).await.unwrap_err()).kind, ErrorKind::StaleRoute);
    let mut refused = streaming.get(futures::stream::iter([request])).await.unwrap().into_inner();
    assert_eq!(Error::from(refused.message().await.unwrap_err()).kind, ErrorKind::StaleRoute);

    // The first stream is still open.
    stop.cancel();
    tokio::time::timeout(Duration::from_secs(100), serving).await.expect("a stream holds the server").unwrap().unwrap();
    assert!(!matches!(replies.message().await, Ok(Some(_))));
}

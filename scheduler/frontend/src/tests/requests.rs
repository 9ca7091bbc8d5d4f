//! The context that calls of the service carry.
use std::collections::BTreeSet;

use arrow_flight::Action;

use super::{Setup, rows};
use crate::request::Principal;

#[tokio::test]
async fn every_call_carries_the_principal_and_the_deadline_of_its_client() {
    let mut setup = Setup::new().await;
    setup.client.set_header("grpc-timeout", "60S");
    setup.query("SELECT 1").await.unwrap();
    setup.client.execute_update("INSERT INTO t VALUES (4, 'four')".into(), None).await.unwrap();
    let catalogs = setup.client.get_catalogs().await.unwrap();
    rows(&mut setup.client, catalogs).await.unwrap();
    setup.client.do_action(Action::new("ancho.cluster_status", "")).await.unwrap();

    let calls = setup.double.calls.lock().unwrap();
    let methods: BTreeSet<_> = calls.iter().map(|(method, _)| *method).collect();
    assert_eq!(methods, BTreeSet::from(["action", "catalog", "prepare", "query", "update"]));
    for (method, context) in calls.iter() {
        assert!(context.principal == Principal::Anonymous && context.deadline.is_some(), "{method}: {context:?}");
    }
}

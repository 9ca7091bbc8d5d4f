//! Flight's calls around a statement: polling, cancelling, renewing, session options, and undecodable requests.
use std::sync::atomic::Ordering;

use arrow::{array::AsArray, datatypes::DataType};
use arrow_flight::{
    Action, CancelFlightInfoRequest, CancelFlightInfoResult, CancelStatus, FlightDescriptor, FlightEndpoint,
    FlightInfo, RenewFlightEndpointRequest,
    sql::{CommandStatementQuery, ProstMessageExt},
};
use bytes::Bytes;
use prost::Message;
use tonic::Code;

use super::{Client, Setup, client, rows, status, texts};
use crate::flight::undecodable_as_invalid;

async fn act(client: &mut Client, name: &str, body: Vec<u8>) -> Bytes {
    client.do_action(Action::new(name, body)).await.unwrap().message().await.unwrap().unwrap().body
}

async fn cancel(client: &mut Client, info: &FlightInfo) -> CancelStatus {
    let answer = act(client, "CancelFlightInfo", CancelFlightInfoRequest::new(info.clone()).encode_to_vec()).await;
    CancelFlightInfoResult::decode(answer).unwrap().status()
}

/// Polls until the statement has ended.
async fn polled(client: &mut Client, sql: &str) -> FlightInfo {
    let command = CommandStatementQuery { query: sql.to_owned(), transaction_id: None };
    let mut descriptor = FlightDescriptor::new_cmd(command.as_any().encode_to_vec());
    loop {
        let poll = client.inner_mut().poll_flight_info(descriptor).await.unwrap().into_inner();
        let Some(next) = poll.flight_descriptor else {
            assert_eq!(poll.progress, Some(1.0));
            return poll.info.unwrap();
        };
        descriptor = next;
    }
}

#[tokio::test]
async fn a_polled_statement_runs_once_however_often_it_is_fetched() {
    let mut setup = Setup::new().await;
    let query = polled(&mut setup.client, "SELECT id FROM t ORDER BY id").await;
    assert_eq!(query.total_records, 3);
    let insert = polled(&mut setup.client, "INSERT INTO t VALUES (4, 'four')").await;
    for _ in 0..2 {
        assert_eq!(texts(&rows(&mut setup.client, query.clone()).await.unwrap().1, 0), ["1", "2", "3"]);
        assert_eq!(texts(&rows(&mut setup.client, insert.clone()).await.unwrap().1, 0), ["1"]);
    }
    assert_eq!(setup.double.updates.load(Ordering::SeqCst), 1);
    assert_eq!(cancel(&mut setup.client, &insert).await, CancelStatus::NotCancellable);

    let request = RenewFlightEndpointRequest::new(query.endpoint[0].clone());
    let renewed =
        FlightEndpoint::decode(act(&mut setup.client, "RenewFlightEndpoint", request.encode_to_vec()).await).unwrap();
    assert_eq!(renewed.ticket, query.endpoint[0].ticket);
    assert!(renewed.expiration_time.is_some());
}

#[tokio::test]
async fn a_cancelled_ticket_cannot_be_fetched() {
    let mut setup = Setup::new().await;
    let planned = setup.client.execute("SELECT 1".into(), None).await.unwrap();
    for info in [planned, polled(&mut setup.client, "SELECT 1").await] {
        for _ in 0..2 {
            assert_eq!(cancel(&mut setup.client, &info).await, CancelStatus::Cancelled);
        }
        assert_eq!(status(rows(&mut setup.client, info).await.unwrap_err()).code(), Code::Cancelled);
    }
    assert_eq!(setup.query("SELECT 1").await.unwrap().1.num_rows(), 1);
}

#[tokio::test]
async fn a_ticket_keeps_the_settings_of_its_session() {
    let mut setup = Setup::new().await;
    // The options {"timezone": "+2"} and {"x": "+2"}, and the errors {"x": INVALID_NAME}.
    let options = b"\x0a\x10\x0a\x08timezone\x12\x04\x0a\x02+2\x0a\x09\x0a\x01x\x12\x04\x0a\x02+2";
    let errors = act(&mut setup.client, "SetSessionOptions", options.to_vec()).await;
    assert_eq!(errors.as_ref(), b"\x0a\x07\x0a\x01x\x12\x02\x08\x01");
    let info = setup.client.execute("SELECT 1".into(), None).await.unwrap();
    assert_eq!(act(&mut setup.client, "CloseSession", Vec::new()).await.as_ref(), b"\x08\x01");
    rows(&mut client(setup.handle.flight_addr).await, info).await.unwrap();
    setup.query("SELECT 1").await.unwrap();

    let calls = setup.double.calls.lock().unwrap();
    let zones: Vec<_> = calls.iter().map(|(_, context)| context.settings.time_zone.as_deref()).collect();
    assert_eq!(zones, [Some("+02:00"), Some("+02:00"), None, None]);
}

#[tokio::test]
async fn every_standard_info_is_given_and_unknown_parameter_types_are_null() {
    let mut setup = Setup::new().await;
    let info = setup.client.get_sql_info(Vec::new()).await.unwrap();
    let (_, batch) = rows(&mut setup.client, info).await.unwrap();
    let expected = (0..=5).chain(8..=11).chain(100..=101).chain(500..=576);
    assert_eq!(texts(&batch, 0), expected.map(|number: i32| number.to_string()).collect::<Vec<_>>());
    let isolation = texts(&batch, 0).iter().position(|number| number == "562").unwrap();
    assert_eq!(batch.column(1).as_union().value(isolation).data_type(), &DataType::Int64);

    let statement = setup.client.prepare("SELECT ?".into(), None).await.unwrap();
    assert_eq!(statement.parameter_schema().unwrap().field(0).data_type(), &DataType::Null);
}

#[test]
fn only_the_internal_errors_of_the_transport_become_invalid() {
    let code = |status: tonic::Status| {
        let response = undecodable_as_invalid(status.into_http::<tonic::body::Body>());
        tonic::Status::from_header_map(response.headers()).unwrap().code()
    };
    assert_eq!(code(tonic::Status::internal("failed to decode Protobuf message")), Code::InvalidArgument);
    assert_eq!(code(ancho_core::error::Error::internal("a bug").into()), Code::Internal);
}

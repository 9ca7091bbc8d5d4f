//! What tonic reports when a peer breaks off a call, provoked with raw HTTP/2 frames.
use arrow_flight::{Action, flight_service_client::FlightServiceClient};
use futures::TryStreamExt;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};
use tonic::transport::Endpoint;

use crate::runtime::error::{Error, ErrorKind};

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

fn frame(kind: u8, flags: u8, stream: u8, payload: &[u8]) -> Vec<u8> {
    [&[0, 0, u8::try_from(payload.len()).unwrap(), kind, flags, 0, 0, 0, stream], payload].concat()
}

/// The error of a call whose peer reads the request, sends `reply` and closes the connection.
async fn error_after(reply: Vec<u8>) -> Error {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = Endpoint::from_shared(format!("http://{}", listener.local_addr().unwrap())).unwrap();
    tokio::spawn(async move {
        let (mut socket, _) = listener.accept().await.unwrap();
        socket.read_exact(&mut [0; 24]).await.unwrap();
        socket.write_all(&frame(SETTINGS, 0, 0, &[])).await.unwrap();
        let mut head = [0; 9];
        while !(head[3] == DATA && head[4] & END_STREAM != 0) {
            socket.read_exact(&mut head).await.unwrap();
            socket.read_exact(&mut vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))]).await.unwrap();
        }
        socket.write_all(&reply).await.unwrap();
        socket.shutdown().await.unwrap();
        let _ = socket.read_to_end(&mut Vec::new()).await;
    });
    let mut client = FlightServiceClient::new(endpoint.connect().await.unwrap());
    let call = async { client.do_action(Action::default()).await?.into_inner().try_collect::<Vec<_>>().await };
    Error::from(call.await.unwrap_err())
}

#[tokio::test]
async fn a_call_that_the_peer_breaks_off_can_be_retried() {
    // 0x88 is `:status: 200` in HPACK's static table.
    let started = frame(HEADERS, END_HEADERS, 1, &[0x88]);
    let mut endings = vec![Vec::new()];
    // NO_ERROR (as after a missed keep-alive), INTERNAL_ERROR, CANCEL, ENHANCE_YOUR_CALM
    for reason in [0, 2, 8, 11] {
        endings.push(frame(RST_STREAM, 0, 1, &[0, 0, 0, reason]));
        endings.push(frame(GOAWAY, 0, 0, &[0, 0, 0, 0, 0, 0, 0, reason]));
    }
    let mut replies = endings.clone();
    endings.push(frame(DATA, END_STREAM, 1, &[]));
    endings.push(frame(DATA, END_STREAM, 1, &[0, 0, 0]));
    endings.push(frame(DATA, END_STREAM, 1, &[0, 0, 0, 0, 9, 1]));
    replies.extend(endings.into_iter().map(|ending| [started.clone(), ending].concat()));
    for reply in replies {
        let error = error_after(reply.clone()).await;
        assert_eq!(error.kind, ErrorKind::Unavailable, "{reply:?}: {error}");
    }
}

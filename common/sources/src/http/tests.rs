//! The effects of the client's parameters, against a server on loopback that counts connections and requests.
use std::{io, sync::Arc, time::Duration};

use ancho_core::{
    error::{ErrorKind, Result},
    source::{
        Secret,
        remote::{
            Remote, RemoteKind,
            http::{Request, pagination},
        },
    },
};
use arrow::array::{AsArray, RecordBatch};
use datafusion::prelude::{col, lit};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::Barrier,
    time::{sleep, timeout},
};

use super::{Api, read};
use crate::table::{ScanRequest, SourceTable};

/// Shorter than the default `pool_idle_timeout`.
const DEADLINE: Duration = Duration::from_secs(60);

#[derive(Default)]
struct Seen {
    opened: usize,
    closed: usize,
    unanswered: usize,
    most_unanswered: usize,
    /// The request line and headers of each request.
    heads: Vec<String>,
}

/// The URL of a server that answers `[1, 2]` whenever `together` requests are waiting. `/paged` links to itself.
async fn serve(together: usize) -> (String, Arc<Mutex<Seen>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (seen, barrier) = (Arc::new(Mutex::new(Seen::default())), Arc::new(Barrier::new(together)));
    let shared = Arc::clone(&seen);
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let (seen, barrier) = (Arc::clone(&shared), Arc::clone(&barrier));
            seen.lock().opened += 1;
            tokio::spawn(async move {
                // A reset ends a connection too.
                let _ = answer(socket, &seen, &barrier).await;
                seen.lock().closed += 1;
            });
        }
    });
    (url, seen)
}

async fn answer(socket: TcpStream, seen: &Mutex<Seen>, barrier: &Barrier) -> io::Result<()> {
    let mut socket = BufReader::new(socket);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if socket.read_line(&mut head).await? == 0 {
                return Ok(());
            }
        }
        let link = if head.starts_with("GET /paged") { "link: </paged>; rel=next\r\n" } else { "" };
        {
            let mut seen = seen.lock();
            seen.heads.push(head);
            seen.unanswered += 1;
            seen.most_unanswered = seen.most_unanswered.max(seen.unanswered);
        }
        barrier.wait().await;
        // A slow answer gives requests beyond a limit the time to arrive.
        sleep(Duration::from_millis(10)).await;
        seen.lock().unanswered -= 1;
        socket.write_all(format!("HTTP/1.1 200 OK\r\n{link}content-length: 6\r\n\r\n[1, 2]").as_bytes()).await?;
    }
}

fn remote(url: &str, params: &[(&str, &str)]) -> Remote {
    let params = params.iter().map(|(key, value)| ((*key).to_owned(), Secret::new(*value))).collect();
    Remote { kind: RemoteKind::Http, from: url.to_owned(), params }
}

async fn fetch(url: &str, params: &[(&str, &str)]) -> Result<Vec<RecordBatch>> {
    let api = Api::of(&remote(url, params))?;
    api.fetch(Request::default(), 100).await
}

#[tokio::test]
async fn connect_timeout_ends_a_handshake_that_gets_no_answer() {
    // The system accepts connections for it, and nothing reads them.
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let params = [("connect_timeout", "20ms"), ("client_timeout", "5s"), ("max_retries", "0")];
    let error = fetch(&url, &params).await.unwrap_err();
    assert!(error.kind == ErrorKind::Unavailable && error.message.contains("`connect_timeout`"), "{error}");
}

#[tokio::test]
async fn the_caller_chooses_the_advice_about_refused_credentials() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            let (mut socket, mut head) = (BufReader::new(socket), String::new());
            while !head.ends_with("\r\n\r\n") && socket.read_line(&mut head).await.unwrap() > 0 {}
            socket.write_all(b"HTTP/1.1 401 No\r\nconnection: close\r\ncontent-length: 0\r\n\r\n").await.unwrap();
        }
    });
    let plain = Api::of(&remote(&url, &[])).unwrap().get(&Request::default(), "", &[]).await.unwrap_err();
    assert!(plain.kind == ErrorKind::Invalid && plain.message.ends_with("answers 401 Unauthorized"), "{plain}");
    let advised = fetch(&url, &[]).await.unwrap_err();
    assert!(advised.message.contains("401 Unauthorized; check `http_username`"), "{advised}");
}

#[tokio::test]
async fn connections_are_reused_unless_none_may_be_idle() {
    for (max_idle, is_reused) in [("0", false), ("1", true)] {
        let (url, seen) = serve(1).await;
        for _ in 0..6 {
            fetch(&url, &[("pool_max_idle_per_host", max_idle)]).await.unwrap();
        }
        let opened = seen.lock().opened;
        assert_eq!(opened < 6, is_reused, "{opened} connections with {max_idle} idle");
    }
}

#[tokio::test]
async fn an_idle_connection_is_closed_after_its_timeout() {
    let (url, seen) = serve(1).await;
    fetch(&url, &[("pool_idle_timeout", "50ms")]).await.unwrap();
    let is_closed = || seen.lock().closed == 1;
    let closed = async {
        while !is_closed() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(timeout(DEADLINE, closed).await.is_ok(), "the connection is still open");
}

#[tokio::test]
async fn a_scan_sends_as_many_requests_at_once_as_it_may() {
    let filters = [col("request_path").in_list((0..8).map(|number| lit(format!("/{number}"))).collect(), false)];
    for (limit, parallelism) in [(1_usize, 4), (2, 4), (4, 2), (4, 1)] {
        let ((url, seen), text) = (serve(limit).await, limit.to_string());
        let source = remote(&url, &[("allowed_request_paths", "/*"), ("max_concurrent_requests", text.as_str())]);
        let api = Api::of(&source).unwrap();
        let request = ScanRequest { projection: &[0, 1, 2, 3, 4, 5], filters: &filters, limit: None, parallelism };
        let mut streams = Vec::new();
        for split in api.splits(request).await.unwrap() {
            streams.push(read(&source, split, api.schema(), 100).await.unwrap());
        }
        let (mut batches, mut rows) = (stream::select_all(streams), 0);
        while let Some(batch) = timeout(DEADLINE, batches.next()).await.unwrap() {
            rows += batch.unwrap().num_rows();
        }
        let most = seen.lock().most_unanswered;
        assert_eq!((rows, most), (16, limit), "with {parallelism} streams");
    }
}

#[tokio::test]
async fn an_api_of_an_earlier_release_keeps_its_definition_and_follows_links() {
    let stored = remote(&format!("{}/paged", serve(1).await.0), &[]);
    let (mut applied, mut new) = (stored.clone(), stored.clone());
    pagination::set_default(&mut applied, Some(&stored));
    pagination::set_default(&mut new, None);
    assert_eq!(applied, stored);
    for api in [&stored, &new] {
        let error = Api::of(api).unwrap().fetch(Request::default(), 100).await.unwrap_err();
        assert!(error.message.contains("leads back"), "{error}");
    }
    pagination::set_default(&mut applied, Some(&new));
    assert_eq!(applied, new);
}

#[tokio::test]
async fn the_user_name_is_sent_and_text_is_one_row() {
    let (url, seen) = serve(1).await;
    let batches = fetch(&url, &[("http_username", "me"), ("file_format", "text")]).await.unwrap();
    let contents: Vec<&str> = batches[0]["content"].as_string_view().iter().flatten().collect();
    assert_eq!(contents, ["[1, 2]"]);
    let head = seen.lock().heads.remove(0);
    assert!(head.contains("authorization: Basic bWU6\r\n"), "{head}");
}

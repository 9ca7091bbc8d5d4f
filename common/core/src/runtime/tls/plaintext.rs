//! Tells a plaintext client, in its own protocol, that the port requires TLS. Its requests reach no server.
use std::io;

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy, sink},
    net::TcpStream,
};

use super::setup::Port;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// HTTP/2's limit unless a server announces another.
const MAX_FRAME: usize = 16 << 10;

const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// Answers until the client leaves; the caller limits the time.
pub(super) async fn refuse(mut stream: TcpStream, port: Port) -> io::Result<()> {
    // Shorter than 127 bytes each, so that one byte of HPACK holds the length.
    let message = match port {
        Port::Internal => "this port requires mutual TLS: it is for nodes that are started with --tls-dir",
        Port::Flight => "this port requires TLS: connect with grpc+tls://",
        Port::Http | Port::Metrics => "this port requires TLS: connect with https://",
    };
    let mut start = [0; 4];
    stream.read_exact(&mut start).await?;
    if PREFACE.starts_with(&start) {
        stream.read_exact(&mut [0; PREFACE.len() - 4]).await?;
        return refuse_calls(stream, message).await;
    }
    let length = message.len() + 1;
    let head = format!("HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\ncontent-length: {length}");
    stream.write_all(format!("{head}\r\nconnection: close\r\n\r\n{message}\n").as_bytes()).await?;
    stream.shutdown().await?;
    // Closing with unread bytes would reset the connection, and the answer could be lost.
    copy(&mut stream, &mut sink()).await.map(drop)
}

/// Ends each gRPC call as `UNAVAILABLE`.
async fn refuse_calls(mut stream: TcpStream, message: &str) -> io::Result<()> {
    let mut answer = Vec::new();
    let fields =
        [(":status", "200"), ("content-type", "application/grpc"), ("grpc-status", "14"), ("grpc-message", message)];
    for (name, value) in fields {
        answer.extend([0, name.len() as u8]);
        answer.extend_from_slice(name.as_bytes());
        answer.push(value.len() as u8);
        answer.extend_from_slice(value.as_bytes());
    }
    stream.write_all(&frame(SETTINGS, 0, &[0; 4], &[])).await?;
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head).await?;
        let length = u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize;
        if length > MAX_FRAME {
            return Ok(());
        }
        let mut payload = vec![0; length];
        stream.read_exact(&mut payload).await?;
        let (kind, flags, id) = (head[3], head[4], &head[5..]);
        let reply = match kind {
            HEADERS => frame(HEADERS, END_STREAM | END_HEADERS, id, &answer),
            SETTINGS if flags & ACK == 0 => frame(SETTINGS, ACK, id, &[]),
            PING if flags & ACK == 0 => frame(PING, ACK, id, &payload),
            _ => continue,
        };
        stream.write_all(&reply).await?;
    }
}

fn frame(kind: u8, flags: u8, id: &[u8], payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags][..], id, payload].concat()
}

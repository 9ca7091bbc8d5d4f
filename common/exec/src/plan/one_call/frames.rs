//! The bodies of gRPC calls as streams of frames, whose messages are not decoded.
use std::{
    future::poll_fn,
    pin::Pin,
    task::{Context, Poll},
};

use ancho_core::rpc::Frame;
use bytes::Bytes;
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use http::{HeaderMap, Request};
use tonic::{
    Status,
    body::Body,
    codegen::{Body as HttpBody, Service},
};

use super::MARK;

/// Bytes before a gRPC message: a flag and the length.
const PREFIX: usize = 5;

pub(super) type Frames = BoxStream<'static, Result<Frame<Bytes>, Status>>;

pub(super) fn of(mut body: Body) -> Frames {
    stream::poll_fn(move |context| Pin::new(&mut body).poll_frame(context)).fuse().boxed()
}

pub(super) fn data(bytes: Bytes) -> Frames {
    stream::iter([Ok(Frame::data(bytes))]).boxed()
}

pub(super) fn body(frames: Frames) -> Body {
    Body::new(Streamed(frames))
}

struct Streamed(Frames);

impl HttpBody for Streamed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        self.0.poll_next_unpin(context)
    }
}

/// The data up to the end or the first error.
pub(super) async fn read(mut frames: Frames) -> Bytes {
    let mut bytes = Vec::new();
    while let Some(Ok(frame)) = frames.next().await {
        if let Some(data) = frame.data_ref() {
            bytes.extend_from_slice(data);
        }
    }
    bytes.into()
}

/// Discards the frames up to the end or the first error.
pub(super) async fn drain(frames: &mut Frames) {
    while let Some(Ok(_)) = frames.next().await {}
}

pub(super) fn trailers(status: &Status) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    // Only invalid metadata fails, after the code is written.
    let _ = status.add_header(&mut trailers);
    trailers
}

pub(super) async fn call<S: Service<Request<Body>>>(
    mut service: S,
    request: Request<Body>,
) -> Result<S::Response, S::Error> {
    poll_fn(|context| service.poll_ready(context)).await?;
    service.call(request).await
}

/// Separates the rows of a response from the replies that follow them, without copying the rows.
#[derive(Debug, Default)]
pub(super) struct Splitter {
    /// Bytes seen of the current message's prefix, and the last four of them.
    prefix: usize,
    length: u32,
    /// Bytes of the current message that are still to come.
    left: usize,
    /// From the mark on.
    rest: Vec<u8>,
    is_complete: bool,
}

impl Splitter {
    /// The part of the next frame that belongs to the rows.
    pub(super) fn rows(&mut self, frame: Frame<Bytes>) -> Frame<Bytes> {
        self.is_complete |= frame.is_trailers();
        frame.map_data(|mut data| {
            let rows = if self.rest.is_empty() { self.before_mark(&data) } else { 0 };
            self.rest.extend_from_slice(&data[rows..]);
            data.truncate(rows);
            data
        })
    }

    fn before_mark(&mut self, data: &[u8]) -> usize {
        let mut at = 0;
        while at < data.len() {
            if self.left > 0 {
                let skipped = self.left.min(data.len() - at);
                self.left -= skipped;
                at += skipped;
            } else if self.prefix == 0 && data[at] == MARK {
                break;
            } else {
                self.length = (self.length << 8) | u32::from(data[at]);
                self.prefix = (self.prefix + 1) % PREFIX;
                if self.prefix == 0 {
                    self.left = self.length as usize;
                }
                at += 1;
            }
        }
        at
    }

    /// Empty if the response broke off.
    pub(super) fn replies(&self) -> Bytes {
        self.rest.get(1..).filter(|_| self.is_complete).map(Bytes::copy_from_slice).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_end_at_the_mark_wherever_frames_are_cut() {
        let rows = [&[0, 0, 0, 0, 0][..], &[0, 0, 0, 1, MARK], &[MARK; 256 + MARK as usize]].concat();
        let replies = [0, 0, 0, 0, 1, MARK];
        let response = [&rows[..], &[MARK], &replies].concat();
        for size in 1..=response.len() {
            let (mut splitter, mut seen) = (Splitter::default(), Vec::<u8>::new());
            for part in response.chunks(size) {
                let frame = splitter.rows(Frame::data(Bytes::copy_from_slice(part)));
                seen.extend_from_slice(frame.data_ref().unwrap());
            }
            assert_eq!(seen, rows);
            assert!(splitter.replies().is_empty());
            assert!(splitter.rows(Frame::trailers(HeaderMap::new())).is_trailers());
            assert_eq!(splitter.replies().to_vec(), replies);
        }
    }
}

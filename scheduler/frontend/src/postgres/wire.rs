//! Messages on a socket: bounded on the way in, and buffered on the way out.
use std::{future::pending, time::Duration};

use ancho_core::{
    error::Error,
    tls::{Connection, Socket},
};
use bytes::{Buf, BytesMut};
use metrics::counter;
use pgwire::messages::{
    DecodeContext, Message, PgWireFrontendMessage as Frontend, ProtocolVersion, SslNegotiationMetaMessage,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_util::sync::CancellationToken;
use tonic::transport::server::Connected;

use super::failure::{BAD_ENCODING, CONNECTION_FAILURE, Failure, LIMIT_EXCEEDED, Result};

pub(super) const FATAL_ERRORS: &str = "ancho_postgres_fatal_errors_total";

const MAX_MESSAGE_BYTES: usize = 64 << 20;
const MAX_LOGIN_BYTES: usize = 10_000;
/// How much is read ahead, and how much output waits for the end of a round trip.
const BUFFER_BYTES: usize = 64 << 10;
/// How long the last error waits for a client that does not read.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Wire {
    socket: Socket,
    input: BytesMut,
    /// Whole messages that are not written yet.
    pub output: Vec<u8>,
    scratch: BytesMut,
    limit: usize,
    /// If it stays set, a write was interrupted, maybe inside a message.
    is_writing: bool,
}

impl Wire {
    pub fn new(socket: Socket) -> Self {
        let (input, scratch) = (BytesMut::new(), BytesMut::new());
        Self { socket, input, output: Vec::new(), scratch, limit: MAX_LOGIN_BYTES, is_writing: false }
    }

    pub fn connection(&self) -> Connection {
        self.socket.connect_info()
    }

    pub async fn start_tls(self) -> Option<Self> {
        self.socket.start_postgres_tls().await.map(Self::new)
    }

    pub fn logged_in(&mut self) {
        self.limit = MAX_MESSAGE_BYTES;
    }

    pub fn has_input(&self) -> bool {
        !self.input.is_empty()
    }

    /// One of the messages that open a connection, which have no type byte.
    pub async fn receive_first(&mut self) -> Result<Frontend> {
        self.read_message(0).await?;
        let mut context = DecodeContext::new(ProtocolVersion::PROTOCOL3_0);
        let mut message = Frontend::decode(&mut self.input, &context)?;
        if matches!(message, Some(Frontend::SslNegotiation(SslNegotiationMetaMessage::None))) {
            context.awaiting_frontend_ssl = false;
            message = Frontend::decode(&mut self.input, &context)?;
        }
        message.ok_or_else(|| Failure::malformed("it is too short"))
    }

    /// Waits for the next message, and returns its type byte. Dropping the future loses nothing.
    pub async fn peek(&mut self) -> Result<u8> {
        self.read_message(1).await?;
        Ok(self.input[0])
    }

    /// The next message. Dropping the future loses nothing.
    pub async fn receive(&mut self) -> Result<Frontend> {
        let length = self.read_message(1).await?;
        let mut message = self.input.split_to(length);
        if length > 16 * BUFFER_BYTES {
            self.input = BytesMut::from(&self.input[..]);
        }
        check_text(message[0], &message[5..])?;
        let mut context = DecodeContext::new(ProtocolVersion::PROTOCOL3_0);
        (context.awaiting_frontend_ssl, context.awaiting_frontend_startup) = (false, false);
        Frontend::decode(&mut message, &context)?.ok_or_else(|| Failure::malformed("it is too short"))
    }

    /// Buffers a message whose length is at `offset`, and returns its size. Memory grows only as its bytes arrive.
    async fn read_message(&mut self, offset: usize) -> Result<usize> {
        self.read_to(offset + 4).await?;
        let length = (&self.input[offset..]).get_u32() as usize;
        if length < 4 {
            return Err(Failure::malformed(format!("its length is {length}")));
        }
        if length > self.limit {
            let text = format!("a message has {length} bytes, and the limit is {}", self.limit);
            return Err(Failure::new(LIMIT_EXCEEDED, text).fatal());
        }
        self.read_to(offset + length).await?;
        Ok(offset + length)
    }

    async fn read_to(&mut self, bytes: usize) -> Result<()> {
        while self.input.len() < bytes {
            if self.input.capacity() - self.input.len() < BUFFER_BYTES / 16 {
                self.input.reserve(BUFFER_BYTES.min(self.limit));
            }
            if self.socket.read_buf(&mut self.input).await? == 0 {
                return Err(Failure::disconnected());
            }
        }
        Ok(())
    }

    /// The outcome of `work`, which is dropped if the client disconnects.
    pub async fn while_open<T>(&mut self, work: impl Future<Output = std::result::Result<T, Error>>) -> Result<T> {
        let closed = async {
            self.read_to(BUFFER_BYTES).await?;
            pending::<Result<T>>().await
        };
        tokio::select! {
            biased;
            outcome = work => Ok(outcome?),
            closed = closed => closed,
        }
    }

    /// The same for work without effects, which a cancel request drops too.
    pub async fn unless_cancelled<T>(
        &mut self,
        cancel: &CancellationToken,
        work: impl Future<Output = std::result::Result<T, Error>>,
    ) -> Result<T> {
        cancel.run_until_cancelled(self.while_open(work)).await.unwrap_or_else(|| Err(Failure::cancelled()))
    }

    pub fn send(&mut self, message: impl Message) -> Result<()> {
        self.scratch.clear();
        message.encode(&mut self.scratch).map_err(|e| Failure::new(LIMIT_EXCEEDED, format!("cannot answer: {e}")))?;
        self.output.extend_from_slice(&self.scratch);
        Ok(())
    }

    pub async fn flush_if_full(&mut self) -> Result<()> {
        if self.output.len() >= BUFFER_BYTES {
            self.write().await?;
            // A fast reader must not keep the thread from other connections.
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    pub async fn flush(&mut self) -> Result<()> {
        self.write().await?;
        self.output.shrink_to(BUFFER_BYTES);
        Ok(())
    }

    async fn write(&mut self) -> Result<()> {
        self.is_writing = true;
        self.socket.write_all(&self.output).await?;
        self.output.clear();
        self.is_writing = false;
        Ok(self.socket.flush().await?)
    }

    /// Ends the connection, and tells the client why.
    pub async fn close(mut self, failure: Failure) {
        let is_told = failure.sqlstate != CONNECTION_FAILURE;
        if is_told {
            counter!(FATAL_ERRORS, "sqlstate" => failure.sqlstate).increment(1);
        }
        let last = async {
            if is_told && !self.is_writing {
                self.send(failure.fatal().response())?;
                self.write().await?;
            }
            self.socket.shutdown().await?;
            if is_told {
                // Closing with unread bytes resets the connection, which can lose the error.
                tokio::io::copy(&mut self.socket, &mut tokio::io::sink()).await?;
            }
            Ok::<_, Failure>(())
        };
        let _ = tokio::time::timeout(CLOSE_TIMEOUT, last).await;
    }
}

/// pgwire would replace invalid UTF-8 in a statement, and cut a query at a zero byte.
fn check_text(message_type: u8, body: &[u8]) -> Result<()> {
    let strings = match message_type {
        b'Q' => 1,
        b'P' => 2,
        _ => return Ok(()),
    };
    let rest = body.splitn(strings + 1, |byte| *byte == 0).nth(strings);
    let rest = rest.filter(|rest| rest.is_empty() == (message_type == b'Q'));
    let rest = rest.ok_or_else(|| Failure::malformed("its statement does not end where it should"))?;
    let text = std::str::from_utf8(&body[..body.len() - rest.len()]);
    text.map(drop).map_err(|_| Failure::new(BAD_ENCODING, "the statement is not valid UTF-8"))
}

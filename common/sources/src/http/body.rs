//! Receives the body of a response, in memory or in a temporary file.
use std::{fs::File, io, sync::Arc, time::Duration};

use ancho_common::error::{Error, Result};
use bytes::Bytes;
use sha2::{Digest, Sha256};
use tokio::{
    io::AsyncWriteExt,
    time::{Instant, timeout_at},
};

use super::connections::request_error;

/// The timeout starts again after so many bytes, so that it limits stalls and not the size of a download.
const BYTES_PER_TIMEOUT: u64 = 4 << 20;

/// Limits of one body, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// A larger one goes to disk.
    pub(super) in_memory: u64,
    /// A larger one is refused.
    pub(super) total: u64,
}

pub(super) enum Body {
    Memory(Bytes),
    /// The file has no name, so it is gone when it is closed. `digest` is its SHA-256 in hexadecimal.
    Disk {
        file: Arc<File>,
        size: u64,
        digest: String,
    },
}

impl Body {
    pub(super) fn size(&self) -> u64 {
        match self {
            Self::Memory(bytes) => bytes.len() as u64,
            Self::Disk { size, .. } => *size,
        }
    }

    /// Of a body whose limits keep it in memory.
    pub(super) fn into_bytes(self) -> Result<Bytes> {
        match self {
            Self::Memory(bytes) => Ok(bytes),
            Self::Disk { .. } => Err(Error::internal("a response was unexpectedly spilled to disk")),
        }
    }
}

pub(super) async fn receive(
    mut response: reqwest::Response,
    limits: Limits,
    mut deadline: Instant,
    timeout: Duration,
) -> Result<Body> {
    let too_large = || Error::invalid(format!("the response is larger than `max_response_bytes`, {}", limits.total));
    if response.content_length().is_some_and(|length| length > limits.total) {
        return Err(too_large());
    }
    let (mut buffer, mut size) = (Vec::new(), 0_u64);
    let mut disk: Option<Spool> = None;
    loop {
        let chunk = timeout_at(deadline, response.chunk()).await.map_err(|_| timed_out(timeout))?;
        let Some(chunk) = chunk.map_err(request_error)? else { break };
        let before = size;
        size += chunk.len() as u64;
        if size > limits.total {
            return Err(too_large());
        }
        buffer.extend_from_slice(&chunk);
        if buffer.len() as u64 > limits.in_memory {
            let spool = match disk.take() {
                Some(spool) => spool,
                None => Spool::new()?,
            };
            disk.insert(spool).write(&buffer).await?;
            buffer.clear();
        }
        if size / BYTES_PER_TIMEOUT > before / BYTES_PER_TIMEOUT {
            deadline = Instant::now() + timeout;
        }
    }
    let Some(mut spool) = disk else { return Ok(Body::Memory(buffer.into())) };
    spool.write(&buffer).await?;
    spool.file.flush().await.map_err(unwritable)?;
    let digest = hex::encode(spool.hash.finalize());
    Ok(Body::Disk { file: Arc::new(spool.file.into_std().await), size, digest })
}

pub(super) fn timed_out(timeout: Duration) -> Error {
    Error::unavailable(format!("the server did not answer within `client_timeout`, {timeout:?}"))
}

struct Spool {
    file: tokio::fs::File,
    hash: Sha256,
}

impl Spool {
    fn new() -> Result<Self> {
        Ok(Self { file: tokio::fs::File::from_std(tempfile::tempfile().map_err(unwritable)?), hash: Sha256::new() })
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        self.hash.update(bytes);
        self.file.write_all(bytes).await.map_err(unwritable)
    }
}

fn unwritable(error: io::Error) -> Error {
    Error::exhausted(format!("the download cannot be written to {}: {error}", std::env::temp_dir().display()))
}

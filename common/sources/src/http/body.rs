//! Receives the body of a response, in memory or in a temporary file.
use std::{fmt::Display, mem::take, sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, Result},
    spool::SpoolFile,
};
use bytes::Bytes;
use sha2::{Digest, Sha256};
use tokio::{
    task::spawn_blocking,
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
    /// `digest` is the file's SHA-256 in hexadecimal.
    Disk {
        file: Arc<SpoolFile>,
        digest: String,
    },
}

impl Body {
    pub(super) fn size(&self) -> u64 {
        match self {
            Self::Memory(bytes) => bytes.len() as u64,
            Self::Disk { file, .. } => file.size(),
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
    let (mut disk, mut hash) = (None, Sha256::new());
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
            hash.update(&buffer);
            disk = Some(append(disk, take(&mut buffer)).await?);
        }
        if size / BYTES_PER_TIMEOUT > before / BYTES_PER_TIMEOUT {
            deadline = Instant::now() + timeout;
        }
    }
    if disk.is_none() {
        return Ok(Body::Memory(buffer.into()));
    }
    hash.update(&buffer);
    Ok(Body::Disk { file: Arc::new(append(disk, buffer).await?), digest: hex::encode(hash.finalize()) })
}

pub(super) fn timed_out(timeout: Duration) -> Error {
    Error::unavailable(format!("the server did not answer within `client_timeout`, {timeout:?}"))
}

/// Creates the file if there is none yet.
async fn append(file: Option<SpoolFile>, bytes: Vec<u8>) -> Result<SpoolFile> {
    let written = spawn_blocking(move || {
        let file = file.map_or_else(|| SpoolFile::create(None), Ok)?;
        file.append(&bytes).map(|_| file)
    });
    written.await.map_err(unwritable)?.map_err(unwritable)
}

fn unwritable(error: impl Display) -> Error {
    Error::exhausted(format!("the download cannot be written to {}: {error}", std::env::temp_dir().display()))
}

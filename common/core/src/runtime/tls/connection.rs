//! What a request knows about the connection that it came over.
use std::{
    net::SocketAddr,
    sync::atomic::{AtomicU64, Ordering},
};

use tokio_util::sync::CancellationToken;

static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// An accepted connection. Each of its requests has it as an extension.
#[derive(Debug, Clone)]
pub struct Connection {
    id: u64,
    peer: SocketAddr,
    is_tls: bool,
    pub(super) closed: CancellationToken,
}

impl Connection {
    /// A connection with a new ID.
    #[must_use]
    pub fn new(peer: SocketAddr, is_tls: bool) -> Self {
        Self { id: NEXT_ID.fetch_add(1, Ordering::Relaxed), peer, is_tls, closed: CancellationToken::new() }
    }

    /// Unique in this process.
    #[must_use]
    pub fn id(&self) -> u64 {
        self.id
    }

    /// The address of the other end.
    #[must_use]
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// Whether the connection is encrypted.
    #[must_use]
    pub fn is_tls(&self) -> bool {
        self.is_tls
    }

    /// Cancelled when the connection closes. Cancelling it does not close the connection.
    #[must_use]
    pub fn closed(&self) -> CancellationToken {
        self.closed.child_token()
    }
}

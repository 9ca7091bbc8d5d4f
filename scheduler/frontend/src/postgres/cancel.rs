//! Cancel requests. They come on a new connection, which a load balancer may send to another scheduler.
use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use futures::StreamExt;
use parking_lot::Mutex;
use pgwire::messages::startup::{BackendKeyData, SecretKey};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use crate::{http::SharedPeers, session::Session};

const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The connections of a scheduler by their cancel keys. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct Cancels {
    tokens: Arc<Mutex<HashMap<Bytes, CancellationToken>>>,
    peers: Option<SharedPeers>,
}

impl Cancels {
    /// `peers` must pass what they are asked to [`Self::cancel_here`].
    pub fn with_peers(peers: SharedPeers) -> Self {
        Self { peers: Some(peers), ..Self::default() }
    }

    /// Whether a connection of this scheduler has the key.
    pub fn cancel_here(&self, key: &[u8]) -> bool {
        self.tokens.lock().get(key).inspect(|token| token.cancel()).is_some()
    }

    pub(super) async fn cancel(&self, pid: i32, secret: i32) {
        let key = key(pid, secret);
        if !self.cancel_here(&key)
            && let Some(peers) = &self.peers
        {
            let mut answers = peers.ask(&key, PEER_TIMEOUT);
            while answers.next().await.is_some() {}
        }
    }
}

fn key(pid: i32, secret: i32) -> Bytes {
    [pid.to_be_bytes(), secret.to_be_bytes()].concat().into()
}

/// The entry of one connection.
pub(super) struct CancelKey {
    cancels: Cancels,
    pid: i32,
    secret: i32,
    pub token: CancellationToken,
}

impl CancelKey {
    pub fn new(cancels: Cancels, session: Option<&Session>) -> Self {
        let pid = session.map_or(0, Session::process_id);
        let (secret, token) = (Uuid::new_v4().as_fields().0.cast_signed(), CancellationToken::new());
        cancels.tokens.lock().insert(key(pid, secret), token.clone());
        Self { cancels, pid, secret, token }
    }

    pub fn message(&self) -> BackendKeyData {
        BackendKeyData::new(self.pid, SecretKey::I32(self.secret))
    }

    /// Forgets the requests that have come so far.
    pub fn reset(&mut self) {
        if self.token.is_cancelled() {
            self.token = CancellationToken::new();
            self.cancels.tokens.lock().insert(key(self.pid, self.secret), self.token.clone());
        }
    }
}

impl Drop for CancelKey {
    fn drop(&mut self) {
        self.cancels.tokens.lock().remove(&key(self.pid, self.secret));
    }
}

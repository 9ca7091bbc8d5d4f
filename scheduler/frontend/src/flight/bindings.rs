//! Bound parameters for drivers that keep the first handle of a prepared statement, such as flightsql-dbapi.
//!
//! Binding returns a new handle with the parameters in it. Older drivers ignore that, so the scheduler remembers the new
//! handle for the session until the client uses it, binds again or closes the statement. A random suffix tells apart
//! the statements of one text.
use std::collections::VecDeque;

use ancho_core::error::Result;
use bytes::Bytes;
use parking_lot::Mutex;
use uuid::Uuid;

/// The start of Protobuf field 100 with 16 bytes, which the decoder of handles skips.
const SUFFIX_TAG: [u8; 3] = [0xa2, 0x06, 16];

/// Beyond these limits the oldest bindings are forgotten.
const MAX_BINDINGS: usize = 4096;
const MAX_BYTES: usize = 64 << 20;

#[derive(Default)]
pub(super) struct Bindings(Mutex<VecDeque<Binding>>);

struct Binding {
    statement: Uuid,
    session: String,
    /// flightsql-dbapi ignores the error of a binding, so running the statement reports it again.
    handle: Result<Bytes>,
}

impl Binding {
    fn bytes(&self) -> usize {
        self.handle.as_ref().map_or_else(|error| error.message.len(), Bytes::len)
    }
}

/// The handle with the ID of its prepared statement.
pub(super) fn with_statement_id(handle: &[u8], statement: Uuid) -> Bytes {
    [handle, SUFFIX_TAG.as_slice(), statement.as_bytes().as_slice()].concat().into()
}

/// The ID that [`with_statement_id`] added.
pub(super) fn statement_id(handle: &[u8]) -> Option<Uuid> {
    let (rest, id) = handle.split_last_chunk::<16>()?;
    rest.ends_with(&SUFFIX_TAG).then(|| Uuid::from_bytes(*id))
}

impl Bindings {
    pub(super) fn remember(&self, session: &str, statement: Uuid, handle: Result<Bytes>) {
        self.forget(session, statement);
        let mut all = self.0.lock();
        all.push_back(Binding { statement, session: session.to_owned(), handle });
        let mut bytes: usize = all.iter().map(Binding::bytes).sum();
        while all.len() > MAX_BINDINGS || bytes > MAX_BYTES {
            let Some(oldest) = all.pop_front() else { break };
            bytes -= oldest.bytes();
        }
    }

    /// The handle of the last binding.
    pub(super) fn get(&self, session: &str, statement: Uuid) -> Option<Result<Bytes>> {
        let all = self.0.lock();
        all.iter().find(|b| b.statement == statement && b.session == session).map(|b| b.handle.clone())
    }

    pub(super) fn forget(&self, session: &str, statement: Uuid) {
        self.0.lock().retain(|b| b.statement != statement || b.session != session);
    }
}

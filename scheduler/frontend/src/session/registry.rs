//! The sessions of a scheduler: finds the one of a request, and ends those that are over.
use std::{
    collections::{HashMap, VecDeque},
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};

use ancho_core::tls::Connection;
use http::HeaderMap;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{
    cookie::{self, Cookie},
    state::Session,
};

/// Most sessions of one scheduler.
const MAX_SESSIONS: usize = 10_000;
/// A session that is known by its cookie ends after so long without a request.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3600);
/// Closed sessions whose cookies are remembered and ignored.
const REMEMBERED: usize = 1000;

/// Headers that proxies add. A proxy may send the calls of several clients over one connection.
const PROXY_HEADERS: [&str; 5] = ["forwarded", "via", "x-forwarded-for", "x-forwarded-proto", "x-real-ip"];

/// The sessions of a scheduler. Clones share them.
#[derive(Clone)]
pub struct Sessions(Arc<Mutex<Table>>);

/// Both maps have the owner in their key. The table is locked before a session, never after.
struct Table {
    capacity: usize,
    idle_timeout: Duration,
    by_key: HashMap<(Uuid, String), Session>,
    by_connection: HashMap<(u64, String), Session>,
    closed: VecDeque<(Uuid, String)>,
}

/// The use of a session by one request.
pub struct Lease {
    sessions: Sessions,
    session: Session,
    owner: String,
    /// The version that the client knows, or that the session had when the request began.
    known_version: u64,
    was_closed: bool,
    returns_cookies: bool,
    /// The session was made for this request, and is kept only if the request changes it.
    is_transient: bool,
}

impl Default for Sessions {
    fn default() -> Self {
        Self::with_limits(MAX_SESSIONS, IDLE_TIMEOUT)
    }
}

impl fmt::Debug for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sessions").finish_non_exhaustive()
    }
}

impl Sessions {
    fn with_limits(capacity: usize, idle_timeout: Duration) -> Self {
        let (by_key, by_connection, closed) = (HashMap::new(), HashMap::new(), VecDeque::new());
        Self(Arc::new(Mutex::new(Table { capacity, idle_timeout, by_key, by_connection, closed })))
    }

    /// The session of a request: that of its cookie, else that of `connection`, else a new one.
    #[must_use]
    pub fn lease(&self, owner: &str, headers: &HeaderMap, connection: Option<&Connection>) -> Lease {
        let connection = connection.filter(|_| !PROXY_HEADERS.iter().any(|name| headers.contains_key(*name)));
        let cookie = Cookie::of(headers, owner);
        let mut table = self.0.lock();
        let was_closed = cookie.as_ref().is_some_and(|c| table.closed.iter().any(|(k, o)| *k == c.key && o == owner));
        let cookie = cookie.filter(|_| !was_closed);
        let returns_cookies = cookie::are_returned(headers);
        let cookie_version = cookie.as_ref().map(|cookie| cookie.version).or(returns_cookies.then_some(0));
        let (session, is_transient) = match (cookie, connection) {
            (Some(cookie), _) => self.of_cookie(&mut table, owner, cookie),
            (None, Some(connection)) => self.of_connection(&mut table, owner, connection),
            (None, None) => (Session::default(), true),
        };
        drop(table);
        let known_version = {
            let mut state = session.state();
            state.last_used = Instant::now();
            cookie_version.unwrap_or(state.version)
        };
        Lease {
            sessions: self.clone(),
            session,
            owner: owner.to_owned(),
            known_version,
            was_closed,
            returns_cookies,
            is_transient,
        }
    }

    /// The session, and whether it is transient.
    fn of_cookie(&self, table: &mut Table, owner: &str, cookie: Cookie) -> (Session, bool) {
        let known = table.by_key.get(&(cookie.key, owner.to_owned())).cloned();
        let session = known.clone().unwrap_or_else(|| Session::with_key(cookie.key));
        let is_kept = known.is_some() || self.keep(table, owner, &session, None);
        let mut state = session.state();
        if let Some(connection) = state.connection.take() {
            table.by_connection.remove(&(connection, owner.to_owned()));
        }
        if cookie.version > state.version {
            state.restore(session.id(), cookie);
        }
        drop(state);
        (session, !is_kept)
    }

    fn of_connection(&self, table: &mut Table, owner: &str, connection: &Connection) -> (Session, bool) {
        let key = (connection.id(), owner.to_owned());
        if let Some(session) = table.by_connection.get(&key) {
            return (session.clone(), false);
        }
        let session = Session::default();
        session.state().connection = Some(connection.id());
        let is_kept = self.keep(table, owner, &session, Some(connection.closed()));
        if is_kept {
            table.by_connection.insert(key, session.clone());
        } else {
            session.state().refused = true;
        }
        (session, !is_kept)
    }

    /// Adds a session if there is room. `closed` is the end of its connection.
    fn keep(&self, table: &mut Table, owner: &str, session: &Session, closed: Option<CancellationToken>) -> bool {
        let Ok(runtime) = tokio::runtime::Handle::try_current() else { return false };
        let key = (session.key(), owner.to_owned());
        if table.by_key.contains_key(&key) || (table.by_key.len() >= table.capacity && !table.evict()) {
            return false;
        }
        table.by_key.insert(key, session.clone());
        runtime.spawn(expire(Arc::downgrade(&self.0), owner.to_owned(), session.clone(), closed, table.idle_timeout));
        true
    }
}

impl Table {
    /// Ends the least recently used of the sessions that a cookie can restore.
    fn evict(&mut self) -> bool {
        let restorable = self.by_key.iter().filter_map(|((_, owner), session)| {
            let state = session.state();
            (state.connection.is_none() && !state.has_resources).then_some((state.last_used, owner, session))
        });
        let oldest = restorable.min_by_key(|(last_used, ..)| *last_used);
        let Some((owner, session)) = oldest.map(|(_, owner, session)| (owner.clone(), session.clone())) else {
            return false;
        };
        self.end(&owner, &session);
        true
    }

    fn end(&mut self, owner: &str, session: &Session) {
        let key = (session.key(), owner.to_owned());
        if self.by_key.get(&key) == Some(session) {
            self.by_key.remove(&key);
            if let Some(connection) = session.state().connection.take() {
                self.by_connection.remove(&(connection, key.1));
            }
        }
        session.end_token().cancel();
    }
}

impl Drop for Table {
    fn drop(&mut self) {
        self.by_key.values().for_each(|session| session.end_token().cancel());
    }
}

/// Ends a session with its connection or, once it is known by its cookie, when it has been idle.
async fn expire(
    table: Weak<Mutex<Table>>,
    owner: String,
    session: Session,
    closed: Option<CancellationToken>,
    idle_timeout: Duration,
) {
    let over = async {
        loop {
            let (connection, last_used) = {
                let state = session.state();
                (state.connection, state.last_used)
            };
            match closed.as_ref().filter(|_| connection.is_some()) {
                Some(closed) if closed.is_cancelled() => return,
                Some(closed) => drop(tokio::time::timeout(idle_timeout, closed.cancelled()).await),
                None if last_used.elapsed() >= idle_timeout => return,
                None => sleep_until(last_used + idle_timeout).await,
            }
        }
    };
    session.end_token().run_until_cancelled(over).await;
    if let Some(table) = table.upgrade() {
        table.lock().end(&owner, &session);
    }
}

impl Lease {
    /// The session.
    #[must_use]
    pub fn session(&self) -> &Session {
        &self.session
    }

    /// The request came with the cookie of a closed session, and got another one.
    #[must_use]
    pub fn was_closed(&self) -> bool {
        self.was_closed
    }

    /// Ends the session.
    pub fn close(&self) {
        let mut table = self.sessions.0.lock();
        // Only a session that has changed has a cookie.
        if self.session.state().version > 0 {
            if table.closed.len() >= REMEMBERED {
                table.closed.pop_front();
            }
            table.closed.push_back((self.session.key(), self.owner.clone()));
        }
        table.end(&self.owner, &self.session);
    }

    /// The `set-cookie` header of the response, if the client's cookie is out of date. `secure`: the client uses HTTPS.
    #[must_use]
    pub fn set_cookie(&self, secure: bool) -> Option<String> {
        let state = self.session.state();
        if state.version == self.known_version {
            return None;
        }
        Some(state.cookie(&self.session).header(&self.owner, secure))
    }

    /// Whether the request shows that its client keeps cookies.
    pub(crate) fn returns_cookies(&self) -> bool {
        self.returns_cookies
    }

    /// As [`Self::set_cookie`], or else a cookie that the client can show this with.
    pub(crate) fn set_cookie_or_probe(&self, secure: bool) -> Option<String> {
        self.set_cookie(secure).or_else(|| (!self.returns_cookies).then(|| cookie::PROBE.to_owned()))
    }

    /// Notes the transaction that the client's driver is in, unless its next request cannot find the session.
    pub(crate) fn set_transaction(&self, id: &str) {
        if self.returns_cookies || !self.is_transient {
            self.session.set_transaction(id);
        }
    }

    /// The `set-cookie` header of the response to a request that closed its session.
    #[must_use]
    pub fn remove_cookie() -> String {
        Cookie::removal()
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let is_wanted = {
            let mut state = self.session.state();
            state.last_used = Instant::now();
            state.version > 0 && !state.refused
        };
        if !self.is_transient || self.session.end_token().is_cancelled() {
            return;
        }
        if !is_wanted || !self.sessions.keep(&mut self.sessions.0.lock(), &self.owner, &self.session, None) {
            self.session.end_token().cancel();
        }
    }
}

#[cfg(test)]
mod tests;

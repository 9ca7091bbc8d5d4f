//! One session: its settings, and its end.
use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, OnceLock, Weak},
};

use ancho_core::{
    error::{Error, Result},
    limits::too_large,
};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{
    activity::Activity,
    continuity::Continuity,
    prepared::NamedStatement,
    settings::{Settings, stored_as},
};

/// The bytes of custom settings and of PostgreSQL's that fit into a cookie beside the others.
const MAX_OTHER_BYTES_IN_COOKIE: usize = 768;

/// A client's session at this scheduler. Clones are the same session.
#[derive(Clone)]
pub struct Session(Arc<Shared>);

/// A session that may have been dropped.
#[derive(Debug, Clone)]
pub struct WeakSession(Weak<Shared>);

impl WeakSession {
    /// The session, unless it has ended.
    #[must_use]
    pub fn upgrade(&self) -> Option<Session> {
        self.0.upgrade().filter(|shared| !shared.ended.is_cancelled()).map(Session)
    }
}

struct Shared {
    id: String,
    /// Names the session in its cookie. Unlike the ID it is secret.
    key: Uuid,
    ended: CancellationToken,
    /// Why it was ended against the will of its client.
    terminated: OnceLock<Error>,
    state: Mutex<State>,
}

pub(super) struct State {
    pub settings: Settings,
    /// What `RESET` returns to, where that is not the built-in default.
    pub defaults: BTreeMap<String, String>,
    pub prepared: BTreeMap<String, NamedStatement>,
    pub drawn: super::drawn::Drawn,
    /// Counts changes, so that the newer of a session and its cookie wins.
    pub version: u64,
    pub last_used: Instant,
    /// The connection that it belongs to, until its client returns the cookie.
    pub connection: Option<u64>,
    /// It has more than settings, such as temporary tables, so a cookie cannot restore it.
    pub has_resources: bool,
    /// It has ended while it held advisory locks.
    pub has_lost_locks: bool,
    /// There was no room for it, so a change would be lost.
    pub refused: bool,
    /// Set on the PostgreSQL port.
    pub activity: Option<Activity>,
    pub continuity: Continuity,
}

impl State {
    /// Makes the client's cookie out of date.
    pub(super) fn note_change(&mut self) {
        self.version = self.version.saturating_add(1);
    }
}

impl Default for Session {
    fn default() -> Self {
        Self::with_key(Uuid::new_v4())
    }
}

impl Session {
    pub(super) fn with_key(key: Uuid) -> Self {
        let state = State {
            settings: Settings::default(),
            defaults: BTreeMap::new(),
            prepared: BTreeMap::new(),
            drawn: super::drawn::Drawn::default(),
            version: 0,
            last_used: Instant::now(),
            connection: None,
            has_resources: false,
            has_lost_locks: false,
            refused: false,
            activity: None,
            continuity: Continuity::default(),
        };
        let id = Uuid::new_v4().simple().to_string();
        let (ended, terminated) = (CancellationToken::new(), OnceLock::new());
        Self(Arc::new(Shared { id, key, ended, terminated, state: Mutex::new(state) }))
    }

    /// 32 hexadecimal digits, unique in the cluster and never chosen by a client.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// What `pg_backend_pid()` returns. Rarely, two sessions have the same.
    #[must_use]
    pub fn process_id(&self) -> i32 {
        i32::from_str_radix(&self.id()[..7], 16).unwrap_or_default()
    }

    #[must_use]
    pub fn downgrade(&self) -> WeakSession {
        WeakSession(Arc::downgrade(&self.0))
    }

    /// Ends the session. A client on the PostgreSQL port gets `reason`, and is disconnected.
    pub fn terminate(&self, reason: Error) {
        let _ = self.0.terminated.set(reason);
        self.0.ended.cancel();
    }

    pub(crate) fn termination(&self) -> Option<&Error> {
        self.0.terminated.get()
    }

    /// Notes that its end releases locks, on which a commit that is still to come may rely.
    pub fn lose_locks(&self) {
        self.state().has_lost_locks = true;
    }

    #[must_use]
    pub fn has_lost_locks(&self) -> bool {
        self.state().has_lost_locks
    }

    /// What it is doing, if it is a connection to the PostgreSQL port.
    #[must_use]
    pub fn activity(&self) -> Option<Activity> {
        self.state().activity
    }

    /// Notes that the scheduler runs a statement of it.
    pub fn note_statement(&self) {
        if let Some(activity) = &mut self.state().activity {
            activity.control = None;
        }
    }

    /// Also makes it known as such a connection.
    pub(crate) fn change_activity(&self, change: impl FnOnce(&mut Activity)) {
        change(self.state().activity.get_or_insert_with(Activity::new));
    }

    /// The current settings.
    #[must_use]
    pub fn settings(&self) -> Settings {
        self.state().settings.clone()
    }

    /// Changes a setting; without a value, to its default.
    ///
    /// # Errors
    /// As [`Settings::set`]; `Exhausted` if the scheduler has no room for the session; `Invalid` if a reconnect
    /// would undo the change in silence.
    pub fn set(&self, name: &str, value: Option<&str>) -> Result<()> {
        let key = Settings::key(name)?;
        let stored = stored_as(&key);
        let default = self.state().defaults.get(stored).cloned();
        let (name, value) = if value.is_some() { (name, value) } else { (stored, default.as_deref()) };
        self.check_lasts(&format!("the change of {key}"), || {
            let (before, mut after) = (self.settings(), self.settings());
            after.set(name, value)?;
            Ok(after != before)
        })?;
        self.store(name, value)
    }

    /// Makes the current settings those that `RESET` returns to.
    pub(crate) fn keep_as_defaults(&self) {
        let mut state = self.state();
        state.defaults = state.settings.changed();
    }

    pub(super) fn store(&self, name: &str, value: Option<&str>) -> Result<()> {
        let mut state = self.state();
        if state.refused {
            return Err(Error::exhausted("this scheduler has too many sessions; close idle connections"));
        }
        let mut changed = state.settings.clone();
        changed.set(name, value)?;
        if state.activity.is_none() && value.is_some() && changed.other_bytes() > MAX_OTHER_BYTES_IN_COOKIE {
            return Err(too_large(format!(
                "custom settings may have {MAX_OTHER_BYTES_IN_COOKIE} bytes together, since they travel in a cookie"
            )));
        }
        if state.activity.is_none() && changed.idle_timeout(false).is_some() {
            return Err(Error::unsupported("idle_session_timeout is supported only on the PostgreSQL port"));
        }
        state.settings = changed;
        state.note_change();
        Ok(())
    }

    /// Cancelled when the session ends. Ask only for something that must be released then: from now on the session is
    /// never evicted, and its client gets a cookie.
    #[must_use]
    pub fn ended(&self) -> CancellationToken {
        let mut state = self.state();
        if !state.has_resources {
            state.has_resources = true;
            state.note_change();
        }
        self.0.ended.child_token()
    }

    /// Cancelled when the session ends. Unlike [`ended`](Self::ended), it changes nothing.
    #[must_use]
    pub fn watch_end(&self) -> CancellationToken {
        self.0.ended.clone()
    }

    pub(super) fn key(&self) -> Uuid {
        self.0.key
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }

    pub(super) fn end_token(&self) -> &CancellationToken {
        &self.0.ended
    }
}

impl PartialEq for Session {
    fn eq(&self, other: &Self) -> bool {
        self.id() == other.id()
    }
}

impl Eq for Session {}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Session").field(&self.id()).finish()
    }
}

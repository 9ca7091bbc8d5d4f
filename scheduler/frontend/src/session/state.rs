//! One session: its settings, and its end.
use std::{collections::BTreeMap, fmt, sync::Arc};

use ancho_core::error::{Error, Result};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{
    prepared::NamedStatement,
    settings::{Settings, stored_as},
};

/// A client's session at this scheduler. Clones are the same session.
#[derive(Clone)]
pub struct Session(Arc<Shared>);

struct Shared {
    id: String,
    /// Names the session in its cookie. Unlike the ID it is secret.
    key: Uuid,
    ended: CancellationToken,
    state: Mutex<State>,
}

pub(super) struct State {
    pub settings: Settings,
    /// What `RESET` returns to, where that is not the built-in default.
    pub defaults: BTreeMap<String, String>,
    pub prepared: BTreeMap<String, NamedStatement>,
    /// Counts changes, so that the newer of a session and its cookie wins.
    pub version: u64,
    pub last_used: Instant,
    /// The connection that it belongs to, until its client returns the cookie.
    pub connection: Option<u64>,
    /// It has more than settings, such as temporary tables, so a cookie cannot restore it.
    pub has_resources: bool,
    /// There was no room for it, so a change would be lost.
    pub refused: bool,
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
            version: 0,
            last_used: Instant::now(),
            connection: None,
            has_resources: false,
            refused: false,
        };
        let id = Uuid::new_v4().simple().to_string();
        Self(Arc::new(Shared { id, key, ended: CancellationToken::new(), state: Mutex::new(state) }))
    }

    /// 32 hexadecimal digits, unique in the cluster and never chosen by a client.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.0.id
    }

    /// The current settings.
    #[must_use]
    pub fn settings(&self) -> Settings {
        self.state().settings.clone()
    }

    /// Changes a setting; without a value, to its default.
    ///
    /// # Errors
    /// As [`Settings::set`]; `Exhausted` if the scheduler has no room for the session.
    pub fn set(&self, name: &str, value: Option<&str>) -> Result<()> {
        let stored = stored_as(Settings::canonical(name)?);
        let default = self.state().defaults.get(stored).cloned();
        if value.is_some() { self.store(name, value) } else { self.store(stored, default.as_deref()) }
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
        state.settings.set(name, value)?;
        state.version = state.version.saturating_add(1);
        Ok(())
    }

    /// Cancelled when the session ends. Ask only for something that must be released then: from now on the session is
    /// never evicted, and its client gets a cookie.
    #[must_use]
    pub fn ended(&self) -> CancellationToken {
        let mut state = self.state();
        if !state.has_resources {
            state.has_resources = true;
            state.version = state.version.saturating_add(1);
        }
        self.0.ended.child_token()
    }

    /// Cancelled when the session ends. Unlike [`ended`](Self::ended), it changes nothing.
    #[doc(hidden)]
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

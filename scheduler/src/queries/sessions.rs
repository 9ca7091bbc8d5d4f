//! The sessions of this scheduler, their last statements and their open transactions.
//!
//! A session is known from its first statement on, and on the PostgreSQL port from its login.
use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    net::SocketAddr,
    sync::{Arc, Weak},
};

use ancho_core::{
    clock::now_ms,
    error::{Condition, Error, ErrorKind},
};
use ancho_frontend::{
    request::{Principal, RequestContext},
    session::{Session, WeakSession, activity::Phase},
};
use ancho_sql::redact::{cut_before_secrets, redacted};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    backends::{SessionSignal, Signal},
    entry::{Entry, Viewer},
};

/// Ended sessions are removed when a shard has doubled, from this size on.
const MIN_SWEPT: usize = 16;
/// Each has its own lock, which every statement of its sessions takes.
const SHARDS: usize = 32;

pub(crate) trait SessionTransaction: Send + Sync {
    /// Keeps it from committing.
    fn abort(&self, reason: &Error);
}

/// A transaction, which is open while anybody holds it.
pub(crate) type OpenTransaction = Weak<dyn SessionTransaction>;

/// A session as other schedulers see it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SessionInfo {
    pub(super) id: String,
    pub(super) scheduler: u64,
    pub(super) user: String,
    pub(super) client: Option<String>,
    pub(super) application: Option<String>,
    pub(super) is_active: bool,
    pub(super) first_started_ms: u64,
    pub(super) last_started_ms: u64,
    /// Empty if it has run no statement.
    pub(super) last_query_id: String,
    pub(super) transaction_started_ms: Option<u64>,
    /// `None` from an older release.
    #[serde(default)]
    pub(super) backend: Option<BackendInfo>,
}

/// What `pg_stat_activity` shows beyond that.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct BackendInfo {
    pub(super) process_id: i32,
    pub(super) owner: String,
    pub(super) state: String,
    pub(super) query: String,
    pub(super) connected_ms: u64,
    pub(super) transaction_ms: Option<u64>,
    pub(super) query_ms: Option<u64>,
    pub(super) changed_ms: u64,
}

#[derive(Clone)]
struct Seen {
    session: WeakSession,
    principal: Principal,
    client: Option<SocketAddr>,
    last: Option<Last>,
    /// Its oldest open one, and the time of its first statement.
    transaction: Option<(OpenTransaction, u64)>,
}

/// A session's last statement. The registry bounds the memory of the entries.
#[derive(Clone)]
struct Last {
    id: Arc<str>,
    text: Arc<str>,
    entry: Weak<Entry>,
    started_ms: u64,
    /// When the session's first one started.
    first_started_ms: u64,
}

impl Last {
    fn running(&self) -> Option<Arc<Entry>> {
        self.entry.upgrade().filter(|entry| !entry.ended.is_cancelled())
    }

    fn shown(&self) -> String {
        self.entry.upgrade().map_or_else(|| cut_before_secrets(&redacted(&self.text)), |entry| entry.info(0).sql)
    }
}

impl Seen {
    fn open_transaction(&self) -> Option<&(OpenTransaction, u64)> {
        self.transaction.as_ref().filter(|(transaction, _)| transaction.strong_count() > 0)
    }

    fn info(&self, scheduler: u64) -> Option<SessionInfo> {
        let (session, last) = (self.session.upgrade()?, self.last.as_ref());
        let mut info = SessionInfo {
            id: session.id().to_owned(),
            scheduler,
            user: self.principal.name().to_owned(),
            client: self.client.map(|client| client.to_string()),
            application: session.settings().application_name,
            is_active: last.and_then(Last::running).is_some(),
            first_started_ms: last.map_or(0, |last| last.first_started_ms),
            last_started_ms: last.map_or(0, |last| last.started_ms),
            last_query_id: last.map(|last| last.id.to_string()).unwrap_or_default(),
            transaction_started_ms: self.open_transaction().map(|(_, since)| *since),
            backend: None,
        };
        info.backend = Some(self.backend(&session, &info));
        Some(info)
    }

    fn backend(&self, session: &Session, info: &SessionInfo) -> BackendInfo {
        let activity = session.activity();
        let phase = match (activity, info.is_active, info.transaction_started_ms) {
            (Some(activity), ..) => activity.phase,
            (None, true, _) => Phase::Active,
            (None, false, Some(_)) => Phase::InTransaction,
            (None, false, None) => Phase::Idle,
        };
        let state = match phase {
            Phase::Active => "active",
            Phase::Idle => "idle",
            Phase::InTransaction => "idle in transaction",
            Phase::InFailedTransaction => "idle in transaction (aborted)",
        };
        let control = activity.and_then(|activity| activity.control).map(|(tag, at)| (tag.to_owned(), at));
        let (query, query_ms) =
            control.or_else(|| self.last.as_ref().map(|last| (last.shown(), last.started_ms))).unzip();
        BackendInfo {
            process_id: session.process_id(),
            owner: self.principal.owner().to_owned(),
            state: state.to_owned(),
            query: query.unwrap_or_default(),
            connected_ms: activity.map_or(info.first_started_ms, |activity| activity.connected_ms),
            transaction_ms: activity.map_or(info.transaction_started_ms, |activity| activity.transaction_ms),
            query_ms,
            changed_ms: activity.map_or(info.last_started_ms, |activity| activity.since_ms),
        }
    }
}

/// Sessions by their IDs, with the size after the last sweep.
type Shard = Mutex<(HashMap<String, Seen>, usize)>;

#[derive(Default)]
pub(crate) struct Sessions {
    hasher: RandomState,
    shards: [Shard; SHARDS],
}

impl Sessions {
    fn shard(&self, session: &str) -> &Shard {
        &self.shards[self.hasher.hash_one(session) as usize % SHARDS]
    }

    /// Notes that a client has connected.
    pub(crate) fn note_connection(&self, request: &RequestContext) {
        self.change(request, |_| {});
    }

    /// Notes that a request's statement begins.
    pub(crate) fn note(&self, request: &RequestContext, entry: &Arc<Entry>, transaction: Option<OpenTransaction>) {
        if let Some(session) = &request.session {
            session.note_statement();
        }
        self.change(request, |seen| {
            let now = now_ms();
            seen.transaction = seen.open_transaction().cloned().or_else(|| Some((transaction?, now)));
            seen.last = Some(Last {
                id: Arc::clone(&entry.id),
                text: Arc::clone(&entry.text),
                entry: Arc::downgrade(entry),
                started_ms: now,
                first_started_ms: seen.last.as_ref().map_or(now, |last| last.first_started_ms),
            });
        });
    }

    fn change(&self, request: &RequestContext, change: impl FnOnce(&mut Seen)) {
        let Some(session) = &request.session else { return };
        let mut shard = self.shard(session.id()).lock();
        let (all, swept) = &mut *shard;
        if all.len() >= MIN_SWEPT.max(2 * *swept) {
            all.retain(|_, seen| seen.session.upgrade().is_some());
            *swept = all.len();
        }
        let (id, before) = all.remove_entry(session.id()).unzip();
        let (last, transaction) = before.map_or((None, None), |before| (before.last, before.transaction));
        let (principal, client) = (request.principal.clone(), request.peer);
        let mut seen = Seen { session: session.downgrade(), principal, client, last, transaction };
        change(&mut seen);
        all.insert(id.unwrap_or_else(|| session.id().to_owned()), seen);
    }

    pub(super) fn list(&self, viewer: &Viewer, scheduler: u64) -> Vec<SessionInfo> {
        let mut shown = Vec::new();
        for shard in &self.shards {
            shown.extend(shard.lock().0.values().filter(|seen| viewer.sees_owner(seen.principal.owner())).cloned());
        }
        shown.iter().filter_map(|seen| seen.info(scheduler)).collect()
    }

    /// Returns whether the session is here.
    pub(super) fn signal(&self, SessionSignal { session, signal, sender }: &SessionSignal) -> bool {
        let Some(seen) = self.shard(session).lock().0.get(session).cloned() else { return false };
        let Some(session) = seen.session.upgrade() else { return false };
        let mut reason = Error::new(ErrorKind::Cancelled, format!("the statement was cancelled by user {sender}"));
        if *signal == Signal::Terminate {
            reason.message = format!("the session was terminated by user {sender}");
            reason = reason.with(Condition::Terminated);
            session.terminate(reason.clone());
            if let Some(transaction) = seen.transaction.and_then(|(transaction, _)| transaction.upgrade()) {
                transaction.abort(&reason);
            }
        }
        if let Some(entry) = seen.last.as_ref().and_then(Last::running) {
            entry.stop(reason);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::identity::{Credential, Identity};

    use super::*;

    impl SessionTransaction for () {
        fn abort(&self, _: &Error) {}
    }

    #[test]
    fn a_session_shows_its_transaction_while_that_is_open_and_only_to_its_user() {
        let user = |id: &str| {
            let identity = Identity { name: "ann".into(), role: None, id: id.into(), credential: Credential::External };
            Principal::User(Arc::new(identity))
        };
        let (sessions, mut request) = (Sessions::default(), RequestContext::default());
        (request.principal, request.session) = (user("1"), Some(Session::default()));
        let transaction: Arc<dyn SessionTransaction> = Arc::new(());
        let entry = Arc::new(Entry::new("q".into(), &request, "SELECT 1"));
        sessions.note(&request, &entry, Some(Arc::downgrade(&transaction)));
        sessions.note(&request, &entry, None);
        let states = |id: &str| -> Vec<(bool, bool)> {
            let all = sessions.list(&Viewer::of(&user(id)), 1);
            all.iter().map(|info| (info.is_active, info.transaction_started_ms.is_some())).collect()
        };
        assert_eq!(states("1"), [(true, true)]);
        assert!(states("2").is_empty());
        entry.ended.cancel();
        drop(transaction);
        assert_eq!(states("1"), [(false, false)]);
    }

    #[test]
    fn each_open_session_is_listed_once_and_ended_ones_are_swept_from_all_shards() {
        let (sessions, mut request) = (Sessions::default(), RequestContext::default());
        let mut note = |session: &Session| {
            request.session = Some(session.clone());
            sessions.note(&request, &Arc::new(Entry::new("q".into(), &request, "SELECT 1")), None);
        };
        let open: Vec<Session> = std::iter::repeat_with(Session::default).take(100).collect();
        for session in open.iter().cycle().take(2000) {
            let brief = Session::default();
            note(session);
            note(&brief);
            brief.watch_end().cancel();
        }
        let listed = sessions.list(&Viewer::of(&request.principal), 1);
        assert_eq!(listed.len(), open.len());
        assert!(open.iter().all(|session| listed.iter().any(|info| info.id == session.id())));
        let kept: usize = sessions.shards.iter().map(|shard| shard.lock().0.len()).sum();
        assert!(kept <= SHARDS * MIN_SWEPT + 2 * open.len(), "{kept}");
    }
}

//! The sessions that have run a statement on this scheduler, and their open transactions.
use std::{
    collections::HashMap,
    hash::{BuildHasher, RandomState},
    net::SocketAddr,
    sync::{Arc, Weak},
};

use ancho_common::clock::now_ms;
use ancho_frontend::request::{Principal, RequestContext};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::entry::{Entry, Viewer};

/// Ended sessions are removed when a shard has doubled, from this size on.
const MIN_SWEPT: usize = 16;
/// Each has its own lock, which every statement of its sessions takes.
const SHARDS: usize = 32;

/// A transaction, which is open while anybody holds it.
pub(crate) type OpenTransaction = Weak<dyn Send + Sync>;

/// A session as other schedulers see it.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SessionInfo {
    pub(super) id: String,
    pub(super) scheduler: u64,
    pub(super) user: String,
    pub(super) client: Option<String>,
    pub(super) application: Option<String>,
    pub(super) is_active: bool,
    pub(super) first_started_ms: u64,
    pub(super) last_started_ms: u64,
    pub(super) last_query_id: String,
    pub(super) transaction_started_ms: Option<u64>,
}

struct Seen {
    ended: CancellationToken,
    principal: Principal,
    client: Option<SocketAddr>,
    application: Option<String>,
    first_started_ms: u64,
    last_started_ms: u64,
    last_query_id: Arc<str>,
    last_ended: CancellationToken,
    /// Its oldest open one, and the time of its first statement.
    transaction: Option<(OpenTransaction, u64)>,
}

impl Seen {
    fn open_transaction(&self) -> Option<&(OpenTransaction, u64)> {
        self.transaction.as_ref().filter(|(transaction, _)| transaction.strong_count() > 0)
    }
}

#[derive(Default)]
pub(crate) struct Sessions {
    hasher: RandomState,
    /// Sessions by their IDs, with the size after the last sweep.
    shards: [Mutex<(HashMap<String, Seen>, usize)>; SHARDS],
}

impl Sessions {
    /// Notes that a request's statement begins.
    pub(crate) fn note(&self, request: &RequestContext, entry: &Entry, transaction: Option<OpenTransaction>) {
        let Some(session) = &request.session else { return };
        let shard = &self.shards[self.hasher.hash_one(session.id()) as usize % SHARDS];
        let (now, mut guard) = (now_ms(), shard.lock());
        let (all, swept) = &mut *guard;
        if all.len() >= MIN_SWEPT.max(2 * *swept) {
            all.retain(|_, seen| !seen.ended.is_cancelled());
            *swept = all.len();
        }
        let (id, before) = all.remove_entry(session.id()).unzip();
        let older = before.as_ref().and_then(Seen::open_transaction).cloned();
        let seen = Seen {
            ended: session.watch_end(),
            principal: request.principal.clone(),
            client: request.peer,
            application: request.settings.application_name.clone(),
            first_started_ms: before.map_or(now, |before| before.first_started_ms),
            last_started_ms: now,
            last_query_id: Arc::clone(&entry.id),
            last_ended: entry.ended.clone(),
            transaction: older.or_else(|| Some((transaction?, now))),
        };
        all.insert(id.unwrap_or_else(|| session.id().to_owned()), seen);
    }

    pub(super) fn list(&self, viewer: &Viewer, scheduler: u64) -> Vec<SessionInfo> {
        let shards: Vec<_> = self.shards.iter().map(|shard| shard.lock()).collect();
        let all = shards.iter().flat_map(|shard| shard.0.iter());
        let shown = all.filter(|(_, seen)| !seen.ended.is_cancelled() && viewer.sees_owner(seen.principal.owner()));
        let infos = shown.map(|(id, seen)| SessionInfo {
            id: id.clone(),
            scheduler,
            user: seen.principal.name().to_owned(),
            client: seen.client.map(|client| client.to_string()),
            application: seen.application.clone(),
            is_active: !seen.last_ended.is_cancelled(),
            first_started_ms: seen.first_started_ms,
            last_started_ms: seen.last_started_ms,
            last_query_id: seen.last_query_id.to_string(),
            transaction_started_ms: seen.open_transaction().map(|(_, since)| *since),
        });
        infos.collect()
    }
}

#[cfg(test)]
mod tests {
    use ancho_common::identity::{Credential, Identity};
    use ancho_frontend::session::Session;

    use super::*;

    #[test]
    fn a_session_shows_its_transaction_while_that_is_open_and_only_to_its_user() {
        let user = |id: &str| {
            let identity = Identity { name: "ann".into(), role: None, id: id.into(), credential: Credential::External };
            Principal::User(Arc::new(identity))
        };
        let (sessions, mut request) = (Sessions::default(), RequestContext::default());
        (request.principal, request.session) = (user("1"), Some(Session::default()));
        let transaction: Arc<dyn Send + Sync> = Arc::new(());
        let entry = Entry::new("q".into(), &request, "SELECT 1");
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
            sessions.note(&request, &Entry::new("q".into(), &request, "SELECT 1"), None);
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

//! Queries of this process, so that the stages which run in the process itself learn when nobody waits for them any more:
//! no call is made to them whose end would tell.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{
    compute::{
        account::{Account, Accounts, QUERY_HEADER},
        workload::Workload,
    },
    trace::TraceContext,
};
use http::{HeaderMap, HeaderValue};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::profile::{LiveTasks, Profile};

/// The queries that run. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct RunningQueries {
    queries: Arc<Mutex<HashMap<String, Query>>>,
    tasks: LiveTasks,
    accounts: Accounts,
}

#[derive(Debug)]
struct Query {
    end: CancellationToken,
    profile: Option<Arc<Profile>>,
}

impl RunningQueries {
    /// One more, until the last clone of what is returned is dropped.
    #[must_use]
    pub fn begin(&self) -> RunningQuery {
        self.begin_as(Workload::default())
    }

    /// The same, with the limits of a workload class.
    #[must_use]
    pub fn begin_as(&self, workload: Workload) -> RunningQuery {
        let (id, end) = (Uuid::new_v4().to_string(), CancellationToken::new());
        self.queries.lock().insert(id.clone(), Query { end: end.clone(), profile: None });
        let account = self.accounts.open(&id, workload);
        RunningQuery(Arc::new(Running { id, end, account, all: self.clone() }))
    }

    /// What the queries of all schedulers use in this process.
    #[must_use]
    pub fn accounts(&self) -> &Accounts {
        &self.accounts
    }

    /// The end of the query that a task with these headers belongs to, if it is one of this process.
    #[must_use]
    pub fn end_of(&self, headers: &HeaderMap) -> Option<CancellationToken> {
        let id = headers.get(QUERY_HEADER)?.to_str().ok()?;
        self.queries.lock().get(id).map(|query| query.end.clone())
    }

    /// The profile of that query, if it has one.
    pub(super) fn profile_of(&self, headers: &HeaderMap) -> Option<Arc<Profile>> {
        let id = headers.get(QUERY_HEADER)?.to_str().ok()?;
        self.queries.lock().get(id)?.profile.clone()
    }

    /// The tasks that this process runs for the queries of others.
    #[must_use]
    pub fn tasks(&self) -> &LiveTasks {
        &self.tasks
    }
}

/// A query that runs. Its stages here end when the last clone is dropped.
#[derive(Debug, Clone)]
pub struct RunningQuery(Arc<Running>);

#[derive(Debug)]
struct Running {
    id: String,
    end: CancellationToken,
    account: Arc<Account>,
    all: RunningQueries,
}

impl RunningQuery {
    /// Cancelled at its end.
    #[must_use]
    pub fn end(&self) -> CancellationToken {
        self.0.end.clone()
    }

    /// What it uses in this process.
    #[must_use]
    pub fn account(&self) -> &Arc<Account> {
        &self.0.account
    }

    /// Records its plans in `profile` from now on.
    pub fn set_profile(&self, profile: Arc<Profile>) {
        profile.attempt_began(&self.0.account);
        if let Some(query) = self.0.all.queries.lock().get_mut(&self.0.id) {
            query.profile = Some(profile);
        }
    }

    /// Where its plans are recorded, if anywhere.
    #[must_use]
    pub fn profile(&self) -> Option<Arc<Profile>> {
        self.0.all.queries.lock().get(&self.0.id)?.profile.clone()
    }

    /// Names it, and the current trace, in the headers of its tasks.
    pub fn name_in(&self, headers: &mut HeaderMap) {
        TraceContext::current().write_to(headers);
        name_account(&self.0.account, headers);
    }
}

/// Makes the receiver of a call charge the same query, within the same limits.
pub(super) fn name_account(account: &Account, headers: &mut HeaderMap) {
    account.workload().write_to(headers);
    // A UUID is a header value.
    if let Ok(id) = HeaderValue::from_str(account.id()) {
        headers.insert(QUERY_HEADER, id);
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let query = self.all.queries.lock().remove(&self.id);
        if let Some(profile) = query.and_then(|query| query.profile) {
            profile.attempt_ended(&self.account);
        }
        self.end.cancel();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_keeps_the_usage_but_not_the_account() {
        let (query, profile) = (RunningQueries::default().begin(), Arc::<Profile>::default());
        query.set_profile(Arc::clone(&profile));
        let account = Arc::downgrade(query.account());
        query.account().add_spill(5);
        assert_eq!(profile.usage().spilled, 5);
        drop(query);
        assert_eq!((profile.usage().spilled, account.strong_count()), (5, 0));
    }

    #[test]
    fn a_query_ends_with_its_last_owner_and_is_known_to_its_own_process_only() {
        let (here, elsewhere) = (RunningQueries::default(), RunningQueries::default());
        let (query, other) = (here.begin(), here.begin());
        let mut headers = HeaderMap::new();
        assert!(here.end_of(&headers).is_none());
        query.name_in(&mut headers);
        assert!(elsewhere.end_of(&headers).is_none());
        let end = here.end_of(&headers).unwrap();
        let clone = query.clone();
        drop(query);
        assert!(!end.is_cancelled());
        drop(clone);
        assert!(end.is_cancelled() && !other.end().is_cancelled());
        assert!(here.end_of(&headers).is_none());
    }
}

//! The locks of this scheduler's sessions. The cluster state grants them, and this counts their uses.
//!
//! A request stays in the state as long as its [`Grant`] lives. Whatever the state lists for this scheduler without
//! one is released, which also covers cancelled waits, proposals of unknown outcome and a restart.
//!
//! * `leases` – releases what nobody uses, and the locks of a scheduler that is gone
mod leases;

use std::{
    collections::{BTreeSet, HashMap, hash_map::Entry},
    sync::{Arc, Weak},
    time::Duration,
};

use ancho_control::{
    raft::{RaftNode, submit},
    state::{
        ClusterState, Command, Outcome,
        locks::{Lock, LockChange, LockMode, LockOutcome, LockRequest, LockTarget, MAX_LOCKS, lost_locks},
    },
};
use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    limits::too_large,
    release::ClusterVersion,
};
use ancho_frontend::session::Session;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, Semaphore},
    time::{Instant, timeout},
};
use uuid::Uuid;

pub(crate) use self::leases::{expire, renew};

/// Statements of one scheduler that may wait at once. A function that waits blocks a thread.
const MAX_WAITERS: usize = 256;
/// How long the answer to a statement waits for its locks to be released. Later they are released all the same.
const RELEASE_WAIT: Duration = Duration::from_secs(2);

/// What a lock is on, and in which mode.
pub(crate) type Wanted = (LockTarget, LockMode);

/// The locks that last until their session releases them, and how often it has taken each.
type Kept = HashMap<Wanted, (Arc<Grant>, u64)>;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Wait {
    Never,
    /// With the session's `lock_timeout`, if it has one.
    For(Option<Duration>),
}

#[derive(Debug)]
pub(crate) struct Locks {
    node: RaftNode,
    /// No grant may be dropped while this is locked.
    requests: Mutex<Requests>,
    /// By session.
    kept: Mutex<HashMap<Uuid, Kept>>,
    waiters: Semaphore,
    dropped: Notify,
}

#[derive(Debug, Default)]
struct Requests {
    live: BTreeSet<Uuid>,
    granted: HashMap<(Uuid, Wanted), Weak<Grant>>,
    /// When the last proposal was sent that renewed the lease.
    renewed: Option<Instant>,
}

/// A request for a lock. Dropping it releases the lock soon, and [`Locks::settle`] does so now.
#[derive(Debug)]
pub(crate) struct Grant {
    id: Uuid,
    session: Session,
    wanted: Wanted,
    locks: Weak<Locks>,
}

impl Drop for Grant {
    fn drop(&mut self) {
        let Some(locks) = self.locks.upgrade() else { return };
        let mut requests = locks.requests.lock();
        requests.live.remove(&self.id);
        if let Entry::Occupied(known) = requests.granted.entry((owner(&self.session), self.wanted))
            && known.get().strong_count() == 0
        {
            known.remove();
        }
        locks.dropped.notify_one();
    }
}

/// How the state names a session.
pub(crate) fn owner(session: &Session) -> Uuid {
    Uuid::try_parse(session.id()).unwrap_or_default()
}

pub(crate) fn timed_out(limit: Duration) -> Error {
    Error::new(ErrorKind::Deadline, format!("a lock was not granted within the lock_timeout of {limit:?}"))
        .with(Condition::LockNotAvailable)
}

pub(crate) async fn propose(node: &RaftNode, change: LockChange) -> Result<Outcome> {
    submit::propose(node, Command::Locks(change)).await
}

impl Locks {
    pub(crate) fn new(node: RaftNode) -> Arc<Self> {
        let (waiters, dropped) = (Semaphore::new(MAX_WAITERS), Notify::new());
        Arc::new(Self { node, requests: Mutex::default(), kept: Mutex::default(), waiters, dropped })
    }

    /// A lock that the session holds already.
    pub(crate) fn held(&self, session: &Session, wanted: Wanted) -> Option<Arc<Grant>> {
        self.requests.lock().granted.get(&(owner(session), wanted))?.upgrade()
    }

    /// All locks of a session.
    ///
    /// # Errors
    /// Its end has released some.
    pub(crate) fn held_by(&self, session: &Session) -> Result<Vec<Arc<Grant>>> {
        let (id, requests) = (owner(session), self.requests.lock());
        let own = requests.granted.iter().filter(|((holder, _), _)| *holder == id);
        let grants = Vec::from_iter(own.filter_map(|(_, grant)| grant.upgrade()));
        drop(requests);
        if session.has_lost_locks() { Err(lost_locks()) } else { Ok(grants) }
    }

    /// Proposes a change that is applied only if the session still has its locks. It releases none meanwhile.
    pub(crate) async fn propose_for(&self, session: &Session, mut command: Command) -> Result<Outcome> {
        let grants = self.held_by(session)?;
        if !grants.is_empty() && self.node.state().cluster_version() >= ClusterVersion::V5 {
            let locks = grants.iter().map(|grant| grant.id).collect();
            command = Command::WithLocks { locks, command: Box::new(command) };
        }
        submit::propose(&self.node, command).await
    }

    /// Takes a lock that the session does not hold. `None` if it would have had to wait.
    pub(crate) async fn acquire(
        self: &Arc<Self>,
        session: &Session,
        wanted: Wanted,
        wait: Wait,
    ) -> Result<Option<Arc<Grant>>> {
        // What the session has released must not count towards a deadlock.
        self.settle(Some(session)).await;
        let (id, (target, mode)) = (Uuid::new_v4(), wanted);
        let (scheduler, process_id) = (self.node.node_id(), session.process_id());
        let request = LockRequest { id, scheduler, session: owner(session), process_id, target, mode };
        self.requests.lock().live.insert(id);
        let grant = Arc::new(Grant { id, session: session.clone(), wanted, locks: Arc::downgrade(self) });
        let (sent, waits) = (Instant::now(), matches!(wait, Wait::For(_)));
        let revision = match propose(&self.node, LockChange::Acquire { request, waits }).await? {
            Outcome::Lock(LockOutcome::Listed { revision }) => revision,
            Outcome::Lock(LockOutcome::Busy) => return Ok(None),
            Outcome::Lock(LockOutcome::Deadlock) => {
                let text = "deadlock detected: this session would wait for one that waits for it";
                return Err(Error::conflict(text).with(Condition::Deadlock));
            }
            Outcome::Lock(LockOutcome::Full) => {
                return Err(too_large(format!("the sessions of a cluster may hold {MAX_LOCKS} locks; release some")));
            }
            other => return Err(Error::internal(format!("a request for a lock was answered with {other:?}"))),
        };
        self.note_renewal(sent);
        match wait {
            Wait::For(Some(limit)) => {
                timeout(limit, self.granted(id, revision)).await.map_err(|_| timed_out(limit))??
            }
            _ => self.granted(id, revision).await?,
        }
        self.requests.lock().granted.insert((request.session, wanted), Arc::downgrade(&grant));
        Ok(Some(grant))
    }

    /// Waits until a request is granted that the state has from `revision` on.
    async fn granted(&self, id: Uuid, revision: u64) -> Result<()> {
        let (mut states, mut waiter) = (self.node.watch(), None);
        loop {
            let state = Arc::clone(&states.borrow_and_update());
            match state.locks().all().iter().find(|lock| lock.request.id == id).map(Lock::is_granted) {
                Some(true) => return Ok(()),
                Some(false) if waiter.is_none() => {
                    let text = format!("{MAX_WAITERS} statements of this scheduler wait for locks; try again later");
                    let refuse = |_| Error::exhausted(text).with(Condition::Overloaded);
                    waiter = Some(self.waiters.try_acquire().map_err(refuse)?);
                }
                None if state.revision >= revision => {
                    return Err(Error::conflict("the request for a lock has expired; run the statement again"));
                }
                _ => {}
            }
            drop(state);
            states.changed().await.map_err(|_| Error::unavailable("the scheduler is stopping"))?;
        }
    }

    fn note_renewal(&self, sent: Instant) {
        let mut requests = self.requests.lock();
        requests.renewed = requests.renewed.max(Some(sent));
    }

    /// Keeps a lock until its session releases it as often as it was kept, or ends.
    pub(crate) fn keep(self: &Arc<Self>, grant: Arc<Grant>) {
        let (session, mut kept) = (owner(&grant.session), self.kept.lock());
        let own = kept.entry(session).or_insert_with(|| {
            let (locks, ended) = (Arc::downgrade(self), grant.session.ended());
            tokio::spawn(async move {
                ended.cancelled().await;
                let own = locks.upgrade().and_then(|locks| locks.kept.lock().remove(&session));
                // Before the grants are dropped, so that a commit finds either them or the mark.
                if let Some((grant, _)) = own.iter().flat_map(HashMap::values).next() {
                    grant.session.lose_locks();
                }
            });
            HashMap::new()
        });
        own.entry(grant.wanted).or_insert((grant, 0)).1 += 1;
    }

    /// Undoes one [`keep`](Self::keep). Returns whether there was one.
    pub(crate) fn unlock(&self, session: &Session, wanted: Wanted) -> bool {
        let mut kept = self.kept.lock();
        let Some(Entry::Occupied(mut lock)) = kept.get_mut(&owner(session)).map(|own| own.entry(wanted)) else {
            return false;
        };
        lock.get_mut().1 -= 1;
        if lock.get().1 == 0 {
            lock.remove();
        }
        true
    }

    pub(crate) fn unlock_all(&self, session: &Session) {
        if let Some(own) = self.kept.lock().get_mut(&owner(session)) {
            own.clear();
        }
    }

    /// Releases the dropped locks of a session, or of all, so that a client's next statement finds them free.
    pub(crate) async fn settle(&self, session: Option<&Session>) {
        let state = self.node.state();
        if !state.locks().is_empty() {
            let unused = self.unused(&state, session.map(owner));
            drop(state);
            self.release(unused).await;
        }
    }

    /// Releases all locks of a scheduler that stops, and has no client any more.
    pub(crate) async fn release_all(&self) {
        self.requests.lock().live.clear();
        self.settle(None).await;
    }

    fn unused(&self, state: &ClusterState, session: Option<Uuid>) -> BTreeSet<Uuid> {
        let (scheduler, requests) = (self.node.node_id(), self.requests.lock());
        let all = state.locks().all().iter().map(|lock| &lock.request);
        let own =
            all.filter(|request| request.scheduler == scheduler && session.is_none_or(|own| own == request.session));
        own.map(|request| request.id).filter(|id| !requests.live.contains(id)).collect()
    }

    async fn release(&self, ids: BTreeSet<Uuid>) {
        if !ids.is_empty() {
            let _ = timeout(RELEASE_WAIT, Box::pin(propose(&self.node, LockChange::Release { ids }))).await;
        }
    }
}

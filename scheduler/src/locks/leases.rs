//! The lease under which a scheduler holds its locks.
//!
//! A scheduler that cannot renew it ends the sessions that hold locks before the leader gives those to others.
use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Weak},
    time::Duration,
};

use ancho_control::{raft::RaftNode, state::locks::LockChange};
use ancho_core::{
    duty::Wakeups,
    error::{Condition, Error},
};
use tokio::time::{Instant, timeout};
use uuid::Uuid;

use super::{Grant, Locks, propose};

/// Long enough for most statements to release their locks themselves.
const GAP: Duration = Duration::from_millis(100);
const RENEWAL: Duration = Duration::from_secs(2);
/// How long after its last renewal a scheduler relies on its locks. It may notice that two proposals later.
const HOLD: Duration = Duration::from_secs(10);
const EXPIRY: Duration = Duration::from_secs(15);

/// Renews this scheduler's lease, releases its unused locks, and ends the sessions that have lost one.
pub(crate) async fn renew(locks: Arc<Locks>) {
    let mut wakeups = Wakeups::new(locks.node.watch(), GAP);
    loop {
        let was_dropped = tokio::select! {
            biased;
            _ = wakeups.next() => false,
            () = locks.dropped.notified() => true,
        };
        if was_dropped {
            wakeups.at(Instant::now() + GAP / 2);
            continue;
        }
        end_losers(&locks);
        let unused = locks.unused(&locks.node.state(), None);
        wakeups.again_if(!unused.is_empty());
        locks.release(unused).await;
        let (is_needed, renewed) = {
            let requests = locks.requests.lock();
            (!requests.live.is_empty(), requests.renewed)
        };
        if is_needed && renewed.is_none_or(|renewed| renewed.elapsed() >= RENEWAL) {
            let (sent, renewal) = (Instant::now(), LockChange::Renew { scheduler: locks.node.node_id() });
            if let Ok(Ok(_)) = timeout(RENEWAL, propose(&locks.node, renewal)).await {
                locks.note_renewal(sent);
            }
        }
        wakeups.at(is_needed.then(|| Instant::now() + RENEWAL / 4));
    }
}

fn end_losers(locks: &Locks) {
    let (granted, renewed): (Vec<Arc<Grant>>, _) = {
        let requests = locks.requests.lock();
        (requests.granted.values().filter_map(Weak::upgrade).collect(), requests.renewed)
    };
    if granted.is_empty() {
        return;
    }
    // The state is read after the grants, so it has them all.
    let listed: HashSet<Uuid> = locks.node.state().locks().all().iter().map(|lock| lock.request.id).collect();
    let has_lapsed = renewed.is_none_or(|renewed| renewed.elapsed() >= HOLD);
    for grant in granted.iter().filter(|grant| has_lapsed || !listed.contains(&grant.id)) {
        let text = "the session has lost its locks, since its scheduler could not reach the others; connect again";
        grant.session.terminate(Error::unavailable(text).with(Condition::Terminated));
    }
}

/// The leader's duty. Leases count from the start of its term, since nobody could renew without a leader.
pub(crate) async fn expire(node: RaftNode) {
    let mut wakeups = Wakeups::new(node.watch(), RENEWAL / 4);
    let mut seen: HashMap<(u64, u64), Instant> = HashMap::new();
    loop {
        let leases = wakeups.next().await.locks().leases().clone();
        let now = Instant::now();
        seen = leases.into_iter().map(|lease| (lease, seen.get(&lease).copied().unwrap_or(now))).collect();
        wakeups.again_if(!seen.is_empty());
        for (&(scheduler, renewed), since) in &seen {
            if now - *since >= EXPIRY
                && let Err(error) = propose(&node, LockChange::Expire { scheduler, renewed }).await
            {
                tracing::debug!(scheduler, %error, "the locks of a silent scheduler could not be released");
            }
        }
    }
}

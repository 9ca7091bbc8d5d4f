//! Runs the tasks of a query on its [`Account`].
//!
//! A thread knows whose work it does. The tasks that DataFusion and datafusion-distributed spawn inherit that account; those of
//! `tokio::spawn` do not.
use std::{
    any::Any,
    cell::{Cell, RefCell},
    future::poll_fn,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use datafusion::common::runtime::{JoinSetTracer, set_join_set_tracer};
use futures::future::BoxFuture;
use rustix::time::{ClockId, clock_gettime};

use super::account::Account;

thread_local! {
    static CURRENT: RefCell<Option<Arc<Account>>> = const { RefCell::new(None) };
    /// The thread's CPU time when [`CURRENT`] last changed.
    static SINCE: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// The account that this thread works for.
#[must_use]
pub fn current() -> Option<Arc<Account>> {
    CURRENT.with_borrow(Clone::clone)
}

/// Charges `account` with the CPU time of `work`, and with the tasks that it spawns.
pub fn enter<T>(account: &Arc<Account>, work: impl FnOnce() -> T) -> T {
    timed(Some(Arc::clone(account)), work).0
}

/// Charges nobody. For work that other queries may wait for.
pub fn shared<T>(work: impl FnOnce() -> T) -> T {
    timed(None, work).0
}

/// As [`enter`], for each poll of `work`.
pub async fn counted<F: Future>(account: Option<Arc<Account>>, work: F) -> F::Output {
    let mut work = pin!(work);
    poll_fn(|context| match &account {
        Some(account) => enter(account, || work.as_mut().poll(context)),
        None => work.as_mut().poll(context),
    })
    .await
}

/// Also returns the CPU time that `work` took.
pub(super) fn timed<T>(account: Option<Arc<Account>>, work: impl FnOnce() -> T) -> (T, Duration) {
    let restore = Restore(switch(account));
    let begun = SINCE.get();
    let output = work();
    drop(restore);
    (output, SINCE.get().saturating_sub(begun))
}

/// Puts the former account back, also after a panic.
struct Restore(Option<Arc<Account>>);

impl Drop for Restore {
    fn drop(&mut self) {
        switch(self.0.take());
    }
}

/// Charges the current account, and returns it. The clock is the thread's: on a busy machine, elapsed time would make every
/// query look long.
fn switch(next: Option<Arc<Account>>) -> Option<Arc<Account>> {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    let now = Duration::new(time.tv_sec as u64, time.tv_nsec as u32);
    let (former, since) = (CURRENT.replace(next), SINCE.replace(now));
    if let Some(former) = &former {
        former.add_cpu(now.saturating_sub(since));
    }
    former
}

/// Has the libraries' tasks inherit accounts from now on.
pub(super) fn inherit_accounts() {
    // It is set already if this process has several nodes.
    let _ = set_join_set_tracer(&Inherit);
}

struct Inherit;

type Output = Box<dyn Any + Send>;

impl JoinSetTracer for Inherit {
    fn trace_future(&self, work: BoxFuture<'static, Output>) -> BoxFuture<'static, Output> {
        match current() {
            Some(account) => Box::pin(counted(Some(account), work)),
            None => work,
        }
    }

    fn trace_block(&self, work: Box<dyn FnOnce() -> Output + Send>) -> Box<dyn FnOnce() -> Output + Send> {
        match current() {
            Some(account) => Box::new(move || enter(&account, work)),
            None => work,
        }
    }
}

#[cfg(test)]
mod tests {
    use datafusion::common::runtime::SpawnedTask;

    use super::*;
    use crate::runtime::compute::{account::Accounts, workload::Workload};

    const WORK: Duration = Duration::from_millis(2);

    fn account(id: &str) -> Arc<Account> {
        Accounts::default().open(id, Workload::default())
    }

    fn owner() -> Option<String> {
        current().map(|account| account.id().to_owned())
    }

    /// Uses [`WORK`] of CPU time.
    fn spin(account: &Arc<Account>) {
        let mut used = Duration::ZERO;
        while used < WORK {
            used += timed(Some(Arc::clone(account)), std::hint::spin_loop).1;
        }
    }

    #[test]
    fn time_goes_to_the_innermost_account() {
        let (outer, inner) = (account("outer"), account("inner"));
        enter(&outer, || {
            spin(&inner);
            assert_eq!(owner().as_deref(), Some("outer"));
            assert_eq!(shared(owner), None);
        });
        assert!(inner.usage().cpu >= WORK);
        assert_eq!(owner(), None);
    }

    #[tokio::test]
    async fn spawned_tasks_inherit_the_account() {
        inherit_accounts();
        let query = account("query");
        let nested = async {
            let blocking = SpawnedTask::spawn_blocking(owner).join().await.unwrap();
            let of_all = shared(|| SpawnedTask::spawn(async { owner() })).join().await.unwrap();
            (owner(), blocking, of_all)
        };
        let found = enter(&query, || SpawnedTask::spawn(nested)).join().await.unwrap();
        assert_eq!(found, (Some("query".to_owned()), Some("query".to_owned()), None));
        assert_eq!(SpawnedTask::spawn(async { owner() }).join().await.unwrap(), None);
    }
}

//! The supervisor of a node's background work.
//!
//! A *duty* is a named future, made anew after a panic and for each term of leadership. So it keeps its state in locals,
//! and must be safe to drop at any `await`.
#[cfg(test)]
mod tests;
mod wakeups;

use std::{future::pending, panic::AssertUnwindSafe, sync::Arc, time::Duration};

use futures::{FutureExt, future::BoxFuture};
use metrics::{Gauge, counter, describe_counter, describe_gauge, gauge};
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::{Instant, sleep},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

pub use self::wakeups::{Wakeups, until};
use super::error::{Error, Result};

const PANICS: &str = "ancho_duty_panics_total";
const RUNNING: &str = "ancho_duty_running";

const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(30);
/// A run of this length resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(60);

/// The term in which a node leads, if it does.
pub type Terms = watch::Receiver<Option<u64>>;

/// Runs duties, each in its own task. Clones are the same one. The default never leads.
#[derive(Debug, Clone, Default)]
pub struct Supervisor {
    terms: Option<Terms>,
    stop: CancellationToken,
    tasks: TaskTracker,
    triggers: Arc<Mutex<Vec<(&'static str, Arc<Notify>)>>>,
}

impl Supervisor {
    /// For a node that may lead. Its duties end with `stop`.
    pub fn new(terms: Terms, stop: CancellationToken) -> Self {
        Self { terms: Some(terms), stop, ..Self::default() }
    }

    /// For duties of the same node that end with another token.
    pub fn scope(&self, stop: CancellationToken) -> Self {
        Self { stop, tasks: TaskTracker::new(), ..self.clone() }
    }

    /// Starts a duty that runs whether or not the node leads. Each run gets a clone of `context`.
    pub fn always<C, F>(&self, name: &'static str, context: &C, work: impl Fn(C) -> F + Send + Sync + 'static)
    where
        C: Clone + Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let context = context.clone();
        self.start(name, None, Box::new(move |_| work(context.clone()).boxed()));
    }

    /// Starts a duty that begins and ends with each term in which the node leads.
    pub fn leading<C, F>(&self, name: &'static str, context: &C, work: impl Fn(C) -> F + Send + Sync + 'static)
    where
        C: Clone + Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        self.in_term(name, context, move |context, _| work(context));
    }

    /// As [`Self::leading`], for a duty that fences its decisions with the term.
    pub fn in_term<C, F>(&self, name: &'static str, context: &C, work: impl Fn(C, u64) -> F + Send + Sync + 'static)
    where
        C: Clone + Send + Sync + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let context = context.clone();
        if self.terms.is_some() {
            self.start(name, self.terms.clone(), Box::new(move |term| work(context.clone(), term).boxed()));
        }
    }

    fn start(&self, name: &'static str, terms: Option<Terms>, work: Work) {
        describe_counter!(PANICS, "Panics of a background duty, which is restarted after each");
        describe_gauge!(RUNNING, "1 while a background duty runs on this node");
        let duty = Duty { terms, work, running: gauge!(RUNNING, "duty" => name), trigger: Arc::default() };
        self.triggers.lock().push((name, Arc::clone(&duty.trigger)));
        let stop = self.stop.clone();
        self.tasks.spawn(async move { stop.run_until_cancelled(restart_on_panic(name, || duty.run())).await });
    }

    /// Ends the duties, and waits until they have released what they hold.
    pub async fn shutdown(&self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    /// For tests: each duty of the node, with a signal that makes it panic while it runs.
    pub fn panic_triggers(&self) -> Vec<(&'static str, Arc<Notify>)> {
        self.triggers.lock().clone()
    }
}

type Work = Box<dyn Fn(u64) -> BoxFuture<'static, ()> + Send + Sync>;

struct Duty {
    /// `None` if it always runs.
    terms: Option<Terms>,
    work: Work,
    running: Gauge,
    trigger: Arc<Notify>,
}

impl Duty {
    async fn run(&self) {
        let Some(mut terms) = self.terms.clone() else { return self.run_in(0).await };
        loop {
            let term = *terms.borrow_and_update();
            tokio::select! {
                biased;
                changed = terms.changed() => if changed.is_err() { return },
                () = self.run_in(term.unwrap_or_default()), if term.is_some() => {}
            }
        }
    }

    /// Never returns: work that is done is not repeated before the next term.
    async fn run_in(&self, term: u64) {
        let work = async {
            self.running.increment(1.0);
            let running = Running(&self.running);
            (self.work)(term).await;
            drop(running);
            pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = work => {}
            () = self.trigger.notified() => panic!("a test makes this duty panic"),
        }
    }
}

struct Running<'a>(&'a Gauge);

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

/// Repeats `work`, with backoff, until it returns without a panic.
pub(crate) async fn restart_on_panic<F: Future<Output = ()>>(duty: &'static str, work: impl Fn() -> F) {
    // An alert sees only the increase of a series that exists.
    counter!(PANICS, "duty" => duty).increment(0);
    let (mut pause, mut started) = (Duration::ZERO, Instant::now());
    while catch_panic(duty, work()).await.is_none() {
        pause = backoff(pause, started.elapsed());
        sleep(pause).await;
        started = Instant::now();
    }
}

fn backoff(former: Duration, ran_for: Duration) -> Duration {
    if ran_for >= STABLE_AFTER { FIRST_BACKOFF } else { (former * 2).clamp(FIRST_BACKOFF, MAX_BACKOFF) }
}

/// `None` after a panic, which is counted. A duty wraps its own tasks in this, so that one table cannot stop the others.
pub async fn catch_panic<F: Future>(duty: &'static str, work: F) -> Option<F::Output> {
    let outcome = AssertUnwindSafe(work).catch_unwind().await.ok();
    if outcome.is_none() {
        // The panic hook has printed the message.
        tracing::error!(duty, "a background duty panicked and will run again");
        counter!(PANICS, "duty" => duty).increment(1);
    }
    outcome
}

/// As [`catch_panic`], for work that is retried after an error.
pub async fn fail_on_panic<T>(duty: &'static str, work: BoxFuture<'_, Result<T>>) -> Result<T> {
    catch_panic(duty, work).await.unwrap_or_else(|| Err(Error::internal(format!("a task of the duty {duty} panicked"))))
}

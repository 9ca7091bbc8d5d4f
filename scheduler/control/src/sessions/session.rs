//! One session of one executor, from its hello to its end.
use std::{pin::Pin, sync::Arc, time::Duration};

use ancho_core::{error::Error, ids::ExecutorId, release::ExecutorRelease};
use ancho_proto::v1::{
    Ack, ClusterInfo, Copied, Hello, NotLeader, SessionDown, SessionUp, Welcome, session_down::Body as Down,
    session_up::Body as Up,
};
use futures::{
    FutureExt, StreamExt,
    future::BoxFuture,
    stream::{BoxStream, FuturesUnordered},
};
use tokio::{
    sync::mpsc,
    time::{Instant, timeout},
};
use tonic::Status;

use super::{
    Inner,
    claims::{Claims, Correction},
    feed::{Due, Feed},
    ledger::{SessionKey, Standing},
    off_thread, recovery,
    wait::wait_until,
};
use crate::state::{ClusterState, Command};

/// How long a new connection may stay without its hello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(10);
/// How long an executor that arrives before the cluster has an identity is kept waiting.
const NAME_TIMEOUT: Duration = Duration::from_secs(5);
/// Shortest time between two assignments that differ in nothing but versions.
const VERSIONS_INTERVAL: Duration = Duration::from_millis(200);
/// Shortest time between two attempts to correct what the state says of this executor.
const CORRECTION_INTERVAL: Duration = Duration::from_millis(25);

/// Why a session ends.
enum End {
    /// This scheduler does not lead, or no longer.
    NotLeader,
    /// The executor must not be let in; it is told why.
    Refused(String),
    /// Nobody is to be told: the other side is gone, or opens another session by itself.
    Quiet(&'static str),
    /// The call ends with an error; the executor tries again.
    Failed(Error),
}

type Ended<T> = Result<T, End>;

/// Messages of an executor that has not said who it is.
pub(super) struct Session {
    inner: Arc<Inner>,
    inbound: BoxStream<'static, Result<SessionUp, Status>>,
    outbound: mpsc::Sender<Result<SessionDown, Status>>,
}

/// An executor that was let in.
struct Held {
    id: ExecutorId,
    claims: Claims,
    term: u64,
    key: SessionKey,
    feed: Feed,
    told_at: Instant,
    told_cluster: Option<ClusterInfo>,
    /// A correction of the state that is being written.
    correction: Option<Pin<Box<dyn Future<Output = Result<(), Error>> + Send>>>,
    /// When the next correction may start.
    correct_from: Instant,
    /// A correction waits for that moment.
    correction_waits: bool,
    /// Beats whose acknowledgement waits for a majority to confirm this leader.
    acks: FuturesUnordered<BoxFuture<'static, Option<u64>>>,
}

impl Session {
    pub(super) fn new(
        inner: Arc<Inner>,
        inbound: BoxStream<'static, Result<SessionUp, Status>>,
        outbound: mpsc::Sender<Result<SessionDown, Status>>,
    ) -> Self {
        Self { inner, inbound, outbound }
    }

    /// Serves the session until it ends.
    pub(super) async fn run(mut self) {
        let stop = self.inner.stop.clone();
        let Some(Err(end)) = stop.run_until_cancelled(self.serve()).await else { return };
        let last = match end {
            End::NotLeader => Ok(SessionDown { body: Some(Down::NotLeader(self.leader())) }),
            End::Refused(reason) => {
                tracing::warn!(reason, "refused an executor");
                Ok(SessionDown { body: Some(Down::Refused(reason)) })
            }
            End::Quiet(reason) => {
                tracing::debug!(reason, "session ended");
                return;
            }
            End::Failed(error) => {
                tracing::warn!(%error, "session failed");
                Err(error.into())
            }
        };
        // The other side may be gone already; it then finds out by itself.
        let _ = timeout(self.inner.options.ttl, self.outbound.send(last)).await;
    }

    async fn serve(&mut self) -> Ended<()> {
        let hello = self.hello().await?;
        let Some(term) = self.inner.term_led() else { return Err(End::NotLeader) };
        let cluster_id = self.admit(&hello).await?;
        let claims = Claims::new(hello);
        let id = claims.id.clone();
        let opened = self.inner.ledger.lock().open(term, &id, &claims.hello.incarnation, Instant::now());
        let Some(key) = opened else { return Err(End::NotLeader) };
        let mut held = Held {
            id,
            feed: Feed::new(&claims.hello),
            claims,
            term,
            key,
            told_at: Instant::now(),
            told_cluster: None,
            correction: None,
            correct_from: Instant::now(),
            correction_waits: false,
            acks: FuturesUnordered::new(),
        };
        let ended = self.hold(&mut held, cluster_id).await;
        self.inner.ledger.lock().close(term, &held.id, key);
        ended
    }

    async fn hello(&mut self) -> Ended<Hello> {
        let first = timeout(HELLO_TIMEOUT, self.inbound.next())
            .await
            .map_err(|_| End::Failed(Error::invalid("no hello came in time; send it first")))?;
        match first {
            Some(Ok(SessionUp { body: Some(Up::Hello(hello)) })) => Ok(hello),
            Some(Ok(_)) => Err(End::Failed(Error::invalid("the first message of a session must be the hello"))),
            Some(Err(_)) | None => Err(End::Quiet("no hello")),
        }
    }

    /// Lets the executor in if it is one of this cluster, whose id is returned.
    async fn admit(&mut self, hello: &Hello) -> Ended<String> {
        for (what, value) in
            [("executor id", &hello.executor_id), ("incarnation", &hello.incarnation), ("url", &hello.url)]
        {
            if value.is_empty() {
                return Err(End::Refused(format!("the hello has no {what}; send one")));
            }
        }
        let named = |state: &ClusterState| !state.cluster_id.is_empty();
        let state = wait_until(self.inner.raft.watch(), named, Instant::now() + NAME_TIMEOUT)
            .await
            .map_err(|_| End::Failed(Error::unavailable("the cluster is not formed yet; try again")))?;
        self.inner.raft.hold_until_raised(hello).map_err(|error| End::Failed(error.into()))?;
        recovery::check_admission(&self.inner, &state, hello).await.map_err(End::Failed)?;
        if !state.is_own_cluster(&hello.cluster_id) {
            return Err(End::Refused(format!(
                "executor {} belongs to cluster {}, this scheduler to cluster {}: point the executor at a scheduler of \
                 its own cluster, or give it an empty data directory",
                hello.executor_id, hello.cluster_id, state.cluster_id
            )));
        }
        // A new leader may not have applied the version that the executor needs yet.
        let release = ExecutorRelease::from(hello.version.as_str());
        let reached = |state: &ClusterState| state.cluster_version() >= release.cluster_versions.min;
        let _ = wait_until(self.inner.raft.watch(), reached, Instant::now() + NAME_TIMEOUT).await;
        if let Some(group) = &release.group {
            let joins = self.inner.raft.state().check_may_join(&ExecutorId(hello.executor_id.clone()), group);
            joins.map_err(|error| End::Refused(error.message))?;
        }
        check_release(hello, &self.inner.raft.state())?;
        // One that joined before a restore keeps the ID that the cluster had then.
        Ok(if hello.cluster_id.is_empty() { state.cluster_id.clone() } else { hello.cluster_id.clone() })
    }

    async fn hold(&mut self, held: &mut Held, cluster_id: String) -> Ended<()> {
        let inner = Arc::clone(&self.inner);
        let registered = inner.propose(held.term, held.claims.registration()).await;
        self.check_term(held)?;
        // The version may have risen since it was admitted.
        check_release(&held.claims.hello, &inner.raft.state())?;
        registered.map_err(End::Failed)?;
        self.renew(held)?;
        tracing::info!(executor = %held.id, url = held.claims.hello.url, "executor registered");
        self.send(Down::Welcome(Welcome {
            cluster_id,
            ttl_millis: u64::try_from(inner.options.ttl.as_millis()).unwrap_or(u64::MAX),
            scheduler_urls: inner.options.scheduler_urls.clone(),
        }))
        .await?;
        let inbox = inner.fanout().subscribe(&held.id);
        let mut leadership = inner.raft.leadership();
        loop {
            let (state, changed) = inner.fanout().take(&inbox);
            if held.feed.observe_changed(&state, changed) {
                held.claims.reconsider();
            }
            self.tell_cluster(held, &state).await?;
            self.correct(held, &state)?;
            let mut due = self.tell_changes(held).await?;
            if held.correction_waits {
                due = due.min(held.correct_from);
            }
            tokio::select! {
                message = self.inbound.next() => match message {
                    Some(Ok(SessionUp { body: Some(Up::Beat(beat)) })) => {
                        self.heard(held, beat.sequence, &beat.copies)?;
                        held.claims.take(beat);
                    }
                    Some(Ok(SessionUp { body: Some(Up::BeatChanges(changes)) })) => {
                        let follows = held.claims.take_changes(&changes);
                        let Some(beat) = changes.beat.filter(|_| follows) else {
                            return Err(End::Failed(Error::invalid("a heartbeat is missing; open another session")));
                        };
                        self.heard(held, beat.sequence, &beat.copies)?;
                    }
                    Some(Ok(SessionUp { body: Some(Up::Hello(_)) })) => {
                        return Err(End::Failed(Error::invalid("a session has one hello; open another session")));
                    }
                    Some(Ok(SessionUp { body: Some(Up::Goodbye(goodbye)) })) => {
                        self.let_go(held, goodbye.for_good).await?;
                        return Err(End::Quiet("the executor stopped"));
                    }
                    Some(Ok(SessionUp { body: Some(Up::Stale(_)) })) => {
                        let (claims, told) = (&held.claims, held.feed.lineage());
                        return Err(End::Failed(recovery::note_stale(&inner, held.term, claims, told).await));
                    }
                    // A message of a newer release.
                    Some(Ok(SessionUp { body: None })) => {}
                    Some(Err(_)) => return Err(End::Quiet("the stream broke")),
                    None => return Err(End::Quiet("the executor ended the stream")),
                },
                Some(acknowledged) = held.acks.next() => {
                    if let Some(sequence) = acknowledged {
                        // Confirmed, but in which term? And the session may have lapsed meanwhile.
                        self.renew(held)?;
                        self.send(Down::Ack(Ack { sequence })).await?;
                    }
                }
                outcome = pending_or(&mut held.correction) => {
                    held.correction = None;
                    if let Err(error) = outcome {
                        tracing::warn!(executor = %held.id, %error, "what the executor reports could not be written yet");
                    }
                }
                () = inbox.filled.notified() => {}
                changed = leadership.changed() => {
                    if changed.is_err() {
                        return Err(End::Quiet("this scheduler is stopping"));
                    }
                    leadership.borrow_and_update();
                    self.check_term(held)?;
                }
                () = tokio::time::sleep_until(due) => {}
            }
        }
    }

    /// A heartbeat arrived.
    fn heard(&self, held: &mut Held, sequence: u64, copies: &[Copied]) -> Ended<()> {
        self.renew(held)?;
        let (raft, limit) = (self.inner.raft.clone(), self.inner.options.ttl / 2);
        if self.inner.copies.lock().take(&held.id, &held.claims.hello.incarnation, copies) {
            self.inner.copied.notify_one();
        }
        held.acks.push(async move { raft.linearizable_within(limit).await.is_ok().then_some(sequence) }.boxed());
        Ok(())
    }

    /// Writes that an executor has stopped, which says that it serves nothing any more. If that cannot be written, its
    /// silence will tell.
    async fn let_go(&mut self, held: &mut Held, for_good: bool) -> Ended<()> {
        self.check_term(held)?;
        ended_by(self.inner.ledger.lock().standing(held.term, &held.id, held.key))?;
        self.inner.propose(held.term, held.claims.farewell(for_good)).await.map_err(End::Failed)?;
        tracing::info!(executor = %held.id, "executor stopped");
        Ok(())
    }

    /// Renews the session, since a sign of life arrived.
    fn renew(&self, held: &Held) -> Ended<()> {
        self.check_term(held)?;
        ended_by(self.inner.ledger.lock().heard(held.term, &held.id, held.key, Instant::now()))
    }

    fn check_term(&self, held: &Held) -> Ended<()> {
        if self.inner.term_led() == Some(held.term) { Ok(()) } else { Err(End::NotLeader) }
    }

    /// Starts writing a correction if the state differs from what this session knows: the executor is alive, and can
    /// serve what its last beat said. One at a time and not too often, so that reports are bundled.
    fn correct(&self, held: &mut Held, state: &ClusterState) -> Ended<()> {
        if held.correction.is_some() {
            return Ok(());
        }
        // A session that has lapsed must not undo the verdict on it.
        ended_by(self.inner.ledger.lock().standing(held.term, &held.id, held.key))?;
        let now = Instant::now();
        held.correction_waits = !held.claims.is_confirmed() && now < held.correct_from;
        if !held.correction_waits
            && let Some(command) = held.wanted_correction(state)?
        {
            held.correct_from = now + CORRECTION_INTERVAL;
            let (inner, term) = (Arc::clone(&self.inner), held.term);
            held.correction = Some(Box::pin(async move { inner.propose(term, command).await }));
        }
        Ok(())
    }

    /// Sends the cluster version and the schedulers' addresses if they changed.
    async fn tell_cluster(&mut self, held: &mut Held, state: &ClusterState) -> Ended<()> {
        // An executor that was marked down by mistake keeps its session, and `apply` checks only those that are up.
        check_release(&held.claims.hello, state)?;
        let scheduler_urls = self.inner.raft.member_urls().into_values().collect();
        let info = ClusterInfo { cluster_version: state.cluster_version().0, scheduler_urls };
        if held.told_cluster.as_ref() == Some(&info) {
            return Ok(());
        }
        held.told_cluster = Some(info.clone());
        self.send(Down::ClusterInfo(info)).await
    }

    /// Sends the assignments if they changed. Returns when to look again.
    async fn tell_changes(&mut self, held: &mut Held) -> Ended<Instant> {
        let now = Instant::now();
        let (far, due) = (now + self.inner.options.ttl, held.told_at + VERSIONS_INTERVAL);
        match held.feed.due() {
            Due::Nothing => return Ok(far),
            Due::Versions if now < due => return Ok(due),
            Due::Versions | Due::Now => {}
        }
        held.told_at = now;
        let messages = if held.feed.is_large() {
            let mut feed = std::mem::replace(&mut held.feed, Feed::new(&held.claims.hello));
            let built = off_thread(move || (feed.messages(), feed)).await;
            let (messages, feed) = built.ok_or(End::Quiet("the assignments could not be built"))?;
            held.feed = feed;
            messages
        } else {
            held.feed.messages()
        };
        for message in messages {
            self.send(message).await?;
        }
        Ok(far)
    }

    async fn send(&mut self, body: Down) -> Ended<()> {
        match timeout(self.inner.options.ttl, self.outbound.send(Ok(SessionDown { body: Some(body) }))).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(_)) => Err(End::Quiet("the executor is gone")),
            Err(_) => Err(End::Quiet("the executor does not read its session")),
        }
    }

    fn leader(&self) -> NotLeader {
        let receiver = self.inner.raft.leadership();
        let leadership = receiver.borrow();
        // A scheduler that is being elected is no address to send anyone to.
        let other = leadership.leader_id.filter(|id| *id != self.inner.raft.node_id());
        NotLeader {
            leader_id: other.unwrap_or_default(),
            leader_url: other.and_then(|_| leadership.leader_url.clone()).unwrap_or_default(),
        }
    }
}

impl Held {
    /// The command that brings the state in line with this session, if it is not.
    fn wanted_correction(&mut self, state: &ClusterState) -> Ended<Option<Command>> {
        match self.claims.check(state) {
            Correction::None => Ok(None),
            Correction::Write(command) => Ok(Some(*command)),
            Correction::Refuse(reason) => Err(End::Refused(reason)),
            Correction::StartedAnew => Err(End::Quiet("the executor was started anew")),
        }
    }
}

/// Refuses an executor that does not support the cluster version.
fn check_release(hello: &Hello, state: &ClusterState) -> Ended<()> {
    let versions = ExecutorRelease::from(hello.version.as_str()).cluster_versions;
    let executor = format!("executor {} at {}", hello.executor_id, hello.url);
    versions.check(&executor, state.cluster_version()).map_err(|error| End::Refused(error.message))
}

fn ended_by(standing: Standing) -> Ended<()> {
    match standing {
        Standing::Held => Ok(()),
        Standing::Lapsed => Err(End::Quiet("the session had lapsed")),
        Standing::Superseded => Err(End::Quiet("the executor has a newer session")),
    }
}

/// The outcome of the future, or never if there is none.
async fn pending_or<T>(future: &mut Option<Pin<Box<dyn Future<Output = T> + Send>>>) -> T {
    match future {
        Some(future) => future.await,
        None => std::future::pending().await,
    }
}

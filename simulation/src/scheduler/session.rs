//! The leader's end of a session, step by step as the session manager does it.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::{
    sessions::{
        assignments::assignments,
        claims::{Claims, Correction},
        fanout::{Fanout, Inbox},
        feed::{Due, Feed},
        ledger::{SessionKey, Standing},
    },
    state::ClusterState,
};
use ancho_core::release::ExecutorRelease;
use ancho_proto::v1::{Beat, session_down::Body};
use tokio::time::Instant as LedgerInstant;

use super::{AfterIndex, Scheduler, Then, propose::Outcome};
use crate::{
    context::Context,
    message::{Down, Message, Node, Up},
    settings::TTL,
};

/// Shortest time between two assignments that differ in nothing but versions.
const VERSIONS_INTERVAL: Duration = Duration::from_millis(200);
/// Shortest time between two attempts to correct what the state says.
const CORRECTION_INTERVAL: Duration = Duration::from_millis(25);

/// One session.
#[derive(Debug)]
pub(super) struct Session {
    executor: usize,
    claims: Claims,
    term: u64,
    key: SessionKey,
    welcomed: bool,
    feed: Feed,
    inbox: Arc<Inbox>,
    told_at: Instant,
    correcting: bool,
    correct_from: Instant,
    /// The revision at which its claims were last found to need no correction.
    verified: Option<u64>,
}

impl Session {
    /// Takes in the changes up to `state`. True: the claims need another check.
    fn observe(&mut self, fanout: &mut Fanout, state: &Arc<ClusterState>) -> bool {
        fanout.advance(Arc::clone(state));
        let (state, changed) = fanout.take(&self.inbox);
        self.feed.observe_changed(&state, changed)
    }
}

impl Scheduler {
    /// A message of an executor.
    pub(super) fn up(&mut self, executor: usize, connection: u64, up: Up, context: &mut Context<'_>) {
        let to = Node::Executor(executor);
        match up {
            Up::Hello(hello) => {
                let claims = Claims::new(hello);
                let opened = self.led.and_then(|term| {
                    let now = LedgerInstant::from_std(context.now);
                    let key = self.ledger.open(term, &claims.id, &claims.hello.incarnation, now)?;
                    Some((term, key))
                });
                let Some((term, key)) = opened else {
                    let other = self.raft.leader().filter(|leader| *leader != self.index);
                    return context.send(to, Message::Down(connection, Down::NotLeader(other)));
                };
                let registration = claims.registration();
                let session = Session {
                    executor,
                    feed: Feed::new(&claims.hello),
                    inbox: self.fanout.subscribe(&claims.id),
                    claims,
                    term,
                    key,
                    welcomed: false,
                    told_at: context.now,
                    correcting: false,
                    correct_from: context.now,
                    verified: None,
                };
                self.sessions.insert(connection, session);
                self.propose_in_term(term, registration, Then::Registered(connection), context);
            }
            Up::Beat(beat) => {
                let Some(session) = self.sessions.get_mut(&connection) else { return };
                session.claims.take(beat.clone());
                self.heard(connection, &beat, context);
            }
            Up::BeatChanges(changes) => {
                let Some(session) = self.sessions.get_mut(&connection) else { return };
                let follows = session.claims.take_changes(&changes);
                match changes.beat.filter(|_| follows) {
                    Some(beat) => self.heard(connection, &beat, context),
                    None => self.hang_up(connection, context),
                }
            }
            Up::Goodbye => {
                let standing = self.standing(connection);
                let Some(session) = self.sessions.get(&connection) else { return };
                if standing == Some(Standing::Held) {
                    let (term, farewell) = (session.term, session.claims.farewell(false));
                    self.propose_in_term(term, farewell, Then::LeftBehind(connection), context);
                } else {
                    self.hang_up(connection, context);
                }
            }
        }
    }

    fn heard(&mut self, connection: u64, beat: &Beat, context: &mut Context<'_>) {
        if !self.renew(connection, context) {
            return;
        }
        if let Some(Session { claims, verified, .. }) = self.sessions.get_mut(&connection) {
            *verified = None;
            self.copied.take(&claims.id, &claims.hello.incarnation, &beat.copies);
        }
        self.linearize(AfterIndex::Ack(connection, beat.sequence), TTL / 2, context);
        self.correct(connection, context);
    }

    fn standing(&self, connection: u64) -> Option<Standing> {
        let session = self.sessions.get(&connection)?;
        Some(self.ledger.standing(session.term, &session.claims.id, session.key))
    }

    /// A sign of life arrived. False: the session is over.
    fn renew(&mut self, connection: u64, context: &mut Context<'_>) -> bool {
        let Some(session) = self.sessions.get(&connection) else { return false };
        let now = LedgerInstant::from_std(context.now);
        self.suspicions.heard.insert(session.claims.id.clone(), context.now);
        let held = self.ledger.heard(session.term, &session.claims.id, session.key, now) == Standing::Held;
        if !held {
            self.hang_up(connection, context);
        }
        held
    }

    pub(super) fn registered(&mut self, connection: u64, outcome: &Outcome, context: &mut Context<'_>) {
        if !matches!(outcome, Outcome::Applied(response) if response.outcome.is_ok()) {
            return self.hang_up(connection, context);
        }
        if !self.renew(connection, context) {
            return;
        }
        let Some(session) = self.sessions.get_mut(&connection) else { return };
        session.welcomed = true;
        session.observe(&mut self.fanout, &self.state);
        context.send(Node::Executor(session.executor), Message::Down(connection, Down::Welcome));
        self.tell(connection, context);
    }

    pub(super) fn acknowledge(&mut self, connection: u64, sequence: u64, context: &mut Context<'_>) {
        if self.renew(connection, context)
            && let Some(session) = self.sessions.get(&connection)
        {
            context.send(Node::Executor(session.executor), Message::Down(connection, Down::Ack(sequence)));
        }
    }

    pub(super) fn corrected(&mut self, connection: u64, context: &mut Context<'_>) {
        if let Some(session) = self.sessions.get_mut(&connection) {
            session.correcting = false;
            self.correct(connection, context);
        }
    }

    /// Brings the state in line with what the executor says, one command at a time.
    fn correct(&mut self, connection: u64, context: &mut Context<'_>) {
        let standing = self.standing(connection);
        let Some(session) = self.sessions.get_mut(&connection) else { return };
        if session.observe(&mut self.fanout, &self.state) {
            session.claims.reconsider();
        }
        if session.correcting || !session.welcomed {
            return;
        }
        let too_old = ExecutorRelease::from(session.claims.hello.version.as_str()).cluster_versions.max
            < self.state.cluster_version();
        if standing != Some(Standing::Held) || too_old {
            return self.hang_up(connection, context);
        }
        let correction = session.claims.check(&self.state);
        if correction == Correction::None
            && session.verified.replace(self.state.revision) != Some(self.state.revision)
            && session.claims.correction(&self.state) != Correction::None
        {
            context.oracle.fail("AGREE", "a change that calls for a correction was overlooked");
        }
        match correction {
            Correction::None => {}
            Correction::Refuse(_) | Correction::StartedAnew => self.hang_up(connection, context),
            Correction::Write(command) => {
                if context.now >= session.correct_from {
                    session.correct_from = context.now + CORRECTION_INTERVAL;
                    session.correcting = true;
                    let term = session.term;
                    self.propose_in_term(term, *command, Then::Corrected(connection), context);
                }
            }
        }
    }

    /// Looks after all sessions: corrections that waited, assignments that changed.
    pub(super) fn tend_sessions(&mut self, context: &mut Context<'_>) {
        let connections: Vec<u64> = self.sessions.iter().filter(|(_, s)| s.welcomed).map(|(c, _)| *c).collect();
        for connection in connections {
            self.correct(connection, context);
            let Some(session) = self.sessions.get(&connection) else { continue };
            let soonest = if context.now >= session.told_at + VERSIONS_INTERVAL { Due::Versions } else { Due::Now };
            if session.feed.due() >= soonest {
                self.tell(connection, context);
            }
        }
    }

    fn tell(&mut self, connection: u64, context: &mut Context<'_>) {
        let Some(session) = self.sessions.get_mut(&connection) else { return };
        session.told_at = context.now;
        for message in session.feed.messages() {
            let Body::AssignmentChanges(changes) = message else { continue };
            let message = Down::Changes(Arc::new(changes), Arc::new(assignments(&self.state, &session.claims.id)));
            context.send(Node::Executor(session.executor), Message::Down(connection, message));
        }
    }

    /// A connection broke. That proves nothing about the executor.
    pub(super) fn close(&mut self, connection: u64) {
        if let Some(session) = self.sessions.remove(&connection) {
            self.ledger.close(session.term, &session.claims.id, session.key);
        }
    }

    pub(super) fn hang_up(&mut self, connection: u64, context: &mut Context<'_>) {
        if let Some(session) = self.sessions.get(&connection) {
            context.send(Node::Executor(session.executor), Message::Down(connection, Down::Ended));
        }
        self.close(connection);
    }

    /// The office is lost, or new: sessions belong to one term.
    pub(super) fn end_all_sessions(&mut self, context: &mut Context<'_>) {
        let leader = self.raft.leader().filter(|leader| *leader != self.index);
        for (connection, session) in std::mem::take(&mut self.sessions) {
            context.send(Node::Executor(session.executor), Message::Down(connection, Down::NotLeader(leader)));
            self.ledger.close(session.term, &session.claims.id, session.key);
        }
    }
}

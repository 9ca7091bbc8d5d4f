//! The executor's end of a session.
use std::{sync::Arc, time::Instant};

use ancho_core::release::{ClusterVersion, ExecutorRelease, VersionRange};
use ancho_executor::{
    host::assigned::Pieces,
    session::{Reporter, Unacknowledged},
};
use ancho_proto::v1::{self, session_up::Body};
use rand::RngExt;

use super::{Executor, is_end};
use crate::{
    context::{Context, Output, Timer},
    fence::Fence,
    message::{Down, Message, Node, Up},
    settings::{TTL, WELCOME_LIMIT},
};

/// One connection to one scheduler.
#[derive(Debug)]
pub(super) struct Connection {
    id: u64,
    to: usize,
    hello_sent: Instant,
    welcomed: bool,
    reporter: Reporter,
    pieces: Pieces,
    unacknowledged: Unacknowledged,
    copies: Vec<v1::Copied>,
}

impl Executor {
    pub(super) fn connect(&mut self, context: &mut Context<'_>) {
        if self.connection.is_some() || self.stopping {
            return;
        }
        let id = context.number();
        let connection = Connection {
            id,
            to: self.scheduler,
            hello_sent: context.now,
            welcomed: false,
            reporter: Reporter::default(),
            pieces: Pieces::default(),
            unacknowledged: Unacknowledged::default(),
            copies: Vec::new(),
        };
        let versions = VersionRange { min: ClusterVersion::V4, max: context.oracle.release(context.me) };
        context.oracle.executor_releases.insert(self.incarnation.clone(), versions.max);
        let hello = v1::Hello {
            executor_id: context.disks[self.index].id.0.clone(),
            incarnation: self.incarnation.clone(),
            url: format!("http://e{}", self.index),
            streams: 1,
            version: ExecutorRelease { cluster_versions: versions, ..ExecutorRelease::current() }.to_string(),
            ..v1::Hello::default()
        };
        context.send(Node::Scheduler(connection.to), Message::Up(id, Up::Hello(hello)));
        context.after(WELCOME_LIMIT, Timer::Welcome(id));
        self.connection = Some(connection);
    }

    pub(super) fn down(&mut self, id: u64, down: Down, context: &mut Context<'_>) {
        let Some(connection) = self.connection.as_mut().filter(|c| c.id == id) else { return };
        if is_end(&down) {
            let other = match down {
                Down::NotLeader(leader) => leader,
                _ => None,
            };
            return self.leave(other, context);
        }
        if self.stopping {
            return;
        }
        match down {
            Down::Welcome => {
                connection.welcomed = true;
                self.lease.renew(connection.hello_sent, TTL);
                context.after(TTL / 5, Timer::Beat(id));
                self.beat(true, context);
            }
            Down::Ack(sequence) => {
                if let Some(sent) = connection.unacknowledged.acknowledged(sequence) {
                    let never_expires = context.oracle.removed.contains(&Fence::LeaseExpiry);
                    self.lease.renew(sent, if never_expires { TTL * 100 } else { TTL });
                }
            }
            Down::Changes(piece, expected) => {
                let Some(joined) = connection.pieces.join(Arc::unwrap_or_clone(piece)).transpose() else { return };
                if let Err(error) = joined.and_then(|changes| self.assigned.change(changes)) {
                    return context.oracle.fail("AGREE", format!("changes of assignments do not fit: {error}"));
                }
                let mut expected: Vec<v1::Assignment> = expected.partitions.iter().map(comparable).collect();
                expected.sort_by_key(|assignment| assignment.partition_id);
                let found: Vec<v1::Assignment> = self.assigned.all().map(Arc::as_ref).map(comparable).collect();
                if found != expected {
                    let (extra, missing) =
                        (found.iter().find(|a| !expected.contains(a)), expected.iter().find(|a| !found.contains(a)));
                    context.oracle.fail(
                        "AGREE",
                        format!("the assignments of {:?} lack {missing:?}, and have {extra:?}", context.me),
                    );
                }
                context.oracle.counts.deltas += 1;
                self.plan_reconciling(context);
            }
            Down::NotLeader(_) | Down::Ended => {}
        }
    }

    fn plan_reconciling(&mut self, context: &mut Context<'_>) {
        self.untaken = true;
        if !self.reconciling {
            self.reconciling = true;
            // Now and then a disk is slow.
            let slow = context.rng.random_ratio(1, 20);
            let wait = context.between(1, if slow { 4_000 } else { 120 });
            context.after(wait, Timer::Reconcile);
        }
    }

    pub(super) fn unwelcome(&mut self, id: u64, context: &mut Context<'_>) {
        if self.connection.as_ref().is_some_and(|c| c.id == id && !c.welcomed) {
            self.leave(None, context);
        }
    }

    /// Leaves a scheduler for the one that it names, or for the next one.
    fn leave(&mut self, other: Option<usize>, context: &mut Context<'_>) {
        let Some(connection) = self.connection.take() else { return };
        self.scheduler = other.unwrap_or((connection.to + 1) % self.schedulers);
        if self.stopping {
            context.out.push(Output::Exit);
        } else {
            let pause = context.between(20, 400);
            context.after(pause, Timer::Connect);
        }
    }

    pub(super) fn beat_due(&mut self, id: u64, context: &mut Context<'_>) {
        let Some(connection) = self.connection.as_ref().filter(|c| c.id == id) else { return };
        let oldest = connection.unacknowledged.oldest();
        // A leader that stays silent for half a session is left while there is time to find another one.
        if oldest.is_some_and(|sent| context.now.duration_since(sent) > TTL / 2) {
            return self.leave(None, context);
        }
        self.beat(true, context);
        context.after(TTL / 5, Timer::Beat(id));
    }

    /// Tells the leader what changed.
    pub(super) fn report(&mut self, context: &mut Context<'_>) {
        self.beat(false, context);
    }

    fn beat(&mut self, due: bool, context: &mut Context<'_>) {
        let (loaded, hindered, copies) = (self.loaded(context), self.hindered(), self.copied(context));
        let Some(connection) = self.connection.as_mut().filter(|c| c.welcomed) else { return };
        let due = due || copies != connection.copies;
        connection.copies.clone_from(&copies);
        let beat = v1::Beat { loaded, hindered, copies, ..v1::Beat::default() };
        let up = match connection.reporter.report(beat, false, due) {
            Some(Body::Beat(beat)) => Up::Beat(beat),
            Some(Body::BeatChanges(changes)) => Up::BeatChanges(changes),
            _ => return,
        };
        connection.unacknowledged.sent(connection.reporter.sequence(), context.now);
        context.send(Node::Scheduler(connection.to), Message::Up(connection.id, up));
    }

    pub(super) fn say_goodbye(&mut self, context: &mut Context<'_>) {
        self.lease.end();
        self.untaken = false;
        match self.connection.as_ref().filter(|c| c.welcomed) {
            Some(connection) => {
                context.send(Node::Scheduler(connection.to), Message::Up(connection.id, Up::Goodbye));
                // It waits a while for the leader to hang up, and goes in any case.
                context.after(std::time::Duration::from_secs(2), Timer::Welcome(connection.id));
                if let Some(connection) = &mut self.connection {
                    connection.welcomed = false;
                }
            }
            None => context.out.push(Output::Exit),
        }
    }

    /// Whether it may serve now.
    pub(super) fn may_serve(&self, context: &Context<'_>) -> bool {
        self.lease.is_held_at(context.now)
    }
}

/// An assignment without what the leader does not keep up to date: the history of a partition that is being left.
fn comparable(assignment: &v1::Assignment) -> v1::Assignment {
    if assignment.duty != i32::from(v1::Duty::Leave) {
        return assignment.clone();
    }
    v1::Assignment { commits: Vec::new(), snapshot: None, ..assignment.clone() }
}

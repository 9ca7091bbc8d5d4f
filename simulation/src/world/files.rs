//! Runs the model of data files beside the processes. It only reads them, and has its own timer.
use std::sync::Arc;

use super::World;
use crate::{
    clock::Time,
    files::{Env, Files, Host, Leader},
    message::Node,
};

impl World {
    /// Runs the background work that is due up to a time.
    pub(super) fn tick_files_until(&mut self, end: Time) {
        while let Some(at) = self.files.as_ref().map(|files| files.next_tick).filter(|at| *at <= end) {
            self.now = self.now.max(at);
            let leader = self.leader().map(|index| Leader { index, start: self.schedulers[index].start });
            let schedulers: Vec<_> = self.schedulers.iter().map(|p| (p.start, p.paused_until > self.now)).collect();
            self.with_files(|files, env| files.tick(leader, &schedulers, env));
            if self.oracle.broken.is_some() {
                return;
            }
        }
    }

    /// Follows a step of a process, and checks what it may have changed.
    pub(super) fn step_files(&mut self, node: Node) {
        let events = std::mem::take(&mut self.store.file_events);
        let entries = self.oracle.counts.entries;
        if let Node::Executor(executor) = node {
            self.with_files(|files, env| files.follow(executor, events, env));
        } else if self.files.as_ref().is_some_and(|files| files.checked_entries != entries) {
            self.with_files(|files, env| files.check_all(env));
        }
    }

    fn with_files(&mut self, work: impl FnOnce(&mut Files, &mut Env<'_>)) {
        let Some(files) = &mut self.files else { return };
        let now = self.now;
        let hosts = self.executors.iter().zip(&self.disks).map(|(process, disk)| Host {
            disk,
            process: process.running.as_ref(),
            has_lease: process.running.as_ref().is_some_and(|running| running.has_lease_at(process.clock.at(now))),
            is_paused: process.paused_until > now,
        });
        let (share, until) = self.store.trouble;
        let mut env = Env {
            now,
            state: Arc::clone(&self.oracle.state),
            hosts: hosts.collect(),
            cut: &self.network.cut,
            store_failures: if now < until { share } else { 0.0 },
            oracle: &mut self.oracle,
        };
        work(files, &mut env);
        for line in self.oracle.untraced.as_mut().map(std::mem::take).unwrap_or_default() {
            self.say(|| line);
        }
    }
}

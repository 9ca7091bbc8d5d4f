//! What an executor tells a sweep, as `host/cold/usage.rs` does. Most holds are removed here.
use std::collections::BTreeSet;

use ancho_control::state::Executor;
use ancho_core::{
    cold_tier::ColdUsage,
    error::{Error, Result},
    ids::PartitionId,
};

use super::{Env, File, Files, key_of};
use crate::{executor::Role, fence::Fence, message::Node};

impl Files {
    /// The answer to a scheduler's question. Without the hold `question`, it is empty.
    pub(super) fn usage(
        &mut self,
        scheduler: usize,
        asked: &Executor,
        question: Fence,
        env: &Env<'_>,
    ) -> Result<ColdUsage> {
        let answers = |executor: &usize| {
            env.can_call(Node::Scheduler(scheduler), *executor)
                && env.hosts[*executor].process.is_some_and(|process| process.has_assignments())
        };
        let Some(executor) = env.hosts.iter().position(|host| host.disk.id == asked.id).filter(answers) else {
            if env.keeps(Fence::SilentExecutor) {
                return Err(Error::unavailable("no answer"));
            }
            // Its own partitions have another hold.
            let unknown = env.state.owned_by(&asked.id).map(|(_, partition)| partition.id).collect();
            return Ok(ColdUsage { keys: BTreeSet::new(), unknown });
        };
        if !env.keeps(question) {
            return Ok(ColdUsage::default());
        }
        self.refresh(executor, env);
        let keys = self.held(executor, env).into_iter().map(|file| key_of(file).replace(".vortex", "")).collect();
        let unknown = if env.keeps(Fence::UnknownPartition) { self.unopened(executor, env) } else { BTreeSet::new() };
        Ok(ColdUsage { keys, unknown })
    }

    fn held(&self, executor: usize, env: &Env<'_>) -> BTreeSet<File> {
        let (cache, host) = (&self.caches[executor], env.hosts[executor]);
        let is_idle = cache.is_idle();
        let mut held: Vec<(Fence, File)> = Vec::new();
        for (&id, replica) in cache.replicas.iter().filter(|(_, replica)| replica.opens_at <= env.now) {
            let is_assigned = host.role(id) != Role::Unassigned;
            if is_idle && !is_assigned {
                continue;
            }
            let (current, remote) = (&replica.current.files, &replica.remote);
            held.extend(current.intersection(remote).map(|file| (Fence::RemoteFiles, (id, *file))));
            held.extend(replica.pinned().map(|file| (Fence::PinnedFiles, (id, *file))));
            held.extend(replica.evicting.keys().map(|file| (Fence::EvictingFiles, (id, *file))));
            if is_assigned {
                let staged = host.disk.partitions.get(&id).into_iter().flat_map(|disk| disk.staged.keys());
                held.extend(staged.map(|write| (Fence::StagedFiles, (id, write.0))));
                held.extend(current.difference(remote).map(|file| (Fence::LocalFiles, (id, *file))));
            }
        }
        let read = cache.journal_readers.iter().flat_map(|(_, files)| files);
        held.extend(read.map(|file| (Fence::JournalReaders, *file)));
        held.into_iter().filter(|(hold, _)| env.keeps(*hold)).map(|(_, file)| file).collect()
    }

    /// Copies, and partitions that are missing or not open yet.
    fn unopened(&self, executor: usize, env: &Env<'_>) -> BTreeSet<PartitionId> {
        let host = env.hosts[executor];
        let mut found: BTreeSet<PartitionId> = host.disk.copies.keys().copied().collect();
        if let Some(process) = host.process {
            found.extend(process.copied_partitions());
            found.extend(process.known_partitions().filter(|id| !host.disk.partitions.contains_key(id)));
        }
        let closed = self.caches[executor].replicas.iter().filter(|(_, replica)| replica.opens_at > env.now);
        let is_idle = self.caches[executor].is_idle();
        found.extend(closed.map(|(id, _)| *id).filter(|id| !is_idle || host.role(*id) != Role::Unassigned));
        found
    }
}

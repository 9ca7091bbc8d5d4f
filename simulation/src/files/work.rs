//! What an executor does with its data files in the background. The product's plan chooses what to evict and to fill.
use std::{collections::BTreeSet, time::Duration};

use ancho_core::ids::PartitionId;
use ancho_executor::host::disk_cache::plan::{CachedFile, Candidate, plan};
use rand::{RngExt, seq::IndexedRandom};
use uuid::Uuid;

use super::{Env, Files, journals};
use crate::{clock::Time, executor::Role, message::Node};

const FILE_BYTES: u64 = 100;
/// The files that a disk has room for. It changes now and then.
const CAPACITIES: [u64; 4] = [0, 3, 8, 1000];

impl Files {
    pub(super) fn work(&mut self, executor: usize, env: &mut Env<'_>) {
        let host = env.hosts[executor];
        if host.process.is_none() {
            return;
        }
        self.finish_evictions(executor, env);
        if !host.has_lease {
            return;
        }
        let replicas = self.caches[executor].replicas.iter().filter(|(_, replica)| replica.opens_at <= env.now);
        let mut served: Vec<(PartitionId, Role)> = replicas.map(|(id, _)| (*id, host.role(*id))).collect();
        served.retain(|(_, role)| role.is_serving());
        for &(id, role) in &served {
            self.note_role(executor, id, role, env);
            match (self.rng.random_range(0..16), role) {
                (0, _) => self.scan(executor, id, env),
                (1, Role::Follower(primary)) => self.align(executor, primary, id, env),
                (1, Role::Primary) => self.compact(executor, id, env),
                (2..=5, Role::Primary) if self.store_answers(env) => self.upload_current(executor, id, env),
                _ => {}
            }
        }
        match self.rng.random_range(0..20) {
            0 => self.caches[executor].limit = FILE_BYTES * CAPACITIES[self.rng.random_range(0..CAPACITIES.len())],
            1..=3 => self.read_journal(executor, env),
            4..=10 => self.evict_or_fill(executor, &served, env),
            _ => {}
        }
    }

    /// Begins a query of the current version.
    pub(super) fn scan(&mut self, executor: usize, id: PartitionId, env: &mut Env<'_>) {
        let end = self.within(4_000, env);
        let Some(replica) = self.caches[executor].replicas.get_mut(&id) else { return };
        let files: BTreeSet<Uuid> = &replica.current.files - &replica.current.released;
        if !files.is_disjoint(&replica.remote) {
            env.oracle.reach("remote read");
        }
        replica.scans.push((end, files));
    }

    /// Begins a query of the oldest version that some journal has.
    fn read_journal(&mut self, executor: usize, env: &Env<'_>) {
        let Some(&(id, journal)) = journals(&env.state).choose(&mut self.rng) else { return };
        let files = match &journal.former {
            Some(former) => self.named(id, &former.0, &former.1),
            None => self.named(id, &journal.checkpoint, &journal.entries),
        };
        let end = self.within(6_000, env);
        self.caches[executor].journal_readers.push((end, files));
    }

    fn note_role(&mut self, executor: usize, id: PartitionId, role: Role, env: &mut Env<'_>) {
        let Some(replica) = self.caches[executor].replicas.get_mut(&id) else { return };
        let was_follower = std::mem::replace(&mut replica.was_follower, role != Role::Primary);
        if was_follower && role == Role::Primary && replica.has_remote_files() {
            env.oracle.reach("promotion with remote files");
        }
    }

    /// Rewrites some files into a local one. That makes no version.
    fn compact(&mut self, executor: usize, id: PartitionId, env: &mut Env<'_>) {
        let new = self.new_file();
        let Some(replica) = self.caches[executor].replicas.get_mut(&id) else { return };
        let files = &mut replica.current.files;
        let before = files.len();
        files.retain(|_| self.rng.random_ratio(1, 3));
        if files.len() < before {
            files.insert(new);
            env.trace(|| format!("Executor({executor}) compacts partition {id}: {files:?}"));
        }
    }

    /// A follower takes over the files of its primary, and downloads the new ones.
    fn align(&mut self, executor: usize, primary: usize, id: PartitionId, env: &mut Env<'_>) {
        if !env.can_call(Node::Executor(executor), primary) || env.hosts[primary].role(id) != Role::Primary {
            return;
        }
        self.refresh(primary, env);
        let Some(theirs) = self.caches[primary].replicas.get(&id).map(|found| found.current.clone()) else { return };
        let Some(replica) = self.caches[executor].replicas.get_mut(&id) else { return };
        if replica.current.version != theirs.version || replica.current.files == theirs.files {
            return;
        }
        if replica.current.files.difference(&theirs.files).any(|file| replica.remote.contains(file)) {
            env.oracle.reach("lagging follower with remote files");
        }
        let pinned: BTreeSet<Uuid> = replica.pinned().copied().collect();
        replica.remote.retain(|file| replica.current.files.contains(file) || pinned.contains(file));
        replica.current.released.extend(theirs.released);
        replica.current.files = theirs.files;
        env.trace(|| format!("Executor({executor}) aligns partition {id}: {:?}", replica.current.files));
    }

    fn evict_or_fill(&mut self, executor: usize, served: &[(PartitionId, Role)], env: &mut Env<'_>) {
        let (cache, mut owners, mut candidates) = (&self.caches[executor], Vec::new(), Vec::new());
        for (id, _) in served {
            let replica = &cache.replicas[id];
            for file in replica.current.files.iter().filter(|file| !replica.evicting.contains_key(*file)) {
                let readers = replica.scans.iter().filter(|(_, files)| files.contains(file)).count();
                let is_remote = replica.remote.contains(file);
                let file = CachedFile {
                    id: *file,
                    bytes: FILE_BYTES,
                    is_remote,
                    local_bytes: if is_remote { 0 } else { FILE_BYTES },
                    heat: (readers as u64 * FILE_BYTES) as f64,
                    demand: if is_remote && readers > 1 { FILE_BYTES / 4 } else { 0 },
                };
                owners.push(*id);
                candidates.push(Candidate { file, may_evict: true, may_fill: true });
            }
        }
        let chosen = plan(&candidates, cache.limit);
        for at in chosen.evict.into_iter().chain(chosen.fill) {
            let (id, file, end) = (owners[at], candidates[at].file, self.within(2_500, env));
            // Both read the object first.
            if !self.store_answers(env) || !self.objects.contains_key(&(id, file.id)) {
                continue;
            }
            let Some(replica) = self.caches[executor].replicas.get_mut(&id) else { continue };
            if replica.remote.remove(&file.id) {
                env.oracle.reach("fill");
                env.trace(|| format!("Executor({executor}) fills {} of partition {id}", file.id));
            } else {
                replica.evicting.insert(file.id, end);
            }
        }
    }

    /// The file may have been superseded meanwhile, or the partition lost.
    fn finish_evictions(&mut self, executor: usize, env: &mut Env<'_>) {
        for (id, replica) in &mut self.caches[executor].replicas {
            let done: Vec<Uuid> = replica.evicting.iter().filter(|(_, at)| **at <= env.now).map(|(f, _)| *f).collect();
            for file in done {
                replica.evicting.remove(&file);
                replica.remote.insert(file);
                env.oracle.reach("eviction");
                env.trace(|| format!("Executor({executor}) evicts {file} of partition {id}"));
            }
        }
    }

    fn within(&mut self, most_ms: u64, env: &Env<'_>) -> Time {
        env.now + Duration::from_millis(self.rng.random_range(0..=most_ms))
    }
}

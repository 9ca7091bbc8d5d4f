//! The check `FILES`: whatever a reader can reach exists.
use ancho_core::ids::PartitionId;
use uuid::Uuid;

use super::{Env, File, Files};
use crate::executor::Role;

impl Files {
    /// After a change of the state, or a deletion.
    pub(crate) fn check_all(&mut self, env: &mut Env<'_>) {
        self.checked_entries = env.oracle.counts.entries;
        if let Some((id, file)) = self.named_in(&env.state).into_iter().find(|file| !self.objects.contains_key(file)) {
            env.oracle.fail("FILES", format!("the journal of partition {id} names {file}, which is deleted"));
        }
        for executor in 0..self.caches.len() {
            self.refresh(executor, env);
            self.check(executor, env);
        }
    }

    /// A replica that is down or not served is checked when it serves again.
    pub(super) fn check(&mut self, executor: usize, env: &mut Env<'_>) {
        let (cache, host, objects) = (&mut self.caches[executor], env.hosts[executor], &self.objects);
        let (me, is_lost) = (&host.disk.id, |id: PartitionId, file: &Uuid| !objects.contains_key(&(id, *file)));
        let read = cache.journal_readers.iter().flat_map(|(_, files)| files);
        let mut lost: Option<File> = read.copied().find(|(id, file)| is_lost(*id, file));
        for (id, copy) in &mut cache.copies {
            let is_owner = env.state.find_partition(*id).is_some_and(|(_, partition)| partition.owners.contains(me));
            if !is_owner && env.state.moves.get(id).is_none_or(|moving| moving.to != *me) {
                copy.current.released.clone_from(&copy.current.files);
            }
        }
        for (&id, replica) in &mut cache.replicas {
            lost = lost.or(replica.pinned().find(|file| is_lost(id, file)).map(|file| (id, *file)));
            let is_holder = env.state.find_partition(id).is_some_and(|(_, partition)| {
                partition.owners.contains(me)
                    || partition.eligible.contains(me)
                    || env.state.moves.get(&id).is_some_and(|moving| moving.from == *me)
            });
            let (role, current) = (host.role(id), &mut replica.current);
            if !is_holder || (role == Role::Unassigned && host.process.is_some_and(|p| p.has_assignments())) {
                if !current.files.is_subset(&current.released) {
                    current.released.clone_from(&current.files);
                }
            } else if host.has_lease && (role.is_serving() || role == Role::Leaving) {
                let missing = current.files.intersection(&replica.remote).filter(|file| is_lost(id, file));
                for file in missing.copied().collect::<Vec<_>>() {
                    if current.released.contains(&file) {
                        // It counts as corrupt, and is repaired.
                        replica.remote.remove(&file);
                        env.oracle.reach("former replica with a swept file");
                    } else {
                        lost = Some((id, file));
                    }
                }
            }
        }
        if let Some((id, file)) = lost {
            env.oracle.fail("FILES", format!("a reader on {me} can reach {file} of partition {id}, which is deleted"));
        }
    }
}

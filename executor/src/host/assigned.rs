//! The assignments as the leader's messages add up, and which of them the host has not taken yet. Pure: the simulation
//! of the control plane runs this very code.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    error::{Error, Result},
    ids::PartitionId,
};
use ancho_proto::v1 as proto;

/// Joins the messages of one session that take effect together, and finds gaps between them.
#[derive(Debug, Default)]
pub struct Pieces {
    sequence: u64,
    begun: Option<proto::AssignmentChanges>,
}

impl Pieces {
    /// Takes the next message. Answers the changes once they are complete.
    ///
    /// # Errors
    /// A message is missing; only a new session helps.
    pub fn join(&mut self, piece: proto::AssignmentChanges) -> Result<Option<proto::AssignmentChanges>> {
        if piece.sequence != self.sequence + 1 || (self.sequence == 0 && !piece.whole) {
            return Err(Error::invalid(format!("assignments {} came after {}", piece.sequence, self.sequence)));
        }
        self.sequence = piece.sequence;
        let more = piece.more;
        match &mut self.begun {
            Some(begun) => {
                begun.tables.extend(piece.tables);
                begun.partitions.extend(piece.partitions);
                begun.removed_partitions.extend(piece.removed_partitions);
                begun.removed_tables.extend(piece.removed_tables);
            }
            None => self.begun = Some(piece),
        }
        Ok(if more { None } else { self.begun.take() })
    }
}

/// What the host is to take in.
#[derive(Debug, Clone)]
pub struct Update {
    /// Revision of the cluster state.
    pub state_index: u64,
    /// New or changed assignments.
    pub partitions: Vec<Arc<proto::Assignment>>,
    /// Partitions that are not assigned any more. `None` if `partitions` is the whole set.
    pub removed: Option<Vec<PartitionId>>,
}

/// See the module's description.
#[derive(Debug, Default)]
pub struct Assigned {
    state_index: u64,
    tables: BTreeMap<u64, proto::AssignedTable>,
    partitions: BTreeMap<u64, Arc<proto::Assignment>>,
    /// Partitions that came, changed or went since the last update.
    untaken: BTreeSet<u64>,
}

impl Assigned {
    /// Takes in complete changes.
    ///
    /// # Errors
    /// They build on something that is not known here. Nothing has changed then; only a new session helps.
    pub fn change(&mut self, changes: proto::AssignmentChanges) -> Result<()> {
        // A received schema is a slice that keeps the whole receive buffer, which is as large as all definitions.
        let detached = |table: proto::AssignedTable| {
            (table.table_id, proto::AssignedTable { schema: table.schema.to_vec().into(), ..table })
        };
        let tables: BTreeMap<u64, proto::AssignedTable> = changes.tables.into_iter().map(detached).collect();
        let mut partitions = Vec::with_capacity(changes.partitions.len());
        for change in changes.partitions {
            let mut assignment = change.assignment.unwrap_or_default();
            let id = assignment.partition_id;
            let unknown =
                |what: &str| Error::invalid(format!("the assignment of partition id {id} names unknown {what}"));
            let table = tables.get(&assignment.table_id).or_else(|| self.tables.get(&assignment.table_id));
            let table = table.ok_or_else(|| unknown("columns"))?;
            let former = self.partitions.get(&id).map(|former| former.commits.as_slice()).unwrap_or_default();
            let first = former.len().checked_sub(change.known_commits as usize).ok_or_else(|| unknown("commits"))?;
            let commits = former[first..].iter().cloned().chain(std::mem::take(&mut assignment.commits)).collect();
            partitions.push(proto::Assignment {
                table: table.table.clone(),
                schema: table.schema.clone(),
                params: table.params.clone(),
                primary_key: table.primary_key.clone(),
                schema_version: table.schema_version,
                commits,
                ..assignment
            });
        }
        if changes.whole {
            self.tables.clear();
        }
        for table in &changes.removed_tables {
            self.tables.remove(table);
        }
        self.tables.extend(tables);
        self.set(changes.state_index, partitions, (!changes.whole).then_some(changes.removed_partitions));
        Ok(())
    }

    /// Without `removed`, all others are.
    fn set(&mut self, state_index: u64, partitions: Vec<proto::Assignment>, removed: Option<Vec<u64>>) {
        let removed = removed.unwrap_or_else(|| {
            let listed: BTreeSet<u64> = partitions.iter().map(|assignment| assignment.partition_id).collect();
            self.partitions.keys().filter(|id| !listed.contains(*id)).copied().collect()
        });
        for id in removed {
            self.partitions.remove(&id);
            self.untaken.insert(id);
        }
        for assignment in partitions {
            let id = assignment.partition_id;
            if self.partitions.get(&id).is_none_or(|former| **former != assignment) {
                self.partitions.insert(id, Arc::new(assignment));
                self.untaken.insert(id);
            }
        }
        self.state_index = state_index;
    }

    /// All assignments, in the order of their partitions.
    pub fn all(&self) -> impl Iterator<Item = &Arc<proto::Assignment>> {
        self.partitions.values()
    }

    /// What has changed since the last update, or the `whole` set.
    pub fn take(&mut self, whole: bool) -> Update {
        let (untaken, state_index) = (std::mem::take(&mut self.untaken), self.state_index);
        if whole {
            return Update { state_index, partitions: self.all().cloned().collect(), removed: None };
        }
        let (mut partitions, mut removed) = (Vec::new(), Vec::new());
        for id in untaken {
            match self.partitions.get(&id) {
                Some(assignment) => partitions.push(Arc::clone(assignment)),
                None => removed.push(PartitionId(id)),
            }
        }
        Update { state_index, partitions, removed: Some(removed) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(id: u64, known_commits: u32, versions: &[u64]) -> proto::PartitionChange {
        let commits =
            versions.iter().map(|version| proto::Commit { version: *version, ..Default::default() }).collect();
        let assignment = proto::Assignment { partition_id: id, table_id: 1, commits, ..Default::default() };
        proto::PartitionChange { assignment: Some(assignment), known_commits }
    }

    fn whole(count: u64) -> proto::AssignmentChanges {
        proto::AssignmentChanges {
            sequence: 1,
            whole: true,
            tables: vec![proto::AssignedTable { table_id: 1, table: "t".into(), ..Default::default() }],
            partitions: (1..=count).map(|id| change(id, 0, &[1, 2, 3])).collect(),
            ..Default::default()
        }
    }

    #[test]
    fn the_host_takes_only_what_changed() {
        let mut assigned = Assigned::default();
        assigned.change(whole(1000)).unwrap();
        assert_eq!(assigned.take(true).partitions.len(), 1000);
        let changes = |partitions, removed_partitions| proto::AssignmentChanges {
            partitions,
            removed_partitions,
            ..Default::default()
        };
        assigned.change(changes(vec![change(7, 2, &[4]), change(8, 3, &[4])], vec![])).unwrap();
        assigned.change(changes(vec![change(7, 3, &[5])], vec![8])).unwrap();
        assert!(assigned.change(changes(vec![change(9, 0, &[]), change(10, 4, &[])], vec![11])).is_err());
        let update = assigned.take(false);
        assert_eq!((update.partitions.len(), update.removed), (1, Some(vec![PartitionId(8)])));
        assert_eq!(update.partitions[0].table, "t");
        assert_eq!(update.partitions[0].commits.iter().map(|c| c.version).collect::<Vec<_>>(), [2, 3, 4, 5]);

        // A new session begins with everything.
        assigned.change(whole(999)).unwrap();
        let update = assigned.take(false);
        assert_eq!(update.partitions.iter().map(|p| p.partition_id).collect::<Vec<_>>(), [7, 8]);
        assert_eq!(update.removed, Some(vec![PartitionId(1000)]));
    }

    #[test]
    fn assignments_do_not_keep_the_receive_buffer() {
        let mut changes = whole(2);
        changes.tables[0].schema = vec![7_u8; 1 << 20].into();
        let received = changes.tables[0].schema.clone();
        changes.tables[0].schema = received.slice(..8);
        let mut assigned = Assigned::default();
        assigned.change(changes).unwrap();
        assert!(received.is_unique());
        assert_eq!(assigned.take(true).partitions[1].schema.to_vec(), [7_u8; 8]);
    }

    #[test]
    fn pieces_count_together_and_only_without_a_gap() {
        let next =
            |sequence| proto::AssignmentChanges { sequence, partitions: vec![change(9, 0, &[])], ..Default::default() };
        assert!(Pieces::default().join(next(1)).is_err(), "a session begins with everything");
        let mut pieces = Pieces::default();
        assert_eq!(pieces.join(proto::AssignmentChanges { more: true, ..whole(2) }).unwrap(), None);
        let joined = pieces.join(next(2)).unwrap().unwrap();
        assert_eq!((joined.whole, joined.partitions.len()), (true, 3));
        assert!(pieces.join(next(4)).is_err());
    }
}

//! What a transaction has staged so far.
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::Arc,
};

use ancho_control::state::{ClusterState, ColumnSummary, StagedPart, TransactionPart};
use ancho_core::{
    calendar::infinity,
    ids::{PartitionId, TableId},
};
use ancho_exec::plan::{
    changes::{KeyRule, WriteForm},
    router::SentRows,
    write::WriteTarget,
};
use ancho_planner::distribute::topology::StagedWrites;

use crate::write::{outbox::Entries, unique::WrittenKeys};

/// The sealed parts of one statement.
#[derive(Debug, Clone)]
pub(crate) struct OwnWrite {
    /// Its write.
    pub(crate) target: Arc<WriteTarget>,
    /// Where its parts are.
    pub(crate) sent: BTreeMap<PartitionId, SentRows>,
    /// What they do, together with the parts of earlier statements in the same partitions.
    pub(crate) parts: Vec<StagedPart>,
    /// What it wrote to unique columns, until it joins the transaction.
    pub(crate) keys: Option<WrittenKeys>,
    /// What it adds to an outbox, until it joins the transaction.
    pub(crate) entries: Option<Entries>,
}

impl OwnWrite {
    /// Its parts as a commit names them.
    pub(crate) fn transaction_parts(&self) -> Vec<TransactionPart> {
        let (table, write_id, schema_version) =
            (self.target.table_id, self.target.write_id, self.target.schema_version);
        self.parts.iter().cloned().map(|staged| TransactionPart { table, write_id, staged, schema_version }).collect()
    }
}

/// The writes of a transaction. Each partition is in one of them: the last that changed it.
#[derive(Debug, Clone, Default)]
pub(crate) struct OwnWrites {
    writes: Vec<OwnWrite>,
    keys: BTreeMap<TableId, WrittenKeys>,
    entries: Vec<Entries>,
    /// The tables in which a statement did more than add new keys.
    changed: BTreeSet<TableId>,
}

impl OwnWrites {
    /// Goes on with a statement, whose parts hold what was staged in their partitions before.
    pub(crate) fn push(&mut self, mut new: OwnWrite) {
        if (new.target.form, new.target.key_rule) != (WriteForm::Rows, KeyRule::Unique) {
            self.changed.insert(new.target.table_id);
        }
        if let Some(keys) = new.keys.take() {
            match self.keys.entry(new.target.table_id) {
                Entry::Occupied(mut earlier) => earlier.get_mut().merge(keys),
                Entry::Vacant(entry) => {
                    entry.insert(keys);
                }
            }
        }
        if let Some(entries) = new.entries.take() {
            match self.entries.iter_mut().find(|earlier| earlier.table() == entries.table()) {
                Some(earlier) => earlier.merge(entries),
                None => self.entries.push(entries),
            }
        }
        for write in &mut self.writes {
            write.sent.retain(|partition, _| !new.sent.contains_key(partition));
            write.parts.retain(|part| !new.sent.contains_key(&part.partition));
        }
        self.writes.retain(|write| !write.parts.is_empty());
        self.writes.push(new);
    }

    /// Whether all its statements on a table only added new keys.
    pub(crate) fn only_inserts(&self, table: TableId) -> bool {
        !self.changed.contains(&table)
    }

    /// The write that holds all that was staged in a partition.
    pub(crate) fn staged(&self) -> StagedWrites {
        let of = |write: &OwnWrite| {
            let id = write.target.write_id;
            write.sent.keys().map(move |partition| (*partition, id)).collect::<Vec<_>>()
        };
        self.writes.iter().flat_map(of).collect()
    }

    /// The state with the infinite bounds of what is staged in its statistics, by which casts of times are planned.
    pub(crate) fn with_infinite_bounds(&self, mut state: Arc<ClusterState>) -> Arc<ClusterState> {
        for (write, part) in self.writes.iter().flat_map(|write| write.parts.iter().map(move |part| (write, part))) {
            let Some(table) = state.tables.get(&write.target.table_id).cloned() else { continue };
            for (index, (staged, field)) in part.columns.iter().zip(write.target.schema.fields()).enumerate() {
                for bound in staged.min.iter().chain(&staged.max) {
                    if infinity::is_bound(Some(bound), field.data_type())
                        && let Some(changed) = Arc::make_mut(&mut state).tables.get_mut(&table.id)
                    {
                        // Uncommitted columns follow the stored ones.
                        let columns = &mut Arc::make_mut(changed).columns;
                        columns.resize(columns.len().max(index + 1), ColumnSummary::default());
                        let column = &mut columns[index];
                        let end = if bound.starts_with('-') { &mut column.min } else { &mut column.max };
                        *end = Some(bound.clone());
                    }
                }
            }
        }
        state
    }

    /// What all statements wrote to the unique columns of each table.
    pub(crate) fn keys(&self) -> &BTreeMap<TableId, WrittenKeys> {
        &self.keys
    }

    /// Takes out what all statements add to outboxes.
    pub(crate) fn take_entries(&mut self) -> Vec<Entries> {
        std::mem::take(&mut self.entries)
    }

    /// Nothing was changed.
    pub(crate) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// What is to be committed.
    pub(crate) fn parts(&self) -> Vec<TransactionPart> {
        self.writes.iter().flat_map(OwnWrite::transaction_parts).collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &OwnWrite> {
        self.writes.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut OwnWrite> {
        self.writes.iter_mut()
    }

    /// Takes everything out.
    pub(crate) fn drain(&mut self) -> Vec<OwnWrite> {
        std::mem::take(&mut self.writes)
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::{
        ids::{ExecutorId, WriteId},
        partition::{PartitionKey, PartitionSpec, route::Route},
    };
    use arrow::datatypes::Schema;

    use super::*;

    fn write(partitions: &[u64]) -> OwnWrite {
        let target = WriteTarget {
            write_id: WriteId::new(),
            table_id: TableId(1),
            table: "t".into(),
            schema: Arc::new(Schema::empty()),
            schema_version: 0,
            form: WriteForm::Rows,
            key_rule: KeyRule::LastArrival,
            partition_spec: PartitionSpec::default(),
            overwrite: false,
            routes: Vec::new(),
        };
        let route = |id: u64| Route {
            key: PartitionKey(Vec::new()),
            partition: PartitionId(id),
            epoch: 1,
            executor: ExecutorId("e".into()),
            url: "http://e".into(),
        };
        let part = |id: u64| StagedPart {
            protection: Default::default(),
            partition: PartitionId(id),
            epoch: 1,
            executor: ExecutorId("e".into()),
            incarnation: "1".into(),
            rows: 1,
            bytes: 1,
            columns: Vec::new(),
            deleted: 0,
            base: None,
        };
        OwnWrite {
            target: Arc::new(target),
            sent: partitions.iter().map(|id| (PartitionId(*id), SentRows::none(route(*id)))).collect(),
            parts: partitions.iter().map(|id| part(*id)).collect(),
            keys: None,
            entries: None,
        }
    }

    #[test]
    fn each_partition_is_in_the_last_write_that_changed_it() {
        let mut own = OwnWrites::default();
        assert!(own.is_empty());
        let (first, second, third) = (write(&[1, 2]), write(&[2, 3]), write(&[1, 2]));
        let ids = [&first, &second, &third].map(|write| write.target.write_id);
        own.push(first);
        own.push(second);
        assert_eq!(own.staged()[&PartitionId(1)], ids[0]);
        assert_eq!(own.staged()[&PartitionId(2)], ids[1]);
        own.push(third);
        let staged: Vec<(u64, WriteId)> = own.staged().into_iter().map(|(partition, id)| (partition.0, id)).collect();
        assert_eq!(staged, [(1, ids[2]), (2, ids[2]), (3, ids[1])]);
        let mut parts: Vec<(u64, WriteId)> =
            own.parts().into_iter().map(|part| (part.staged.partition.0, part.write_id)).collect();
        parts.sort();
        assert_eq!(parts, staged);
        assert_eq!(own.iter().count(), 2);
        assert_eq!(own.drain().len(), 2);
        assert!(own.is_empty());
    }
}

//! The commit of a transaction: what it staged in partitions of any number of tables becomes visible together, or nothing
//! of it.
use std::{
    collections::{BTreeMap, BTreeSet},
    slice,
    sync::Arc,
};

use ancho_core::{
    error::Error,
    ids::{PartitionId, TableId},
};

use super::{
    apply::Applied,
    cluster::{ClusterState, Table},
    command::{CommittedPart, Outcome, TransactionPart, WriteRequest},
    statistics::Statistics,
    undo::Point,
    writes::outdated,
    written::WrittenRecord,
};

impl ClusterState {
    /// Commits a transaction and remembers the request that asked for it.
    pub(super) fn end_transaction(
        &mut self,
        parts: Vec<TransactionPart>,
        request: Option<WriteRequest>,
        now_ms: u64,
    ) -> Applied {
        let Some(first) = parts.first() else {
            return Err(Error::invalid("a transaction without changes needs no commit"));
        };
        let (table, write_id) = (first.table, first.write_id);
        if let Some(request) = &request
            && let Some(rows) = self.written_before(request, write_id, slice::from_ref(&first.staged))?
        {
            return Ok(Outcome::Repeated { rows });
        }
        let names = self.names_of(&parts);
        let outcome = self.commit_transaction(parts, now_ms)?;
        if let (Outcome::Committed { .. }, Some(WriteRequest { id, rows, statement })) = (&outcome, request)
            && self.written.find(&id).is_none()
            && let Some(version) = self.tables.get(&table).map(|table| table.version)
        {
            let record = WrittenRecord {
                table: Some(table),
                table_name: names,
                write_id: Some(write_id),
                rows,
                version,
                at_ms: now_ms,
                statement,
            };
            self.written.push(id, record, self.cluster_version);
        }
        Ok(outcome)
    }

    fn commit_transaction(&mut self, parts: Vec<TransactionPart>, at_ms: u64) -> Applied {
        if let Some(parts) = self.committed_transaction(&parts)? {
            return Ok(Outcome::Committed { parts });
        }
        let mut seen = BTreeSet::new();
        let mut behind = Vec::new();
        for TransactionPart { table, write_id, staged, schema_version } in &parts {
            self.check_columns(*table, *write_id, slice::from_ref(staged), *schema_version)?;
            let table = self.existing_table(*table)?;
            if table.load.is_some() {
                return Err(Error::conflict(format!(
                    "table {} has not been loaded yet; nothing was changed",
                    table.name
                )));
            }
            self.aborted.check(*write_id)?;
            self.check_part(table, staged)?;
            if !seen.insert(staged.partition) {
                return Err(Error::invalid(format!(
                    "write {write_id} of table {} is a second part for partition {}; send one",
                    table.name, staged.partition
                )));
            }
            if let Some(owner) = table.name.outbox_owner().filter(|_| staged.rows > 0) {
                self.check_takes_entries(owner)?;
            }
            behind.extend(outdated(table, staged));
        }
        let is_closing = |part: &&TransactionPart| {
            self.is_closing(part.staged.partition) || self.commit_hold(part.table, at_ms).is_some()
        };
        let mut closing: Vec<PartitionId> = parts.iter().filter(is_closing).map(|part| part.staged.partition).collect();
        closing.sort_unstable();
        if !closing.is_empty() {
            return Ok(Outcome::Closing { partitions: closing });
        }
        if !behind.is_empty() {
            return Ok(Outcome::Outdated { parts: behind });
        }
        let mut committed = Vec::with_capacity(parts.len());
        let mut by_table: BTreeMap<TableId, Vec<TransactionPart>> = BTreeMap::new();
        for part in parts {
            self.note_changes(part.table, &part.staged, false);
            by_table.entry(part.table).or_default().push(part);
        }
        for (id, parts) in by_table {
            let Some(table) = self.tables.get_mut(&id).map(Arc::make_mut) else { continue };
            let made = table.commit(parts.into_iter().map(|part| (part.write_id, part.staged)), false, at_ms);
            self.log_commit(id, at_ms, made.iter().map(|part| part.partition));
            committed.extend(made);
        }
        Ok(Outcome::Committed { parts: committed })
    }

    /// The outcome if the parts were committed under another request id.
    fn committed_transaction(&self, parts: &[TransactionPart]) -> Result<Option<Vec<CommittedPart>>, Error> {
        let mut committed = Vec::new();
        for part in parts {
            let (table, staged) = (self.existing_table(part.table)?, slice::from_ref(&part.staged));
            committed.extend(self.committed_before(table, part.write_id, staged).unwrap_or_default());
        }
        committed.sort_by_key(|part| part.partition);
        committed.dedup();
        Ok((!committed.is_empty()).then_some(committed))
    }

    fn names_of(&self, parts: &[TransactionPart]) -> String {
        let tables: BTreeSet<TableId> = parts.iter().map(|part| part.table).collect();
        let names = tables.iter().filter_map(|id| self.tables.get(id)).map(|table| &table.name);
        let names: Vec<String> = names.filter(|name| name.outbox_owner().is_none()).map(ToString::to_string).collect();
        names.join(", ")
    }

    /// The table that has the partitions of an older state of a table now.
    fn holder_of(&self, old: &Table) -> Option<&Arc<Table>> {
        let former = self.layout_at(old, Point::Version(old.version)).ok()?;
        let holder = self.tables.get(&former.map_or(old.id, |(former, _)| former.id));
        // An empty table may have got other partitions without a relayout.
        holder.filter(|now| {
            old.version > 0 || now.partition_spec == old.partition_spec || now.schema_version == old.schema_version
        })
    }

    /// The tables as an older state shows them, in the hands of those who hold them now: what a transaction reads.
    /// Partitions that came since are there and empty. Tables that were dropped since are still there, for what it helps.
    #[must_use]
    pub fn as_of(&self, snapshot: &Self) -> Self {
        let tables = snapshot.tables.iter().map(|(id, old)| match self.holder_of(old) {
            Some(now) if !Arc::ptr_eq(old, now) => (*id, Arc::new(held_as(old, now))),
            _ => (*id, Arc::clone(old)),
        });
        Self {
            tables: tables.collect(),
            grants: self.grants_as_of(snapshot),
            policies: self.policies_as_of(snapshot),
            accounts: self.accounts_as_of(snapshot),
            objects: Arc::clone(&snapshot.objects),
            drafts: snapshot.drafts.clone(),
            ..self.clone()
        }
    }
}

/// An older state of a table with the owners of a newer one.
fn held_as(old: &Table, now: &Table) -> Table {
    let mut table = old.clone();
    for (id, former, current) in now.partitions.changes_since(&old.partitions) {
        let Some(current) = current else {
            // Its key may belong to a new partition by now.
            if former.is_some_and(|former| former.rows == 0) {
                table.partitions.remove(id);
            }
            continue;
        };
        match former {
            Some(former) if former.epoch == current.epoch && former.owners == current.owners => {}
            Some(_) => {
                table.partitions.update(*id, |partition| {
                    partition.epoch = current.epoch;
                    partition.owners.clone_from(&current.owners);
                });
            }
            None => {
                let mut new = current.clone();
                (new.version, new.rows, new.bytes) = (0, 0, 0);
                new.commits.clear();
                new.columns = Statistics::empty(&table.schema.0).columns;
                table.partitions.insert(*id, new);
            }
        }
    }
    table
}

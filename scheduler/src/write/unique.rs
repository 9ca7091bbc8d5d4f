//! Enforces `UNIQUE` against stored rows and concurrent writes.
//!
//! Once a write is staged, a query looks for duplicates in the rows as they will be after the commit. The commit names the
//! versions that the query read: those of the written partitions if equal values share a partition, else the table's. If
//! another write comes first, the commit is refused as outdated, and the query runs again after the rebase.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{
    ClusterState, ColumnSummary, CommittedPart, Constraint, ConstraintKind, Partition, StagedPart, Table,
};
use ancho_core::{
    alter::uncommitted,
    compute::workload::Workload,
    error::{Error, Result},
    ids::PartitionId,
    partition::Partitioner,
    spec::settings::keeps_repeats,
};
use ancho_exec::plan::{router::SentRows, row_checks::KeyList, write::WriteTarget};
use ancho_planner::distribute::topology::StagedWrites;
use arrow::datatypes::Schema;

use super::Writer;

/// The unique constraints that the primary key does not imply.
pub(super) fn enforced(table: &Table, constraints: &[(String, Constraint)]) -> Vec<(String, Constraint)> {
    let has_key = !table.primary_key.is_empty() && !keeps_repeats(&table.params);
    let is_implied = |columns: &[String]| has_key && table.primary_key.iter().all(|key| columns.contains(key));
    let is_needed = |own: &Constraint| match own.kind() {
        ConstraintKind::Check(_) => false,
        ConstraintKind::Unique => !is_implied(&own.columns),
        ConstraintKind::UniqueKeys(_) => true,
    };
    constraints.iter().filter(|(_, found)| is_needed(found)).cloned().collect()
}

/// Whether the duplicates of a row are in its partition.
fn is_local(unique: &Constraint, partitioner: &Partitioner) -> bool {
    unique.kind() == ConstraintKind::Unique && decide_partition(&unique.columns, partitioner)
}

/// Whether rows that are equal in these columns always share a partition. A table without partition columns may get more
/// partitions at any time.
fn decide_partition(columns: &[String], partitioner: &Partitioner) -> bool {
    let sources = partitioner.source_columns();
    !sources.is_empty() && sources.iter().all(|source| columns.contains(source))
}

/// Where the duplicate of a written row could be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    /// Among the rows of the write, which will be the table's only ones.
    NewRows,
    WrittenPartitions,
    WholeTable,
}

/// The values that writes gave to the unique columns of a table.
#[derive(Debug, Clone)]
pub(crate) struct WrittenKeys {
    constraints: Vec<(String, Constraint)>,
    pub(super) scope: Scope,
    /// The table's version that the statements were verified on.
    version: u64,
    /// The uncommitted change that the columns of `rows` have.
    change: Option<String>,
    pub(super) rows: KeyList,
}

impl WrittenKeys {
    pub(super) fn new(table: &Table, scope: Scope, constraints: Vec<(String, Constraint)>) -> Self {
        let change = uncommitted::mark(&table.schema.0).cloned();
        Self { constraints, scope, version: table.version, change, rows: KeyList::default() }
    }

    /// The positions of the unique columns.
    pub(super) fn columns(&self, table: &Schema) -> Vec<usize> {
        let is_unique = |name: &String| self.constraints.iter().any(|(_, unique)| unique.columns.contains(name));
        table.fields().iter().enumerate().filter(|(_, field)| is_unique(field.name())).map(|(n, _)| n).collect()
    }

    /// Adds those of a later statement of the same transaction.
    pub(super) fn merge(&mut self, later: Self) {
        if later.scope == Scope::WholeTable {
            self.scope = later.scope;
        }
        if later.constraints == self.constraints && later.change == self.change {
            self.rows.append(later.rows);
        } else {
            // The transaction has altered the table, so the lists have other columns.
            (self.constraints, self.rows) = (later.constraints, KeyList::TooMany);
        }
    }

    /// Whether any other commit to the table could add a duplicate.
    pub(super) fn depend_on_table(&self) -> bool {
        self.scope == Scope::WholeTable && self.rows.rows() != Some(0)
    }
}

/// A staged write and its partitions.
type StagedWrite<'a> = (&'a WriteTarget, &'a BTreeMap<PartitionId, SentRows>);

impl Writer {
    /// The scope of a write that keeps the stored rows.
    pub(super) fn unique_scope(&self, table: &Table, unique: &[(String, Constraint)]) -> Result<Scope> {
        let partitioner = self.partitioners.of(table)?;
        let are_local = unique.iter().all(|(_, unique)| is_local(unique, &partitioner));
        Ok(if are_local { Scope::WrittenPartitions } else { Scope::WholeTable })
    }

    /// Verifies a sealed write against the versions in `table` and what its transaction has staged, and ties its parts to them.
    pub(super) async fn verify_unique(
        &self,
        (table, own): (&Table, &StagedWrites),
        target: &WriteTarget,
        parts: &mut [StagedPart],
        keys: &WrittenKeys,
    ) -> Result<()> {
        let (mut table, mut staged) = (table.clone(), StagedWrites::new());
        if keys.scope == Scope::WholeTable {
            staged.clone_from(own);
        }
        for part in parts.iter_mut() {
            // It was created for this write, so it had no rows.
            if !table.partitions.contains_key(&part.partition) {
                let state = self.node.linearizable().await?;
                let now = partition_at(table_in(&state, target)?, part.partition, part.epoch)?.clone();
                table.partitions.insert(part.partition, Partition { version: 0, rows: 0, commits: Vec::new(), ..now });
            }
            part.base = table.partitions.get(&part.partition).map(|partition| partition.version);
            staged.insert(part.partition, target.write_id);
        }
        self.find_duplicates(&table, staged, keys).await
    }

    /// Verifies a sealed write whose rows will be the table's only ones.
    pub(super) async fn verify_new_rows(&self, write: StagedWrite<'_>, keys: &WrittenKeys) -> Result<()> {
        let state = self.node.linearizable().await?;
        self.verify_on(table_in(&state, write.0)?, &[write], keys).await
    }

    /// Verifies the writes to one table again, if commits since could hold a duplicate. A commit that depends on the whole
    /// table names its version in `state`.
    pub(super) async fn verify_rebased(
        &self,
        state: &ClusterState,
        writes: &[StagedWrite<'_>],
        rebased: &[CommittedPart],
        keys: &WrittenKeys,
    ) -> Result<()> {
        let Some((target, _)) = writes.first() else { return Ok(()) };
        if keys.depend_on_table() {
            let table = table_in(state, target)?;
            if table.version != keys.version {
                self.verify_on(table, writes, keys).await?;
            }
        } else if rebased.iter().any(|part| writes.iter().any(|(_, sent)| sent.contains_key(&part.partition))) {
            // An owner may have rebased beyond `state`. If these versions are newer still, the commit is outdated anyway.
            let newest = self.node.linearizable().await?;
            self.verify_on(table_in(&newest, target)?, writes, keys).await?;
        }
        Ok(())
    }

    async fn verify_on(&self, table: &Table, writes: &[StagedWrite<'_>], keys: &WrittenKeys) -> Result<()> {
        let mut staged = StagedWrites::new();
        for (target, sent) in writes {
            for SentRows { route, .. } in sent.values() {
                staged.insert(partition_at(table, route.partition, route.epoch)?.id, target.write_id);
            }
        }
        // The last of a transaction's uncommitted schemas holds the rows of all.
        let schemas = writes.iter().map(|(target, _)| &target.schema).filter(|schema| uncommitted::is_marked(schema));
        let Some(schema) = schemas.max_by_key(|schema| uncommitted::mark(schema).map(String::len)) else {
            return self.find_duplicates(table, staged, keys).await;
        };
        let mut table = Box::new(table.clone());
        table.schema.0 = Arc::clone(schema);
        table.columns = vec![ColumnSummary::default(); schema.fields().len()];
        self.find_duplicates(&table, staged, keys).await
    }

    async fn find_duplicates(&self, table: &Table, staged: StagedWrites, keys: &WrittenKeys) -> Result<()> {
        let partitioner = self.partitioners.of(table)?;
        let partitions = staged.keys().filter_map(|id| Some((*id, table.partitions.get(id)?.clone()))).collect();
        let written = Arc::new(Table { partitions, load: None, ..table.clone() });
        let staged = Arc::new(staged);
        // Other commits may be queued behind this one.
        let workload = Workload { is_awaited: true, ..Workload::default() };
        let has_their_types = keys.change.as_ref() == uncommitted::mark(&table.schema.0);
        let rows = match &keys.rows {
            KeyList::Listed(rows) if rows.is_empty() => return Ok(()),
            KeyList::Listed(rows) if has_their_types => Some(rows.as_slice()),
            KeyList::Listed(_) | KeyList::TooMany => None,
        };
        for (name, constraint) in &keys.constraints {
            let is_anywhere = keys.scope == Scope::WholeTable && !is_local(constraint, &partitioner);
            let searched = if is_anywhere { Arc::new(table.clone()) } else { Arc::clone(&written) };
            self.verify(&searched, &staged, name, constraint, rows, workload).await?;
        }
        Ok(())
    }
}

fn table_in<'a>(state: &'a ClusterState, target: &WriteTarget) -> Result<&'a Table> {
    match state.tables.get(&target.table_id).filter(|table| !table.is_dropped()) {
        Some(table) if table.schema_version == target.schema_version => Ok(table),
        Some(_) => Err(Error::conflict(format!("table {} was altered meanwhile; nothing was written", target.table))),
        None => Err(Error::conflict(format!("table {} was dropped meanwhile", target.table))),
    }
}

/// A partition that still has the owner on which rows were staged.
fn partition_at(table: &Table, id: PartitionId, epoch: u64) -> Result<&Partition> {
    let partition = table.partitions.get(&id).filter(|partition| partition.epoch == epoch);
    partition.ok_or_else(|| Error::stale_route(format!("partition {id} of table {} has moved or is gone", table.name)))
}

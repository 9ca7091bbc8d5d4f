//! Enforces `UNIQUE` against stored rows and concurrent writes.
//!
//! A unique constraint contains the partition columns, so equal values share a partition. Once a write is staged, a query
//! looks for duplicates in its partitions as they will be after the commit. The commit names the versions that the query
//! read. If another write comes first, the commit is refused as outdated, and the query runs again after the rebase.
use std::{collections::BTreeMap, sync::Arc};

use ancho_common::{
    error::{Error, Result},
    ids::PartitionId,
    plan::{router::SentRows, write::WriteTarget},
    spec::settings::keeps_repeats,
};
use ancho_control::state::{Constraint, Partition, StagedPart, Table};
use ancho_planner::distribute::topology::StagedWrites;
use arrow::array::RecordBatch;

use super::{
    Writer,
    expressions::{MAX_LISTED_ROWS, matching},
};

/// The unique constraints that the primary key does not imply, with their columns.
pub(super) fn enforced(table: &Table, constraints: &[(String, Constraint)]) -> Vec<(String, Vec<String>)> {
    let has_key = !table.primary_key.is_empty() && !keeps_repeats(&table.params);
    let is_implied = |columns: &[String]| has_key && table.primary_key.iter().all(|key| columns.contains(key));
    let unique = constraints.iter().filter(|(_, found)| found.check.is_none() && !is_implied(&found.columns));
    unique.map(|(name, found)| (name.clone(), found.columns.clone())).collect()
}

/// The values that writes gave to the unique columns of a table.
#[derive(Debug)]
pub(crate) struct WrittenKeys {
    constraints: Vec<(String, Vec<String>)>,
    /// `None` if they are too many to list, so that all rows of the partitions are compared.
    rows: Option<Vec<RecordBatch>>,
}

impl WrittenKeys {
    pub(super) fn new(constraints: Vec<(String, Vec<String>)>) -> Self {
        Self { constraints, rows: Some(Vec::new()) }
    }

    pub(super) fn add(&mut self, rows: &RecordBatch) -> Result<()> {
        if rows.num_rows() == 0 {
            return Ok(());
        }
        let is_unique = |name: &String| self.constraints.iter().any(|(_, columns)| columns.contains(name));
        let fields = rows.schema_ref().fields().iter().enumerate();
        let columns: Vec<usize> = fields.filter(|(_, field)| is_unique(field.name())).map(|(n, _)| n).collect();
        let rows = rows.project(&columns).map_err(|e| Error::internal(e.to_string()))?;
        self.extend(Some(vec![rows]));
        Ok(())
    }

    /// Adds those of a later statement of the same transaction.
    pub(super) fn merge(&mut self, later: Self) {
        self.extend(later.rows);
    }

    fn extend(&mut self, more: Option<Vec<RecordBatch>>) {
        let all = self.rows.take().zip(more).map(|(rows, more)| [rows, more].concat());
        self.rows = all.filter(|all| all.iter().map(RecordBatch::num_rows).sum::<usize>() <= MAX_LISTED_ROWS);
    }
}

impl Writer {
    /// Verifies a sealed write against the versions in `table`, and ties its commit to them.
    pub(super) async fn verify_unique(
        &self,
        table: &Table,
        target: &WriteTarget,
        parts: &mut [StagedPart],
        keys: &WrittenKeys,
    ) -> Result<()> {
        let mut partitions = BTreeMap::new();
        for part in parts.iter_mut() {
            let partition = match table.partitions.get(&part.partition) {
                Some(partition) => partition.clone(),
                // It was created for this write, so it had no rows.
                None => {
                    let now = self.newest(target).await?.partitions.get(&part.partition).cloned();
                    let now = now.ok_or_else(|| Error::stale_route(format!("partition {} is gone", part.partition)))?;
                    Partition { version: 0, rows: 0, commits: Vec::new(), ..now }
                }
            };
            part.base = Some(partition.version);
            partitions.insert(part.partition, partition);
        }
        self.find_duplicates(Table { partitions: partitions.into(), ..table.clone() }, target, keys).await
    }

    /// Verifies a write again after its rebase. If these versions are newer than its bases, its commit is outdated anyway.
    pub(super) async fn verify_rebased(
        &self,
        target: &WriteTarget,
        sent: &BTreeMap<PartitionId, SentRows>,
        keys: &WrittenKeys,
    ) -> Result<()> {
        let table = self.newest(target).await?;
        if table.schema_version != target.schema_version {
            return Err(Error::conflict(format!("table {} was altered meanwhile; nothing was written", table.name)));
        }
        let partitions = sent.keys().filter_map(|id| Some((*id, table.partitions.get(id)?.clone()))).collect();
        self.find_duplicates(Table { partitions, ..Table::clone(&table) }, target, keys).await
    }

    async fn newest(&self, target: &WriteTarget) -> Result<Arc<Table>> {
        let table = self.node.linearizable().await?.tables.get(&target.table_id).cloned();
        table.ok_or_else(|| Error::conflict(format!("table {} was dropped meanwhile", target.table)))
    }

    /// `table` has only the partitions in which the write is staged.
    async fn find_duplicates(&self, table: Table, target: &WriteTarget, keys: &WrittenKeys) -> Result<()> {
        let staged: Arc<StagedWrites> = Arc::new(table.partitions.keys().map(|id| (*id, target.write_id)).collect());
        let table = Arc::new(table);
        for (name, columns) in &keys.constraints {
            let filter = match keys.rows.as_deref().map(|rows| matching(columns, rows)).transpose()? {
                Some(None) => continue,
                Some(filter) => filter,
                None => None,
            };
            let constraint = Constraint { columns: columns.clone(), check: None, validated: true };
            self.verify(&table, &staged, name, &constraint, filter).await?;
        }
        Ok(())
    }
}

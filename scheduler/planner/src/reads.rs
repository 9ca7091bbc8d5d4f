//! What a transaction has read, and which commits since may have changed it.
//!
//! A scan is recorded where its table provider plans it. Every way of reading stored rows begins there, in each run of a
//! statement; cached tables, the stable scan protocol and other physical rewrites come later.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_control::state::{ClusterState, Partition, ReadVersions, Table, View, ViewRead};
use ancho_core::{
    alter::{ColumnChange, uncommitted, visible},
    error::{Error, Result},
    ids::{PartitionId, TableId},
    partition::{PartitionKey, Partitioner},
};
use ancho_semantics::functions::row_filter;
use datafusion::logical_expr::Expr;
use parking_lot::Mutex;

/// With more different filters on a table, all rows of the partitions that were read count as read.
const MAX_FILTERS: usize = 1024;

/// The reads of a transaction or of one statement. Scans record themselves in the one that their session has.
#[derive(Debug, Default)]
pub struct ReadSet {
    /// By table and its version: DDL gives a transaction a new snapshot.
    tables: Mutex<BTreeMap<(TableId, u64), TableReads>>,
    views: Mutex<BTreeSet<ViewRead>>,
}

/// A scan as it is planned.
pub(crate) struct Scan<'a> {
    /// After pruning, the empty ones included.
    pub(crate) partitions: &'a [&'a Partition],
    pub(crate) projection: Option<&'a Vec<usize>>,
    pub(crate) filters: &'a [Expr],
    pub(crate) is_in_utc: bool,
}

/// All scans of one table.
#[derive(Debug, Clone)]
pub struct TableReads {
    /// The newest state of the table in which the reads are known to hold.
    table: Arc<Table>,
    partitions: BTreeSet<PartitionId>,
    columns: BTreeSet<usize>,
    /// The conjuncts of each scan; `None` for all rows.
    filters: Option<Vec<Vec<Expr>>>,
}

/// A partition that was read and has a newer version.
#[derive(Debug)]
pub struct Changed<'a> {
    /// As it is now.
    pub partition: &'a Partition,
    /// The version in which the reads are known to hold.
    pub read_version: u64,
}

impl ReadSet {
    /// Whether no table was read.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.tables.lock().is_empty()
    }

    /// A copy of the reads so far.
    #[must_use]
    pub fn tables(&self) -> Vec<TableReads> {
        self.tables.lock().values().cloned().collect()
    }

    /// The tables that were read.
    #[must_use]
    pub fn table_ids(&self) -> BTreeSet<TableId> {
        self.tables.lock().keys().map(|(table, _)| *table).collect()
    }

    /// The tables that another run would read in a later state, where some may have been replaced.
    #[must_use]
    pub fn table_ids_in(&self, state: &ClusterState) -> BTreeSet<TableId> {
        let current = |reads: &TableReads| state.table(&reads.table.name).map_or(reads.table.id, |now| now.id);
        self.tables.lock().values().map(current).collect()
    }

    /// The views that were used.
    #[must_use]
    pub fn views(&self) -> Vec<ViewRead> {
        self.views.lock().iter().cloned().collect()
    }

    /// Whether no table or view that was read has changed in a later state.
    #[must_use]
    pub fn is_current_in(&self, state: &ClusterState) -> bool {
        let is_current = |reads: &TableReads| reads.table_in(state).is_ok_and(|now| now.version == reads.table.version);
        self.tables.lock().values().all(is_current) && self.views.lock().iter().all(|view| view.holds_in(state))
    }

    /// The reads of a transaction with DDL, under the names of its snapshot and without what it has created. With `only`,
    /// just those of these tables.
    #[must_use]
    pub fn of_committed(&self, snapshot: &ClusterState, only: Option<&BTreeSet<TableId>>) -> Self {
        let mut tables = self.tables.lock().clone();
        tables.retain(|(id, _), reads| {
            let committed = snapshot.tables.get(id).filter(|_| only.is_none_or(|only| only.contains(id)));
            committed.inspect(|table| reads.follow_rename(table)).is_some()
        });
        let views = self.views().into_iter().filter(|view| only.is_none() && view.holds_in(snapshot)).collect();
        Self { tables: Mutex::new(tables), views: Mutex::new(views) }
    }

    /// These reads and others, which are validated apart.
    #[must_use]
    pub fn and(self, others: Self) -> Self {
        let others = others.tables.into_inner().into_iter();
        self.tables.lock().extend(others.map(|((table, version), reads)| ((table, u64::MAX - version), reads)));
        self
    }

    /// Counts all rows and columns of a table as read.
    pub fn record_all(&self, table: &Arc<Table>) {
        let partitions: Vec<&Partition> = table.partitions.values().collect();
        self.record(table, &Scan { partitions: &partitions, projection: None, filters: &[], is_in_utc: true });
    }

    /// Counts the definition of a table as read, and none of its rows.
    pub fn record_definition(&self, table: &Arc<Table>) {
        let (none, filters) = (Vec::new(), [datafusion::logical_expr::lit(false)]);
        self.record(table, &Scan { partitions: &[], projection: Some(&none), filters: &filters, is_in_utc: true });
    }

    pub(crate) fn record_view(&self, view: &View) {
        self.views.lock().insert(ViewRead::of(view));
    }

    pub(crate) fn record(&self, table: &Arc<Table>, scan: &Scan<'_>) {
        let mut tables = self.tables.lock();
        let reads = tables.entry((table.id, table.version)).or_insert_with(|| TableReads {
            table: Arc::clone(table),
            partitions: BTreeSet::new(),
            columns: BTreeSet::new(),
            filters: Some(Vec::new()),
        });
        match uncommitted::change(&table.schema.0) {
            Ok(change) => reads.add(scan, &change.map(|change| change.parts()).unwrap_or_default()),
            // The scan fails on its owner for the same reason. Until then, nothing narrows it.
            Err(_) => reads.add(&Scan { projection: None, filters: &[], ..*scan }, &[]),
        }
    }
}

impl TableReads {
    /// Owners validate the reads in the committed columns, so those that the transaction has `changed` narrow none.
    fn add(&mut self, scan: &Scan<'_>, changed: &[ColumnChange]) {
        let schema = &self.table.schema.0;
        let count = if uncommitted::is_marked(schema) { visible(schema).fields().len() } else { schema.fields().len() };
        self.partitions.extend(scan.partitions.iter().map(|partition| partition.id));
        match scan.projection {
            // Row IDs are left out: a row that the transaction deletes is checked by its ID anyway.
            Some(projection) => self.columns.extend(projection.iter().copied().filter(|index| *index < count)),
            None => self.columns.extend(0..count),
        }
        // With them, rows that are the same for all scans together are the same for each.
        let filtered = scan.filters.iter().flat_map(Expr::column_refs);
        self.columns.extend(filtered.filter_map(|column| schema.index_of(&column.name).ok().filter(|at| *at < count)));

        let Some(known) = &mut self.filters else { return };
        let portable = scan.filters.iter().filter(|filter| row_filter::is_portable(filter, scan.is_in_utc));
        let uses = |filter: &Expr, name: &str| filter.column_refs().iter().any(|column| column.name == name);
        let committed = portable.filter(|filter| !changed.iter().any(|part| uses(filter, part.name())));
        let filters: Vec<Expr> = committed.cloned().collect();
        if known.contains(&filters) {
            return;
        }
        if filters.is_empty() || known.len() >= MAX_FILTERS {
            self.filters = None;
        } else {
            known.push(filters);
        }
    }

    /// The table, in the newest state in which the reads are known to hold.
    #[must_use]
    pub fn table(&self) -> &Arc<Table> {
        &self.table
    }

    /// Whether a partition was read.
    #[must_use]
    pub fn covers(&self, partition: PartitionId) -> bool {
        self.partitions.contains(&partition)
    }

    /// The partitions that were read.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> + '_ {
        self.partitions.iter().copied()
    }

    /// The columns that were read.
    #[must_use]
    pub fn columns(&self) -> &BTreeSet<usize> {
        &self.columns
    }

    /// The encoded predicate that all rows pass which were read; `None` for all rows.
    #[must_use]
    pub fn filter(&self) -> Option<Vec<u8>> {
        row_filter::encode(self.filters.as_ref()?.iter().map(Vec::as_slice), &self.table.schema.0)
    }

    /// The table in a later state.
    ///
    /// # Errors
    /// `Conflict` if it is gone, or has another name or other columns.
    pub fn table_in<'a>(&self, state: &'a ClusterState) -> Result<&'a Arc<Table>> {
        match state.tables.get(&self.table.id) {
            None => Err(self.conflict("it was dropped or replaced")),
            Some(now) if now.name != self.table.name => Err(self.conflict("it was renamed")),
            Some(now) if now.schema_version != self.table.schema_version => Err(self.conflict("it was altered")),
            Some(now) => Ok(now),
        }
    }

    /// Accepts the name that the table has in a later state.
    pub fn follow_rename(&mut self, now: &Table) {
        Arc::make_mut(&mut self.table).name = now.name.clone();
    }

    /// Moves on to a later state of the table. The reads hold there if the rows of the returned partitions are the same.
    ///
    /// # Errors
    /// `Conflict` if a partition that was read has been given up.
    pub fn advance<'a>(&mut self, now: &'a Arc<Table>, partitioner: &Partitioner) -> Result<Vec<Changed<'a>>> {
        let before = std::mem::replace(&mut self.table, Arc::clone(now));
        let (mut written, mut new) = (Vec::new(), Vec::new());
        for (id, former, _) in now.partitions.changes_since(&before.partitions) {
            let read_version = former.map_or(0, |former| former.version);
            let Some(partition) = now.partitions.get(id) else {
                if self.partitions.remove(id) && former.is_some_and(|former| former.rows > 0) {
                    return Err(self.conflict("a partition was given up"));
                }
                continue;
            };
            if former.is_none() {
                new.push(partition);
            }
            if partition.version != read_version {
                written.push(Changed { partition, read_version });
            }
        }
        self.add_matching(&new, partitioner)?;
        written.retain(|changed| self.covers(changed.partition.id));
        Ok(written)
    }

    /// Adds the new partitions that a scan would not have pruned.
    fn add_matching(&mut self, new: &[&Partition], partitioner: &Partitioner) -> Result<()> {
        let Some(scans) = self.filters.as_ref().filter(|_| !new.is_empty()) else {
            self.partitions.extend(new.iter().map(|partition| partition.id));
            return Ok(());
        };
        let keys: Vec<PartitionKey> = new.iter().map(|partition| partition.key.clone()).collect();
        for filters in scans {
            let kept = new.iter().zip(partitioner.may_match(filters, &keys)?).filter(|(_, keep)| *keep);
            self.partitions.extend(kept.map(|(partition, _)| partition.id));
        }
        Ok(())
    }

    /// What the commit requires of the table.
    #[must_use]
    pub fn versions(&self) -> ReadVersions {
        ancho_control::commit::read_versions(&self.table, self.partitions.iter().copied())
    }

    /// The error of a commit whose reads of this table no longer hold.
    #[must_use]
    pub fn conflict(&self, what: &str) -> Error {
        Error::conflict(format!(
            "could not serialize access to table {}: {what} after it was read; nothing was changed, run the \
             transaction again",
            self.table.name
        ))
    }
}

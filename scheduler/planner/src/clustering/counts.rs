//! How often the scans of each table filtered selectively on each column.
use std::collections::{BTreeMap, HashMap};

use ancho_core::ids::TableId;
use ancho_exec::plan::{layout_calls::ScanCount, scan::ScanSource};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// Beyond this the table that was scanned longest ago is forgotten.
const MAX_TABLES: usize = 1024;
/// Further columns of a table are not counted until others have faded out.
const MAX_COLUMNS: usize = 64;
/// A table's counts are halved when it reaches this many scans, so that recent statements weigh most.
const MAX_SCANS: u64 = 10_000;
/// Further kinds of scans are not counted until the executors have been told of these.
const MAX_UNREPORTED: usize = 4096;

/// The counts of one table.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableCounts {
    /// All scans.
    pub scans: u64,
    /// Those with a selective filter on a column, by its name.
    pub columns: BTreeMap<String, u64>,
}

impl TableCounts {
    /// Adds the counts of another scheduler.
    pub fn merge(&mut self, other: Self) {
        self.scans = self.scans.saturating_add(other.scans);
        for (column, more) in other.columns {
            let count = self.columns.entry(column).or_default();
            *count = count.saturating_add(more);
        }
    }

    fn add(&mut self, filtered: &[&str]) {
        if self.scans >= MAX_SCANS {
            self.scans /= 2;
            self.columns.values_mut().for_each(|count| *count /= 2);
            self.columns.retain(|_, count| *count > 0);
        }
        self.scans += 1;
        for column in filtered {
            if let Some(count) = self.columns.get_mut(*column) {
                *count += 1;
            } else if self.columns.len() < MAX_COLUMNS {
                self.columns.insert((*column).to_owned(), 1);
            }
        }
    }
}

/// The counts of all tables.
pub type Observed = BTreeMap<TableId, TableCounts>;

/// The counts of one scheduler since its start.
#[derive(Debug, Default)]
pub struct FilterCounts(Mutex<Tables>);

#[derive(Debug, Default)]
struct Tables {
    /// Each with the number of its last scan.
    counts: HashMap<TableId, (u64, TableCounts)>,
    scans: u64,
    /// By table, filtered columns and others.
    unreported: HashMap<(TableId, Vec<String>, Vec<String>), ScanCount>,
}

impl FilterCounts {
    /// Counts a scan for the executors, which weigh it against the order of their partitions.
    pub(super) fn add_unreported(&self, source: &ScanSource, filtered: &[&str], others: &[&str]) {
        let owned = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
        let kind = (source.table_id, owned(filtered), owned(others));
        let mut tables = self.0.lock();
        if tables.unreported.len() >= MAX_UNREPORTED && !tables.unreported.contains_key(&kind) {
            return;
        }
        let count = tables.unreported.entry(kind).or_insert_with(|| ScanCount {
            table: source.table_id,
            filtered: owned(filtered),
            others: owned(others),
            everywhere: 0,
            partitions: BTreeMap::new(),
        });
        if source.partitions.len() == source.total_partitions {
            count.everywhere += 1;
        } else {
            for placed in &source.partitions {
                *count.partitions.entry(placed.scan.partition).or_default() += 1;
            }
        }
    }

    /// The scans since the last call.
    #[must_use]
    pub fn take_unreported(&self) -> Vec<ScanCount> {
        let unreported = std::mem::take(&mut self.0.lock().unreported);
        unreported.into_values().collect()
    }

    /// Counts a scan that filters selectively on these columns.
    pub(super) fn add(&self, table: TableId, filtered: &[&str]) {
        let mut tables = self.0.lock();
        let Tables { counts, scans, .. } = &mut *tables;
        if counts.len() >= MAX_TABLES
            && !counts.contains_key(&table)
            && let Some(oldest) = counts.iter().min_by_key(|(_, (last, _))| *last).map(|(id, _)| *id)
        {
            counts.remove(&oldest);
        }
        *scans += 1;
        let (last, of_table) = counts.entry(table).or_default();
        *last = *scans;
        of_table.add(filtered);
    }

    /// A copy of them.
    #[must_use]
    pub fn observed(&self) -> Observed {
        self.0.lock().counts.iter().map(|(id, (_, counts))| (*id, counts.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_and_columns_are_bounded() {
        let counts = FilterCounts::default();
        for table in 1..=2 * MAX_TABLES as u64 {
            counts.add(TableId(table), &["a"]);
            counts.add(TableId(0), &[format!("c{table}").as_str()]);
        }
        let observed = counts.observed();
        assert_eq!(observed.len(), MAX_TABLES);
        assert!(!observed.contains_key(&TableId(1)) && observed.contains_key(&TableId(2 * MAX_TABLES as u64)));
        assert_eq!(observed[&TableId(0)].columns.len(), MAX_COLUMNS);
    }

    #[test]
    fn a_new_workload_overtakes_a_long_old_one() {
        let mut counts = TableCounts::default();
        (0..10 * MAX_SCANS).for_each(|_| counts.add(&["old"]));
        (0..2 * MAX_SCANS).for_each(|_| counts.add(&["new"]));
        assert!(counts.scans <= MAX_SCANS && counts.columns["new"] > 4 * counts.columns["old"], "{counts:?}");
    }
}

//! When a table without `PARTITION BY` gets another automatic layout, and which. Pure.
use ancho_core::{
    alter::VIEW_HASH,
    partition::{
        auto::{AutoLayout, SpreadBy},
        hash::is_hashable,
    },
    table_options::{TableOptions, cold::is_location},
};

use crate::state::{ClusterState, Table};

pub(super) const MIN_PARTITIONS: u32 = 16;
const MAX_PARTITIONS: u32 = 4096;
/// On more executors, [`MIN_PARTITIONS`] are few for each anyway.
const FEW_EXECUTORS: u64 = 4;
/// Each step copies the table, so the steps are large.
const FACTOR: u32 = 4;
/// The rows of a zone of a data file.
const MAX_RUN_ROWS: u64 = 8192;

/// An amount of data.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Size {
    pub rows: u64,
    pub bytes: u64,
}

impl Size {
    /// Of a table's committed rows.
    #[must_use]
    pub fn of(table: &Table) -> Self {
        Self { rows: table.rows(), bytes: table.bytes() }
    }
}

/// The most that a table holds in one partition. All other thresholds follow from these.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GrowthPolicy {
    pub rows: u64,
    pub bytes: u64,
}

impl Default for GrowthPolicy {
    fn default() -> Self {
        Self { rows: 1_000_000, bytes: 32 << 20 }
    }
}

impl GrowthPolicy {
    /// Whether this is too much for one partition. A few huge values are not worth more.
    #[must_use]
    pub fn is_exceeded(self, size: Size) -> bool {
        size.rows > self.rows || (size.bytes > self.bytes && size.rows > self.rows / 1000)
    }

    /// The partitions for the first rows of a table that [`is_fresh`], if they need several. 0 bytes are an unknown size.
    #[must_use]
    pub fn for_load(self, state: &ClusterState, table: &Table, size: Size) -> Option<u32> {
        self.is_large(table, size).then(|| self.count(size, executors(state)))
    }

    /// The few partitions that a load of so many bytes should write at a time, if not all. Each is an open file with its
    /// buffers, which only a long load pays for.
    pub(super) fn open_files(self, state: &ClusterState, table: &Table, bytes: u64) -> Option<u32> {
        let (executors, is_short) = (executors(state), (1..self.max_partition_bytes() / 2).contains(&bytes));
        (is_short && table.primary_key.is_empty() && executors <= FEW_EXECUTORS).then_some(executors.max(2) as u32)
    }

    /// The same for a stream that begins with `head`. It is taken to fill as many partitions as the executors need.
    #[must_use]
    pub fn for_stream(self, state: &ClusterState, table: &Table, head: Size) -> Option<u32> {
        self.for_load(state, table, Size { rows: u64::MAX, ..head }).filter(|_| self.is_exceeded(head))
    }

    /// The partitions that a table is to be copied into now: more, one, or as many by other columns.
    #[must_use]
    pub fn due(self, state: &ClusterState, table: &Table) -> Option<u32> {
        let size = Size::of(table);
        let count = match table.partition_spec.auto_layout() {
            // Updates only add to the bytes, so these alone do not make a table large.
            None if size.rows <= self.min_partition_rows() => return None,
            None => self.is_large(table, size).then(|| self.count(size, executors(state)))?,
            // An emptied table is usually filled again.
            Some(_) if (1..self.rows / 64).contains(&size.rows) && size.bytes < self.bytes / 64 => {
                // The load for which a small table has grown may still be under way.
                table.partitions.values().any(|p| p.version > 0 && !p.key.0.is_empty()).then_some(1)?
            }
            Some(layout) => {
                let count = self.count(size, executors(state));
                let is_skewed = size.rows > self.min_partition_rows() && is_skewed(table, &layout);
                let suffices = count == MIN_PARTITIONS && u64::from(layout.count) >= executors(state);
                ((count > layout.count && !suffices) || is_skewed).then_some(count.max(layout.count))?
            }
        };
        let needs_copy = count == 1 || !self.grows_in_place(table);
        (needs_copy && is_automatic(state, table) && table.load.is_none() && may_change(table)).then_some(count)
    }

    pub(super) fn is_large(self, table: &Table, size: Size) -> bool {
        // A `UNIQUE` constraint makes each write search all partitions.
        self.is_exceeded(size) && (size.bytes > self.max_partition_bytes() || !has_unique(table))
    }

    pub(super) fn count(self, size: Size, executors: u64) -> u32 {
        let mut count = MIN_PARTITIONS;
        while count < MAX_PARTITIONS
            && size.rows / u64::from(count * FACTOR) >= self.min_partition_rows()
            && (u64::from(count) < 2 * executors || size.bytes / u64::from(count) > self.max_partition_bytes())
        {
            count *= FACTOR;
        }
        count
    }

    pub(super) fn min_partition_rows(self) -> u64 {
        self.rows / u64::from(MIN_PARTITIONS)
    }

    fn max_partition_bytes(self) -> u64 {
        self.bytes.saturating_mul(64)
    }
}

/// Whether a table has a `UNIQUE` constraint.
#[must_use]
pub fn has_unique(table: &Table) -> bool {
    table.constraints().is_ok_and(|constraints| constraints.unique().next().is_some())
}

pub(super) fn executors(state: &ClusterState) -> u64 {
    state.executors.values().filter(|executor| executor.may_take()).count() as u64
}

/// Whether the cluster chooses the table's layout.
pub(super) fn is_automatic(state: &ClusterState, table: &Table) -> bool {
    table.partition_spec.declared().is_empty()
        && (table.primary_key.is_empty() || hashable_key(table).next().is_some())
        && !table.is_in_memory()
        && !table.params.contains_key(ancho_core::table_options::COPIES_FILES)
        && !table.is_relayout_copy()
        && table.name.outbox_owner().is_none()
        && state.relayout(table.id).is_none_or(|job| !job.is_active())
        && TableOptions::parse(&table.params).spreads
}

/// Whether the table can get an automatic layout without a copy: its one partition never held rows.
#[must_use]
pub fn is_fresh(state: &ClusterState, table: &Table) -> bool {
    table.partition_spec.expressions.is_empty()
        && table.partitions.values().all(|partition| partition.version == 0)
        && is_automatic(state, table)
}

/// Whether a table with rows may get another layout. A copy would read all cold files back.
pub(super) fn may_change(table: &Table) -> bool {
    !table.name.is_temporary() && !table.params.keys().any(|name| is_location(name))
}

/// Whether another part of the key, or numbered partitions for a view, would spread the rows much better.
fn is_skewed(table: &Table, layout: &AutoLayout) -> bool {
    let rows = || table.partitions.values().map(|partition| partition.rows).collect::<Vec<_>>();
    let SpreadBy::Hash(columns) = &layout.by else { return false };
    (table.primary_key.is_empty() || columns.len() < hashable_key(table).count())
        && !is_within(&rows(), layout.count, 200)
}

/// The hidden column by which an incremental view finds its rows. With buckets of it, each is searched in one partition.
/// A mirror of the view has the column too, but no use for it.
pub(super) fn view_hash(table: &Table) -> Option<&String> {
    let column = table.schema.0.fields().last().map(|field| field.name()).filter(|name| *name == VIEW_HASH)?;
    let is_view = table.dataset.as_ref()?.spec().is_ok_and(|spec| spec.is_view());
    (is_view && table.primary_key.is_empty()).then_some(column)
}

/// The key columns that the bucket hash takes. Their types never change.
fn hashable_key(table: &Table) -> impl Iterator<Item = &String> {
    let schema = &table.schema.0;
    table
        .primary_key
        .iter()
        .filter(move |name| schema.field_with_name(name).is_ok_and(|field| is_hashable(field.data_type())))
}

/// The columns to try as the bucket column, in order. A key with a single hashable one leaves no choice.
#[must_use]
pub fn candidates(table: &Table) -> Vec<&String> {
    let columns: Vec<_> = hashable_key(table).collect();
    if columns.len() > 1 { columns } else { Vec::from_iter(view_hash(table)) }
}

/// Whether a column suits that puts so many rows into each of `count` buckets. Empty buckets may be left out.
#[must_use]
pub fn is_even(rows: &[u64], count: u32) -> bool {
    is_within(rows, count, 125)
}

/// Whether no bucket has more than a percentage of the mean, beyond what chance explains.
fn is_within(rows: &[u64], count: u32, percent: u64) -> bool {
    let mean = rows.iter().sum::<u64>() / u64::from(count);
    rows.iter().all(|rows| *rows <= mean * percent / 100 + 8 * mean.isqrt())
}

/// The layout for about so many rows. `even` is the first of the [`candidates`] that [`is_even`].
#[must_use]
pub fn layout(table: &Table, count: u32, rows: u64, even: Option<&String>) -> AutoLayout {
    let by = match even {
        Some(column) => SpreadBy::Hash(vec![column.clone()]),
        None if table.primary_key.is_empty() => {
            SpreadBy::Runs((rows / u64::from(8 * count)).min(MAX_RUN_ROWS).next_power_of_two() as u32)
        }
        None => SpreadBy::Hash(hashable_key(table).cloned().collect()),
    };
    AutoLayout { count, by }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_multiply_for_size_and_for_executors_but_keep_enough_rows() {
        for (rows, bytes, executors, count) in [
            (2_000_000, 1 << 20, 1, 16),
            (60_000_000, 32 << 30, 8, 16),
            (60_000_000, 33 << 30, 1, 64),
            (60_000_000, 1 << 30, 9, 64),
            (60_000_000, 1 << 30, 33, 256),
            (3_999_999, 1 << 40, 100, 16),
            (u64::MAX, u64::MAX, 1, 4096),
        ] {
            assert_eq!(GrowthPolicy::default().count(Size { rows, bytes }, executors), count, "{rows} {bytes}");
        }
    }

    #[test]
    fn a_column_with_few_values_or_a_hot_one_is_uneven() {
        assert!(is_even(&[4096; 16], 16));
        assert!(!is_even(&[8192; 8], 16));
        assert!(!is_even(&[[4000; 15].as_slice(), &[8000]].concat(), 16));
    }
}

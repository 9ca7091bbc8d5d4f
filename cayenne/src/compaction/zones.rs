//! What a sample of zone maps says about the order of a partition's rows.

use std::cmp::Reverse;

use ancho_types::is_sort_type;

use crate::cache::column_block::ZONE_ROWS;
use crate::error::Result;
use crate::partition::pin::PinnedVersion;
use crate::row_order::overlap::{Overlap, Zone};
use crate::scan::blocks::zone_bounds;
use crate::state::VisibleFile;
use crate::stats::has_bounds;

/// A sample has about so many zones, and at least a few of each file.
const ZONES: u64 = 128;
const ZONES_PER_FILE: u64 = 4;
const MAX_FILES: usize = 32;
/// A partition is judged by so many of its largest files, and as many of its newest.
const TYPICAL_FILES: usize = 8;
const MAX_COLUMNS: usize = 128;
/// Rows are in the order of a column whose zones overlap at most so much. An ordered load of eight zones reaches 0.36
/// if its streams take turns.
const ORDERED: f64 = 0.4;

/// The sampled zones of some columns.
pub(super) struct Zones(Vec<(usize, Vec<Zone>)>);

impl Zones {
    /// Of the largest of these files. Cold ones are left out, since that would be a download.
    pub(super) async fn read(pin: &PinnedVersion, mut files: Vec<&VisibleFile>, columns: &[usize]) -> Result<Self> {
        files.retain(|entry| entry.file.is_local() && entry.rows() > 0);
        files.sort_by_key(|entry| (Reverse(entry.rows()), entry.file.id));
        files.dedup_by_key(|entry| entry.file.id);
        files.truncate(MAX_FILES);
        let total: u64 = files.iter().map(|entry| entry.rows()).sum();
        let mut sample: Vec<(usize, Vec<Zone>)> = columns.iter().map(|column| (*column, Vec::new())).collect();
        for (file, entry) in files.into_iter().enumerate() {
            let stored = entry.file.summary.rows.div_ceil(ZONE_ROWS as u64);
            let count = (ZONES * entry.rows() / total).max(ZONES_PER_FILE).min(stored);
            let chosen: Vec<usize> = (0..count).map(|at| ((at * stored + stored / 2) / count) as usize).collect();
            let rows = entry.rows() as f64 / count as f64;
            let found = Box::pin(zone_bounds(pin, entry, columns, &chosen)).await?;
            for ((_, zones), bounds) in sample.iter_mut().zip(found) {
                zones.extend(bounds.into_iter().map(|(min, max)| Zone { file, rows, min, max }));
            }
        }
        Ok(Self(sample))
    }

    /// `None` if too few zones have bounds.
    pub(super) fn overlap(&self, column: usize) -> Option<Overlap> {
        Overlap::of(&self.0.iter().find(|(own, _)| *own == column)?.1)
    }

    /// The column in whose order the rows are. One ordered file is enough, since scattered writes may outweigh it.
    pub(super) fn order(&self) -> Option<usize> {
        let ordered = self.0.iter().filter_map(|(column, zones)| {
            let mean = Overlap::of(zones)?.mean;
            let mut of_files = zones.chunk_by(|a, b| a.file == b.file).filter_map(Overlap::of);
            (mean <= ORDERED || of_files.any(|overlap| overlap.mean <= ORDERED)).then_some((*column, mean))
        });
        ordered.min_by(|a, b| a.1.total_cmp(&b.1)).map(|(column, _)| column)
    }
}

/// The largest and the newest local files.
pub(super) fn typical_files(pin: &PinnedVersion) -> Vec<&VisibleFile> {
    let mut files: Vec<&VisibleFile> = pin.files().iter().filter(|entry| entry.file.is_local()).collect();
    let newest = files.split_off(files.len().saturating_sub(TYPICAL_FILES));
    files.sort_by_key(|entry| Reverse(entry.rows()));
    files.truncate(TYPICAL_FILES);
    files.extend(newest);
    files
}

/// The columns whose zones can show an order. Those of a column that is mostly NULL are apart by chance.
pub(super) fn judged_columns(pin: &PinnedVersion) -> Vec<usize> {
    let (schema, summary) = (&pin.view().schema, pin.summary());
    let is_judged = |column: &usize| {
        let data_type = schema.logical.field(*column).data_type();
        let is_dense = summary.columns[*column].null_count <= (summary.rows + summary.deleted_rows) / 2;
        has_bounds(data_type) && is_sort_type(data_type) && is_dense
    };
    (0..schema.columns()).filter(is_judged).take(MAX_COLUMNS).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(bounds: [(i64, i64); 8]) -> Option<usize> {
        let zone = |(min, max): (i64, i64)| Zone { file: 0, rows: 8.0, min: min.into(), max: max.into() };
        Zones(vec![(3, bounds.map(zone).into())]).order()
    }

    #[test]
    fn a_load_from_two_streams_is_ordered_and_two_values_are_no_order() {
        // After the first stream's short last batch, each zone has parts of two batches.
        assert_eq!(order([(8, 16), (24, 32), (40, 49), (0, 63), (2, 18), (18, 35), (35, 51), (51, 57)]), Some(3));
        assert_eq!(order([(0, 0), (0, 0), (0, 0), (0, 0), (1, 1), (1, 1), (1, 1), (1, 1)]), None);
        assert_eq!(order([(0, 63); 8]), None);
    }
}

//! The order in which a pass writes its rows: the declared one, or else the one that the partition has.

use super::zones::{Zones, judged_columns, typical_files};
use crate::cache::column_block::ZONE_ROWS;
use crate::error::Result;
use crate::partition::Partition;
use crate::partition::pin::PinnedVersion;
use crate::row_order::RowOrder;
use crate::row_order::overlap::Overlap;
use crate::state::VisibleFile;

/// Fewer rows have too few zones to skip.
pub(super) const MIN_ROWS: u64 = 2 * ZONE_ROWS as u64;
/// A pass sorts if its zones are this mixed. Below that, its files are written one after the other, which is cheaper.
const MIXED: f64 = 1.0 / 32.0;
/// The same where rows were only appended: parallel writers mix a few zones.
const MIXED_APPENDS: f64 = 1.0 / 4.0;
/// The same for a file that is rewritten only to sort it.
const MIXED_ALONE: f64 = 1.0 / 2.0;
/// Columns whose overlaps differ by more are not ordered along with each other.
const ALIKE: f64 = 1.0 / 8.0;

/// The order of one pass.
pub(super) struct PassOrder {
    pub(super) order: RowOrder,
    /// Nobody asked for it, so it must cost no write a conflict, and no pass its success.
    pub(super) is_automatic: bool,
}

impl PassOrder {
    pub(super) const UNSORTED: Self = Self { order: RowOrder::Arrival, is_automatic: false };
}

impl Partition {
    /// `is_alone` says that the files are rewritten only if they are to be sorted.
    pub(super) async fn pass_order(&self, pin: &PinnedVersion, files: &[&VisibleFile], is_alone: bool) -> PassOrder {
        if !self.orders_itself() {
            return PassOrder { order: self.inner.tuning().row_order.clone(), is_automatic: false };
        }
        let rows: u64 = files.iter().map(|entry| entry.rows()).sum();
        if rows < MIN_ROWS || files.iter().any(|entry| entry.file.cold().is_some()) || self.is_short_of_space() {
            return PassOrder::UNSORTED;
        }
        match self.columns_to_sort_by(pin, files, is_alone).await {
            Ok(Some(columns)) => {
                let names = columns.iter().map(|column| pin.view().schema.logical.field(*column).name().clone());
                PassOrder { order: RowOrder::Sorted(names.collect()), is_automatic: true }
            }
            Ok(None) => PassOrder::UNSORTED,
            Err(error) => {
                tracing::debug!(partition = %self.inner.place, %error, "the order of the rows is not known");
                PassOrder::UNSORTED
            }
        }
    }

    /// Whether compaction chooses the order.
    pub(super) fn orders_itself(&self) -> bool {
        !self.inner.in_memory() && !self.inner.tuning().row_order.is_sorting()
    }

    /// `None` if sorting these files gains too little, or would spoil another order.
    async fn columns_to_sort_by(
        &self,
        pin: &PinnedVersion,
        files: &[&VisibleFile],
        is_alone: bool,
    ) -> Result<Option<Vec<usize>>> {
        let (judged, has_deletes) = (judged_columns(pin), pin.summary().deleted_rows > 0);
        let enough = match (is_alone, has_deletes) {
            (true, _) => MIXED_ALONE,
            (false, true) => MIXED,
            (false, false) => MIXED_APPENDS,
        };
        let evidence = [typical_files(pin), files.to_vec()].concat();
        let columns = match Zones::read(pin, evidence, &judged).await?.order() {
            Some(column) => vec![column],
            // Not for appends: their order may show only once there are more of them.
            None if has_deletes && !is_alone => self.key_columns(pin),
            None => return Ok(None),
        };
        let zones = Zones::read(pin, files.to_vec(), &judged).await?;
        let Some(own) = columns.first().and_then(|column| zones.overlap(*column)) else { return Ok(None) };
        let would_lose = |other: Overlap| other.prunes() && (other.mean - own.mean).abs() > ALIKE;
        // Changed rows often stand apart in what was changed, which is no order worth keeping.
        let spoils = !has_deletes && judged.iter().filter_map(|column| zones.overlap(*column)).any(would_lose);
        Ok((own.mixed >= enough && !spoils).then_some(columns))
    }

    fn key_columns(&self, pin: &PinnedVersion) -> Vec<usize> {
        let stored = &pin.view().schema.stored;
        self.inner.settings.primary_key.iter().filter_map(|name| stored.index_of(name).ok()).collect()
    }
}

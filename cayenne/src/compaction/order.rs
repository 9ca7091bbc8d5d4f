//! The order in which a pass writes its rows: the declared one, the learned one, or else the one that the partition has.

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
        if !self.orders_itself(pin) {
            return PassOrder { order: self.inner.tuning().row_order.clone(), is_automatic: false };
        }
        let rows: u64 = files.iter().map(|entry| entry.rows()).sum();
        if rows < MIN_ROWS || files.iter().any(|entry| !entry.file.is_local()) || self.is_short_of_space() {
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
    pub(super) fn orders_itself(&self, pin: &PinnedVersion) -> bool {
        let is_declared = self.inner.tuning().row_order.is_sorting();
        self.may_reorder() && (!is_declared || self.learned_in(&pin.view().schema).is_some())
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
        if let Some(learned) = self.learned_in(&pin.view().schema) {
            let columns = positions(pin, &learned.columns);
            let first = &columns[..1];
            let own = Zones::read(pin, files.to_vec(), first).await?.overlap(first[0]);
            return Ok(own.is_some_and(|own| own.mixed >= enough.min(MIXED_APPENDS)).then_some(columns));
        }
        let evidence = [typical_files(pin), files.to_vec()].concat();
        let columns = match Zones::read(pin, evidence, &judged).await?.order() {
            Some(column) => vec![column],
            // Not for appends: their order may show only once there are more of them.
            None if has_deletes && !is_alone => positions(pin, &self.inner.settings.primary_key),
            None => return Ok(None),
        };
        let zones = Zones::read(pin, files.to_vec(), &judged).await?;
        let Some(own) = columns.first().and_then(|column| zones.overlap(*column)) else { return Ok(None) };
        // A column that is ordered along with the first is about as mixed.
        let would_lose = |other: Overlap| other.prunes() && other.mixed < own.mixed / 2.0;
        // Changed rows often stand apart in what was changed, which is worth keeping only if scans use it.
        let used = Vec::from_iter(self.inner.order.lock().usage.columns());
        let kept = if has_deletes { positions(pin, &used) } else { judged };
        let spoils = kept.into_iter().filter_map(|column| zones.overlap(column)).any(would_lose);
        Ok((own.mixed >= enough && !spoils).then_some(columns))
    }
}

/// Of those of these stored names that the version has.
fn positions(pin: &PinnedVersion, names: &[String]) -> Vec<usize> {
    names.iter().filter_map(|name| pin.view().schema.stored.index_of(name).ok()).collect()
}

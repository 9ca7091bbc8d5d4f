//! Takes on the order that a partition's scans would gain most from, once that pays.

use std::collections::BTreeMap;

use arrow::datatypes::Schema;

use super::order::MIN_ROWS;
use super::zones::{Zones, judged_columns, typical_files};
use crate::error::Result;
use crate::partition::Partition;
use crate::partition::pin::PinnedVersion;
use crate::row_order::automatic::LearnedOrder;
use crate::schema::TableSchema;

impl Partition {
    /// Says whether compaction may choose an order, and whether the partition's `row_order` is only a guess.
    pub fn set_reordering(&self, is_on: bool, is_inferred: bool) {
        let mut state = self.inner.order.lock();
        (state.is_off, state.is_inferred) = (!is_on, is_inferred);
    }

    /// Counts scans with a selective filter on the columns `filtered`, and which gain from an order of `others` too.
    /// Answers whether [`compact`](Self::compact) has something to weigh.
    pub fn note_scans(&self, filtered: &[String], others: &[String], scans: u64) -> bool {
        let is_large = self.inner.state.lock().current().summary.rows >= 2 * MIN_ROWS;
        if scans == 0 || !is_large || !self.may_reorder() {
            return false;
        }
        let (schema, now_ms) = (self.inner.schema(), self.inner.options.clock.now_ms());
        let [filtered, others] = [filtered, others].map(|names| renamed(names, &schema.logical, &schema.stored));
        let mut state = self.inner.order.lock();
        state.usage.add(filtered, others, scans, now_ms);
        state.is_due()
    }

    /// The learned order that is in force, with the present names of its columns.
    pub fn learned_order(&self) -> Option<LearnedOrder> {
        let schema = self.inner.schema();
        let learned = self.learned_in(&schema)?;
        let present = |names: &[String]| renamed(names, &schema.stored, &schema.logical);
        let (columns, former) = (present(&learned.columns), present(learned.former.as_slice()).pop());
        Some(LearnedOrder { columns, former, ..learned })
    }

    /// The same under stored names. An order ends with its first column.
    pub(super) fn learned_in(&self, schema: &TableSchema) -> Option<LearnedOrder> {
        let learned = self.inner.order.lock().learned.clone()?;
        (self.may_reorder() && schema.stored.index_of(learned.columns.first()?).is_ok()).then_some(learned)
    }

    pub(super) fn may_reorder(&self) -> bool {
        let is_declared = self.inner.tuning().row_order.is_sorting();
        let state = self.inner.order.lock();
        !state.is_off && !self.inner.in_memory() && (!is_declared || state.is_inferred)
    }

    pub(super) fn has_scans_to_weigh(&self) -> bool {
        self.may_reorder() && self.inner.order.lock().is_due()
    }

    /// Weighs the scans so far against the zones of the files. A new order is stored before any file has it.
    pub(super) async fn learn(&self, pin: &PinnedVersion) -> Result<()> {
        let (usage, price, changes) = {
            let mut state = self.inner.order.lock();
            (state.usage.take_for_weighing(), state.price(), state.changes())
        };
        let (stored, judged) = (&pin.view().schema.stored, judged_columns(pin));
        let zones = Zones::read(pin, typical_files(pin), &judged).await?;
        let mut overlaps = BTreeMap::new();
        for name in usage.columns() {
            if let Some(overlap) = stored.index_of(&name).ok().and_then(|column| zones.overlap(column)) {
                overlaps.insert(name, overlap);
            }
        }
        let Some(choice) = usage.choose(&overlaps, price) else { return Ok(()) };
        let rows = pin.summary().rows;
        let learned = LearnedOrder {
            columns: choice.columns,
            former: zones.order().map(|column| stored.field(column).name().clone()),
            scans: choice.scans,
            skippable_rows: (choice.spared * rows as f64) as u64,
            rows,
            changes: changes + 1,
            changed_ms: self.inner.options.clock.now_ms(),
            generation: pin.generation(),
        };
        tracing::info!(partition = %self.inner.place, ?learned, "rows are sorted for their scans from now on");
        self.blocking("recording an order", move |inner| {
            inner.check_writable()?;
            inner.metastore.lock().set_learned_order(&learned)?;
            inner.order.lock().adopt(learned);
            Ok(())
        })
        .await
    }
}

/// What `to` calls those of these columns that `from` has.
fn renamed(names: &[String], from: &Schema, to: &Schema) -> Vec<String> {
    names.iter().filter_map(|name| from.index_of(name).ok()).map(|column| to.field(column).name().clone()).collect()
}

//! Finds where the keys of sorted rows change, also from one batch to the next.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, RecordBatch, make_comparator},
    compute::{SortOptions, partition},
};
use datafusion::{error::Result, physical_expr::PhysicalExpr, physical_plan::WindowExpr};

/// The boundaries of partitions or of peer groups. Without keys, all rows are one group.
#[derive(Debug)]
pub(super) struct Boundaries {
    keys: Vec<Arc<dyn PhysicalExpr>>,
    /// The keys of the last row so far.
    last: Option<Vec<ArrayRef>>,
}

impl Boundaries {
    pub(super) fn new(keys: Vec<Arc<dyn PhysicalExpr>>) -> Self {
        Self { keys, last: None }
    }

    /// By the `ORDER BY` of a window.
    pub(super) fn of_peers(window: &dyn WindowExpr) -> Self {
        Self::new(window.order_by().iter().map(|key| Arc::clone(&key.expr)).collect())
    }

    /// The rows of the next batch that start a group, in ascending order.
    pub(super) fn starts(&mut self, batch: &RecordBatch) -> Result<Vec<usize>> {
        let Some(last_row) = batch.num_rows().checked_sub(1) else { return Ok(Vec::new()) };
        let keys = self.keys.iter().map(|key| key.evaluate(batch)?.into_array(batch.num_rows()));
        let keys = keys.collect::<Result<Vec<ArrayRef>>>()?;
        let mut continues = self.last.is_some();
        for (before, key) in self.last.iter().flatten().zip(&keys) {
            continues &= make_comparator(before.as_ref(), key.as_ref(), SortOptions::default())?(0, 0).is_eq();
        }
        let mut starts = if continues { Vec::new() } else { vec![0] };
        if !keys.is_empty() {
            starts.extend(partition(&keys)?.ranges().iter().skip(1).map(|group| group.start));
        }
        self.last = Some(keys.iter().map(|key| key.slice(last_row, 1)).collect());
        Ok(starts)
    }
}

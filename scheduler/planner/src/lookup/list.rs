//! The parameters that stand for one item of a list.
//!
//! They may only occur in the keys, so that the rows of the list are those of its items together.
use std::ops::Range;

use arrow::array::ArrayRef;
use datafusion::common::ScalarValue;

use super::{KeyedScan, Steps, keys::Value};
use crate::uuid_values::as_uuid;

/// Their positions. The `items` of a run have all values of each, none of them NULL.
#[derive(Debug, Default)]
pub(super) struct Listed(Range<usize>);

impl Listed {
    /// `None` if the plan has another use for one.
    pub(super) fn of(positions: Range<usize>, scan: &KeyedScan, steps: &Steps) -> Option<Self> {
        let is_in_keys = |at: usize| scan.keys.iter().flatten().any(|value| value.parameter() == Some(at));
        positions.clone().all(|at| is_in_keys(at) && !steps.read(at)).then_some(Self(positions))
    }

    fn items_of<'a>(&self, at: usize, items: &'a [Vec<ScalarValue>]) -> Option<&'a Vec<ScalarValue>> {
        items.get(at.checked_sub(self.0.start)?)
    }

    /// Whether all values of the parameters at these positions are UUIDs.
    pub(super) fn are_uuids(&self, positions: &[usize], values: &[ScalarValue], items: &[Vec<ScalarValue>]) -> bool {
        positions.iter().all(|at| match self.items_of(*at, items) {
            Some(items) => items.iter().all(|item| as_uuid(item).is_some()),
            None => values.get(*at).and_then(as_uuid).is_some(),
        })
    }

    /// The keys of a run: an array for each column.
    pub(super) fn keys(
        &self,
        scan: &KeyedScan,
        values: &[ScalarValue],
        items: &[Vec<ScalarValue>],
    ) -> Option<Vec<ArrayRef>> {
        let count = length(items);
        let array = |column: &Vec<Value>| {
            let mut all: Vec<ScalarValue> = Vec::with_capacity(column.len() * count);
            for value in column {
                match value.parameter().and_then(|at| self.items_of(at, items)) {
                    Some(items) if matches!(value, Value::Uuid(_)) => all.extend(items.iter().filter_map(as_uuid)),
                    Some(items) => all.extend_from_slice(items),
                    None => all.extend(std::iter::repeat_n(value.of(values), count)),
                }
            }
            ScalarValue::iter_to_array(all).ok()
        };
        scan.keys.iter().map(array).collect()
    }
}

/// How many keys a run has, with repeated ones.
pub(super) fn count_keys(scan: &KeyedScan, items: &[Vec<ScalarValue>]) -> usize {
    scan.keys.first().map_or(0, Vec::len) * length(items)
}

/// A run without a list is one of a single item.
fn length(items: &[Vec<ScalarValue>]) -> usize {
    items.first().map_or(1, Vec::len)
}

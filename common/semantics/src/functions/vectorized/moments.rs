//! The state of variances, covariances, correlations and regressions.
use std::sync::Arc;

use arrow::{
    array::{ArrayRef, AsArray, BooleanArray, Float64Array, Int64Array},
    datatypes::Float64Type,
};
use datafusion::error::Result;

use super::{
    accumulator::{PRELOAD_ROWS, State, preload},
    function::Call,
};
use crate::dialect::floats::moments::{Formula, Moments, formula};

pub(super) struct GroupMoments {
    /// `None` for `regr_count`.
    formula: Option<Formula>,
    /// The columns of the partial state.
    parts: usize,
    groups: Vec<Moments>,
}

impl GroupMoments {
    pub(super) fn new(call: &Call) -> Self {
        Self { formula: formula(call.original.name()), parts: 3 * call.columns.len(), groups: Vec::new() }
    }

    fn each_row(&mut self, groups: &[usize], add: impl Fn(&mut Moments, usize)) {
        let all = self.groups.as_mut_slice();
        for (step, groups) in groups.chunks(PRELOAD_ROWS).enumerate() {
            // A state may lie in two cache lines.
            preload(groups, all.len(), |group| all[group].count.to_bits() ^ all[group].parts()[5].to_bits());
            for (group, row) in groups.iter().zip(step * PRELOAD_ROWS..) {
                add(&mut all[*group], row);
            }
        }
    }
}

pub(super) fn floats(array: &ArrayRef) -> &[f64] {
    array.as_primitive::<Float64Type>().values()
}

impl State for GroupMoments {
    fn update(&mut self, columns: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.groups.resize(total, Moments::default());
        let (y, x) = (floats(&columns[0]), floats(&columns[columns.len() - 1]));
        if let [only] = self.groups.as_mut_slice() {
            // Each step waits for the one before, so several sequences run side by side.
            let mut lanes = [Moments::default(); 4];
            y.iter().zip(x).enumerate().for_each(|(row, (y, x))| lanes[row % 4].push(*y, *x));
            *only = lanes.into_iter().fold(*only, |sum, lane| sum + lane);
        } else {
            self.each_row(groups, |moments, row| moments.push(y[row], x[row]));
        }
        Ok(())
    }

    fn merge(&mut self, states: &[ArrayRef], groups: &[usize], total: usize) -> Result<()> {
        self.groups.resize(total, Moments::default());
        let parts: [&[f64]; 6] = std::array::from_fn(|part| floats(&states[part % self.parts]));
        let [count, x, xx, y, yy, xy] = parts;
        self.each_row(groups, |moments, row| {
            if count[row] > 0.0 {
                *moments = *moments + Moments::from_parts([count[row], x[row], xx[row], y[row], yy[row], xy[row]]);
            }
        });
        Ok(())
    }

    fn partial(&mut self, total: usize) -> Result<Vec<ArrayRef>> {
        self.groups.resize(total, Moments::default());
        let column = |part: usize| Float64Array::from_iter_values(self.groups.iter().map(|group| group.parts()[part]));
        Ok((0..self.parts).map(|part| Arc::new(column(part)) as ArrayRef).collect())
    }

    fn finish(&mut self, total: usize) -> Result<ArrayRef> {
        self.groups.resize(total, Moments::default());
        let groups = self.groups.iter();
        Ok(match self.formula {
            Some(formula) => Arc::new(groups.map(|group| group.statistic(formula)).collect::<Float64Array>()),
            None => Arc::new(Int64Array::from_iter_values(groups.map(|group| group.count as i64))),
        })
    }

    fn size(&self) -> usize {
        self.groups.capacity() * size_of::<Moments>()
    }

    /// The means are the values themselves, and do not matter where the count is 0.
    fn of_rows(&self, columns: &[ArrayRef], kept: &BooleanArray) -> Result<Option<Vec<ArrayRef>>> {
        if columns.iter().any(|column| floats(column).iter().filter(|value| !value.is_finite()).count() > 0) {
            return Ok(None);
        }
        let array = |values| Arc::new(Float64Array::new(values, None)) as ArrayRef;
        let mean = |column: usize| array(columns[column].as_primitive::<Float64Type>().values().clone());
        let mut counts = vec![1.0; kept.len()];
        (!kept.values()).set_indices().for_each(|row| counts[row] = 0.0);
        let mut parts = vec![array(vec![0.0; kept.len()].into()); 6];
        (parts[0], parts[1], parts[3]) = (array(counts.into()), mean(columns.len() - 1), mean(0));
        parts.truncate(self.parts);
        Ok(Some(parts))
    }
}

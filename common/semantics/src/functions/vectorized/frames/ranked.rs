//! Percentiles and modes over frames. A binary tree counts the rows of the frame by the rank of their value.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, Float64Array},
    compute::SortOptions,
    datatypes::DataType,
};
use datafusion::{error::Result, logical_expr::EmitTo, physical_expr::aggregate::AggregateFunctionExpr};

use super::{
    Frames, Valid,
    rows::{NO_ROW, or_null},
};
use crate::{
    functions::{
        ordered::{canonical, quantile_rank},
        vectorized::{accumulator::as_type, moments::floats, order::Order},
    },
    workarounds::functions::interpolate,
};

pub(super) enum Statistic {
    Median(Box<AggregateFunctionExpr>),
    Continuous(f64),
    Discrete(f64),
    Mode,
}

impl Statistic {
    pub(super) fn evaluate(
        &self,
        values: &ArrayRef,
        ranks: &Ranks,
        is_distinct: bool,
        frames: &Frames<'_>,
    ) -> Result<ArrayRef> {
        let values =
            if matches!(self, Self::Discrete(_) | Self::Mode) { canonical(values) } else { Arc::clone(values) };
        let tree = Tree::new(ranks, is_distinct, matches!(self, Self::Mode));
        match self {
            Self::Mode => or_null(&values, tree.each(frames, NO_ROW, |tree, _| tree.most_frequent())?),
            Self::Discrete(fraction) => {
                let row = |tree: &Tree<'_>, count: u32| tree.nth(quantile_rank(*fraction, count.into()) as u32);
                or_null(&values, tree.each(frames, NO_ROW, row)?)
            }
            Self::Continuous(fraction) => {
                let numbers = as_type(&values, &DataType::Float64)?;
                let numbers = floats(&numbers);
                let results = tree.each(frames, None, |tree, count| {
                    let position = fraction * f64::from(count - 1);
                    let at = |step: u32| numbers[tree.nth(position as u32 + step) as usize];
                    let lower = at(0);
                    Some(if position.fract() > 0.0 { interpolate(lower, at(1), position.fract()) } else { lower })
                })?;
                as_type(&(Arc::new(Float64Array::from(results)) as ArrayRef), values.data_type())
            }
            Self::Median(call) => {
                let middles = tree.each(frames, [NO_ROW; 2], |tree, count| {
                    [tree.nth(count / 2), if count % 2 == 1 { NO_ROW } else { tree.nth(count / 2 - 1) }]
                })?;
                // The function knows how to round between two values of its type.
                let groups: Vec<usize> = (0..2 * frames.count()).map(|at| at / 2).collect();
                let mut medians = call.create_groups_accumulator()?;
                medians.update_batch(&[or_null(&values, middles.into_flattened())?], &groups, None, frames.count())?;
                medians.evaluate(EmitTo::All)
            }
        }
    }
}

/// Numbers the distinct values in their order.
pub(super) struct Ranks {
    /// [`NO_ROW`] for a row that does not count.
    pub(super) of_rows: Vec<u32>,
    /// One row for each rank.
    pub(super) rows: Vec<u32>,
}

impl Ranks {
    pub(super) fn new(values: &ArrayRef, order: SortOptions, valid: &Valid) -> Result<Self> {
        let mut order = Order::new(&[canonical(values)], &[order], values.len())?;
        let mut sorted: Vec<u32> = (0..values.len() as u32).filter(|row| valid.has(*row as usize)).collect();
        order.sort(&mut sorted)?;
        let (mut of_rows, mut rows) = (vec![NO_ROW; values.len()], Vec::new());
        for equal in sorted.chunk_by(|a, b| order.compare(order.entry(*a), order.entry(*b)).is_eq()) {
            equal.iter().for_each(|row| of_rows[*row as usize] = rows.len() as u32);
            rows.push(equal[0]);
        }
        Ok(Self { of_rows, rows })
    }

    /// As [`Frames::walk`], with ranks for rows. If it `is_distinct`, only a value's first row enters, and its last leaves.
    pub(super) fn walk<S>(
        &self,
        frames: &Frames<'_>,
        is_distinct: bool,
        state: S,
        mut change: impl FnMut(&mut S, usize, bool),
        emit: impl FnMut(&S) -> Result<()>,
    ) -> Result<()> {
        let mut counts = vec![0_u32; if is_distinct { self.rows.len() } else { 0 }];
        let of_row = |state: &mut S, row: usize, enters: bool| {
            let rank = self.of_rows[row];
            let matters = counts.get_mut(rank as usize).map_or(rank != NO_ROW, |count| {
                *count = if enters { *count + 1 } else { *count - 1 };
                *count == u32::from(enters)
            });
            if matters {
                change(state, rank as usize, enters);
            }
        };
        frames.walk(state, of_row, emit)
    }
}

struct Tree<'a> {
    ranks: &'a Ranks,
    is_distinct: bool,
    /// The root is at 1, and the leaves are the second half.
    nodes: Vec<u32>,
    /// A node holds the maximum of its children instead of their sum.
    has_maxima: bool,
    changes: u64,
}

impl<'a> Tree<'a> {
    fn new(ranks: &'a Ranks, is_distinct: bool, has_maxima: bool) -> Self {
        Self { nodes: vec![0; 2 * ranks.rows.len().next_power_of_two()], ranks, is_distinct, has_maxima, changes: 0 }
    }

    /// `result` gets the tree of each frame that has a value, and its root.
    fn each<T: Copy>(self, frames: &Frames<'_>, empty: T, result: impl Fn(&Self, u32) -> T) -> Result<Vec<T>> {
        let (mut results, mut changes, mut value) = (Vec::with_capacity(frames.count()), 0, empty);
        let Self { ranks, is_distinct, .. } = self;
        ranks.walk(frames, is_distinct, self, Self::change, |tree| {
            if std::mem::replace(&mut changes, tree.changes) != tree.changes {
                value = if tree.nodes[1] == 0 { empty } else { result(tree, tree.nodes[1]) };
            }
            results.push(value);
            Ok(())
        })?;
        Ok(results)
    }

    fn change(&mut self, rank: usize, enters: bool) {
        self.changes += 1;
        let mut node = self.nodes.len() / 2 + rank;
        let mut count = self.nodes[node].wrapping_add_signed(if enters { 1 } else { -1 });
        while node > 0 {
            self.nodes[node] = count;
            let sibling = self.nodes[node ^ 1];
            count = if self.has_maxima { count.max(sibling) } else { count + sibling };
            node /= 2;
        }
    }

    /// The row at the leaf that is reached by looking at each left child.
    fn descend(&self, mut goes_right: impl FnMut(u32) -> bool) -> u32 {
        let (mut node, leaves) = (1, self.nodes.len() / 2);
        while node < leaves {
            node = 2 * node + usize::from(goes_right(self.nodes[2 * node]));
        }
        self.ranks.rows[node - leaves]
    }

    /// A row with the value that has `before` values before it.
    fn nth(&self, mut before: u32) -> u32 {
        self.descend(|left| {
            let goes_right = left <= before;
            before -= left * u32::from(goes_right);
            goes_right
        })
    }

    fn most_frequent(&self) -> u32 {
        self.descend(|left| left < self.nodes[1])
    }
}

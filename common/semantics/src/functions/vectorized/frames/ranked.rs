//! Percentiles and modes over frames. A binary tree counts the rows of the frame by the rank of their value.
use std::{ops::Range, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, Float64Array},
    compute::SortOptions,
    datatypes::DataType,
};
use datafusion::{error::Result, logical_expr::EmitTo, physical_expr::aggregate::AggregateFunctionExpr};

use super::{
    Valid, changes,
    rows::{NO_ROW, or_null},
};
use crate::functions::{
    ordered::{canonical, quantile_rank},
    vectorized::{accumulator::as_type, moments::floats, order::Order},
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
        order: SortOptions,
        valid: &Valid,
        frames: &[Range<usize>],
    ) -> Result<ArrayRef> {
        let values =
            if matches!(self, Self::Discrete(_) | Self::Mode) { canonical(values) } else { Arc::clone(values) };
        let tree = Tree::new(&values, order, valid, matches!(self, Self::Mode))?;
        match self {
            Self::Mode => or_null(&values, tree.each(frames, NO_ROW, |tree, _| tree.most_frequent())),
            Self::Discrete(fraction) => {
                let row = |tree: &Tree, count: u32| tree.nth(quantile_rank(*fraction, count.into()) as u32);
                or_null(&values, tree.each(frames, NO_ROW, row))
            }
            Self::Continuous(fraction) => {
                let numbers = as_type(&values, &DataType::Float64)?;
                let numbers = floats(&numbers);
                let results = tree.each(frames, None, |tree, count| {
                    let position = fraction * f64::from(count - 1);
                    let at = |step: u32| numbers[tree.nth(position as u32 + step) as usize];
                    let lower = at(0);
                    Some(if position.fract() > 0.0 { lower + (at(1) - lower) * position.fract() } else { lower })
                });
                as_type(&(Arc::new(Float64Array::from(results)) as ArrayRef), values.data_type())
            }
            Self::Median(call) => {
                let middles = tree.each(frames, [NO_ROW; 2], |tree, count| {
                    [tree.nth(count / 2), if count % 2 == 1 { NO_ROW } else { tree.nth(count / 2 - 1) }]
                });
                // The function knows how to round between two values of its type.
                let groups: Vec<usize> = (0..2 * frames.len()).map(|at| at / 2).collect();
                let mut medians = call.create_groups_accumulator()?;
                medians.update_batch(&[or_null(&values, middles.into_flattened())?], &groups, None, frames.len())?;
                medians.evaluate(EmitTo::All)
            }
        }
    }
}

struct Tree {
    /// Of each row; [`NO_ROW`] for a NULL.
    ranks: Vec<u32>,
    /// One row for each rank.
    rows: Vec<u32>,
    /// The root is at 1, and the leaves are the second half.
    nodes: Vec<u32>,
    /// A node holds the maximum of its children instead of their sum.
    has_maxima: bool,
}

impl Tree {
    fn new(values: &ArrayRef, order: SortOptions, valid: &Valid, has_maxima: bool) -> Result<Self> {
        let mut order = Order::new(std::slice::from_ref(values), &[order], values.len())?;
        let mut sorted: Vec<u32> = (0..values.len() as u32).filter(|row| valid.has(*row as usize)).collect();
        order.sort(&mut sorted);
        let (mut ranks, mut rows) = (vec![NO_ROW; values.len()], Vec::new());
        for equal in sorted.chunk_by(|a, b| order.compare(order.entry(*a), order.entry(*b)).is_eq()) {
            equal.iter().for_each(|row| ranks[*row as usize] = rows.len() as u32);
            rows.push(equal[0]);
        }
        Ok(Self { nodes: vec![0; 2 * rows.len().next_power_of_two()], ranks, rows, has_maxima })
    }

    /// `result` gets the tree of each frame that has a value, and its root.
    fn each<T: Copy>(mut self, frames: &[Range<usize>], empty: T, result: impl Fn(&Self, u32) -> T) -> Vec<T> {
        let (mut last, mut value) = (0..0, empty);
        let next = |frame: &Range<usize>| {
            if *frame != last {
                let (leaving, entering) = changes(&last, frame);
                leaving.for_each(|row| self.add(row, -1));
                entering.for_each(|row| self.add(row, 1));
                value = if self.nodes[1] == 0 { empty } else { result(&self, self.nodes[1]) };
                last = frame.clone();
            }
            value
        };
        frames.iter().map(next).collect()
    }

    fn add(&mut self, row: usize, change: i32) {
        if self.ranks[row] == NO_ROW {
            return;
        }
        let mut node = self.nodes.len() / 2 + self.ranks[row] as usize;
        let mut count = self.nodes[node].wrapping_add_signed(change);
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
        self.rows[node - leaves]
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

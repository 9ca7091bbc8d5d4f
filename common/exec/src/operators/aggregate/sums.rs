//! Runs a [`Program`], and keeps its totals by group.
//!
//! It never fails. It declines rows with a value beyond a limit, or with an input that fails. The calls' own accumulators
//! then take over its states, and decide on results and errors.
use std::{ops::Range, sync::Arc};

use ancho_kernels::{
    arithmetic::{self, Combination, Integers, Operand},
    totals::{Addend, Groups, Scratch, Totals, add_all},
};
use arrow::{
    array::{Array, ArrayRef, AsArray, Decimal128Array, Float64Array, Int64Array, RecordBatch, UInt64Array},
    buffer::{BooleanBuffer, NullBuffer},
    compute::{CastOptions, cast_with_options},
    datatypes::{DataType, Decimal128Type, Int8Type, Int16Type, Int32Type, Int64Type},
};

use super::program::{Measure, Node, Operation, Program, Term};

/// Rows that are aggregated at a time, so that computed columns and group numbers stay in the processor's cache.
pub(super) const SLICE_ROWS: usize = 4096;

static ONES: [i8; SLICE_ROWS] = [1; SLICE_ROWS];

/// The current rows of a node.
#[derive(Default, Clone)]
struct Column {
    values: Vec<i64>,
    /// In place of `values`, for integers without NULLs that are only added up.
    source: Option<ArrayRef>,
    magnitude: u64,
    nulls: Option<NullBuffer>,
}

#[derive(Default)]
struct NodeTotals {
    values: Totals,
    nulls: Totals,
}

pub(super) struct Sums {
    program: Arc<Program>,
    columns: Vec<Column>,
    totals: Vec<NodeTotals>,
    /// If the program needs no counts, they only tell which groups have a value, and begin with the first NULL.
    rows: Option<Totals>,
    groups: usize,
    flags: Vec<i64>,
    scratch: Scratch,
}

impl Sums {
    pub(super) fn new(program: &Arc<Program>) -> Self {
        Self {
            program: Arc::clone(program),
            columns: vec![Column::default(); program.nodes.len()],
            totals: program.nodes.iter().map(|_| NodeTotals::default()).collect(),
            rows: program.counts_rows.then(Totals::default),
            groups: 0,
            flags: Vec::new(),
            scratch: Scratch::default(),
        }
    }

    pub(super) fn computes(&self, call: usize) -> bool {
        !self.program.measures[call].is_empty()
    }

    /// The number of groups that have had rows.
    pub(super) fn groups(&self) -> usize {
        self.groups
    }

    pub(super) fn size(&self) -> usize {
        self.totals.iter().flat_map(|node| [&node.values, &node.nulls]).chain(&self.rows).map(Totals::size).sum()
    }

    /// Frees the buffers of the current rows.
    pub(super) fn free_buffers(&mut self) {
        self.columns.fill(Column::default());
        (self.flags, self.scratch) = (Vec::new(), Scratch::default());
    }

    /// Adds all rows, at most [`SLICE_ROWS`], and returns true, or adds none. Each new group must have a row.
    pub(super) fn add(&mut self, rows: &RecordBatch, groups: Groups<'_>) -> bool {
        for (index, node) in self.program.nodes.iter().enumerate() {
            let (earlier, rest) = self.columns.split_at_mut(index);
            if rest[0].compute(&self.program, node, earlier, rows).is_none() || rest[0].magnitude > node.limit {
                return false;
            }
        }
        let mut addends = Vec::new();
        for ((node, column), totals) in self.program.nodes.iter().zip(&mut self.columns).zip(&mut self.totals) {
            if let Some(nulls) = column.nulls.as_ref().filter(|_| node.is_measured) {
                self.rows.get_or_insert_with(|| Totals::ones(self.groups));
                if groups.count == 1 && !node.is_summed {
                    totals.nulls.count(nulls.null_count(), groups);
                    continue;
                }
                self.flags.resize(rows.num_rows(), 0);
                flag_nulls(nulls, &mut self.flags);
                arithmetic::clear_flagged(&self.flags, &mut column.values);
                totals.nulls.add(&self.flags, 1, groups);
            }
            if node.is_summed {
                let values = column.source.as_ref().and_then(integers).unwrap_or(Integers::I64(&column.values));
                addends.push(Addend { totals: &mut totals.values, values, magnitude: column.magnitude });
            }
        }
        if let Some(totals) = &mut self.rows {
            if groups.are_few() && !addends.is_empty() {
                addends.push(Addend { totals, values: Integers::I8(&ONES[..rows.num_rows()]), magnitude: 1 });
            } else {
                totals.count(rows.num_rows(), groups);
            }
        }
        add_all(&mut addends, groups, &mut self.scratch);
        self.groups = groups.count;
        true
    }

    /// A call's partial states for some groups.
    pub(super) fn state(&self, call: usize, groups: &Range<usize>) -> Vec<ArrayRef> {
        self.program.measures[call].iter().map(|measure| self.measure(measure, groups)).collect()
    }

    /// The results of a `sum` or `count`, if they need no conversion that could fail.
    pub(super) fn result(&self, call: usize, groups: &Range<usize>, data_type: &DataType) -> Option<ArrayRef> {
        let [measure] = self.program.measures[call].as_slice() else { return None };
        if measure.data_type == *data_type {
            return Some(self.measure(measure, groups));
        }
        let totals = (*data_type == DataType::Int64).then(|| self.narrow_totals(measure.term, groups))??;
        Some(Arc::new(Int64Array::new(totals.into(), self.nulls(measure, groups))))
    }

    fn measure(&self, measure: &Measure, groups: &Range<usize>) -> ArrayRef {
        let (term, nulls) = (measure.term, self.nulls(measure, groups));
        let wide = || self.wide_totals(term, groups);
        let counts = || -> Vec<i64> {
            self.narrow_totals(term, groups).unwrap_or_else(|| wide().iter().map(|count| *count as i64).collect())
        };
        match &measure.data_type {
            DataType::Int64 => Arc::new(Int64Array::new(counts().into(), nulls)),
            DataType::UInt64 => {
                Arc::new(UInt64Array::new(counts().into_iter().map(i64::unsigned_abs).collect(), nulls))
            }
            DataType::Float64 => {
                let totals: Vec<f64> = match self.narrow_totals(term, groups) {
                    Some(totals) => totals.into_iter().map(|total| total as f64).collect(),
                    None => wide().iter().map(|total| *total as f64).collect(),
                };
                Arc::new(Float64Array::new(totals.into(), nulls))
            }
            decimal => Arc::new(Decimal128Array::new(wide().into(), nulls).with_data_type(decimal.clone())),
        }
    }

    fn nulls(&self, measure: &Measure, groups: &Range<usize>) -> Option<NullBuffer> {
        (measure.is_nullable && !self.totals[measure.term.node].nulls.is_unused()).then(|| {
            let counts = self.counts(measure.term.node, groups);
            NullBuffer::new(BooleanBuffer::collect_bool(counts.len(), |group| counts[group] > 0))
        })
    }

    /// Of the node's values that are not NULL. Rows must have been counted.
    fn counts(&self, node: usize, groups: &Range<usize>) -> Vec<i64> {
        let read = |counts: &Totals| counts.read_narrow(groups.clone()).unwrap_or_default();
        let (mut counts, nulls) = (self.rows.as_ref().map(read).unwrap_or_default(), &self.totals[node].nulls);
        if !nulls.is_unused() {
            counts.iter_mut().zip(read(nulls)).for_each(|(count, nulls)| *count -= nulls);
        }
        counts
    }

    /// A shortcut for plain counts, and for plain totals that fit.
    fn narrow_totals(&self, term: Term, groups: &Range<usize>) -> Option<Vec<i64>> {
        match (term.factor, term.offset) {
            (0, 1) => Some(self.counts(term.node, groups)),
            (1, 0) => self.totals[term.node].values.read_narrow(groups.clone()),
            _ => None,
        }
    }

    /// Each row's term fits 64 bits, so these have fewer than 38 digits.
    fn wide_totals(&self, term: Term, groups: &Range<usize>) -> Vec<i128> {
        let mut totals = self.totals[term.node].values.read(groups.clone());
        if term.factor != 1 {
            totals.iter_mut().for_each(|total| *total *= i128::from(term.factor));
        }
        if term.offset != 0 {
            for (total, count) in totals.iter_mut().zip(self.counts(term.node, groups)) {
                *total += i128::from(term.offset) * i128::from(count);
            }
        }
        totals
    }
}

impl Column {
    fn compute(&mut self, program: &Program, node: &Node, earlier: &[Self], rows: &RecordBatch) -> Option<()> {
        let input = |input: usize| {
            let (expr, data_type) = &program.inputs[input];
            let values = expr.evaluate(rows).and_then(|values| values.into_array_of_size(rows.num_rows())).ok();
            values.filter(|values| values.data_type() == data_type)
        };
        let operand = |Term { node, factor, offset }: Term| Operand {
            values: &earlier[node].values,
            magnitude: earlier[node].magnitude,
            factor,
            offset,
        };
        let either = |a: usize, b: usize| NullBuffer::union(earlier[a].nulls.as_ref(), earlier[b].nulls.as_ref());
        self.values.resize(rows.num_rows(), 0);
        let out = self.values.as_mut_slice();
        self.source = None;
        let (magnitude, nulls) = match node.operation {
            Operation::Zero => (0, None),
            Operation::Presence(of) => (0, input(of)?.logical_nulls()),
            Operation::Values(of) => {
                let values = input(of)?;
                let stays = !node.is_operand && values.null_count() == 0;
                if let Some(magnitude) = integers(&values).filter(|_| stays).and_then(arithmetic::magnitude) {
                    self.source = Some(Arc::clone(&values));
                    (magnitude, None)
                } else {
                    (load(&values, out)?, values.nulls().cloned())
                }
            }
            Operation::Condition(of) => {
                let values = input(of)?;
                let holds = NullBuffer::new(where_valid(values.as_boolean_opt()?.values(), values.nulls()));
                flag_nulls(&holds, out);
                (1, Some(holds))
            }
            Operation::Add(a, b) => {
                (arithmetic::combine(Combination::Sum, operand(a), operand(b), out), either(a.node, b.node))
            }
            Operation::Multiply(a, b) => {
                (arithmetic::combine(Combination::Product, operand(a), operand(b), out), either(a.node, b.node))
            }
            Operation::Choose { condition, then, otherwise } => {
                let nulls = match (otherwise, &earlier[condition].nulls) {
                    (Some(otherwise), Some(holds)) => {
                        let first = where_valid(holds.inner(), earlier[then.node].nulls.as_ref());
                        let second = where_valid(&!holds.inner(), earlier[otherwise.node].nulls.as_ref());
                        Some(NullBuffer::new(&first | &second))
                    }
                    _ => either(condition, then.node),
                };
                let (how, otherwise) =
                    (Combination::Choice(&earlier[condition].values), otherwise.unwrap_or(Term::constant(0)));
                (arithmetic::combine(how, operand(then), operand(otherwise), out), nulls)
            }
        };
        self.magnitude = magnitude;
        self.nulls = nulls.filter(|nulls| nulls.null_count() > 0);
        Some(())
    }
}

fn where_valid(bits: &BooleanBuffer, nulls: Option<&NullBuffer>) -> BooleanBuffer {
    nulls.map_or_else(|| bits.clone(), |nulls| bits & nulls.inner())
}

fn flag_nulls(nulls: &NullBuffer, flags: &mut [i64]) {
    let valid: Vec<u64> = nulls.inner().bit_chunks().iter_padded().collect();
    arithmetic::flag_unset(&valid, flags);
}

fn integers(values: &ArrayRef) -> Option<Integers<'_>> {
    Some(match values.data_type() {
        DataType::Int8 => Integers::I8(values.as_primitive::<Int8Type>().values()),
        DataType::Int16 => Integers::I16(values.as_primitive::<Int16Type>().values()),
        DataType::Int32 => Integers::I32(values.as_primitive::<Int32Type>().values()),
        DataType::Int64 => Integers::I64(values.as_primitive::<Int64Type>().values()),
        DataType::Decimal128(..) => Integers::I128(values.as_primitive::<Decimal128Type>().values()),
        _ => return None,
    })
}

/// Copies integers or unscaled decimals and returns their magnitude, if they fit.
fn load(values: &ArrayRef, out: &mut [i64]) -> Option<u64> {
    if let Some(integers) = integers(values) {
        return arithmetic::load(integers, out);
    }
    let strict = CastOptions { safe: false, ..CastOptions::default() };
    load(&cast_with_options(values, &DataType::Int64, &strict).ok()?, out)
}

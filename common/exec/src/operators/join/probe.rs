//! Matches batches of the probe side against a build side, in steps of bounded work and in the probe side's order.
use std::{convert::identity, ops::Range, sync::Arc};

use arrow::{
    array::{Array, RecordBatch, UInt32Array},
    buffer::{BooleanBuffer, NullBuffer},
};
use datafusion::{
    common::{JoinSide, cast::as_boolean_array},
    error::Result,
    physical_plan::joins::utils::JoinFilter,
};

use super::{
    build::Build,
    gather::{Rows, Sources, unpaired},
    spec::{Spec, evaluate},
    table::{NONE, Scratch},
};

pub(super) struct Probe<'a> {
    spec: &'a Spec,
    build: &'a Build,
    /// Whether `build` has all rows that can match. Otherwise only pairs come out, and the caller keeps `matched`.
    complete: bool,
    batch: RecordBatch,
    /// For each row of the batch, the next build row to pair it with.
    candidates: Vec<u32>,
    /// The rows before this one are done.
    row: usize,
    /// Empty unless the join [tracks](Spec::tracks_probe) it.
    matched: Vec<bool>,
    scratch: Scratch,
}

/// Row numbers of both sides, ordered by those of the probe side.
struct Pairs {
    build: UInt32Array,
    probe: UInt32Array,
}

impl<'a> Probe<'a> {
    pub(super) fn new(spec: &'a Spec, build: &'a Build, complete: bool) -> Self {
        Self {
            spec,
            build,
            complete,
            batch: RecordBatch::new_empty(Arc::clone(&spec.probe_schema)),
            candidates: Vec::new(),
            row: 0,
            matched: Vec::new(),
            scratch: Scratch::default(),
        }
    }

    pub(super) fn start(&mut self, batch: RecordBatch) -> Result<()> {
        let keys = evaluate(&self.spec.probe_keys, &batch)?;
        self.build.table.look_up(&keys, &mut self.candidates, &mut self.scratch)?;
        if self.spec.tracks_probe() {
            self.matched.clear();
            self.matched.resize(batch.num_rows(), false);
        }
        (self.batch, self.row) = (batch, 0);
        Ok(())
    }

    pub(super) fn is_done(&self) -> bool {
        self.row == self.candidates.len()
    }

    pub(super) fn matched(&self) -> &[bool] {
        &self.matched
    }

    /// Looks at no more pairs than `limit` or the batch has rows.
    pub(super) fn step(&mut self, limit: usize) -> Result<Option<RecordBatch>> {
        let (spec, from) = (self.spec, self.row);
        let decides = self.complete && spec.tracks_probe();
        if spec.returns_pairs() || spec.filter.is_some() {
            let mut pairs = if self.build.table.is_unique() { self.unique_pairs() } else { self.chained_pairs(limit) };
            if let Some(filter) = spec.filter.as_ref().filter(|_| !pairs.probe.is_empty()) {
                pairs = self.filtered(pairs, filter)?;
            }
            self.mark(&pairs);
            if spec.returns_pairs() {
                if decides {
                    pairs = pairs.with_unmatched(from..self.row, &self.matched);
                }
                return (!pairs.probe.is_empty()).then(|| self.sources(&pairs).output(spec)).transpose();
            }
        } else {
            self.mark_by_keys();
        }
        if !(decides && self.is_done()) {
            return Ok(None);
        }
        let matched = BooleanBuffer::collect_bool(self.matched.len(), |row| self.matched[row]);
        unpaired(spec, JoinSide::Right, &self.batch, 0, &matched)
    }

    /// All pairs of the batch, when no row has more than one.
    fn unique_pairs(&mut self) -> Pairs {
        self.row = self.candidates.len();
        let hits = self.candidates.iter().filter(|first| **first != NONE).count();
        if hits == self.row {
            return Pairs::new(self.candidates.clone(), (0..hits as u32).collect());
        }
        // Without a branch: a miss is written too, and then overwritten.
        let (mut build, mut probe, mut at) = (vec![0_u32; hits + 1], vec![0_u32; hits + 1], 0_usize);
        for (row, first) in self.candidates.iter().enumerate() {
            (build[at], probe[at]) = (*first, row as u32);
            at += usize::from(*first != NONE);
        }
        build.truncate(hits);
        probe.truncate(hits);
        Pairs::new(build, probe)
    }

    /// A semi, anti or mark join skips the pairs of rows that are known to match.
    fn chained_pairs(&mut self, limit: usize) -> Pairs {
        let skips_build = !self.spec.returns_pairs() && self.spec.tracks_build();
        if !self.spec.returns_pairs() && self.spec.tracks_probe() && self.matched[self.row] {
            self.candidates[self.row] = NONE;
        }
        let expected = limit.min(self.candidates.len());
        let (mut build, mut probe, mut budget) = (Vec::with_capacity(expected), Vec::with_capacity(expected), limit);
        while let Some(skipped) = self.candidates[self.row..].iter().position(|first| *first != NONE) {
            self.row += skipped;
            let mut next = self.candidates[self.row];
            while next != NONE {
                if budget == 0 {
                    self.candidates[self.row] = next;
                    return Pairs::new(build, probe);
                }
                budget -= 1;
                if !(skips_build && self.build.is_matched(next)) {
                    build.push(next);
                    probe.push(self.row as u32);
                }
                next = self.build.table.next(next);
            }
            self.row += 1;
        }
        self.row = self.candidates.len();
        Pairs::new(build, probe)
    }

    fn sources<'b>(&'b self, pairs: &'b Pairs) -> Sources<'b> {
        Sources {
            build: Rows::at(&self.build.batch, &pairs.build),
            probe: Rows::at(&self.batch, &pairs.probe),
            mark: None,
            rows: pairs.probe.len(),
        }
    }

    fn filtered(&self, pairs: Pairs, filter: &JoinFilter) -> Result<Pairs> {
        let operands = self.sources(&pairs).batch(filter.schema(), filter.column_indices(), identity)?;
        let holds = filter.expression().evaluate(&operands)?.into_array(operands.num_rows())?;
        let holds = as_boolean_array(holds.as_ref())?;
        let holds = holds.nulls().map_or_else(|| holds.values().clone(), |nulls| holds.values() & nulls.inner());
        let kept = holds.count_set_bits();
        if kept == holds.len() {
            return Ok(pairs);
        }
        let (mut build, mut probe) = (Vec::with_capacity(kept), Vec::with_capacity(kept));
        for at in holds.set_indices() {
            build.push(pairs.build.value(at));
            probe.push(pairs.probe.value(at));
        }
        Ok(Pairs::new(build, probe))
    }

    fn mark(&mut self, pairs: &Pairs) {
        if self.spec.tracks_build() {
            pairs.build.values().iter().for_each(|row| self.build.set_matched(*row));
        }
        if self.spec.tracks_probe() {
            pairs.probe.values().iter().for_each(|row| self.matched[*row as usize] = true);
        }
    }

    /// Without a filter the keys decide, and each chain is walked only once.
    fn mark_by_keys(&mut self) {
        self.row = self.candidates.len();
        if self.spec.tracks_probe() {
            self.matched.iter_mut().zip(&self.candidates).for_each(|(matched, first)| *matched = *first != NONE);
            return;
        }
        for first in &self.candidates {
            let mut next = *first;
            while next != NONE && !self.build.is_matched(next) {
                self.build.set_matched(next);
                next = self.build.table.next(next);
            }
        }
    }
}

impl Pairs {
    fn new(build: Vec<u32>, probe: Vec<u32>) -> Self {
        Self { build: build.into(), probe: probe.into() }
    }

    /// With a pair of NULL and each of the `done` probe rows that has no match, in its place.
    fn with_unmatched(self, done: Range<usize>, matched: &[bool]) -> Self {
        let mut unmatched = done.filter(|row| !matched[*row]).map(|row| row as u32).peekable();
        if unmatched.peek().is_none() {
            return self;
        }
        let (mut build, mut probe) = (Vec::new(), Vec::new());
        for (partner, row) in self.build.values().iter().zip(self.probe.values().iter()) {
            while let Some(earlier) = unmatched.next_if(|other| other < row) {
                build.push(NONE);
                probe.push(earlier);
            }
            build.push(*partner);
            probe.push(*row);
        }
        probe.extend(unmatched);
        build.resize(probe.len(), NONE);
        let nulls = NullBuffer::new(BooleanBuffer::collect_bool(build.len(), |at| build[at] != NONE));
        build.iter_mut().filter(|row| **row == NONE).for_each(|row| *row = 0);
        Self { build: UInt32Array::new(build.into(), Some(nulls)), probe: probe.into() }
    }
}

//! Matches batches of the probe side against a build side, in steps of bounded work and, given keys, in their order.
use std::{ops::Range, sync::Arc};

use ancho_kernels::points::{self, Scan};
use arrow::{
    array::{RecordBatch, UInt32Array},
    buffer::{BooleanBuffer, NullBuffer},
};
use datafusion::{common::JoinSide, error::Result, physical_plan::joins::utils::JoinFilter};

use super::{
    build::Build,
    gather::{Rows, Sources, holds, unpaired},
    spec::{Spec, evaluate},
    table::{NONE, Scratch, positions},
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
    /// Finds the pairs in place of the table's chains.
    scan: Option<Scan<'a>>,
    /// The rows for which the scan or the loops still seek a first match.
    open: Vec<u32>,
    /// The loops have paired the batch with the build rows before this one.
    looped: usize,
    /// Pairs that the filter has tested since the batch began.
    tested: usize,
    /// Whether the index for `<>` has been tried on the batch.
    has_begun: bool,
}

/// Row numbers of both sides, ordered by those of the probe side unless they come from loops.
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
            scan: None,
            open: Vec::new(),
            looped: 0,
            tested: 0,
            has_begun: false,
        }
    }

    pub(super) fn start(&mut self, batch: RecordBatch) -> Result<()> {
        let keys = evaluate(&self.spec.probe_keys, &batch)?;
        self.build.table.look_up(&keys, batch.num_rows(), &mut self.candidates, &mut self.scratch)?;
        let search = self.build.search.as_ref();
        self.scan = match search.map(|search| search.scan(&batch, &keys, &self.candidates, &mut self.scratch)) {
            // The filter may never reach the row that fails. If it does, it raises the error itself.
            Some(Err(_)) if self.spec.asof().is_none() => None,
            scan => scan.transpose()?,
        };
        if (self.scan.is_some() || self.spec.build_keys.is_empty()) && self.needs_one_match() {
            self.open = positions(&self.candidates, |_, first| first != NONE);
        }
        if self.spec.tracks_probe() {
            self.matched.clear();
            self.matched.resize(batch.num_rows(), false);
        }
        (self.batch, self.row, self.looped, self.tested, self.has_begun) = (batch, 0, 0, 0, false);
        Ok(())
    }

    fn needs_one_match(&self) -> bool {
        self.spec.asof().is_some() || (!self.spec.returns_pairs() && self.spec.tracks_probe())
    }

    /// Seeks no first match for the rows that have one in another part of the build side.
    pub(super) fn skip(&mut self, has_match: impl Fn(usize) -> bool) {
        self.open.retain(|row| !has_match(*row as usize));
    }

    pub(super) fn tested(&self) -> usize {
        self.tested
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
        if !spec.returns_pairs() && spec.filter.is_none() {
            self.mark_by_keys();
        } else if decides && spec.filter.is_none() && self.build.table.is_unique() {
            return self.padded_rows();
        } else if !self.mark_unequal() {
            let mut pairs = if let Some(mut scan) = self.scan.take() {
                let pairs = self.searched_pairs(&mut scan, limit)?;
                self.scan = Some(scan);
                pairs
            } else if spec.build_keys.is_empty() {
                let pairs = self.looped_pairs(limit);
                self.filtered(pairs, spec.filter.as_ref())?
            } else {
                let pairs = if self.build.table.is_unique() { self.unique_pairs() } else { self.chained_pairs(limit) };
                self.filtered(pairs, spec.filter.as_ref())?
            };
            self.mark(&pairs);
            if spec.returns_pairs() {
                if decides {
                    pairs = pairs.with_unmatched(from..self.row, &self.matched);
                }
                return (!pairs.probe.is_empty()).then(|| self.sources(&pairs).output(spec)).transpose();
            }
        }
        if !(decides && self.is_done()) {
            return Ok(None);
        }
        let matched = BooleanBuffer::collect_bool(self.matched.len(), |row| self.matched[row]);
        unpaired(spec, JoinSide::Right, &self.batch, 0, &matched)
    }

    /// The whole batch of an outer join in which each row has its candidate as the only match, or none.
    fn padded_rows(&mut self) -> Result<Option<RecordBatch>> {
        self.row = self.candidates.len();
        if self.spec.tracks_build() {
            self.candidates.iter().filter(|row| **row != NONE).for_each(|row| self.build.set_matched(*row));
        }
        let partners = with_nulls(self.candidates.clone());
        let (build, probe) = (Rows::at(&self.build.batch, &partners), Rows::All(&self.batch));
        Sources { build, probe, mark: None, rows: self.row }.output(self.spec).map(Some)
    }

    /// Does the whole batch, if the filter is an indexed `<>` whose operand raises no error.
    fn mark_unequal(&mut self) -> bool {
        let (Some(unequal), Some(conditions)) = (&self.build.unequal, &self.spec.conditions) else { return false };
        // After an error, steps have moved the candidates along their chains.
        if std::mem::replace(&mut self.has_begun, true) {
            return false;
        }
        let Ok(values) = unequal.look_up(conditions, &self.batch, &mut self.scratch) else { return false };
        for (row, (first, value)) in self.candidates.iter().zip(values).enumerate() {
            match self.matched.get_mut(row) {
                _ if *first == NONE || value == NONE => {}
                Some(matched) => *matched = unequal.has_match(*first, value),
                None => unequal.mark(self.build, *first, value),
            }
        }
        self.row = self.candidates.len();
        true
    }

    /// Pairs that pass the filter. Those of an ASOF join come all at once, in the last step.
    fn searched_pairs(&mut self, scan: &mut Scan<'_>, limit: usize) -> Result<Pairs> {
        let spec = self.spec;
        let is_exact = spec.conditions.as_ref().is_some_and(|conditions| conditions.is_exact());
        let filter = spec.filter.as_ref().filter(|_| !is_exact);
        if !self.needs_one_match() {
            let points::Pairs { build, probe } = match spec.returns_pairs() {
                true => scan.pairs(limit, spec.matches_ordered),
                false => scan.unmatched_pairs(limit, &self.build.matched, is_exact),
            };
            self.row = scan.rows_done();
            return self.filtered(Pairs::new(build, probe), filter);
        }
        let each = if is_exact { 1 } else { (limit / self.open.len().max(1)).max(1) };
        let points::Pairs { build, probe } = scan.next_pairs(&mut self.open, each);
        let pairs = self.filtered(Pairs::new(build, probe), filter)?;
        // Backwards, so that the first match of a row stays.
        for (partner, row) in pairs.build.values().iter().zip(pairs.probe.values().iter()).rev() {
            (self.candidates[*row as usize], self.matched[*row as usize]) = (*partner, true);
        }
        self.open.retain(|row| !self.matched[*row as usize]);
        if self.open.is_empty() {
            self.row = self.candidates.len();
            if spec.returns_pairs() {
                let rows = self.candidates.iter_mut().zip(&self.matched);
                rows.for_each(|(partner, matched)| *partner = if *matched { *partner } else { NONE });
                return Ok(self.unique_pairs());
            }
        }
        Ok(Pairs::new(Vec::new(), Vec::new()))
    }

    /// Without keys or an index: the next build rows, each with the whole batch, whose columns then need no copy.
    /// A semi, anti or mark join skips the rows that are known to match. The last step has no pairs.
    fn looped_pairs(&mut self, limit: usize) -> Pairs {
        let (seeks_first, total) = (self.needs_one_match(), self.build.batch.num_rows());
        let skips_build = !self.spec.returns_pairs() && self.spec.tracks_build();
        self.open.retain(|row| !self.matched[*row as usize]);
        let width = if seeks_first { self.open.len() } else { self.candidates.len() };
        if width == 0 || self.looped == total {
            self.row = self.candidates.len();
            return Pairs::new(Vec::new(), Vec::new());
        }
        let most = (limit / width).clamp(1, total - self.looped) * width;
        let (mut build, mut probe) = (Vec::with_capacity(most), Vec::with_capacity(most));
        let end = total.min(self.looped + limit);
        while self.looped < end && build.len() < most {
            let partner = self.looped as u32;
            self.looped += 1;
            if skips_build && self.build.is_matched(partner) {
                continue;
            }
            build.resize(build.len() + width, partner);
            if seeks_first {
                probe.extend_from_slice(&self.open);
            } else {
                probe.extend(0..width as u32);
            }
        }
        Pairs::new(build, probe)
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
        let (mut build, mut probe) = self.build.table.pairs(&mut self.candidates, &mut self.row, limit);
        if skips_build {
            let open = positions(&build, |_, row| !self.build.is_matched(row));
            if open.len() < build.len() {
                (build, probe) = open.iter().map(|at| (build[*at as usize], probe[*at as usize])).unzip();
            }
        }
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

    fn filtered(&mut self, pairs: Pairs, filter: Option<&JoinFilter>) -> Result<Pairs> {
        let Some(filter) = filter.filter(|_| !pairs.probe.is_empty()) else { return Ok(pairs) };
        self.tested += pairs.probe.len();
        let operands = self.sources(&pairs).batch(filter.schema(), filter.column_indices(), Ok)?;
        let holds = holds(&filter.expression().evaluate(&operands)?.into_array(operands.num_rows())?)?;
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
        let most = self.probe.len() + unmatched.size_hint().1.unwrap_or(0);
        let (mut build, mut probe) = (Vec::with_capacity(most), Vec::with_capacity(most));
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
        Self { build: with_nulls(build), probe: probe.into() }
    }
}

/// The rows with NULL in place of [`NONE`].
fn with_nulls(mut rows: Vec<u32>) -> UInt32Array {
    let nulls = NullBuffer::new(BooleanBuffer::collect_bool(rows.len(), |at| rows[at] != NONE));
    rows.iter_mut().for_each(|row| *row = if *row == NONE { 0 } else { *row });
    UInt32Array::new(rows.into(), Some(nulls).filter(|nulls| nulls.null_count() > 0))
}

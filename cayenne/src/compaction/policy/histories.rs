//! Drives the policy through histories of writes, and bounds what it rewrites, its files and their deleted rows.

use super::{FileFacts, TableFacts, kept_bytes, pick};
use crate::options::compaction::CompactionOptions;

const TARGET: u64 = 256 << 20;
/// The rows of a file of the target size.
const FULL: u64 = 14_000_000;

/// One partition with a primary key and default options.
#[derive(Default)]
struct Model {
    /// Those with the oldest rows first.
    files: Vec<FileFacts>,
    now_ms: u64,
    generation: u64,
    /// Rows that passes wrote again or dropped.
    rewritten: u64,
    /// The most that a check has left.
    most_files: usize,
}

impl Model {
    fn loaded(files: usize, rows: u64) -> Self {
        let mut model = Self::default();
        (0..files).for_each(|_| model.append(rows));
        model.now_ms = 3_600_000;
        model
    }

    fn new_file(&self, rows: u64, settled: bool) -> FileFacts {
        FileFacts {
            // Small files have a footer, and are compressed less.
            bytes: 2_000 + 19 * rows + rows.min(2_000) * 26,
            rows,
            deleted_rows: 0,
            tombstones: 0,
            generation: self.generation,
            since_ms: self.now_ms,
            settled,
            busy: false,
            in_tail: !settled && rows < 100,
            full: false,
        }
    }

    fn append(&mut self, rows: u64) {
        self.generation += 1;
        self.files.push(self.new_file(rows, false));
    }

    /// Deletes the oldest rows of the files from `first` on.
    fn delete(&mut self, first: usize, mut rows: u64) {
        for file in self.files.iter_mut().skip(first) {
            let deleted = rows.min(file.rows - file.deleted_rows);
            file.deleted_rows += deleted;
            rows -= deleted;
        }
        self.files.retain(|file| file.deleted_rows < file.rows);
    }

    /// Deletes about so many rows, each as likely as any other.
    fn delete_scattered(&mut self, rows: u64) {
        let live = self.live_rows();
        for file in &mut self.files {
            file.deleted_rows += ((file.rows - file.deleted_rows) * rows + live / 2) / live;
        }
    }

    fn live_rows(&self) -> u64 {
        self.files.iter().map(|file| file.rows - file.deleted_rows).sum()
    }

    /// Checks the partition after so much time.
    fn check(&mut self, ms: u64) {
        self.now_ms += ms;
        let (now_ms, grace_ms) = (self.now_ms, 600_000);
        let table = TableFacts { keyless: false, ordered: false, target_bytes: TARGET, now_ms, grace_ms };
        while let Some(pick) = pick(&self.files, table, &CompactionOptions::default()) {
            let old: Vec<FileFacts> = pick.files.iter().rev().map(|index| self.files.remove(*index)).collect();
            self.rewritten += old.iter().map(|file| file.rows).sum::<u64>();
            let mut left: u64 = old.iter().map(|file| file.rows - file.deleted_rows).sum();
            while left > 0 {
                let rows = left.min(FULL);
                self.files.insert(pick.files[0], self.new_file(rows, true));
                left -= rows;
            }
        }
        self.most_files = self.most_files.max(self.files.len());
        let stored: u64 = self.files.iter().map(|file| file.bytes).sum();
        let live: u64 = self.files.iter().map(|file| kept_bytes(file.bytes, file.rows, file.deleted_rows)).sum();
        assert!(2 * stored <= 3 * live, "{stored} bytes for {live}");
    }

    fn assert_at_most(&self, rewritten: u64, files: usize) {
        assert!(self.rewritten <= rewritten, "{} rows rewritten instead of {rewritten}", self.rewritten);
        assert!(self.most_files <= files, "{} files", self.most_files);
    }
}

/// Changes a fifth of the rows in small and large commits, and waits. Answers the model and the changed rows.
fn change_a_fifth(seed: u64, commits_a_second: u64) -> (Model, u64) {
    let (mut model, mut changed) = (Model::loaded(1, 625_000), 0);
    for number in 1..=400_u64 {
        let chance = (number * 8 + seed) * 2_654_435_761 % 1_000_003;
        let rows = if number.is_multiple_of(2) { chance % 3 } else { 585 + chance % 81 };
        model.delete(0, rows);
        if rows > 0 && matches!(number % 8, 1 | 2 | 3 | 5 | 6) {
            model.append(rows);
        }
        changed += rows;
        if number.is_multiple_of(commits_a_second) {
            model.check(1_000);
        }
    }
    (0..40).for_each(|_| model.check(30_000));
    (model, changed)
}

#[test]
fn changing_a_fifth_of_the_rows_leaves_the_loaded_file_at_any_rate() {
    for commits_a_second in [1, 2, 4, 8, 16] {
        let (mut rewritten, mut all_changed) = (0, 0);
        for seed in 0..8 {
            let (model, changed) = change_a_fifth(seed, commits_a_second);
            assert_eq!((model.files[0].rows, model.files[0].deleted_rows), (625_000, changed));
            assert!(model.most_files <= 14 && model.files.iter().all(|file| !file.in_tail), "{:?}", model.files);
            rewritten += model.rewritten;
            all_changed += changed;
        }
        assert!(rewritten <= 2 * all_changed, "{rewritten} rows for {all_changed}, at {commits_a_second} a second");
    }
}

#[test]
fn a_few_scattered_deletes_rewrite_nothing_of_a_large_table() {
    let mut model = Model::loaded(40, FULL);
    for _ in 0..100 {
        model.delete_scattered(10_000);
        model.check(600_000);
    }
    assert!(model.files.iter().all(|file| file.deleted_rows > 0));
    model.assert_at_most(0, 40);
}

#[test]
fn appends_are_rewritten_a_few_times_at_any_size_and_rate() {
    for (rows, pause_ms, times, files) in
        [(1, 1_000, 6, 8), (1_000, 1_000, 4, 14), (1_000, 400_000, 16, 6), (50_000, 1_000, 4, 30)]
    {
        let mut model = Model::default();
        for _ in 0..2_000 {
            model.append(rows);
            model.check(pause_ms);
        }
        model.assert_at_most(times * 2_000 * rows, files);
    }
}

#[test]
fn hot_keys_cost_what_they_change() {
    let mut model = Model::loaded(1, 5_000_000);
    model.delete(0, 5_000);
    model.append(5_000);
    for _ in 0..2_000 {
        model.delete(1, 500);
        model.append(500);
        model.check(1_000);
    }
    model.assert_at_most(3 * 2_000 * 500, 8);
    assert_eq!(model.files[0].rows, 5_000_000);
}

#[test]
fn scattered_upserts_without_end_have_a_bounded_cost() {
    for (rows, times) in [(1_000, 6), (20_000, 5)] {
        let mut model = Model::loaded(1, 1_000_000);
        for _ in 0..2_000 {
            model.delete_scattered(rows);
            model.append(rows);
            model.check(1_000);
        }
        model.assert_at_most(times * 2_000 * rows, 14);
    }
}

#[test]
fn a_sliding_window_drops_its_deleted_rows() {
    let mut model = Model::loaded(4, FULL);
    for _ in 0..2_000 {
        model.delete(0, 100_000);
        model.append(100_000);
        model.check(10_000);
    }
    assert_eq!(model.live_rows(), 4 * FULL);
    model.assert_at_most(3 * 2_000 * 200_000, 22);
}

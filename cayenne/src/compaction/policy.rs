//! Which files are worth rewriting together: a pure function of what is known about them.
//!
//! A pass costs the bytes that it reads. It gains the rows that it drops or, if it merges, all but its largest file, which
//! it only copies. By default it runs if a third of its cost is gain. Of several merges, that of the most files of like
//! size runs. So each row is rewritten about as often as its file can multiply until it is no longer small.
//!
//! Each merged file stays on disk for the grace period of former versions. So recent ones wait until there are enough of them
//! to start a merge by themselves.

#[cfg(test)]
mod histories;

use std::collections::HashSet;

use crate::options::compaction::CompactionOptions;

/// A merge gains at least one in so many of the bytes that it reads.
const LEAST_GAIN_ONE_IN: u64 = 3;
/// A pick reads about this many target sizes at most, so that a pass ends in reasonable time.
const MAX_TARGETS: u64 = 4;
/// A pick of up to this share of the target size is cheap: it runs for any gain. With more, a few single-row commits
/// would rewrite megabytes, and evict them from the caches.
const CHEAP_ONE_IN: u64 = 512;
/// Copies of a file of up to this size take too little disk for it to wait.
const TINY_BYTES: u64 = 32 << 10;
/// Nor does a file wait that has lost one in so many rows: it would soon be rewritten alone.
const HOT_ONE_IN: u64 = 8;
/// On a full disk, a file is rewritten once one in so many of its rows is deleted.
const RECLAIM_ONE_IN: u64 = 20;

/// What the policy needs to know about one visible file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileFacts {
    pub(crate) bytes: u64,
    pub(crate) rows: u64,
    /// Rows that a deletion vector hides.
    pub(crate) deleted_rows: u64,
    /// Key tombstones that may hide rows of this file.
    pub(crate) tombstones: u64,
    /// The generation in which it became visible.
    pub(crate) generation: u64,
    /// When it became visible, in milliseconds since 1970.
    pub(crate) since_ms: u64,
    /// Whether a compaction wrote it.
    pub(crate) settled: bool,
    /// Whether a sealed write that is not published refers to rows of it.
    pub(crate) busy: bool,
    /// Whether it is a small write in the metastore.
    pub(crate) in_tail: bool,
    /// Whether a rewrite would end it at the same size, however small that is.
    pub(crate) full: bool,
}

impl FileFacts {
    fn hides_rows(&self) -> bool {
        self.deleted_rows > 0 || self.tombstones > 0
    }
}

/// What the policy needs to know about the table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TableFacts {
    pub(crate) keyless: bool,
    /// Whether compaction puts rows in an order, so that a file gains by being rewritten alone.
    pub(crate) ordered: bool,
    /// How large rewritten files become. A file under a quarter of it is small.
    pub(crate) target_bytes: u64,
    pub(crate) now_ms: u64,
    /// How long superseded versions keep their files.
    pub(crate) grace_ms: u64,
}

/// Why files are rewritten.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum CompactionTrigger {
    /// Somebody asked for it.
    Asked,
    /// Too many key tombstones.
    Tombstones,
    /// Too many deleted rows in a file.
    DeletedRows,
    /// Too many small files.
    SmallFiles,
    /// Too many commits whose files were never rewritten.
    Commits,
    /// A file waited for too long.
    Age,
}

/// Files to rewrite as one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pick {
    /// Indexes into the files, ascending: the rewritten rows keep the order of their files.
    pub(crate) files: Vec<usize>,
    pub(crate) trigger: CompactionTrigger,
}

/// What to rewrite now, if anything is worth it.
pub(crate) fn pick(files: &[FileFacts], table: TableFacts, options: &CompactionOptions) -> Option<Pick> {
    let mut policy = Policy { files, table, options, spares_recent: false };
    policy.spares_recent =
        policy.free(|file| policy.small(file) && policy.is_recent(file)).len() < options.trigger_files;
    policy
        .by_tombstones()
        .or_else(|| policy.by_deleted_rows())
        .or_else(|| policy.by_small_files())
        .or_else(|| policy.by_commits())
        .or_else(|| policy.by_age())
}

/// Everything that may be rewritten at all.
pub(crate) fn pick_all(files: &[FileFacts], ordered: bool) -> Option<Pick> {
    let free: Vec<usize> = (0..files.len()).filter(|index| !files[*index].busy).collect();
    let gains = free.len() > 1 || ordered || free.iter().any(|index| files[*index].hides_rows());
    (gains && !free.is_empty()).then_some(Pick { files: free, trigger: CompactionTrigger::Asked })
}

/// On a full disk: files whose deleted rows free space, the emptiest first, as far as their other rows fit into `room`.
pub(crate) fn pick_to_reclaim(files: &[FileFacts], mut room: u64) -> Option<Pick> {
    let frees = |file: &FileFacts| !file.busy && file.deleted_rows.saturating_mul(RECLAIM_ONE_IN) >= file.rows.max(1);
    let kept = |index: &usize| kept_bytes(files[*index].bytes, files[*index].rows, files[*index].deleted_rows);
    let mut picked: Vec<usize> = (0..files.len()).filter(|index| frees(&files[*index])).collect();
    picked.sort_by_key(|index| kept(index).saturating_mul(100) / files[*index].bytes.max(1));
    picked.retain(|index| {
        let left = room.checked_sub(kept(index));
        room = left.unwrap_or(room);
        left.is_some()
    });
    picked.sort_unstable();
    (!picked.is_empty()).then_some(Pick { files: picked, trigger: CompactionTrigger::DeletedRows })
}

/// About how large a file is without its deleted rows.
pub(crate) fn kept_bytes(bytes: u64, rows: u64, deleted_rows: u64) -> u64 {
    (u128::from(bytes) * u128::from(rows.saturating_sub(deleted_rows)) / u128::from(rows.max(1))) as u64
}

struct Policy<'a> {
    files: &'a [FileFacts],
    table: TableFacts,
    options: &'a CompactionOptions,
    /// Recent files do not count as small.
    spares_recent: bool,
}

impl Policy<'_> {
    fn free(&self, wanted: impl Fn(&FileFacts) -> bool) -> Vec<usize> {
        (0..self.files.len()).filter(|index| !self.files[*index].busy && wanted(&self.files[*index])).collect()
    }

    fn bytes(&self, index: usize) -> u64 {
        self.files[index].bytes.max(1)
    }

    fn small(&self, file: &FileFacts) -> bool {
        let waits = self.spares_recent && self.is_recent(file);
        !file.full && !waits && file.bytes < (self.table.target_bytes / 4).max(1)
    }

    /// A pass wrote it, and former versions may still keep the files that it replaced.
    fn is_recent(&self, file: &FileFacts) -> bool {
        let is_young = self.table.now_ms < file.since_ms.saturating_add(self.table.grace_ms);
        let is_hot = file.deleted_rows.saturating_mul(HOT_ONE_IN) >= file.rows;
        file.settled && is_young && !is_hot && file.bytes > TINY_BYTES
    }

    fn cheap_bytes(&self) -> u64 {
        self.table.target_bytes / CHEAP_ONE_IN
    }

    /// A file that no compaction has seen and that may be better for one.
    fn unsettled(&self, file: &FileFacts) -> bool {
        !file.settled && (self.small(file) || self.table.ordered)
    }

    fn by_tombstones(&self) -> Option<Pick> {
        let mut hit = self.free(|file| file.tombstones > 0);
        let most = hit.iter().map(|index| self.files[*index].tombstones).max()?;
        if most < self.options.trigger_tombstones {
            return None;
        }
        hit.sort_by_key(|index| std::cmp::Reverse(self.files[*index].tombstones));
        Some(self.done(self.within_bounds(hit), CompactionTrigger::Tombstones))
    }

    fn by_deleted_rows(&self) -> Option<Pick> {
        let share = |file: &FileFacts| file.deleted_rows as f64 / file.rows.max(1) as f64;
        let mut hit = self.free(|file| file.deleted_rows > 0 && share(file) >= self.options.trigger_deleted_share);
        if hit.is_empty() {
            return None;
        }
        hit.sort_by(|a, b| share(&self.files[*b]).total_cmp(&share(&self.files[*a])));
        Some(self.done(self.within_bounds(hit), CompactionTrigger::DeletedRows))
    }

    fn by_small_files(&self) -> Option<Pick> {
        if self.free(|file| self.small(file)).len() < self.options.trigger_files {
            return None;
        }
        Some(self.done(self.best_merge(|_| true)?, CompactionTrigger::SmallFiles))
    }

    fn by_commits(&self) -> Option<Pick> {
        let unsettled = self.free(|file| self.unsettled(file));
        let commits: HashSet<u64> = unsettled.iter().map(|index| self.files[*index].generation).collect();
        if commits.len() < self.options.trigger_commits {
            return None;
        }
        self.settle(|file| self.unsettled(file), CompactionTrigger::Commits)
    }

    fn by_age(&self) -> Option<Pick> {
        let age_ms = u64::try_from(self.options.trigger_age?.as_millis()).unwrap_or(u64::MAX);
        let is_old = |file: &FileFacts| self.table.now_ms >= file.since_ms.saturating_add(age_ms);
        self.settle(|file| self.unsettled(file) && is_old(file), CompactionTrigger::Age)
    }

    /// Merges a file that is due with small ones. Else it is rewritten to order its rows, or to drop any if that is cheap.
    fn settle(&self, is_due: impl Fn(&FileFacts) -> bool, trigger: CompactionTrigger) -> Option<Pick> {
        if let Some(files) = self.best_merge(&is_due) {
            return Some(self.done(files, trigger));
        }
        let gains_alone = |file: &FileFacts| {
            self.unsettled(file) && (self.table.ordered || (file.hides_rows() && file.bytes <= self.cheap_bytes()))
        };
        let mut files = self.free(gains_alone);
        if !files.iter().any(|index| is_due(&self.files[*index])) {
            return None;
        }
        self.sort_by_size(&mut files);
        Some(self.done(self.within_bounds(files), trigger))
    }

    fn sort_by_size(&self, files: &mut [usize]) {
        files.sort_by_key(|index| (self.files[*index].bytes, *index));
    }

    /// Of the merges of the smallest files that pay and have a file that is due, the one whose largest file grows most.
    fn best_merge(&self, is_due: impl Fn(&FileFacts) -> bool) -> Option<Vec<usize>> {
        let mut small = self.free(|file| self.small(file));
        self.sort_by_size(&mut small);
        let (mut cost, mut has_due, mut best) = (0u64, false, None::<(usize, f64)>);
        for (before, index) in small.iter().enumerate().take(self.options.max_files_per_pick) {
            let gain = cost;
            cost = cost.saturating_add(self.bytes(*index));
            has_due |= is_due(&self.files[*index]);
            let pays = gain.saturating_mul(LEAST_GAIN_ONE_IN) >= cost || cost <= self.cheap_bytes();
            // The root prefers files of like size: adding a few tiny ones does not make a large merge due earlier.
            let worth = gain as f64 / self.bytes(*index) as f64 / ((before + 1) as f64).sqrt();
            if before > 0 && has_due && pays && best.is_none_or(|(_, most)| worth >= most) {
                best = Some((before + 1, worth));
            }
            if cost >= self.table.target_bytes {
                break;
            }
        }
        small.truncate(best?.0);
        Some(small)
    }

    /// The first files that a pass can take, at least one.
    fn within_bounds(&self, mut files: Vec<usize>) -> Vec<usize> {
        files.truncate(self.options.max_files_per_pick);
        let limit = self.table.target_bytes.saturating_mul(MAX_TARGETS);
        let mut sum = 0u64;
        let fitting = files
            .iter()
            .take_while(|index| {
                sum = sum.saturating_add(self.bytes(**index));
                sum <= limit
            })
            .count();
        files.truncate(fitting.max(1));
        files
    }

    fn done(&self, mut files: Vec<usize>, trigger: CompactionTrigger) -> Pick {
        if self.table.keyless {
            self.extend(&mut files);
        }
        files.sort_unstable();
        Pick { files, trigger }
    }

    /// Files this small cost so little that their number counts more than their sizes.
    fn extend(&self, files: &mut Vec<usize>) {
        let empties_tail = files.iter().any(|index| self.files[*index].in_tail);
        let limit = if empties_tail { self.cheap_bytes() } else { self.table.target_bytes / 16 };
        let mut sum: u64 = files.iter().map(|index| self.bytes(*index)).sum();
        let mut others = self.free(|file| self.small(file));
        others.retain(|index| !files.contains(index));
        self.sort_by_size(&mut others);
        for index in others {
            sum = sum.saturating_add(self.bytes(index));
            if sum > limit || files.len() >= self.options.max_files_per_pick {
                return;
            }
            files.push(index);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::*;

    const TARGET: u64 = 256 << 20;

    fn file(bytes: u64) -> FileFacts {
        FileFacts {
            bytes,
            rows: 1_000,
            deleted_rows: 0,
            tombstones: 0,
            generation: 1,
            since_ms: 0,
            settled: false,
            busy: false,
            in_tail: false,
            full: false,
        }
    }

    fn table(keyless: bool) -> TableFacts {
        TableFacts { keyless, ordered: false, target_bytes: TARGET, now_ms: 1_000, grace_ms: 0 }
    }

    fn quiet() -> CompactionOptions {
        CompactionOptions { trigger_commits: usize::MAX, trigger_age: None, ..CompactionOptions::default() }
    }

    #[test]
    fn small_files_are_merged_at_the_trigger_and_large_ones_are_left() {
        let mut files = vec![file(TARGET); 3];
        files.extend(vec![file(1 << 20); 7]);
        assert_eq!(pick(&files, table(true), &quiet()), None);
        files.push(file(1 << 20));
        let found = pick(&files, table(true), &quiet()).unwrap();
        assert_eq!(found, Pick { files: (3..11).collect(), trigger: CompactionTrigger::SmallFiles });
        // One of 60 MiB is small, too, but too large for the company; a quarter of the target is not small.
        files.extend([file(60 << 20), file(64 << 20)]);
        assert_eq!(pick(&files, table(true), &quiet()).unwrap().files, (3..11).collect::<Vec<_>>());
    }

    #[test]
    fn keyless_tables_take_in_more_up_to_a_sixteenth() {
        let mut files = vec![file(1 << 10); 8];
        files.extend([file(1 << 20), file(14 << 20), file(14 << 20)]);
        assert_eq!(pick(&files, table(false), &quiet()).unwrap().files, (0..8).collect::<Vec<_>>());
        assert_eq!(pick(&files, table(true), &quiet()).unwrap().files, (0..10).collect::<Vec<_>>());
    }

    #[test]
    fn small_updates_do_not_rewrite_the_loaded_file() {
        let options = CompactionOptions { trigger_age: None, ..CompactionOptions::default() };
        let loaded = FileFacts { deleted_rows: 10, ..file(8 << 20) };
        let mut files = vec![loaded.clone()];
        for generation in 2..100 {
            files.push(FileFacts { generation, in_tail: true, ..file(4 << 10) });
            while let Some(pick) = pick(&files, table(true), &options) {
                rewrite(&mut files, &pick);
            }
            assert!(files[0] == loaded && files.len() < options.trigger_files, "{files:?}");
        }
    }

    #[test]
    fn a_file_with_many_deleted_rows_is_rewritten_alone() {
        let mut files = vec![file(TARGET), file(TARGET)];
        files[1].deleted_rows = 333;
        assert_eq!(pick(&files, table(true), &quiet()), None);
        files[1].deleted_rows = 334;
        let found = pick(&files, table(true), &quiet()).unwrap();
        assert_eq!(found, Pick { files: vec![1], trigger: CompactionTrigger::DeletedRows });
        files[1].busy = true;
        assert_eq!(pick(&files, table(true), &quiet()), None);
    }

    #[test]
    fn tombstones_commits_and_age_have_their_triggers() {
        let mut files = vec![file(TARGET), file(TARGET)];
        files[0].tombstones = 49_999;
        assert_eq!(pick(&files, table(false), &quiet()), None);
        files[0].tombstones = 50_000;
        let found = pick(&files, table(false), &quiet()).unwrap();
        assert_eq!(found, Pick { files: vec![0], trigger: CompactionTrigger::Tombstones });

        let commits = CompactionOptions { trigger_commits: 4, ..quiet() };
        let mut files: Vec<FileFacts> =
            (0..4).map(|generation| FileFacts { generation, ..file(1 << 20) }).chain([file(TARGET)]).collect();
        let found = pick(&files, table(true), &commits).unwrap();
        assert_eq!(found, Pick { files: vec![0, 1, 2, 3], trigger: CompactionTrigger::Commits });
        files[3].generation = 2;
        assert_eq!(pick(&files, table(true), &commits), None, "three commits");

        let age = CompactionOptions { trigger_age: Some(Duration::from_millis(900)), ..quiet() };
        let mut files =
            vec![FileFacts { since_ms: 101, ..file(1 << 20) }, FileFacts { since_ms: 500, ..file(1 << 20) }];
        assert_eq!(pick(&files, table(true), &age), None);
        files[0].since_ms = 100;
        assert_eq!(pick(&files, table(true), &age).unwrap().trigger, CompactionTrigger::Age);
        // Alone it gains nothing, unless its rows are put in order.
        files.truncate(1);
        assert_eq!(pick(&files, table(true), &age), None);
        let ordered = TableFacts { ordered: true, ..table(true) };
        assert_eq!(pick(&files, ordered, &age).unwrap().files, vec![0]);
    }

    #[test]
    fn a_trigger_starts_only_a_pass_that_pays() {
        let eager = CompactionOptions {
            trigger_files: 2,
            trigger_commits: 2,
            trigger_age: Some(Duration::from_millis(1)),
            ..quiet()
        };
        let picked = |files: &[FileFacts]| pick(files, table(false), &eager).map(|pick| pick.files);
        assert_eq!(picked(&[file(8 << 20), file((4 << 20) - 1)]), None);
        assert_eq!(picked(&[file(8 << 20), file(4 << 20)]), Some(vec![0, 1]));
        assert_eq!(picked(&[file(8 << 20), file(2 << 20), file(2 << 20)]), Some(vec![1, 2]), "the better of two");
        assert_eq!(picked(&[file(500 << 10), file(1 << 10)]), Some(vec![0, 1]), "cheap");
        assert_eq!(picked(&[FileFacts { deleted_rows: 1, ..file(512 << 10) }]), Some(vec![0]), "cheap");
        assert_eq!(picked(&[FileFacts { deleted_rows: 333, ..file(513 << 10) }]), None);
    }

    #[test]
    fn an_old_file_that_stays_does_not_hurry_the_others() {
        let new = FileFacts { since_ms: 900, ..file(1 << 20) };
        let age = CompactionOptions { trigger_age: Some(Duration::from_millis(500)), ..quiet() };
        assert_eq!(pick(&[file(32 << 20), new.clone(), new], table(false), &age), None);
    }

    #[test]
    fn recently_merged_files_wait_for_their_like_or_for_the_end_of_the_grace_period() {
        let picked = |files: &[FileFacts], grace_ms: u64| {
            pick(files, TableFacts { grace_ms, ..table(false) }, &quiet()).map(|pick| pick.files.len())
        };
        let files = |merged: usize, bytes: u64, new: usize| {
            [vec![FileFacts { settled: true, ..file(bytes) }; merged], vec![file(bytes); new]].concat()
        };
        assert_eq!(picked(&files(7, 1 << 20, 7), 1_001), None);
        assert_eq!(picked(&files(7, 1 << 20, 7), 1_000), Some(14));
        assert_eq!(picked(&files(7, 1 << 20, 8), 1_001), Some(8));
        assert_eq!(picked(&files(8, 1 << 20, 1), 1_001), Some(9));
        assert_eq!(picked(&files(7, TINY_BYTES, 1), 1_001), Some(8));
        let mut one_is_hot = files(1, 1 << 20, 7);
        one_is_hot[0].deleted_rows = 125;
        assert_eq!(picked(&one_is_hot, 1_001), Some(8));
    }

    fn any_file() -> impl Strategy<Value = FileFacts> {
        let bytes = (0u32..30).prop_flat_map(|bits| 0..(2u64 << bits));
        (
            bytes,
            1..1_000u64,
            0..1_000u64,
            prop_oneof![9 => Just(0u64), 1 => 0..100_000u64],
            0..20u64,
            any::<bool>(),
            0..10u8,
        )
            .prop_map(|(bytes, rows, deleted, tombstones, generation, settled, busy)| FileFacts {
                bytes,
                rows,
                deleted_rows: deleted.saturating_sub(700).min(rows),
                tombstones,
                generation,
                since_ms: generation * 50,
                settled,
                busy: busy == 0,
                in_tail: !settled && bytes < 1 << 14,
                full: false,
            })
    }

    proptest! {
        #[test]
        fn a_pick_is_within_its_bounds(
            files in prop::collection::vec(any_file(), 0..60),
            keyless: bool,
            ordered: bool,
            max_files in 2..10usize,
        ) {
            let options = CompactionOptions {
                max_files_per_pick: max_files,
                trigger_age: Some(Duration::from_millis(300)),
                ..CompactionOptions::default()
            };
            let facts = TableFacts { keyless, ordered, target_bytes: TARGET, now_ms: 1_000, grace_ms: 500 };
            if let Some(pick) = pick(&files, facts, &options) {
                prop_assert!(!pick.files.is_empty() && pick.files.len() <= max_files);
                prop_assert!(pick.files.windows(2).all(|pair| pair[0] < pair[1]), "ascending, none twice");
                prop_assert!(pick.files.iter().all(|index| !files[*index].busy));
                let gains = pick.files.len() > 1 || ordered || files[pick.files[0]].hides_rows();
                prop_assert!(gains, "rewriting {:?} changes nothing", pick);
            }
        }

        /// Rewriting by the policy comes to an end, and then nothing is left that a trigger would start on.
        #[test]
        fn compaction_comes_to_rest(
            files in prop::collection::vec(any_file(), 0..60),
            keyless: bool,
            ordered: bool,
        ) {
            let mut files: Vec<FileFacts> = files.into_iter().map(|file| FileFacts { busy: false, ..file }).collect();
            let options = CompactionOptions {
                trigger_age: Some(Duration::from_millis(300)),
                ..CompactionOptions::default()
            };
            let facts = TableFacts { keyless, ordered, target_bytes: TARGET, now_ms: 1_000_000, grace_ms: 600_000 };
            for pass in 0.. {
                prop_assert!(pass < 200, "no end");
                let Some(pick) = pick(&files, facts, &options) else { break };
                rewrite(&mut files, &pick);
            }
            prop_assert!(files.iter().filter(|file| file.bytes < TARGET / 4).count() < options.trigger_files);
            prop_assert!(files.iter().all(|file| 3 * file.deleted_rows < file.rows || file.deleted_rows == 0));
        }
    }

    fn rewrite(files: &mut Vec<FileFacts>, pick: &Pick) -> u64 {
        let mut merged = FileFacts { settled: true, rows: 0, ..file(0) };
        let mut read = 0;
        for index in pick.files.iter().rev() {
            let old = files.remove(*index);
            read += old.bytes;
            merged.bytes += old.bytes * (old.rows - old.deleted_rows) / old.rows.max(1);
            merged.rows += old.rows - old.deleted_rows;
        }
        while merged.bytes > TARGET {
            files.push(FileFacts { bytes: TARGET, rows: 1, ..merged.clone() });
            merged.bytes -= TARGET;
        }
        if merged.rows > 0 {
            files.push(merged);
        }
        read
    }

    #[test]
    fn a_stream_of_small_commits_is_rewritten_a_few_times_only() {
        let options = CompactionOptions { trigger_age: None, ..CompactionOptions::default() };
        let mut files = Vec::new();
        let (mut written, mut rewritten) = (0u64, 0u64);
        let mut most = 0;
        for generation in 0..20_000u64 {
            let bytes = 40_000 + generation * 7_919 % 30_000;
            written += bytes;
            files.push(FileFacts { generation, ..file(bytes) });
            for _ in 0..options.max_levels {
                let Some(pick) = pick(&files, table(false), &options) else { break };
                rewritten += rewrite(&mut files, &pick);
            }
            most = most.max(files.len());
        }
        assert!(rewritten < written * 10, "{:.1} times", rewritten as f64 / written as f64);
        assert!(most < 40, "{most} files");
    }
}

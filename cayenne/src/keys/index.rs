//! Where the rows of stored keys are, within a budget of memory.
//!
//! As long as it fits, the index is exact: each key with the position of its row. When it does not, it becomes one
//! Bloom filter per file, and a key that may be in a file is looked for there. Filters are made smaller as the table
//! grows, so the budget holds, and what is said stays true.
//!
//! Rows that are gone are not taken out: a position counts only while its file is visible and the row is not
//! deleted, which the caller knows. A key that is visible is always found.

use std::collections::HashMap;

use uuid::Uuid;

use super::bloom::BloomFilter;
use super::encoder::{Key, KeyEncoding};
use super::history::History;
use super::map::KeyMap;
use super::memory::KeyMemory;
use super::position::Position;
use super::times::Times;
use super::write_keys::{StoredRow, WriteKeys};

/// What an integer key takes in an exact index that is full: itself, its position and its slot.
const LEAST_BYTES_PER_KEY: u64 = 21;
/// From so many keys on, an exact index grows by what it expects, and at least by an eighth. Doubling would leave up to
/// half of its memory unused, and turn an index that fits into filters.
const MANY_KEYS: usize = 1 << 16;

/// The keys of the newest version of a partition and, while it is exact, of recent ones.
#[derive(Debug)]
pub(crate) struct KeyIndex {
    account: KeyMemory,
    timed: bool,
    files: Vec<IndexedFile>,
    numbers: HashMap<Uuid, u32>,
    content: Content,
    history: History,
    /// Once it is filtered: about the most that a key would take in an exact index.
    bytes_per_key: u64,
    /// Whether a filter was made smaller.
    is_folded: bool,
}

#[derive(Debug)]
struct IndexedFile {
    id: Uuid,
    rows: u64,
}

#[derive(Debug)]
enum Content {
    Exact {
        map: KeyMap,
        rows: Vec<Position>,
        times: Times,
    },
    /// One filter per file.
    Filtered(Vec<BloomFilter>),
}

/// What the index knows of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Found {
    /// No visible row has it.
    Absent,
    /// If a visible row has it, then this one.
    At(StoredRow),
    /// Ask the files for which [`KeyIndex::may_be_in`] holds.
    Unknown,
}

impl KeyIndex {
    /// An empty index that holds about as many bytes as it may.
    pub(crate) fn new(encoding: KeyEncoding, timed: bool, account: KeyMemory) -> Self {
        let content = Content::Exact { map: KeyMap::new(encoding), rows: Vec::new(), times: Times::default() };
        Self {
            account,
            timed,
            files: Vec::new(),
            numbers: HashMap::new(),
            content,
            history: History::default(),
            bytes_per_key: 0,
            is_folded: false,
        }
    }

    /// The number of a file in positions. A file must be here before its keys.
    pub(crate) fn add_file(&mut self, id: Uuid, rows: u64) -> u32 {
        if let Some(number) = self.numbers.get(&id) {
            return *number;
        }
        let number = self.files.len() as u32;
        self.files.push(IndexedFile { id, rows });
        self.numbers.insert(id, number);
        if let Content::Filtered(filters) = &mut self.content {
            filters.push(BloomFilter::with_capacity(rows));
            self.fit();
        }
        number
    }

    /// Another file takes a file's place, with the same keys at the same positions. False if the former is not known.
    pub(crate) fn rename(&mut self, former: Uuid, file: Uuid) -> bool {
        let Some(number) = self.numbers.remove(&former) else { return false };
        self.files[number as usize].id = file;
        self.numbers.insert(file, number);
        // Earlier generations have the former file.
        self.history = History::default();
        true
    }

    pub(crate) fn number_of(&self, id: Uuid) -> Option<u32> {
        self.numbers.get(&id).copied()
    }

    /// The file with this number.
    pub(crate) fn file(&self, number: u32) -> Uuid {
        self.files[number as usize].id
    }

    /// The newest row of a key is here.
    pub(crate) fn insert(&mut self, key: Key<'_>, at: Position, time: Option<i64>) {
        match &mut self.content {
            Content::Exact { map, rows, times } => {
                if map.keys().is_full() && map.len() >= MANY_KEYS && map.get(key).is_none() {
                    let left_in_file = self.files[at.file as usize].rows.saturating_sub(u64::from(at.row));
                    let more = (left_in_file as usize).clamp(map.len() / 8, map.len());
                    map.reserve_exact(more);
                    rows.reserve_exact(more);
                    if self.timed {
                        times.reserve_exact(more);
                    }
                }
                let (number, new) = map.insert(key);
                if new {
                    rows.push(at);
                    if self.timed {
                        times.push(time);
                    }
                    if !self.account.hold(self.memory()) {
                        self.become_filtered();
                    }
                } else {
                    self.history.moved(number, rows[number], map.len());
                    rows[number] = at;
                    if self.timed {
                        times.set(number, time);
                    }
                }
            }
            Content::Filtered(filters) => filters[at.file as usize].add(key),
        }
    }

    /// Inserts the keys of a write that `at` gives a position, by their numbers.
    pub(crate) fn insert_all(&mut self, keys: &WriteKeys, at: impl Fn(usize) -> Option<Position>) {
        // After a load, copying the write's hash table is much faster than building another.
        if matches!(&self.content, Content::Exact { map, .. } if map.len() == 0)
            && let Some(mut rows) = (0..keys.len()).map(&at).collect::<Option<Vec<Position>>>()
        {
            rows.shrink_to(MANY_KEYS);
            let mut times = Times::default();
            if self.timed {
                (0..keys.len()).for_each(|number| times.push(keys.time(number)));
            }
            if self.account.hold(keys.map().memory() + rows.capacity() * size_of::<Position>() + times.memory()) {
                self.content = Content::Exact { map: keys.map().clone(), rows, times };
                return self.account.note(self.memory());
            }
        }
        for number in 0..keys.len() {
            if let Some(position) = at(number) {
                self.insert(keys.keys().get(number), position, keys.time(number));
            }
        }
    }

    pub(crate) fn find(&self, key: Key<'_>) -> Found {
        match &self.content {
            Content::Exact { map, rows, times } => match map.get(key) {
                None => Found::Absent,
                Some(number) => Found::At(StoredRow {
                    position: rows[number],
                    time: if self.timed { times.get(number) } else { None },
                }),
            },
            Content::Filtered(filters) => {
                let hash = key.hash();
                if filters.iter().any(|filter| filter.may_contain(hash)) { Found::Unknown } else { Found::Absent }
            }
        }
    }

    /// All visible rows of this generation are in it now.
    pub(crate) fn mark_complete(&mut self, generation: u64) {
        if self.is_exact() {
            self.history.mark(generation);
        }
    }

    /// Whether [`position_in`](Self::position_in) finds every visible row of a generation.
    pub(crate) fn knows(&self, generation: u64) -> bool {
        self.history.knows(generation)
    }

    /// A row that has the key, visible or not: the one of that generation if it is known, otherwise the newest.
    pub(crate) fn position_in(&self, generation: u64, key: Key<'_>) -> Option<Position> {
        let Content::Exact { map, rows, .. } = &self.content else { return None };
        let number = map.get(key)?;
        Some(self.history.position(generation, number).unwrap_or(rows[number]))
    }

    /// Whether a file may hold a key.
    pub(crate) fn may_be_in(&self, file: u32, key: Key<'_>) -> bool {
        match &self.content {
            Content::Exact { .. } => self.find(key).is_at(file),
            Content::Filtered(filters) => filters[file as usize].may_contain(key.hash()),
        }
    }

    pub(crate) fn is_exact(&self) -> bool {
        matches!(self.content, Content::Exact { .. })
    }

    /// Whether more than half of it is about rows that are gone.
    pub(crate) fn is_stale(&self, visible_files: usize, visible_rows: u64) -> bool {
        const SLACK: u64 = 4096;
        /// An exact index keeps only the ID of a file that is gone, and a rebuild reads every key while commits wait.
        const KEYS_PER_GONE_FILE: u64 = 32;
        let keys = match &self.content {
            Content::Exact { map, .. } => map.len() as u64,
            Content::Filtered(_) => 0,
        };
        let most_files = visible_files as u64 * 2 + 64 + keys / KEYS_PER_GONE_FILE;
        keys > visible_rows * 2 + SLACK || self.files.len() as u64 > most_files
    }

    /// Bytes in memory.
    pub(crate) fn memory(&self) -> usize {
        match &self.content {
            Content::Exact { map, rows, times } => {
                map.memory() + rows.capacity() * size_of::<Position>() + times.memory()
            }
            Content::Filtered(filters) => filters.iter().map(BloomFilter::memory).sum(),
        }
    }

    /// About the bytes of an exact index of so many keys. While it is filtered, this errs on the high side.
    pub(crate) fn exact_bytes(&self, keys: u64) -> u64 {
        if self.is_exact() { (self.memory() as u64).max(keys * LEAST_BYTES_PER_KEY) } else { keys * self.bytes_per_key }
    }

    pub(crate) fn is_folded(&self) -> bool {
        self.is_folded
    }

    /// Keeps to another budget, without reading any key again.
    pub(crate) fn resize(&mut self, budget: usize, may_be_exact: bool) {
        self.account.set_budget(budget);
        if !self.is_exact() {
            self.fit();
        } else if !may_be_exact {
            self.become_filtered();
        }
    }

    fn become_filtered(&mut self) {
        let mut filters: Vec<BloomFilter> =
            self.files.iter().map(|file| BloomFilter::with_capacity(file.rows)).collect();
        let memory = self.memory();
        if let Content::Exact { map, rows, .. } = &self.content {
            let mut key_bytes = 0_usize;
            for (key, at) in map.keys().iter().zip(rows) {
                key_bytes += if let Key::Bytes(bytes) = key { bytes.len() } else { 0 };
                filters[at.file as usize].add(key);
            }
            self.bytes_per_key = if map.len() >= MANY_KEYS {
                // A rebuild that needs more ends here again, and raises it.
                memory.div_ceil(map.len()) as u64 + 1
            } else {
                // Each vector may have just doubled.
                let more = key_bytes.div_ceil(map.len().max(1)) + if self.timed { 9 } else { 0 };
                2 * (LEAST_BYTES_PER_KEY + more as u64) + 1
            };
        }
        self.content = Content::Filtered(filters);
        self.history = History::default();
        self.fit();
    }

    /// Makes filters fit into what may be held, and accounts for them.
    fn fit(&mut self) {
        if !self.account.hold(self.memory()) {
            self.shrink(self.account.limit());
        }
        self.account.note(self.memory());
    }

    /// Folds the largest filters until all fit.
    fn shrink(&mut self, budget: usize) {
        let Content::Filtered(filters) = &mut self.content else { return };
        let mut memory: usize = filters.iter().map(BloomFilter::memory).sum();
        while memory > budget {
            let largest = filters.iter().map(BloomFilter::memory).max().unwrap_or(0);
            let mut folded = false;
            for filter in filters.iter_mut().filter(|filter| filter.memory() == largest) {
                if memory > budget && filter.fold() {
                    memory -= largest - filter.memory();
                    folded = true;
                }
            }
            if !folded {
                return;
            }
            self.is_folded = true;
        }
    }
}

impl Found {
    fn is_at(self, file: u32) -> bool {
        matches!(self, Found::At(row) if row.position.file == file)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::keys::write_keys::KeyRule;

    proptest! {
        /// Whatever the budget: a key that is there is never said to be absent.
        #[test]
        fn visible_keys_are_always_found(
            files in prop::collection::vec(prop::collection::vec(0i64..3000, 1..1500), 1..6),
            budget in prop::sample::select(vec![0usize, 200, 4_000, 40_000, 1 << 30]),
        ) {
            let mut index = KeyIndex::new(KeyEncoding::Int64, true, KeyMemory::new(budget, None));
            let mut model: HashMap<i64, StoredRow> = HashMap::new();
            for keys in &files {
                let id = Uuid::new_v4();
                let file = index.add_file(id, keys.len() as u64);
                prop_assert_eq!(index.add_file(id, 0), file);
                prop_assert_eq!(index.file(file), id);
                for (row, key) in keys.iter().enumerate() {
                    let stored = StoredRow { position: Position { file, row: row as u32 }, time: Some(*key) };
                    index.insert(Key::Int64(*key), stored.position, stored.time);
                    model.insert(*key, stored);
                }
            }
            for (key, stored) in &model {
                let key = Key::Int64(*key);
                prop_assert!(index.may_be_in(stored.position.file, key));
                match index.find(key) {
                    Found::At(at) => prop_assert_eq!(at, *stored),
                    Found::Unknown => prop_assert!(!index.is_exact()),
                    Found::Absent => prop_assert!(false, "it is there"),
                }
            }
            if index.is_exact() {
                prop_assert_eq!(index.find(Key::Int64(-1)), Found::Absent);
            } else {
                prop_assert!(index.memory() <= budget.max(8 * files.len()), "{} > {}", index.memory(), budget);
            }
        }
    }

    #[test]
    fn a_first_write_is_indexed_with_or_without_hidden_rows_and_room() {
        let mut keys = WriteKeys::new(KeyEncoding::Int64, KeyRule::LastArrival, true, KeyMemory::unaccounted());
        let at = |row: u32| Position { file: 0, row };
        for row in 0..1000 {
            keys.arrive(Key::Int64(row.into()), at(row), Some(row.into()));
        }
        let stored = |row: u32| Found::At(StoredRow { position: at(row), time: Some(row.into()) });
        for (budget, hidden, expected) in [
            (1 << 20, None, [stored(5), stored(999)]),
            (1 << 20, Some(5), [Found::Absent, stored(999)]),
            (4000, None, [Found::Unknown; 2]),
        ] {
            let mut index = KeyIndex::new(KeyEncoding::Int64, true, KeyMemory::new(budget, None));
            index.add_file(Uuid::new_v4(), 1000);
            index.insert_all(&keys, |number| keys.row(number).filter(|_| hidden != Some(number)));
            assert_eq!([5, 999].map(|key| index.find(Key::Int64(key))), expected);
            assert!(index.memory() <= budget);
        }
    }

    #[test]
    fn a_large_index_is_exact_in_little_more_than_its_keys_take() {
        let mut index = KeyIndex::new(KeyEncoding::Int64, false, KeyMemory::new(80_000 * 25, None));
        for keys in [0..80_000_u32, 80_000..80_010] {
            let file = index.add_file(Uuid::new_v4(), keys.len() as u64);
            for (key, row) in keys.zip(0..) {
                index.insert(Key::Int64(key.into()), Position { file, row }, None);
            }
        }
        let last = StoredRow { position: Position { file: 1, row: 9 }, time: None };
        assert_eq!(index.find(Key::Int64(80_009)), Found::At(last));
        let memory = index.memory() as u64;
        index.resize(80_000 * 25, false);
        assert!(!index.is_exact() && (memory..memory + memory / 10).contains(&index.exact_bytes(80_010)));
    }

    #[test]
    fn filters_keep_most_foreign_keys_away() {
        let mut index = KeyIndex::new(KeyEncoding::Int64, false, KeyMemory::new(300_000, None));
        let file = index.add_file(Uuid::new_v4(), 100_000);
        for value in 0..100_000 {
            index.insert(Key::Int64(value), Position { file, row: value as u32 }, None);
        }
        assert!(!index.is_exact());
        let wrong = (100_000..200_000).filter(|value| index.find(Key::Int64(*value)) != Found::Absent).count();
        assert!(wrong < 3_000, "{wrong} of 100,000");
    }

    #[test]
    fn a_filtered_index_knows_a_budget_in_which_it_would_be_exact() {
        let texts: Vec<String> = (0..4097).map(|number| format!("a key of some length {number:04}")).collect();
        let filled = |budget| {
            let mut index = KeyIndex::new(KeyEncoding::Rows, true, KeyMemory::new(budget, None));
            let file = index.add_file(Uuid::new_v4(), 4097);
            for (text, row) in texts.iter().zip(0..) {
                index.insert(Key::Bytes(text.as_bytes()), Position { file, row }, Some(0));
            }
            index
        };
        let small = filled(1000);
        assert!(!small.is_exact() && small.is_folded());
        let mut index = filled(small.exact_bytes(4097) as usize);
        assert!(index.is_exact());
        index.resize(1 << 20, false);
        assert!(
            !index.is_folded() && texts.iter().all(|text| index.find(Key::Bytes(text.as_bytes())) == Found::Unknown)
        );
    }

    #[test]
    fn an_index_of_rows_that_are_gone_is_stale() {
        let mut index = KeyIndex::new(KeyEncoding::Int64, false, KeyMemory::new(1 << 30, None));
        let file = index.add_file(Uuid::new_v4(), 10_000);
        for value in 0..10_000 {
            index.insert(Key::Int64(value), Position { file, row: value as u32 }, None);
        }
        assert!(!index.is_stale(1, 10_000));
        assert!(index.is_stale(1, 100));
        for stale in [false, true] {
            for _ in 0..300 {
                index.add_file(Uuid::new_v4(), 1);
            }
            assert_eq!(index.is_stale(1, 10_000), stale);
        }
    }
}

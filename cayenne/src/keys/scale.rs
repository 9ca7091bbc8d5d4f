//! The key index of a partition of 10 TB on 100 executors. `docs/performance/large-clusters.md` has the printed figures.

use uuid::Uuid;

use super::encoder::{Key, KeyEncoding};
use super::index::{Found, KeyIndex};
use super::memory::KeyMemory;
use super::position::Position;

/// Those of the fullest executor, as the control plane's test of that cluster finds them.
const KEYS_OF_EXECUTOR: u64 = 8_100_000_000;
/// A partition of `orders` has so many files of 8.4 million rows.
const FILES: u32 = 7;
/// Keys and memory are both a 1,024th of the real ones, which leaves the bits for each key as they are.
const ROWS_OF_FILE: u32 = 8174;
const KEYS: u64 = (FILES * ROWS_OF_FILE) as u64;
const ABSENT_KEYS: i64 = 10_000;

#[test]
fn the_index_of_billions_of_keys_keeps_to_its_budget() {
    // An executor gives keys an eighth of its memory.
    for (memory_gib, is_exact, percent) in
        [(16_u64, false, 90..=100), (64, false, 5..=50), (256, false, 0..=3), (2048, true, 0..=0)]
    {
        let budget = ((memory_gib << 30) / 8 * KEYS / KEYS_OF_EXECUTOR) as usize;
        let mut index = KeyIndex::new(KeyEncoding::Int64, false, KeyMemory::new(budget, None));
        for number in 0..FILES {
            let file = index.add_file(Uuid::new_v4(), u64::from(ROWS_OF_FILE));
            for row in 0..ROWS_OF_FILE {
                index.insert(Key::Int64(i64::from(number * ROWS_OF_FILE + row)), Position { file, row }, None);
            }
        }
        let searched = (-ABSENT_KEYS..0).filter(|key| index.find(Key::Int64(*key)) != Found::Absent).count();
        let searched = searched * 100 / ABSENT_KEYS as usize;
        let bytes = index.memory() as u64 * KEYS_OF_EXECUTOR / KEYS;
        println!("--memory {memory_gib}GiB: {} MiB of indexes; {searched} % of new keys search a file", bytes >> 20);
        assert!(index.memory() <= budget && percent.contains(&searched));
        assert_eq!(index.is_exact(), is_exact);
    }
}

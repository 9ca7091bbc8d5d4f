//! Faults in part of an executor's heap while it starts, so that its first queries do not wait for the kernel to clear pages.
use std::{hint::black_box, path::PathBuf, sync::mpsc, thread, time::Duration};

use ancho_core::machine::directory_bytes_up_to;

use super::limit::{SMALL_MEMORY, free_without_purge};

/// Queries on less data hardly grow the heap.
const MIN_STORED: u64 = 32 << 20;
/// More might never be used: the cache leaves most of a large table to the page cache.
const MAX_BYTES: u64 = 256 << 20;
/// The longest delay of the start. The rest is done in the background.
const MAX_WAIT: Duration = Duration::from_millis(500);
const PAGE_BYTES: usize = 4096;

/// Call it after [`fit`](super::fit).
pub(crate) fn prefault(memory: u64, data_dir: PathBuf) {
    let (running, ended) = mpsc::channel::<()>();
    let work = move || {
        let wanted = wanted_bytes(memory, |limit| directory_bytes_up_to(&data_dir, limit));
        let mut block = Vec::<u8>::with_capacity(wanted as usize);
        for byte in block.spare_capacity_mut().iter_mut().step_by(PAGE_BYTES) {
            byte.write(0);
        }
        free_without_purge(black_box(block));
        drop(running);
    };
    // Without the thread, queries fault the pages in.
    let _ = thread::Builder::new().name("ancho-prefault".into()).spawn(work);
    let _ = ended.recv_timeout(MAX_WAIT);
}

/// Enough to cache the stored data, and twice that for operators. `stored` measures the data up to a limit.
fn wanted_bytes(memory: u64, stored: impl FnOnce(u64) -> u64) -> u64 {
    if memory < SMALL_MEMORY {
        return 0;
    }
    let most = (memory / 3).min(MAX_BYTES);
    let stored = stored(most.div_ceil(3).max(MIN_STORED));
    if stored < MIN_STORED { 0 } else { (3 * stored).min(most) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_follows_the_data_and_the_limit() {
        let cases = [(8192, 10), (8192, 50), (8192, 9000), (600, 9000), (256, 9000)];
        let wanted = |(memory, stored): (u64, u64)| wanted_bytes(memory << 20, |limit| limit.min(stored << 20)) >> 20;
        assert_eq!(cases.map(wanted), [0, 150, 256, 200, 0]);
        assert_eq!(wanted_bytes(256 << 20, |_| panic!("a small executor does not measure its data")), 0);
    }
}

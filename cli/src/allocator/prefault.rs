//! Faults in part of an executor's heap while it starts, so that its first queries do not wait for the kernel to clear pages.
use std::{hint::black_box, path::PathBuf, sync::mpsc, thread, time::Duration};

use ancho_common::machine::directory_bytes;

use super::limit::{SMALL_MEMORY, free_without_purge};

/// Queries on less data hardly grow the heap.
const MIN_STORED: u64 = 32 << 20;
/// More would still be faulting when the first queries come.
const MAX_BYTES: u64 = 512 << 20;
/// The longest delay of the start. The rest is done in the background.
const MAX_WAIT: Duration = Duration::from_millis(500);
const PAGE_BYTES: usize = 4096;

/// Call it after [`fit`](super::fit).
pub(crate) fn prefault(memory: u64, data_dir: PathBuf) {
    let (running, ended) = mpsc::channel::<()>();
    let work = move || {
        let mut block = Vec::<u8>::with_capacity(wanted_bytes(memory, directory_bytes(&data_dir)) as usize);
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

/// Enough to cache the stored data, and twice that for operators.
fn wanted_bytes(memory: u64, stored: u64) -> u64 {
    if memory < SMALL_MEMORY || stored < MIN_STORED {
        return 0;
    }
    stored.saturating_mul(3).min(memory / 3).min(MAX_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_size_follows_the_data_and_the_limit() {
        let cases = [(8192, 10), (8192, 100), (8192, 9000), (900, 9000), (256, 9000)];
        assert_eq!(cases.map(|(memory, stored)| wanted_bytes(memory << 20, stored << 20) >> 20), [0, 300, 512, 300, 0]);
    }
}

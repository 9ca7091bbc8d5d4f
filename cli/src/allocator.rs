//! The binary's allocator and its settings (docs/decisions/0024-memory.md).
#![expect(unsafe_code, reason = "an allocator is unsafe to implement, and mimalloc has no safe way to set an option")]
use std::{
    alloc::{GlobalAlloc, Layout},
    ffi::{c_int, c_long},
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    thread,
    time::Duration,
};

use ancho_common::machine::resident_bytes;
use mimalloc::MiMalloc;

/// `mi_option_purge_delay` in mimalloc.h.
const PURGE_DELAY: c_int = 15;
const PURGE_DELAY_MS: c_long = 5000;
/// Below this `--memory`, freed pages would soon outweigh the used ones.
const SMALL_MEMORY: u64 = 1 << 30;
/// mimalloc puts blocks of these sizes into shared pages of up to 4 MiB, which stay resident until their last block is freed.
const SHARED_SIZES: std::ops::RangeInclusive<usize> = 32 << 10..=512 << 10;
/// How often a larger executor compares its resident memory with the limit.
const WATCH_EVERY: Duration = Duration::from_millis(50);

static IS_TIGHT: AtomicBool = AtomicBool::new(false);

// SAFETY: the signatures are those of mimalloc.h, and the functions check the option's number.
unsafe extern "C" {
    safe fn mi_collect(force: bool);
    safe fn mi_option_set_default(option: c_int, value: c_long);
    #[cfg(test)]
    safe fn mi_option_get(option: c_int) -> c_long;
}

/// mimalloc. While memory is tight, each buffer gets pages of its own, which the system takes back when it is freed.
#[derive(Debug)]
pub struct Allocator;

/// The size to ask mimalloc for. The surplus is never touched, so it takes only address space.
#[inline]
fn padded(size: usize) -> usize {
    if SHARED_SIZES.contains(&size) && IS_TIGHT.load(Relaxed) { SHARED_SIZES.end() + 1 } else { size }
}

// SAFETY: every block is mimalloc's and at least as large as asked for. mimalloc frees and resizes a block by its address
// alone, so it does not matter that callers know a smaller size.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let layout = Layout::from_size_align(padded(layout.size()), layout.align()).unwrap_or(layout);
        unsafe { MiMalloc.alloc(layout) }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        if padded(layout.size()) == layout.size() {
            return unsafe { MiMalloc.alloc_zeroed(layout) };
        }
        let block = unsafe { self.alloc(layout) };
        if !block.is_null() {
            unsafe { block.write_bytes(0, layout.size()) };
        }
        block
    }

    #[inline]
    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        unsafe { MiMalloc.dealloc(block, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        if layout.size() < *SHARED_SIZES.start() && size < *SHARED_SIZES.start() || !IS_TIGHT.load(Relaxed) {
            return unsafe { MiMalloc.realloc(block, layout, size) };
        }
        // mimalloc would copy the surplus too, and so make it resident.
        let moved = unsafe { self.alloc(Layout::from_size_align_unchecked(size, layout.align())) };
        if !moved.is_null() {
            unsafe {
                moved.copy_from_nonoverlapping(block, size.min(layout.size()));
                self.dealloc(block, layout);
            }
        }
        moved
    }
}

/// Keeps freed pages for longer, unless the environment sets the delay. Call it before threads start.
pub(crate) fn configure() {
    mi_option_set_default(PURGE_DELAY, PURGE_DELAY_MS);
}

/// Keeps an executor's freed pages from counting much beyond `memory`. Call it after [`configure`], before threads start.
pub(crate) fn fit(memory: u64) {
    if memory < SMALL_MEMORY {
        return set_tight(true);
    }
    let watch = move || {
        loop {
            let was_tight = IS_TIGHT.load(Relaxed);
            if resident_bytes().is_some_and(|resident| is_tight(was_tight, resident, memory) != was_tight) {
                set_tight(!was_tight);
                mi_collect(true);
            }
            thread::sleep(WATCH_EVERY);
        }
    };
    // Without the thread the executor works as well, only with more memory.
    let _ = thread::Builder::new().name("ancho-allocator".into()).spawn(watch);
}

/// The two thresholds keep it from switching back and forth.
fn is_tight(was_tight: bool, resident: u64, memory: u64) -> bool {
    resident > if was_tight { memory / 2 } else { memory / 4 * 3 }
}

/// Has freed pages returned at once, or after the delay again.
fn set_tight(tight: bool) {
    mi_option_set_default(PURGE_DELAY, if tight { 0 } else { PURGE_DELAY_MS });
    IS_TIGHT.store(tight, Relaxed);
    // One used byte keeps a huge page resident. A kernel that refuses has none.
    #[cfg(target_os = "linux")]
    let _ = nix::sys::prctl::set_thp_disable(tight);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_is_tight_from_three_quarters_down_to_half() {
        let states =
            [(false, 70), (false, 80), (true, 70), (true, 40)].map(|(was, resident)| is_tight(was, resident, 100));
        assert_eq!(states, [false, true, true, false]);
        assert_eq!(resident_bytes().is_some_and(|bytes| bytes > 1 << 20), cfg!(target_os = "linux"));
    }

    #[test]
    fn the_purge_delay_is_set_and_padded_blocks_keep_their_contents() {
        assert_eq!(mi_option_get(PURGE_DELAY), 1000, "mimalloc's default for it");
        configure();
        assert_eq!(mi_option_get(PURGE_DELAY), PURGE_DELAY_MS);
        fit(128 << 20);
        assert_eq!(mi_option_get(PURGE_DELAY), 0);

        let (mut layout, first) = (Layout::from_size_align(40_000, 64).unwrap(), [7, 0, 0]);
        // SAFETY: each access is within the block's current size.
        unsafe {
            let mut block = Allocator.alloc_zeroed(layout);
            block.write(7);
            assert_eq!(block.add(39_999).read(), 0);
            for size in [600_000, 100_000, 3, 50_000] {
                block = Allocator.realloc(block, layout, size);
                layout = Layout::from_size_align(size, 64).unwrap();
                assert_eq!((block.cast::<[u8; 3]>().read(), block.addr() % 64), (first, 0));
            }
            Allocator.dealloc(block, layout);
        }
    }
}

//! A bounded pool of freed buffers. The one freed last is used first, while it is still mapped and in the CPU's cache.
use std::{
    alloc::{GlobalAlloc, Layout},
    ptr::null_mut,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use mimalloc::MiMalloc;

pub(super) const SMALLEST: usize = 32 << 10;
const LARGEST: usize = 4 << 20;
/// Classes for each doubling of the size, as in mimalloc, so that rounding costs nothing more.
const STEPS: usize = 4;
const CLASSES: usize = (LARGEST / SMALLEST).ilog2() as usize * STEPS + 1;

pub(super) static POOL: Pool = Pool::new();

/// A size class.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Class(usize);

impl Class {
    /// `None` if blocks of this size are not pooled.
    #[inline]
    pub(super) fn of(size: usize) -> Option<Self> {
        let SMALLEST..=LARGEST = size else { return None };
        let doublings = (size / SMALLEST).ilog2() as usize;
        Some(Self(doublings * STEPS + size.div_ceil((SMALLEST / STEPS) << doublings) - STEPS))
    }

    pub(super) fn size(self) -> usize {
        (SMALLEST / STEPS * (STEPS + self.0 % STEPS)) << (self.0 / STEPS)
    }
}

/// The top of a stack. Each block begins with the address of the next.
#[repr(align(64))]
struct Stack(*mut u8);

// SAFETY: the stack owns its blocks, and any thread may free them.
unsafe impl Send for Stack {}

/// No thread waits for it: one that finds a class locked uses mimalloc.
pub(super) struct Pool {
    stacks: [Mutex<Stack>; CLASSES],
    bytes: AtomicUsize,
    capacity: AtomicUsize,
    evictions: AtomicUsize,
}

impl Pool {
    const fn new() -> Self {
        Self {
            stacks: [const { Mutex::new(Stack(null_mut())) }; CLASSES],
            bytes: AtomicUsize::new(0),
            capacity: AtomicUsize::new(0),
            evictions: AtomicUsize::new(0),
        }
    }

    pub(super) fn set_capacity(&self, bytes: usize) {
        self.capacity.store(bytes, Relaxed);
    }

    pub(super) fn take(&self, class: Class, align: usize) -> Option<*mut u8> {
        let mut top = self.stacks[class.0].try_lock().ok()?;
        let block = top.0;
        if block.is_null() || block.addr() & (align - 1) != 0 {
            return None;
        }
        // SAFETY: `put` wrote the address.
        top.0 = unsafe { block.cast::<*mut u8>().read_unaligned() };
        self.bytes.fetch_sub(class.size(), Relaxed);
        Some(block)
    }

    /// Keeps a block or frees it.
    ///
    /// # Safety
    /// It is mimalloc's, has the size of its class, and is no longer used.
    #[inline(never)]
    pub(super) unsafe fn put(&self, class: Class, block: *mut u8) {
        let grown = |bytes: usize| Some(bytes + class.size()).filter(|bytes| *bytes <= self.capacity.load(Relaxed));
        if let Ok(mut top) = self.stacks[class.0].try_lock()
            && self.bytes.fetch_update(Relaxed, Relaxed, grown).is_ok()
        {
            unsafe { block.cast::<*mut u8>().write_unaligned(top.0) };
            top.0 = block;
            return;
        }
        unsafe { free(block) };
        // Sizes that nobody asks for any more must not keep the pool full.
        self.evict(Class(self.evictions.fetch_add(1, Relaxed) % CLASSES));
    }

    fn evict(&self, class: Class) -> bool {
        // SAFETY: the pool owned the block.
        self.take(class, 1).inspect(|block| unsafe { free(*block) }).is_some()
    }

    pub(super) fn clear(&self) {
        for class in 0..CLASSES {
            while self.evict(Class(class)) {}
        }
    }
}

/// mimalloc ignores the layout.
unsafe fn free(block: *mut u8) {
    unsafe { MiMalloc.dealloc(block, Layout::new::<u8>()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_gets_the_smallest_class_that_holds_it() {
        assert_eq!([SMALLEST - 1, LARGEST + 1].map(Class::of), [None, None]);
        assert_eq!([0, CLASSES - 1].map(|class| Class(class).size()), [SMALLEST, LARGEST]);
        for class in 1..CLASSES {
            assert_eq!([Class(class - 1).size() + 1, Class(class).size()].map(Class::of), [Some(Class(class)); 2]);
        }
    }

    #[test]
    fn a_full_pool_stays_within_its_capacity_and_adapts_to_another_size() {
        let pool = Pool::new();
        pool.set_capacity(1 << 20);
        // SAFETY: each block is new, and has the size of its class.
        let put = |class: Class| unsafe {
            let block = MiMalloc.alloc(Layout::from_size_align(class.size(), 8).unwrap());
            pool.put(class, block);
            assert!(pool.bytes.load(Relaxed) <= 1 << 20);
            block
        };
        for _ in 0..100 {
            put(Class(0));
        }
        let reused = (0..1000).find_map(|_| Some((put(Class(8)), pool.take(Class(8), 8)?))).unwrap();
        assert_eq!(reused.0, reused.1);
        pool.clear();
        assert_eq!(pool.bytes.load(Relaxed), 0);
    }
}

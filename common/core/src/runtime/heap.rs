//! What the allocator of the process holds. The binary chooses the allocator, and the libraries report its counts.
use std::sync::OnceLock;

static COUNTS: OnceLock<fn() -> Buffers> = OnceLock::new();

/// Bytes of the blocks that are large enough for the allocator to count.
#[derive(Debug, Clone, Copy)]
pub struct Buffers {
    pub used: usize,
    /// Freed, and waiting to be used again.
    pub idle: usize,
}

/// Names the source of [`buffers`]. Only the first call counts.
pub fn count_with(counts: fn() -> Buffers) {
    let _ = COUNTS.set(counts);
}

/// `None` with an allocator that does not count.
#[must_use]
pub fn buffers() -> Option<Buffers> {
    COUNTS.get().map(|counts| counts())
}

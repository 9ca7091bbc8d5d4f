//! Settings of the binary's allocator (docs/decisions/0033-allocator.md).
#![expect(unsafe_code, reason = "the mimalloc crate has no safe way to set an option")]
use std::ffi::{c_int, c_long};

// Links the functions below.
use mimalloc as _;

/// `mi_option_purge_delay` in mimalloc.h.
const PURGE_DELAY: c_int = 15;
const PURGE_DELAY_MS: c_long = 5000;
/// Below this `--memory`, freed pages would soon outweigh the used ones.
const SMALL_MEMORY: u64 = 1 << 30;
const SMALL_PURGE_DELAY_MS: c_long = 10;

// SAFETY: the signatures are those of mimalloc.h, and both functions check the option's number.
unsafe extern "C" {
    safe fn mi_option_set_default(option: c_int, value: c_long);
    #[cfg(test)]
    safe fn mi_option_get(option: c_int) -> c_long;
}

/// Keeps freed pages for longer, unless the environment sets the delay. Call it before threads start.
pub(crate) fn configure() {
    mi_option_set_default(PURGE_DELAY, PURGE_DELAY_MS);
}

/// Has a small executor return freed pages soon. Call it after [`configure`], before threads start.
pub(crate) fn fit(memory: u64) {
    if memory < SMALL_MEMORY {
        mi_option_set_default(PURGE_DELAY, SMALL_PURGE_DELAY_MS);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_option_is_still_the_purge_delay() {
        assert_eq!(mi_option_get(PURGE_DELAY), 1000, "mimalloc's default for it");
        configure();
        assert_eq!(mi_option_get(PURGE_DELAY), PURGE_DELAY_MS);
        fit(128 << 20);
        assert_eq!(mi_option_get(PURGE_DELAY), SMALL_PURGE_DELAY_MS);
    }
}

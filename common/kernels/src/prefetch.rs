//! Requests memory before it is needed.

/// Starts loading an element, which need not exist.
#[cfg(target_arch = "x86_64")]
#[inline(always)]
#[expect(unsafe_code, reason = "unlike a load, a prefetch does not hold up the instructions behind it")]
pub(crate) fn prefetch<T>(values: &[T], at: usize) {
    use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
    // SAFETY: every x86-64 has SSE, and a prefetch of any address is harmless.
    unsafe { _mm_prefetch::<_MM_HINT_T0>(values.as_ptr().wrapping_add(at).cast()) }
}

#[cfg(not(target_arch = "x86_64"))]
#[inline(always)]
pub(crate) fn prefetch<T: Copy>(values: &[T], at: usize) {
    std::hint::black_box(values.get(at).copied());
}

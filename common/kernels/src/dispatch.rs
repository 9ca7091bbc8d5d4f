//! Chooses the instruction set at run time.
//!
//! A kernel is compiled twice on x86-64: for the baseline, and for x86-64-v3 (AVX2, BMI2). On Arm the baseline has NEON.

#[cfg(test)]
thread_local! {
    static BASELINE_ONLY: std::cell::Cell<bool> = const { std::cell::Cell::new(false) };
}

/// Proof that the processor has AVX2, as `fearless_simd::kernel!` takes it.
#[cfg(target_arch = "x86_64")]
#[inline]
pub(crate) fn avx2() -> Option<fearless_simd::Avx2> {
    #[cfg(test)]
    if BASELINE_ONLY.get() {
        return None;
    }
    fearless_simd::Level::new().as_avx2()
}

#[inline(always)]
pub(crate) fn at_best_level<R>(body: impl FnOnce() -> R) -> R {
    #[cfg(target_arch = "x86_64")]
    if let Some(avx2) = avx2() {
        return fearless_simd::Simd::vectorize(avx2, body);
    }
    body()
}

/// Evaluates an expression, as a closure, with the best instruction set. That covers only the functions inlined into it.
macro_rules! vectorized {
    ($body:expr) => {
        $crate::dispatch::at_best_level(
            #[inline(always)]
            || $body,
        )
    };
}
pub(crate) use vectorized;

/// Runs a test once with each instruction set that this processor has.
#[cfg(test)]
pub(crate) fn at_each_level(mut test: impl FnMut()) {
    for baseline_only in [true, false] {
        BASELINE_ONLY.set(baseline_only);
        test();
    }
}

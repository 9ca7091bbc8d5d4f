//! How much of a series runs: a sample in `make test`, all of it with `ANCHO_GATE=full` (`make test-full`).

/// Whether the long series run.
#[must_use]
pub fn is_full() -> bool {
    std::env::var("ANCHO_GATE").is_ok_and(|gate| gate == "full")
}

/// The value for this run.
#[must_use]
pub fn pick<T>(quick: T, full: T) -> T {
    if is_full() { full } else { quick }
}

/// All cases in a full run; otherwise the first one and every `one_in`th after it.
pub fn sample<I: IntoIterator>(cases: I, one_in: usize) -> impl Iterator<Item = I::Item> {
    cases.into_iter().step_by(pick(one_in, 1))
}

//! How much of the process's memory computed values may take.
//!
//! DataFusion gives functions no access to the memory pool, so the budget is a property of the process.
use std::sync::{
    Arc, Weak,
    atomic::{AtomicU64, Ordering},
};

use arrow::array::Array;
use datafusion::logical_expr::ColumnarValue;
use parking_lot::Mutex;

use super::{too_large, watch, work::charge};
use crate::runtime::error::{Error, Result};

const MIB: u64 = 1 << 20;
/// Results below this size are not tracked.
const TRACKED: u64 = MIB;
/// With less, ordinary batches would be refused.
const SMALLEST_MEMORY: u64 = 128 * MIB;

static MEMORY: AtomicU64 = AtomicU64::new(2 << 30);
static LEDGER: Mutex<Ledger> = Mutex::new(Ledger { pending: 0, live: Vec::new() });

/// Sets what `--memory` gives this process.
pub fn set_process_memory(bytes: usize) {
    MEMORY.store((bytes as u64).max(SMALLEST_MEMORY), Ordering::Relaxed);
}

/// What `--memory` gives this process.
#[must_use]
pub fn process_memory() -> u64 {
    MEMORY.load(Ordering::Relaxed)
}

/// Most bytes that one call of a function may produce, for one value or for one batch of rows.
#[must_use]
pub fn value_limit() -> u64 {
    process_memory() / 8
}

/// Most bytes that the constants of one plan may take together.
#[must_use]
pub fn constants_limit() -> u64 {
    process_memory() / 4
}

/// Checks `bytes`, which `what` is about to produce for `rows` rows, against [`value_limit`].
///
/// # Errors
/// They are too many.
pub fn check(what: &str, bytes: u64, rows: usize) -> Result<()> {
    if bytes <= value_limit() {
        return Ok(());
    }
    let produced = if rows > 1 { format!("for a batch of {rows} rows") } else { "in one value".to_owned() };
    Err(too_large(format!(
        "{what} would produce {} MiB {produced}; the limit on value size is {} MiB, an eighth of --memory",
        bytes.div_ceil(MIB),
        value_limit() / MIB
    )))
}

/// The same for a slice of rows. Large results make the next slices shorter, so that they stay well below the limit.
///
/// # Errors
/// They are too many.
pub fn check_slice(what: &str, bytes: u64, rows: usize) -> Result<()> {
    check(what, bytes, rows)?;
    charge(bytes, bytes as f64 / (value_limit() / 8) as f64);
    Ok(())
}

/// Runs `produce`, whose result takes about `bytes`, if that fits beside the large results that are still in use.
///
/// # Errors
/// Those of [`check`] and of `produce`; `Exhausted` if other results take the room.
pub fn produce(
    what: &str,
    bytes: u64,
    rows: usize,
    produce: impl FnOnce() -> datafusion::error::Result<ColumnarValue>,
) -> datafusion::error::Result<ColumnarValue> {
    check_slice(what, bytes, rows)?;
    if rows == 1 {
        watch::count_constant(bytes)?;
    }
    if bytes < TRACKED {
        return produce();
    }
    LEDGER.lock().reserve(what, bytes, process_memory() / 2)?;
    let _pending = Pending(bytes);
    let value = produce()?;
    if let ColumnarValue::Array(array) = &value {
        // The estimate may be far too high.
        let taken = bytes.min(array.get_buffer_memory_size() as u64);
        LEDGER.lock().live.push((Arc::downgrade(array), taken));
    }
    Ok(value)
}

/// Large results that are being computed, and those that somebody still holds.
struct Ledger {
    pending: u64,
    live: Vec<(Weak<dyn Array>, u64)>,
}

impl Ledger {
    fn reserve(&mut self, what: &str, bytes: u64, limit: u64) -> Result<()> {
        self.live.retain(|(array, _)| array.strong_count() > 0);
        let used = self.pending + self.live.iter().map(|(_, bytes)| bytes).sum::<u64>();
        if used + bytes > limit {
            return Err(Error::exhausted(format!(
                "{what} needs {} MiB while other computed values take {} MiB; their limit is {} MiB, half of \
                 --memory",
                bytes.div_ceil(MIB),
                used / MIB,
                limit / MIB
            )));
        }
        self.pending += bytes;
        Ok(())
    }
}

struct Pending(u64);

impl Drop for Pending {
    fn drop(&mut self) {
        LEDGER.lock().pending -= self.0;
    }
}

#[cfg(test)]
mod tests {
    use arrow::array::{ArrayRef, NullArray};

    use super::*;
    use crate::runtime::error::ErrorKind;

    #[test]
    fn a_result_counts_until_it_is_dropped() {
        let array: ArrayRef = Arc::new(NullArray::new(1));
        let mut ledger = Ledger { pending: 0, live: vec![(Arc::downgrade(&array), 60)] };
        assert_eq!(ledger.reserve("f", 50, 100).unwrap_err().kind, ErrorKind::Exhausted);
        drop(array);
        ledger.reserve("f", 50, 100).unwrap();
        assert_eq!(ledger.reserve("f", 51, 100).unwrap_err().kind, ErrorKind::Exhausted);
    }
}

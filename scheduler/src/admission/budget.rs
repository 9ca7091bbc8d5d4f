//! Limits the bytes that statements hold outside the memory pool.
use std::sync::Arc;

use parking_lot::Mutex;

/// Less is not counted: the limits on the number of statements bound it.
const SMALL: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct Budget {
    limit: usize,
    used: Arc<Mutex<usize>>,
}

/// Bytes of a budget, until it is dropped.
#[derive(Debug)]
pub(super) struct Share {
    bytes: usize,
    used: Arc<Mutex<usize>>,
}

impl Budget {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, used: Arc::default() }
    }

    /// `None` if there is no room. A share that is alone may have any size, so that a retry can succeed.
    pub(super) fn take(&self, bytes: usize) -> Option<Share> {
        let bytes = if bytes < SMALL { 0 } else { bytes };
        let mut used = self.used.lock();
        if bytes > 0 && *used > 0 && *used + bytes > self.limit {
            return None;
        }
        *used += bytes;
        Some(Share { bytes, used: Arc::clone(&self.used) })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        *self.used.lock() -= self.bytes;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_share_needs_room_unless_it_is_small_or_alone() {
        let budget = Budget::new(2 * SMALL);
        let alone = budget.take(3 * SMALL).unwrap();
        assert!(budget.take(SMALL).is_none() && budget.take(SMALL - 1).is_some());
        drop(alone);
        let shares = [(); 3].map(|()| budget.take(SMALL));
        assert_eq!(shares.each_ref().map(Option::is_some), [true, true, false]);
    }
}

//! The memory that an operator which can spill holds in the pool.
use std::sync::Arc;

use datafusion::execution::{
    TaskContext,
    memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation},
};

/// An operator may always hold this much, or a sixteenth of the pool if that is less. Network buffers and broadcasts take
/// memory without asking, so a fair share can be zero.
const GUARANTEED_BYTES: usize = 4 << 20;

/// A reservation that leaves a quarter of the pool to operators that cannot spill. A fair pool would give a single
/// spilling operator all of it, and then refuse the merge above that operator.
#[derive(Debug)]
pub(in crate::operators) struct Share {
    pool: Arc<dyn MemoryPool>,
    reservation: MemoryReservation,
    guaranteed: usize,
}

/// `usize::MAX` for a pool without a limit.
pub(in crate::operators) fn pool_limit(pool: &dyn MemoryPool) -> usize {
    match pool.memory_limit() {
        MemoryLimit::Finite(limit) => limit,
        MemoryLimit::Infinite | MemoryLimit::Unknown => usize::MAX,
    }
}

impl Share {
    pub(in crate::operators) fn new(name: &str, context: &TaskContext) -> Self {
        let pool = Arc::clone(context.memory_pool());
        let guaranteed = GUARANTEED_BYTES.min(pool_limit(pool.as_ref()) / 16);
        let reservation = MemoryConsumer::new(name).with_can_spill(true).register(&pool);
        Self { pool, reservation, guaranteed }
    }

    /// `false` if the operator should spill instead.
    pub(in crate::operators) fn try_grow(&self, bytes: usize) -> bool {
        if self.reservation.size().saturating_add(bytes) <= self.guaranteed {
            self.grow(bytes);
            return true;
        }
        // A query's limit changes as others come and go.
        let limit = pool_limit(self.pool.as_ref());
        self.pool.reserved().saturating_add(bytes) <= limit - limit / 4 && self.reservation.try_grow(bytes).is_ok()
    }

    /// For the least that the operator needs to make progress.
    pub(in crate::operators) fn grow(&self, bytes: usize) {
        self.reservation.grow(bytes);
    }

    pub(in crate::operators) fn shrink(&self, bytes: usize) {
        self.reservation.shrink(bytes);
    }

    pub(in crate::operators) fn free(&self) {
        self.reservation.free();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operators::spill::testing::context;

    #[test]
    fn a_share_leaves_a_quarter_and_is_never_nothing() {
        let context = context(1600, 10);
        let share = Share::new("test", &context);
        assert!(share.try_grow(1200) && !share.try_grow(1));
        share.free();
        let network = MemoryConsumer::new("network").register(context.memory_pool());
        network.grow(2000);
        assert!(share.try_grow(100) && !share.try_grow(1));
    }
}

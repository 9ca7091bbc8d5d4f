//! The requests with change events that this scheduler holds: a bound on their size, and one at a time for each table.
use std::{collections::HashMap, fmt, sync::Arc};

use ancho_control::state::ClusterState;
use ancho_core::{
    error::{Condition, Error, Result},
    ids::TableId,
};
use ancho_sources::push::Decoder;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};

const MAX_BYTES: usize = 64 << 20;
/// What a smaller request counts as, which bounds their number.
const MIN_REQUEST_BYTES: usize = 256 << 10;

/// What the decoder of a table was made for, and the decoder, which caches Avro schemas.
pub(crate) type Turn = Option<(String, Box<dyn Decoder>)>;

/// See the module.
pub(crate) struct Pushes {
    bytes: Arc<Semaphore>,
    turns: parking_lot::Mutex<HashMap<TableId, Arc<Mutex<Turn>>>>,
}

impl Pushes {
    /// Admits a request for as long as the permit exists, and gives the turn to wait for.
    pub(crate) fn enter(
        &self,
        state: &ClusterState,
        table: TableId,
        bytes: usize,
    ) -> Result<(OwnedSemaphorePermit, Arc<Mutex<Turn>>)> {
        let permit = Arc::clone(&self.bytes).try_acquire_many_owned(bytes.clamp(MIN_REQUEST_BYTES, MAX_BYTES) as u32);
        let permit = permit.map_err(|_| {
            Error::exhausted("the scheduler holds too many change events; send these again later")
                .with(Condition::Overloaded)
        })?;
        let mut turns = self.turns.lock();
        turns.retain(|id, _| state.tables.contains_key(id));
        Ok((permit, Arc::clone(turns.entry(table).or_default())))
    }
}

impl Default for Pushes {
    fn default() -> Self {
        Self { bytes: Arc::new(Semaphore::new(MAX_BYTES)), turns: parking_lot::Mutex::default() }
    }
}

impl fmt::Debug for Pushes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pushes").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_bounded_in_size_and_number() {
        let (pushes, state) = (Pushes::default(), ClusterState::default());
        for (bytes, most) in [(16 << 20, 4), (1, 256)] {
            let enter = || pushes.enter(&state, TableId(1), bytes);
            let held: Vec<_> = std::iter::from_fn(|| enter().ok()).collect();
            assert_eq!((held.len(), enter().err().and_then(|error| error.retry_after())), (most, Some("1")));
        }
    }
}

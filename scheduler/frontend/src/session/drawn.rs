//! The values that a session last drew from sequences, for `currval` and `lastval`.
use std::collections::BTreeMap;

use super::Session;

/// Beyond this, a session forgets the value of some other sequence.
const MAX_SEQUENCES: usize = 10_000;

#[derive(Debug, Default)]
pub(super) struct Drawn {
    by_sequence: BTreeMap<u32, i64>,
    latest: Option<u32>,
}

impl Session {
    /// Notes the current value of a sequence, which `is_drawn` or else was set.
    pub fn note_value(&self, sequence: u32, value: i64, is_drawn: bool) {
        let drawn = &mut self.state().drawn;
        if drawn.by_sequence.len() >= MAX_SEQUENCES && !drawn.by_sequence.contains_key(&sequence) {
            drawn.by_sequence.pop_first();
        }
        drawn.by_sequence.insert(sequence, value);
        if is_drawn {
            drawn.latest = Some(sequence);
        }
    }

    #[must_use]
    pub fn current_value(&self, sequence: u32) -> Option<i64> {
        self.state().drawn.by_sequence.get(&sequence).copied()
    }

    /// The sequence that it last drew from.
    #[must_use]
    pub fn latest_sequence(&self) -> Option<u32> {
        self.state().drawn.latest
    }

    pub fn forget_values(&self) {
        self.state().drawn = Drawn::default();
    }
}

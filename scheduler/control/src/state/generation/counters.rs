//! The counters of sequences. They are apart from the definitions, since no rollback undoes a draw.
//!
//! A draw brings the options of its sequence, so a transaction can use one that it has not committed yet.
use std::collections::BTreeSet;

use ancho_core::{
    error::{Error, Result},
    ids::TableId,
};
use serde::{Deserialize, Serialize};

use super::{FoundSequence, NamedSequence, Sequence, sequence::Counter};
use crate::state::{apply::Applied, cluster::ClusterState, command::Outcome, shared_map::SharedMap};

/// A counter that no definition names is removed at the second sweep. This is far longer than a transaction may take.
const SWEEP_MS: u64 = 3_600_000;
/// The stored catalog counts so many values, or up to twice as many, as used beyond the last that `nextval` returned.
const RESERVE: u32 = 1024;

/// Where the counter of a sequence is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CounterKey {
    Own(u64),
    /// In the position of a table, as before cluster version 4.
    Column(TableId, String),
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Counters {
    all: SharedMap<u64, Kept>,
    swept_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Kept {
    counter: Counter,
    /// A restore goes on after this value, since clients may have stored the earlier ones anywhere.
    reserved: Option<i64>,
    /// No definition named it at the last sweep, and nothing has used it since.
    is_unused: bool,
}

/// How far a sequence has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SequencePosition {
    pub last: i64,
    /// Otherwise `last` is the next value.
    pub is_called: bool,
    /// Otherwise it must pass the stored values before it gives one.
    pub is_verified: bool,
}

/// Moves the counter of a sequence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CounterChange {
    pub counter: CounterKey,
    pub options: Sequence,
    /// Where the counter begins if it is missing.
    pub first: i64,
    /// The proposer's transaction has made the counter. Any other that is missing was lost.
    pub is_uncommitted: bool,
    pub action: CounterAction,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CounterAction {
    /// As [`Draw`](super::Draw). It `reserves` if the values go to a client, so that a restore cannot find them.
    Draw {
        count: u32,
        past: Option<i64>,
        verifies: bool,
        reserves: bool,
    },
    Set {
        last: i64,
        is_called: bool,
        is_verified: bool,
    },
}

impl Counters {
    pub(crate) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }
}

impl Kept {
    fn new(counter: Counter) -> Self {
        Self { counter, reserved: None, is_unused: false }
    }

    /// Whether fewer than [`RESERVE`] reserved values are left after `count` more.
    fn runs_short(&self, count: u32, options: &Sequence) -> bool {
        let left =
            |reserved: i64| (i128::from(reserved) - i128::from(self.counter.last)) / i128::from(options.increment);
        self.reserved.is_none_or(|reserved| left(reserved) < i128::from(count) + i128::from(RESERVE))
    }
}

impl CounterChange {
    #[must_use]
    pub fn of(sequence: &FoundSequence, is_uncommitted: bool, action: CounterAction) -> Self {
        let (counter, options, first) = (sequence.counter.clone(), sequence.options, sequence.first());
        Self { counter, options, first, is_uncommitted, action }
    }

    /// Whether the stored catalog should have it before it is answered.
    pub(crate) fn needs_catalog(&self, state: &ClusterState) -> bool {
        match self.action {
            CounterAction::Draw { count, reserves, .. } => {
                reserves && state.kept(&self.counter).is_none_or(|kept| kept.runs_short(count, &self.options))
            }
            CounterAction::Set { .. } => true,
        }
    }
}

impl ClusterState {
    /// `None` if the counter is missing.
    #[must_use]
    pub fn sequence_position(&self, counter: &CounterKey) -> Option<SequencePosition> {
        let Counter { last, used, verified } = self.kept(counter)?.counter;
        Some(SequencePosition { last, is_called: used, is_verified: verified })
    }

    /// Whether all further values of a sequence are known to be beyond `value`.
    #[must_use]
    pub fn has_counter_passed(&self, sequence: &FoundSequence, value: i64) -> bool {
        self.kept(&sequence.counter).is_some_and(|kept| kept.counter.past(value, &sequence.options) == kept.counter)
    }

    /// Whether a sequence numbers a column in which it must not repeat a stored value.
    #[must_use]
    pub fn skips_stored_values(&self, sequence: &FoundSequence) -> bool {
        self.columns_drawing(sequence).iter().any(|(table, column)| {
            let identity = table.generation().ok().and_then(|all| all.identities.get(column).copied());
            identity.is_some_and(|identity| table.skips_given_values(column, &identity))
        })
    }

    fn kept(&self, key: &CounterKey) -> Option<Kept> {
        match key {
            CounterKey::Own(key) => self.sequence_counters.all.get(key).copied(),
            CounterKey::Column(table, column) => self.counters(*table).remove(column).map(Kept::new),
        }
    }

    fn keep(&mut self, key: CounterKey, kept: Kept) -> Result<()> {
        match key {
            CounterKey::Own(key) => {
                self.sequence_counters.all.insert(key, Kept { is_unused: false, ..kept });
            }
            CounterKey::Column(id, column) => {
                let generation = self.existing_table(id)?.generation()?;
                if !generation.identities.contains_key(&column) || generation.drawn_by(&column).is_some() {
                    return Err(Error::conflict(format!("the sequence of column {column} was changed meanwhile")));
                }
                let mut counters = self.counters(id);
                counters.insert(column, kept.counter);
                self.store_counters(id, &counters);
            }
        }
        Ok(())
    }

    pub(in crate::state) fn change_counter(&mut self, change: CounterChange) -> Applied {
        let CounterChange { counter: key, options, first, is_uncommitted, action } = change;
        let mut kept = self.kept(&key).unwrap_or(Kept::new(Counter::at(first, is_uncommitted)));
        let outcome = match action {
            CounterAction::Set { last, is_called, is_verified } => {
                kept = Kept::new(Counter { last, used: is_called, verified: is_verified });
                Outcome::Done
            }
            CounterAction::Draw { verifies: false, count: 1.., .. } if !kept.counter.verified => {
                return Err(Error::conflict("a sequence was set while values were drawn; run the statement again"));
            }
            CounterAction::Draw { count, past, verifies, reserves } => {
                kept.counter.verified |= verifies;
                kept.counter = past.map_or(kept.counter, |value| kept.counter.past(value, &options));
                let end = if options.increment > 0 { options.max } else { options.min };
                let extends = reserves && kept.runs_short(count, &options);
                let drawn = kept.counter.draw(count, &options);
                if extends {
                    let ahead = Sequence { cycle: false, ..options }.after(kept.counter.last, 2 * RESERVE);
                    kept.reserved = Some(ahead.unwrap_or(end));
                }
                match drawn {
                    Some(first) => Outcome::Drawn { first },
                    None if count == 0 => Outcome::Done,
                    None => return Err(Error::out_of_range(format!("reached the end of its sequence ({end})"))),
                }
            }
        };
        self.keep(key, kept)?;
        Ok(outcome)
    }

    /// Makes the counter of a sequence that is new or restarts. Its transaction may have drawn from it already.
    pub(super) fn begin_counter(&mut self, sequence: &NamedSequence, former: Option<&NamedSequence>) {
        if former.is_some_and(|former| former.counter == sequence.counter) {
            return;
        }
        if !self.sequence_counters.all.contains_key(&sequence.counter) {
            self.sequence_counters.all.insert(sequence.counter, Kept::new(Counter::at(sequence.first, true)));
        }
        if former.is_some() && self.sequence(sequence.id).is_some_and(|found| self.skips_stored_values(&found)) {
            self.unverify_counter(&CounterKey::Own(sequence.counter));
        }
    }

    pub(super) fn unverify_counter(&mut self, key: &CounterKey) {
        if let CounterKey::Own(key) = key
            && let Some(kept) = self.sequence_counters.all.get_mut(key)
        {
            kept.counter.verified = false;
        }
    }

    /// After a restore, each counter goes on after its reserved values and after the stored ones.
    pub(super) fn restore_counters(&mut self) {
        for sequence in self.sequences() {
            if let CounterKey::Own(key) = sequence.counter
                && let Some(kept) = self.sequence_counters.all.get_mut(&key)
                && let Some(reserved) = kept.reserved.take()
            {
                kept.counter = kept.counter.past(reserved, &sequence.options);
            }
        }
        self.sequence_counters.all.values_mut().for_each(|kept| kept.counter.verified = false);
    }

    /// Removes the counters of sequences that were dropped, restarted or never committed.
    pub(in crate::state) fn sweep_counters(&mut self, now_ms: u64) {
        if self.sequence_counters.is_empty() || now_ms < self.sequence_counters.swept_ms.saturating_add(SWEEP_MS) {
            return;
        }
        let tables = self.tables.values().chain(self.undo.dropped.values().map(|dropped| &dropped.table));
        let owned = tables.filter_map(|table| table.generation().ok()).flat_map(|all| all.sequences.into_values());
        let free = self.objects.sequences.values().map(|stored| stored.1.counter);
        let used: BTreeSet<u64> = owned.flatten().map(|own| own.counter).chain(free).collect();
        self.sequence_counters.swept_ms = now_ms;
        self.sequence_counters.all.retain(|key, kept| {
            let was_unused = std::mem::replace(&mut kept.is_unused, !used.contains(key));
            !(was_unused && kept.is_unused)
        });
        if self.sequence_counters.is_empty() {
            // As it is after it was stored.
            self.sequence_counters = Counters::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::{Catalog, Restore, SequenceChange, testing::Cluster};

    const OPTIONS: Sequence = Sequence { start: 1, increment: 1, min: 1, max: i64::MAX, cycle: false };

    fn definition() -> (String, NamedSequence) {
        let (name, options) = ("s".to_owned(), Some((64, OPTIONS)));
        ("public".to_owned(), NamedSequence { id: 2, name, counter: 7, first: 1, options, comment: None })
    }

    fn nextval(state: &mut ClusterState, is_uncommitted: bool, verifies: bool) -> Applied {
        let action = CounterAction::Draw { count: 1, past: None, verifies, reserves: true };
        let counter = CounterKey::Own(7);
        state.change_counter(CounterChange { counter, options: OPTIONS, first: 1, is_uncommitted, action })
    }

    #[test]
    fn a_restore_skips_the_values_that_were_drawn_after_its_catalog() {
        let mut state = Cluster::with_executors(&["a"]).0;
        state.change_sequence(SequenceChange { before: None, after: Some(definition()) }).unwrap();
        assert_eq!(nextval(&mut state, false, false).unwrap(), Outcome::Drawn { first: 1 });
        let (mut restored, catalog) = (ClusterState::default(), Some(Catalog::of(&state)));
        let restore = Restore { timeline: uuid::Uuid::nil(), catalog, trusts_journals: true, inventories: Vec::new() };
        restored.restore(restore, 0).unwrap();
        assert!(nextval(&mut restored, false, false).is_err());
        assert_eq!(nextval(&mut restored, false, true).unwrap(), Outcome::Drawn { first: 2050 });
    }

    #[test]
    fn an_uncommitted_counter_goes_on_after_its_commit_and_is_swept_without_one() {
        let mut state = ClusterState::default();
        assert!(nextval(&mut state, false, false).is_err());
        assert_eq!(nextval(&mut state, true, false).unwrap(), Outcome::Drawn { first: 1 });
        state.sweep_counters(SWEEP_MS);
        let mut committed = state.clone();
        committed.change_sequence(SequenceChange { before: None, after: Some(definition()) }).unwrap();
        for state in [&mut state, &mut committed] {
            state.sweep_counters(2 * SWEEP_MS);
        }
        assert!(state.sequence_counters.is_empty());
        assert_eq!(nextval(&mut committed, false, false).unwrap(), Outcome::Drawn { first: 2 });
    }
}

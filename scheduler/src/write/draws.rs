//! The identity values that a statement has drawn. When it runs again it uses them first, so that a retry leaves no gap.
use std::{collections::VecDeque, ops::Range, sync::Arc};

use ancho_control::state::Sequence;
use ancho_core::ids::TableId;
use ancho_frontend::session::Session;
use ancho_planner::attempt::Attempt;
use arrow::array::Int64Array;
use parking_lot::Mutex;

/// What must be unchanged for a value to be used again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Origin {
    pub(super) table: TableId,
    /// Any change of a sequence raises it, `RESTART` too.
    pub(super) schema_version: u64,
    pub(super) column: usize,
    /// The table's version, if the sequence must skip stored values: another commit may have stored a drawn one.
    pub(super) version: Option<u64>,
}

/// Consecutive values of a sequence.
#[derive(Debug, Clone, Copy)]
struct Block {
    origin: Origin,
    first: i64,
    count: u32,
}

#[derive(Debug, Default)]
struct Blocks {
    /// In the rows of the current attempt.
    used: Vec<Block>,
    /// In no row that can commit.
    spare: VecDeque<Block>,
    /// By sequence, the value that each row of the latest batch drew.
    rows: Vec<(u32, Int64Array)>,
}

/// Belongs to one retry loop, whose attempts run one after the other.
#[derive(Debug, Default)]
pub(crate) struct Draws(Mutex<Blocks>);

impl Draws {
    /// Those that were [lent](Self::lend) to an attempt.
    pub(crate) fn of(attempt: &Attempt) -> Option<Arc<Self>> {
        attempt.session().config().get_extension::<Self>()
    }

    /// Gives them to the next attempt. No row of an earlier one may be able to commit.
    pub(crate) fn lend(self: &Arc<Self>, attempt: Attempt) -> Attempt {
        self.rewind(0);
        attempt.with_extension(Arc::clone(self))
    }

    /// Moves all values out, so that only one loop gets them.
    pub(crate) fn take(&self) -> Self {
        Self(Mutex::new(std::mem::take(&mut *self.0.lock())))
    }

    /// A position to [`rewind`](Self::rewind) to.
    pub(super) fn mark(&self) -> usize {
        self.0.lock().used.len()
    }

    /// Frees the values that were used since `mark`. Their rows must not be able to commit.
    pub(crate) fn rewind(&self, mark: usize) {
        let mut blocks = self.0.lock();
        while blocks.used.len() > mark
            && let Some(block) = blocks.used.pop()
        {
            blocks.spare.push_front(block);
        }
    }

    /// Notes newly drawn values as used.
    pub(super) fn record(&self, origin: Origin, first: i64, count: u32) {
        self.0.lock().used.push(Block { origin, first, count });
    }

    pub(super) fn note_rows(&self, sequence: u32, values: Int64Array) {
        let rows = &mut self.0.lock().rows;
        rows.retain(|(other, _)| *other != sequence);
        rows.push((sequence, values));
    }

    /// Gives a session the last values that these rows of the latest batch drew. A group commit has those of several.
    pub(crate) fn tell(&self, session: &Session, rows: Range<usize>) {
        for (sequence, values) in self.0.lock().rows.iter().filter(|(_, values)| rows.end <= values.len()) {
            if let Some(last) = values.slice(rows.start, rows.len()).iter().flatten().last() {
                session.note_value(*sequence, last, true);
            }
        }
    }

    /// Up to `count` free values, in the order in which they were drawn. From now on, all are beyond `past`.
    pub(super) fn reuse(&self, origin: Origin, sequence: &Sequence, past: Option<i64>, mut count: u32) -> Vec<i64> {
        let mut blocks = self.0.lock();
        let is_beyond =
            |value: i64| past.is_none_or(|past| if sequence.increment > 0 { value > past } else { value < past });
        blocks
            .spare
            .retain(|block| block.origin.column != origin.column || (block.origin == origin && is_beyond(block.first)));
        let mut values = Vec::new();
        while count > 0
            && let Some(position) = blocks.spare.iter().position(|block| block.origin == origin)
            && let Some(block) = blocks.spare.remove(position)
        {
            let taken = count.min(block.count);
            if taken < block.count
                && let Some(first) = sequence.after(block.first, taken)
            {
                blocks.spare.insert(position, Block { origin, first, count: block.count - taken });
            }
            values.extend((0..taken).filter_map(|steps| sequence.after(block.first, steps)));
            blocks.used.push(Block { count: taken, ..block });
            count -= taken;
        }
        values
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORIGIN: Origin = Origin { table: TableId(1), schema_version: 0, column: 0, version: Some(4) };
    const BY_TWO: Sequence = Sequence { start: 1, increment: 2, min: 1, max: 99, cycle: false };

    /// After an attempt that drew 1, 3, 5 and 11, 13.
    fn failed() -> Draws {
        let draws = Draws::default();
        draws.record(ORIGIN, 1, 3);
        draws.record(ORIGIN, 11, 2);
        assert!(draws.reuse(ORIGIN, &BY_TWO, None, 9).is_empty());
        draws.rewind(0);
        draws
    }

    #[test]
    fn each_attempt_gets_each_value_once_and_in_order() {
        let draws = failed();
        assert_eq!(draws.reuse(ORIGIN, &BY_TWO, None, 2), [1, 3]);
        let mark = draws.mark();
        assert_eq!(draws.reuse(ORIGIN, &BY_TWO, None, 2), [5, 11]);
        draws.rewind(mark);
        assert_eq!(draws.reuse(ORIGIN, &BY_TWO, None, 9), [5, 11, 13]);
        assert!(draws.reuse(ORIGIN, &BY_TWO, None, 9).is_empty());

        let moved = draws.take();
        draws.rewind(0);
        moved.rewind(0);
        assert!(draws.reuse(ORIGIN, &BY_TWO, None, 9).is_empty());
        assert_eq!(moved.reuse(ORIGIN, &BY_TWO, None, 9), [1, 3, 5, 11, 13]);
    }

    #[test]
    fn values_of_another_origin_or_behind_a_given_one_are_not_used() {
        for other in [
            Origin { table: TableId(2), ..ORIGIN },
            Origin { schema_version: 1, ..ORIGIN },
            Origin { version: Some(5), ..ORIGIN },
        ] {
            assert!(failed().reuse(other, &BY_TWO, None, 9).is_empty());
        }
        let draws = failed();
        assert!(draws.reuse(Origin { column: 1, ..ORIGIN }, &BY_TWO, Some(99), 9).is_empty());
        assert!(draws.reuse(ORIGIN, &BY_TWO, Some(5), 0).is_empty());
        assert_eq!(draws.reuse(ORIGIN, &BY_TWO, None, 9), [11, 13]);
    }
}

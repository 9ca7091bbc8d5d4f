//! Where keys were before the latest commits moved them, so that the index also answers for recent generations.

use std::collections::{HashMap, VecDeque};

use super::position::Position;

/// Most generations that are remembered.
const MAX_GENERATIONS: usize = 64;
/// Positions that are remembered: so many, and one for each [`KEYS_PER_POSITION`] keys of the index, up to the most.
const MIN_POSITIONS: usize = 1024;
const MAX_POSITIONS: usize = 32 << 10;
const KEYS_PER_POSITION: usize = 4;

/// An undo log of the index. The oldest generations are forgotten first.
#[derive(Debug, Default)]
pub(super) struct History {
    steps: VecDeque<Step>,
    positions: usize,
}

/// A generation whose visible rows were all in the index.
#[derive(Debug)]
struct Step {
    generation: u64,
    /// The positions then of the keys, by their numbers, that moved before the next step.
    before: HashMap<usize, Position>,
}

impl History {
    /// The index has all visible rows of this generation now.
    pub(super) fn mark(&mut self, generation: u64) {
        if self.steps.back().is_some_and(|last| last.generation >= generation) {
            return;
        }
        self.steps.push_back(Step { generation, before: HashMap::new() });
        if self.steps.len() > MAX_GENERATIONS {
            self.forget_oldest();
        }
    }

    /// A key leaves a position, in an index of so many keys.
    pub(super) fn moved(&mut self, number: usize, from: Position, keys: usize) {
        let Some(last) = self.steps.back_mut() else { return };
        let known = last.before.len();
        last.before.entry(number).or_insert(from);
        self.positions += last.before.len() - known;
        while self.positions > (MIN_POSITIONS + keys / KEYS_PER_POSITION).min(MAX_POSITIONS) {
            self.forget_oldest();
        }
    }

    fn forget_oldest(&mut self) {
        self.positions -= self.steps.pop_front().map_or(0, |step| step.before.len());
    }

    pub(super) fn knows(&self, generation: u64) -> bool {
        self.step(generation).is_some()
    }

    /// Where a key was in a known generation, if it has moved since.
    pub(super) fn position(&self, generation: u64, number: usize) -> Option<Position> {
        self.steps.range(self.step(generation)?..).find_map(|step| step.before.get(&number).copied())
    }

    fn step(&self, generation: u64) -> Option<usize> {
        self.steps.iter().rposition(|step| step.generation == generation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(row: u32) -> Position {
        Position { file: 0, row }
    }

    #[test]
    fn each_generation_has_the_position_before_the_first_move_after_it() {
        let mut history = History::default();
        history.mark(1);
        history.mark(2);
        history.moved(7, at(10), 1);
        history.moved(7, at(11), 1);
        history.mark(4);
        history.moved(7, at(12), 1);
        history.mark(5);
        let found = [1, 2, 4, 5].map(|generation| history.position(generation, 7));
        assert_eq!(found, [Some(at(10)), Some(at(10)), Some(at(12)), None]);
        assert!(history.knows(5) && !history.knows(3));
    }

    #[test]
    fn it_is_bounded() {
        let mut history = History::default();
        (0..1000).for_each(|generation| history.mark(generation));
        assert_eq!(history.steps.len(), MAX_GENERATIONS);
        (0..=MIN_POSITIONS).for_each(|number| history.moved(number, at(0), 0));
        assert_eq!((history.positions, history.knows(999)), (0, false));
    }
}

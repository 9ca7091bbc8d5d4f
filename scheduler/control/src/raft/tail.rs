//! The newest durable log entries in memory, so that applying and replicating them does not queue behind the next fsync.
use std::collections::VecDeque;

/// Most bytes that are kept.
const MAX_BYTES: usize = 1 << 20;

/// Encoded entries with consecutive indexes.
#[derive(Debug, Default)]
pub(super) struct Tail {
    rows: VecDeque<(u64, String)>,
    bytes: usize,
}

impl Tail {
    /// Adds entries that have reached the disk.
    pub(super) fn extend(&mut self, rows: Vec<(u64, String)>) {
        for (index, text) in rows {
            if self.rows.back().is_some_and(|(last, _)| last + 1 != index) {
                self.clear();
            }
            self.bytes += text.len();
            self.rows.push_back((index, text));
        }
        while self.bytes > MAX_BYTES
            && let Some((_, text)) = self.rows.pop_front()
        {
            self.bytes -= text.len();
        }
    }

    /// Entries `first..=last`, if it has all of them.
    pub(super) fn get(&self, first: u64, last: u64) -> Option<Vec<String>> {
        let oldest = self.rows.front()?.0;
        let position = |index: u64| usize::try_from(index.checked_sub(oldest)?).ok().filter(|at| *at < self.rows.len());
        Some(self.rows.range(position(first)?..=position(last)?).map(|(_, text)| text.clone()).collect())
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_answers_only_what_it_has_whole_and_stays_small() {
        let mut tail = Tail::default();
        tail.extend(vec![(4, "a".into()), (5, "b".into())]);
        assert_eq!(tail.get(4, 5).unwrap(), ["a", "b"]);
        assert_eq!((tail.get(3, 4), tail.get(5, 6)), (None, None));
        tail.extend(vec![(9, "c".into())]);
        assert_eq!((tail.get(5, 5), tail.bytes), (None, 1));
        tail.extend(vec![(10, "d".repeat(MAX_BYTES))]);
        assert_eq!((tail.get(9, 9), tail.bytes), (None, MAX_BYTES));
    }
}

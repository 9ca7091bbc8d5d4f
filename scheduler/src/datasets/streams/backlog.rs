//! The source transactions of one table that are received and not yet committed, in bounded memory.
//!
//! While the group waits for a new copy, nothing commits. A full backlog then coalesces its transactions into one on disk.
use std::{
    collections::{HashSet, VecDeque},
    sync::Arc,
};

use ancho_core::error::{Error, Result};
use ancho_sources::changes::{Changes, Position};
use tokio::time::Instant;

use super::{
    budget::Budget,
    change_set::{ChangeSet, Chunk},
};

/// The stream is not read while whole transactions of this size wait.
const BACKLOG_BYTES: usize = 32 << 20;

/// A transaction that the source has committed.
#[derive(Debug)]
pub(super) struct SourceTransaction {
    changes: ChangeSet,
    position: Position,
    /// When it was committed, in milliseconds since the epoch.
    pub(super) time_ms: u64,
    pub(super) arrived: Instant,
    /// It stands for several. It has the time of the first, and the position and arrival of the last.
    is_coalesced: bool,
}

impl SourceTransaction {
    pub(super) fn order(&self) -> u64 {
        order_of(&self.position)
    }

    /// One without rows takes memory too.
    fn weight(&self) -> usize {
        if self.is_coalesced { 0 } else { self.changes.bytes + size_of::<Self>() }
    }
}

/// Without an order, no stream waits for another.
pub(super) fn order_of(position: &Position) -> u64 {
    position.order.unwrap_or(0)
}

/// See the module.
#[derive(Debug, Default)]
pub(super) struct Backlog {
    transactions: VecDeque<Arc<SourceTransaction>>,
    bytes: usize,
    budget: Budget,
    /// The transactions that statements wait for.
    awaited: usize,
    /// All changes up to here are received. `None` until the stream is open.
    reached: Option<Position>,
    /// A large transaction is arriving.
    pub(super) receives_large: bool,
    /// Why the stream might miss changes.
    pub(super) missed: Option<String>,
    /// The rows of a new copy may have changes up to this order.
    pub(super) settles_at: u64,
}

impl Backlog {
    pub(super) fn within(budget: &Budget) -> Self {
        Self { budget: budget.clone(), ..Self::default() }
    }

    /// Notes that the stream has come to `position`, with these changes since the one before.
    pub(super) fn push(&mut self, mut changes: ChangeSet, position: Position, time_ms: u64) {
        self.receives_large = false;
        if !changes.is_empty() {
            self.awaited += usize::from(changes.is_awaited);
            changes.seal(size_of::<SourceTransaction>() + position.token.len());
            let (position, arrived) = (position.clone(), Instant::now());
            let transaction = SourceTransaction { changes, position, time_ms, arrived, is_coalesced: false };
            self.bytes += transaction.weight();
            self.transactions.push_back(Arc::new(transaction));
        } else if self.reached().is_some_and(|reached| reached > order_of(&position)) {
            // A source that reads its log again may report places before the one that it resumes from.
            return;
        }
        self.reached = Some(position);
    }

    pub(super) fn reached(&self) -> Option<u64> {
        self.reached.as_ref().map(order_of)
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= self.budget.limit(BACKLOG_BYTES)
    }

    /// Whether its commit should not wait for more changes.
    pub(super) fn is_urgent(&self) -> bool {
        self.is_full() || self.awaited > 0
    }

    pub(super) fn waiting(&self) -> &VecDeque<Arc<SourceTransaction>> {
        &self.transactions
    }

    /// The transactions up to an order. They stay here until they are [removed](Self::remove).
    pub(super) fn up_to(&self, horizon: u64) -> Option<Batch> {
        let transactions: Vec<_> = self.transactions.iter().take_while(|t| t.order() <= horizon).cloned().collect();
        let position = match transactions.len() == self.transactions.len() {
            true => self.reached.clone()?,
            false => transactions.last()?.position.clone(),
        };
        Some(Batch { transactions, position })
    }

    pub(super) fn remove(&mut self, committed: &Batch) {
        self.take(committed.transactions.len());
    }

    fn take(&mut self, count: usize) -> Vec<Arc<SourceTransaction>> {
        let taken: Vec<_> = self.transactions.drain(..count).collect();
        for transaction in &taken {
            self.bytes -= transaction.weight();
            self.awaited -= usize::from(transaction.changes.is_awaited);
        }
        taken
    }

    /// The order and the bytes of the coalesced transactions, or zeros.
    pub(super) fn coalesced(&self) -> (u64, u64) {
        let first = self.transactions.front().filter(|first| first.is_coalesced);
        first.map_or((0, 0), |first| (first.order(), first.changes.bytes as u64))
    }

    /// Makes one transaction on disk of those up to an order, and says whether that made room. No batch may be open.
    ///
    /// # Errors
    /// The disk is full. The backlog has then lost changes, and must be dropped.
    pub(super) fn coalesce(&mut self, order: u64) -> Result<bool> {
        let count = self.transactions.partition_point(|transaction| transaction.order() <= order);
        let (Some(first), Some(last)) = (self.transactions.front(), self.transactions.range(..count).next_back())
        else {
            return Ok(false);
        };
        if last.is_coalesced {
            return Ok(false);
        }
        let (time_ms, position, arrived) = (first.time_ms, last.position.clone(), last.arrived);
        let (mut changes, mut later) = (ChangeSet::within(&self.budget), Vec::new());
        for taken in self.take(count) {
            let taken = Arc::into_inner(taken).ok_or_else(|| Error::internal("a transaction is being committed"))?;
            if taken.is_coalesced {
                changes = taken.changes;
            } else {
                later.push(taken.changes);
            }
        }
        changes.absorb(later)?;
        let coalesced = SourceTransaction { changes, position, time_ms, arrived, is_coalesced: true };
        self.transactions.push_front(Arc::new(coalesced));
        Ok(true)
    }
}

/// Whole transactions of one table that commit together.
#[derive(Debug)]
pub(super) struct Batch {
    transactions: Vec<Arc<SourceTransaction>>,
    /// Where the stream resumes after them.
    pub(super) position: Position,
}

impl Batch {
    pub(super) fn at(position: Position) -> Self {
        Self { transactions: Vec::new(), position }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.transactions.is_empty()
    }

    pub(super) fn newest(&self) -> Option<&SourceTransaction> {
        self.transactions.last().map(Arc::as_ref)
    }

    pub(super) fn merge_bytes(&self) -> usize {
        self.transactions.iter().flat_map(|transaction| &transaction.changes.chunks).map(|chunk| chunk.bytes).sum()
    }

    pub(super) fn rows(&self) -> u64 {
        self.transactions.iter().map(|transaction| transaction.changes.rows).sum()
    }

    /// The outbox entries that its transactions delivered.
    pub(super) fn delivered(&self) -> HashSet<i64> {
        self.transactions.iter().flat_map(|transaction| &transaction.changes.delivered).copied().collect()
    }

    /// The delivered rows that the source had already, unless it was truncated since. `is_own` checks their entries.
    pub(super) fn kept(&self, is_own: impl Fn(i64) -> bool) -> Vec<Changes> {
        let first = self.transactions.iter().rposition(|transaction| transaction.changes.truncates).unwrap_or(0);
        let kept = self.transactions[first..].iter().flat_map(|transaction| &transaction.changes.kept);
        kept.filter(|(entry, _)| is_own(*entry)).map(|(_, changes)| changes.clone()).collect()
    }

    pub(super) fn oldest_ms(&self) -> Option<u64> {
        self.transactions.first().map(|transaction| transaction.time_ms)
    }

    /// Whether all rows are deleted before the [pieces](Self::pieces) apply.
    pub(super) fn truncates(&self) -> bool {
        self.transactions.iter().any(|transaction| transaction.changes.truncates)
    }

    /// The changes since the last truncation, in pieces of at most `limit` bytes or one chunk.
    pub(super) fn pieces(&self, limit: usize) -> Vec<Vec<&Chunk>> {
        let first = self.transactions.iter().rposition(|transaction| transaction.changes.truncates).unwrap_or(0);
        let (mut pieces, mut bytes) = (Vec::<Vec<&Chunk>>::new(), 0);
        for chunk in self.transactions[first..].iter().flat_map(|transaction| &transaction.changes.chunks) {
            bytes += chunk.bytes;
            match pieces.last_mut() {
                Some(piece) if bytes <= limit => piece.push(chunk),
                _ => {
                    pieces.push(vec![chunk]);
                    bytes = chunk.bytes;
                }
            }
        }
        pieces
    }
}

#[cfg(test)]
mod tests {
    use ancho_sources::changes::{Cascade, Operation, Unchanged};
    use arrow::array::{ArrayRef, Int64Array, RecordBatch};

    use super::{
        super::{budget::GROUP_BYTES, change_set::MERGE_ROW_BYTES, merge},
        *,
    };

    fn changes(value: i64, rows: usize) -> Changes {
        let column: ArrayRef = Arc::new(Int64Array::from(vec![value; rows]));
        let mut operations = vec![Operation::Upsert; rows];
        operations[0] = Operation::Delete;
        let unchanged = vec![Unchanged { row: 1, columns: vec![0], old_key_row: Some(0) }];
        Changes {
            rows: RecordBatch::try_from_iter([("k", column)]).unwrap(),
            operations,
            unchanged,
            cascades: vec![Cascade { row: 0, column: 0 }],
        }
    }

    fn set(values: &[i64], rows: usize) -> ChangeSet {
        let mut set = ChangeSet::default();
        for value in values {
            set.push(changes(*value, rows)).unwrap();
        }
        set
    }

    fn at(order: u64) -> Position {
        Position { token: order.to_string(), order: Some(order) }
    }

    #[test]
    fn a_batch_resumes_before_the_first_transaction_that_it_leaves() {
        let mut backlog = Backlog::default();
        assert!(backlog.up_to(u64::MAX).is_none());
        for (values, order) in [(vec![1], 10), (vec![], 15), (vec![2, 3], 20), (vec![], 30), (vec![], 25)] {
            backlog.push(set(&values, 2), at(order), 0);
        }
        let cut = |backlog: &Backlog, horizon| backlog.up_to(horizon).map(|batch| (batch.rows(), batch.position));
        assert_eq!(cut(&backlog, 9), None);
        assert_eq!(cut(&backlog, 19), Some((2, at(10))));
        assert_eq!(cut(&backlog, 20), Some((6, at(30))));
        let first = backlog.up_to(10).unwrap();
        backlog.remove(&first);
        assert_eq!(cut(&backlog, 20), Some((4, at(30))));
    }

    #[test]
    fn a_truncation_drops_the_changes_before_it() {
        let (mut backlog, mut truncating) = (Backlog::default(), set(&[2], 2));
        truncating.truncate();
        truncating.push(changes(3, 2)).unwrap();
        backlog.push(set(&[1], 2), at(1), 0);
        backlog.push(truncating, at(2), 0);
        backlog.push(set(&[4], 2), at(3), 0);
        assert!(!backlog.up_to(1).unwrap().truncates());
        let batch = backlog.up_to(3).unwrap();
        assert!(batch.truncates());
        let rows: Vec<_> = batch.pieces(usize::MAX)[0].iter().map(|chunk| chunk.load().unwrap().rows).collect();
        assert_eq!(rows, [changes(3, 2).rows, changes(4, 2).rows]);
    }

    #[test]
    fn coalesced_transactions_take_no_memory_and_commit_as_one() {
        let budget = Budget::default();
        let mut backlog = Backlog::within(&budget);
        for order in 1..=6_u64 {
            let mut set = ChangeSet::within(&budget);
            if order == 2 {
                set.truncate();
            }
            set.push(changes(order as i64, 2)).unwrap();
            set.delivered.push(order as i64);
            backlog.push(set, at(order * 10), order);
        }
        for (order, makes_room) in [(5, false), (10, true), (45, true), (45, false), (50, true)] {
            assert_eq!(backlog.coalesce(order).unwrap(), makes_room, "{order}");
        }
        assert_eq!(backlog.coalesced().0, 50);
        assert!(backlog.up_to(49).is_none());

        let batch = backlog.up_to(59).unwrap();
        assert!(batch.truncates());
        assert_eq!((batch.oldest_ms(), &batch.position), (Some(1), &at(50)));
        assert_eq!(batch.delivered(), HashSet::from([1, 2, 3, 4, 5]));
        let chunks: Vec<_> = batch.pieces(usize::MAX)[0].iter().map(|chunk| chunk.load().unwrap()).collect();
        let joined = merge::join(vec![changes(2, 2), changes(3, 2), changes(4, 2)]).unwrap();
        assert_eq!(chunks.len(), 2);
        assert!(chunks[0].rows == joined.rows && chunks[0].operations == joined.operations);
        assert_eq!(chunks[0].unchanged[2], Unchanged { row: 5, columns: vec![0], old_key_row: Some(4) });
        assert_eq!(chunks[1].rows, changes(5, 2).rows);
        drop(batch);

        assert!(backlog.coalesce(u64::MAX).unwrap());
        assert_eq!((budget.used(), backlog.bytes), (0, 0));
        let batch = backlog.up_to(60).unwrap();
        backlog.remove(&batch);
        assert_eq!(backlog.coalesced(), (0, 0));
    }

    #[test]
    fn the_tables_of_a_group_share_their_memory() {
        let (budget, chunk) = (Budget::default(), changes(0, 1 << 19));
        let mut backlogs: Vec<Backlog> = (0..31).map(|_| Backlog::within(&budget)).collect();
        for backlog in &mut backlogs {
            assert!(!backlog.is_full(), "a table without a backlog is always read");
            let mut set = ChangeSet::within(&budget);
            set.push(chunk.clone()).unwrap();
            backlog.push(set, at(1), 0);
        }
        assert!(backlogs.iter().all(Backlog::is_full));
        assert!(budget.used() < GROUP_BYTES + (5 << 20));
        drop(backlogs);
        assert_eq!(budget.used(), 0);
    }

    #[test]
    fn a_large_transaction_waits_on_disk_and_comes_back_in_pieces() {
        // Each chunk has a little over 4.5 MiB.
        let rows = 1 << 19;
        let budget = Budget::default();
        let mut large = ChangeSet::within(&budget);
        (0..8).for_each(|value| large.push(changes(value, rows)).unwrap());
        assert_eq!(budget.used() >> 20, 13, "three chunks are in memory");
        let mut backlog = Backlog::default();
        backlog.push(large, at(1), 0);
        assert!(backlog.is_full());
        let batch = backlog.up_to(1).unwrap();
        let pieces = batch.pieces((15 << 20) + 3 * rows * MERGE_ROW_BYTES);
        assert_eq!(pieces.iter().map(Vec::len).collect::<Vec<_>>(), [3, 3, 2]);
        let (read, written) = (pieces[2][1].load().unwrap(), changes(7, rows));
        assert!(read.rows == written.rows && read.operations == written.operations);
        assert_eq!((read.unchanged, read.cascades), (written.unchanged, written.cascades));
        backlog.remove(&batch);
        assert!(!backlog.is_full());
    }
}

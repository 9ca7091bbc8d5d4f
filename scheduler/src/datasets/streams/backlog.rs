//! The source transactions of one table that are received and not yet committed, in bounded memory.
use std::{
    collections::{HashSet, VecDeque},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use ancho_common::error::Result;
use ancho_sources::{
    changes::{Changes, Operation, Position},
    writes::Receipt,
};
use arrow::{
    array::{Array, ArrayRef, AsArray},
    datatypes::DataType,
};
use tokio::time::Instant;

use super::spill::{SpillFile, Spilled};

/// The stream is not read while whole transactions of this size wait.
const BACKLOG_BYTES: usize = 32 << 20;
/// What a transaction has beyond this size goes to disk.
const TRANSACTION_BYTES: usize = 16 << 20;
/// Once the tables of a group have so much in memory, both limits fall to [`SHARE_BYTES`]. With less, a table that the
/// others wait for could not catch up.
const GROUP_BYTES: usize = 128 << 20;
const SHARE_BYTES: usize = 256 << 10;
/// About what merging takes for each row.
const MERGE_ROW_BYTES: usize = 128;
/// About what an array takes besides its values.
const ARRAY_BYTES: usize = 128;

/// The bytes that the tables of a group have in memory.
#[derive(Debug, Clone, Default)]
pub(super) struct Budget(Arc<AtomicUsize>);

impl Budget {
    fn limit(&self, usual: usize) -> usize {
        if self.0.load(Ordering::Relaxed) < GROUP_BYTES { usual } else { SHARE_BYTES }
    }
}

/// A transaction's part of a [`Budget`].
#[derive(Debug, Default)]
struct Charge {
    budget: Budget,
    bytes: usize,
}

impl Charge {
    fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.budget.0.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.budget.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

/// Consecutive changes.
#[derive(Debug)]
pub(super) struct Chunk {
    /// Their size in memory while they are merged.
    bytes: usize,
    pub(super) has_deletes: bool,
    pub(super) lacks_values: bool,
    place: Place,
}

#[derive(Debug)]
enum Place {
    Memory(Changes),
    Disk(Spilled),
}

impl Chunk {
    pub(super) fn load(&self) -> Result<Changes> {
        match &self.place {
            Place::Memory(changes) => Ok(changes.clone()),
            Place::Disk(spilled) => spilled.read(),
        }
    }
}

/// The changes of one transaction.
#[derive(Debug, Default)]
pub(super) struct ChangeSet {
    /// All rows are deleted before the chunks apply.
    truncates: bool,
    chunks: Vec<Chunk>,
    rows: u64,
    bytes: usize,
    charge: Charge,
    file: Option<SpillFile>,
    /// The outbox entries that it delivered.
    delivered: Vec<i64>,
    /// The delivered rows that the source had already, each batch with one of those entries.
    kept: Vec<(i64, Changes)>,
    /// A statement waits for it to be committed.
    is_awaited: bool,
}

impl ChangeSet {
    pub(super) fn within(budget: &Budget) -> Self {
        Self { charge: Charge { budget: budget.clone(), bytes: 0 }, ..Self::default() }
    }

    pub(super) fn push(&mut self, changes: Changes) -> Result<()> {
        if changes.operations.is_empty() {
            return Ok(());
        }
        let values: usize = changes.rows.columns().iter().map(|column| ARRAY_BYTES + slice_bytes(column)).sum();
        let unchanged: usize = changes.unchanged.iter().map(|u| size_of_val(u) + size_of_val(&u.columns[..])).sum();
        let bytes = values + changes.operations.len() + unchanged;
        self.rows += changes.operations.len() as u64;
        self.bytes += bytes;
        if self.bytes > self.charge.budget.limit(TRANSACTION_BYTES) && self.file.is_none() {
            self.file = Some(SpillFile::create()?);
        }
        let (has_deletes, lacks_values) = (changes.operations.contains(&Operation::Delete), unchanged > 0);
        let merge_bytes = bytes + changes.operations.len() * MERGE_ROW_BYTES;
        let place = match &mut self.file {
            Some(file) => Place::Disk(file.append(&changes)?),
            None => {
                self.charge.add(bytes);
                Place::Memory(changes)
            }
        };
        self.chunks.push(Chunk { bytes: merge_bytes, has_deletes, lacks_values, place });
        Ok(())
    }

    pub(super) fn truncate(&mut self) {
        let (delivered, is_awaited) = (std::mem::take(&mut self.delivered), self.is_awaited);
        *self = Self { truncates: true, delivered, is_awaited, ..Self::within(&self.charge.budget) };
    }

    pub(super) fn acknowledge(&mut self, receipt: Receipt) {
        self.is_awaited |= receipt.entries.is_empty();
        self.bytes += size_of_val(&receipt.entries[..]);
        self.delivered.extend(receipt.entries);
    }

    pub(super) fn keep(&mut self, entry: i64, changes: Changes) {
        self.bytes += changes.rows.get_array_memory_size();
        self.kept.push((entry, changes));
    }

    pub(super) fn is_large(&self) -> bool {
        self.file.is_some()
    }

    fn is_empty(&self) -> bool {
        self.chunks.is_empty() && !self.truncates && self.delivered.is_empty() && !self.is_awaited
    }

    /// A transaction without rows takes memory too.
    fn weight(&self) -> usize {
        self.bytes + size_of::<SourceTransaction>()
    }
}

/// The size of an array's own values. Small transactions are slices of one batch, whose buffers they share.
fn slice_bytes(array: &ArrayRef) -> usize {
    if let Some(list) = array.as_list_opt::<i32>() {
        let offsets = list.value_offsets();
        let (first, end) = (offsets[0] as usize, offsets[list.len()] as usize);
        return size_of_val(offsets) + slice_bytes(&list.values().slice(first, end - first));
    }
    let viewed = match array.data_type() {
        DataType::Utf8View => array.as_string_view().total_buffer_bytes_used(),
        DataType::BinaryView => array.as_binary_view().total_buffer_bytes_used(),
        _ => 0,
    };
    viewed + array.to_data().get_slice_memory_size().unwrap_or_else(|_| array.get_array_memory_size())
}

/// A transaction that the source has committed.
#[derive(Debug)]
pub(super) struct SourceTransaction {
    changes: ChangeSet,
    position: Position,
    /// When it was committed, in milliseconds since the epoch.
    pub(super) time_ms: u64,
    pub(super) arrived: Instant,
}

impl SourceTransaction {
    pub(super) fn order(&self) -> u64 {
        order_of(&self.position)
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
}

impl Backlog {
    pub(super) fn within(budget: &Budget) -> Self {
        Self { budget: budget.clone(), ..Self::default() }
    }

    /// Notes that the stream has come to `position`, with these changes since the one before.
    pub(super) fn push(&mut self, mut changes: ChangeSet, position: Position, time_ms: u64) {
        self.receives_large = false;
        if !changes.is_empty() {
            self.bytes += changes.weight();
            self.awaited += usize::from(changes.is_awaited);
            changes.chunks.shrink_to_fit();
            changes.charge.add(size_of::<SourceTransaction>() + position.token.len());
            let transaction =
                SourceTransaction { changes, position: position.clone(), time_ms, arrived: Instant::now() };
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
        for transaction in self.transactions.drain(..committed.transactions.len()) {
            self.bytes -= transaction.changes.weight();
            self.awaited -= usize::from(transaction.changes.is_awaited);
        }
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
    use ancho_sources::changes::Unchanged;
    use arrow::array::{Int64Array, RecordBatch};

    use super::*;

    fn changes(value: i64, rows: usize) -> Changes {
        let column: ArrayRef = Arc::new(Int64Array::from(vec![value; rows]));
        let mut operations = vec![Operation::Upsert; rows];
        operations[0] = Operation::Delete;
        let unchanged = vec![Unchanged { row: 1, columns: vec![0], old_key_row: Some(0) }];
        Changes { rows: RecordBatch::try_from_iter([("k", column)]).unwrap(), operations, unchanged }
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
        assert!(budget.0.load(Ordering::Relaxed) < GROUP_BYTES + (5 << 20));
        drop(backlogs);
        assert_eq!(budget.0.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn a_large_transaction_waits_on_disk_and_comes_back_in_pieces() {
        // Each chunk has a little over 4.5 MiB.
        let rows = 1 << 19;
        let large = set(&[0, 1, 2, 3, 4, 5, 6, 7], rows);
        assert_eq!(large.chunks.iter().filter(|chunk| matches!(chunk.place, Place::Memory(_))).count(), 3);
        let mut backlog = Backlog::default();
        backlog.push(large, at(1), 0);
        assert!(backlog.is_full());
        let batch = backlog.up_to(1).unwrap();
        let pieces = batch.pieces((15 << 20) + 3 * rows * MERGE_ROW_BYTES);
        assert_eq!(pieces.iter().map(Vec::len).collect::<Vec<_>>(), [3, 3, 2]);
        let (read, written) = (pieces[2][1].load().unwrap(), changes(7, rows));
        assert!(read.rows == written.rows && read.operations == written.operations);
        assert_eq!(read.unchanged, written.unchanged);
        backlog.remove(&batch);
        assert!(!backlog.is_full());
    }
}

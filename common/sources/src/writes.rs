//! Writes to a source table: batches of pending rows (write-back), and whole statements (write-through).
use ancho_core::error::Result;
use ancho_macros::async_trait;
use arrow::array::RecordBatch;

/// The outbox entries that one source transaction delivered. It travels in the change stream with that transaction.
/// One without entries only marks a place in the stream that somebody waits for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Receipt {
    pub entries: Vec<i64>,
}

impl Receipt {
    /// Eight big-endian bytes for each entry. Sources store this form.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.entries.iter().flat_map(|entry| entry.to_be_bytes()).collect()
    }

    #[must_use]
    pub fn decode(bytes: &[u8]) -> Self {
        let entries = bytes.chunks(8).filter_map(|entry| entry.try_into().ok()).map(i64::from_be_bytes);
        Self { entries: entries.collect() }
    }
}

/// The last batch that a source has committed for a subscriber.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LastBatch {
    pub number: i64,
    pub receipt: Receipt,
}

/// Rows to bring into the source, each key once. They are numbered through `deletes` and then `upserts`.
#[derive(Debug, Clone)]
pub struct Delivery {
    pub key: Vec<String>,
    /// The key columns.
    pub deletes: RecordBatch,
    pub upserts: RecordBatch,
    /// For each row, the entries that it settles.
    pub entries: Vec<Vec<i64>>,
}

/// What a source made of a [`Delivery`]. Rows that are neither rejected nor in the receipt were not tried.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Delivered {
    pub receipt: Receipt,
    /// The numbers of rows, with the source's errors.
    pub rejected: Vec<(usize, String)>,
}

/// The row changes of one statement.
#[derive(Debug, Clone, Default)]
pub struct RowChanges {
    pub key: Vec<String>,
    /// The rows to delete or update, as the statement read them. It conflicts unless the source has just these.
    pub expected: Option<RecordBatch>,
    /// The key columns.
    pub deletes: Option<RecordBatch>,
    /// The key columns and those that change.
    pub updates: Option<RecordBatch>,
    /// Columns that are left out get the source's defaults.
    pub inserts: Option<RecordBatch>,
    /// The statement found none of the inserted keys, so it conflicts if the source has one.
    pub expects_new_keys: bool,
    /// What the statement reports.
    pub rows: u64,
}

/// What a source made of [`RowChanges`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Staged {
    /// The rows that it changed.
    pub rows: u64,
    /// The request was committed before, with this count, so nothing was applied now.
    pub was_committed: bool,
}

/// A connection to one source table. After an error, or a call that was dropped, it must not be used.
#[async_trait]
pub trait SourceWriter: Send + Sync {
    /// The last batch of a subscriber; number 0 before the first.
    async fn last_batch(&self, subscriber: &str) -> Result<LastBatch>;

    /// Commits the rows that the source accepts, with their receipt, as the batch that follows number `after`.
    /// It is `Conflict` if another batch has followed that one, which fences a former leader.
    async fn deliver(&self, subscriber: &str, after: i64, delivery: &Delivery) -> Result<Delivered>;

    /// Applies changes in a transaction that stays open, unless `request` was committed before.
    async fn stage(&self, request: &str, changes: &RowChanges) -> Result<Staged>;

    /// Commits what is staged. The error is `Unknown` if it may have been committed.
    async fn commit(&self) -> Result<()>;

    /// Whether `request` was committed. It waits for a transaction that is still open, so the answer is final.
    async fn was_committed(&self, request: &str) -> Result<bool>;

    /// Puts an empty receipt into the subscriber's stream. A stream at the returned order has all earlier commits.
    async fn mark(&self, subscriber: &str) -> Result<u64>;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_receipt_keeps_its_stored_form() {
        let receipt = Receipt { entries: vec![1, -2] };
        assert_eq!(hex::encode(receipt.encode()), "0000000000000001fffffffffffffffe");
        assert_eq!(Receipt::decode(&receipt.encode()), receipt);
        assert_eq!(Receipt::decode(b"short"), Receipt::default());
    }
}

//! Change streams: the committed transactions of a source table, in order, from a stored position on.
pub mod shared_log;

use std::fmt::Debug;

use ancho_core::{error::Result, source::remote::Remote};
use ancho_macros::async_trait;
use arrow::{
    array::{ArrayRef, RecordBatch},
    datatypes::SchemaRef,
};

use self::shared_log::SharedLog;
use crate::table::SourceTableRef;

/// Gives the sources of the other subscriptions to a log, as they are at the time of the call.
pub type Others<'a> = dyn Fn() -> Vec<Remote> + Send + Sync + 'a;

/// A place in a change stream. It commits with the rows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    /// What the connector needs to resume after it. It is short and contains no secrets.
    pub token: String,
    /// Orders the positions of all streams of one [`ChangeSource::group`].
    pub order: Option<u64>,
}

/// What a change does to the row with its key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Inserts or replaces it.
    Upsert,
    /// Deletes it. Only the key columns have values.
    Delete,
}

/// Columns that an update did not send, because they did not change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unchanged {
    /// The upsert, in whose row these columns are NULL.
    pub row: usize,
    pub columns: Vec<usize>,
    /// If the update changed the key: the delete of the old key, earlier in the batch. The values are those that this
    /// row had before it was deleted.
    pub old_key_row: Option<usize>,
}

/// Consecutive changes. An update of the key is a delete and an upsert.
#[derive(Debug, Clone)]
pub struct Changes {
    /// The followed columns, all nullable.
    pub rows: RecordBatch,
    /// One for each row.
    pub operations: Vec<Operation>,
    /// In the order of their rows.
    pub unchanged: Vec<Unchanged>,
    /// In the order of their rows.
    pub cascades: Vec<Cascade>,
}

impl Changes {
    /// Changes that have all their values, and no cascades.
    #[must_use]
    pub fn new(rows: RecordBatch, operations: Vec<Operation>) -> Self {
        Self { rows, operations, unchanged: Vec::new(), cascades: Vec::new() }
    }
}

/// A row of [`Changes`] that stands for all rows with its value in one column, as a foreign key changes them. Its
/// [`Operation::Delete`] deletes them, and its [`Operation::Upsert`] sets the column to NULL.
///
/// Only a table with a key has any. Its updates
/// have all values, and the cascades of a column all do the same. So their order among themselves does not matter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cascade {
    pub row: usize,
    pub column: usize,
}

/// An item of a change stream. `Changes`, `Truncate`, `Receipt` and `Kept` belong to the next `Commit`.
#[derive(Debug, Clone)]
pub enum Event {
    /// At most a few MiB; a large transaction has many.
    Changes(Changes),
    /// All rows are deleted.
    Truncate,
    /// The transaction is one of this subscriber's own, and has this [receipt](crate::writes::Receipt).
    Receipt(crate::writes::Receipt),
    /// Delivered rows that the source had already and did not write again, so that they cause no `Changes`.
    Kept {
        /// An entry of the transaction's receipt. Any user of the source can send this event, but none knows an entry.
        entry: i64,
        /// The source's rows, as upserts.
        changes: Changes,
    },
    /// Ends one or more whole source transactions. Without changes, it reports that the stream has come this far.
    /// In a [`ChangeSource::group`] it ends at most one with changes, so that all streams can stop at the same place.
    Commit {
        position: Position,
        /// When the source committed the last of them, in milliseconds since the epoch.
        source_time_ms: Option<i64>,
    },
    /// The source's columns or key are no longer the followed ones, or its rows changed without changes in the stream.
    /// The stream ends, and the table needs a new initial copy.
    SchemaChanged {
        /// What differs, for the log and the status.
        detail: String,
    },
}

/// The state from which a new change stream starts.
#[derive(Debug)]
pub struct InitialCopy {
    /// The rows at `position`. It has no splits if the stream itself delivers them.
    pub table: SourceTableRef,
    pub position: Position,
}

/// The columns to follow.
#[derive(Debug, Clone)]
pub struct Followed {
    /// Columns of the source, by name, with the types of [`InitialCopy::table`].
    pub schema: SchemaRef,
    pub primary_key: Vec<String>,
    /// The dataset takes all columns, so a new one is a change of the schema.
    pub all_columns: bool,
}

/// How a table goes on after a change of its columns.
#[derive(Debug)]
pub struct Evolution {
    pub position: Position,
    /// The new columns in which the stored rows are not NULL, each with its one value.
    pub defaults: Vec<(String, ArrayRef)>,
}

impl From<Position> for Evolution {
    fn from(position: Position) -> Self {
        Self { position, defaults: Vec::new() }
    }
}

/// The change log of one source table. Errors of kind `Unavailable` are transient.
#[async_trait]
pub trait ChangeSource: Debug + Send + Sync {
    /// Equal for tables whose transactions can span each other.
    fn group(&self) -> Option<String>;

    /// The table as it is now, with the columns that the stream can deliver.
    async fn describe(&self) -> Result<SourceTableRef>;

    /// As [`describe`](Self::describe), for a stored table. A source without a schema gives the columns that it has, and
    /// those that its stream has met since, instead of inferring them again.
    async fn describe_at(&self, _position: &Position, _stored: &SchemaRef) -> Result<SourceTableRef> {
        self.describe().await
    }

    /// After a value did not fit a type that a sample gave: has [`describe`](Self::describe) infer the types from all
    /// rows. Returns whether the source takes samples.
    fn infer_from_all_rows(&self) -> bool {
        false
    }

    /// Has the source keep its changes from now on for `subscriber`, and discards an earlier subscription of that name.
    /// A subscriber is a name of at most 48 lower-case letters, digits and underscores.
    async fn subscribe(&self, subscriber: &str, primary_key: &[String]) -> Result<InitialCopy>;

    /// The changes after `position`. It is `Corrupt` if the source no longer has all of them.
    async fn follow(&self, subscriber: &str, position: &Position, columns: &Followed) -> Result<Box<dyn ChangeStream>>;

    /// The [`Position::order`] that a stream has reached once it has delivered all that is committed now.
    async fn end_order(&self) -> Result<Option<u64>> {
        Ok(None)
    }

    /// Whether the table has changed since `position` in a way that its log does not carry. A stream notices that late.
    async fn is_outdated(&self, _subscriber: &str, _position: &Position, _columns: &Followed) -> Result<bool> {
        Ok(false)
    }

    /// Whether the [`InitialCopy`] has no rows: they are what the stream delivers from there to its first commit.
    fn replays(&self) -> bool {
        false
    }

    /// Whether a new copy would have all rows. It is `Corrupt` if the source has lost changes that it would replay.
    async fn check_history(&self) -> Result<()> {
        Ok(())
    }

    /// For a subscription without an open stream: keeps it from making the source's own writes fail, as a stream does.
    /// Returns once it no longer can.
    async fn guard(&self, _subscriber: &str) -> Result<()> {
        Ok(())
    }

    /// Why a stream that is opened now might miss changes, and the remedy.
    async fn missed_changes(&self) -> Result<Option<String>> {
        Ok(None)
    }

    /// What the user should know about the rows at `position`. It does not contact the source.
    fn warning(&self, _position: &Position) -> Option<String> {
        None
    }

    /// Frees what the source keeps for `subscriber`, if anything.
    async fn unsubscribe(&self, subscriber: &str) -> Result<()>;

    /// Equal for subscriptions that one [`SharedLog`] can serve. Those of one cluster differ only after the last
    /// underscore of their subscribers.
    fn log(&self, _subscriber: &str) -> Option<String> {
        None
    }

    /// As [`subscribe`](Self::subscribe), to the shared log.
    async fn join(&self, subscriber: &str, primary_key: &[String]) -> Result<InitialCopy> {
        self.subscribe(subscriber, primary_key).await
    }

    /// As [`follow`](Self::follow), through the shared log. The position has to be durable.
    async fn follow_shared(
        &self,
        _log: &SharedLog,
        subscriber: &str,
        position: &Position,
        columns: &Followed,
    ) -> Result<Box<dyn ChangeStream>> {
        self.follow(subscriber, position, columns).await
    }

    /// As [`unsubscribe`](Self::unsubscribe). It also frees the parts of the shared log that the others do not need.
    async fn leave(&self, subscriber: &str, _others: &Others<'_>) -> Result<()> {
        self.unsubscribe(subscriber).await
    }

    /// As [`guard`](Self::guard), for all subscriptions to the log.
    async fn guard_log(&self, subscriber: &str) -> Result<()> {
        self.guard(subscriber).await
    }

    /// How much of its log the source keeps for this subscription and those that share it.
    async fn held_bytes(&self, _subscriber: &str) -> Result<Option<u64>> {
        Ok(None)
    }

    /// After a change of the schema: the position from which to follow the present `columns`, if the rows at `position`
    /// are right once they are cast to those, with a constant in new ones. `None` calls for a new copy.
    async fn evolve(&self, _subscriber: &str, _position: &Position, _columns: &Followed) -> Result<Option<Evolution>> {
        Ok(None)
    }

    /// The rows at `position` have no transaction beyond this order. Those of a copy can be ahead of its position.
    fn settles_at(&self, position: &Position) -> Option<u64> {
        position.order
    }

    /// The same for a finished copy whose position cannot tell how far its rows are ahead; `None` if it can.
    async fn copy_settles_at(&self, _position: &Position) -> Result<Option<u64>> {
        Ok(None)
    }

    /// Whether it takes an empty key. An upsert then adds a row, and a delete has all columns and removes one equal row.
    fn follows_without_key(&self) -> bool {
        false
    }
}

/// An open change stream. It buffers a bounded amount, and stays connected while it is not polled.
#[async_trait]
pub trait ChangeStream: Send {
    /// Waits for the next event. Dropping the future loses nothing.
    async fn next(&mut self) -> Result<Event>;

    /// Lets the source discard the changes up to `position`, which are durable.
    fn confirm(&mut self, position: &Position);
}

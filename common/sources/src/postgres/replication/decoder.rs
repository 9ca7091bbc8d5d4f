//! Turns `pgoutput` messages into events. Consecutive transactions share one Arrow batch, and each gets a slice of it.
#[cfg(test)]
mod tests;

use std::sync::Arc;

use ancho_common::error::{Error, Result};
use arrow::{
    array::RecordBatch,
    datatypes::{Field, Schema, SchemaRef},
};

use super::{
    Stop,
    pgoutput::{Message, RelationColumn, Value},
    position::{Fingerprint, Token},
    wire::{Lsn, malformed},
};
use crate::{
    changes::{Changes, Event, Followed, Operation, Unchanged},
    postgres::{catalog::Description, column::ColumnBuilder, kept},
    writes::Receipt,
};

/// A batch is full at this many bytes of values, or this many rows or events.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_ITEMS: usize = 8192;

/// A followed column.
struct Output {
    name: String,
    type_oid: u32,
    type_modifier: i32,
    is_key: bool,
    /// Its index in the rows of the last `Relation` message.
    place: usize,
    builder: ColumnBuilder,
}

/// An event whose rows are still in the builders.
enum Pending {
    Changes {
        operations: Vec<Operation>,
        unchanged: Vec<Unchanged>,
    },
    Truncate,
    Receipt(Receipt),
    Kept {
        entry: i64,
        changes: Changes,
    },
    /// It has a time if it ends changes.
    Commit {
        end: Lsn,
        time_ms: Option<i64>,
    },
}

pub(super) struct Decoder {
    table: u32,
    partitioned: bool,
    /// The prefix of the messages that are receipts.
    subscriber: Option<String>,
    /// The table's columns, if a new one changes the schema.
    all_columns: Option<Vec<String>>,
    schema: SchemaRef,
    outputs: Vec<Output>,
    kept: kept::Decoder,
    /// How many columns the last `Relation` message had.
    width: Option<usize>,
    /// The position of the last commit or progress.
    token: Token,
    /// Within a transaction: whether it has changed the table.
    transaction: Option<bool>,
    pending: Vec<Pending>,
    rows: usize,
    bytes: usize,
}

impl Decoder {
    /// Decodes the changes after `token`.
    pub(super) fn new(table: &Description, followed: &Followed, token: Token) -> Result<Self, Stop> {
        if followed.primary_key.is_empty() || followed.primary_key.iter().any(|k| followed.schema.index_of(k).is_err())
        {
            return Err(Error::invalid("`refresh_mode: changes` needs a key among the selected columns").into());
        }
        let (mut outputs, mut fields, mut types) = (Vec::new(), Vec::new(), Vec::new());
        for field in followed.schema.fields() {
            let name = field.name();
            let column = table.columns.iter().find(|column| column.name == *name).ok_or_else(|| dropped(name))?;
            if column.generated {
                return Err(
                    Error::unsupported(format!("PostgreSQL does not replicate the generated column `{name}`")).into()
                );
            }
            let pg_type = column.pg_type.as_ref().filter(|pg_type| pg_type.data_type() == *field.data_type());
            let pg_type = pg_type.ok_or_else(|| retyped(name))?;
            types.push((column.type_oid, pg_type.clone()));
            outputs.push(Output {
                name: name.clone(),
                type_oid: column.type_oid,
                type_modifier: column.type_modifier,
                is_key: followed.primary_key.contains(name),
                place: 0,
                builder: ColumnBuilder::new(name, pg_type),
            });
            fields.push(Field::new(name, field.data_type().clone(), true));
        }
        let schema = Arc::new(Schema::new(fields));
        Ok(Self {
            table: table.oid,
            partitioned: table.kind == 'p',
            subscriber: None,
            all_columns: followed.all_columns.then(|| table.columns.iter().map(|c| c.name.clone()).collect()),
            kept: kept::Decoder { schema: Arc::clone(&schema), types },
            schema,
            outputs,
            width: None,
            token,
            transaction: None,
            pending: Vec::new(),
            rows: 0,
            bytes: 0,
        })
    }

    /// The same, reporting the receipts of this subscriber.
    pub(super) fn with_receipts_of(self, subscriber: &str) -> Self {
        Self { subscriber: Some(subscriber.to_owned()), ..self }
    }

    /// All transactions up to here have been decoded.
    pub(super) fn received(&self) -> Lsn {
        self.token.lsn
    }

    pub(super) fn set_fingerprint(&mut self, fingerprint: Fingerprint) {
        self.token.fingerprint = fingerprint;
    }

    pub(super) fn has_events(&self) -> bool {
        !self.pending.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.bytes >= BATCH_BYTES || self.rows >= BATCH_ITEMS || self.pending.len() >= BATCH_ITEMS
    }

    /// Takes the next message. After an error the decoder must not be used.
    pub(super) fn push(&mut self, message: Message<'_>) -> Result<(), Stop> {
        match message {
            Message::Begin => self.transaction = Some(false),
            Message::Commit { end, time_ms } => match self.transaction.take() {
                Some(true) => {
                    self.token.lsn = end;
                    self.pending.push(Pending::Commit { end, time_ms: Some(time_ms) });
                }
                _ => self.progress(end),
            },
            Message::Keepalive { end } if self.transaction.is_none() => self.progress(end),
            Message::Relation { table, columns } if table == self.table => self.relation(&columns)?,
            Message::Row { table, old, new } if table == self.table => self.row(old.as_deref(), new.as_deref())?,
            Message::Truncate { tables } if tables.contains(&self.table) => {
                self.transaction = Some(true);
                self.pending.push(Pending::Truncate);
            }
            Message::Emitted { prefix, content } if self.subscriber.as_ref() == Some(&prefix) => {
                self.transaction = Some(true);
                self.bytes += content.len();
                self.pending.push(Pending::Receipt(Receipt::decode(content)));
            }
            Message::Emitted { prefix, content }
                if self.subscriber.as_deref().is_some_and(|subscriber| kept::prefix(subscriber) == prefix) =>
            {
                if let Some((entry, changes)) = self.kept.decode(content) {
                    self.transaction = Some(true);
                    self.bytes += content.len();
                    self.pending.push(Pending::Kept { entry, changes });
                }
            }
            // A publication that the user named can have other tables.
            _ => {}
        }
        Ok(())
    }

    /// The events since the last call.
    pub(super) fn finish(&mut self) -> Result<Vec<Event>> {
        let columns = self.outputs.iter_mut().map(|output| output.builder.finish()).collect::<Result<Vec<_>>>()?;
        let batch = RecordBatch::try_new(self.schema.clone(), columns)
            .map_err(|error| Error::internal(format!("changed rows do not match their columns: {error}")))?;
        (self.rows, self.bytes) = (0, 0);
        let (token, mut offset) = (self.token, 0);
        let events = self.pending.drain(..).map(|pending| match pending {
            Pending::Changes { operations, unchanged } => {
                let rows = batch.slice(offset, operations.len());
                offset += operations.len();
                Event::Changes(Changes { rows, operations, unchanged })
            }
            Pending::Truncate => Event::Truncate,
            Pending::Receipt(receipt) => Event::Receipt(receipt),
            Pending::Kept { entry, changes } => Event::Kept { entry, changes },
            Pending::Commit { end, time_ms } => {
                Event::Commit { position: Token { lsn: end, ..token }.position(), source_time_ms: time_ms }
            }
        });
        Ok(events.collect())
    }

    fn progress(&mut self, end: Lsn) {
        // The server starts reading at the slot's position, which can be before ours.
        if end > self.token.lsn {
            self.token.lsn = end;
            if matches!(self.pending.last(), Some(Pending::Commit { time_ms: None, .. })) {
                self.pending.pop();
            }
            self.pending.push(Pending::Commit { end, time_ms: None });
        }
    }

    fn relation(&mut self, columns: &[RelationColumn]) -> Result<(), Stop> {
        for output in &mut self.outputs {
            let name = &output.name;
            output.place = columns.iter().position(|column| column.name == *name).ok_or_else(|| dropped(name))?;
            let column = &columns[output.place];
            if (column.type_oid, column.type_modifier) != (output.type_oid, output.type_modifier) {
                return Err(retyped(name));
            }
            // What is logged depends on the identities of the partitions, which only the catalog has.
            if output.is_key && !column.identity && !self.partitioned {
                return Err(Stop::SchemaChanged(format!("the replica identity no longer covers `{name}`")));
            }
        }
        if let Some(known) = &self.all_columns
            && let Some(column) = columns.iter().find(|column| !known.contains(&column.name))
        {
            return Err(Stop::SchemaChanged(format!("column `{}` was added", column.name)));
        }
        self.width = Some(columns.len());
        Ok(())
    }

    fn row(&mut self, old: Option<&[Value<'_>]>, new: Option<&[Value<'_>]>) -> Result<(), Stop> {
        if old.iter().any(|row| Some(row.len()) != self.width) || new.iter().any(|row| Some(row.len()) != self.width) {
            return Err(malformed("a row does not match its relation").into());
        }
        self.transaction = Some(true);
        let (mut operations, mut unchanged) = match self.pending.pop() {
            Some(Pending::Changes { operations, unchanged }) => (operations, unchanged),
            other => {
                self.pending.extend(other);
                (Vec::new(), Vec::new())
            }
        };
        let mut old_key_row = None;
        if let Some(old) = old.filter(|old| new.is_none_or(|new| self.key_differs(old, new))) {
            for output in &mut self.outputs {
                let value = if output.is_key { old[output.place] } else { Value::Null };
                self.bytes += output.append(value)?;
            }
            old_key_row = Some(operations.len());
            operations.push(Operation::Delete);
            self.rows += 1;
        }
        if let Some(new) = new {
            let mut columns = Vec::new();
            for (index, output) in self.outputs.iter_mut().enumerate() {
                // The old row has the TOASTed values of the replica identity.
                let value = match (new[output.place], old.map(|old| old[output.place])) {
                    (Value::Unchanged, Some(Value::Binary(bytes))) => Value::Binary(bytes),
                    (value, _) => value,
                };
                if value == Value::Unchanged {
                    columns.push(index);
                }
                self.bytes += output.append(value)?;
            }
            if !columns.is_empty() {
                unchanged.push(Unchanged { row: operations.len(), columns, old_key_row });
            }
            operations.push(Operation::Upsert);
            self.rows += 1;
        }
        self.pending.push(Pending::Changes { operations, unchanged });
        Ok(())
    }

    fn key_differs(&self, old: &[Value<'_>], new: &[Value<'_>]) -> bool {
        let mut places = self.outputs.iter().filter(|output| output.is_key).map(|output| output.place);
        places.any(|place| new[place] != Value::Unchanged && new[place] != old[place])
    }
}

impl Output {
    /// Returns about how many bytes the value takes.
    fn append(&mut self, value: Value<'_>) -> Result<usize, Stop> {
        let name = &self.name;
        let bytes = match value {
            Value::Binary(bytes) => Some(bytes),
            Value::Unchanged if self.is_key => {
                let detail = format!("an update lacks its TOASTed key `{name}`, as before PostgreSQL 14.2");
                return Err(Stop::SchemaChanged(detail));
            }
            Value::Null | Value::Unchanged => None,
            Value::Text(_) => return Err(malformed(&format!("column `{name}` was not sent in binary")).into()),
        };
        self.builder.append(bytes)?;
        Ok(8 + bytes.map_or(0, <[u8]>::len))
    }
}

fn dropped(column: &str) -> Stop {
    Stop::SchemaChanged(format!("column `{column}` was dropped or renamed"))
}

fn retyped(column: &str) -> Stop {
    Stop::SchemaChanged(format!("column `{column}` has another type"))
}

//! One followed collection: turns its events into changes.
use std::{mem, sync::Arc};

use ancho_core::{
    error::Result,
    source::remote::{
        Remote,
        mapping::sets_null,
        mongodb::{Options, collection_name},
    },
};
use arrow::datatypes::Schema;

use super::{added, feed::Change, position::OplogToken};
use crate::{
    changes::{Changes, Event, Operation, shared_log::Follower},
    documents::{EXTRA, Inference, MAX_COLUMNS, Rows, Value, misfits_declared_type},
    mongo::{
        decoding::Decoder,
        values::{self, ID, Ids},
    },
};

pub(super) struct Table {
    remote: Remote,
    pub(super) collection: String,
    /// Of its last commit.
    pub(super) token: OplogToken,
    /// Whether it has changes since then.
    pub(super) is_touched: bool,
    pub(super) events: Vec<Event>,
    decoder: Decoder,
    depth: usize,
    /// How many more fields can get columns.
    spare_columns: usize,
    rows: Rows,
    operations: Vec<Operation>,
}

impl Table {
    pub(super) fn new(follower: &Follower) -> Result<Self> {
        let Follower { remote, position, columns, .. } = follower;
        let fields: Vec<_> =
            columns.schema.fields().iter().map(|field| field.as_ref().clone().with_nullable(true)).collect();
        let collection = collection_name(remote)?.1;
        Ok(Self {
            remote: remote.clone(),
            decoder: Decoder::new(&collection),
            collection,
            token: OplogToken::of(position)?,
            is_touched: false,
            events: Vec::new(),
            depth: Options::resolve(remote)?.unnest_depth,
            spare_columns: if columns.all_columns { (MAX_COLUMNS + 1).saturating_sub(fields.len()) } else { 0 },
            rows: Rows::new(Arc::new(Schema::new(fields)), &[]).misfits_as_null(sets_null(remote), vec![ID.to_owned()]),
            operations: Vec::new(),
        })
    }

    /// Returns why the table cannot take the change with its present columns, if so.
    pub(super) fn apply(&mut self, change: &Change) -> Result<Option<String>> {
        let (document, operation) = match (&change.full_document, &change.document_key) {
            (Some(document), _) => (self.decoder.decode(document)?, Operation::Upsert),
            (None, Some(key)) => (self.decoder.decode(key)?, Operation::Delete),
            (None, None) => return Ok(Some(format!("the collection has had a {}", change.operation_type))),
        };
        if ![Ids::MIXED, Ids::of(&document)].contains(&self.token.ids) {
            return Ok(Some("an `_id` has another type than the others".to_owned()));
        }
        let document = values::document(document, Some(self.token.ids), self.depth);
        let new = document
            .iter()
            .filter(|(name, value)| *value != Value::Null && !self.rows.has_column(name) && Inference::is_column(name));
        let new: Vec<_> = new.take(self.spare_columns).cloned().collect();
        if let Some((name, _)) = new.first() {
            let mut inference = Inference::default();
            inference.add(&new);
            let fields = inference.schema(&[]).fields().iter().filter(|field| field.name() != EXTRA).cloned().collect();
            added::record(&self.remote, &self.token, fields);
            return Ok(Some(format!("field {name} is new")));
        }
        match self.rows.append(&document) {
            Ok(()) => self.operations.push(operation),
            Err(error) if misfits_declared_type(&self.remote, &document) => return Err(error),
            // A new copy infers a type that holds it.
            Err(error) => return Ok(Some(error.message)),
        }
        self.is_touched = true;
        Ok(None)
    }

    pub(super) fn flush(&mut self) -> Result<()> {
        if !self.rows.is_empty() {
            let (rows, operations) = (self.rows.finish()?, mem::take(&mut self.operations));
            self.events.push(Event::Changes(Changes::new(rows, operations)));
        }
        Ok(())
    }

    /// Reports how far the stream has come, unless it has changes that are still open.
    pub(super) fn advance(&mut self, time: u64) -> Result<()> {
        if self.is_touched || self.token.time >= time { Ok(()) } else { self.commit(time, None) }
    }

    pub(super) fn commit(&mut self, time: u64, source_time_ms: Option<i64>) -> Result<()> {
        self.flush()?;
        (self.token.time, self.is_touched) = (time, false);
        self.events.push(Event::Commit { position: self.token.position(), source_time_ms });
        Ok(())
    }
}

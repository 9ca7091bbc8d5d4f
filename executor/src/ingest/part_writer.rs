//! Rows of one partition of one write: held back while they are few, written to files when they are many.
mod updates;

use std::sync::Arc;

use ancho_core::{
    alter::uncommitted,
    error::{Condition, Error, Result},
};
use arrow::{array::RecordBatch, compute::concat_batches, datatypes::SchemaRef};
use cayenne::{Partition, StagedWriter, TransactionPart, TransactionSummary, WriteSummary};
use tokio::sync::Semaphore;

use super::{
    encoders::{Buffered, EncoderPermit, Encoders, OpenPart, counted_columns},
    open_write::WriteForm,
    runs::{Runs, ZONE_ROWS},
};
use crate::storage::{edits, from_storage};

/// An open file is given to a waiting part at the latest when so many bytes went into it.
const FAIR_FILE_BYTES: usize = 64 << 20;
/// Ending a file of no more bytes is waiting for the disk rather than encoding, and needs no turn.
const SMALL_FILE_BYTES: usize = 256 << 10;
/// A single sender's rows wait up to this size while files are plentiful: they need no sorting into runs.
const SINGLE_SENDER_BYTES: usize = 4 << 20;
/// Small batches are joined up to this many rows before they are encoded.
const JOINED_ROWS: usize = ZONE_ROWS;

/// The writer of one part.
pub(super) struct PartWriter {
    table: String,
    doing: String,
    writer: StagedWriter,
    encoders: Arc<Encoders>,
    /// Shared by the parts of the write, and never closed. Nobody who has a turn waits for another part.
    turns: Arc<Semaphore>,
    columns: u32,
    partition: Partition,
    schema: SchemaRef,
    /// The first rows or updates have come, which decide on `schema`.
    has_begun: bool,
    held: Runs,
    held_bytes: Buffered,
    /// There exactly while a file is open.
    permit: Option<EncoderPermit>,
    file_bytes: usize,
    /// Rows in the open file, which tell where its zones begin.
    file_rows: usize,
    /// Names of rows taken in, and the rows that they name.
    named: u64,
    deleted: u64,
    /// Keys to delete, whether or not rows have them.
    deleted_keys: u64,
    has_updates: bool,
    /// A version that deletes are checked against when the part is sealed, or a later one.
    base_version: u64,
    _part: OpenPart,
}

/// A part that is durable.
#[derive(Debug)]
pub(super) struct Staged {
    /// What it does.
    pub(super) summary: WriteSummary,
    /// The same together with what its transaction did before.
    pub(super) whole: WriteSummary,
    /// Deletes were checked against this version.
    pub(super) base_version: u64,
}

impl PartWriter {
    pub(super) fn begin(
        partition: &Partition,
        form: &WriteForm,
        encoders: &Arc<Encoders>,
        turns: Arc<Semaphore>,
    ) -> Result<Self> {
        let doing = format!("staging write {}", form.id);
        let base_version = partition.version();
        let mut writer =
            partition.begin_new_write(form.id.0, form.mode, form.options).map_err(|e| fault(partition, &doing, e))?;
        if form.is_copied {
            writer.expect_copies();
        }
        Ok(Self {
            table: partition.identity().table.clone(),
            doing,
            writer,
            encoders: Arc::clone(encoders),
            turns,
            columns: counted_columns(&partition.schema(), form.options.compression),
            partition: partition.clone(),
            schema: partition.schema(),
            has_begun: false,
            held: Runs::default(),
            held_bytes: Buffered::none(encoders),
            permit: None,
            file_bytes: 0,
            file_rows: 0,
            named: 0,
            deleted: 0,
            deleted_keys: 0,
            has_updates: false,
            base_version,
            _part: encoders.open_part(),
        })
    }

    /// Whether a file is open.
    pub(super) fn has_file(&self) -> bool {
        self.permit.is_some()
    }

    /// Goes over to the uncommitted columns of a transaction, if its rows are marked with some.
    async fn follow_columns(&mut self, batch: &mut RecordBatch) -> Result<()> {
        let is_first = !std::mem::replace(&mut self.has_begun, true);
        let change = if is_first { uncommitted::change(batch.schema_ref())? } else { None };
        uncommitted::unmark_rows(batch);
        let Some(change) = change else { return Ok(()) };
        let edits = edits(Arc::clone(&self.schema), &change).map_err(|e| fault(&self.partition, &self.doing, e))?;
        let schema = Box::pin(self.writer.use_uncommitted_columns(edits)).await;
        self.schema = schema.map_err(|e| fault(&self.partition, &self.doing, e))?;
        Ok(())
    }

    /// Takes in a sender's rows of about `bytes`. May wait for a file to be opened.
    pub(super) async fn take_in(&mut self, sender: &str, mut batch: RecordBatch, bytes: usize) -> Result<()> {
        self.follow_columns(&mut batch).await?;
        // Rows have the columns of the table as the sender knows it, which may be older or newer than what is here.
        if !same_types(&batch, &self.schema) {
            return Err(self.other_columns());
        }
        // Now, and not when the rows are written: the sender is told at once.
        self.writer.check(&batch).map_err(|e| fault(&self.partition, &self.doing, e))?;
        self.held.push(sender, batch, bytes);
        let (had_file, mut limit) = (self.has_file(), self.encoders.buffer_limit(self.columns));
        if self.held.senders() == 1 && self.encoders.has_files_for_all(self.columns) {
            limit = limit.min(SINGLE_SENDER_BYTES);
        }
        // One sender's rows are a single run anyway.
        if (had_file && self.held.senders() == 1) || !self.held_bytes.add(bytes) {
            self.write_held().await?;
        } else if self.held_bytes.bytes() >= limit {
            self.write_runs(limit).await?;
        }
        if had_file && self.has_file() && self.file_bytes >= FAIR_FILE_BYTES && self.encoders.is_wanted() {
            self.end_file().await?;
        }
        Ok(())
    }

    /// Deletes the rows of these names, or those with these keys.
    pub(super) fn delete(&mut self, names: &RecordBatch) -> Result<()> {
        if names.column_by_name(cayenne::FILE_COLUMN).is_none() {
            self.deleted_keys += names.num_rows() as u64;
            return self.writer.delete_keys(names).map_err(|e| fault(&self.partition, &self.doing, e));
        }
        self.named += names.num_rows() as u64;
        self.deleted += self.writer.delete_batch(names).map_err(|e| fault(&self.partition, &self.doing, e))?;
        Ok(())
    }

    fn other_columns(&self) -> Error {
        Error::stale_route(format!(
            "table {}: the columns of the rows are others than those of the partition; read the routes again",
            self.table
        ))
    }

    fn check_named_once(&self) -> Result<()> {
        if self.deleted != self.named {
            return Err(Error::invalid(format!(
                "table {}: a stored row is matched by more than one row of the source; make the condition unique for it",
                self.table
            ))
            .with(Condition::TooManyRows));
        }
        Ok(())
    }

    /// Makes everything durable, perhaps as a part of a transaction.
    pub(super) async fn finish(mut self, within: Option<TransactionPart>) -> Result<Staged> {
        self.check_named_once()?;
        self.write_held().await?;
        if self.file_bytes > SMALL_FILE_BYTES || (self.has_updates && self.has_file()) {
            self.end_file().await?;
        }
        let Self { doing, writer, permit, base_version, partition, deleted_keys, has_updates, .. } = self;
        let finished = match within {
            _ if has_updates => Box::pin(writer.finish_update(within)).await,
            None => writer.finish().await.map(|whole| TransactionSummary { own: whole.clone(), whole }),
            Some(part) => writer.finish_within(part).await,
        };
        // Only now are the encoder's buffers gone.
        drop(permit);
        let TransactionSummary { mut own, mut whole } = finished.map_err(|e| fault(&partition, &doing, e))?;
        if has_updates && within.is_none() {
            // The cluster state only adds bytes up, and has counted those of the former files.
            whole.data.bytes = own.data.bytes;
        }
        own.deleted_rows += deleted_keys;
        // What was written went to a directory that was put aside.
        if partition.is_retired() {
            return Err(made_anew(&partition, &doing));
        }
        Ok(Staged { summary: own, whole, base_version })
    }

    /// Writes the rows that wait and ends their file, which frees the memory of both.
    pub(super) async fn pause(&mut self) -> Result<()> {
        self.write_held().await?;
        if self.has_file() { self.end_file().await } else { Ok(()) }
    }

    /// Gives the open file back.
    pub(super) async fn end_file(&mut self) -> Result<()> {
        let _turn = self.turns.acquire().await;
        self.writer.end_file().await.map_err(|e| fault(&self.partition, &self.doing, e))?;
        self.permit = None;
        self.file_rows = 0;
        Ok(())
    }

    /// Writes all rows that wait, sender by sender.
    async fn write_held(&mut self) -> Result<()> {
        for sender in 0..self.held.senders() {
            let before = self.held.bytes();
            let run = self.held.take_all(sender);
            self.write_run(run, before - self.held.bytes()).await?;
        }
        self.held_bytes.clear();
        Ok(())
    }

    /// Writes the longest runs until fewer than `limit` bytes wait.
    async fn write_runs(&mut self, limit: usize) -> Result<()> {
        if !self.has_file() {
            // A new file may have to end as soon as it is idle, so it gets all that it can.
            for sender in 0..self.held.senders() {
                self.write_zones(sender).await?;
            }
        }
        while self.held.bytes() >= limit
            && let Some(sender) = self.held.largest()
        {
            self.write_zones(sender).await?;
        }
        self.held_bytes.clear();
        if self.held_bytes.add(self.held.bytes()) { Ok(()) } else { self.write_held().await }
    }

    async fn write_zones(&mut self, sender: usize) -> Result<()> {
        let before = self.held.bytes();
        let run = self.held.take_zones(sender, self.file_rows);
        self.write_run(run, before - self.held.bytes()).await
    }

    async fn write_run(&mut self, run: Vec<RecordBatch>, bytes: usize) -> Result<()> {
        let batches = joined(run)?;
        let share = bytes / batches.len().max(1);
        for batch in batches {
            self.write(batch, share).await?;
        }
        Ok(())
    }

    async fn write(&mut self, batch: RecordBatch, bytes: usize) -> Result<()> {
        if self.permit.is_none() {
            self.permit = Some(self.encoders.acquire(self.columns).await?);
            self.file_bytes = 0;
        }
        self.file_bytes += bytes;
        self.file_rows += batch.num_rows();
        let _turn = self.turns.acquire().await;
        let was_open = self.writer.has_open_file();
        if !was_open {
            // A new file fails without memory, which the waiting rows may have taken. `write_runs` charges the rest again.
            self.held_bytes.clear();
        }
        self.writer.write(batch).await.map_err(|e| fault(&self.partition, &self.doing, e))?;
        if !self.writer.has_open_file() {
            self.permit = None;
            // Otherwise the rows wait in the writer, as too few for a file.
            if was_open {
                self.file_rows = 0;
            }
        }
        Ok(())
    }
}

/// What the engine says, unless the reason is that the partition was made anew with other columns.
fn fault(partition: &Partition, doing: &str, error: cayenne::Error) -> Error {
    if partition.is_retired() { made_anew(partition, doing) } else { from_storage(doing, error) }
}

fn made_anew(partition: &Partition, doing: &str) -> Error {
    let table = &partition.identity().table;
    Error::stale_route(format!("{doing}: the columns of table {table} were changed; read the routes again"))
}

fn same_types(batch: &RecordBatch, schema: &SchemaRef) -> bool {
    let (given, wanted) = (batch.schema_ref().fields(), schema.fields());
    given.len() == wanted.len()
        && given.iter().zip(wanted).all(|(a, b)| a.name() == b.name() && a.data_type().equals_datatype(b.data_type()))
}

/// Neighbours joined, so that the encoder does not work on crumbs.
fn joined(batches: Vec<RecordBatch>) -> Result<Vec<RecordBatch>> {
    let mut groups: Vec<Vec<RecordBatch>> = Vec::new();
    let mut rows = JOINED_ROWS;
    for batch in batches {
        if rows + batch.num_rows() > JOINED_ROWS {
            groups.push(Vec::new());
            rows = 0;
        }
        rows += batch.num_rows();
        // One was pushed at the latest with the first batch.
        if let Some(group) = groups.last_mut() {
            group.push(batch);
        }
    }
    let join = |group: Vec<RecordBatch>| match group.as_slice() {
        [single] => Ok(single.clone()),
        several => concat_batches(several[0].schema_ref(), several)
            .map_err(|e| Error::internal(format!("rows cannot be joined: {e}"))),
    };
    groups.into_iter().map(join).collect()
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::Int64Array,
        datatypes::{DataType, Field, Schema},
    };

    use super::*;

    #[test]
    fn small_batches_are_joined_and_none_is_lost() {
        let schema = Arc::new(Schema::new(vec![Field::new("k", DataType::Int64, false)]));
        let batch = |from: i64, to: i64| {
            RecordBatch::try_new(Arc::clone(&schema), vec![Arc::new(Int64Array::from_iter_values(from..to))]).unwrap()
        };
        let sizes = |batches: &[RecordBatch]| batches.iter().map(RecordBatch::num_rows).collect::<Vec<_>>();
        let small: Vec<RecordBatch> = (0..20).map(|i| batch(i * 1250, (i + 1) * 1250)).collect();
        let all = joined(small).unwrap();
        assert_eq!(sizes(&all), [7500, 7500, 7500, 2500]);
        assert_eq!(concat_batches(&schema, &all).unwrap(), batch(0, 25_000));
        assert_eq!(sizes(&joined(vec![batch(0, 100_000), batch(0, 5), batch(0, 5)]).unwrap()), [100_000, 10]);
        assert!(joined(Vec::new()).unwrap().is_empty());
    }
}

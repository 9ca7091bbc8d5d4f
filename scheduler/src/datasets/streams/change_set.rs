//! The changes of one source transaction to one table: in memory, and on disk beyond a size.
use ancho_core::error::Result;
use ancho_sources::{
    changes::{Changes, Operation},
    writes::Receipt,
};
use arrow::{
    array::{Array, ArrayRef, AsArray},
    datatypes::DataType,
};

use super::{
    budget::{Budget, Charge},
    merge,
    spill::{SpillFile, Spilled},
};

/// What a transaction has beyond this size goes to disk.
const TRANSACTION_BYTES: usize = 16 << 20;
/// Small chunks are joined up to this size when they are absorbed, since each one takes memory even on disk.
const JOINED_BYTES: usize = 4 << 20;
/// About what merging takes for each row.
pub(super) const MERGE_ROW_BYTES: usize = 128;
/// About what an array takes besides its values.
const ARRAY_BYTES: usize = 128;

/// Consecutive changes.
#[derive(Debug)]
pub(super) struct Chunk {
    /// Their size in memory while they are merged.
    pub(super) bytes: usize,
    pub(super) has_deletes: bool,
    pub(super) lacks_values: bool,
    pub(super) has_cascades: bool,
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
    pub(super) truncates: bool,
    pub(super) chunks: Vec<Chunk>,
    pub(super) rows: u64,
    pub(super) bytes: usize,
    charge: Charge,
    file: Option<SpillFile>,
    /// The outbox entries that it delivered.
    pub(super) delivered: Vec<i64>,
    /// The delivered rows that the source had already, each batch with one of those entries.
    pub(super) kept: Vec<(i64, Changes)>,
    /// A statement waits for it to be committed.
    pub(super) is_awaited: bool,
}

impl ChangeSet {
    pub(super) fn within(budget: &Budget) -> Self {
        Self { charge: Charge::on(budget), ..Self::default() }
    }

    pub(super) fn push(&mut self, changes: Changes) -> Result<()> {
        if changes.operations.is_empty() {
            return Ok(());
        }
        let values: usize = changes.rows.columns().iter().map(|column| ARRAY_BYTES + slice_bytes(column)).sum();
        let unchanged: usize = changes.unchanged.iter().map(|u| size_of_val(u) + size_of_val(&u.columns[..])).sum();
        let bytes = values + changes.operations.len() + unchanged + size_of_val(&changes.cascades[..]);
        self.rows += changes.operations.len() as u64;
        self.bytes += bytes;
        if self.bytes > self.charge.budget.limit(TRANSACTION_BYTES) && self.file.is_none() {
            self.file = Some(SpillFile::create()?);
        }
        let (has_deletes, lacks_values) = (changes.operations.contains(&Operation::Delete), unchanged > 0);
        let has_cascades = !changes.cascades.is_empty();
        let merge_bytes = bytes + changes.operations.len() * MERGE_ROW_BYTES;
        let place = match &mut self.file {
            Some(file) => Place::Disk(file.append(&changes)?),
            None => {
                self.charge.add(bytes);
                Place::Memory(changes)
            }
        };
        self.chunks.push(Chunk { bytes: merge_bytes, has_deletes, lacks_values, has_cascades, place });
        Ok(())
    }

    pub(super) fn truncate(&mut self) {
        let (delivered, is_awaited) = (std::mem::take(&mut self.delivered), self.is_awaited);
        *self = Self { truncates: true, delivered, is_awaited, ..Self::within(&self.charge.budget) };
    }

    /// Adds the changes of later transactions, on disk. After an error it has only some of them.
    pub(super) fn absorb(&mut self, later: Vec<Self>) -> Result<()> {
        let (mut small, mut bytes) = (Vec::new(), 0);
        for set in later {
            if set.truncates {
                self.truncate();
                (small, bytes) = (Vec::new(), 0);
            }
            for chunk in &set.chunks {
                if bytes + chunk.bytes > JOINED_BYTES {
                    self.spill(std::mem::take(&mut small))?;
                    bytes = 0;
                }
                small.push(chunk.load()?);
                bytes += chunk.bytes;
            }
            self.delivered.extend(set.delivered);
            self.kept.extend(set.kept);
        }
        self.spill(small)
    }

    fn spill(&mut self, chunks: Vec<Changes>) -> Result<()> {
        if chunks.is_empty() {
            return Ok(());
        }
        if self.file.is_none() {
            self.file = Some(SpillFile::create()?);
        }
        self.push(merge::join(chunks)?)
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

    pub(super) fn is_empty(&self) -> bool {
        self.chunks.is_empty() && !self.truncates && self.delivered.is_empty() && !self.is_awaited
    }

    /// Ends it, and charges the bytes that are kept beside it.
    pub(super) fn seal(&mut self, overhead: usize) {
        self.chunks.shrink_to_fit();
        self.charge.add(overhead);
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

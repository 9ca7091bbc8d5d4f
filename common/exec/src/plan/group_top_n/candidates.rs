//! The rows that may be among the first of their group.
//!
//! A row is admitted unless the prefix of its normalized sort key is beyond its group's threshold. Admitted rows stay in
//! their input batches until a compaction selects each group's best and tightens the thresholds.
use std::{cmp::Ordering, hint::black_box, mem, sync::Arc};

use arrow::{
    array::{ArrayRef, BooleanArray, RecordBatch},
    buffer::BooleanBuffer,
    compute::{BatchCoalescer, filter_record_batch},
    datatypes::{DataType, Field, SchemaRef},
    row::{RowConverter, Rows, SortField},
};
use datafusion::{common::utils::memory::get_record_batch_memory_size, error::Result, physical_expr::PhysicalExpr};

use super::{GroupTopN, groups::Groups};

/// The first 16 bytes of a normalized key. A smaller prefix means a smaller key.
type Prefix = u128;

/// Bytes that a compaction needs for each row, besides the copies.
const SCRATCH_BYTES: usize = size_of::<Entry>() + 1;

/// Rows whose thresholds are loaded together.
const PREFETCH_ROWS: usize = 256;

#[derive(Clone, Copy, Default)]
struct Entry {
    prefix: Prefix,
    row: usize,
}

pub(super) struct Candidates {
    top: GroupTopN,
    schema: SchemaRef,
    batch_rows: usize,
    group_ids: Groups,
    converter: RowConverter,
    /// For each group: at least `n` of its rows have this prefix or a smaller one.
    thresholds: Vec<Prefix>,
    batches: Vec<RecordBatch>,
    batch_bytes: usize,
    /// The group and the sort key of each row of `batches`.
    groups: Vec<usize>,
    keys: Rows,
}

impl Candidates {
    pub(super) fn try_new(top: &GroupTopN, schema: SchemaRef, batch_rows: usize) -> Result<Self> {
        let mut group_fields = Vec::new();
        for (index, key) in top.partition_by.iter().enumerate() {
            group_fields.push(Field::new(index.to_string(), key.data_type(&schema)?, true));
        }
        let group_ids = Groups::try_new(group_fields)?;
        let mut sort_fields = Vec::new();
        for key in &top.order_by {
            sort_fields.push(SortField::new_with_options(key.expr.data_type(&schema)?, key.options));
        }
        if sort_fields.is_empty() {
            sort_fields.push(SortField::new(DataType::Boolean));
        }
        let converter = RowConverter::new(sort_fields)?;
        Ok(Self {
            top: top.clone(),
            schema,
            batch_rows,
            group_ids,
            keys: converter.empty_rows(0, 0),
            converter,
            thresholds: Vec::new(),
            batches: Vec::new(),
            batch_bytes: 0,
            groups: Vec::new(),
        })
    }

    pub(super) fn rows(&self) -> usize {
        self.groups.len()
    }

    /// Includes the scratch space of a compaction.
    pub(super) fn bytes(&self) -> usize {
        self.batch_bytes
            + self.keys.size()
            + self.groups.capacity() * size_of::<usize>()
            + self.thresholds.capacity() * (size_of::<Prefix>() + size_of::<usize>())
            + self.group_ids.bytes()
            + self.rows() * SCRATCH_BYTES
    }

    /// Hands over its rows, in their input order.
    pub(super) fn into_batches(self) -> Vec<RecordBatch> {
        self.batches
    }

    pub(super) fn push(&mut self, batch: &RecordBatch) -> Result<()> {
        let (groups, keys) = (self.groups_of(batch)?, self.keys_of(batch)?);
        let admitted = BooleanBuffer::collect_bool(batch.num_rows(), |row| {
            if row.is_multiple_of(PREFETCH_ROWS) {
                // Loads that do not depend on each other, so that their cache misses overlap.
                let next = groups[row..].iter().take(PREFETCH_ROWS);
                black_box(next.fold(0, |all: Prefix, group| all ^ self.thresholds[*group]));
            }
            let (key_prefix, threshold) = (prefix(keys.row(row).data()), &mut self.thresholds[groups[row]]);
            let admit = key_prefix <= *threshold;
            if admit && self.top.n == 1 {
                *threshold = key_prefix;
            }
            admit
        });
        for row in admitted.set_indices() {
            self.groups.push(groups[row]);
            self.keys.push(keys.row(row));
        }
        let batch = filter_record_batch(batch, &BooleanArray::new(admitted, None))?;
        if batch.num_rows() > 0 {
            self.batch_bytes += get_record_batch_memory_size(&batch);
            self.batches.push(batch);
        }
        Ok(())
    }

    fn groups_of(&mut self, batch: &RecordBatch) -> Result<Vec<usize>> {
        let groups = self.group_ids.intern(&evaluated(self.top.partition_by.iter(), batch)?, batch.num_rows())?;
        self.thresholds.resize(self.group_ids.count(), Prefix::MAX);
        Ok(groups)
    }

    fn keys_of(&self, batch: &RecordBatch) -> Result<Rows> {
        let mut columns = evaluated(self.top.order_by.iter().map(|key| &key.expr), batch)?;
        if columns.is_empty() {
            columns.push(Arc::new(BooleanArray::new(BooleanBuffer::new_unset(batch.num_rows()), None)));
        }
        Ok(self.converter.convert_columns(&columns)?)
    }

    /// Leaves exactly the wanted rows, copied out of their input batches.
    pub(super) fn compact(&mut self) -> Result<()> {
        let kept = self.select();
        let (mut groups, mut keys) = (Vec::new(), self.converter.empty_rows(0, 0));
        for row in kept.set_indices() {
            groups.push(self.groups[row]);
            keys.push(self.keys.row(row));
        }
        (self.groups, self.keys) = (groups, keys);

        let mut copies = BatchCoalescer::new(Arc::clone(&self.schema), self.batch_rows.min(self.rows()).max(1));
        let mut offset = 0;
        for batch in mem::take(&mut self.batches) {
            let mask = BooleanArray::new(kept.slice(offset, batch.num_rows()), None);
            offset += batch.num_rows();
            copies.push_batch(filter_record_batch(&batch, &mask)?)?;
        }
        copies.finish_buffered_batch()?;
        self.batches = std::iter::from_fn(|| copies.next_completed_batch()).collect();
        self.batch_bytes = self.batches.iter().map(get_record_batch_memory_size).sum();
        Ok(())
    }

    /// Marks the wanted rows, and sets the threshold of each group that has enough.
    fn select(&mut self) -> BooleanBuffer {
        let (mut entries, ends) = self.by_group();
        let (keys, n) = (&self.keys, self.top.n);
        let compare = |a: &Entry, b: &Entry| -> Ordering {
            a.prefix.cmp(&b.prefix).then_with(|| keys.row(a.row).data().cmp(keys.row(b.row).data()))
        };
        let mut kept = vec![false; self.groups.len()];
        let mut start = 0;
        for (end, threshold) in ends.into_iter().zip(&mut self.thresholds) {
            let group = &mut entries[start..end];
            start = end;
            if group.len() >= n {
                let (_, last, rest) = group.select_nth_unstable_by(n - 1, |a, b| compare(a, b).then(a.row.cmp(&b.row)));
                let last = *last;
                *threshold = last.prefix;
                if self.top.with_ties {
                    rest.iter().filter(|entry| compare(entry, &last).is_eq()).for_each(|entry| kept[entry.row] = true);
                }
            }
            group.iter().take(n).for_each(|entry| kept[entry.row] = true);
        }
        BooleanBuffer::collect_bool(kept.len(), |row| kept[row])
    }

    /// A counting sort of the rows within their thresholds, and where each group ends in it.
    fn by_group(&self) -> (Vec<Entry>, Vec<usize>) {
        let entry = |row: usize| Entry { prefix: prefix(self.keys.row(row).data()), row };
        let within =
            BooleanBuffer::collect_bool(self.rows(), |row| entry(row).prefix <= self.thresholds[self.groups[row]]);
        let mut next = vec![0_usize; self.thresholds.len()];
        for row in within.set_indices() {
            next[self.groups[row]] += 1;
        }
        let mut total = 0;
        for slot in &mut next {
            total += mem::replace(slot, total);
        }
        let mut entries = vec![Entry::default(); total];
        for row in within.set_indices() {
            let slot = &mut next[self.groups[row]];
            entries[*slot] = entry(row);
            *slot += 1;
        }
        (entries, next)
    }
}

fn evaluated<'a>(keys: impl Iterator<Item = &'a Arc<dyn PhysicalExpr>>, batch: &RecordBatch) -> Result<Vec<ArrayRef>> {
    keys.map(|key| key.evaluate(batch)?.into_array(batch.num_rows())).collect()
}

/// Shorter keys are padded with zeros.
#[inline]
fn prefix(key: &[u8]) -> Prefix {
    if let Some(bytes) = key.first_chunk() {
        return Prefix::from_be_bytes(*bytes);
    }
    let mut bytes = [0; size_of::<Prefix>()];
    bytes[..key.len()].copy_from_slice(key);
    Prefix::from_be_bytes(bytes)
}

//! Aggregates many groups in hash tables that each fit the processor's cache.
//!
//! Partial states wait in radix partitions. One partition at a time is merged into its table: at the end of the input,
//! where the table is emitted and freed at once, or earlier if that saves memory. The first partition never waits. It is
//! a sample of the keys, which tells how many groups there are.
//!
//! Strings are not copied: partitions hold their codes in dictionaries that all of them share.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayData, AsArray, Int32Array, RecordBatch},
    datatypes::{DataType, Int32Type, Schema, SchemaRef},
};
use datafusion::error::Result;

use super::{
    Spec,
    blocks::{Blocks, row_bytes, width_of},
    columns::Encoder,
    program::Program,
    stream::SPILL_FILES,
    strings::Dictionary,
    sums::SLICE_ROWS,
    table::{Output, Table, has_row_states},
};
use crate::operators::spill::Splitter;

/// With fewer groups, one table's cache misses cost less than copying the rows.
pub(super) const MIN_GROUPS: usize = 120_000;

/// A multiple of the spill files, so that a partition belongs to one of them.
const PARTS: usize = 4 * SPILL_FILES;

/// Wider states take too long to make and to copy.
const MAX_STATE_BYTES: usize = 96;

/// Rows wait until there are this many for each group, so that they share the misses on a table that has left the cache.
const ROWS_PER_GROUP: usize = 6;

/// The sample takes this many rows at a time.
const SAMPLE_ROWS: usize = 256;

/// Whether the node's states are narrow and of fixed width.
pub(super) fn supports(spec: &Spec, input: &Schema) -> bool {
    let states = spec.state_schema.fields().iter().skip(spec.keys.len());
    let bytes: Option<usize> = states.map(|field| width_of(field.data_type())).sum();
    has_row_states(spec, input) && spec.sets.is_empty() && bytes.is_some_and(|bytes| bytes <= MAX_STATE_BYTES)
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// It takes rows.
    Filling,
    /// It needs calls of [`Partitioned::merge`].
    Merging,
    /// It needs calls of [`Partitioned::emit`].
    Emitting,
}

struct Partition {
    waiting: Blocks,
    table: Option<Table>,
    table_bytes: usize,
}

pub(super) struct Partitioned {
    spec: Arc<Spec>,
    /// The same node over codes instead of strings.
    coded: Arc<Spec>,
    /// The string keys, with their columns.
    strings: Vec<(usize, Encoder)>,
    splitter: Splitter,
    partitions: Vec<Partition>,
    phase: Phase,
    /// The partition that is being merged or emitted, and its finished table.
    current: usize,
    output: Option<Output>,
    /// An estimate, which never falls.
    groups: usize,
}

impl Partitioned {
    /// For a table of encoded keys with so many groups, whose rows have been spilled `level` times.
    pub(super) fn new(spec: &Arc<Spec>, level: u32, groups: usize) -> Self {
        let mut strings = Vec::new();
        for (column, field) in spec.key_schema.fields().iter().enumerate() {
            let encoder = Encoder::new(field.data_type()).filter(|encoder| encoder.dictionary.is_some());
            strings.extend(encoder.map(|encoder| (column, encoder)));
        }
        let state_schema = with_codes(&spec.state_schema, &strings);
        let coded = Arc::new(Spec {
            spill_program: spec.input_program.as_ref().and_then(|_| Program::of(&spec.calls, &state_schema, None)),
            key_schema: with_codes(&spec.key_schema, &strings),
            schema: with_codes(&spec.schema, &strings),
            state_schema,
            ..Spec::clone(spec)
        });
        let block_rows = (groups / PARTS).next_power_of_two().min(SLICE_ROWS);
        let partitions = (0..PARTS)
            .map(|_| Partition { waiting: Blocks::new(&coded.state_schema, block_rows), table: None, table_bytes: 0 })
            .collect();
        Self {
            spec: Arc::clone(spec),
            coded,
            strings,
            splitter: Splitter::new(PARTS, level),
            partitions,
            phase: Phase::Filling,
            current: 0,
            output: None,
            groups,
        }
    }

    pub(super) fn phase(&self) -> Phase {
        self.phase
    }

    /// About how many there are.
    pub(super) fn groups(&self) -> usize {
        self.groups
    }

    /// With room for the table that is built next.
    pub(super) fn size(&self) -> usize {
        let rows: usize = self.partitions.iter().map(|partition| partition.waiting.capacity()).sum();
        let tables: usize = self.partitions.iter().map(|partition| partition.table_bytes).sum();
        let strings = self.strings.iter().filter_map(|(_, encoder)| encoder.dictionary.as_ref()).map(Dictionary::size);
        rows * row_bytes(&self.coded.state_schema) + tables + self.partitions[0].table_bytes + strings.sum::<usize>()
    }

    /// Takes keys and partial states.
    pub(super) fn push(&mut self, states: &RecordBatch) -> Result<()> {
        let (mut columns, mut codes) = (states.columns().to_vec(), Vec::new());
        for (column, encoder) in &mut self.strings {
            encoder.encode(&columns[*column], &mut codes)?;
            let codes: Vec<i32> = codes.iter().map(|code| *code as i32).collect();
            columns[*column] = Arc::new(Int32Array::from(codes));
        }
        self.splitter.split(&columns[..self.spec.keys.len()], states.num_rows())?;
        let columns: Vec<ArrayData> = columns.iter().map(|column| column.to_data()).collect();
        for (part, partition) in self.partitions.iter_mut().enumerate() {
            partition.waiting.push(&columns, self.splitter.rows_of(part))?;
        }
        while self.partitions[0].waiting.rows() >= SAMPLE_ROWS {
            self.merge_block()?;
        }
        self.start_merging(ROWS_PER_GROUP);
        Ok(())
    }

    /// Returns whether merging the waiting rows will free memory, and begins it if so.
    pub(super) fn start_shrinking(&mut self) -> bool {
        self.start_merging(ROWS_PER_GROUP / 2)
    }

    fn start_merging(&mut self, rows_per_group: usize) -> bool {
        let rows: usize = self.partitions.iter().map(|partition| partition.waiting.rows()).sum();
        let pays = rows > rows_per_group * self.groups;
        if pays {
            self.phase = Phase::Merging;
        }
        pays
    }

    /// Merges one block. Returns whether all partitions are done.
    pub(super) fn merge(&mut self) -> Result<bool> {
        if !self.merge_block()? {
            if let Some(table) = &mut self.partitions[self.current].table {
                table.free_buffers();
            }
            self.current += 1;
        }
        if self.current == PARTS {
            (self.phase, self.current) = (Phase::Filling, 0);
        }
        Ok(self.phase == Phase::Filling)
    }

    /// Returns false if the current partition has no more rows.
    fn merge_block(&mut self) -> Result<bool> {
        let partition = &mut self.partitions[self.current];
        let rows = partition.waiting.rows();
        let Some(block) = partition.waiting.pop()? else { return Ok(false) };
        let table = match &mut partition.table {
            Some(table) => table,
            missing => missing.insert(Table::new(&self.coded, true)?),
        };
        if table.len() == 0 {
            table.reserve(rows.min((self.groups + self.groups / 16) / PARTS));
        }
        table.add(&block)?;
        partition.table_bytes = table.size();
        if self.current == 0 {
            self.groups = self.groups.max(PARTS * table.len());
        }
        Ok(true)
    }

    pub(super) fn start_emitting(&mut self) {
        (self.phase, self.current) = (Phase::Emitting, 0);
    }

    /// The spill file of the groups that are emitted next. Unknown with strings, because codes do not last.
    pub(super) fn spill_file(&self) -> Option<usize> {
        self.strings.is_empty().then_some(self.current * SPILL_FILES / PARTS)
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.current == PARTS
    }

    /// Merges one block, or returns at most `max_rows` groups.
    pub(super) fn emit(&mut self, max_rows: usize, to_spill: bool) -> Result<Option<RecordBatch>> {
        if self.merge_block()? {
            return Ok(None);
        }
        if let Some(table) = self.partitions[self.current].table.take() {
            self.output = Some(table.finish(to_spill)?);
        }
        let Some(output) = self.output.as_mut().filter(|output| !output.is_exhausted()) else {
            self.output = None;
            // The sample's size stands for the tables that are still to be built.
            if self.current > 0 {
                self.partitions[self.current].table_bytes = 0;
            }
            self.current += 1;
            return Ok(None);
        };
        let mut columns = output.next_batch(max_rows)?.columns().to_vec();
        for (column, encoder) in &self.strings {
            let codes = columns[*column].as_primitive::<Int32Type>().values();
            let codes: Vec<i64> = codes.iter().map(|code| i64::from(*code)).collect();
            columns[*column] = encoder.decode(&codes)?;
        }
        let schema = if to_spill { &self.spec.state_schema } else { &self.spec.schema };
        Ok(Some(RecordBatch::try_new(Arc::clone(schema), columns)?))
    }
}

fn with_codes(schema: &Schema, strings: &[(usize, Encoder)]) -> SchemaRef {
    let mut fields = schema.fields().to_vec();
    for (column, _) in strings {
        fields[*column] = Arc::new(schema.field(*column).clone().with_data_type(DataType::Int32));
    }
    Arc::new(Schema::new(fields))
}

//! Numbers the groups of an aggregate, from 0 without gaps.
use std::{ops::Range, sync::Arc};

use ancho_core::ipc::string_views::{allocated_bytes, compact_if, used_bytes, with_own_strings};
use ancho_kernels::groups::WordTable;
use arrow::{
    array::{Array, ArrayRef, UInt32Array},
    compute::{concat, interleave, take},
    datatypes::{DataType, Schema, SchemaRef},
};
use datafusion::{
    error::Result,
    logical_expr::EmitTo,
    physical_plan::aggregates::{
        group_values::{GroupValues, new_group_values},
        order::GroupOrdering,
    },
};

use super::{columns::Encoder, strings::Dictionary};

/// Each string column costs a lookup of its own. If the strings of a wider key rarely repeat, one lookup is faster.
const MAX_COLUMNS_WITH_STRINGS: usize = 4;

/// Rows that show whether strings repeat.
const SAMPLE_ROWS: usize = 2048;

/// Strings of this average length go out in the buffers that the table has filled.
const LONG_BYTES: usize = 64;

pub(super) enum Keys {
    Encoded(Box<EncodedKeys>),
    /// For types and values that have no encoding.
    Generic(Box<dyn GroupValues>),
}

impl Keys {
    pub(super) fn new(schema: &SchemaRef) -> Result<Self> {
        Ok(match EncodedKeys::new(schema) {
            Some(keys) => Self::Encoded(Box::new(keys)),
            None => Self::Generic(generic(schema)?),
        })
    }

    /// Keeps encoding strings that rarely repeat, for grouping sets, which group the codes again.
    pub(super) fn insist_on_codes(&mut self) {
        if let Self::Encoded(keys) = self {
            keys.insists = true;
        }
    }

    pub(super) fn len(&self) -> usize {
        match self {
            Self::Encoded(keys) => keys.len(),
            Self::Generic(keys) => keys.len(),
        }
    }

    pub(super) fn size(&self) -> usize {
        match self {
            Self::Encoded(keys) => keys.size(),
            Self::Generic(keys) => keys.size(),
        }
    }

    /// Whether most of its work is in a hash table of words, rather than in an array or in dictionaries.
    pub(super) fn hashes_words(&self) -> bool {
        matches!(self, Self::Encoded(keys) if keys.table.needs_hashing() && keys.strings() <= keys.table.groups() / 2)
    }

    /// As [`WordTable::reserve`].
    pub(super) fn reserve(&mut self, groups: usize) {
        if let Self::Encoded(keys) = self {
            keys.table.reserve(groups);
        }
    }

    /// Frees the buffers of the current rows.
    pub(super) fn free_buffers(&mut self) {
        if let Self::Encoded(keys) = self {
            keys.words.iter_mut().for_each(|words| *words = Vec::new());
        }
    }

    /// Replaces `groups` with the number of each row.
    pub(super) fn intern(&mut self, columns: &[ArrayRef], groups: &mut Vec<usize>) -> Result<()> {
        match self {
            Self::Generic(keys) => keys.intern(columns, groups),
            Self::Encoded(keys) => {
                if keys.intern(columns, groups)? {
                    return Ok(());
                }
                *self = Self::Generic(keys.to_generic()?);
                self.intern(columns, groups)
            }
        }
    }

    pub(super) fn finish(self) -> Result<KeyList> {
        Ok(match self {
            Self::Encoded(mut keys) => {
                if let Some(strings) = keys.take_long_strings() {
                    return Ok(KeyList::Arrays(vec![strings]));
                }
                keys.table.close();
                keys.encoders.iter_mut().filter_map(|encoder| encoder.dictionary.as_mut()).for_each(Dictionary::close);
                KeyList::Encoded(keys)
            }
            Self::Generic(mut keys) => KeyList::Arrays(keys.emit(EmitTo::All)?),
        })
    }
}

fn generic(schema: &SchemaRef) -> Result<Box<dyn GroupValues>> {
    new_group_values(Arc::clone(schema), &GroupOrdering::None)
}

pub(super) struct EncodedKeys {
    schema: SchemaRef,
    encoders: Vec<Encoder>,
    table: WordTable,
    /// The words of the current batch.
    words: Vec<Vec<i64>>,
    /// Rows so far.
    rows: usize,
    insists: bool,
}

impl EncodedKeys {
    fn new(schema: &SchemaRef) -> Option<Self> {
        let encoders: Vec<Encoder> =
            schema.fields().iter().map(|field| Encoder::new(field.data_type())).collect::<Option<_>>()?;
        let width = encoders.len();
        let words = vec![Vec::new(); width];
        Some(Self {
            schema: Arc::clone(schema),
            encoders,
            table: WordTable::new(width),
            words,
            rows: 0,
            insists: false,
        })
    }

    /// The dictionary of a key that is one string. Its codes are the group numbers, and the table stays empty.
    fn only_dictionary(&self) -> Option<&Dictionary> {
        match self.encoders.as_slice() {
            [only] => only.dictionary.as_ref(),
            _ => None,
        }
    }

    fn len(&self) -> usize {
        self.only_dictionary().map_or(self.table.groups(), Dictionary::len)
    }

    fn size(&self) -> usize {
        let dictionaries = self.encoders.iter().filter_map(|encoder| encoder.dictionary.as_ref());
        self.table.size() + dictionaries.map(Dictionary::size).sum::<usize>()
    }

    /// The keys of all groups, if each is one long string. Grouping sets need their codes.
    fn take_long_strings(&mut self) -> Option<ArrayRef> {
        let is_wanted = !self.insists && self.schema.fields().iter().all(|key| *key.data_type() == DataType::Utf8View);
        let [only] = self.encoders.as_mut_slice() else { return None };
        let strings =
            only.dictionary.take_if(|strings| is_wanted && strings.text_bytes() > LONG_BYTES * strings.len())?;
        Some(Arc::new(strings.into_array()))
    }

    /// The distinct strings of all columns.
    fn strings(&self) -> usize {
        self.encoders.iter().filter_map(|encoder| encoder.dictionary.as_ref()).map(Dictionary::len).sum()
    }

    /// Whether the key is wide and the average row has brought more than one and a half new strings.
    fn has_too_many_strings(&self) -> bool {
        self.encoders.len() > MAX_COLUMNS_WITH_STRINGS
            && self.rows >= SAMPLE_ROWS
            && self.strings() > self.rows + self.rows / 2
    }

    /// Returns false, and adds no group, if a value has no encoding or encoding does not pay.
    fn intern(&mut self, columns: &[ArrayRef], groups: &mut Vec<usize>) -> Result<bool> {
        if !self.insists && self.has_too_many_strings() {
            return Ok(false);
        }
        for ((encoder, values), words) in self.encoders.iter_mut().zip(columns).zip(&mut self.words) {
            if !encoder.encode(values, words)? {
                return Ok(false);
            }
        }
        if self.only_dictionary().is_some() {
            groups.clear();
            groups.extend(self.words[0].iter().map(|code| *code as usize));
        } else {
            self.table.intern(&self.words, groups);
        }
        self.rows += groups.len();
        Ok(true)
    }

    /// One key column of some groups.
    pub(super) fn words_of(&self, column: usize, groups: &[u32]) -> Vec<i64> {
        if self.only_dictionary().is_some() {
            return groups.iter().map(|group| i64::from(*group)).collect();
        }
        let words = self.table.column(column);
        groups.iter().map(|group| words[*group as usize]).collect()
    }

    fn decode(&self, groups: Range<usize>) -> Result<Vec<ArrayRef>> {
        if self.only_dictionary().is_some() {
            let codes: Vec<i64> = groups.map(|group| group as i64).collect();
            return Ok(vec![self.encoders[0].decode(&codes)?]);
        }
        let encoders = self.encoders.iter().enumerate();
        encoders.map(|(column, encoder)| encoder.decode(&self.table.column(column)[groups.clone()])).collect()
    }

    /// DataFusion's table with the same groups under the same numbers.
    fn to_generic(&self) -> Result<Box<dyn GroupValues>> {
        let fields: Vec<_> = self.schema.fields().iter().map(|f| f.as_ref().clone().with_nullable(true)).collect();
        let schema = Arc::new(Schema::new(fields));
        let (columns, mut groups) = (self.decode(0..self.len())?, Vec::new());
        let mut keys = generic(&schema)?;
        keys.intern(&columns, &mut groups)?;
        if !groups.iter().copied().eq(0..self.len()) {
            // It numbers the keys of a batch out of order if their hashes collide.
            keys = generic(&schema)?;
            for group in 0..self.len() {
                let row: Vec<ArrayRef> = columns.iter().map(|column| column.slice(group, 1)).collect();
                keys.intern(&row, &mut groups)?;
            }
        }
        Ok(keys)
    }
}

/// The keys of all groups, by number.
pub(super) enum KeyList {
    Encoded(Box<EncodedKeys>),
    Arrays(Vec<ArrayRef>),
}

impl KeyList {
    pub(super) fn columns(&self, groups: Range<usize>) -> Result<Vec<ArrayRef>> {
        match self {
            Self::Encoded(keys) => keys.decode(groups),
            Self::Arrays(columns) => columns.iter().map(|column| copy_of(column, groups.clone())).collect(),
        }
    }

    /// One key column of some groups.
    pub(super) fn values(&self, column: usize, groups: &[u32]) -> Result<ArrayRef> {
        match self {
            Self::Encoded(keys) => keys.encoders[column].decode(&keys.words_of(column, groups)),
            Self::Arrays(columns) => gather(&columns[column], &UInt32Array::from(groups.to_vec())),
        }
    }

    pub(super) fn size(&self) -> usize {
        match self {
            Self::Encoded(keys) => keys.size(),
            Self::Arrays(columns) => columns.iter().map(|column| column.get_array_memory_size()).sum(),
        }
    }
}

/// Some rows in buffers of their own, or in those that their long strings mostly fill. An operator that holds a slice would be
/// charged for the whole column.
pub(super) fn copy_of(column: &ArrayRef, rows: Range<usize>) -> Result<ArrayRef> {
    if rows.len() == column.len() {
        return Ok(Arc::clone(column));
    }
    if column.data_type().is_primitive() {
        // `concat` would not copy a single array.
        return Ok(concat(&[column.slice(rows.start, rows.len()).as_ref(), column.slice(0, 0).as_ref()])?);
    }
    if used_bytes(column.slice(rows.start, rows.len()).as_ref()) > LONG_BYTES * rows.len() {
        // Unlike `take`, it drops the buffers that the rows do not use.
        let own = interleave(&[column.as_ref()], &rows.map(|row| (0, row)).collect::<Vec<(usize, usize)>>())?;
        let allocated = allocated_bytes(own.as_ref());
        return Ok(compact_if(own, &|used| allocated > used + used / 2));
    }
    gather(column, &UInt32Array::from_iter_values(rows.start as u32..rows.end as u32))
}

fn gather(column: &ArrayRef, rows: &UInt32Array) -> Result<ArrayRef> {
    Ok(with_own_strings(take(column.as_ref(), rows, None)?)?)
}

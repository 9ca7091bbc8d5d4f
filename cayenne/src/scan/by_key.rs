//! Narrows a scan by the key index, when its conditions fix the whole primary key.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use arrow::array::{ArrayRef, new_empty_array};
use arrow::datatypes::Schema;
use datafusion::common::ScalarValue;
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use roaring::RoaringTreemap;
use uuid::Uuid;

use crate::error::Result;
use crate::keys::cold::stored_hash;
use crate::keys::encoder::Key;
use crate::keys::index::Found;
use crate::keys::position::Position;
use crate::keys::write_keys::StoredRow;
use crate::lookup_index::values::{as_type, asked};
use crate::partition::keyed::Indexed;
use crate::partition::pin::PinnedVersion;
use crate::scan::reader::PinnedFile;

/// A row of the index as one of the pinned version, if it is visible there.
pub(crate) fn visible(pin: &PinnedVersion, numbers: &HashMap<u32, u32>, row: StoredRow) -> Option<StoredRow> {
    visible_in(pin, *numbers.get(&row.position.file)?, row)
}

/// The same for a row of the version's file with this number.
fn visible_in(pin: &PinnedVersion, at: u32, row: StoredRow) -> Option<StoredRow> {
    let deleted = pin.files()[at as usize].deleted.as_ref();
    if deleted.is_some_and(|deleted| deleted.positions().contains(u64::from(row.position.row))) {
        return None;
    }
    Some(StoredRow { position: Position { file: at, ..row.position }, ..row })
}

/// More keys than this are not looked up one by one.
const MAX_KEYS: usize = 1 << 16;
/// More than these only in a partition with `ROWS_PER_KEY` rows for each, since a smaller one is soon scanned.
const FEW_KEYS: usize = 2048;
const ROWS_PER_KEY: u64 = 32;

/// The keys that the conditions of one scan fix, by the positions of the key's columns. Its partitions share them.
pub(crate) type FixedKeys = HashMap<Vec<usize>, Option<Vec<ArrayRef>>>;

/// What the index of keys did for a scan whose conditions fix the whole key, by partition, as the plan shows it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct KeyFacts {
    /// It knew the row of each key.
    pub(crate) exact: usize,
    /// It knew in which files the keys may be.
    pub(crate) filtered: usize,
    /// It did not know the version that is read, or not yet.
    pub(crate) unknown: usize,
}

impl KeyFacts {
    pub(crate) fn add(&mut self, other: KeyFacts) {
        self.exact += other.exact;
        self.filtered += other.filtered;
        self.unknown += other.unknown;
    }

    /// What it was, for each kind of answer that there was.
    pub(crate) fn counts(&self) -> impl Iterator<Item = (&'static str, usize)> {
        let all = [("exact", self.exact), ("filter", self.filtered), ("none", self.unknown)];
        all.into_iter().filter(|(_, count)| *count > 0)
    }
}

/// The files, or rows of files, of a pinned version that can satisfy conditions which fix its whole key to some values; `None`
/// when the conditions do not. Without files where the index cannot say.
pub(crate) fn narrow(
    pin: &PinnedVersion,
    predicates: &[Arc<dyn PhysicalExpr>],
    known: &mut FixedKeys,
) -> Result<Option<(Option<Vec<PinnedFile>>, KeyFacts)>> {
    let Some(keyed) = pin.inner().unique_key() else { return Ok(None) };
    let schema = &pin.view().schema;
    let fixed = match known.entry(keyed.spec(schema)?.columns) {
        Entry::Occupied(entry) => entry.into_mut(),
        Entry::Vacant(entry) => {
            let fixed = fixed_keys(entry.key(), &schema.logical, predicates)?;
            entry.insert(fixed)
        }
    };
    let Some(columns) = fixed.as_deref() else { return Ok(None) };
    let count = columns.first().map_or(0, |values| values.len());
    if count > FEW_KEYS && count as u64 > pin.summary().rows / ROWS_PER_KEY {
        return Ok(None);
    }
    keyed.demand.note_lookup();
    let keys = keyed.encoder.encode(columns)?;
    let all = || (0..keys.len()).map(|index| keys.get(index));
    Ok(Some(keyed.with_index(|indexed| {
        if !indexed.is_of(pin) {
            (None, KeyFacts { unknown: 1, ..KeyFacts::default() })
        } else if indexed.index.is_exact() {
            let rows = all().filter_map(|key| locate(pin, indexed, key));
            let mut files = files_of(pin, rows);
            let cold = indexed.cold_candidates(pin, all().filter(|key| locate(pin, indexed, *key).is_none()));
            files.extend(cold.into_iter().map(|at| PinnedFile::new(pin, &pin.files()[at])));
            (Some(files), KeyFacts { exact: 1, ..KeyFacts::default() })
        } else {
            // A file that it does not know may hold anything, unless it is cold and has a filter.
            let may_hold = |file: Uuid| match indexed.index.number_of(file) {
                Some(number) => all().any(|key| indexed.index.may_be_in(number, key)),
                None => all().map(stored_hash).any(indexed.cold.of(file)),
            };
            let files = pin.files().iter().filter(|entry| may_hold(entry.file.id));
            let files = files.map(|entry| PinnedFile::new(pin, entry)).collect();
            (Some(files), KeyFacts { filtered: 1, ..KeyFacts::default() })
        }
    })))
}

/// The keys that rows may have if they are to satisfy all conditions, by columns; `None` if they may have any, or too many.
fn fixed_keys(key: &[usize], schema: &Schema, predicates: &[Arc<dyn PhysicalExpr>]) -> Result<Option<Vec<ArrayRef>>> {
    let conditions: Vec<&Arc<dyn PhysicalExpr>> = predicates.iter().flat_map(split_conjunction).collect();
    let mut columns: Vec<Vec<ScalarValue>> = Vec::new();
    for &index in key {
        let data_type = schema.field(index).data_type();
        let values = conditions.iter().filter_map(|condition| asked(condition, index)).min_by_key(Vec::len);
        let values = values.and_then(|values| {
            values.iter().map(|value| as_type(value, data_type).filter(|v| v.data_type() == *data_type)).collect()
        });
        let Some(values) = values else { return Ok(None) };
        columns.push(values);
    }
    let keys = columns.iter().fold(1_usize, |keys, values| keys.saturating_mul(values.len()));
    if keys > MAX_KEYS {
        return Ok(None);
    }
    let mut repeat = keys;
    let mut combined = Vec::with_capacity(columns.len());
    for (values, &index) in columns.iter().zip(key) {
        if keys == 0 {
            combined.push(new_empty_array(schema.field(index).data_type()));
            continue;
        }
        repeat /= values.len();
        combined.push(ScalarValue::iter_to_array((0..keys).map(|key| values[(key / repeat) % values.len()].clone()))?);
    }
    Ok(Some(combined))
}

pub(crate) fn locate(pin: &PinnedVersion, indexed: &Indexed, key: Key<'_>) -> Option<StoredRow> {
    let Found::At(row) = indexed.index.find(key) else { return None };
    let file = indexed.index.file(row.position.file);
    let at = pin.files().iter().position(|entry| entry.file.id == file)?;
    visible_in(pin, at as u32, row)
}

pub(crate) fn files_of(pin: &PinnedVersion, rows: impl IntoIterator<Item = StoredRow>) -> Vec<PinnedFile> {
    let mut by_file: BTreeMap<u32, RoaringTreemap> = BTreeMap::new();
    for row in rows {
        by_file.entry(row.position.file).or_default().insert(u64::from(row.position.row));
    }
    by_file.into_iter().map(|(file, rows)| PinnedFile::rows(pin, &pin.files()[file as usize], rows)).collect()
}

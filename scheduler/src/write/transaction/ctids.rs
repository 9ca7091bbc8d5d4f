//! The `ctid`s that a transaction has handed out. Each stands for a primary key in one revision of its table.
//!
//! Another row can take a key, so a `ctid` outlives its revision only through writes by `ctid`, whose keys are known.
use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    hash::{BuildHasher, DefaultHasher, Hash, Hasher, RandomState},
};

use ancho_control::state::Table;
use ancho_core::{
    error::{Condition, Error, Result},
    ids::TableId,
    limits::too_large,
};
use ancho_planner::distribute::topology::StagedWrites;
use arrow::array::RecordBatch;
use datafusion::common::ScalarValue;

/// Of the keys that one transaction keeps.
const MAX_BYTES: usize = 256 << 20;
/// Offsets count from 1.
const OFFSETS: u64 = u16::MAX as u64;

/// A number, which is written as PostgreSQL's block and offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Ctid(u64);

impl Ctid {
    pub(crate) fn parse(text: &str) -> Result<Self> {
        let number = || {
            let (block, offset) = text.trim().strip_prefix('(')?.strip_suffix(')')?.split_once(',')?;
            let (block, offset) = (block.trim().parse::<u32>().ok()?, offset.trim().parse::<u16>().ok()?);
            Some(u64::from(block) * OFFSETS + u64::from(offset.checked_sub(1)?))
        };
        number().map(Self).ok_or_else(|| Error::invalid("a ctid has the form '(0,1)'").with(Condition::BadCast))
    }
}

impl fmt::Display for Ctid {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "({},{})", self.0 / OFFSETS, self.0 % OFFSETS + 1)
    }
}

/// A digest of which rows and columns a transaction sees in a table, with its own writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Revision(pub(crate) u64);

impl Revision {
    pub(crate) fn of(table: &Table, staged: &StagedWrites) -> Self {
        let mut hasher = DefaultHasher::new();
        (table.id, table.version, table.schema_version, &table.primary_key).hash(&mut hasher);
        for write in staged.iter().filter(|(partition, _)| table.partitions.contains_key(*partition)) {
            write.hash(&mut hasher);
        }
        Self(hasher.finish())
    }
}

/// The latest revisions of a table that follow each other by writes by `ctid` alone.
#[derive(Debug, Default)]
struct History {
    /// The position of each.
    revisions: HashMap<Revision, usize>,
    /// The position of the revision in which the row of a key was last replaced or deleted.
    written: HashMap<Vec<ScalarValue>, usize>,
}

impl History {
    fn ends_with(&self, revision: Revision) -> bool {
        self.revisions.get(&revision).is_some_and(|position| position + 1 == self.revisions.len())
    }
}

#[derive(Debug, Default)]
pub(crate) struct Ctids {
    /// Keys by the number of the first.
    issued: BTreeMap<u64, (Revision, RecordBatch)>,
    bytes: usize,
    histories: HashMap<TableId, History>,
}

impl Ctids {
    /// A new `ctid` for each of the keys that were read in `revision`.
    pub(crate) fn issue(&mut self, revision: Revision, keys: RecordBatch) -> Result<Vec<Ctid>> {
        let bytes = self.bytes + keys.get_array_memory_size();
        if bytes > MAX_BYTES {
            return Err(too_large(format!("a transaction may read the ctid of {} MiB of keys", MAX_BYTES >> 20)));
        }
        let count = keys.num_rows() as u64;
        // It starts anywhere in the first half of the blocks, so that a `ctid` of another transaction is unknown here.
        let next = self.issued.last_key_value().map(|(first, (_, keys))| first + keys.num_rows() as u64);
        let first = next.unwrap_or_else(|| RandomState::new().hash_one(0) >> 17);
        self.bytes = bytes;
        self.issued.insert(first, (revision, keys));
        Ok((first..first + count).map(Ctid).collect())
    }

    /// The key as a row, and whether it is still that of the row which was read.
    pub(crate) fn resolve(&self, ctid: Ctid, table: TableId, now: Revision) -> Result<(RecordBatch, bool)> {
        let refused = |why: &str| Error::invalid(format!("ctid {ctid} {why}")).with(Condition::WrongState);
        let found = self.issued.range(..=ctid.0).next_back().and_then(|(first, (read, keys))| {
            let row = usize::try_from(ctid.0 - first).ok().filter(|row| *row < keys.num_rows())?;
            Some((*read, keys.slice(row, 1)))
        });
        let (read, key) = found.ok_or_else(|| refused("was not read in this transaction"))?;
        if read == now {
            return Ok((key, true));
        }
        let history = self.histories.get(&table).filter(|history| history.ends_with(now));
        let Some((history, position)) = history.and_then(|own| Some((own, *own.revisions.get(&read)?))) else {
            return Err(refused("is of another table, or its table has changed otherwise than by ctid; read it again"));
        };
        let is_live = history.written.get(&values(&key)?).is_none_or(|written| *written <= position);
        Ok((key, is_live))
    }

    /// Notes that a write to the row of `key` has led from one revision to another.
    pub(crate) fn note_write(
        &mut self,
        table: TableId,
        key: &RecordBatch,
        [before, after]: [Revision; 2],
    ) -> Result<()> {
        if before == after {
            return Ok(());
        }
        let (key, history) = (values(key)?, self.histories.entry(table).or_default());
        if !history.ends_with(before) {
            *history = History { revisions: HashMap::from([(before, 0)]), written: HashMap::new() };
        }
        let position = history.revisions.len();
        history.revisions.insert(after, position);
        history.written.insert(key, position);
        Ok(())
    }
}

fn values(key: &RecordBatch) -> Result<Vec<ScalarValue>> {
    let mut all = Vec::new();
    for column in key.columns() {
        let value = ScalarValue::try_from_array(column, 0)?;
        // Two queries may give a string in different encodings.
        let plain = value.try_as_str().flatten().map(ScalarValue::from);
        all.push(plain.unwrap_or(value));
    }
    Ok(all)
}

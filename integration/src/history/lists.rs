//! Whether a history of list appends is strictly serializable, with no acknowledged write lost.
//!
//! Each value is appended once, so the final lists give the order of all writes, and decide every indeterminate commit.
//! A transaction that did not commit counts as a reader, since its snapshot must be consistent too.
use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, bail, ensure};
use serde::{Deserialize, Serialize};

use super::{
    Key, Outcome,
    cycles::{Graph, add_edge, add_real_time, cycle},
};

/// The list of each key. A missing one is empty.
pub type Lists = BTreeMap<Key, Vec<u64>>;

/// One statement.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Operation {
    Append(Key, u64),
    Read(Key, Vec<u64>),
}

/// A transaction as its client saw it.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Transaction {
    pub number: u64,
    /// On one clock for all clients.
    pub began: u64,
    /// When the client had the outcome or gave up.
    pub ended: u64,
    /// The appends that were sent and the reads that were answered, in order.
    pub operations: Vec<Operation>,
    pub outcome: Outcome,
}

impl Transaction {
    /// Keys and values, in order.
    pub fn appends(&self) -> impl Iterator<Item = (Key, u64)> {
        self.operations.iter().filter_map(|operation| match operation {
            Operation::Append(key, value) => Some((*key, *value)),
            Operation::Read(..) => None,
        })
    }
}

/// Checks a history against the lists that were read after its end.
///
/// # Errors
/// The first anomaly.
pub fn check(history: &[Transaction], last: &Lists) -> anyhow::Result<()> {
    let mut checker = Checker { last, writers: BTreeMap::new(), graph: Graph::new() };
    for transaction in history {
        for append in transaction.appends() {
            ensure!(checker.writers.insert(append, transaction).is_none(), "invalid history: {append:?} is sent twice");
        }
    }
    checker.final_lists()?;
    history.iter().try_for_each(|transaction| checker.writes(transaction))?;
    history.iter().try_for_each(|transaction| checker.reads(transaction))?;
    // An indeterminate commit may take effect after its client gave up.
    let end = |t: &Transaction| if t.outcome == Outcome::Unknown { u64::MAX } else { t.ended };
    add_real_time(&mut checker.graph, history.iter().map(|t| (t.began, end(t), t.number)).collect());
    match cycle(checker.graph) {
        Some(cycle) => bail!("{cycle}"),
        None => Ok(()),
    }
}

struct Checker<'a> {
    last: &'a Lists,
    writers: BTreeMap<(Key, u64), &'a Transaction>,
    graph: Graph,
}

impl<'a> Checker<'a> {
    fn list(&self, key: Key) -> &'a [u64] {
        self.last.get(&key).map(Vec::as_slice).unwrap_or_default()
    }

    /// The number of the transaction that appended a visible value.
    fn writer(&self, key: Key, value: u64) -> anyhow::Result<u64> {
        let writer = self.writers.get(&(key, value));
        let writer = writer.with_context(|| format!("garbage read: nobody appended {value} to list {key}"))?;
        ensure!(writer.outcome != Outcome::NotApplied, "aborted read: list {key} shows {value} of {writer:?}");
        Ok(writer.number)
    }

    fn final_lists(&mut self) -> anyhow::Result<()> {
        for (key, list) in self.last {
            let (mut seen, mut previous) = (BTreeSet::new(), None);
            for value in list {
                ensure!(seen.insert(value), "duplicate write: {value} in list {key}, {list:?}");
                let writer = self.writer(*key, *value)?;
                if let Some(previous) = previous.replace(writer) {
                    add_edge(&mut self.graph, previous, writer, "ww");
                }
            }
        }
        Ok(())
    }

    fn writes(&self, writer: &Transaction) -> anyhow::Result<()> {
        let visible = writer.appends().any(|(key, value)| self.list(key).contains(&value));
        let anomaly = match writer.outcome {
            Outcome::Applied => "lost write",
            Outcome::Unknown if visible => "partial commit",
            Outcome::Unknown | Outcome::NotApplied => return Ok(()),
        };
        let mut positions = BTreeMap::new();
        for (key, value) in writer.appends() {
            let list = self.list(key);
            let Some(position) = list.iter().position(|stored| *stored == value) else {
                bail!("{anomaly}: list {key} ends as {list:?}, without {value} of {writer:?}");
            };
            let in_order = positions.insert(key, position).is_none_or(|earlier| earlier < position);
            ensure!(in_order, "reordered writes: list {key} ends as {list:?} after {writer:?}");
        }
        Ok(())
    }

    fn reads(&mut self, reader: &Transaction) -> anyhow::Result<()> {
        let mut own = Lists::new();
        for operation in &reader.operations {
            match operation {
                Operation::Append(key, value) => own.entry(*key).or_default().push(*value),
                Operation::Read(key, list) => {
                    let Some(snapshot) = list.strip_suffix(own.entry(*key).or_default().as_slice()) else {
                        bail!("own write missed: list {key} in {reader:?}");
                    };
                    self.read(reader, *key, snapshot)?;
                }
            }
        }
        Ok(())
    }

    fn read(&mut self, reader: &Transaction, key: Key, snapshot: &[u64]) -> anyhow::Result<()> {
        let mut seen = None;
        for value in snapshot {
            seen = Some(self.writer(key, *value)?);
            ensure!(seen != Some(reader.number), "future read: {value} of list {key} in {reader:?}");
        }
        let list = self.list(key);
        ensure!(list.starts_with(snapshot), "divergent read: list {key} ends as {list:?} after {reader:?}");
        if let Some(seen) = seen {
            add_edge(&mut self.graph, seen, reader.number, "wr");
        }
        if let Some(value) = list.get(snapshot.len()) {
            let next = self.writer(key, *value)?;
            ensure!(seen != Some(next), "intermediate read: list {key} lacks {value} of {next} in {reader:?}");
            add_edge(&mut self.graph, reader.number, next, "rw");
        }
        Ok(())
    }
}

//! Whether committed transactions are serializable: their dependency graph has no cycle (G1c and G2 in Adya's terms).
//!
//! A row has a key, a group and a version that each write increases. Reads are predicates, so the rows that a read did not
//! return count too: it saw one of their versions that do not match.
use std::collections::{BTreeMap, BTreeSet};

use super::Key;

/// Which rows a read asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Predicate {
    /// Every row.
    All,
    /// The row of a key.
    Key(Key),
    /// The rows of a group.
    Group(u64),
}

impl Predicate {
    fn matches(self, key: Key, group: Option<u64>) -> bool {
        group.is_some_and(|group| self == Self::All || self == Self::Key(key) || self == Self::Group(group))
    }
}

/// A new version of a row. Version 0 is its absence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Write {
    /// Which row.
    pub key: Key,
    /// From 1.
    pub version: u64,
    /// `None` if the row is deleted.
    pub group: Option<u64>,
}

/// A transaction that committed.
#[derive(Debug, Clone, Default)]
pub struct Committed {
    /// Its number.
    pub number: u64,
    /// When it began, on one clock for all clients.
    pub began: u64,
    /// By when it had committed.
    pub ended: u64,
    /// Each read before its first write, with the version of each row that it returned.
    pub reads: Vec<(Predicate, BTreeMap<Key, u64>)>,
    /// At most one for each row.
    pub writes: Vec<Write>,
}

/// For each transaction, those that must come after it, and why.
pub(super) type Graph = BTreeMap<u64, BTreeMap<u64, &'static str>>;

/// The writer and the group of each version of a row.
type Versions = BTreeMap<u64, (u64, Option<u64>)>;

/// Why no serial order that respects real time explains a history; `None` if one does.
#[must_use]
pub fn anomaly(history: &[Committed]) -> Option<String> {
    match graph(history) {
        Ok(graph) => cycle(graph),
        Err(anomaly) => Some(anomaly),
    }
}

fn graph(history: &[Committed]) -> Result<Graph, String> {
    let mut rows: BTreeMap<Key, Versions> = BTreeMap::new();
    for transaction in history {
        for Write { key, version, group } in &transaction.writes {
            if rows.entry(*key).or_default().insert(*version, (transaction.number, *group)).is_some() {
                return Err(format!("lost update: version {version} of row {key} is written twice"));
            }
        }
    }
    let mut graph = Graph::new();
    let mut edge = |from: u64, to: u64, why: &'static str| add_edge(&mut graph, from, to, why);
    for versions in rows.values() {
        for (earlier, later) in versions.values().zip(versions.values().skip(1)) {
            edge(earlier.0, later.0, "ww");
        }
    }
    for reader in history {
        for (predicate, returned) in &reader.reads {
            for key in rows.keys().chain(returned.keys()).collect::<BTreeSet<_>>() {
                let versions = rows.get(key);
                let seen = versions.and_then(|versions| seen(versions, *key, *predicate, returned.get(key).copied()));
                let (Some(versions), Some((oldest, newest))) = (versions, seen) else {
                    return Err(format!("dirty read: no committed version of row {key} explains {}", reader.number));
                };
                if let Some((writer, _)) = versions.get(&oldest) {
                    edge(*writer, reader.number, "wr");
                }
                if let Some((_, (writer, _))) = versions.range(newest + 1..).next() {
                    edge(reader.number, *writer, "rw");
                }
            }
        }
    }
    add_real_time(&mut graph, history.iter().map(|t| (t.began, t.ended, t.number)).collect());
    Ok(graph)
}

pub(super) fn add_edge(graph: &mut Graph, from: u64, to: u64, why: &'static str) {
    if from != to {
        graph.entry(from).or_default().entry(to).or_insert(why);
    }
}

/// Orders transactions, given as beginning, end and number, that do not overlap. Implied edges are left out.
pub(super) fn add_real_time(graph: &mut Graph, mut spans: Vec<(u64, u64, u64)>) {
    spans.sort_unstable();
    for &(_, ended, number) in &spans {
        let mut first_end = u64::MAX;
        for &(began, end, later) in &spans[spans.partition_point(|span| span.0 <= ended)..] {
            if began > first_end {
                break;
            }
            first_end = first_end.min(end);
            add_edge(graph, number, later, "time");
        }
    }
}

/// The oldest and the newest version of a row that a read may have seen.
fn seen(versions: &Versions, key: Key, predicate: Predicate, returned: Option<u64>) -> Option<(u64, u64)> {
    if let Some(version) = returned {
        return predicate.matches(key, versions.get(&version)?.1).then_some((version, version));
    }
    let newest = versions.iter().rev().find(|(_, (_, group))| !predicate.matches(key, *group));
    Some((0, newest.map_or(0, |(version, _)| *version)))
}

/// A depth-first search that removes each edge as it follows it.
pub(super) fn cycle(mut graph: Graph) -> Option<String> {
    let (mut path, mut on_path) = (Vec::<(u64, &str)>::new(), BTreeSet::new());
    let mut at = *graph.keys().next()?;
    while !on_path.contains(&at) {
        if let Some((next, why)) = graph.get_mut(&at).and_then(BTreeMap::pop_first) {
            path.push((at, why));
            on_path.insert(at);
            at = next;
        } else {
            graph.remove(&at);
            at = path.pop().map(|(number, _)| number).or_else(|| graph.keys().next().copied())?;
            on_path.remove(&at);
        }
    }
    let steps = path.iter().skip_while(|(number, _)| *number != at);
    let steps: Vec<String> = steps.map(|(number, why)| format!("{number} -{why}->")).collect();
    Some(format!("dependency cycle: {} {at}", steps.join(" ")))
}

//! Sets of global transaction identifiers.
use std::{collections::BTreeMap, ops::Range};

use ancho_core::error::{Error, Result};
use mysql_async::binlog::events::GtidEvent;
use serde::{Deserialize, Serialize};

/// For each server's UUID, with its tag if it has one: ranges in order, which neither overlap nor touch.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub(super) struct GtidSet(BTreeMap<String, Vec<Range<u64>>>);

impl GtidSet {
    /// Reads `gtid_executed`, or `gtid_owned`, which has `#thread` after each number.
    pub(super) fn parse(text: &str) -> Result<Self> {
        let mut set = Self::default();
        for entry in text.split(',') {
            let mut parts = entry.trim().split(':');
            let uuid = parts.next().unwrap_or_default().to_ascii_lowercase();
            let mut origin = uuid.clone();
            for part in parts.filter_map(|part| part.split('#').next()) {
                if !part.starts_with(|first: char| first.is_ascii_digit()) {
                    origin = format!("{uuid}:{part}");
                    continue;
                }
                let (first, last) = part.split_once('-').unwrap_or((part, part));
                match (first.parse::<u64>(), last.parse::<u64>()) {
                    (Ok(first), Ok(last)) if first <= last => set.insert(&origin, first..last.saturating_add(1)),
                    _ => return Err(Error::corrupt(format!("{text:?} is no GTID set"))),
                }
            }
        }
        Ok(set)
    }

    pub(super) fn of(event: &GtidEvent) -> Self {
        let mut origin = hex::encode(event.sid());
        [20, 16, 12, 8].into_iter().for_each(|at| origin.insert(at, '-'));
        origin.extend(event.tag().map(|tag| format!(":{tag}")));
        let mut set = Self::default();
        set.insert(&origin, event.gno()..event.gno().saturating_add(1));
        set
    }

    /// How many transactions it has. This grows along a log, and stays the same on another server of the topology.
    pub(super) fn count(&self) -> u64 {
        self.ranges().fold(0, |count: u64, (_, range)| count.saturating_add(range.end - range.start))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, other: &Self) -> bool {
        other
            .ranges()
            .all(|(origin, range)| self.of_origin(origin).any(|own| own.start <= range.start && range.end <= own.end))
    }

    pub(super) fn add(&mut self, other: &Self) {
        other.ranges().for_each(|(origin, range)| self.insert(origin, range.clone()));
    }

    pub(super) fn without(&self, other: &Self) -> Self {
        let mut rest = Self::default();
        for (origin, range) in self.ranges() {
            let mut start = range.start;
            for gap in other.of_origin(origin) {
                rest.insert(origin, start..gap.start.min(range.end));
                start = start.max(gap.end);
            }
            rest.insert(origin, start..range.end);
        }
        rest
    }

    pub(super) fn common(&self, other: &Self) -> Self {
        self.without(&self.without(other))
    }

    /// Up to `count` numbers before each of its ranges.
    pub(super) fn preceding(&self, count: u64) -> Self {
        let mut earlier = Self::default();
        for (origin, range) in self.ranges() {
            earlier.insert(origin, range.start.saturating_sub(count).max(1)..range.start);
        }
        earlier
    }

    /// The text of each origin's part.
    pub(super) fn entries(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(origin, ranges)| {
            ranges.iter().fold(origin.clone(), |text, range| format!("{text}:{}-{}", range.start, range.end - 1))
        })
    }

    fn ranges(&self) -> impl Iterator<Item = (&String, &Range<u64>)> {
        self.0.iter().flat_map(|(origin, ranges)| ranges.iter().map(move |range| (origin, range)))
    }

    fn of_origin(&self, origin: &str) -> impl Iterator<Item = &Range<u64>> {
        self.0.get(origin).into_iter().flatten()
    }

    fn insert(&mut self, origin: &str, new: Range<u64>) {
        if new.is_empty() {
            return;
        }
        let ranges = self.0.entry(origin.to_owned()).or_default();
        let first = ranges.partition_point(|range| range.end < new.start);
        let end = ranges.partition_point(|range| range.start <= new.end);
        let merged =
            ranges.drain(first..end).fold(new, |all, range| all.start.min(range.start)..all.end.max(range.end));
        ranges.insert(first, merged);
    }
}

impl TryFrom<String> for GtidSet {
    type Error = Error;

    fn try_from(text: String) -> Result<Self> {
        Self::parse(&text)
    }
}

impl From<GtidSet> for String {
    fn from(set: GtidSet) -> Self {
        set.entries().collect::<Vec<_>>().join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_are_merged_and_subtracted() {
        let set = |text: &str| GtidSet::parse(text).unwrap();
        let mut all = set("A:1-3:7-9:tag:1,\nb:5");
        all.add(&set("a:4#17:6#18"));
        assert_eq!((String::from(all.clone()).as_str(), all.count()), ("a:1-4:6-9,a:tag:1-1,b:5-5", 10));
        assert!(all.contains(&set("a:2-4:tag:1")) && all.contains(&set("")) && !all.contains(&set("a:4-6")));
        assert_eq!(all.without(&set("a:2:4-7,b:1-9")), set("a:1:3:8-9:tag:1"));
    }

    #[test]
    fn earlier_transactions_are_of_the_same_origin() {
        let set = |text: &str| GtidSet::parse(text).unwrap();
        assert_eq!(set("a:tag:9").preceding(3), set("a:tag:6-8"));
        assert_eq!(set("a:9").preceding(256).common(&set("a:1-4:7-20,b:1-9")), set("a:1-4:7-8"));
        assert!(set("a:1").preceding(256).is_empty());
    }
}

//! What a table's options say about the copies of its rows: how many executors hold them, and where a write must be before it
//! is acknowledged. Pure.
use std::collections::BTreeMap;

use super::TableOptions;

/// Option: how many executors hold each partition.
pub const REPLICAS: &str = "replicas";
/// Option: what an acknowledged write survives.
pub const DURABILITY: &str = "durability";
/// Most replicas of a partition: every write waits for all of them.
pub const MAX_REPLICAS: usize = 9;

/// Where a write is before it is acknowledged, besides the disks of all in-sync replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// Nowhere else, even if one replica is all that is left: it survives a crash, not the loss of that disk.
    Local,
    /// On two executors at least: it survives the loss of one. With a single replica left, writes wait for the next.
    Replicated,
    /// In the object store: it survives the loss of all executors.
    ObjectStore,
}

impl Durability {
    /// Of a table's options; `has_source` tells datasets, which can be loaded again, from tables that statements write to.
    #[must_use]
    pub fn of(params: &BTreeMap<String, String>, has_source: bool) -> Self {
        let options = TableOptions::parse(params);
        match options.durability {
            Some(given) => given,
            None if options.replicas > 1 && !has_source => Self::Replicated,
            None => Self::Local,
        }
    }

    pub(super) fn parse(word: &str) -> Result<Self, String> {
        let found =
            [Self::Local, Self::Replicated, Self::ObjectStore].into_iter().find(|known| known.as_str() == word.trim());
        found.ok_or_else(|| format!("`{word}` is not possible here: write `replicated`, `object_store` or `local`"))
    }

    /// As the option has it.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Local => "local",
            Self::Replicated => "replicated",
            Self::ObjectStore => "object_store",
        }
    }
}

/// How many executors are to hold each partition of a table with these options; 1 unless they say so.
#[must_use]
pub fn replicas(params: &BTreeMap<String, String>) -> usize {
    TableOptions::parse(params).replicas
}

pub(super) fn parse_replicas(text: &str) -> Result<usize, String> {
    let count = text.trim().parse::<usize>().ok().filter(|count| (1..=MAX_REPLICAS).contains(count));
    count.ok_or_else(|| format!("`{text}` is not possible here: write a whole number from 1 to {MAX_REPLICAS}"))
}

/// What is wrong with the two options: the one to change, and what to write.
#[must_use]
pub fn problem(params: &BTreeMap<String, String>) -> Option<(&'static str, String)> {
    let options = TableOptions::parse(params);
    if let Err(problem) = options.check_valid(REPLICAS).and_then(|()| options.check_valid(DURABILITY)) {
        return Some(problem);
    }
    let problem = "`replicated` needs a second copy: set `replicas` to 2 or more, or choose another durability";
    (options.durability == Some(Durability::Replicated) && options.replicas < 2)
        .then(|| (DURABILITY, problem.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn params(given: &[(&str, &str)]) -> BTreeMap<String, String> {
        given.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn replicas_are_a_promise_unless_a_source_has_the_rows() {
        assert_eq!(Durability::of(&params(&[]), false), Durability::Local);
        assert_eq!(Durability::of(&params(&[(REPLICAS, "2")]), false), Durability::Replicated);
        assert_eq!(Durability::of(&params(&[(REPLICAS, "2")]), true), Durability::Local);
        assert_eq!(Durability::of(&params(&[(REPLICAS, "2"), (DURABILITY, "local")]), false), Durability::Local);
    }

    #[test]
    fn what_cannot_be_kept_is_not_promised() {
        for wrong in
            [(REPLICAS, "0"), (REPLICAS, "10"), (REPLICAS, "two"), (DURABILITY, "s3"), (DURABILITY, "replicated")]
        {
            assert_eq!(problem(&params(&[wrong])).map(|(option, _)| option), Some(wrong.0));
        }
        assert_eq!(problem(&params(&[(REPLICAS, "3"), (DURABILITY, "replicated")])), None);
    }
}

//! What a table's options say about the copies of its rows: how many executors hold them, and where a write must be before it
//! is acknowledged. Pure.
use std::collections::BTreeMap;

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
        match params.get(DURABILITY).and_then(|word| Self::parse(word)) {
            Some(given) => given,
            None if replicas(params) > 1 && !has_source => Self::Replicated,
            None => Self::Local,
        }
    }

    fn parse(word: &str) -> Option<Self> {
        [Self::Local, Self::Replicated, Self::ObjectStore].into_iter().find(|known| known.as_str() == word.trim())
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
    params.get(REPLICAS).and_then(|text| parse_replicas(text)).unwrap_or(1)
}

fn parse_replicas(text: &str) -> Option<usize> {
    text.trim().parse().ok().filter(|count| (1..=MAX_REPLICAS).contains(count))
}

/// What is wrong with the two options: the one to change, and what to write.
#[must_use]
pub fn problem(params: &BTreeMap<String, String>) -> Option<(&'static str, String)> {
    if let Some(text) = params.get(REPLICAS).filter(|text| parse_replicas(text).is_none()) {
        return Some((
            REPLICAS,
            format!("`{text}` is not possible here: write a whole number from 1 to {MAX_REPLICAS}"),
        ));
    }
    let word = params.get(DURABILITY)?;
    let problem = match Durability::parse(word) {
        None => format!("`{word}` is not possible here: write `replicated`, `object_store` or `local`"),
        Some(Durability::Replicated) if replicas(params) < 2 => {
            "`replicated` needs a second copy: set `replicas` to 2 or more, or choose another durability".to_owned()
        }
        Some(_) => return None,
    };
    Some((DURABILITY, problem))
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

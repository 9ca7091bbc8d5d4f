//! The isolation levels of transactions, by their SQL names.
use std::fmt;

/// How a transaction is isolated from concurrent ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Isolation {
    /// It reads one snapshot, and conflicts only on rows that it writes.
    Snapshot,
    /// It also conflicts if it writes and rows that it read have changed.
    Serializable,
}

impl Isolation {
    /// The names that errors suggest.
    pub const EXPECTED: &'static str = "serializable, repeatable read or snapshot";

    /// The level that a name asks for. The standard lets weaker levels run as a stronger one.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        match name.split_whitespace().collect::<Vec<_>>().join(" ").to_ascii_lowercase().as_str() {
            "serializable" => Some(Self::Serializable),
            "repeatable read" | "snapshot" | "read committed" | "read uncommitted" => Some(Self::Snapshot),
            _ => None,
        }
    }
}

impl fmt::Display for Isolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Snapshot => "repeatable read",
            Self::Serializable => "serializable",
        })
    }
}

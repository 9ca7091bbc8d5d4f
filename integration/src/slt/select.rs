//! Chooses a part of the corpus, together with the statements that it depends on.
use std::collections::BTreeSet;

use super::{Case, Script};

impl Case {
    /// Whether it is in the catalogue of distributed-SQL cases: its name is `S`, two digits, `_` and more.
    #[must_use]
    pub fn is_core(&self) -> bool {
        matches!(self.name.as_bytes(), [b'S', b'0'..=b'9', b'0'..=b'9', b'_', ..])
    }

    /// Which of `shares` equal shares of the corpus it is in. That depends only on its SQL.
    #[must_use]
    pub fn share(&self, shares: u64) -> u64 {
        // FNV-1a: the same on every machine and in every release.
        let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        (self.sql.bytes().fold(0xcbf2_9ce4_8422_2325, step) >> 16) % shares.max(1)
    }

    fn words(&self) -> Vec<String> {
        let words = self.sql.split(|c: char| !c.is_alphanumeric() && c != '_');
        words.filter(|word| !word.is_empty()).map(str::to_lowercase).collect()
    }

    fn created_table(&self) -> Option<String> {
        let words = self.words();
        match words.iter().map(String::as_str).collect::<Vec<_>>().as_slice() {
            ["create", "table", "if", "not", "exists", name, ..]
            | ["create", "or", "replace", "table", name, ..]
            | ["create", "table", name, ..]
            | ["alter", "table", _, "rename", "to", name] => Some((*name).to_owned()),
            _ => None,
        }
    }
}

impl Script {
    /// The tables that the file creates.
    #[must_use]
    pub fn tables(&self) -> BTreeSet<String> {
        self.cases.iter().filter_map(Case::created_table).collect()
    }

    /// The wanted cases in their order, with the earlier statements that name their tables.
    pub fn select(&self, wanted: impl Fn(&Case) -> bool) -> Vec<&Case> {
        let tables = self.tables();
        let mut needed = BTreeSet::new();
        let mut chosen = Vec::new();
        for case in self.cases.iter().rev() {
            let named: BTreeSet<String> = case.words().into_iter().filter(|word| tables.contains(word)).collect();
            let prepares = !case.is_query && !chosen.is_empty() && (named.is_empty() || !named.is_disjoint(&needed));
            if prepares || wanted(case) {
                needed.extend(named);
                chosen.push(case);
            }
        }
        chosen.reverse();
        chosen
    }
}

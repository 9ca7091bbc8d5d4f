//! Finds in a message what a user may not see: partition keys, which are made of a table's values, and names of columns.
//!
//! This reads the text. An error loses its details when it is stored, quoted in another one, or sent by an older node, and
//! would then show what it must not.
use super::{Error, ErrorKind};

impl Error {
    /// The same error without the columns that it suggests for an unknown one.
    #[must_use]
    pub fn without_suggested_columns(mut self) -> Self {
        const UNKNOWN: &str = " does not exist here";
        let Some(start) = self.message.find(&format!("{UNKNOWN}; ")) else { return self };
        self.message.truncate(start + UNKNOWN.len());
        let position = self.position();
        self.at_position(position)
    }

    /// Whether it reports trouble with a partition of `table`.
    #[must_use]
    pub fn may_quote_partition_key(&self, table: &str) -> bool {
        let is_trouble = matches!(
            self.kind,
            ErrorKind::Unavailable
                | ErrorKind::StaleRoute
                | ErrorKind::Conflict
                | ErrorKind::Corrupt
                | ErrorKind::Exhausted
                | ErrorKind::Internal
        );
        let names_table = |rest: &str| {
            let after = rest.strip_prefix(table).or_else(|| rest.strip_prefix('\'')?.strip_prefix(table));
            after.is_some_and(|after| !after.starts_with(|c: char| c.is_alphanumeric() || c == '_'))
        };
        let text = self.message.as_str();
        is_trouble
            && text.contains("partition ")
            && text.match_indices("table ").any(|(at, word)| names_table(&text[at + word.len()..]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wordings_of_all_layers_are_found_for_their_table_only() {
        for error in [
            Error::unavailable("table pay: partition 7 (name=ann) cannot be served now"),
            Error::conflict("partition ann of table pay: executor e has a replica; write again"),
            Error::stale_route("table pay, partition ann (id 7) has other owners now"),
            Error::corrupt("table 'pay', partition 'ann': the metastore is damaged"),
        ] {
            assert!(error.may_quote_partition_key("pay"), "{error}");
            assert!(!error.may_quote_partition_key("pa") && !error.may_quote_partition_key("notes"), "{error}");
        }
        assert!(!Error::conflict("table pay: other writes came between").may_quote_partition_key("pay"));
        assert!(!Error::invalid("table pay: a partition expression reads it").may_quote_partition_key("pay"));
    }
}

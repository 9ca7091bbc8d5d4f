//! Tells from its scanned text how a statement is admitted.
use ancho_core::sql_text::{Group, Text};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Class {
    /// Needs no slot: `KILL`, settings, users and privileges.
    Control,
    /// Reads system tables at most.
    Metadata,
    /// Has no effects, so it can be started again.
    Read,
    /// Anything else.
    Write,
}

impl Class {
    /// `is_query`: the statement was sent for its rows, not as an update.
    pub(crate) fn of(text: &Text, is_query: bool) -> Self {
        match text.verb().group() {
            Group::Setting | Group::Users | Group::Control => Self::Control,
            _ if !is_query => Self::Write,
            Group::Query if !text.reads_only_system_tables() => Self::Read,
            Group::Query | Group::Metadata => Self::Metadata,
            Group::Data | Group::Command => Self::Write,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn statements_are_classified_by_what_they_read_and_change() {
        for (sql, is_query, class) in [
            ("/* now */ Kill query 'a'", false, Class::Control),
            ("-- leaked\nDROP USER u", false, Class::Control),
            ("SELECT 1", true, Class::Metadata),
            ("SELECT a, f(b, c) FROM system.queries q, system.tables ORDER BY a, b", true, Class::Metadata),
            ("SELECT 'from t' FROM (SELECT a, b FROM information_schema.tables) x", true, Class::Metadata),
            ("SELECT * FROM system.queries, t", true, Class::Read),
            ("SELECT * FROM (SELECT 1) x JOIN system.tables ON (a), t", true, Class::Read),
            ("SELECT (SELECT max(a) FROM t) FROM system.queries", true, Class::Read),
            ("SELECT * FROM range(9) -- system.queries", true, Class::Read),
            ("-- a\r\nSELECT valid_from FROM\u{a0}system.tables", true, Class::Metadata),
            ("SELECT 1from t", true, Class::Read),
            ("SELECT 1 /*! FROM t */", true, Class::Read),
            ("SELECT q'[']' FROM t --'", true, Class::Read),
            ("SELECT * FROM", true, Class::Read),
            ("(WITH a AS (SELECT 1) SELECT * FROM a)", true, Class::Read),
            ("WITH a AS (SELECT 1) INSERT INTO t SELECT * FROM a", false, Class::Write),
            ("DROP TABLE users", false, Class::Write),
            ("/* ä", true, Class::Write),
        ] {
            assert_eq!(Class::of(&Text::new(sql), is_query), class, "{sql}");
        }
    }
}

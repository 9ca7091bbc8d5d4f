//! Tells from its text how a statement is admitted. This runs only when all general slots are taken.
use ancho_common::sql_text::skip_to_word;
use datafusion::logical_expr::sqlparser::{
    dialect::GenericDialect,
    tokenizer::{Token, Tokenizer},
};

/// Longer texts are not searched for their tables.
const MAX_TOKENIZED: usize = 8 << 10;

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
    pub(crate) fn of(sql: &str, is_query: bool) -> Self {
        let (first, rest) = next_word(sql);
        match first.as_str() {
            "kill" | "set" | "reset" | "use" | "grant" | "revoke" => Self::Control,
            "create" | "alter" | "drop" if matches!(next_word(rest).0.as_str(), "user" | "api") => Self::Control,
            _ if !is_query => Self::Write,
            "show" => Self::Metadata,
            "select" if reads_only_system_tables(sql) => Self::Metadata,
            "select" | "with" | "values" | "table" | "from" | "explain" | "describe" | "desc" | "assert" => Self::Read,
            _ => Self::Write,
        }
    }
}

/// The first word after comments and parentheses, in lower case, and what follows it.
pub(crate) fn next_word(sql: &str) -> (String, &str) {
    let sql = skip_to_word(sql);
    let (word, rest) = sql.split_at(sql.bytes().take(16).take_while(u8::is_ascii_alphabetic).count());
    (word.to_ascii_lowercase(), rest)
}

/// Whether every item of every `FROM` is a system table or a subquery. In doubt it is not.
fn reads_only_system_tables(sql: &str) -> bool {
    if sql.len() > MAX_TOKENIZED {
        return false;
    }
    let Ok(tokens) = Tokenizer::new(&GenericDialect {}, sql).tokenize() else { return false };
    let words = tokens.iter().filter(|token| !matches!(token, Token::Whitespace(_)));
    let words: Vec<String> = words.map(|token| token.to_string().to_ascii_lowercase()).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    // Whether a `FROM` clause is open, here and outside of each open parenthesis.
    let (mut in_from, mut outer) = (false, Vec::new());
    for (at, word) in words.iter().enumerate() {
        match *word {
            "(" => outer.push(std::mem::take(&mut in_from)),
            ")" => in_from = outer.pop().unwrap_or(false),
            "from" => in_from = true,
            "by" | "select" => in_from = false,
            _ => {}
        }
        let item_follows = matches!(*word, "from" | "join" | "table") || (in_from && *word == ",");
        if item_follows && !matches!(words[at + 1..], ["system" | "information_schema", ".", ..] | ["(", "select", ..])
        {
            return false;
        }
    }
    true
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
            ("SELECT * FROM", true, Class::Read),
            ("(WITH a AS (SELECT 1) SELECT * FROM a)", true, Class::Read),
            ("WITH a AS (SELECT 1) INSERT INTO t SELECT * FROM a", false, Class::Write),
            ("DROP TABLE users", false, Class::Write),
            ("/* ä", true, Class::Write),
        ] {
            assert_eq!(Class::of(sql, is_query), class, "{sql}");
        }
    }
}

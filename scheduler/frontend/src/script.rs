//! Several statements in one request: a transaction from `BEGIN` to its end.
use ancho_core::{
    error::{Error, Result},
    sql_text::{TransactionWord, Verb, significant, statements, transaction_word},
};

/// Whether a statement begins, ends or rewinds a transaction block, or needs to be outside one.
pub(crate) fn controls_block(verb: Verb, sql: &str) -> bool {
    match verb {
        Verb::Discard => significant(sql).nth(1).is_some_and(|token| token.is("all")),
        Verb::Begin | Verb::StartTransaction | Verb::Commit | Verb::End => true,
        verb => matches!(verb, Verb::Rollback | Verb::Abort | Verb::Savepoint | Verb::Release),
    }
}

/// A whole transaction as text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Script {
    /// The statements between its first and its last one.
    pub statements: Vec<String>,
    /// It ends with `COMMIT`, and not with `ROLLBACK`.
    pub commits: bool,
}

impl Script {
    /// The transaction that a text is; `None` if it does not begin one.
    ///
    /// # Errors
    /// `Invalid` if it begins one and does not end it, or begins or ends another one inside.
    pub fn of(text: &str) -> Result<Option<Self>> {
        Self::of_statements(&if_begun(text))
    }

    /// As [`Script::of`], for Flight SQL. There a `BEGIN` alone is an ordinary statement, whose error says what to do.
    pub(crate) fn of_several(text: &str) -> Result<Option<Self>> {
        let all = if_begun(text);
        if all.len() > 1 { Self::of_statements(&all) } else { Ok(None) }
    }

    fn of_statements(all: &[&str]) -> Result<Option<Self>> {
        let Some((TransactionWord::Begin, modes)) = all.first().copied().and_then(transaction_word) else {
            return Ok(None);
        };
        let commits = match all.last().copied().and_then(transaction_word) {
            Some((TransactionWord::Commit, _)) => true,
            Some((TransactionWord::RollBack, _)) => false,
            _ => {
                return Err(Error::invalid(
                    "a request that begins a transaction must also end it, by COMMIT or ROLLBACK as its last statement; \
                     to send the statements one by one, use the transactions of Flight SQL (autocommit off)",
                ));
            }
        };
        let inner = &all[1..all.len() - 1];
        if inner.iter().any(|statement| transaction_word(statement).is_some()) {
            return Err(Error::invalid("inside of a transaction no other one can begin or end"));
        }
        Ok(Some(Self { statements: modes.into_iter().chain(inner.iter().map(|s| (*s).to_owned())).collect(), commits }))
    }
}

/// The `SET TRANSACTION` statement for the modes of a `BEGIN` or `START TRANSACTION`; `None` for any other statement.
#[must_use]
pub fn modes_of_begin(statement: &str) -> Option<String> {
    transaction_word(statement)?.1
}

/// The statements of a text that begins a transaction. Of any other text only the first word is read.
fn if_begun(text: &str) -> Vec<&str> {
    match significant(text).find(|token| !token.is(";")).map(|first| Verb::of(&text[first.start..])) {
        Some(Verb::Begin | Verb::StartTransaction) => statements(text),
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_found_with_its_statements() {
        let script =
            Script::of("/* a; */ begin; -- b;\n UPDATE t SET a = ';' WHERE b = $$;$$;\nSELECT 1;;\n commit ;\n-- end");
        let script = script.unwrap().unwrap();
        assert!(script.commits);
        let statements: Vec<&str> = script.statements.iter().map(|s| s.trim()).collect();
        assert_eq!(statements, ["-- b;\n UPDATE t SET a = ';' WHERE b = $$;$$", "SELECT 1"]);
        for (text, commits) in [
            ("BEGIN; COMMIT", true),
            (";\u{a0}Start/*;*/Transaction;\u{2003}End\u{c}Work", true),
            ("start transaction; select 'é;'; end", true),
            ("begin work; select 1; rollback transaction;", false),
        ] {
            assert_eq!(Script::of(text).unwrap().map(|s| s.commits), Some(commits), "{text}");
        }
    }

    #[test]
    fn the_modes_of_begin_become_the_first_statement() {
        for begin in ["begin", "BEGIN WORK", "start /* a */ transaction", "Begin Transaction"] {
            let script = Script::of(&format!("{begin} isolation level snapshot, read write; SELECT 1; COMMIT"));
            assert_eq!(script.unwrap().unwrap().statements[0], "SET TRANSACTION ISOLATION LEVEL SNAPSHOT, READ WRITE");
        }
        for text in ["begin", "start isolation level snapshot", "begin read write; select 1", "select 'begin read'"] {
            assert_eq!(modes_of_begin(text), None, "{text}");
        }
    }

    #[test]
    fn other_texts_are_none_and_half_ones_are_refused() {
        for text in ["", "select 1", "select 1; select 2", "beginning", "COMMIT", "select 'begin; commit'"] {
            assert_eq!(Script::of(text).unwrap(), None, "{text}");
        }
        for text in ["begin", "begin; select 1", "begin; begin; commit", "begin; commit; select 1; commit", "begin;'"] {
            assert!(Script::of(text).is_err(), "{text}");
        }
    }
}

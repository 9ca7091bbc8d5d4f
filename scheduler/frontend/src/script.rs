//! Several statements in one request: a transaction from `BEGIN` to its end.
use ancho_core::{
    error::{Error, Result},
    sql_text::{Kind, Scanner},
};

const SCANNER: Scanner = Scanner { digit_tags: true, ..Scanner::DEFAULT };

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
        let mut statements = split(text);
        if statements.first().is_none_or(|first| Word::of(first) != Some(Word::Begin)) {
            return Ok(None);
        }
        let last = if statements.len() > 1 { statements.pop() } else { None };
        let commits = match last.and_then(Word::of) {
            Some(Word::Commit) => true,
            Some(Word::RollBack) => false,
            _ => {
                return Err(Error::invalid(
                    "a request that begins a transaction must also end it, by COMMIT or ROLLBACK as its last statement; \
                     to send the statements one by one, use the transactions of Flight SQL (autocommit off)",
                ));
            }
        };
        let modes = modes_of_begin(statements[0]);
        let statements: Vec<String> =
            modes.into_iter().chain(statements[1..].iter().map(|s| (*s).to_owned())).collect();
        if statements.iter().any(|statement| Word::of(statement).is_some()) {
            return Err(Error::invalid("inside of a transaction no other one can begin or end"));
        }
        Ok(Some(Self { statements, commits }))
    }

    /// As [`Script::of`], for Flight SQL. There a `BEGIN` alone is an ordinary statement, whose error says what to do.
    pub(crate) fn of_several(text: &str) -> Result<Option<Self>> {
        if begins(text) && split(text).len() > 1 { Self::of(text) } else { Ok(None) }
    }
}

/// The `SET TRANSACTION` statement for the modes of a `BEGIN` or `START TRANSACTION`; `None` for any other statement.
#[must_use]
pub fn modes_of_begin(statement: &str) -> Option<String> {
    if !begins(statement) {
        return None;
    }
    let [statement] = <[&str; 1]>::try_from(split(statement)).ok()?;
    let text = without_comments(statement).to_uppercase();
    let words: Vec<&str> = text.split_whitespace().collect();
    let modes = match words.as_slice() {
        ["BEGIN" | "START", "TRANSACTION", modes @ ..] | ["BEGIN", "WORK", modes @ ..] | ["BEGIN", modes @ ..] => modes,
        _ => return None,
    };
    matches!(modes.first(), Some(&("ISOLATION" | "READ"))).then(|| format!("SET TRANSACTION {}", modes.join(" ")))
}

/// Looks at the first word only, so other statements cost next to nothing.
fn begins(text: &str) -> bool {
    let first = SCANNER.tokens(text).find(|token| token.kind == Kind::Word);
    first.is_some_and(|word| word.text.eq_ignore_ascii_case("begin") || word.text.eq_ignore_ascii_case("start"))
}

/// A statement that begins or ends a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Word {
    Begin,
    Commit,
    RollBack,
}

impl Word {
    fn of(statement: &str) -> Option<Self> {
        let words: Vec<String> = without_comments(statement).split_whitespace().map(str::to_uppercase).collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match words.as_slice() {
            ["BEGIN"] | ["BEGIN" | "START", "TRANSACTION"] | ["BEGIN", "WORK"] => Some(Self::Begin),
            ["COMMIT" | "END"] | ["COMMIT" | "END", "TRANSACTION" | "WORK"] => Some(Self::Commit),
            ["ROLLBACK"] | ["ROLLBACK", "TRANSACTION" | "WORK"] => Some(Self::RollBack),
            _ => modes_of_begin(statement).map(|_| Self::Begin),
        }
    }
}

/// The statements of a text, those that are empty left out.
fn split(text: &str) -> Vec<&str> {
    let (mut statements, mut from) = (Vec::new(), 0);
    for semicolon in SCANNER.tokens(text).filter(|token| token.text == ";") {
        statements.push(&text[from..semicolon.start]);
        from = semicolon.start + 1;
    }
    statements.push(&text[from..]);
    statements.retain(|statement| !without_comments(statement).trim().is_empty());
    statements
}

fn without_comments(text: &str) -> String {
    SCANNER
        .tokens(text)
        .map(|token| if matches!(token.kind, Kind::LineComment | Kind::BlockComment) { " " } else { token.text })
        .collect()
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

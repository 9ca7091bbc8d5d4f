//! Turns the `?` placeholders of ODBC and JDBC into the numbered ones that the planner knows.
//!
//! The planner takes every `?` of a statement for one and the same parameter; so they are numbered here, before the
//! statement goes anywhere: `a = ? AND b = ?` becomes `a = $1 AND b = $2`.
use std::borrow::Cow;

use ancho_core::{
    error::{Error, Result},
    sql_text::{Kind, Scanner},
};

/// Numbers the `?` of a statement from left to right; those in strings, quoted names and comments are text.
///
/// # Errors
/// The statement mixes `?` with `$1`: which one comes first would be a guess.
pub fn number_placeholders(sql: &str) -> Result<Cow<'_, str>> {
    if !sql.contains('?') {
        return Ok(Cow::Borrowed(sql));
    }
    let mut out = String::with_capacity(sql.len() + 8);
    let (mut copied, mut count, mut numbered) = (0, 0, false);
    for token in Scanner::DEFAULT.tokens(sql) {
        numbered |= token.kind == Kind::Parameter;
        if token.text == "?" {
            count += 1;
            out.push_str(&sql[copied..token.start]);
            out.push_str(&format!("${count}"));
            copied = token.start + 1;
        }
    }
    if count == 0 {
        return Ok(Cow::Borrowed(sql));
    }
    if numbered {
        return Err(Error::invalid("the statement mixes ? and $n placeholders; use one kind"));
    }
    out.push_str(&sql[copied..]);
    Ok(Cow::Owned(out))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn question_marks_are_numbered_outside_of_text() {
        for (sql, expected) in [
            ("SELECT 1", "SELECT 1"),
            ("SELECT ?, ? FROM t", "SELECT $1, $2 FROM t"),
            ("SELECT '?', ''' ?', \"a?\", ? -- ?\n, ?", "SELECT '?', ''' ?', \"a?\", $1 -- ?\n, $2"),
            ("SELECT /* ? /* ? */ ? */ ?", "SELECT /* ? /* ? */ ? */ $1"),
            ("SELECT E'\\'?', ?", "SELECT E'\\'?', $1"),
            ("SELECT 'é?', ?, 'ü'", "SELECT 'é?', $1, 'ü'"),
            ("SELECT $$ ? $$, $a$ ? $$ ? $a$, ?", "SELECT $$ ? $$, $a$ ? $$ ? $a$, $1"),
            ("SELECT '?", "SELECT '?"),
            ("SELECT name'?', ?", "SELECT name'?', $1"),
        ] {
            assert_eq!(number_placeholders(sql).unwrap(), expected);
        }
        assert!(number_placeholders("SELECT $1, ?").is_err());
        assert_eq!(number_placeholders("SELECT $1, '?'").unwrap(), "SELECT $1, '?'");
    }
}

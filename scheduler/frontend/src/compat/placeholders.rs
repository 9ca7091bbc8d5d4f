//! Numbers `?` placeholders in plain text.
use std::borrow::Cow;

use ancho_core::{error::Result, sql_text::Text};

/// Numbers the `?` of a statement from left to right; those in strings, quoted names and comments are text.
///
/// # Errors
/// The statement mixes `?` with `$1`: which one comes first would be a guess.
pub fn number_placeholders(sql: &str) -> Result<Cow<'_, str>> {
    let text = Text::new(sql).numbered()?;
    Ok(if text.as_str() == sql { Cow::Borrowed(sql) } else { Cow::Owned(text.as_str().to_owned()) })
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

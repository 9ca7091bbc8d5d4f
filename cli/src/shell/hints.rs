//! Shows the place in a statement that an error names.
use ancho_core::{
    error::{Culprit, Error},
    sql_text::position_of,
};
use ancho_sql::redact::redacted;
use comfy_table::Table;

use crate::output::escaped;

/// Characters of a line that are shown on each side of the place.
const CONTEXT: usize = 50;

/// The line that an error names, with a caret below the place.
pub(crate) fn caret(sql: &str, error: &anyhow::Error) -> Option<String> {
    let (number, column) = place(sql, error.downcast_ref::<Error>()?)?;
    let line = sql.lines().nth(number.checked_sub(1)?).filter(|_| redacted(sql) == sql)?.replace('\t', " ");
    let before: String = line.chars().take(column).skip(column.saturating_sub(CONTEXT)).collect();
    let after: String = line.chars().skip(column).take(CONTEXT).collect();
    let before = format!("line {number}: {}{}", if column > CONTEXT { "…" } else { "" }, escaped(&before));
    Some(format!("{before}{}\n{}^", escaped(&after), " ".repeat(width(&before))))
}

/// The line, from 1, and the characters before the place in it.
fn place(sql: &str, error: &Error) -> Option<(usize, usize)> {
    let culprit = error.culprit()?;
    if let Culprit::Token(line, column, _) = culprit {
        return Some((line, column.checked_sub(1)?));
    }
    let before = &sql[..position_of(sql, culprit)?];
    Some((before.split('\n').count(), before.rsplit('\n').next()?.chars().count()))
}

/// In cells of the terminal, where a character takes none, one or two.
fn width(line: &str) -> usize {
    Table::new().add_row([line]).column_max_content_widths().into_iter().map(usize::from).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_name_has_a_caret_if_it_is_written_once() {
        let error = anyhow::Error::from(Error::unknown_table(&"nope"));
        assert_eq!(caret("SELECT 1\nFROM nope", &error), Some(format!("line 2: FROM nope\n{}^", " ".repeat(13))));
        assert_eq!(caret("SELECT nope FROM nope", &error), None);
    }

    #[test]
    fn the_caret_stands_below_its_place_after_characters_of_any_width() {
        let error = anyhow::Error::from(Error::invalid("found: ]").at_position(Some((1, 6))));
        for (sql, indent) in [("'ab' ]", 13), ("'東京' ]", 15), ("'e\u{301}' ]", 12)] {
            assert_eq!(caret(sql, &error), Some(format!("line 1: {sql}\n{}^", " ".repeat(indent))));
        }
    }
}

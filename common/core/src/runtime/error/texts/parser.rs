//! How sqlparser says where a statement is wrong: `Expected: an expression, found: ) at Line: 1, Column: 21`.
const LINE: &str = " at Line: ";
const COLUMN: &str = ", Column: ";

/// A line and a column in the parser's words.
pub(crate) fn words((line, column): (usize, usize)) -> String {
    format!("{LINE}{line}{COLUMN}{column}")
}

/// The line and the column, which advice may follow.
pub(crate) fn position(message: &str) -> Option<(usize, usize)> {
    let (line, rest) = message.rsplit_once(LINE)?.1.split_once(COLUMN)?;
    let column = rest.split(|c: char| !c.is_ascii_digit()).next()?;
    Some((line.parse().ok()?, column.parse().ok()?))
}

/// The token at the position. It may be a secret, so an error has it only in its message, where it is redacted.
pub(crate) fn found(message: &str) -> Option<&str> {
    Some(message.rsplit_once(LINE)?.0.split_once(", found: ")?.1).filter(|found| *found != "EOF")
}

/// Whether the parser expected more than the statement has.
pub(crate) fn is_at_end(message: &str) -> bool {
    message.ends_with(", found: EOF")
}

//! The positions in errors, which count from the start of the statement that the client wrote.
use ancho_core::{
    error::{Culprit, Error},
    sql_text::position_of,
};

/// How a message ends that is about the token at a byte offset.
#[must_use]
pub fn place(sql: &str, at: usize) -> String {
    let before = sql.get(..at).unwrap_or_default();
    let column = before.chars().rev().take_while(|own| *own != '\n').count() + 1;
    words(before.matches('\n').count() + 1, column)
}

fn words(line: usize, column: usize) -> String {
    format!(" at Line: {line}, Column: {column}")
}

/// For an error in a text that the client did not send with this statement.
pub(crate) fn removed(mut error: Error) -> Error {
    if let Some(Culprit::Token(line, column, _)) = error.culprit() {
        error.message = error.message.replace(&words(line, column), "");
    }
    error
}

/// Moves the position of an error from the text that was planned to the written one. `offset` maps their bytes.
pub(crate) fn moved(mut error: Error, planned: &str, written: &str, offset: impl FnOnce(usize) -> usize) -> Error {
    let Some(Culprit::Token(line, column, _)) = error.culprit() else { return error };
    let Some(at) = position_of(planned, Culprit::Token(line, column, None)) else { return error };
    error.message = error.message.replace(&words(line, column), &place(written, offset(at)));
    error
}

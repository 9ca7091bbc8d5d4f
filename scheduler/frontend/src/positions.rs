//! The positions in errors, which count from the start of the statement that the client wrote.
use ancho_core::{
    error::{Culprit, Error},
    sql_text::position_of,
};

/// The same error about the token at a byte offset.
#[must_use]
pub fn at_offset(error: Error, sql: &str, at: usize) -> Error {
    let before = sql.get(..at).unwrap_or_default();
    let column = before.chars().rev().take_while(|own| *own != '\n').count() + 1;
    error.at_position(Some((before.matches('\n').count() + 1, column)))
}

/// Moves the position of an error from the text that was planned to the written one. `offset` maps their bytes.
#[must_use]
pub fn moved(error: Error, planned: &str, written: &str, offset: impl FnOnce(usize) -> usize) -> Error {
    let Some(Culprit::Token(line, column, _)) = error.culprit() else { return error };
    let Some(at) = position_of(planned, Culprit::Token(line, column, None)) else { return error };
    at_offset(error, written, offset(at))
}

//! Where the types and the body of a function stand in its `CREATE FUNCTION`.
use ancho_core::{
    error::{Culprit, Error},
    sql_text::{Text, position_of},
};
use ancho_frontend::positions::at_offset;
use datafusion::logical_expr::sqlparser::tokenizer::{Location, Span};

/// For the positions of errors.
#[derive(Debug, Clone)]
pub struct Places {
    pub(super) statement: Text,
    /// Those of the parameters, and then that of the result.
    pub(super) types: Vec<Span>,
    /// The first name of a parameter that an earlier one has; empty if there is none.
    pub(super) repeated: Span,
    /// The byte offset of the body, after its opening quote if it has one.
    pub(super) start: usize,
    /// The bytes of the body without its quoting. The stored text ends with them.
    pub(super) length: usize,
}

impl Places {
    /// Moves an error of the body from the `stored` text into the statement. One without a position is at its start.
    pub(super) fn of_body(&self, error: Error, stored: &str) -> Error {
        let first = Location::new(1, 1);
        let error = error.at(Span::new(first, first));
        let at = match error.culprit() {
            Some(Culprit::Token(line, column, _)) => position_of(stored, Culprit::Token(line, column, None)),
            Some(Culprit::End) => None,
            _ => return error,
        };
        let before = stored.get(stored.len() - self.length..at.unwrap_or(stored.len())).unwrap_or_default();
        at_offset(error, &self.statement, self.after(before))
    }

    /// The byte offset after these first characters of the body, each of which may be written as an escape sequence.
    fn after(&self, characters: &str) -> usize {
        let (sql, opening) = (self.statement.as_bytes(), self.statement.get(..self.start).unwrap_or_default());
        let (is_quoted, has_escapes) = (opening.ends_with('\''), opening.ends_with("E'") || opening.ends_with("e'"));
        let digits = |rest: &[u8], radix: u32| {
            rest.iter().take(2).take_while(|digit| char::from(**digit).is_digit(radix)).count()
        };
        characters.chars().fold(self.start, |at, own| {
            at + match sql.get(at..).unwrap_or_default() {
                [b'\'', ..] if is_quoted => 2,
                [b'\\', escape, rest @ ..] if has_escapes => match escape {
                    b'u' => 6,
                    b'U' => 10,
                    b'x' => 2 + digits(rest, 16),
                    b'0'..=b'7' => 2 + digits(rest, 8),
                    _ => 1 + own.len_utf8(),
                },
                _ => own.len_utf8(),
            }
        })
    }
}

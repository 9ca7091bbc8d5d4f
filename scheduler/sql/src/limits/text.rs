//! Limits on the text of a statement, checked without allocating: the tokenizer alone takes about 100 bytes a token.
//!
//! The parser limits its recursion into expressions and queries. These limits cover what it recurses into without
//! counting, and the chains that it builds in a loop but drops recursively.
use ancho_core::{
    error::Result,
    limits::{too_complex, too_large},
    sql_text::Scanner,
};

/// The parser reads what is inside of `/*! … */`.
const SCANNER: Scanner = Scanner { bang_comments: false, dollars_in_words: true, ..Scanner::DEFAULT };

/// Most levels of brackets, of nested types, and of words that nest by repetition.
const MAX_NESTING: usize = 500;
/// Most tokens of an expression without a comma between them, spaces included.
const MAX_RUN: usize = 1_000_000;
/// Most UNION, INTERSECT and EXCEPT.
const MAX_SET_OPERATIONS: usize = 10_000;

/// The number of tokens, each space counted as the tokenizer does.
pub(super) fn check(sql: &str, max_tokens: usize) -> Result<usize> {
    let mut counts = Counts::default();
    for token in SCANNER.tokens(sql) {
        counts.add(token.text)?;
        if counts.tokens > max_tokens {
            return Err(too_large(format!(
                "the statement has more than {max_tokens} tokens, the limit for this scheduler's --memory; split it, or \
                 load rows with COPY or bulk ingestion"
            )));
        }
    }
    Ok(counts.tokens)
}

#[derive(Default)]
struct Counts<'a> {
    tokens: usize,
    /// The last token that is no space.
    last: &'a str,
    /// Tokens since the last comma, those of the enclosing brackets included.
    run: usize,
    /// The run at each open bracket.
    brackets: Vec<usize>,
    /// Open `ARRAY<` and `STRUCT<`.
    types: usize,
    /// `[]` or INTERVAL in a row.
    repeated: usize,
    explains: usize,
    set_operations: usize,
}

impl<'a> Counts<'a> {
    fn add(&mut self, token: &'a str) -> Result<()> {
        self.tokens += 1;
        self.run += 1;
        if token.starts_with(char::is_whitespace) {
            return Ok(());
        }
        let is_word = token.starts_with(char::is_alphabetic);
        let is = |token: &str, words: &[&str]| words.iter().any(|word| word.eq_ignore_ascii_case(token));
        match token {
            "(" | "[" | "{" => self.brackets.push(self.run),
            ")" | "]" | "}" => self.run = self.brackets.pop().unwrap_or(self.run),
            "," => self.run = self.brackets.last().copied().unwrap_or(0),
            "<" if is(self.last, &["array", "struct", "map"]) => self.types += 1,
            ">" => self.types = self.types.saturating_sub(1),
            _ if !is_word => {}
            _ if is(token, &["explain"]) => self.explains += 1,
            _ if is(token, &["union", "intersect", "except", "minus"]) => self.set_operations += 1,
            _ => {}
        }
        let repeats = matches!((self.last, token), ("[", "]") | ("]", "["))
            || (is_word && is(token, &["interval"]) && is(self.last, &["interval"]));
        self.repeated = if repeats { self.repeated + 1 } else { 0 };
        self.last = token;
        self.check()
    }

    fn check(&self) -> Result<()> {
        if self.brackets.len().max(self.types).max(self.repeated).max(self.explains) > MAX_NESTING {
            return Err(too_complex(format!(
                "the statement is nested too deep: the limit is {MAX_NESTING} levels; write it with fewer"
            )));
        }
        if self.run > MAX_RUN {
            return Err(too_complex(format!(
                "an expression is longer than the limit of {MAX_RUN} tokens; use an IN list or a join with VALUES"
            )));
        }
        if self.set_operations > MAX_SET_OPERATIONS {
            return Err(too_complex(format!(
                "the statement exceeds the limit of {MAX_SET_OPERATIONS} set operations; use VALUES, or split it"
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_and_comments_are_one_token() {
        let inner = "((( a, ".repeat(1000);
        for quoted in [format!("'{inner}'"), format!("E'\\'{inner}'"), format!("$q${inner}$q$"), format!("/*{inner}*/")]
        {
            assert_eq!(check(&format!("SELECT {quoted} ä"), 10).unwrap(), 5, "{quoted}");
        }
        assert_eq!(check("SELECT 1, 2", 5).unwrap_err().sqlstate(), "54000");
    }

    #[test]
    fn what_nests_is_limited_and_lists_are_not() {
        for (part, times) in [
            ("(", 501),
            ("ARRAY<", 501),
            ("[]", 501),
            ("INTERVAL ", 502),
            ("EXPLAIN ANALYZE ", 501),
            ("SELECT 1, 2 UNION ", 10_001),
            ("f(1, 2)+", 400_000),
        ] {
            assert_eq!(check(&part.repeat(times), usize::MAX).unwrap_err().sqlstate(), "54001", "{part}");
        }
        check(&"(1, [2]), ".repeat(200_000), usize::MAX).unwrap();
    }
}

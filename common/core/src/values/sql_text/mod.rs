//! Scans SQL text into strings, comments, words and other characters, and quotes identifiers.
//!
//! Unlike sqlparser's tokenizer it allocates nothing, so it can run before the size limits are checked, and it accepts
//! incomplete input. `verb` has the table of statements, and `text` the scan of a request's statement.
mod filter_shape;
mod list;
mod literal;
mod position;
mod script;
mod shape;
mod system_tables;
mod text;
mod verb;

pub use self::{
    filter_shape::{FilterShape, is_search_pattern},
    list::List,
    literal::Literal,
    position::position_of,
    script::{TransactionWord, statements, transaction_word},
    shape::Shape,
    text::Text,
    verb::{Group, Verb, after_word},
};

/// What a token is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A string or a quoted identifier, with its quotes.
    Quoted,
    /// From `--` to the end of the line, without the line break.
    LineComment,
    /// `/* … */`, which may nest.
    BlockComment,
    /// A keyword, an identifier or digits.
    Word,
    /// The `$` of `$1`.
    Parameter,
    /// Any other single character, white space included.
    Other,
}

/// A part of the text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Token<'a> {
    /// What it is.
    pub kind: Kind,
    /// Its byte offset.
    pub start: usize,
    /// Its text.
    pub text: &'a str,
    /// The input ends before its closing quote or `*/`.
    pub unterminated: bool,
}

impl Token<'_> {
    /// Whether it is this keyword, in any case, or this sign.
    #[inline]
    pub fn is(&self, word: &str) -> bool {
        self.text.eq_ignore_ascii_case(word)
    }

    /// Whether it is white space or a comment.
    pub fn is_blank(&self) -> bool {
        matches!(self.kind, Kind::LineComment | Kind::BlockComment) || self.text.starts_with(char::is_whitespace)
    }

    fn end(&self) -> usize {
        self.start + self.text.len()
    }
}

/// The rules in which the scanner's callers differ.
#[derive(Debug, Clone, Copy)]
pub struct Scanner {
    /// The characters of words and of the tags of `$tag$ … $tag$`.
    pub is_word: fn(char) -> bool,
    /// A tag may start with a digit.
    pub digit_tags: bool,
    /// `$` continues a word.
    pub dollars_in_words: bool,
    /// `/*! … */` is a comment.
    pub bang_comments: bool,
}

impl Scanner {
    /// The rules that most callers share.
    pub const DEFAULT: Self = Self {
        is_word: |c| c.is_ascii_alphanumeric() || c == '_' || !(c.is_ascii() || c.is_whitespace()),
        digit_tags: false,
        dollars_in_words: false,
        bang_comments: true,
    };

    /// The tokens of a text. Concatenated, they are the text.
    pub fn tokens(self, sql: &str) -> impl Iterator<Item = Token<'_>> {
        let (mut start, mut after_word) = (0, false);
        std::iter::from_fn(move || {
            let rest = &sql[start..];
            let (kind, length) = self.first(rest, after_word)?;
            let text = &rest[..length.unwrap_or(rest.len())];
            let token = Token { kind, start, text, unterminated: length.is_none() };
            start += text.len();
            after_word = kind == Kind::Word;
            Some(token)
        })
    }

    /// The kind of the first token, and its length if it is terminated.
    fn first(&self, text: &str, after_word: bool) -> Option<(Kind, Option<usize>)> {
        let first = text.chars().next()?;
        let bytes = text.as_bytes();
        Some(match bytes {
            [b'e' | b'E', b'\'', ..] => (Kind::Quoted, quoted_len(&bytes[1..], true).map(|length| length + 1)),
            [b'\'' | b'"' | b'`', ..] => (Kind::Quoted, quoted_len(bytes, false)),
            [b'-', b'-', ..] => (Kind::LineComment, Some(text.find('\n').unwrap_or(text.len()))),
            [b'/', b'*', ..] if self.bang_comments || !text.starts_with("/*!") => {
                (Kind::BlockComment, comment_len(bytes))
            }
            [b'$', ..] if !after_word => self.dollar(text),
            _ if (self.is_word)(first) => {
                let continues = |c: char| (self.is_word)(c) || (self.dollars_in_words && c == '$');
                (Kind::Word, Some(text.find(|c: char| !continues(c)).unwrap_or(text.len())))
            }
            _ => (Kind::Other, Some(first.len_utf8())),
        })
    }

    /// `$tag$ … $tag$`, or a `$` that opens no such string.
    fn dollar(&self, text: &str) -> (Kind, Option<usize>) {
        let digit = text.as_bytes().get(1).is_some_and(u8::is_ascii_digit);
        let after_name = text[1..].trim_start_matches(self.is_word);
        match after_name.strip_prefix('$') {
            Some(body) if self.digit_tags || !digit => {
                let tag = &text[..text.len() - body.len()];
                (Kind::Quoted, body.find(tag).map(|length| length + 2 * tag.len()))
            }
            _ => (if digit { Kind::Parameter } else { Kind::Other }, Some(1)),
        }
    }
}

/// The text after the white space and comments at its start. A comment that is not closed stays.
#[must_use]
pub fn skip_comments(mut sql: &str) -> &str {
    loop {
        sql = sql.trim_start();
        let length = match sql.as_bytes() {
            [b'-', b'-', ..] => Some(sql.find('\n').unwrap_or(sql.len())),
            bytes @ [b'/', b'*', ..] => comment_len(bytes),
            _ => None,
        };
        let Some(length) = length else { return sql };
        sql = &sql[length..];
    }
}

/// The tokens without white space and comments.
pub fn significant(sql: &str) -> impl Iterator<Item = Token<'_>> {
    Scanner::DEFAULT.tokens(sql).filter(|token| !token.is_blank())
}

/// A name in double quotes, which SQL reads as exactly that name.
#[must_use]
pub fn quoted_identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Length of what the first byte quotes; a doubled quote stands for itself.
fn quoted_len(text: &[u8], escapes: bool) -> Option<usize> {
    let (quote, mut at) = (text[0], 1);
    while at < text.len() {
        if escapes && text[at] == b'\\' {
            at += 2;
        } else if text[at] == quote {
            if text.get(at + 1) != Some(&quote) {
                return Some(at + 1);
            }
            at += 2;
        } else {
            at += 1;
        }
    }
    None
}

fn comment_len(text: &[u8]) -> Option<usize> {
    let (mut at, mut depth) = (0, 0);
    while at + 1 < text.len() {
        match &text[at..at + 2] {
            b"/*" => {
                depth += 1;
                at += 2;
            }
            b"*/" => {
                depth -= 1;
                at += 2;
                if depth == 0 {
                    return Some(at);
                }
            }
            _ => at += 1,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(scanner: Scanner, sql: &str) -> Vec<&str> {
        scanner.tokens(sql).map(|token| token.text).collect()
    }

    #[test]
    fn each_rule_changes_its_own_tokens() {
        let default = Scanner::DEFAULT;
        assert_eq!(texts(default, r"E'\''"), [r"E'\''"]);
        assert_eq!(texts(default, "$1$a"), ["$", "1", "$", "a"]);
        assert_eq!(texts(Scanner { digit_tags: true, ..default }, "$1$a$1$;"), ["$1$a$1$", ";"]);
        assert_eq!(texts(Scanner { dollars_in_words: true, ..default }, "ä$b c"), ["ä$b", " ", "c"]);
        assert_eq!(texts(default, "/*!a*/"), ["/*!a*/"]);
        assert_eq!(texts(Scanner { bang_comments: false, ..default }, "/*!a"), ["/", "*", "!", "a"]);
    }

    #[test]
    fn every_quote_in_an_identifier_is_doubled() {
        assert_eq!(quoted_identifier(r#"A""b\"c"#), r#""A""""b\""c""#);
    }

    #[test]
    fn incomplete_input_ends_in_an_unterminated_token() {
        for sql in ["'a''", r"E'\", "\"a", "/* /* */", "$a$ $$"] {
            let tokens: Vec<_> = Scanner::DEFAULT.tokens(sql).map(|token| (token.text, token.unterminated)).collect();
            assert_eq!(tokens, [(sql, true)]);
        }
    }
}

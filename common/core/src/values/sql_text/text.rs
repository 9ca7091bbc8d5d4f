//! A statement's text with what one scan finds in it. A front end makes it, and all later steps take it.
use std::{
    collections::BTreeSet,
    ops::Deref,
    sync::{Arc, OnceLock},
};

use super::{Kind, Scanner, Shape, Token, Verb, system_tables};
use crate::runtime::error::{Error, Result};

/// A longer text has no shape, and is not searched for its tables. A [list](super::List) of keys does not count.
pub(super) const MAX_SHORT_BYTES: usize = 16 << 10;
/// The limits of a text with such a list.
const MAX_CHANGE_BYTES: usize = 1 << 20;
const MAX_TOKENS: usize = 1 << 17;
const RETURNING: &str = "returning";

/// A scanned statement. Clones share it.
#[derive(Debug, Clone)]
pub struct Text {
    sql: Arc<str>,
    verb: Verb,
    found: Arc<Found>,
}

#[derive(Debug, Default)]
struct Found {
    placeholders: BTreeSet<usize>,
    has_question_marks: bool,
    may_return: bool,
    reads_only_system_tables: bool,
    shape: Option<Shape>,
    label: OnceLock<Arc<str>>,
}

impl Text {
    pub fn new(sql: &str) -> Self {
        let (sql, verb) = (Arc::<str>::from(sql), Verb::of(sql));
        // This runs on a network thread, and a long list of rows has nothing to find.
        let is_scanned = sql.len() <= MAX_SHORT_BYTES
            || may_have_shape(&sql, verb)
            || sql.contains('?')
            || sql.contains('$')
            || sql.as_bytes().windows(RETURNING.len()).any(|word| word.eq_ignore_ascii_case(RETURNING.as_bytes()));
        let found = Arc::new(if is_scanned { scan(&sql, verb) } else { Found::default() });
        Self { sql, verb, found }
    }

    /// The statement with `$1`, `$2`, … for the `?` of ODBC and JDBC, which the planner would take for one parameter.
    /// It is an error to mix both kinds.
    pub fn numbered(self) -> Result<Self> {
        if !self.found.has_question_marks {
            return Ok(self);
        }
        let (mut numbered, mut count, mut previous) = (String::with_capacity(self.len()), 0, None);
        let mut has_numbers = false;
        for token in Scanner::DEFAULT.tokens(&self) {
            has_numbers |= token.kind == Kind::Parameter;
            if token.text == "?" && !is_json_operator(previous.as_ref(), &self[token.end()..]) {
                count += 1;
                numbered.push_str(&format!("${count}"));
            } else {
                numbered.push_str(token.text);
            }
            if !token.is_blank() {
                previous = Some(token);
            }
        }
        if has_numbers && count > 0 {
            return Err(Error::invalid("the statement mixes ? and $n placeholders; use one kind"));
        }
        Ok(Self::new(&numbered))
    }

    pub fn as_str(&self) -> &str {
        &self.sql
    }

    pub fn verb(&self) -> Verb {
        self.verb
    }

    /// The `n` of each `$n`.
    pub fn placeholders(&self) -> &BTreeSet<usize> {
        &self.found.placeholders
    }

    /// Whether it has the word `RETURNING`.
    pub fn may_return(&self) -> bool {
        self.found.may_return
    }

    /// Whether it is a `SELECT` that certainly reads no other tables.
    pub fn reads_only_system_tables(&self) -> bool {
        self.found.reads_only_system_tables
    }

    /// `None` where the text alone shows that no short path runs it.
    pub fn shape(&self) -> Option<&Shape> {
        self.found.shape.as_ref()
    }

    /// What its runs are added up under. It is made once for all clones, as for all runs of a prepared statement.
    pub fn label(&self, make: impl FnOnce() -> Arc<str>) -> Arc<str> {
        Arc::clone(self.found.label.get_or_init(make))
    }
}

impl Deref for Text {
    type Target = str;

    fn deref(&self) -> &str {
        &self.sql
    }
}

fn may_have_shape(sql: &str, verb: Verb) -> bool {
    match verb {
        Verb::Select | Verb::Insert => sql.len() <= MAX_SHORT_BYTES,
        Verb::Update | Verb::Delete => sql.len() <= MAX_CHANGE_BYTES,
        _ => false,
    }
}

fn scan(sql: &Arc<str>, verb: Verb) -> Found {
    let mut is_short = may_have_shape(sql, verb);
    let (mut found, mut tokens, mut after_dollar) = (Found::default(), Vec::with_capacity(32), false);
    for token in Scanner::DEFAULT.tokens(sql) {
        if after_dollar {
            found.placeholders.extend(token.text.parse::<usize>().ok().filter(|number| *number > 0));
        }
        after_dollar = token.kind == Kind::Parameter;
        found.has_question_marks |= token.text == "?";
        found.may_return |= token.is(RETURNING);
        is_short = is_short && tokens.len() < MAX_TOKENS && is_clear(&token, tokens.last());
        if is_short && !token.is_blank() {
            tokens.push(token);
        }
    }
    if is_short {
        found.reads_only_system_tables = verb == Verb::Select && system_tables::are_all(&tokens);
        found.shape = Shape::of(sql, verb, &tokens, found.placeholders.last().copied().unwrap_or(0));
    }
    found
}

/// Whether a `?` stands between an operand and a literal key or array of keys, where no parameter can.
fn is_json_operator(previous: Option<&Token<'_>>, rest: &str) -> bool {
    // After these, the string would be the alias of a parameter.
    const KEYWORDS: [&str; 10] = ["select", "distinct", "all", "and", "or", "not", "like", "ilike", "from", "zone"];
    let ends_operand = |token: &Token<'_>| {
        (token.kind != Kind::Other || token.is(")") || token.is("]")) && !KEYWORDS.iter().any(|word| token.is(word))
    };
    let has_keys = match rest.strip_prefix(['|', '&']).map(str::trim_start) {
        Some(keys) => keys.starts_with("'{") || keys.get(..6).is_some_and(|word| word.eq_ignore_ascii_case("array[")),
        None => rest.trim_start().starts_with('\''),
    };
    has_keys && previous.is_some_and(ends_operand)
}

/// False for hints, and for what the parser might tokenize otherwise.
pub(super) fn is_clear(token: &Token<'_>, last: Option<&Token<'_>>) -> bool {
    match token.kind {
        _ if token.unterminated => false,
        // A prefix may change where a string ends.
        Kind::Quoted => last.is_none_or(|last| last.kind != Kind::Word || last.end() < token.start || last.is("x")),
        Kind::LineComment => !token.text.trim_end().contains('\r'),
        Kind::BlockComment => !token.text[2..].trim_start().starts_with(['+', '!']),
        Kind::Other => !matches!(token.text, "?" | "$"),
        Kind::Word | Kind::Parameter => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quotes_and_comments_hide_their_content_in_texts_of_any_length() {
        for padding in [0, MAX_SHORT_BYTES] {
            let text = |end: &str| Text::new(&format!("INSERT INTO t VALUES ('{}') {end}", "x".repeat(padding)));
            assert!(text("Returning\u{a0}*").may_return() && !text("returning_user").may_return());
            assert_eq!(text(", ($10, $2, $2, a$4)").placeholders(), &BTreeSet::from([2, 10]));
            assert!(text(", (?), (?)").numbered().unwrap().ends_with("($1), ($2)"));
            for quotes in ["'%'", "'''%'", "\"%\"", "`%`", r"E'\'%'", "$$%$$", "$q$%$q$", "--%", "/*/**/%*/", "'%"] {
                let hidden = text(&quotes.replace('%', " returning ? $1 ")).numbered().unwrap();
                assert!(!hidden.may_return() && hidden.placeholders().is_empty(), "{quotes}");
            }
        }
    }
}

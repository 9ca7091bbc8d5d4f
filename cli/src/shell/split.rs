//! Splits a text into statements at semicolons that stand outside of quotes and comments.
use ancho_core::sql_text::{Kind, Scanner};

const SCANNER: Scanner = Scanner { is_word: |c| c.is_alphanumeric() || c == '_', ..Scanner::DEFAULT };

/// A statement and where it starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Statement {
    /// Its text, without the semicolon and without blanks around it.
    pub sql: String,
    /// Line of its first character, counted from 1.
    pub line: usize,
}

/// Statements of a text, and what is left after the last semicolon.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Split {
    /// Complete statements; a part that holds only blanks and comments is none.
    pub statements: Vec<Statement>,
    /// The unfinished rest.
    pub rest: Option<Statement>,
    /// Whether the rest ends inside quotes or a comment, so that more text must follow.
    pub open: bool,
}

/// Splits a text.
#[must_use]
pub fn split(text: &str) -> Split {
    let mut split = Split::default();
    let mut part = Part::default();
    let mut line = 1;
    for token in SCANNER.tokens(text) {
        match token.kind {
            Kind::LineComment => {}
            Kind::BlockComment => {
                // An optimizer hint belongs to the statement that follows it.
                if token.text.starts_with("/*+") {
                    part.add(token.start, 2, line);
                }
                if !token.unterminated {
                    part.end = token.start + token.text.len();
                }
            }
            _ if token.text == ";" => split.statements.extend(part.take(text)),
            _ if token.text.starts_with(char::is_whitespace) => {}
            _ => part.add(token.start, token.text.len(), line),
        }
        line += token.text.matches('\n').count();
        split.open = token.unterminated;
    }
    split.rest = part.take(text);
    split
}

/// The statement being read: from its first character that counts to the last one.
#[derive(Default)]
struct Part {
    start: Option<(usize, usize)>,
    end: usize,
}

impl Part {
    fn add(&mut self, at: usize, width: usize, line: usize) {
        self.start.get_or_insert((at, line));
        self.end = at + width;
    }

    fn take(&mut self, text: &str) -> Option<Statement> {
        let Part { start, end } = std::mem::take(self);
        start.map(|(start, line)| Statement { sql: text[start..end].to_owned(), line })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn statements(text: &str) -> Vec<String> {
        let split = split(text);
        split.statements.into_iter().chain(split.rest).map(|s| s.sql).collect()
    }

    #[test]
    fn semicolons_end_statements_unless_they_are_quoted_or_commented() {
        for (text, expected) in [
            ("select 1; select 2", &["select 1", "select 2"][..]),
            (r"select E'a\';b'; select 2", &[r"select E'a\';b'", "select 2"]),
            ("select ';'; select \"a;b\"; select `c;d`;", &["select ';'", "select \"a;b\"", "select `c;d`"]),
            ("select 'it''s; fine'; x", &["select 'it''s; fine'", "x"]),
            ("select 1 -- a; b\n; select 2", &["select 1", "select 2"]),
            ("select /* a; /* nested; */ b; */ 1; 2", &["select /* a; /* nested; */ b; */ 1", "2"]),
            ("select $$a;b$$; select $t$a;$$;$t$;", &["select $$a;b$$", "select $t$a;$$;$t$"]),
            ("select a$b; select $1; x", &["select a$b", "select $1", "x"]),
            (" ;; -- nothing\n; /* nothing */ ;", &[]),
            ("/* no */ /*+ hint */ select 1", &["/*+ hint */ select 1"]),
            ("-- first\nselect 1", &["select 1"]),
            ("select 'ä;ß'; select '😀'", &["select 'ä;ß'", "select '😀'"]),
            ("select 'a\n;\nb' ;", &["select 'a\n;\nb'"]),
            ("select 'back\\'; select 2", &["select 'back\\'", "select 2"]),
            ("", &[]),
        ] {
            assert_eq!(statements(text), expected, "{text}");
        }
    }

    #[test]
    fn an_unfinished_statement_is_the_rest() {
        let found = split("select 1;\nselect\n 'a");
        assert_eq!(found.statements, [Statement { sql: "select 1".into(), line: 1 }]);
        assert_eq!(found.rest, Some(Statement { sql: "select\n 'a".into(), line: 2 }));
        assert!(found.open);
        assert!(split("/* a").open && split("$$ a").open && split("\"a").open);
        assert!(!split("select 1 -- a").open);
        assert_eq!(split("-- only a comment").rest, None);
        // Blanks inside quotes belong to the text, also where it goes on in the next line.
        assert_eq!(split("select 'a  ").rest.map(|s| s.sql), Some("select 'a  ".to_owned()));
    }

    #[test]
    fn lines_are_counted_over_quotes_and_comments() {
        let found = split("select 'a\nb';\n/* x\n y */\nselect 2;\n\n\nselect 3;");
        assert_eq!(found.statements.iter().map(|s| s.line).collect::<Vec<_>>(), [1, 5, 8]);
    }
}

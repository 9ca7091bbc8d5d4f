//! Hides passwords and secret options in the text of statements. It does not parse, so it also works on text with errors.
use std::ops::Range;

use ancho_core::{
    error::{Error, ErrorKind, is_misspelling},
    redact::{HIDDEN, hide, is_secret_name, tokens, urls},
    sql_text::{self, Scanner, skip_comments},
    table_options::SNAPSHOTS_PARAMS,
};

/// A secret of this length is hidden wherever a message has it; a shorter one only where it is quoted.
const DISTINCT_BYTES: usize = 12;
/// Secrets of one statement that are looked for in a message.
const MAX_SEARCHED: usize = 64;

/// The text with `***` in place of passwords, API keys, tokens, values of secret options and credentials in URLs.
#[must_use]
pub fn redacted(sql: &str) -> String {
    tokens(&urls(&hide(sql, secrets(sql)))).into_owned()
}

/// A [`redacted`] text up to where a password may follow. In a statement that was refused, the quotes or keywords that
/// mark one may be wrong.
#[must_use]
pub fn cut_before_secrets(shown: &str) -> String {
    const HARMLESS: [&str; 9] = [HIDDEN, "with", "password", "null", "role", "read", "write", "admin", "none"];
    let is_gap = |c: char| !c.is_alphanumeric() && !"_*".contains(c);
    let (folded, mut words, mut start) = (shown.to_ascii_lowercase(), Vec::new(), 0);
    for part in folded.split_inclusive(is_gap) {
        let word = part.trim_end_matches(is_gap);
        if !["", "if", "not", "exists"].contains(&word) {
            words.push((word, start + word.len()));
        }
        start += part.len();
    }
    let precedes_secret = |&at: &usize| {
        let word = words[at].0;
        matches!(words[..at], [.., ("create" | "alter" | "replace", _), ("user" | "role", _)])
            || is_misspelling(word, "password")
            || word.split('_').any(|part| ["password", "passwd", "pwd", "secret", "identified"].contains(&part))
    };
    match (0..words.len()).find(precedes_secret) {
        Some(at) if words[at + 1..].iter().any(|(word, _)| !HARMLESS.contains(word)) => {
            format!("{} {HIDDEN}", &shown[..words[at].1])
        }
        _ => shown.to_owned(),
    }
}

/// The error of a statement as later statements may repeat it: they cannot tell its secrets.
#[must_use]
pub fn repeatable_error(mut error: Error, sql: &str) -> Error {
    const MAX_SCANNED_BYTES: usize = 1 << 20;
    let may_quote = matches!(error.kind, ErrorKind::Invalid | ErrorKind::Unsupported);
    if may_quote && (sql.len() > MAX_SCANNED_BYTES || cut_before_secrets(&redacted(sql)) != sql) {
        error.reword("the error of a statement that may hold a secret is not repeated");
    }
    error
}

/// The error of a statement without the secrets of that statement, which parsers quote.
#[must_use]
pub fn redacted_error(mut error: Error, sql: &str) -> Error {
    for span in secrets(sql).into_iter().filter(|span| !span.is_empty()).take(MAX_SEARCHED) {
        let written = &sql[span];
        if written.starts_with("${") {
            continue;
        }
        for secret in [written.to_owned(), written.replace("''", "'")] {
            let quotes = [("'", "'"), ("\"", "\""), ("`", "`"), ("$", "$"), ("found: ", ""), ("", "")];
            for (before, after) in quotes {
                if !before.is_empty() || secret.len() >= DISTINCT_BYTES {
                    let (quoted, hidden) = (format!("{before}{secret}{after}"), format!("{before}{HIDDEN}{after}"));
                    error.message = error.message.replace(&quoted, &hidden);
                }
            }
        }
    }
    error.message = tokens(&error.message).into_owned();
    error
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Word,
    /// In double quotes or backticks.
    QuotedName,
    Literal,
    Sign,
}

/// Where the secrets are, without their quotes.
fn secrets(sql: &str) -> Vec<Range<usize>> {
    let mut found = Vec::new();
    // The first words of the statement, and whether the next value is a secret.
    let (mut head, mut is_next): (Vec<&str>, bool) = (Vec::new(), false);
    let (mut at, mut comments_nest) = (0, true);
    while let Some((kind, span, end)) = token(sql, at, &mut comments_nest) {
        at = end;
        let text = &sql[span.clone()];
        let is = |word: &str, words: &[&str]| words.iter().any(|known| word.eq_ignore_ascii_case(known));
        let of_user = matches!(head[..], [verb, noun] if is(verb, &["create", "alter"]) && is(noun, &["user", "role"]));
        // Elsewhere a word after `password` is SQL: `SELECT password FROM …`.
        let takes_words = of_user || head.first().is_some_and(|verb| is(verb, &["copy"]));
        match kind {
            Kind::Sign if text == ";" => (head, is_next) = (Vec::new(), false),
            Kind::Sign => is_next &= ["=", ">", ":"].contains(&text),
            Kind::Word if is_next && is(text, &["by", "to", "as"]) => {}
            Kind::Literal if is_next || of_user => {
                found.push(span);
                is_next = false;
            }
            Kind::Word | Kind::QuotedName if is_next && takes_words && !is(text, &["from", "null"]) => {
                // What was not quoted may have signs in it.
                if kind == Kind::Word {
                    at += sql[at..].find(|c: char| c.is_whitespace() || ",;)'\"".contains(c)).unwrap_or(sql.len() - at);
                }
                found.push(if kind == Kind::Word { span.start..at } else { span });
                is_next = false;
            }
            Kind::Word | Kind::QuotedName | Kind::Literal => {
                let is_name = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte));
                // The user's own name is not an option, whatever it contains.
                let is_option = !of_user || is(text, &["password"]);
                is_next = (is_name && is_option && is_secret_name(text)) || is(text, &["identified", SNAPSHOTS_PARAMS]);
                if kind == Kind::Word && head.len() < 2 {
                    head.push(text);
                }
            }
        }
    }
    found
}

/// The next token at or after `at`: its kind, its content and its end. One that is not closed ends with the text.
fn token(sql: &str, mut at: usize, comments_nest: &mut bool) -> Option<(Kind, Range<usize>, usize)> {
    const SCANNER: Scanner =
        Scanner { is_word: |c| c.is_alphanumeric() || c == '_', digit_tags: true, ..Scanner::DEFAULT };
    let after = |from: usize, closing: &str| sql[from..].find(closing).map_or(sql.len(), |i| from + i + closing.len());
    let rest = loop {
        let rest = if *comments_nest { skip_comments(&sql[at..]) } else { sql[at..].trim_start() };
        at = sql.len() - rest.len();
        if rest.starts_with("--") {
            at = after(at, "\n");
        } else if rest.starts_with("/*") {
            // Its writer may not know that comments nest, so secrets can follow.
            *comments_nest = false;
            at = after(at + 2, "*/");
        } else {
            break rest;
        }
    };
    let token = SCANNER.tokens(rest).next()?;
    let (kind, opening, closing) = match (token.kind, rest.as_bytes()[0]) {
        (sql_text::Kind::Quoted, b'"' | b'`') => (Kind::QuotedName, 1, 1),
        (sql_text::Kind::Quoted, b'$') => rest[1..].find('$').map(|tag| (Kind::Literal, tag + 2, tag + 2))?,
        (sql_text::Kind::Quoted, _) => (Kind::Literal, rest.find('\'')? + 1, 1),
        (sql_text::Kind::Word, _) => (Kind::Word, 0, 0),
        _ => (Kind::Sign, 0, 0),
    };
    let end = at + token.text.len();
    Some((kind, at + opening..if token.unterminated { end } else { end - closing }, end))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_hidden_whether_or_not_the_text_parses() {
        for (sql, shown) in [
            ("CREATE USER ann PASSWORD 'it''s' ROLE read", "CREATE USER ann PASSWORD '***' ROLE read"),
            ("create user token_bot pasword 'x", "create user token_bot pasword '***"),
            ("ALTER USER ann PASSWORD hun!ter2; SELECT 'a'", "ALTER USER ann PASSWORD ***; SELECT 'a'"),
            ("ALTER USER ann IDENTIFIED BY \"x\"", "ALTER USER ann IDENTIFIED BY \"***\""),
            ("/* ' */ ALTER ROLE a PASSWORD E'x\\'y' -- '", "/* ' */ ALTER ROLE a PASSWORD E'***' -- '"),
            ("CREATE USER a PASSWORD $p$é'$p$", "CREATE USER a PASSWORD $p$***$p$"),
            (
                "COPY t TO 's3://b/k' ('s3_secret' 'x', s3_key y)",
                "COPY t TO 's3://b/k' ('s3_secret' '***', s3_key ***)",
            ),
            ("FROM read_csv('s3://a:b@c/d', s3_secret => 'x')", "FROM read_csv('s3://a:***@c/d', s3_secret => '***')"),
            ("DROP API KEY 'ancho_key_0123456789abcdef'", "DROP API KEY 'ancho_key_***'"),
            ("ALTER TABLE t SET (snapshots_params = '{}')", "ALTER TABLE t SET (snapshots_params = '***')"),
        ] {
            assert_eq!(redacted(sql), shown);
        }
    }

    #[test]
    fn other_statements_stay() {
        for sql in [
            "SELECT password, 'a', token FROM users WHERE key = 'k' AND id = $1",
            "COPY t TO 's3://b/k' (s3_secret '${env:SECRET}', format csv)",
            "ALTER USER ann PASSWORD NULL",
            "",
            "$",
            "SELECT E'\\",
        ] {
            assert_eq!(redacted(sql), sql);
        }
    }

    #[test]
    fn errors_do_not_quote_secrets() {
        let shown = |message: &str, sql| redacted_error(Error::invalid(message), sql).message;
        assert_eq!(
            shown("Expected: end, found: 'a''b'", "CREATE USER u PASWORD 'a''b'"),
            "Expected: end, found: '***'"
        );
        assert_eq!(shown("Expected: text, found: abc", "CREATE USER u PASSWORD abc"), "Expected: text, found: ***");
        assert_eq!(shown("no number: ancho_key_0123456789abcdef", "SELECT $1 + 1"), "no number: ancho_key_***");
        assert_eq!(shown("the password is short", "CREATE USER u PASSWORD 'short'"), "the password is short");
    }
}

//! `FROM t FOR VERSION AS OF 5` and its kin. The parser does not know these clauses in the dialect in use, so they are
//! turned into calls of table functions before it sees the text; whatever is in quotes or comments stays as it is.
use std::borrow::Cow;

use ancho_common::{
    error::{Error, Result},
    limits::watch::checkpoint,
};
use datafusion::logical_expr::sqlparser::{
    dialect::GenericDialect,
    keywords::Keyword,
    parser::Parser,
    tokenizer::{Location, Token, TokenWithSpan, Tokenizer, Whitespace, Word},
};

/// The text with such clauses as calls of functions; the text itself if it has none, or cannot be read.
///
/// # Errors
/// `Invalid` for a clause that belongs to no table, or whose version or time cannot be read.
pub fn rewritten(sql: &str) -> Result<Cow<'_, str>> {
    // A look at the text first: hardly any statement has them.
    if !mentions(sql) {
        return Ok(Cow::Borrowed(sql));
    }
    let Ok(located) = Tokenizer::new(&GenericDialect {}, sql).tokenize_with_location() else {
        return Ok(Cow::Borrowed(sql));
    };
    let mut texts = source_texts(sql, &located);
    let mut tokens: Vec<Token> = located.into_iter().map(|located| located.token).collect();
    let mut changed = false;
    while let Some(clause) = Clause::find(&tokens)? {
        checkpoint()?;
        let (call, call_texts): (Vec<_>, Vec<_>) = clause.call(&tokens, &texts).into_iter().unzip();
        tokens.splice(clause.name_start..clause.end, call);
        texts.splice(clause.name_start..clause.end, call_texts);
        changed = true;
    }
    if !changed {
        return Ok(Cow::Borrowed(sql));
    }
    Ok(Cow::Owned(texts.concat()))
}

/// Each token as it was written. Printing a token would lose the escapes in its quotes.
fn source_texts(sql: &str, tokens: &[TokenWithSpan]) -> Vec<String> {
    let mut texts = Vec::with_capacity(tokens.len());
    let (mut letters, mut at) = (sql.chars(), Location::new(1, 1));
    for following in 1..=tokens.len() {
        let end = tokens.get(following).map(|token| token.span.start);
        let mut text = String::new();
        while end.is_none_or(|end| at < end)
            && let Some(letter) = letters.next()
        {
            text.push(letter);
            at = if letter == '\n' { Location::new(at.line + 1, 1) } else { Location::new(at.line, at.column + 1) };
        }
        texts.push(text);
    }
    texts
}

/// Whether both words are there.
fn mentions(sql: &str) -> bool {
    let has = |wanted: &str| {
        sql.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word.eq_ignore_ascii_case(wanted))
    };
    has("of") && has("as")
}

/// A clause with the table in front of it, as positions of tokens.
struct Clause {
    function: &'static str,
    name_start: usize,
    name_end: usize,
    value_start: usize,
    end: usize,
}

impl Clause {
    fn find(tokens: &[Token]) -> Result<Option<Self>> {
        for (at, token) in tokens.iter().enumerate() {
            let function = match keyword(token) {
                Some("VERSION" | "SYSTEM_VERSION") => AT_VERSION,
                Some("TIMESTAMP" | "SYSTEM_TIME") => AT_TIME,
                Some("SNAPSHOT") if previous(tokens, at).is_some_and(|i| keyword(&tokens[i]) == Some("FOR")) => {
                    AT_SNAPSHOT
                }
                _ => continue,
            };
            let after_as = next(tokens, at + 1).filter(|i| keyword(&tokens[*i]) == Some("AS"));
            let of = after_as.and_then(|i| next(tokens, i + 1)).filter(|i| keyword(&tokens[*i]) == Some("OF"));
            let Some(of) = of else { continue };
            let mut before = previous(tokens, at);
            if let Some(position) = before.filter(|i| keyword(&tokens[*i]) == Some("FOR")) {
                before = previous(tokens, position);
            }
            // An alias is no table. Each clause makes one, so a chain of clauses would copy the name for each.
            let is_alias = |name: usize| previous(tokens, name).is_some_and(|i| keyword(&tokens[i]) == Some("AS"));
            let name_end = before
                .filter(|i| matches!(tokens[*i], Token::Word(_)) && !is_alias(*i))
                .ok_or_else(|| Error::invalid("AS OF goes behind the name of a table: FROM t FOR VERSION AS OF 5"))?;
            let mut name_start = name_end;
            while name_start >= 2
                && tokens[name_start - 1] == Token::Period
                && matches!(tokens[name_start - 2], Token::Word(_))
            {
                name_start -= 2;
            }
            let value_start = of + 1;
            let end = crate::limits::with_dialect(tokens.len(), |dialect| {
                let mut parser = Parser::new(dialect).with_tokens(tokens[value_start..].to_vec());
                parser
                    .parse_expr()
                    .map_err(|e| Error::invalid(format!("what stands behind AS OF cannot be read: {e}")))?;
                // The parser stands behind the last token that it took, blanks not counted. It can step past the end.
                Ok(tokens.len().min(value_start + parser.index()))
            })?;
            return Ok(Some(Self { function, name_start, name_end: name_end + 1, value_start, end }));
        }
        Ok(None)
    }

    /// The call, under the table's name unless another one follows.
    fn call(&self, tokens: &[Token], texts: &[String]) -> Vec<(Token, String)> {
        let printed = |token: Token| {
            let text = token.to_string();
            (token, text)
        };
        let written = |at: usize| (tokens[at].clone(), texts[at].clone());
        let name = texts[self.name_start..self.name_end].concat();
        let opening = [
            Token::make_word(self.function, None),
            Token::LParen,
            Token::SingleQuotedString(name.replace('\'', "''")),
            Token::Comma,
        ];
        let mut call = Vec::from(opening.map(printed));
        call.extend((self.value_start..self.end).map(written));
        call.push(printed(Token::RParen));
        let follows = next(tokens, self.end).map(|i| &tokens[i]);
        let has_alias = match follows {
            Some(Token::Word(word)) => {
                word.quote_style.is_some() || matches!(word.keyword, Keyword::AS | Keyword::NoKeyword)
            }
            _ => false,
        };
        if !has_alias {
            let blank = || Token::Whitespace(Whitespace::Space);
            call.extend([blank(), Token::make_word("AS", None), blank()].map(printed));
            call.push(written(self.name_end - 1));
        }
        call
    }
}

/// The word of an unquoted token, in capitals, where it is one that matters here.
fn keyword(token: &Token) -> Option<&'static str> {
    let Token::Word(Word { value, quote_style: None, .. }) = token else { return None };
    const WORDS: [&str; 8] = ["SNAPSHOT", "VERSION", "SYSTEM_VERSION", "TIMESTAMP", "SYSTEM_TIME", "FOR", "AS", "OF"];
    WORDS.into_iter().find(|word| value.eq_ignore_ascii_case(word))
}

fn next(tokens: &[Token], from: usize) -> Option<usize> {
    (from..tokens.len()).find(|i| !matches!(tokens[*i], Token::Whitespace(_)))
}

fn previous(tokens: &[Token], before: usize) -> Option<usize> {
    (0..before).rev().find(|i| !matches!(tokens[*i], Token::Whitespace(_)))
}

/// A table at a version: `table_at_version('name', 5)`.
pub const AT_VERSION: &str = "table_at_version";

/// A table at a time: `table_at_time('name', TIMESTAMP '…')`.
pub const AT_TIME: &str = "table_at_time";

/// A snapshot of a table: `table_at_snapshot('name', 'id')`.
#[doc(hidden)]
pub const AT_SNAPSHOT: &str = "table_at_snapshot";

/// All three.
#[doc(hidden)]
pub const FUNCTIONS: [&str; 3] = [AT_VERSION, AT_TIME, AT_SNAPSHOT];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clauses_become_calls_and_everything_else_stays() {
        for (sql, expected) in [
            ("SELECT * FROM t FOR VERSION AS OF 5", "SELECT * FROM table_at_version('t', 5) AS t"),
            (
                "SELECT * FROM t VERSION  AS\nOF 5 WHERE a = 1",
                "SELECT * FROM table_at_version('t', 5) AS t WHERE a = 1",
            ),
            (
                "SELECT x.a FROM public.\"T\" FOR SYSTEM_TIME AS OF TIMESTAMP '2026-01-01' AS x",
                "SELECT x.a FROM table_at_time('public.\"T\"', TIMESTAMP '2026-01-01') AS x",
            ),
            (
                "SELECT * FROM t FOR TIMESTAMP AS OF now() - INTERVAL '5 minutes' o JOIN t ON o.k = t.k",
                "SELECT * FROM table_at_time('t', now() - INTERVAL '5 minutes') o JOIN t ON o.k = t.k",
            ),
            (
                "SELECT * FROM t FOR VERSION AS OF 1, t FOR VERSION AS OF 2 b",
                "SELECT * FROM table_at_version('t', 1) AS t, table_at_version('t', 2) b",
            ),
        ] {
            assert_eq!(rewritten(sql).unwrap(), expected, "{sql}");
        }
        for sql in [
            "SELECT 'version as of 5'",
            "SELECT a AS version, b AS of FROM t",
            "SELECT * FROM t -- for version as of 5",
            "SELECT \"version\" AS \"of\" FROM t",
            "SELECT 'broken as of",
        ] {
            assert_eq!(rewritten(sql).unwrap(), sql);
        }
        assert!(rewritten("SELECT * FROM (SELECT 1) FOR VERSION AS OF 5").is_err());
        assert!(rewritten("SELECT * FROM t FOR VERSION AS OF").is_err());
    }

    #[test]
    fn escapes_in_strings_and_names_are_kept() {
        let list = "'it''s', 'a'', ''b', E'\\'\\\\', U&'\\0027', $q$'$q$,\r\n'ä' AS \"x\"\"y\" /* ' */";
        let sql = format!("SELECT {list} FROM \"t\"\"'\" FOR VERSION AS OF length('a''b')");
        let expected = format!("SELECT {list} FROM table_at_version('\"t\"\"''\"', length('a''b')) AS \"t\"\"'\"");
        assert_eq!(rewritten(&sql).unwrap(), expected);
    }

    #[test]
    fn a_chain_of_clauses_is_refused_before_it_multiplies_the_name() {
        let sql = format!("SELECT * FROM {}{}", "t".repeat(1000), " FOR VERSION AS OF 1".repeat(1000));
        assert!(rewritten(&sql).unwrap_err().message.contains("name of a table"));
    }
}

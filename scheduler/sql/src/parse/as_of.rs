//! `FROM t FOR VERSION AS OF 5` and its kin. The parser does not know these clauses in the dialect in use, so they are
//! turned into calls of table functions before it sees the tokens; whatever is in quotes or comments stays as it is.
use std::collections::BTreeMap;

use ancho_core::{
    error::{Error, Result},
    limits::watch::checkpoint,
};
use datafusion::logical_expr::sqlparser::{
    dialect::GenericDialect,
    keywords::Keyword,
    parser::Parser,
    tokenizer::{Location, Span, Token, TokenWithSpan, Tokenizer, Whitespace, Word},
};

use super::{is, keyword};

/// The tokens with such clauses as calls. The added ones have spans of no length.
pub(super) fn as_calls(mut tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    while let Some(clause) = Clause::find(&tokens)? {
        checkpoint()?;
        let call = clause.call(&tokens);
        tokens.splice(clause.name_start..clause.end, call);
    }
    Ok(tokens)
}

/// The same, each token with its text, for SQL that is stored; none if the text has a malformed token.
pub fn written(sql: &str) -> Result<Vec<(Token, String)>> {
    let tokens = Tokenizer::new(&GenericDialect {}, sql).tokenize_with_location().unwrap_or_default();
    // Printing a token would lose the escapes in its quotes.
    let mut texts: BTreeMap<_, _> = tokens.iter().map(|token| (token.span.start, String::new())).collect();
    let mut at = Location::new(1, 1);
    for letter in sql.chars() {
        if let Some((_, text)) = texts.range_mut(..=at).next_back() {
            text.push(letter);
        }
        at = if letter == '\n' { Location::new(at.line + 1, 1) } else { Location::new(at.line, at.column + 1) };
    }
    let with_text = |TokenWithSpan { token, span }: TokenWithSpan| {
        let text = texts.get(&span.start).filter(|_| span.start != span.end).cloned();
        let text = text.unwrap_or_else(|| printed(&token));
        (token, text)
    };
    Ok(as_calls(tokens)?.into_iter().map(with_text).collect())
}

/// A name, a plain string or a sign as SQL.
fn printed(token: &Token) -> String {
    let (quote, text) = match token {
        Token::Word(Word { value, quote_style: Some(quote), .. }) => (*quote, value),
        Token::SingleQuotedString(text) => ('\'', text),
        other => return other.to_string(),
    };
    format!("{quote}{}{quote}", text.replace(quote, &format!("{quote}{quote}")))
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
    fn find(tokens: &[TokenWithSpan]) -> Result<Option<Self>> {
        let after = |word: &str, at: usize| previous(tokens, at).filter(|i| is(&tokens[*i].token, &[word]));
        for of in (0..tokens.len()).filter(|at| keyword(&tokens[*at].token) == Keyword::OF) {
            let Some(at) = after("AS", of).and_then(|i| previous(tokens, i)) else { continue };
            let function = match &tokens[at].token {
                token if is(token, &["VERSION", "SYSTEM_VERSION"]) => AT_VERSION,
                token if is(token, &["TIMESTAMP", "SYSTEM_TIME"]) => AT_TIME,
                token if is(token, &["SNAPSHOT"]) && after("FOR", at).is_some() => AT_SNAPSHOT,
                _ => continue,
            };
            let before = previous(tokens, after("FOR", at).unwrap_or(at));
            // An alias is no table. Each clause makes one, so a chain of clauses would copy the name for each.
            let name_end = before
                .filter(|i| matches!(tokens[*i].token, Token::Word(_)) && after("AS", *i).is_none())
                .ok_or_else(|| {
                Error::invalid("AS OF goes behind the name of a table: FROM t FOR VERSION AS OF 5").at(tokens[at].span)
            })?;
            let mut name_start = name_end;
            while name_start >= 2
                && tokens[name_start - 1].token == Token::Period
                && matches!(tokens[name_start - 2].token, Token::Word(_))
            {
                name_start -= 2;
            }
            let value_start = of + 1;
            let end = ancho_core::dialect::with_dialect(tokens.len(), |dialect| {
                let mut parser = Parser::new(dialect).with_tokens_with_locations(tokens[value_start..].to_vec());
                parser.parse_expr().map_err(|e| {
                    Error::invalid(format!("what stands behind AS OF cannot be read: {e}")).with_parser_position()
                })?;
                // The parser stands behind the last token that it took, blanks not counted. It can step past the end.
                Ok(tokens.len().min(value_start + parser.index()))
            })?;
            return Ok(Some(Self { function, name_start, name_end: name_end + 1, value_start, end }));
        }
        Ok(None)
    }

    /// The call, under the table's name unless another one follows.
    fn call(&self, tokens: &[TokenWithSpan]) -> Vec<TokenWithSpan> {
        let start = tokens[self.name_start].span.start;
        let added = |token: Token| TokenWithSpan::new(token, Span::new(start, start));
        let name = tokens[self.name_start..self.name_end].iter().map(|part| printed(&part.token)).collect();
        let function = Token::make_word(self.function, None);
        let mut call = Vec::from([function, Token::LParen, Token::SingleQuotedString(name), Token::Comma].map(added));
        call.extend_from_slice(&tokens[self.value_start..self.end]);
        call.push(added(Token::RParen));
        let follows = tokens[self.end..].iter().map(|next| &next.token).find(|t| !matches!(t, Token::Whitespace(_)));
        let has_alias = match follows {
            Some(Token::Word(word)) => {
                word.quote_style.is_some() || matches!(word.keyword, Keyword::AS | Keyword::NoKeyword)
            }
            _ => false,
        };
        if !has_alias {
            let blank = || Token::Whitespace(Whitespace::Space);
            call.extend([blank(), Token::make_word("AS", None), blank()].map(added));
            call.push(tokens[self.name_end - 1].clone());
        }
        call
    }
}

fn previous(tokens: &[TokenWithSpan], before: usize) -> Option<usize> {
    (0..before).rev().find(|i| !matches!(tokens[*i].token, Token::Whitespace(_)))
}

/// A table at a version: `table_at_version('name', 5)`.
pub const AT_VERSION: &str = "table_at_version";

/// A table at a time: `table_at_time('name', TIMESTAMP '…')`.
pub const AT_TIME: &str = "table_at_time";

/// A snapshot of a table: `table_at_snapshot('name', 'id')`.
pub const AT_SNAPSHOT: &str = "table_at_snapshot";

/// All three.
pub const FUNCTIONS: [&str; 3] = [AT_VERSION, AT_TIME, AT_SNAPSHOT];

#[cfg(test)]
mod tests {
    use super::*;

    fn rewritten(sql: &str) -> Result<String> {
        let text: String = written(sql)?.into_iter().map(|(_, text)| text).collect();
        Ok(if text.is_empty() { sql.to_owned() } else { text })
    }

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

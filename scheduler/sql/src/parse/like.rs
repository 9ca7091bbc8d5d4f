//! `CREATE TABLE c (…, LIKE u [INCLUDING …])`, in a form that the parser knows: `CREATE TABLE c LIKE u (…, marker)`.
use std::collections::BTreeSet;

use ancho_core::error::{Condition, Error, Result};
use datafusion::logical_expr::sqlparser::{
    ast::DataType,
    tokenizer::{Token, TokenWithSpan},
};

use super::{is, parse_with};

/// The column that stands where the clause was. Its comment lists what is included.
pub const MARKER: &str = "__ancho_like";

pub const DEFAULTS: &str = "defaults";
pub const CHECKS: &str = "constraints";
/// The primary key, unique constraints and indexes.
pub const KEYS: &str = "indexes";
/// The partitioning.
pub const STORAGE: &str = "storage";
pub const GENERATED: &str = "generated";
pub const IDENTITY: &str = "identity";
pub const ALL: [&str; 6] = [DEFAULTS, CHECKS, KEYS, STORAGE, GENERATED, IDENTITY];
/// Properties that no table has, so that there is nothing to copy.
const ABSENT: [&str; 2] = ["compression", "statistics"];

/// Rewrites the tokens of a `CREATE`, if it has the clause.
pub(super) fn mark(all: &mut Vec<TokenWithSpan>) -> Result<()> {
    let significant = all.iter().map(|t| &t.token).enumerate().filter(|(_, t)| !matches!(t, Token::Whitespace(_)));
    let (places, tokens): (Vec<usize>, Vec<&Token>) = significant.unzip();
    let Some(open) = tokens.iter().position(|token| **token == Token::LParen) else { return Ok(()) };
    let has = |words: &[&str]| tokens[..open].iter().any(|token| is(token, words));
    if !has(&["table"]) || has(&["as", "like"]) {
        return Ok(());
    }
    let (mut depth, mut first, mut found) = (0, open + 1, None);
    for (at, token) in tokens.iter().enumerate().skip(open) {
        if depth == 1 && matches!(token, Token::Comma | Token::RParen) {
            let span = all[places[first]].span;
            if let Some((parts, included)) = clause(&tokens[first..at]).map_err(|error| error.at(span))?
                && found.replace((places[first]..places[at], places[first + parts], included)).is_some()
            {
                return Err(Error::unsupported("more than one LIKE in CREATE TABLE is not supported").at(span));
            }
            first = at + 1;
        }
        depth += i32::from(**token == Token::LParen) - i32::from(**token == Token::RParen);
        if depth == 0 {
            break;
        }
    }
    let Some((place, name_end, included)) = found else { return Ok(()) };
    let like = all[place.start..=name_end].to_vec();
    let column = [MARKER, "BOOLEAN", "COMMENT"].into_iter().map(Token::make_keyword);
    all.splice(place, column.chain([Token::SingleQuotedString(included)]).map(TokenWithSpan::wrap));
    all.splice(places[open]..places[open], like);
    Ok(())
}

/// The number of tokens in the table's name and what is included, if this element of the list is a `LIKE` clause.
fn clause(element: &[&Token]) -> Result<Option<(usize, String)>> {
    let Some((_, rest)) = element.split_first().filter(|(first, _)| is(first, &["like"])) else { return Ok(None) };
    let end = rest.iter().position(|token| is(token, &["including", "excluding"])).unwrap_or(rest.len());
    let (parts, options) = rest.split_at(end);
    let is_name = parts.len() % 2 == 1 && parts.iter().skip(1).step_by(2).all(|token| **token == Token::Period);
    // `like INT` declares a column.
    if !is_name || (rest.len() == 1 && is_type(&rest[0].to_string())) {
        return Ok(None);
    }
    let mut included = BTreeSet::new();
    for option in options.chunks(2) {
        let what = option.get(1).map(|token| token.to_string().to_lowercase()).unwrap_or_default();
        let includes = is(option[0], &["including"]);
        if includes && what == "comments" {
            return Err(Error::unsupported("LIKE … INCLUDING COMMENTS is not supported"));
        }
        let is_known = ALL.iter().chain(&ABSENT).chain(&["all", "comments"]).any(|known| *known == what);
        if !is_known || !(includes || is(option[0], &["excluding"])) {
            let text = "after LIKE, write INCLUDING or EXCLUDING with ALL, DEFAULTS, CONSTRAINTS, GENERATED, \
                        IDENTITY, INDEXES or STORAGE";
            return Err(Error::invalid(text).with(Condition::Syntax));
        }
        for part in ALL.into_iter().filter(|part| what == "all" || what == *part) {
            if includes {
                included.insert(part);
            } else {
                included.remove(part);
            }
        }
    }
    Ok(Some((parts.len(), Vec::from_iter(included).join(" "))))
}

fn is_type(word: &str) -> bool {
    let parsed = parse_with(word, |parser| Ok(parser.parser.parse_data_type().ok()));
    !matches!(parsed, Ok(Some(DataType::Custom(..)) | None) | Err(_))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::statement::standard;

    #[test]
    fn the_clause_becomes_a_marker_in_its_place() {
        let marked = |sql: &str| standard(sql, |parser| Ok(parser.parse_statement()?));
        let plain = |sql: &str| parse_with(sql, |parser| Ok(parser.parse_statement()?));
        assert_eq!(
            marked("CREATE TABLE c (a INT, LIKE s.\"U\" INCLUDING ALL EXCLUDING INDEXES, b INT)").unwrap(),
            plain(
                "CREATE TABLE c LIKE s.\"U\" (a INT, __ancho_like BOOLEAN COMMENT 'constraints defaults generated \
                 identity storage', b INT)"
            )
            .unwrap()
        );
        for sql in [
            "CREATE TABLE c (like INT)",
            "CREATE TABLE c (like VARCHAR(3) NOT NULL)",
            "CREATE TABLE c (a TEXT CHECK (a LIKE b))",
            "CREATE TABLE c AS (SELECT a LIKE b FROM t)",
        ] {
            assert_eq!(marked(sql).unwrap(), plain(sql).unwrap(), "{sql}");
        }
        assert_eq!(marked("CREATE TABLE c (LIKE u INCLUDING NOTHING)").unwrap_err().sqlstate(), "42601");
    }
}

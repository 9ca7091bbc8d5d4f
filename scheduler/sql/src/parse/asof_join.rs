//! `ASOF JOIN`, which the parser knows only with `MATCH_CONDITION`, and the planner not at all.
//!
//! It is parsed as an ordinary join with a [marker](asof): `ON marker(true) AND …`, `ON marker(inequality) AND …` for
//! `MATCH_CONDITION`, or `USING (marker, …)`.
use ancho_core::error::{Condition, Error, Result};
use ancho_semantics::asof;
use datafusion::logical_expr::sqlparser::{
    keywords::Keyword,
    tokenizer::{Span, Token, TokenWithSpan},
};

use super::{is, keyword};

const JOIN_KINDS: [&str; 7] = ["INNER", "LEFT", "RIGHT", "FULL", "OUTER", "SEMI", "ANTI"];

/// After these words, `asof` names a table or a column.
const BEFORE_NAMES: [&str; 11] = ["FROM", "JOIN", "USING", "AS", "ON", "AND", "OR", "NOT", "LIKE", "ILIKE", "TO"];

/// An ASOF join whose condition is still to come.
struct Open {
    /// The parentheses around it.
    depth: usize,
    marker: &'static str,
    /// That of `ASOF`.
    span: Span,
    /// `MATCH_CONDITION` has been read, and `ON` may follow its parentheses.
    has_inequality: bool,
}

pub(super) fn marked(tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    if tokens.iter().all(|token| keyword(&token.token) != Keyword::ASOF) {
        return Ok(tokens);
    }
    let positions: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    let words: Vec<&Token> = positions.iter().map(|at| &tokens[*at].token).collect();
    let mut changes = replacements(&words, |at| tokens[positions[at]].span)?.into_iter().peekable();
    let mut all = Vec::with_capacity(tokens.len());
    for (position, token) in tokens.into_iter().enumerate() {
        match changes.next_if(|(at, _)| positions[*at] == position) {
            Some((_, others)) => all.extend(others.into_iter().map(|other| TokenWithSpan::new(other, token.span))),
            None => all.push(token),
        }
    }
    Ok(all)
}

/// What to put in place of some words, in their order.
fn replacements(words: &[&Token], span: impl Fn(usize) -> Span) -> Result<Vec<(usize, Vec<Token>)>> {
    let (mut changes, mut open, mut depth, mut at) = (Vec::new(), Vec::<Open>::new(), 0_usize, 0);
    let word = Token::make_keyword;
    while let Some(&token) = words.get(at) {
        let next = words.get(at + 1).copied().unwrap_or(&Token::EOF);
        depth = (depth + usize::from(*token == Token::LParen)).saturating_sub(usize::from(*token == Token::RParen));
        match open.last_mut().filter(|join| join.depth >= depth) {
            Some(join) if join.depth > depth || is(token, &["JOIN"]) => return Err(no_condition(join)),
            Some(join) if join.has_inequality => {
                if is(next, &["USING"]) {
                    return Err(
                        Error::unsupported("MATCH_CONDITION with USING is not supported; write ON").at(span(at + 1))
                    );
                }
                changes.extend(is(next, &["ON"]).then(|| (at + 1, vec![word("AND")])));
                open.pop();
            }
            Some(join) if is(token, &["MATCH_CONDITION"]) && *next == Token::LParen => {
                changes.push((at, vec![word("ON"), word(asof::LEFT)]));
                join.has_inequality = true;
            }
            Some(join) if is(token, &["ON"]) => {
                let marked = [word("ON"), word(join.marker), Token::LParen, word("TRUE"), Token::RParen, word("AND")];
                changes.push((at, marked.into()));
                open.pop();
            }
            Some(join) if is(token, &["USING"]) && *next == Token::LParen => {
                changes.push((at + 1, vec![Token::LParen, word(join.marker), Token::Comma]));
                open.pop();
            }
            _ => {
                if let Some(kind) = kind_at(words, at) {
                    let (marker, ordinary) = form(kind).map_err(|error| error.at(span(at)))?;
                    open.push(Open { depth, marker, span: span(at), has_inequality: false });
                    changes.push((at, ordinary.split(' ').map(word).collect()));
                    changes.extend((1..=kind.len()).map(|offset| (at + offset, Vec::new())));
                    at += kind.len() + 1;
                }
            }
        }
        at += 1;
    }
    open.last().map_or(Ok(changes), |join| Err(no_condition(join)))
}

/// The words between `ASOF` and `JOIN`, if such a join begins here.
fn kind_at<'a>(words: &'a [&'a Token], at: usize) -> Option<&'a [&'a Token]> {
    use Token::{Number, Placeholder, RBracket, RParen, SingleQuotedString, Word};
    let before = words[at.checked_sub(1)?];
    let ends_operand =
        matches!(before, Word(_) | RParen | RBracket | Number(..) | SingleQuotedString(_) | Placeholder(_));
    if !is(words[at], &["ASOF"]) || !ends_operand || is(before, &BEFORE_NAMES) {
        return None;
    }
    let rest = &words[at + 1..];
    let length = rest.iter().position(|word| !is(word, &JOIN_KINDS))?;
    is(rest[length], &["JOIN"]).then_some(&rest[..length])
}

/// The marker, and the kind of join that is parsed instead.
fn form(kind: &[&Token]) -> Result<(&'static str, &'static str)> {
    let kind = kind.iter().map(|word| word.to_string().to_uppercase()).collect::<Vec<_>>().join(" ");
    match kind.as_str() {
        "" | "INNER" => Ok((asof::INNER, "LEFT")),
        "LEFT" | "LEFT OUTER" => Ok((asof::LEFT, "LEFT")),
        "RIGHT" | "RIGHT OUTER" => Ok((asof::LEFT, "RIGHT")),
        "FULL" | "FULL OUTER" => Ok((asof::LEFT, "FULL")),
        "SEMI" | "LEFT SEMI" => Ok((asof::LEFT, "LEFT SEMI")),
        "ANTI" | "LEFT ANTI" => Ok((asof::LEFT, "LEFT ANTI")),
        _ => Err(Error::unsupported(format!("ASOF {kind} JOIN is not supported; use LEFT, RIGHT, FULL, SEMI or ANTI"))),
    }
}

fn no_condition(join: &Open) -> Error {
    Error::invalid("ASOF JOIN needs ON, USING or MATCH_CONDITION").with(Condition::Syntax).at(join.span)
}

#[cfg(test)]
mod tests {
    use crate::parse::parse_query;

    #[test]
    fn asof_is_still_a_name() {
        for from in ["asof JOIN b ON x", "a AS asof LEFT JOIN b ON x", "a JOIN b ON x = b.asof JOIN c ON y"] {
            let sql = format!("SELECT 1 FROM {from}");
            assert_eq!(parse_query(&sql).unwrap().to_string(), sql);
        }
    }
}

//! Forms of a query that the parser does not know, as others that it does.
//!
//! * A join whose `ON` follows further joins gets parentheses around its right side.
//! * `GROUPING SETS` inside of others are dissolved, and `GROUP BY DISTINCT` becomes a first key.
//! * `SEARCH` and `CYCLE` move into their query, as `SETTINGS`.
//! * `TABLE t` inside a query is `SELECT * FROM t`, and a bare `SELECT` in a set operation gets a `FROM`.
//! * The alias after a join's `USING` moves into its list, and `ALL` before the keys of `GROUP BY` is dropped.
use std::collections::HashMap;

use datafusion::logical_expr::sqlparser::{
    keywords::Keyword,
    tokenizer::{Token, TokenWithSpan},
};

use super::is;

/// The first key of `GROUP BY DISTINCT`.
pub(crate) const DISTINCT: &str = "__ancho_distinct";
/// The settings of `SEARCH`, whose value is `(sequence, column, …)`.
pub(crate) const DEPTH: &str = "__ancho_depth";
pub(crate) const BREADTH: &str = "__ancho_breadth";
/// That of `CYCLE`, whose value is `(mark, to, default, path, column, …)`.
pub(crate) const CYCLE: &str = "__ancho_cycle";

/// In the list of `USING`, what stands before the alias of its columns.
pub(crate) const KEYS_ALIAS: &str = "__ancho_alias";
const SET_OPERATORS: [&str; 3] = ["union", "intersect", "except"];

/// What is inside a pair of parentheses.
#[derive(Default)]
struct Level {
    /// Where the joins are that still lack their condition.
    open_joins: Vec<usize>,
    last_join: usize,
    /// The list of a join's `USING` is open.
    has_keys: bool,
    has_sets: bool,
    is_dissolved: bool,
}

pub(super) fn rewritten(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens
        .iter()
        .any(|own| is(&own.token, &["join", "group", "recursive", "table"]) || is(&own.token, &SET_OPERATORS))
    {
        return tokens;
    }
    let mut changes = replacements(&tokens);
    if changes.is_empty() {
        return tokens;
    }
    let (mut all, mut at) = (Vec::with_capacity(tokens.len()), 0);
    for token in tokens {
        let is_word = !matches!(token.token, Token::Whitespace(_));
        match is_word.then(|| changes.remove(&at)).flatten() {
            Some(others) => all.extend(others.into_iter().map(|other| TokenWithSpan::new(other, token.span))),
            None => all.push(token),
        }
        at += usize::from(is_word);
    }
    all
}

/// What to put in place of some tokens, which are counted without whitespace.
pub(super) fn replacements(tokens: &[TokenWithSpan]) -> HashMap<usize, Vec<Token>> {
    let words = Vec::from_iter(tokens.iter().map(|own| &own.token).filter(|own| !matches!(own, Token::Whitespace(_))));
    let (mut changes, mut level, mut outer, mut at) = (HashMap::new(), Level::default(), Vec::new(), 0_usize);
    let word = Token::make_keyword;
    while let Some(&token) = words.get(at) {
        let is_before = |count: usize, any: &[&str]| at >= count && is(words[at - count], any);
        match token {
            Token::LParen => {
                let has_sets = is_before(2, &["grouping"]) && is_before(1, &["sets"]);
                let is_dissolved = has_sets && level.has_sets;
                if is_dissolved {
                    changes.extend((at - 2..=at).map(|own| (own, Vec::new())));
                }
                outer.push(std::mem::replace(&mut level, Level { has_sets, is_dissolved, ..Level::default() }));
            }
            Token::RParen => {
                if std::mem::replace(&mut level, outer.pop().unwrap_or_default()).is_dissolved {
                    changes.insert(at, Vec::new());
                } else if std::mem::take(&mut level.has_keys)
                    && let [before, alias @ Token::Word(_), ..] = words[at + 1..]
                    && is(before, &["as"])
                {
                    changes
                        .insert(at, vec![Token::Comma, word(KEYS_ALIAS), Token::Comma, alias.clone(), Token::RParen]);
                    changes.extend([at + 1, at + 2].map(|own| (own, Vec::new())));
                    at += 2;
                } else if let Some((settings, count)) = as_settings(&words[at + 1..]) {
                    changes.insert(at, settings);
                    changes.extend((at + 1..=at + count).map(|own| (own, Vec::new())));
                    at += count;
                }
            }
            _ if at > 0 && *words[at - 1] == Token::Period => {}
            _ if is(token, &["select"]) && is_bare(&words[..at], &words[at + 1..]) => {
                let one_row = [Token::LParen, word("SELECT"), word("TRUE"), Token::RParen];
                changes.insert(at, [word("SELECT"), word("FROM")].into_iter().chain(one_row).collect());
            }
            _ if is(token, &["select", "where"]) => level.open_joins.clear(),
            _ if is(token, &["join"]) => {
                let kinds = ["inner", "left", "right", "full", "outer"];
                let first = words[..at].iter().rfind(|own| !is(own, &kinds));
                level.open_joins.extend((!first.is_some_and(|own| is(own, &["cross", "natural"]))).then_some(at));
                level.last_join = at;
            }
            _ if is(token, &["on", "using"]) => {
                level.has_keys = is(token, &["using"]) && !level.open_joins.is_empty();
                if let Some(join) = level.open_joins.pop().filter(|join| *join < level.last_join) {
                    changes.insert(join, vec![word("JOIN"), Token::LParen]);
                    changes.insert(at, vec![Token::RParen, token.clone()]);
                }
            }
            _ if is(token, &["distinct"]) && is_before(2, &["group"]) && is_before(1, &["by"]) => {
                changes.insert(at, vec![word(DISTINCT), Token::Comma]);
            }
            _ if is(token, &["all"]) && is_before(2, &["group"]) && is_before(1, &["by"]) => {
                changes.extend(words.get(at + 1).filter(|next| begins_key(next)).map(|_| (at, Vec::new())));
            }
            _ if is(token, &["table"]) && matches!(words.get(at + 1), Some(Token::Word(_))) => {
                let first = words[..at].iter().rfind(|own| ***own != Token::LParen && !is(own, &["all", "distinct"]));
                let is_nested = at > 0 && *words[at - 1] == Token::LParen;
                if first.is_some_and(|own| {
                    is(own, &SET_OPERATORS) || (is_nested && is(own, &["from", "join", "in", "exists", "as"]))
                }) {
                    changes.insert(at, vec![word("SELECT"), Token::Mul, word("FROM")]);
                }
            }
            _ => {}
        }
        at += 1;
    }
    changes
}

/// Whether the `SELECT` between these words is a whole operand of a set operation.
fn is_bare(before: &[&Token], after: &[&Token]) -> bool {
    match after {
        [] | [Token::RParen | Token::SemiColon | Token::EOF, ..] => {
            before.iter().rfind(|own| !is(own, &["all", "distinct"])).is_some_and(|own| is(own, &SET_OPERATORS))
        }
        [operator, next, ..] => {
            is(operator, &SET_OPERATORS)
                && is(next, &["select", "all", "distinct"])
                && !before.last().is_some_and(|own| is(own, &["as"]))
        }
        _ => false,
    }
}

/// Other keywords may begin the next clause.
fn begins_key(token: &Token) -> bool {
    matches!(token, Token::LParen | Token::Number(..))
        || matches!(token, Token::Word(word) if word.keyword == Keyword::NoKeyword)
        || is(token, &["rollup", "cube", "grouping"])
}

/// The end of a query in parentheses that `words` follow, if they begin with `SEARCH` or `CYCLE`, and how many these have.
fn as_settings(words: &[&Token]) -> Option<(Vec<Token>, usize)> {
    let (mut rest, mut all, word) = (words, Vec::new(), Token::make_keyword);
    let mut add = |name: &str, parts: Vec<Vec<Token>>| {
        let first = if all.is_empty() { word("SETTINGS") } else { Token::Comma };
        all.extend([first, word(name), Token::Eq, Token::LParen]);
        all.extend(parts.join(&Token::Comma));
        all.push(Token::RParen);
    };
    if takes(&mut rest, "search") {
        let order = if takes(&mut rest, "depth") { DEPTH } else { takes(&mut rest, "breadth").then_some(BREADTH)? };
        (takes(&mut rest, "first") && takes(&mut rest, "by")).then_some(())?;
        let columns = until(&mut rest, "set")?;
        add(order, vec![name(&mut rest)?, columns]);
    }
    if takes(&mut rest, "cycle") {
        let (columns, mark) = (until(&mut rest, "set")?, name(&mut rest)?);
        let (to, default) = match takes(&mut rest, "to") {
            true => (until(&mut rest, "default")?, until(&mut rest, "using")?),
            false => takes(&mut rest, "using").then(|| (vec![word("TRUE")], vec![word("FALSE")]))?,
        };
        add(CYCLE, vec![mark, to, default, name(&mut rest)?, columns]);
    }
    (!all.is_empty()).then(|| ([all, vec![Token::RParen]].concat(), words.len() - rest.len()))
}

fn takes(rest: &mut &[&Token], word: &str) -> bool {
    let is_next = rest.first().is_some_and(|next| is(next, &[word]));
    *rest = &rest[usize::from(is_next)..];
    is_next
}

fn name(rest: &mut &[&Token]) -> Option<Vec<Token>> {
    let first = Token::clone(rest.first()?);
    *rest = &rest[1..];
    Some(vec![first])
}

/// The tokens before a word, among which is no parenthesis. The word is taken too.
fn until(rest: &mut &[&Token], word: &str) -> Option<Vec<Token>> {
    let end = rest.iter().position(|own| is(own, &[word]) || matches!(own, Token::LParen | Token::RParen))?;
    let before = Vec::from_iter(rest[..end].iter().copied().cloned());
    *rest = &rest[end..];
    (end > 0 && takes(rest, word)).then_some(before)
}

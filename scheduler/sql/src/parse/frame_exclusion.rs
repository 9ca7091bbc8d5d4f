//! `EXCLUDE` in a window frame, which the parser does not know.
//!
//! It moves into the frame's start: `ROWS 1 PRECEDING EXCLUDE TIES` is parsed as `ROWS MARK('ties', 1) PRECEDING`.
use ancho_semantics::functions::excluding::{CURRENT_ROW, GROUP, TIES};
use datafusion::logical_expr::sqlparser::{
    keywords::Keyword,
    tokenizer::{Token, TokenWithSpan, Whitespace},
};

use super::keyword;

/// The function around the start of such a frame. Its second argument is an offset, `UNBOUNDED` or `CURRENT`.
pub(crate) const MARK: &str = "__ancho_exclude";

/// The tokens with each such clause moved.
pub(super) fn moved(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if tokens.iter().all(|token| keyword(&token.token) != Keyword::EXCLUDE) {
        return tokens;
    }
    let positions: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    // What to put before the token at a position.
    let mut additions: Vec<(usize, Vec<Token>)> = Vec::new();
    for at in 0..positions.len() {
        let Some((what, length)) = clause(&tokens, &positions, at) else { continue };
        let Some((start, end)) = start_bound(&tokens, &positions[..at]) else { continue };
        for position in &positions[at..at + length] {
            tokens[*position].token = Token::Whitespace(Whitespace::Space);
        }
        let Some(what) = what else { continue };
        let what = Token::SingleQuotedString(what.to_owned());
        let mut opening = vec![Token::make_word(MARK, None), Token::LParen, what, Token::Comma];
        if matches!(tokens[start].token, Token::SingleQuotedString(_)) {
            opening.push(Token::make_keyword("INTERVAL"));
        }
        if keyword(&tokens[end].token) == Keyword::ROW {
            tokens[end].token = Token::make_keyword("PRECEDING");
        }
        additions.extend([(start, opening), (end, vec![Token::RParen])]);
    }
    additions.sort_by_key(|(position, _)| *position);
    let mut additions = additions.into_iter().peekable();
    let mut all = Vec::with_capacity(tokens.len());
    for (position, token) in tokens.into_iter().enumerate() {
        while let Some((_, added)) = additions.next_if(|(before, _)| *before == position) {
            all.extend(added.into_iter().map(|added| TokenWithSpan::new(added, token.span)));
        }
        all.push(token);
    }
    all
}

/// What the clause that begins at `positions[at]` excludes, and its number of words.
fn clause(tokens: &[TokenWithSpan], positions: &[usize], at: usize) -> Option<(Option<&'static str>, usize)> {
    let token = |at: usize| positions.get(at).map(|position| &tokens[*position].token);
    if keyword(token(at)?) != Keyword::EXCLUDE || !ends_bound(token(at.checked_sub(1)?)?) {
        return None;
    }
    let word = |at: usize| token(at).map(|token| token.to_string().to_uppercase());
    match (word(at + 1)?.as_str(), word(at + 2)?.as_str()) {
        ("CURRENT", "ROW") => Some((Some(CURRENT_ROW), 3)),
        ("GROUP", ")") => Some((Some(GROUP), 2)),
        ("TIES", ")") => Some((Some(TIES), 2)),
        ("NO", "OTHERS") => Some((None, 3)),
        _ => None,
    }
}

fn ends_bound(token: &Token) -> bool {
    matches!(keyword(token), Keyword::PRECEDING | Keyword::FOLLOWING | Keyword::ROW)
}

/// The positions of the first and the last token of the start of the frame that `before` ends in.
fn start_bound(tokens: &[TokenWithSpan], before: &[usize]) -> Option<(usize, usize)> {
    let (mut depth, mut start, mut end) = (0_usize, None, None);
    for position in before.iter().rev() {
        let token = &tokens[*position].token;
        match token {
            Token::RParen => depth += 1,
            Token::LParen => depth = depth.checked_sub(1)?,
            _ if depth > 0 => {}
            _ if ends_bound(token) => end = Some(*position),
            _ => match keyword(token) {
                Keyword::BETWEEN | Keyword::ROWS | Keyword::RANGE | Keyword::GROUPS => return start.zip(end),
                Keyword::EXCLUDE => return None,
                _ => {}
            },
        }
        start = Some(*position);
    }
    None
}

//! `SET j['a'][0] = v`, which the parser does not know, as `SET j = ancho_jsonb_assign(j, 'a', 0, v)`.
//! The binder tells an array from a `JSONB`.
use ancho_core::dialect::SqlDialect;
use datafusion::logical_expr::sqlparser::tokenizer::{Token, TokenWithSpan};

use super::is;

pub(super) fn rewritten(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !SqlDialect::parsing().is_postgresql()
        || !tokens.iter().any(|own| own.token == Token::LBracket)
        || !tokens.iter().any(|own| is(&own.token, &["update"]))
    {
        return tokens;
    }
    let (mut all, mut rest, mut is_in_list) = (Vec::new(), tokens.as_slice(), false);
    while let Some((first, after)) = rest.split_first() {
        all.push(first.clone());
        is_in_list = is(&first.token, &["set"]) || (is_in_list && first.token == Token::Comma);
        let (assignment, after) = after.split_at(if is_in_list { length(after) } else { 0 });
        all.extend(as_call(assignment).unwrap_or_else(|| assignment.to_vec()));
        rest = after;
    }
    all
}

fn is_blank(token: &TokenWithSpan) -> bool {
    matches!(token.token, Token::Whitespace(_))
}

/// The tokens of the assignment at the start.
fn length(tokens: &[TokenWithSpan]) -> usize {
    let (mut depth, mut is_after_distinct) = (0_usize, false);
    for (at, own) in tokens.iter().enumerate().filter(|(_, own)| !is_blank(own)) {
        let token = &own.token;
        let closes = matches!(token, Token::RParen | Token::RBracket) || is(token, &["end"]);
        let ends = matches!(token, Token::Comma | Token::SemiColon | Token::EOF)
            || is(token, &["where", "returning", "when"])
            || (is(token, &["from"]) && !is_after_distinct);
        if depth == 0 && (closes || ends) {
            return at;
        }
        depth += usize::from(matches!(token, Token::LParen | Token::LBracket) || is(token, &["case"]));
        depth -= usize::from(closes);
        is_after_distinct = is(token, &["distinct"]);
    }
    tokens.len()
}

fn as_call(assignment: &[TokenWithSpan]) -> Option<Vec<TokenWithSpan>> {
    let mut rest = assignment.iter().filter(|own| !is_blank(own));
    let column = rest.next().filter(|own| matches!(own.token, Token::Word(_)))?;
    let placed = |token: Token| TokenWithSpan::new(token, column.span);
    let name = Token::make_keyword("ancho_jsonb_assign");
    let mut all = vec![column.clone(), placed(Token::Eq), placed(name), placed(Token::LParen), column.clone()];
    let (mut depth, mut has_subscript) = (0_usize, false);
    loop {
        let own = rest.next()?;
        match (&own.token, depth) {
            (Token::Eq, 0) if has_subscript => break,
            (Token::LBracket, 0) => all.push(placed(Token::Comma)),
            // A slice would be read as a parameter or a field.
            (_, 0) | (Token::Colon, 1) => return None,
            (Token::RBracket, 1) => has_subscript = true,
            _ => all.push(own.clone()),
        }
        depth += usize::from(own.token == Token::LBracket);
        depth -= usize::from(own.token == Token::RBracket);
    }
    all.push(placed(Token::Comma));
    all.extend(rest.cloned());
    all.push(placed(Token::RParen));
    Some(all)
}

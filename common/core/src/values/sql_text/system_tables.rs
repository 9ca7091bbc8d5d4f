//! Tells from its tokens whether a query reads only system tables.
use super::Token;

/// Whether every item of every `FROM` is a system table or a subquery. In doubt it is not.
pub(super) fn are_all(tokens: &[Token<'_>]) -> bool {
    // Whether a `FROM` clause is open, here and outside of each open parenthesis.
    let (mut in_from, mut outer) = (false, Vec::new());
    for (at, token) in tokens.iter().enumerate() {
        // The parser reads `1from` as two tokens.
        let is = |word: &str| {
            let split = token.text.split_at_checked(token.text.len().saturating_sub(word.len()));
            split.is_some_and(|(number, end)| {
                end.eq_ignore_ascii_case(word) && number.bytes().next().is_none_or(|first| first.is_ascii_digit())
            })
        };
        match token.text {
            "(" => outer.push(std::mem::take(&mut in_from)),
            ")" => in_from = outer.pop().unwrap_or(false),
            _ => in_from = is("from") || (in_from && !token.is("by") && !token.is("select")),
        }
        let item_follows = is("from") || is("join") || is("table") || (in_from && token.is(","));
        let follows = |a: &str, b: &str| matches!(&tokens[at + 1..], [first, next, ..] if first.is(a) && next.is(b));
        if item_follows && !(follows("system", ".") || follows("information_schema", ".") || follows("(", "select")) {
            return false;
        }
    }
    true
}

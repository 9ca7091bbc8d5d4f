//! The actions of `ALTER TABLE` that the parser does not know, rewritten into forms that it does.
//!
//! | written | parsed as |
//! |---|---|
//! | `ALTER COLUMN a RESTART WITH 5` | `ALTER COLUMN a SET DEFAULT "ALTERATION restart with 5"` |
//! | `ALTER COLUMN a TYPE t COLLATE c USING e` | `ALTER COLUMN a TYPE t USING (COLLATION.c, NULL, e)` |
//! | `RENAME CONSTRAINT a TO b` | `RENAME COLUMN "CONSTRAINT a" TO b` |
use datafusion::logical_expr::sqlparser::tokenizer::{Token, TokenWithSpan};

use super::{identity::OPTIONS, is};

/// Precedes the words of an `ALTER COLUMN`.
pub const ALTERATION: &str = "__ancho_alteration ";
/// Qualifies the collation of a new type.
pub const COLLATION: &str = "__ancho_collation";
/// Precedes the name of a constraint that is renamed.
pub const CONSTRAINT: &str = "__ancho_constraint ";

pub(super) fn rewritten(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let is_significant = |token: &TokenWithSpan| !matches!(token.token, Token::Whitespace(_));
    let mut first = tokens.iter().filter(|token| is_significant(token));
    if !["alter", "table"].iter().all(|word| first.next().is_some_and(|token| is(&token.token, &[*word]))) {
        return tokens;
    }
    let (mut all, mut action, mut depth) = (Vec::new(), Vec::new(), 0);
    for token in tokens {
        depth += i32::from(matches!(token.token, Token::LParen | Token::LBracket));
        depth -= i32::from(matches!(token.token, Token::RParen | Token::RBracket));
        if depth == 0 && matches!(token.token, Token::Comma | Token::SemiColon) {
            all.extend(of_action(std::mem::take(&mut action), all.is_empty()));
            all.push(token);
        } else {
            action.push(token);
        }
    }
    all.extend(of_action(action, all.is_empty()));
    all
}

/// The first action follows the name of the table.
fn of_action(mut tokens: Vec<TokenWithSpan>, is_first: bool) -> Vec<TokenWithSpan> {
    let places: Vec<usize> =
        (0..tokens.len()).filter(|at| !matches!(tokens[*at].token, Token::Whitespace(_))).collect();
    let has = |at: usize, words: &[&str]| places.get(at).is_some_and(|at| is(&tokens[*at].token, words));
    let mut start = 0;
    if is_first {
        start = if has(2, &["if"]) && has(3, &["exists"]) { 4 } else { 2 };
        start += usize::from(has(start, &["only"])) + 1;
        while places.get(start).is_some_and(|at| tokens[*at].token == Token::Period) {
            start += 2;
        }
    }
    if has(start, &["rename"]) && has(start + 1, &["constraint"]) && has(start + 3, &["to"]) {
        if let Token::Word(name) = &mut tokens[places[start + 2]].token {
            let folded = if name.quote_style.is_some() { name.value.clone() } else { name.value.to_lowercase() };
            tokens[places[start + 2]].token = Token::make_word(&format!("{CONSTRAINT}{folded}"), Some('"'));
            tokens[places[start + 1]].token = Token::make_keyword("COLUMN");
        }
        return tokens;
    }
    let at = start + usize::from(has(start + 1, &["column"])) + 2;
    if has(start, &["alter"]) && (has(at, &["type"]) || has(at + 2, &["type"])) {
        let using = (at..places.len()).find(|at| has(*at, &["using"]));
        let Some(collate) = (at..using.unwrap_or(places.len())).find(|at| has(*at, &["collate"])) else {
            return tokens;
        };
        let wrapped = |words: Vec<Token>| words.into_iter().map(TokenWithSpan::wrap);
        let null = || vec![Token::Comma, Token::make_keyword("NULL")];
        match using {
            Some(using) => {
                drop(tokens.splice(places[using]..=places[using], wrapped([null(), vec![Token::Comma]].concat())))
            }
            None => tokens.extend(wrapped(null())),
        }
        tokens.push(TokenWithSpan::wrap(Token::RParen));
        let opening =
            vec![Token::make_keyword("USING"), Token::LParen, Token::make_word(COLLATION, None), Token::Period];
        tokens.splice(places[collate]..=places[collate], wrapped(opening));
        return tokens;
    }
    let is_known = has(at, &["restart"])
        || (has(at, &["set"]) && (has(at + 1, &OPTIONS) || has(at + 1, &["no", "generated"])))
        || (has(at, &["drop"]) && has(at + 1, &["identity", "expression"]));
    if has(start, &["alter"]) && is_known {
        let words: Vec<String> = places[at..].iter().map(|at| tokens[*at].token.to_string()).collect();
        let marked = format!("{ALTERATION}{}", words.join(" ").to_lowercase());
        tokens.truncate(places[at]);
        let added = [Token::make_keyword("SET"), Token::make_keyword("DEFAULT"), Token::make_word(&marked, Some('"'))];
        tokens.extend(added.map(TokenWithSpan::wrap));
    }
    tokens
}

#[cfg(test)]
mod tests {
    use crate::parse::parse_with;

    #[test]
    fn the_parser_reads_each_action() {
        for (sql, part) in [
            ("ALTER TABLE t ALTER restart RESTART /* c */ 5;", "restart SET DEFAULT \"__ancho_alteration restart 5\""),
            ("ALTER TABLE t ALTER COLUMN identity DROP DEFAULT", "identity DROP DEFAULT"),
            ("ALTER TABLE s.t ALTER a DROP IDENTITY, DROP b", "\"__ancho_alteration drop identity\", DROP b"),
            ("ALTER TABLE ONLY t RENAME CONSTRAINT A TO b", "RENAME COLUMN \"__ancho_constraint a\" TO b"),
        ] {
            let parsed = parse_with(sql, |parser| Ok(parser.parse_statement()?)).unwrap().to_string();
            assert!(parsed.contains(part), "{parsed}");
        }
    }
}

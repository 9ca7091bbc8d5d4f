//! The syntax of identity and generated columns that the parser does not know, rewritten into forms that it does.
//!
//! | written | parsed as |
//! |---|---|
//! | sequence options in any order | the parser's order |
//! | `SEQUENCE NAME s.n CACHE 1` | `CACHE 1@n`, where `1@n` is one number |
//! | `(a) OVERRIDING SYSTEM VALUE` | `(a, SYSTEM_VALUE)` |
use datafusion::logical_expr::sqlparser::tokenizer::{Token, TokenWithSpan, Whitespace};

use super::is;

/// The last column of an `INSERT` with `OVERRIDING SYSTEM VALUE`.
pub const SYSTEM_VALUE: &str = "__ancho_overriding_system";
/// The same for `OVERRIDING USER VALUE`.
pub const USER_VALUE: &str = "__ancho_overriding_user";
/// Stands between the size of `CACHE` and the name of the sequence.
pub const BEFORE_NAME: char = '@';

/// In the order that the parser wants.
pub(super) const OPTIONS: [&str; 6] = ["increment", "minvalue", "maxvalue", "start", "cache", "cycle"];
const BLANK: Token = Token::Whitespace(Whitespace::Space);

pub(super) fn rewritten(mut tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    if !tokens.iter().any(|token| is(&token.token, &["identity", "overriding"])) {
        return tokens;
    }
    let words = tokens.iter_mut().map(|token| &mut token.token);
    let mut words: Vec<&mut Token> = words.filter(|token| !matches!(token, Token::Whitespace(_))).collect();
    for at in 0..words.len() {
        sort_options(&mut words[at..]);
        list_overriding(&mut words[at..]);
    }
    tokens
}

fn sort_options(words: &mut [&mut Token]) {
    let [kind, as_word, identity, Token::LParen, rest @ ..] = words else { return };
    if !(is(kind, &["always", "default"]) && is(as_word, &["as"]) && is(identity, &["identity"])) {
        return;
    }
    let end = rest.iter().position(|token| matches!(token, Token::LParen | Token::RParen)).unwrap_or(0);
    move_name(&mut rest[..end]);
    let (mut ranked, mut rank) = (Vec::new(), 0);
    for (at, token) in rest[..end].iter().enumerate() {
        let name = &rest[at + usize::from(is(token, &["no"]))];
        rank = OPTIONS.iter().position(|option| is(name, &[*option])).unwrap_or(rank);
        ranked.push((rank, Token::clone(token)));
    }
    ranked.sort_by_key(|(rank, _)| *rank);
    for (place, (_, token)) in rest.iter_mut().zip(ranked) {
        **place = token;
    }
}

/// Puts the `SEQUENCE NAME s.n` that `pg_dump` writes into the number of `CACHE`. A sequence is in its table's schema.
fn move_name(options: &mut [&mut Token]) {
    let is_name = |words: &[&mut Token]| is(words[0], &["sequence"]) && is(words[1], &["name"]);
    let Some(at) = options.windows(3).position(is_name) else { return };
    let qualifiers = options[at + 3..].iter().step_by(2).take_while(|token| ***token == Token::Period).count();
    let Some(Token::Word(word)) = options.get(at + 2 + 2 * qualifiers).map(|token| &**token) else { return };
    let name = if word.quote_style.is_some() { word.value.clone() } else { word.value.to_lowercase() };
    options.iter_mut().skip(at).take(3 + 2 * qualifiers).for_each(|token| **token = BLANK);
    let cache = options.iter().position(|token| is(token, &["cache"])).unwrap_or_else(|| {
        (*options[at], *options[at + 1]) = (Token::make_keyword("CACHE"), Token::Number("1".to_owned(), false));
        at
    });
    if let Some(Token::Number(size, _)) = options.get_mut(cache + 1).map(|token| &mut **token) {
        *size = format!("{size}{BEFORE_NAME}{name}");
    }
}

fn list_overriding(words: &mut [&mut Token]) {
    let [before, overriding, whose, value, ..] = words else { return };
    if !(is(overriding, &["overriding"]) && is(whose, &["system", "user"]) && is(value, &["value"])) {
        return;
    }
    let marker = if is(whose, &["system"]) { SYSTEM_VALUE } else { USER_VALUE };
    (**overriding, **whose, **value) = (Token::LParen, Token::make_word(marker, None), Token::RParen);
    if **before == Token::RParen {
        (**before, **overriding) = (BLANK, Token::Comma);
    }
}

#[cfg(test)]
mod tests {
    use crate::parse::parse_with;

    #[test]
    fn the_parser_reads_each_form() {
        for (sql, part) in [
            (
                "CREATE TABLE t (a INT GENERATED ALWAYS AS IDENTITY (NO CYCLE START WITH -5 NO MINVALUE INCREMENT -1))",
                "INCREMENT -1 NO MINVALUE START WITH -5 NO CYCLE",
            ),
            (
                "ALTER TABLE t ALTER a ADD GENERATED ALWAYS AS IDENTITY (SEQUENCE NAME s.cycle START 3 INCREMENT BY 2)",
                "INCREMENT BY 2 START 3 CACHE 1@cycle",
            ),
            ("INSERT INTO t (a) OVERRIDING SYSTEM VALUE VALUES (1)", "(a, __ancho_overriding_system) VALUES"),
            ("INSERT INTO t OVERRIDING USER VALUE SELECT 1", "(__ancho_overriding_user) SELECT"),
            ("SELECT 'overriding system value', overriding FROM t", "'overriding system value', overriding FROM"),
        ] {
            let parsed = parse_with(sql, |parser| Ok(parser.parse_statement()?)).unwrap().to_string();
            assert!(parsed.contains(part), "{parsed}");
        }
    }
}

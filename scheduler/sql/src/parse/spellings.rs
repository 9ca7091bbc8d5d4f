//! PostgreSQL's spellings that the parser does not know, as others that it does.
use ancho_core::{dialect::SqlDialect, postgres::PgType};
use datafusion::logical_expr::sqlparser::{
    keywords::Keyword,
    tokenizer::{Token, TokenWithSpan},
};

use super::{is, keyword};

/// The column that a `MERGE` clause sets or inserts in place of `DO NOTHING`.
pub const NOTHING: &str = "__ancho_nothing";

pub(super) fn rewritten(tokens: Vec<TokenWithSpan>) -> Vec<TokenWithSpan> {
    let (mut edits, mut inserts) = (Vec::new(), false);
    for (at, token) in tokens.iter().enumerate() {
        if !may_start(&token.token) {
            continue;
        }
        let is_word = |at: &usize| !matches!(tokens[*at].token, Token::Whitespace(_));
        let places: Vec<usize> = (at..tokens.len()).filter(is_word).take(4).collect();
        let token_at = |at: Option<usize>| at.map_or(&Token::EOF, |at| &tokens[at].token);
        let (before, next) = (token_at((0..at).rfind(is_word)), [0, 1, 2, 3].map(|n| token_at(places.get(n).copied())));
        if is(next[0], &["matched"]) && is(before, &["when", "not"]) {
            inserts = is(before, &["not"]) && !(is(next[1], &["by"]) && is(next[2], &["source"]));
        }
        edits.extend(replacement(before, next, inserts).map(|(count, new)| (at, places[count - 1], new)));
    }
    if edits.is_empty() {
        return tokens;
    }
    let (mut all, mut copied) = (Vec::with_capacity(tokens.len()), 0);
    for (first, last, new) in edits {
        all.extend_from_slice(&tokens[copied.min(first)..first]);
        all.extend(new.into_iter().map(|token| TokenWithSpan::new(token, tokens[first].span)));
        copied = last + 1;
    }
    all.extend_from_slice(&tokens[copied..]);
    all
}

fn may_start(token: &Token) -> bool {
    use Keyword::{DO, FOR, INTERVAL, MATCHED, MEMBER, ONLY, TRIM, USING};
    matches!(keyword(token), DO | FOR | INTERVAL | MATCHED | MEMBER | ONLY | TRIM | USING)
        || matches!(token, Token::Placeholder(text) if text == "?")
        || matches!(keyword(token), Keyword::ARRAY | Keyword::ESCAPE | Keyword::SIMILAR | Keyword::VARIADIC)
        || *token == Token::DoubleColon
        || matches!(token, Token::Word(word) if word.quote_style.is_none() && word.value.ends_with(['#', '@']))
}

/// `j#>'{a}'` and `j@>'{}'`, where the tokenizer takes the operator's first character for the name's last.
fn split_operator([name, rest, operand, _]: [&Token; 4]) -> Option<(usize, Vec<Token>)> {
    let Token::Word(word) = name else { return None };
    let (name, last) = word.value.split_at_checked(word.value.len().checked_sub(1)?)?;
    let operator = match (last, rest) {
        ("#", Token::Gt) => Token::HashArrow,
        ("#", Token::ShiftRight) => Token::HashLongArrow,
        ("@", Token::Gt) => Token::AtArrow,
        _ => return None,
    };
    let is_nested =
        is(operand, &["array"]) || matches!(operand, Token::SingleQuotedString(text) if text.starts_with(['{', '[']));
    (is_nested || SqlDialect::parsing().is_postgresql()).then(|| (2, vec![Token::make_keyword(name), operator]))
}

/// How many of the next tokens to replace, and with what.
fn replacement(before: &Token, next: [&Token; 4], inserts: bool) -> Option<(usize, Vec<Token>)> {
    use Keyword::{
        BOTH, DO, FOLLOWING, FOR, FROM, INTERVAL, KEY, LEADING, MEMBER, NO, OF, PRECEDING, SHARE, TRAILING, TRIM,
        UPDATE, USING,
    };
    use Token::{Ampersand, DoubleColon, Eq, Gt, LParen, Lt, Pipe, Placeholder, RParen, SingleQuotedString};
    let (word, is_postgresql) = (Token::make_keyword, SqlDialect::parsing().is_postgresql());
    Some(match (next.map(keyword), next) {
        ([TRIM, _, BOTH | LEADING | TRAILING, FROM], [_, LParen, side, _]) => {
            (3, vec![word("TRIM"), LParen, side.clone(), SingleQuotedString(" ".to_owned())])
        }
        ([TRIM, _, FROM, _], [_, LParen, ..]) => (3, vec![word("TRIM"), LParen]),
        ([MEMBER, after, ..], [Token::Word(member), ..]) if after != OF => {
            let mut name = member.clone();
            name.keyword = Keyword::NoKeyword;
            (1, vec![Token::Word(name)])
        }
        // No table inherits from another. In `ancho`, `only` may be a table.
        ([Keyword::ONLY, ..], [_, Token::Word(_), ..])
            if is_postgresql && is(before, &["from", "join", "update", "using"]) =>
        {
            (1, Vec::new())
        }
        // A column. In `ancho`, a sign begins a literal.
        ([INTERVAL, ..], [_, operator, ..])
            if !matches!(before, DoubleColon | Token::Period)
                && (matches!(operator, Token::Mul | Token::Div | Token::Mod | Token::StringConcat)
                    || (is_postgresql && matches!(operator, Token::Plus | Token::Minus))) =>
        {
            (1, vec![Token::make_word("interval", Some('"'))])
        }
        // A string in a frame's bound is read as an interval.
        ([_, INTERVAL, PRECEDING | FOLLOWING, _], [DoubleColon, ..]) if matches!(before, SingleQuotedString(_)) => {
            (2, Vec::new())
        }
        ([_, _, PRECEDING | FOLLOWING, _], [DoubleColon, to, ..])
            if matches!(before, Token::Number(digits, _) if digits.parse::<i16>().is_ok())
                && is(to, &["int", "int2", "int4", "int8", "integer", "bigint", "smallint", "numeric", "float8"]) =>
        {
            (2, Vec::new())
        }
        // In `ancho`, this may be an alias.
        ([Keyword::ARRAY, ..], [_, after, ..])
            if ends_type(before)
                && !matches!(after, Token::LBracket | LParen | Lt)
                && SqlDialect::parsing().is_postgresql() =>
        {
            (1, vec![Token::LBracket, Token::RBracket])
        }
        // As a named argument. Before anything else, the word may be a column.
        ([Keyword::VARIADIC, ..], [_, list, after, _])
            if matches!(before, LParen | Token::Comma)
                && (matches!(list, SingleQuotedString(_) | Placeholder(_))
                    || (is(list, &["array"]) && matches!(after, Token::LBracket | LParen))
                    || (matches!(list, Token::Word(_))
                        && matches!(after, RParen | LParen | DoubleColon | Token::Period)
                        && is_postgresql)) =>
        {
            (1, vec![word("VARIADIC"), Token::RArrow])
        }
        // The parser would cast the result of `LIKE`.
        ([Keyword::ESCAPE, _, _, Keyword::BYTEA], [escape, letter @ SingleQuotedString(_), DoubleColon, _]) => {
            (4, vec![escape.clone(), letter.clone()])
        }
        // Of `substring`.
        ([Keyword::SIMILAR, _, Keyword::ESCAPE, _], [_, pattern, ..]) if is_postgresql && !is(pattern, &["to"]) => {
            (3, vec![word("FROM"), pattern.clone(), word("FOR")])
        }
        ([FOR, NO, KEY, UPDATE], _) => (3, vec![word("FOR")]),
        ([FOR, KEY, SHARE, _], _) => (2, vec![word("FOR")]),
        ([USING, ..], [_, order @ (Lt | Gt), ..]) if ends_operand(before) => {
            (2, vec![word(if *order == Lt { "ASC" } else { "DESC" })])
        }
        ([DO, Keyword::NOTHING, ..], _) if is(before, &["then"]) => match inserts {
            true => {
                (2, vec![word("INSERT"), LParen, word(NOTHING), RParen, word("VALUES"), LParen, word("NULL"), RParen])
            }
            false => (2, vec![word("UPDATE"), word("SET"), word(NOTHING), Eq, word("NULL")]),
        },
        // A `?` that stands for a parameter has been given a number.
        (_, [Placeholder(_), after, ..]) => match after {
            Pipe => (2, vec![Token::QuestionPipe]),
            Ampersand => (2, vec![Token::QuestionAnd]),
            _ if is_postgresql || ends_operand(before) || matches!(after, SingleQuotedString(_) | Placeholder(_)) => {
                (1, vec![Token::Question])
            }
            _ => return None,
        },
        // In `ancho`, a name may end with `#` or `@`.
        _ => return split_operator(next).filter(|_| is_postgresql),
    })
}

fn ends_type(token: &Token) -> bool {
    *token == Token::RParen
        || is(token, &["precision", "varying", "zone"])
        || matches!(token, Token::Word(word) if PgType::from_name(&word.value.to_ascii_lowercase()).is_some())
}

fn ends_operand(token: &Token) -> bool {
    match token {
        Token::Word(word) => matches!(word.keyword, Keyword::NoKeyword | Keyword::JSONB),
        other => matches!(other, Token::RParen | Token::RBracket | Token::SingleQuotedString(_) | Token::Number(..)),
    }
}

//! Words of `CREATE`, `ALTER` and `SHOW` that the parser would misread, or leave out of the syntax tree.
use ancho_core::{
    error::{Error, Result},
    ignored::note,
};
use datafusion::logical_expr::sqlparser::{
    keywords::Keyword,
    tokenizer::{Token, TokenWithSpan},
};

use super::keyword;

/// Where a column is defined, the parser takes these for the start of a clause of MySQL, ClickHouse or Hive.
const COLUMN_NAMES: [Keyword; 6] =
    [Keyword::KEY, Keyword::INDEX, Keyword::FULLTEXT, Keyword::SPATIAL, Keyword::PROJECTION, Keyword::PARTITION];

/// The tokens of a statement, with such column names as plain words.
pub(super) fn prepared(mut tokens: Vec<TokenWithSpan>) -> Result<Vec<TokenWithSpan>> {
    super::ddl_spellings::rewrite(&mut tokens);
    let mut significant = tokens.iter_mut().map(|t| &mut t.token).filter(|t| !matches!(t, Token::Whitespace(_)));
    match significant.next().map(|first| keyword(first)) {
        Some(Keyword::CREATE) => of_create(&mut significant.collect::<Vec<_>>())?,
        Some(Keyword::ALTER) => of_alter(&mut significant.collect::<Vec<_>>()),
        Some(Keyword::SHOW) => {
            for word in significant.map(|token| keyword(token)) {
                match word {
                    Keyword::TERSE | Keyword::SESSION | Keyword::GLOBAL | Keyword::EXTERNAL => {
                        note(format!("{word:?}"));
                    }
                    Keyword::EXTENDED | Keyword::FULL => {}
                    _ => break,
                }
            }
        }
        _ => {}
    }
    super::column_names::unreserve(&mut tokens);
    Ok(tokens)
}

fn token_at<'a>(tokens: &'a [&mut Token], at: usize) -> &'a Token {
    static END: Token = Token::EOF;
    tokens.get(at).map_or(&END, |token| &**token)
}

fn of_create(tokens: &mut [&mut Token]) -> Result<()> {
    use Keyword::{
        ALGORITHM, ALTER, DEFINER, GLOBAL, INDEX, LOCAL, SCHEMA, SECURITY, TABLE, TEMP, TEMPORARY, TRANSIENT, VIEW,
    };
    let Some(end) = tokens.iter().position(|token| matches!(keyword(token), TABLE | VIEW | INDEX | SCHEMA)) else {
        return Ok(());
    };
    let object = keyword(token_at(tokens, end));
    for modifier in tokens[..end].iter().map(|token| keyword(token)) {
        match (modifier, object) {
            (ALTER, _) => note("OR ALTER"),
            (SECURITY, _) => note("SQL SECURITY"),
            // Not the name of another kind of object.
            (TEMP | TEMPORARY, INDEX | SCHEMA) if end <= 2 => {
                return Err(Error::unsupported(format!(
                    "a temporary {} is not supported; create a temporary table",
                    if object == INDEX { "index" } else { "schema" }
                )));
            }
            (LOCAL | GLOBAL | TRANSIENT | ALGORITHM | DEFINER, _) => {
                note(format!("{modifier:?}"));
            }
            _ => {}
        }
    }
    if object == TABLE { of_table(&mut tokens[end..]) } else { Ok(()) }
}

/// `tokens` begin with `TABLE`.
fn of_table(tokens: &mut [&mut Token]) -> Result<()> {
    let (mut depth, mut option_lists) = (0, 0);
    for at in 1..tokens.len() {
        let (before, token) = (token_at(tokens, at - 1), token_at(tokens, at));
        depth += i32::from(*token == Token::LParen) - i32::from(*token == Token::RParen);
        let begins_element = matches!(before, Token::LParen | Token::Comma);
        let is_name =
            *before == Token::Period || matches!(keyword(before), Keyword::TABLE | Keyword::EXISTS | Keyword::LIKE);
        match (depth, keyword(token)) {
            (0, Keyword::AS) => break,
            (0, Keyword::WITH | Keyword::OPTIONS | Keyword::TBLPROPERTIES) if !is_name => {
                option_lists += usize::from(*token_at(tokens, at + 1) == Token::LParen);
            }
            (1, _) if begins_element && is_type(tokens, at + 1) => as_name(tokens[at]),
            _ => {}
        }
    }
    // The parser keeps only the last list.
    if option_lists > 1 {
        return Err(Error::unsupported("several lists of table options are not supported; write all in one WITH (…)"));
    }
    Ok(())
}

fn of_alter(tokens: &mut [&mut Token]) {
    for at in 1..tokens.len() {
        let is_column = match keyword(token_at(tokens, at - 1)) {
            Keyword::ADD | Keyword::EXISTS => is_type(tokens, at + 1),
            Keyword::DROP => matches!(token_at(tokens, at + 1), Token::EOF | Token::SemiColon | Token::Comma),
            _ => false,
        };
        if is_column {
            as_name(tokens[at]);
        }
    }
}

/// Tells `VARCHAR(20)` from the rest of `KEY name (column)`, which stays refused as an index.
fn is_type(tokens: &[&mut Token], at: usize) -> bool {
    let [first, second, third] = [0, 1, 2].map(|ahead| token_at(tokens, at + ahead));
    let has_columns = *second == Token::LParen
        && matches!(third, Token::Word(word) if word.keyword != Keyword::MAX)
        && keyword(first) != Keyword::STRUCT;
    matches!(first, Token::Word(word) if !matches!(word.keyword, Keyword::KEY | Keyword::INDEX | Keyword::USING))
        && keyword(second) != Keyword::USING
        && !has_columns
}

fn as_name(token: &mut Token) {
    if let Token::Word(word) = token
        && COLUMN_NAMES.contains(&word.keyword)
    {
        word.keyword = Keyword::NoKeyword;
    }
}

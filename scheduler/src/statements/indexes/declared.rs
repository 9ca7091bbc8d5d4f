//! What a definition declares for a dump to give back: the collations of columns, and the `INCLUDE` of keys.
use ancho_control::state::details::Included;
use ancho_core::{
    dialect::{SqlDialect, folded},
    sql_text::{Token, significant},
};
use ancho_sql::logical::collations::sorts_bytes;
use datafusion::logical_expr::sqlparser::ast::{ColumnDef, ColumnOption};

/// The name after a column's `COLLATE`.
pub(super) fn written_collation(column: &ColumnDef) -> Option<String> {
    column.options.iter().find_map(|given| match &given.option {
        ColumnOption::Collation(name) => name.0.last()?.as_ident().map(folded),
        _ => None,
    })
}

/// Other dialects have names for the order of bytes that PostgreSQL would not know.
pub(crate) fn collation(column: &ColumnDef, dialect: SqlDialect) -> Option<String> {
    written_collation(column).filter(|name| !sorts_bytes(name) || (dialect.is_postgresql() && name != "default"))
}

/// Each `INCLUDE` of a `PRIMARY KEY` or `UNIQUE` in a statement. The parser knows none, so its tokens have lost them.
pub(crate) fn included(sql: &str) -> Vec<Included> {
    if !significant(sql).any(|token| token.is("include")) {
        return Vec::new();
    }
    let tokens = Vec::from_iter(significant(sql));
    let at_key = |at: usize| {
        let is_primary = at > 0 && tokens[at - 1].is("primary") && tokens[at].is("key");
        if !is_primary && !tokens[at].is("unique") {
            return None;
        }
        let (key, rest) = names(&tokens[at + 1..])?;
        let (word, rest) = rest.split_first()?;
        word.is("include").then_some(Included { is_primary, key, columns: names(rest)?.0 })
    };
    (0..tokens.len()).filter_map(at_key).collect()
}

/// The names in the parentheses at the start, and the tokens after those.
fn names<'a, 'b>(tokens: &'a [Token<'b>]) -> Option<(Vec<String>, &'a [Token<'b>])> {
    tokens.first().filter(|first| first.is("("))?;
    let end = tokens.iter().position(|token| token.is(")"))?;
    let name = |parts: &[Token<'_>]| {
        let text = parts.iter().map(|part| part.text).collect::<String>();
        match text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
            Some(quoted) => quoted.replace("\"\"", "\""),
            None => text.to_lowercase(),
        }
    };
    Some((tokens[1..end].split(|token| token.is(",")).map(name).collect(), &tokens[end + 1..]))
}

//! Takes `refresh_sql` and `retention_sql` apart.
//!
//! The predicate is cut out of the text and then checked by the parser. Printing the parsed tree instead could change it:
//! `- -1` would become a comment.
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::ast::{Expr, Query, Value, Visitor};

use super::{
    expression::{self, MAX_EXPRESSION_BYTES},
    refresh::RefreshSql,
};
use crate::values::{
    sql_text::{Kind, Scanner, Token},
    walk::Walk,
};

/// Longest statement: a predicate and a list of columns.
const MAX_BYTES: usize = 4 * MAX_EXPRESSION_BYTES;

/// The columns and the predicate of `SELECT columns FROM dataset [WHERE predicate]`.
pub(super) fn split_select(sql: &str, dataset: &str) -> Result<RefreshSql, String> {
    let form =
        || format!("write SELECT columns FROM {dataset} WHERE predicate; joins and other clauses are not supported");
    let (head, predicate) = split_at_where(sql)?;
    let from = head.iter().position(|token| token.is("from"));
    let from = from.filter(|_| head[0].is("select")).ok_or_else(form)?;
    let table = Table::read(&head[from + 1..], dataset).ok_or_else(form)?;
    let columns = match table.unqualified(&head[1..from]).as_slice() {
        [star] if star.text == "*" => None,
        list => Some(column_names(list)?),
    };
    Ok(RefreshSql { columns, filter: predicate.map(|tokens| table.text(&tokens)) })
}

/// The predicate of `DELETE FROM dataset WHERE predicate`.
pub(super) fn split_delete(sql: &str, dataset: &str) -> Result<String, String> {
    let (head, predicate) = split_at_where(sql)?;
    let table = match head.as_slice() {
        [delete, from, table @ ..] if delete.is("delete") && from.is("from") => Table::read(table, dataset),
        _ => None,
    };
    let text = table.zip(predicate).map(|(table, tokens)| table.text(&tokens));
    text.ok_or_else(|| format!("write DELETE FROM {dataset} WHERE predicate; other clauses are not supported"))
}

/// Checks that a predicate is one expression over one row.
pub(super) fn check_predicate(predicate: &str) -> Result<(), String> {
    match expression::parse(predicate)?.walk(&mut OneRow) {
        ControlFlow::Break(what) => Err(format!("{what} are not supported in the predicate")),
        ControlFlow::Continue(()) => Ok(()),
    }
}

/// Stops at what needs more than the row.
struct OneRow;

impl Visitor for OneRow {
    type Break = &'static str;

    fn pre_visit_query(&mut self, _: &Query) -> ControlFlow<&'static str> {
        ControlFlow::Break("subqueries")
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<&'static str> {
        match expr {
            Expr::Function(function) if function.over.is_some() => ControlFlow::Break("window functions"),
            Expr::Value(value) if matches!(value.value, Value::Placeholder(_)) => ControlFlow::Break("parameters"),
            _ => ControlFlow::Continue(()),
        }
    }
}

type Tokens<'a> = Vec<Token<'a>>;

/// The tokens before `WHERE` without blanks, and all those after it.
fn split_at_where(sql: &str) -> Result<(Tokens<'_>, Option<Tokens<'_>>), String> {
    if sql.len() > MAX_BYTES {
        return Err(format!("the statement has {} bytes, and the limit is {MAX_BYTES}", sql.len()));
    }
    let mut tokens: Tokens<'_> = Scanner::DEFAULT.tokens(sql).collect();
    if tokens.iter().any(|token| token.unterminated) {
        return Err("a quote or comment is not closed".to_owned());
    }
    while tokens.last().is_some_and(|token| token.is_blank() || token.text == ";") {
        tokens.pop();
    }
    let predicate = tokens.iter().position(|token| token.is("where")).map(|at| tokens.split_off(at).split_off(1));
    tokens.retain(|token| !token.is_blank());
    Ok((tokens, predicate))
}

fn column_names(list: &[Token<'_>]) -> Result<Vec<String>, String> {
    let mut names = Vec::new();
    for item in list.split(|token| token.text == ",") {
        let name = if let [token] = item { identifier(token) } else { None };
        let name = name.ok_or("select `*` or column names: expressions and aliases are not supported")?;
        if names.contains(&name) {
            return Err(format!("the column `{name}` is selected twice"));
        }
        names.push(name);
    }
    Ok(names)
}

/// The table that a statement names.
struct Table<'a> {
    schema: &'a str,
    dataset: &'a str,
    alias: Option<String>,
}

impl<'a> Table<'a> {
    /// Of `[schema.]dataset [[AS] alias]`.
    fn read(tokens: &[Token<'_>], dataset: &'a str) -> Option<Self> {
        let (own_schema, dataset) = super::names::split(dataset);
        let (name, rest) = match tokens {
            [schema, dot, name, rest @ ..] if names(schema, own_schema) && dot.text == "." => (name, rest),
            _ => tokens.split_first()?,
        };
        let alias = match rest {
            [] => None,
            [alias] => Some(identifier(alias)?),
            [keyword, alias] if keyword.is("as") => Some(identifier(alias)?),
            _ => return None,
        };
        names(name, dataset).then_some(Self { schema: own_schema, dataset, alias })
    }

    /// The tokens without the table's name before columns.
    fn unqualified<'t>(&self, mut tokens: &[Token<'t>]) -> Tokens<'t> {
        let is_table = |token: &Token<'_>, dot: &Token<'_>| {
            dot.text == "." && (names(token, self.dataset) || self.alias.as_ref().is_some_and(|a| names(token, a)))
        };
        let (mut kept, mut after_dot) = (Vec::new(), false);
        while let Some(first) = tokens.first() {
            let qualifier: usize = match tokens {
                _ if after_dot => 0,
                [schema, dot, table, next, ..]
                    if names(schema, self.schema) && dot.text == "." && is_table(table, next) =>
                {
                    4
                }
                [table, dot, ..] if is_table(table, dot) => 2,
                _ => 0,
            };
            if qualifier == 0 {
                kept.push(*first);
            }
            after_dot = qualifier > 0 || first.text == ".";
            tokens = &tokens[qualifier.max(1)..];
        }
        kept
    }

    /// A predicate without qualifiers and comments.
    fn text(&self, tokens: &[Token<'_>]) -> String {
        let tokens = self.unqualified(tokens);
        let text: String = tokens.iter().map(|token| if token.is_blank() { " " } else { token.text }).collect();
        text.trim().to_owned()
    }
}

/// Whether the token is this name. An unquoted one matches in any case.
fn names(token: &Token<'_>, name: &str) -> bool {
    identifier(token).is_some_and(|own| own == name || (token.kind == Kind::Word && own == name.to_lowercase()))
}

/// The name that a token stands for; in lower case unless it is quoted.
fn identifier(token: &Token<'_>) -> Option<String> {
    match (token.kind, token.text.chars().next()?) {
        (Kind::Word, first) if !first.is_ascii_digit() => Some(token.text.to_lowercase()),
        (Kind::Quoted, quote @ ('"' | '`')) => {
            let single = quote.to_string();
            Some(token.text.strip_prefix(quote)?.strip_suffix(quote)?.replace(&single.repeat(2), &single))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select(sql: &str) -> Result<RefreshSql, String> {
        let parts = split_select(sql, "Sales")?;
        parts.filter.as_deref().map_or(Ok(()), check_predicate).map(|()| parts)
    }

    #[test]
    fn columns_and_predicate_are_kept_as_written() {
        let all = select("select * from SALES; -- all").unwrap();
        assert_eq!((all.columns, all.filter), (None, None));
        let some = select("SELECT Id, s.\"Odd \"\"Name\" FROM public.\"Sales\" AS s\nWHERE s.id > - -1;\n").unwrap();
        assert_eq!(some.columns.unwrap(), ["id", "Odd \"Name"]);
        assert_eq!(some.filter.unwrap(), "id > - -1");
        for (written, kept) in [
            ("note = 'sales.x where ''''a'''' -- b'", "note = 'sales.x where ''''a'''' -- b'"),
            ("public.sales.a = 1 -- one\nOR sales.sales.b = c.sales.d", "a = 1   OR sales.b = c.sales.d"),
            ("at > now() - interval '2' hour", "at > now() - interval '2' hour"),
        ] {
            assert_eq!(select(&format!("SELECT * FROM sales WHERE {written}")).unwrap().filter.unwrap(), kept);
        }
    }

    #[test]
    fn anything_but_columns_and_a_predicate_is_refused() {
        for (sql, cause) in [
            ("", "write SELECT"),
            ("SELECT * FROM other", "FROM Sales"),
            ("SELECT * FROM \"sales\"", "FROM Sales"),
            ("SELECT * FROM sales JOIN b ON true", "joins"),
            ("SELECT * FROM sales, b", "joins"),
            ("SELECT * FROM read_csv('a.csv')", "FROM Sales"),
            ("SELECT * FROM sales LIMIT 1", "other clauses"),
            ("SELECT a + 1 FROM sales", "expressions"),
            ("SELECT a AS b FROM sales", "aliases"),
            ("SELECT FROM sales", "column names"),
            ("SELECT a, A FROM sales", "twice"),
            ("SELECT * FROM sales WHERE", "not an expression"),
            ("SELECT * FROM sales WHERE a = 'x", "not closed"),
            ("SELECT * FROM sales WHERE a = 1; DROP TABLE b", "left over"),
            ("SELECT * FROM sales WHERE a IN (SELECT 1)", "subqueries"),
            ("SELECT * FROM sales WHERE rank() OVER () = 1", "window functions"),
            ("SELECT * FROM sales WHERE a = $1", "parameters"),
        ] {
            let problem = select(sql).unwrap_err();
            assert!(problem.contains(cause), "{sql}: {problem}");
        }
        let chain = |terms| select(&format!("SELECT * FROM sales WHERE a{}", "+1".repeat(terms))).unwrap_err();
        assert!(chain(200).contains("nested too deep") && chain(100_000).contains("the limit is 16384"));
    }

    #[test]
    fn a_delete_needs_its_own_table_and_a_predicate() {
        assert_eq!(split_delete("DELETE FROM t WHERE t.gone;", "t").unwrap(), "gone");
        for sql in
            ["DELETE FROM t", "DELETE FROM u WHERE a", "DELETE FROM t USING u WHERE a", "UPDATE t SET a = 1 WHERE a"]
        {
            assert!(split_delete(sql, "t").is_err(), "{sql}");
        }
    }
}

//! A query that groups by the primary key of a table may use its other columns. They are added to `GROUP BY`.
use std::{collections::HashSet, ops::ControlFlow};

use ancho_core::{dialect::folded, walk::Walk};
use datafusion::logical_expr::sqlparser::ast::{
    Expr, GroupByExpr, Ident, JoinOperator, ObjectName, OrderBy, Query, Select, SelectItem,
    SelectItemQualifiedWildcardKind, SetExpr, Statement, TableFactor, Visitor, VisitorMut,
};

use crate::syntax::function_name;

/// A table in which no two rows have the same key.
#[derive(Debug)]
pub struct KeyedTable {
    /// The columns of the key.
    pub key: Vec<String>,
    /// All columns.
    pub columns: Vec<String>,
}

/// Adds the columns that depend on a grouped key and are used outside of aggregates.
pub fn extend(
    statement: &mut Statement,
    table: &dyn Fn(&ObjectName) -> Option<KeyedTable>,
    is_aggregate: &dyn Fn(&str) -> bool,
) {
    let _: ControlFlow<()> = statement.walk_mut(&mut Groups { table, is_aggregate, ctes: HashSet::new() });
}

struct Groups<'a> {
    table: &'a dyn Fn(&ObjectName) -> Option<KeyedTable>,
    is_aggregate: &'a dyn Fn(&str) -> bool,
    /// Names that may hide a table.
    ctes: HashSet<String>,
}

impl VisitorMut for Groups<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        self.ctes.extend(query.with.iter().flat_map(|with| &with.cte_tables).map(|cte| folded(&cte.alias.name)));
        if let (SetExpr::Select(select), Some(order)) = (query.body.as_mut(), &query.order_by) {
            self.complete(select, Some(order));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        self.complete(select, None);
        ControlFlow::Continue(())
    }
}

impl Groups<'_> {
    fn complete(&self, select: &mut Select, order: Option<&OrderBy>) {
        let GroupByExpr::Expressions(written, _) = &select.group_by else { return };
        let is_set = |key: &Expr| matches!(key, Expr::Rollup(_) | Expr::Cube(_) | Expr::GroupingSets(_));
        if written.is_empty() || written.iter().any(is_set) {
            return;
        }
        let keys: Vec<&Expr> = written.iter().map(|key| at_position(key, select).unwrap_or(key)).collect();
        let mut added = Vec::new();
        for (name, table) in self.tables(select) {
            let is_grouped = |column: &String| keys.iter().any(|key| column_of(key, &name).as_ref() == Some(column));
            if !table.key.iter().all(is_grouped) {
                continue;
            }
            let mut used =
                Used { table: &name, keys: &keys, is_aggregate: self.is_aggregate, hidden: 0, names: HashSet::new() };
            let _ = (select.projection.walk(&mut used), select.having.walk(&mut used), select.qualify.walk(&mut used));
            let _ = (select.distinct.walk(&mut used), order.map(|order| order.walk(&mut used)));
            let uses_all = select.projection.iter().any(|item| is_wildcard_of(item, &name));
            let columns = table.columns.iter().filter(|c| (uses_all || used.names.contains(*c)) && !is_grouped(c));
            let quoted = |name: &str| Ident::with_quote('"', name);
            added.extend(columns.map(|column| Expr::CompoundIdentifier(vec![quoted(&name), quoted(column)])));
        }
        if let GroupByExpr::Expressions(keys, _) = &mut select.group_by {
            keys.extend(added);
        }
    }

    /// The keyed tables that a select reads, each with the name that it has there.
    fn tables(&self, select: &Select) -> Vec<(String, KeyedTable)> {
        use JoinOperator::{Anti, LeftAnti, LeftSemi, RightAnti, RightSemi, Semi};
        let joins = || select.from.iter().flat_map(|from| &from.joins);
        let hides_a_side = |join: &JoinOperator| {
            matches!(join, Semi(_) | LeftSemi(_) | RightSemi(_) | Anti(_) | LeftAnti(_) | RightAnti(_))
        };
        if joins().any(|join| hides_a_side(&join.join_operator)) {
            return Vec::new();
        }
        let keyed = |factor: &TableFactor| {
            let TableFactor::Table { name, alias, args: None, .. } = factor else { return None };
            let own = folded(name.0.last()?.as_ident()?);
            let renames = alias.as_ref().is_some_and(|alias| !alias.columns.is_empty());
            if renames || (name.0.len() == 1 && self.ctes.contains(&own)) {
                return None;
            }
            Some((alias.as_ref().map_or(own, |alias| folded(&alias.name)), (self.table)(name)?))
        };
        let factors = select.from.iter().map(|from| &from.relation).chain(joins().map(|join| &join.relation));
        factors.filter_map(keyed).collect()
    }
}

/// The item of the select list that a number stands for.
fn at_position<'a>(key: &Expr, select: &'a Select) -> Option<&'a Expr> {
    let Expr::Value(value) = key else { return None };
    let plain = |item: &'a SelectItem| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => Some(expr),
        _ => None,
    };
    select.projection.iter().map_while(plain).nth(value.to_string().parse::<usize>().ok()?.checked_sub(1)?)
}

/// The name of the column that an expression is, unless it names another table.
fn column_of(expr: &Expr, table: &str) -> Option<String> {
    match expr {
        Expr::Identifier(column) => Some(folded(column)),
        Expr::CompoundIdentifier(parts) => match parts.as_slice() {
            [.., qualifier, column] if folded(qualifier) == table => Some(folded(column)),
            _ => None,
        },
        Expr::Nested(inner) => column_of(inner, table),
        _ => None,
    }
}

fn is_wildcard_of(item: &SelectItem, table: &str) -> bool {
    match item {
        SelectItem::Wildcard(_) => true,
        SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(name), _) => {
            name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| folded(name) == table)
        }
        _ => false,
    }
}

/// Collects the names of a table's columns outside of aggregates and keys.
struct Used<'a> {
    table: &'a str,
    keys: &'a [&'a Expr],
    is_aggregate: &'a dyn Fn(&str) -> bool,
    /// Levels inside an aggregate or a key.
    hidden: usize,
    names: HashSet<String>,
}

impl Visitor for Used<'_> {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        let aggregates = matches!(expr, Expr::Function(call)
            if call.over.is_none() && function_name(call).is_some_and(|name| (self.is_aggregate)(&name)));
        if self.hidden > 0 || aggregates || self.keys.contains(&expr) {
            self.hidden += 1;
        } else {
            self.names.extend(column_of(expr, self.table));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.hidden = self.hidden.saturating_sub(1);
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::parse_query;

    #[test]
    fn only_columns_of_a_table_whose_key_is_grouped_are_added() {
        let table = |_: &ObjectName| {
            Some(KeyedTable { key: vec!["id".to_owned()], columns: ["id", "a", "b"].map(str::to_owned).into() })
        };
        for (sql, added) in [
            ("SELECT id, a, sum(b) FROM t GROUP BY 1", r#", "t"."a""#),
            ("SELECT x.*, y.a FROM t AS x, t AS y GROUP BY x.id", r#", "x"."a", "x"."b""#),
            ("SELECT a + 1 FROM t GROUP BY id, a + 1", ""),
            ("SELECT b FROM t GROUP BY a", ""),
            ("SELECT a FROM t GROUP BY ROLLUP (id)", ""),
            ("WITH t AS (SELECT 1) SELECT a FROM t GROUP BY id", ""),
        ] {
            let mut statement = Statement::Query(parse_query(sql).unwrap());
            extend(&mut statement, &table, &|name| name == "sum");
            assert_eq!(statement.to_string(), format!("{sql}{added}"));
        }
    }
}

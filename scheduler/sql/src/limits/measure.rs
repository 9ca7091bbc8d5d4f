//! Limits on a syntax tree: its depth, and its size once each use of a common table expression is a copy of it.
use std::{collections::HashMap, ops::ControlFlow};

use ancho_core::{
    dialect::folded,
    error::{Error, Result},
    limits::too_complex,
    walk::Walk,
};
use datafusion::logical_expr::sqlparser::ast::{Expr, ObjectName, Query, Select, SetExpr, TableFactor, Visitor};

/// From this many levels of `CASE` on, the binder shields each, which adds a level.
pub(crate) const NESTED_CASES: usize = 6;
/// Most levels of an expression.
pub(super) const MAX_EXPRESSION_DEPTH: usize = 500;
/// Most levels of queries, joins and set operations.
const MAX_QUERY_DEPTH: usize = 500;
/// Most SELECTs and tables.
const MAX_RELATIONS: usize = 10_000;
/// Most expressions that copies of common table expressions add.
const MAX_COPIED_EXPRESSIONS: usize = 500_000;
/// Most visits that nested subqueries add to one of DataFusion's checks of a plan, which walks a subquery twice for each
/// level that it is nested in an expression. It allows about 18 levels of small ones.
const MAX_REVISITS: usize = 2_500_000;
/// Most items of a select list.
const MAX_COLUMNS: usize = 10_000;
/// Most levels of rows, `map` calls and window calls, whose rewrites copy their operands.
const MAX_COPYING_DEPTH: usize = 10;
/// Most items of a CUBE, each of which doubles its grouping sets.
const MAX_CUBE: usize = 16;

pub(super) fn check(node: &impl Walk) -> Result<()> {
    match node.walk(&mut Measure::default()) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(error),
    }
}

fn within(value: usize, limit: usize, what: &str) -> ControlFlow<Error> {
    if value <= limit {
        return ControlFlow::Continue(());
    }
    ControlFlow::Break(too_complex(format!("the statement exceeds the limit of {limit} {what}")))
}

const QUERY_LEVELS: &str = "levels of queries, joins and set operations";

/// The measures of a query with all that it reads.
#[derive(Debug, Clone, Copy, Default)]
struct Cost {
    relations: usize,
    expressions: usize,
    levels: usize,
    revisits: usize,
}

/// A query that is being visited.
#[derive(Default)]
struct Open {
    /// `levels` is that of its deepest input.
    cost: Cost,
    set_levels: usize,
    /// Levels of expressions around it.
    depth: usize,
    /// Most tables that one of its SELECTs joins.
    joined: usize,
    /// The common table expressions that it has defined so far.
    tables: HashMap<String, Cost>,
    /// The names of all that it defines, the next one last.
    to_define: Vec<String>,
}

#[derive(Default)]
struct Measure {
    open: Vec<Open>,
    depth: usize,
    cases: usize,
    copying: usize,
    factors: usize,
    /// Expressions in the text so far.
    written: usize,
}

impl Measure {
    fn add(&mut self, cost: Cost) -> ControlFlow<Error> {
        let Some(Open { cost: total, .. }) = self.open.last_mut() else { return ControlFlow::Continue(()) };
        total.relations += cost.relations;
        total.expressions += cost.expressions;
        total.levels = total.levels.max(cost.levels);
        total.revisits += cost.revisits;
        within(total.revisits, MAX_REVISITS, "planning steps for nested subqueries, about 18 levels; use joins")?;
        within(total.relations, MAX_RELATIONS, "SELECTs and tables; each use of a WITH query counts as a copy of it")?;
        let copied = total.expressions.saturating_sub(self.written);
        within(copied, MAX_COPIED_EXPRESSIONS, "expressions in copies of WITH queries")
    }
}

/// Levels that an expression takes once it is planned. A comparison of rows gets some for each of their values.
fn levels(expr: &Expr) -> usize {
    match expr {
        Expr::BinaryOp { left, .. } => match left.as_ref() {
            Expr::Tuple(row) => row.len().max(1),
            _ => 1,
        },
        Expr::CompoundFieldAccess { access_chain, .. } => access_chain.len().max(1),
        _ => 1,
    }
}

fn copies(expr: &Expr) -> bool {
    match expr {
        Expr::Tuple(_) => true,
        Expr::Function(function) => {
            let name = function.name.0.last().and_then(|part| part.as_ident());
            function.over.is_some() || name.is_some_and(|name| name.value.eq_ignore_ascii_case("map"))
        }
        _ => false,
    }
}

fn set_levels(body: &SetExpr) -> usize {
    let (mut open, mut deepest) = (vec![(body, 0)], 0);
    while let Some((body, level)) = open.pop() {
        deepest = level.max(deepest);
        if let SetExpr::SetOperation { left, right, .. } = body {
            open.extend([(left.as_ref(), level + 1), (right.as_ref(), level + 1)]);
        }
    }
    deepest
}

impl Visitor for Measure {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &Query) -> ControlFlow<Error> {
        let set_levels = set_levels(&query.body) + query.pipe_operators.len();
        let defined = query.with.iter().flat_map(|with| &with.cte_tables);
        let to_define = defined.rev().map(|table| folded(&table.alias.name)).collect();
        self.open.push(Open { set_levels, depth: self.depth, to_define, ..Open::default() });
        within(set_levels, MAX_QUERY_DEPTH, QUERY_LEVELS)
    }

    fn post_visit_query(&mut self, _: &Query) -> ControlFlow<Error> {
        let Some(query) = self.open.pop() else { return ControlFlow::Continue(()) };
        let mut cost = Cost { levels: query.cost.levels + query.set_levels + query.joined, ..query.cost };
        if query.depth > self.open.last().map_or(0, |outer| outer.depth) {
            cost.revisits += cost.revisits + cost.expressions + cost.relations;
        }
        within(cost.levels, MAX_QUERY_DEPTH, QUERY_LEVELS)?;
        // The queries of a WITH clause are visited first, in their order.
        if let Some(outer) = self.open.last_mut()
            && let Some(name) = outer.to_define.pop()
        {
            outer.tables.insert(name, cost);
            return ControlFlow::Continue(());
        }
        self.add(cost)
    }

    fn pre_visit_select(&mut self, select: &Select) -> ControlFlow<Error> {
        within(select.projection.len(), MAX_COLUMNS, "columns in a select list")?;
        let joined = select.from.iter().map(|from| 1 + from.joins.len()).sum::<usize>().max(1);
        if let Some(query) = self.open.last_mut() {
            query.joined = query.joined.max(joined);
        }
        self.add(Cost { relations: 1, ..Cost::default() })
    }

    fn pre_visit_relation(&mut self, name: &ObjectName) -> ControlFlow<Error> {
        let name = match name.0.as_slice() {
            [only] => only.as_ident().map(folded),
            _ => None,
        };
        let defined = name.and_then(|name| self.open.iter().rev().find_map(|query| query.tables.get(&name).copied()));
        self.add(defined.unwrap_or(Cost { relations: 1, ..Cost::default() }))
    }

    fn pre_visit_table_factor(&mut self, _: &TableFactor) -> ControlFlow<Error> {
        self.factors += 1;
        within(self.factors, MAX_QUERY_DEPTH, QUERY_LEVELS)
    }

    fn post_visit_table_factor(&mut self, _: &TableFactor) -> ControlFlow<Error> {
        self.factors -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Error> {
        self.written += 1;
        if let Some(query) = self.open.last_mut() {
            query.cost.expressions += 1;
        }
        if let Expr::Cube(items) = expr {
            within(items.len(), MAX_CUBE, "items in a CUBE")?;
        }
        self.depth += levels(expr);
        self.cases += usize::from(matches!(expr, Expr::Case { .. }));
        self.copying += usize::from(copies(expr));
        let shields = self.cases.saturating_sub(NESTED_CASES - 1);
        within(self.depth + shields, MAX_EXPRESSION_DEPTH, "levels in an expression")?;
        within(self.copying, MAX_COPYING_DEPTH, "levels of nested rows, maps and window functions")
    }

    fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<Error> {
        self.depth -= levels(expr);
        self.cases -= usize::from(matches!(expr, Expr::Case { .. }));
        self.copying -= usize::from(copies(expr));
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::{dialect::with_dialect, error::Result};
    use datafusion::logical_expr::sqlparser::parser::Parser;

    fn admit(sql: &str) -> Result<()> {
        let mut statement = with_dialect(sql.len(), |dialect| {
            Ok(Parser::new(dialect).with_recursion_limit(200).try_with_sql(sql).unwrap().parse_statement().unwrap())
        })?;
        crate::limits::admit(&mut statement)
    }

    fn chained(count: usize, body: &str, last: &str) -> String {
        let tables = (1..=count).map(|i| format!(", c{i} AS ({})", body.replace('@', &format!("C{}", i - 1))));
        format!("WITH c0 AS (SELECT 1 AS k){} SELECT * FROM {last}", tables.collect::<String>())
    }

    #[test]
    fn each_limit_is_named() {
        let doubling = "SELECT k FROM @ UNION ALL SELECT k FROM @";
        for (sql, limit) in [
            (chained(30, doubling, "c30"), "SELECTs and tables"),
            (chained(30, doubling, "c0"), "SELECTs and tables"),
            (chained(600, "SELECT k FROM @", "c600"), "levels of queries"),
            (format!("SELECT 1{}", " EXCEPT SELECT 2".repeat(501)), "levels of queries"),
            (format!("SELECT 1 FROM t{}", ", t".repeat(501)), "levels of queries"),
            (format!("SELECT {}1{}", "(SELECT ".repeat(30), ")".repeat(30)), "nested subqueries"),
            (chained(30, "SELECT k FROM t WHERE k IN (SELECT k FROM @)", "c30"), "nested subqueries"),
            (format!("SELECT a{}", "::INT".repeat(501)), "levels in an expression"),
            (format!("DELETE FROM t WHERE a{}", " IS NULL".repeat(501)), "levels in an expression"),
            (format!("SELECT 1{}", ", 1".repeat(10_000)), "columns"),
            (format!("SELECT 1 FROM t GROUP BY CUBE (a{})", ", a".repeat(16)), "CUBE"),
            (format!("SELECT {}a{}", "(".repeat(11), ", 1) < (b, 2)".repeat(11)), "nested rows"),
            (format!("SELECT {}1{}", "map(1, ".repeat(11), ")".repeat(11)), "maps"),
        ] {
            let error = admit(&sql).unwrap_err();
            assert!(error.sqlstate() == "54001" && error.message.contains(limit), "{limit}: {error}");
        }
        admit(&chained(8, doubling, "c8")).unwrap();
        admit(&chained(400, "SELECT k FROM @", "c400")).unwrap();
    }
}

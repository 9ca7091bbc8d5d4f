//! Casts that show in the names of result columns, in the dialect `ancho`.
//!
//! Names leave casts out. Where expressions of a SELECT differ in casts only, such as `sum(a)` and
//! `sum(CAST(a AS DOUBLE))`, those casts are named.
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use ancho_core::{
    dialect::folded,
    walk::{Walk, walk_expressions, walk_expressions_mut},
};
use datafusion::logical_expr::sqlparser::ast::{Expr, GroupByExpr, OrderByExpr, Select, SelectItem, VisitorMut};

/// The casts in groups and calls of a SELECT that others differ from in casts only.
pub(crate) fn ambiguous_casts(select: &Select) -> BTreeSet<String> {
    let mut compared = Compared::default();
    if let GroupByExpr::Expressions(groups, _) = &select.group_by {
        groups.iter().for_each(|group| compared.add_group(group, &select.projection));
    }
    for item in &select.projection {
        if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
            let _: ControlFlow<()> = expr.clone().walk_mut(&mut compared);
        }
    }
    if let Some(having) = &select.having {
        let _: ControlFlow<()> = having.clone().walk_mut(&mut compared);
    }
    let several = compared.0.into_values().filter(|written| written.len() > 1);
    several.flat_map(|written| written.into_values().flatten()).collect()
}

/// The casts in columns without an alias that would be named like a part of a sort key.
pub(crate) fn casts_of_sort_keys(select: &Select, by: &[OrderByExpr]) -> Vec<String> {
    let mut parts = Vec::new();
    for key in by {
        let _: ControlFlow<()> = walk_expressions(&key.expr, |part| {
            parts.push(part.clone());
            ControlFlow::Continue(())
        });
    }
    let unnamed = select.projection.iter().filter_map(|item| match item {
        SelectItem::UnnamedExpr(expr) => Some(expr),
        _ => None,
    });
    let clashing = unnamed.filter_map(|expr| {
        let (name, casts) = planned_name(expr);
        let clashes =
            !casts.is_empty() && !parts.contains(expr) && parts.iter().any(|part| planned_name(part).0 == name);
        clashes.then_some(casts)
    });
    clashing.flatten().collect()
}

/// An expression without casts and table names, and its casts.
fn planned_name(expr: &Expr) -> (String, Vec<String>) {
    let (mut plain, mut casts) = (expr.clone(), Casts::default());
    let _: ControlFlow<()> = plain.walk_mut(&mut casts);
    let _: ControlFlow<()> = walk_expressions_mut(&mut plain, |part| {
        if let Expr::CompoundIdentifier(names) = part
            && let Some(column) = names.pop()
        {
            *part = Expr::Identifier(column);
        }
        ControlFlow::Continue(())
    });
    (plain.to_string().to_lowercase(), casts.0)
}

/// For each expression without its casts: as it is written, with its casts.
#[derive(Default)]
struct Compared(BTreeMap<String, BTreeMap<String, Vec<String>>>);

impl Compared {
    /// What is grouped by, which may stand in the SELECT list and here by its position or alias only.
    fn add_group(&mut self, group: &Expr, items: &[SelectItem]) {
        match group {
            Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => {
                sets.iter().flatten().for_each(|group| self.add_group(group, items));
                return;
            }
            Expr::Nested(group) => return self.add_group(group, items),
            Expr::Tuple(groups) => return groups.iter().for_each(|group| self.add_group(group, items)),
            _ => self.add(group),
        }
        let position = match group {
            Expr::Value(value) => value.to_string().parse::<usize>().ok(),
            _ => None,
        };
        if let Some(SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) =
            position.and_then(|position| items.get(position.checked_sub(1)?))
        {
            self.add(expr);
        }
        let Expr::Identifier(name) = group else { return };
        for item in items {
            if let SelectItem::ExprWithAlias { expr, alias } = item
                && folded(alias) == folded(name)
            {
                self.add(expr);
            }
        }
    }

    fn add(&mut self, expr: &Expr) {
        let mut plain = expr.clone();
        let mut casts = Casts::default();
        let _: ControlFlow<()> = plain.walk_mut(&mut casts);
        self.0.entry(plain.to_string()).or_default().insert(expr.to_string(), casts.0);
    }
}

impl VisitorMut for Compared {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Function(_) = expr {
            self.add(expr);
        }
        ControlFlow::Continue(())
    }
}

/// Takes casts away, and remembers them.
#[derive(Default)]
struct Casts(Vec<String>);

impl VisitorMut for Casts {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        while let Expr::Cast { expr: inner, .. } | Expr::Nested(inner) = expr {
            let inner = inner.as_ref().clone();
            if let Expr::Cast { .. } = expr {
                self.0.push(expr.to_string());
            }
            *expr = inner;
        }
        ControlFlow::Continue(())
    }
}

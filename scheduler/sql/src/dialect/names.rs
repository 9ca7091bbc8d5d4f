//! PostgreSQL's names for columns without an alias.
use std::{
    collections::{HashMap, HashSet},
    ops::ControlFlow,
};

use ancho_core::{
    dialect::{folded, quoted},
    postgres::PgType,
    walk::Walk,
};
use ancho_semantics::{exact::named_cast, functions::marker::Marker};
use datafusion::logical_expr::sqlparser::ast::{
    AccessExpr, DataType, Distinct, Expr, GroupByExpr, OrderBy, OrderByKind, OutputClause, Query, Select, SelectItem,
    SetExpr, Statement, TableFactor, TrimWhereField, Value, VisitorMut,
};

use crate::{ast::duplicate_columns::MARK, syntax::plain_arguments};

const UNNAMED: &str = "?column?";

/// Names the columns of a statement's result, of its subqueries in `FROM`, and of its `WITH` queries.
pub(super) fn name_all(statement: &mut Statement) {
    let _ = statement.walk_mut(&mut All);
}

struct All;

impl VisitorMut for All {
    type Break = ();

    fn pre_visit_statement(&mut self, statement: &mut Statement) -> ControlFlow<()> {
        let returned = match statement {
            Statement::Query(query) => {
                let keys = keys(query);
                name_query(query, &|name| keys.contains(name));
                None
            }
            Statement::CreateTable(create) => {
                create.query.iter_mut().for_each(|query| name_query(query, &|_| true));
                None
            }
            Statement::Insert(insert) => insert.returning.as_mut(),
            Statement::Update(update) => update.returning.as_mut(),
            Statement::Delete(delete) => delete.returning.as_mut(),
            Statement::Merge(merge) => match &mut merge.output {
                Some(OutputClause::Returning { select_items, .. }) => Some(select_items),
                _ => None,
            },
            _ => None,
        };
        if let Some(items) = returned {
            name_items(items, &|_| false);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        for table in query.with.iter_mut().flat_map(|with| &mut with.cte_tables) {
            name_query(&mut table.query, &|_| true);
        }
        let keys = keys(query);
        name_wanted(query, &keys);
        sort_distinct_by_position(query);
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<()> {
        if let TableFactor::Derived { subquery, .. } = factor {
            name_query(subquery, &|_| true);
        }
        ControlFlow::Continue(())
    }
}

/// Under `DISTINCT`, the planner does not find a sort key in an item that has an alias.
fn sort_distinct_by_position(query: &mut Query) {
    let (SetExpr::Select(select), Some(order)) = (query.body.as_ref(), &mut query.order_by) else { return };
    let (Some(Distinct::Distinct), OrderByKind::Expressions(by)) = (&select.distinct, &mut order.kind) else { return };
    for key in by.iter_mut().filter(|key| !matches!(key.expr, Expr::Identifier(_) | Expr::Value(_))) {
        let mut items = select.projection.iter().take_while(|item| of_item(item).is_some());
        if let Some(at) =
            items.position(|item| matches!(item, SelectItem::ExprWithAlias { expr, .. } if *expr == key.expr))
        {
            key.expr = Expr::value(Value::Number((at + 1).to_string(), false));
        }
    }
}

pub(super) fn name_wanted(query: &mut Query, wanted: &HashSet<String>) {
    let Some(select) = first_select(&mut query.body).filter(|_| !wanted.is_empty()) else { return };
    let counts = counts(&select.projection);
    for item in &mut select.projection {
        let Some(expr) = unnamed(item) else { continue };
        let name = of_expr(expr);
        if wanted.contains(&name) && counts.get(&name) == Some(&1) {
            *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: quoted(&name) };
        }
    }
}

fn name_query(query: &mut Query, is_visible: &dyn Fn(&str) -> bool) {
    if let Some(select) = first_select(&mut query.body) {
        name_items(&mut select.projection, is_visible);
    }
}

/// A name that is repeated, or that nothing can refer to, gets a mark, so that it clashes with no other.
fn name_items(items: &mut [SelectItem], is_visible: &dyn Fn(&str) -> bool) {
    let counts = counts(items);
    for (position, item) in items.iter_mut().enumerate() {
        let Some(expr) = unnamed(item) else { continue };
        let mut name = of_expr(expr);
        if !is_visible(&name) || counts.get(&name) != Some(&1) {
            name = format!("{name}{MARK}{position}");
        }
        *item = SelectItem::ExprWithAlias { expr: expr.clone(), alias: quoted(&name) };
    }
}

fn counts(items: &[SelectItem]) -> HashMap<String, usize> {
    let mut counts = HashMap::new();
    for name in items.iter().filter_map(of_item) {
        *counts.entry(name).or_default() += 1;
    }
    counts
}

fn first_select(body: &mut SetExpr) -> Option<&mut Select> {
    match body {
        SetExpr::Select(select) => Some(select),
        SetExpr::Query(query) => first_select(&mut query.body),
        SetExpr::SetOperation { left, .. } => first_select(left),
        _ => None,
    }
}

/// The bare names that a query sorts or groups by, which may be those of its output.
pub(super) fn keys(query: &Query) -> HashSet<String> {
    let (mut all, mut names, mut body) = (Vec::new(), HashSet::new(), query.body.as_ref());
    if let Some(OrderBy { kind: OrderByKind::Expressions(by), .. }) = &query.order_by {
        all.extend(by.iter().map(|key| &key.expr));
    }
    while let SetExpr::SetOperation { left, .. } = body {
        body = left;
    }
    match body {
        SetExpr::Query(inner) => names = keys(inner),
        SetExpr::Select(select) => {
            if let GroupByExpr::Expressions(groups, _) = &select.group_by {
                all.extend(groups);
            }
            if let Some(Distinct::On(on)) = &select.distinct {
                all.extend(on);
            }
        }
        _ => {}
    }
    names.extend(all.into_iter().filter(|key| matches!(key, Expr::Identifier(_))).filter_map(column));
    names
}

/// The value of an item that the planner would name.
pub(super) fn unnamed(item: &SelectItem) -> Option<&Expr> {
    match item {
        SelectItem::UnnamedExpr(expr) if column(expr).is_none() => Some(expr),
        _ => None,
    }
}

pub(super) fn column(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Identifier(name) => Some(folded(name)),
        Expr::CompoundIdentifier(parts) => parts.last().map(folded),
        _ => None,
    }
}

fn of_item(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::UnnamedExpr(expr) => Some(of_expr(expr)),
        SelectItem::ExprWithAlias { alias, .. } => Some(folded(alias)),
        _ => None,
    }
}

pub(crate) fn of_expr(expr: &Expr) -> String {
    own_name(expr).unwrap_or_else(|| match expr {
        Expr::Nested(inner) | Expr::Collate { expr: inner, .. } => of_expr(inner),
        Expr::Cast { data_type, .. } => of_type(data_type),
        Expr::TypedString(literal) => of_type(&literal.data_type),
        Expr::Interval(_) => "interval".to_owned(),
        Expr::Case { .. } => "case".to_owned(),
        other => wrapped(other).map_or_else(|| UNNAMED.to_owned(), |inner| of_expr(&inner)),
    })
}

/// What was written, where an earlier pass has put a call around it.
fn wrapped(expr: &Expr) -> Option<Expr> {
    let Expr::Function(call) = expr else { return None };
    let is_wrapper = [named_cast::NAME, Marker::Case.name()].contains(&call.name.to_string().as_str());
    is_wrapper.then(|| plain_arguments(call)?.into_iter().next()).flatten()
}

/// A name that a cast or a `CASE` around the expression keeps.
fn own_name(expr: &Expr) -> Option<String> {
    let word = match expr {
        Expr::Nested(inner)
        | Expr::Cast { expr: inner, .. }
        | Expr::Collate { expr: inner, .. }
        | Expr::Case { else_result: Some(inner), .. } => return own_name(inner),
        Expr::Function(call) => {
            let name = folded(call.name.0.last()?.as_ident()?);
            return if name.starts_with("ancho_") { own_name(&wrapped(expr)?) } else { Some(name) };
        }
        Expr::CompoundFieldAccess { root, access_chain } => {
            let field = |access: &AccessExpr| if let AccessExpr::Dot(field) = access { own_name(field) } else { None };
            return access_chain.iter().rev().find_map(field).or_else(|| own_name(root));
        }
        Expr::Subquery(query) => return of_first_column(&query.body),
        Expr::Exists { negated: false, .. } => "exists",
        Expr::Array(_) => "array",
        Expr::Tuple(_) => "row",
        Expr::AtTimeZone { .. } => "timezone",
        Expr::Extract { .. } => "extract",
        Expr::Ceil { .. } => "ceil",
        Expr::Floor { .. } => "floor",
        Expr::Position { .. } => "position",
        Expr::Overlay { .. } => "overlay",
        Expr::Substring { shorthand: true, .. } => "substr",
        Expr::Substring { .. } => "substring",
        Expr::Trim { trim_where: Some(TrimWhereField::Leading), .. } => "ltrim",
        Expr::Trim { trim_where: Some(TrimWhereField::Trailing), .. } => "rtrim",
        Expr::Trim { .. } => "btrim",
        other => return column(other),
    };
    Some(word.to_owned())
}

fn of_first_column(body: &SetExpr) -> Option<String> {
    match body {
        SetExpr::Select(select) => of_item(select.projection.first()?),
        SetExpr::Query(query) => of_first_column(&query.body),
        SetExpr::SetOperation { left, .. } => of_first_column(left),
        _ => Some("column1".to_owned()),
    }
}

fn of_type(data_type: &DataType) -> String {
    let written = data_type.to_string().to_lowercase();
    let stem = written.split(['(', '[']).next().and_then(|stem| stem.rsplit('.').next()).unwrap_or_default();
    match stem {
        "char" => "bpchar".to_owned(),
        "timestamp" if written.contains("with time zone") => "timestamptz".to_owned(),
        _ => {
            PgType::from_name(stem).map_or_else(|| stem.trim_matches('"').to_owned(), |known| known.name().into_owned())
        }
    }
}

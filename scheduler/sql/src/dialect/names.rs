//! PostgreSQL's names for columns without an alias.
use ancho_core::{dialect::folded, postgres::PgType};
use ancho_semantics::{exact::named_cast, functions::marker::Marker};
use datafusion::logical_expr::sqlparser::ast::{AccessExpr, DataType, Expr, SelectItem, SetExpr, TrimWhereField};

use crate::syntax::plain_arguments;

const UNNAMED: &str = "?column?";

fn column(expr: &Expr) -> Option<String> {
    match expr {
        Expr::Identifier(name) => Some(folded(name)),
        Expr::CompoundIdentifier(parts) => parts.last().map(folded),
        _ => None,
    }
}

pub(crate) fn of_item(item: &SelectItem) -> Option<String> {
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

/// What was written, where a released pass has put a call around it.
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

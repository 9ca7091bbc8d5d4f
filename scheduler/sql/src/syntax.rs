//! Builds and recognizes nodes of syntax trees.
use std::ops::ControlFlow;

pub(crate) use ancho_core::dialect::function;
use ancho_core::{
    dialect::{SqlDialect, folded},
    walk::{Walk, walk_expressions},
};
use datafusion::{
    common::TableReference,
    logical_expr::sqlparser::ast::{
        BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, ObjectName, Value,
    },
};

pub(crate) fn argument(expr: Expr) -> FunctionArg {
    FunctionArg::Unnamed(FunctionArgExpr::Expr(expr))
}

pub(crate) fn table_reference(parts: &[String]) -> Option<TableReference> {
    match parts {
        [table] => Some(TableReference::bare(table.as_str())),
        [schema, table] => Some(TableReference::partial(schema.as_str(), table.as_str())),
        [catalog, schema, table] => Some(TableReference::full(catalog.as_str(), schema.as_str(), table.as_str())),
        _ => None,
    }
}

/// What the name of a table or function refers to, if it has one to three parts.
#[must_use]
pub fn reference_of(name: &ObjectName) -> Option<TableReference> {
    table_reference(&name.0.iter().map(|part| part.as_ident().map(folded)).collect::<Option<Vec<_>>>()?)
}

/// The name of a call, if it has one part.
pub(crate) fn function_name(call: &Function) -> Option<String> {
    let [name] = call.name.0.as_slice() else { return None };
    name.as_ident().map(folded)
}

/// Copies of the arguments of a call, if all are expressions without names.
pub(crate) fn plain_arguments(call: &Function) -> Option<Vec<Expr>> {
    let FunctionArguments::List(list) = &call.args else { return None };
    list.args.iter().map(|argument| plain(argument).cloned()).collect()
}

/// The value of an argument that is an expression without a name.
pub(crate) fn plain(argument: &FunctionArg) -> Option<&Expr> {
    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) = argument { Some(value) } else { None }
}

pub(crate) fn string(text: &str) -> Expr {
    Expr::value(Value::SingleQuotedString(text.to_owned()))
}

/// The operation and its operands in parentheses.
pub(crate) fn binary(left: Expr, op: BinaryOperator, right: Expr) -> Expr {
    let nested = |expr: Expr| Box::new(Expr::Nested(Box::new(expr)));
    Expr::Nested(Box::new(Expr::BinaryOp { left: nested(left), op, right: nested(right) }))
}

pub(crate) fn contains(node: &impl Walk, is_wanted: impl Fn(&Expr) -> bool) -> bool {
    walk_expressions(node, |part| if is_wanted(part) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        .is_break()
}

/// The arguments of a call of [`SqlDialect::FUNCTION`] within the dialect `outer`.
#[must_use]
pub fn in_dialect(expr: &Expr, outer: SqlDialect) -> Option<(SqlDialect, Expr)> {
    let Expr::Function(call) = expr else { return None };
    function_name(call).filter(|name| name == SqlDialect::FUNCTION)?;
    let [Expr::Value(name), value] = <[Expr; 2]>::try_from(plain_arguments(call)?).ok()? else { return None };
    Some((outer.inner(&name.into_string()?)?, value))
}

pub(crate) fn is_number(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) | Expr::UnaryOp { expr: inner, .. } => is_number(inner),
        other => matches!(other, Expr::Value(literal) if matches!(literal.value, Value::Number(..))),
    }
}

pub(crate) fn is_parameter(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(value) if matches!(value.value, Value::Placeholder(_)))
}

pub(crate) fn is_string(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(literal) if matches!(literal.value, Value::SingleQuotedString(_)))
}

pub(crate) fn is_subquery(written: &Expr) -> bool {
    use Expr::{Exists, InSubquery, Subquery};
    matches!(
        written,
        Subquery(_)
            | Exists { .. }
            | InSubquery { .. }
            | Expr::Function(Function { args: FunctionArguments::Subquery(_), .. })
    )
}

/// Whether it is PostgreSQL's `CHAR` without a length, which its dumps write in casts.
pub(crate) fn is_bpchar(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Custom(name, sizes) if sizes.is_empty() && name.to_string().eq_ignore_ascii_case("bpchar"))
}

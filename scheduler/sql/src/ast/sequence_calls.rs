//! The calls that name a sequence by a string. They look it up themselves, so they need no `regclass` and no catalog.
use datafusion::logical_expr::sqlparser::ast::{
    DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Value,
};

use crate::syntax::function_name;

/// The first argument of such a call.
fn argument(call: &mut Function) -> Option<&mut Expr> {
    let is_known = matches!(function_name(call)?.as_str(), "nextval" | "currval" | "setval");
    let FunctionArguments::List(list) = &mut call.args else { return None };
    match list.args.first_mut()? {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) if is_known => Some(value),
        _ => None,
    }
}

fn literal(value: &Expr) -> Option<&Expr> {
    match value {
        Expr::Nested(inner) | Expr::Cast { expr: inner, data_type: DataType::Regclass | DataType::Text, .. } => {
            literal(inner)
        }
        Expr::Value(own) if matches!(own.value, Value::SingleQuotedString(_)) => Some(value),
        _ => None,
    }
}

/// `nextval('s'::regclass)` becomes `nextval('s')`.
pub(super) fn without_cast(call: &mut Function) {
    if let Some(value) = argument(call)
        && let Some(bare) = literal(value).cloned()
    {
        *value = bare;
    }
}

/// The name of the sequence, if it is a literal.
pub fn name_in(call: &mut Function) -> Option<&mut String> {
    without_cast(call);
    match argument(call)? {
        Expr::Value(own) => {
            if let Value::SingleQuotedString(name) = &mut own.value {
                Some(name)
            } else {
                None
            }
        }
        _ => None,
    }
}

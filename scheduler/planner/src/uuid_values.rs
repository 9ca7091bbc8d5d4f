//! A UUID that a statement gives as a string: its parameter, and its stored form.
use ancho_core::text_types::TextType;
use ancho_semantics::functions::uuids;
use datafusion::{
    common::ScalarValue,
    logical_expr::{Expr, expr::Placeholder},
};

/// The parameter that an operand is, and whether it is cast to `UUID`, as any string is that meets one.
pub(crate) fn operand(expr: &Expr) -> Option<(&Placeholder, bool)> {
    match expr {
        Expr::Placeholder(placeholder) => Some((placeholder, false)),
        Expr::ScalarFunction(call) if call.name() == uuids::CAST => match call.args.as_slice() {
            [Expr::Placeholder(placeholder)] => Some((placeholder, true)),
            _ => None,
        },
        _ => None,
    }
}

/// What the cast to `UUID` makes of a value; `None` if it fails.
pub(crate) fn as_uuid(value: &ScalarValue) -> Option<ScalarValue> {
    let stored = TextType::Uuid.parse(value.try_as_str()??).ok()?;
    Some(ScalarValue::Utf8View(Some(stored.into_owned())))
}

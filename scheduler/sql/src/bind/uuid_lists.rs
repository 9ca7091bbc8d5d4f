//! Lists of `UUID`, such as `ARRAY[id]` and `array_agg(id)`: a literal or a parameter that meets their elements is a `UUID`.
use std::mem::take;

use ancho_core::expressions::compares;
use ancho_semantics::functions::uuids;
use datafusion::logical_expr::{Expr, expr::ScalarFunction, lit};

use super::{
    Binder,
    lists::{Operand, keeps_elements, operand},
    scope::Scope,
    types::{SqlType, is_list_of_texts},
};
use crate::dialect::numbers::text_of;

/// Gives a literal its stored form, if it is a UUID.
pub(super) fn read_uuid(value: &mut Expr) {
    if let Some(stored) = text_of(value).and_then(|text| SqlType::Uuid.stored(text)) {
        *value = lit(stored);
    } else if matches!(value, Expr::Placeholder(_)) {
        *value = uuids::cast_to_uuid(take(value));
    }
}

fn read_uuids(list: &mut Expr) {
    let is_written = match &mut *list {
        Expr::ScalarFunction(call) if call.name() == "make_array" => return call.args.iter_mut().for_each(read_uuid),
        Expr::Cast(cast) => text_of(&cast.expr).is_some() && is_list_of_texts(cast.field.data_type()),
        other => matches!(other, Expr::Placeholder(_)),
    };
    if is_written {
        *list = uuids::cast_to_uuid_array(take(list));
    }
}

/// Whether it is NULL, or a literal in the stored form of a UUID.
fn is_stored(value: &Expr) -> bool {
    match text_of(value) {
        Some(text) => SqlType::Uuid.stored(text).as_deref() == Some(text),
        None => value.as_literal().is_some_and(|literal| literal.is_null()),
    }
}

fn is_list_of_stored(list: &Expr) -> bool {
    matches!(list, Expr::ScalarFunction(call) if call.name() == "make_array" && call.args.iter().all(is_stored))
}

impl Binder<'_> {
    /// Whether a call makes a list of nothing but UUIDs. `first` is the type of its first argument.
    pub(super) fn returns_uuids(&self, call: &ScalarFunction, first: SqlType, scope: &Scope<'_>) -> bool {
        let mut has_list = false;
        for (at, value) in call.args.iter().enumerate() {
            let Some(kind) = operand(call.name(), at) else { return false };
            match (kind, if at == 0 { first } else { self.type_of(value, scope) }) {
                (Operand::List, SqlType::UUIDS) => has_list = true,
                (Operand::Element, SqlType::Uuid) | (Operand::Other, _) => {}
                _ if is_stored(value) || is_list_of_stored(value) => {}
                _ => return false,
            }
        }
        has_list && keeps_elements(call.name())
    }

    pub(super) fn adapt_uuid_lists(&self, expr: &mut Expr, scope: &Scope<'_>) {
        let is_list = |value: &Expr| self.type_of(value, scope) == SqlType::UUIDS;
        match expr {
            Expr::BinaryExpr(pair) if compares(pair.op) && (is_list(&pair.left) || is_list(&pair.right)) => {
                read_uuids(&mut pair.left);
                read_uuids(&mut pair.right);
            }
            Expr::ScalarFunction(call) if operand(call.name(), 0).is_some() && call.args.iter().any(is_list) => {
                for (at, value) in call.args.iter_mut().enumerate() {
                    match operand(call.func.name(), at) {
                        Some(Operand::List) => read_uuids(value),
                        Some(Operand::Element) => read_uuid(value),
                        _ => {}
                    }
                }
            }
            _ => {}
        }
    }
}

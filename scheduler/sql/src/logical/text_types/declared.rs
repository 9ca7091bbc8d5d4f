//! Traces `JSONB`, `CHAR(n)` and `VARCHAR(n)` through a plan in PostgreSQL's dialect.
use ancho_core::{dialect::Declared, postgres::Base, text_types::TextType};
use ancho_semantics::{exact::named_cast, functions::json};
use arrow::datatypes::Field;
use datafusion::logical_expr::{LogicalPlan, expr::ScalarFunction};

use super::{Scope, Traced, json_lists, traced_columns};

impl Traced for Declared {
    const SKIPS_NULL: bool = true;

    fn of_field(field: &Field) -> Option<Self> {
        Self::of(field)
    }

    fn of_call(call: &ScalarFunction, scope: &Scope<Self>) -> Option<Self> {
        match call.name() {
            name if json::PARTS.contains(&name) => scope.type_of(call.args.first()?).filter(|own| *own == Self::Jsonb),
            name if json::returns_jsonb(name) => Some(Self::Jsonb),
            named_cast::NAME => of_cast(call).or_else(|| scope.type_of(call.args.first()?)),
            _ => None,
        }
    }

    fn admits(self, literal: &str) -> bool {
        self.length().is_none() && self.parse(literal).is_ok_and(|stored| stored == literal)
    }

    fn is_kept_by(self, function: &str) -> bool {
        !matches!((self, function), (Self::VarChar(_), "max" | "min"))
    }
}

/// For each column of a plan, which of these types it has.
#[must_use]
pub fn of_columns(plan: &LogicalPlan) -> Vec<Option<Declared>> {
    traced_columns(plan)
}

/// The type of the elements in a column of lists, if it is a traced one.
pub(crate) fn of_elements(plan: &LogicalPlan, at: usize) -> Option<Base> {
    let has = |own: TextType, base: Base| json_lists::is_column(plan, at, own).then_some(base);
    let jsonb = json_lists::is_column(plan, at, Declared::Jsonb).then_some(Base::Jsonb);
    jsonb.or_else(|| has(TextType::Json, Base::Json)).or_else(|| has(TextType::Uuid, Base::Uuid))
}

/// The name by which a [`named_cast`] gives its value a string type.
pub(crate) fn cast_label(to: Declared) -> String {
    format!("{}:{}", if matches!(to, Declared::Char(_)) { "char" } else { "varchar" }, to.length().unwrap_or(0))
}

/// The inverse of [`cast_label`].
pub(crate) fn of_cast(call: &ScalarFunction) -> Option<Declared> {
    let label = call.args.last().filter(|_| call.name() == named_cast::NAME)?.as_literal()?.try_as_str()??;
    let (name, length) = label.split_once(':')?;
    let length = length.parse::<u32>().ok().filter(|length| (1..=Declared::MAX_LENGTH).contains(length));
    Some(if name == "char" { Declared::Char(length) } else { Declared::VarChar(length) })
}

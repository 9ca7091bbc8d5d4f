//! Traces enum types through a plan.
use ancho_core::text_types::MarkedType;
use ancho_semantics::functions::enums;
use arrow::datatypes::Field;
use datafusion::logical_expr::{LogicalPlan, expr::ScalarFunction};

use super::{Scope, Traced, traced_columns};

/// The ID of a type, and whether the value is a list of it.
type OfEnum = (u32, bool);

impl Traced for OfEnum {
    const SKIPS_NULL: bool = true;

    fn of_field(field: &Field) -> Option<Self> {
        MarkedType::enum_of(field).map(|id| (id, field.data_type().is_nested()))
    }

    fn of_call(call: &ScalarFunction, _: &Scope<Self>) -> Option<Self> {
        enums::returned(call)
    }

    fn admits(self, _: &str) -> bool {
        !self.1
    }

    fn is_kept_by(self, _: &str) -> bool {
        true
    }
}

/// For each column of a plan, its enum type.
pub(crate) fn of_columns(plan: &LogicalPlan) -> Vec<Option<OfEnum>> {
    traced_columns(plan)
}

pub(super) fn mark((id, is_list): OfEnum) -> MarkedType {
    if is_list { MarkedType::EnumList(id) } else { MarkedType::Enum(id) }
}

//! The conditions that keep a write from storing a string in an enum column which is no label of its type.
use std::sync::Arc;

use ancho_control::state::ClusterState;
use ancho_core::{error::Result, text_types::MarkedType};
use ancho_planner::catalog::object_ids::labels;
use arrow::datatypes::Schema;
use datafusion::{common::DFSchema, execution::SessionState, physical_plan::PhysicalExpr, prelude::ident};

use super::expressions::nullable;

pub(crate) fn has_enums(columns: &Schema) -> bool {
    columns.fields().iter().any(|field| MarkedType::enum_of(field).is_some())
}

/// None of them is ever false: a wrong label is an error, which names it.
pub(super) fn conditions(
    session: &SessionState,
    view: &ClusterState,
    columns: &Schema,
) -> Result<Vec<(Arc<dyn PhysicalExpr>, String)>> {
    let (schema, mut all) = (DFSchema::try_from(nullable(columns.fields()))?, Vec::new());
    for field in columns.fields() {
        if let Some(own) = MarkedType::enum_of(field).and_then(|id| view.enum_type(id)) {
            let (labels, value) = (labels(own), ident(field.name()));
            let checked = if field.data_type().is_nested() {
                labels.checked_list(value.clone())
            } else {
                labels.checked(value.clone())
            };
            all.push((session.create_physical_expr(checked.is_null().eq(value.is_null()), &schema)?, String::new()));
        }
    }
    Ok(all)
}

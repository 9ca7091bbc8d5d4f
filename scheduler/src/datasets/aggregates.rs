//! Checks the filters of a dataset's maintained aggregates before its table gets them.
use ancho_core::{error::Result, spec::DatasetSpec, table_options::aggregates::MAINTAINED_AGGREGATES};
use ancho_planner::{catalog::aggregates::check_filters, options::PlanOptions};
use arrow::datatypes::SchemaRef;

use crate::context::StatementContext;

/// Fails if a `filter_sql` cannot be planned over these columns, or is not boolean.
pub(super) fn check(engine: &StatementContext, spec: &DatasetSpec, schema: &SchemaRef) -> Result<()> {
    let params = &spec.acceleration.params;
    if !params.contains_key(MAINTAINED_AGGREGATES) {
        return Ok(());
    }
    let attempt = engine.attempt(&engine.node().state(), PlanOptions::default())?;
    check_filters(attempt.session(), schema, params)
}

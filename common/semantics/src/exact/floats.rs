//! Where a float meets a decimal, both are compared and chosen from as DOUBLE, as in PostgreSQL and DuckDB.
//!
//! The engine would turn the float into a `DECIMAL(30, 15)`: small ones become zero, large ones an error. The rule runs
//! before the engine makes types equal. (Sums and products of the two are DOUBLE in the engine as well.)
use arrow::datatypes::DataType;
use datafusion::{config::ConfigOptions, error::Result, logical_expr::LogicalPlan, optimizer::AnalyzerRule};

use super::operands::{self, Usage};

/// The rule.
#[derive(Debug)]
pub struct FloatsPrevail;

impl AnalyzerRule for FloatsPrevail {
    fn name(&self) -> &str {
        "floats_prevail"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        operands::convert(plan, |all, usage| operands::cast_all(all, usage, target))
    }
}

pub(super) fn target(own: &DataType, all: &[DataType], usage: Usage) -> Option<DataType> {
    let meets_float = usage != Usage::Arithmetic && all.iter().any(DataType::is_floating);
    (own.is_decimal() && meets_float).then_some(DataType::Float64)
}

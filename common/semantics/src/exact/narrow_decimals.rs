//! `Decimal32` and `Decimal64` compute like any other DECIMAL: as `Decimal128` of the same precision and scale.
//!
//! DataFusion keeps their sums and products within 9 or 18 digits, where `sum` wraps around. Beside an integer type with
//! more digits than that, it casts the decimal to the integer type and drops its fraction.
use arrow::datatypes::DataType;
use datafusion::{config::ConfigOptions, error::Result, logical_expr::LogicalPlan, optimizer::AnalyzerRule};

use super::operands::{self, Usage};

/// The rule, which also widens [comparisons](super::comparisons). It runs before type coercion.
#[derive(Debug)]
pub(crate) struct WidenDecimals;

impl AnalyzerRule for WidenDecimals {
    fn name(&self) -> &str {
        "widen_decimals"
    }

    fn analyze(&self, plan: LogicalPlan, _: &ConfigOptions) -> Result<LogicalPlan> {
        operands::convert(plan, |all, usage| {
            let were_narrow = operands::cast_all(all, usage, target);
            (usage == Usage::Comparison && super::comparisons::widen(all)) || were_narrow
        })
    }
}

pub(super) fn target(own: &DataType, all: &[DataType], usage: Usage) -> Option<DataType> {
    let needed = usage == Usage::Arithmetic || all.iter().any(|other| other.is_numeric() && other != own);
    Some(widened(own)).filter(|wide| needed && wide != own)
}

/// The type that values of a type are computed in.
pub(super) fn widened(data_type: &DataType) -> DataType {
    match data_type {
        DataType::Decimal32(precision, scale) | DataType::Decimal64(precision, scale) => {
            DataType::Decimal128(*precision, *scale)
        }
        other => other.clone(),
    }
}

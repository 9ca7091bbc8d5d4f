//! `FLOAT(p)` with more than 24 bits of precision is a double.
//!
//! DataFusion ignores the precision and takes 32 bits. No upstream report is known.
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::{
    common::Result,
    logical_expr::{
        planner::TypePlanner,
        sqlparser::ast::{DataType as SqlType, ExactNumberInfo},
    },
};

/// Plans that type.
#[derive(Debug)]
pub struct FloatPrecision;

impl TypePlanner for FloatPrecision {
    fn plan_type_field(&self, sql_type: &SqlType) -> Result<Option<FieldRef>> {
        let is_double = matches!(sql_type, SqlType::Float(ExactNumberInfo::Precision(bits)) if *bits > u64::from(f32::MANTISSA_DIGITS));
        Ok(is_double.then(|| Arc::new(Field::new("", DataType::Float64, true))))
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn datafusion_ignores_the_precision() {
        still_wrong(&["SELECT arrow_typeof(CAST(1 AS FLOAT(53)))"], &["Float64"], Rows(&["Float32"])).await;
    }
}

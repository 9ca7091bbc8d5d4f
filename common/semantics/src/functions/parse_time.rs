//! Parses the ISO 8601 strings of a dataset's time column. Unlike a cast, its error names the column.
use std::sync::Arc;

use ancho_core::{
    convert::{self, TextRules},
    error::Error,
};
use arrow::{
    array::AsArray,
    compute::cast,
    datatypes::{DataType, TimeUnit},
};
use datafusion::{
    common::{Result, plan_err},
    logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, ident, lit},
};

use crate::udf::Udf;

/// The time zone of the results, and of strings without an offset.
pub const ZONE: &str = "+00:00";

/// The values of a string column as timestamps in microseconds.
#[must_use]
pub fn call(column: &str) -> Expr {
    function().call(vec![ident(column), lit(column)])
}

pub(super) fn function() -> Arc<ScalarUDF> {
    Udf::of_any("ancho_parse_time", 2, |_| Ok(result_type()), invoke).function()
}

fn result_type() -> DataType {
    DataType::Timestamp(TimeUnit::Microsecond, Some(ZONE.into()))
}

fn invoke(args: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let [values, ColumnarValue::Scalar(column)] = args.args.as_slice() else {
        return plan_err!("ancho_parse_time takes a column and its name");
    };
    let strings = cast(&values.to_array(args.number_rows)?, &DataType::Utf8View)?;
    let times = convert::parse(strings.as_string_view().iter(), &result_type(), &TextRules::default());
    let times = times.map_err(|bad| Error::invalid(format!("column `{column}`: {}", bad.message)))?;
    Ok(ColumnarValue::Array(times))
}

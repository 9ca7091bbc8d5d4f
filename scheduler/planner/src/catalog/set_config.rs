//! `set_config()`, and `pg_advisory_unlock_all()`, which pools call to reset a session.
use std::sync::Arc;

use ancho_common::error::{Error, Result};
use arrow::datatypes::DataType;
use datafusion::{
    common::ScalarValue,
    error::Result as DfResult,
    execution::{FunctionRegistry, SessionState},
    logical_expr::{ColumnarValue, Volatility, create_udf},
};

pub const SET_CONFIG: &str = "set_config";

/// The arguments of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    pub name: String,
    pub value: Option<String>,
    pub is_local: bool,
}

/// Gives a session the functions. `assign` returns the new value; planning may call it repeatedly.
///
/// # Errors
/// Never; the library's signature allows it.
pub fn register(
    session: &mut SessionState,
    assign: impl Fn(Assignment) -> Result<String> + Send + Sync + 'static,
) -> Result<()> {
    let set = move |arguments: &[ColumnarValue]| -> DfResult<ColumnarValue> {
        use ColumnarValue::Scalar;
        let [Scalar(ScalarValue::Utf8(Some(name))), Scalar(ScalarValue::Utf8(value)), Scalar(is_local)] = arguments
        else {
            return Err(misplaced().into());
        };
        let is_local = *is_local == ScalarValue::Boolean(Some(true));
        Ok(Scalar(assign(Assignment { name: name.clone(), value: value.clone(), is_local })?.into()))
    };
    let types = vec![DataType::Utf8, DataType::Utf8, DataType::Boolean];
    session.register_udf(Arc::new(create_udf(SET_CONFIG, types, DataType::Utf8, Volatility::Stable, Arc::new(set))))?;
    // No function takes an advisory lock.
    let unlock = |_: &[ColumnarValue]| -> DfResult<ColumnarValue> { Ok(ColumnarValue::Scalar("".into())) };
    let unlock =
        create_udf("pg_advisory_unlock_all", Vec::new(), DataType::Utf8, Volatility::Immutable, Arc::new(unlock));
    session.register_udf(Arc::new(unlock))?;
    Ok(())
}

#[must_use]
pub fn misplaced() -> Error {
    Error::unsupported("set_config takes constants, and must be a column of a SELECT without other clauses")
}

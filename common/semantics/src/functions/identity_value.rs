//! Checks a value that a statement gives an identity column, where the writer would take NULL for `DEFAULT`.
use std::sync::Arc;

use ancho_core::error::{Condition, Error};
use arrow::{
    array::{Array, ArrayRef},
    compute::cast,
    datatypes::DataType,
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::scalar::{Scalar, Takes, text_at, texts};

/// Holds every integer type.
const INTEGER: DataType = DataType::Decimal128(20, 0);

/// Takes an integer and the name of its column, and returns the integer unless it is NULL.
#[must_use]
pub fn function() -> Arc<ScalarUDF> {
    Scalar::new("ancho_identity_value", &[Takes::Any, Takes::Text], INTEGER, run).function()
}

fn run(arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
    if arguments[0].logical_null_count() > 0 {
        let column = text_at(texts(&arguments[1])?, 0).unwrap_or_default();
        let text = format!("NULL in the identity column {column}; write DEFAULT for its next value");
        return Err(Error::invalid(text).with(Condition::NotNull).into());
    }
    Ok(cast(&arguments[0], &INTEGER)?)
}

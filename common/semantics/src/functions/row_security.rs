//! Fails a `MERGE` that would change a row which the user's row policies let them only read.
use std::sync::Arc;

use ancho_core::error::Error;
use arrow::{
    array::{ArrayRef, AsArray},
    datatypes::DataType,
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::scalar::{Scalar, Takes, text_at, texts};

/// Takes whether the policies allow the change, and the name of the table. Returns true.
pub(super) fn function() -> Arc<ScalarUDF> {
    Scalar::new("ancho_row_security", &[Takes::Boolean, Takes::Text], DataType::Boolean, run).function()
}

fn run(arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
    if arguments[0].as_boolean_opt().is_none_or(|allowed| allowed.true_count() < arguments[0].len()) {
        let table = text_at(texts(&arguments[1])?, 0).unwrap_or_default();
        let text = format!("target row violates row-level security policy (USING expression) for table \"{table}\"");
        return Err(Error::permission_denied(text).into());
    }
    Ok(Arc::clone(&arguments[0]))
}

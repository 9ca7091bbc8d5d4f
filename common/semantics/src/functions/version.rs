//! The SQL function `version()`.
use std::{
    env::consts::{ARCH, OS},
    sync::Arc,
};

use arrow::datatypes::DataType;
use datafusion::{
    DATAFUSION_VERSION,
    common::ScalarValue,
    logical_expr::{ColumnarValue, ScalarUDF, Volatility, create_udf},
};

/// Replaces DataFusion's function, which names only DataFusion.
pub(crate) fn function() -> Arc<ScalarUDF> {
    let text = format!("Ancho {} (Apache DataFusion {DATAFUSION_VERSION}, {ARCH} on {OS})", env!("CARGO_PKG_VERSION"));
    let value = move |_: &[ColumnarValue]| Ok(ColumnarValue::Scalar(ScalarValue::from(text.as_str())));
    Arc::new(create_udf("version", Vec::new(), DataType::Utf8, Volatility::Immutable, Arc::new(value)))
}

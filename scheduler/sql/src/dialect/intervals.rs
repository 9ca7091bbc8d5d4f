//! A string beside an interval is one.
use ancho_core::storable::INTERVAL;
use datafusion::{
    common::DFSchema,
    error::Result,
    logical_expr::{Expr, cast},
};

use super::{
    casts::converted,
    numbers::{replace, text_of, type_of},
};

pub(super) fn adapt(expr: &mut Expr, schema: &DFSchema) -> Result<()> {
    if let Expr::ScalarFunction(call) = expr
        && matches!(call.name(), "coalesce" | "greatest" | "least" | "nullif")
        && call.args.iter().any(|value| text_of(value).is_some())
        && call.args.iter().any(|value| type_of(value, schema) == INTERVAL)
    {
        for text in call.args.iter_mut().filter(|value| text_of(value).is_some()) {
            replace(text, |text| cast(converted(text, &INTERVAL, schema), INTERVAL));
        }
    }
    Ok(())
}

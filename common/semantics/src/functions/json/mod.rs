//! JSON functions, with DuckDB's meanings. They work on the text, so numbers and the order of keys stay as written.
mod concat;
mod path;
mod read;
mod write;

use std::sync::Arc;

use datafusion::{
    functions::core::expr_fn::named_struct,
    logical_expr::{Expr, ScalarUDF, lit},
};

/// The function that `CAST(x AS JSON)` becomes.
pub const CAST: &str = "ancho_json";
/// The function that `TRY_CAST(x AS JSON)` becomes.
pub const TRY_CAST: &str = "ancho_try_json";
/// The functions that make JSON of their arguments.
pub const CONSTRUCTORS: [&str; 5] = ["to_json", "json_array", "json_build_array", "json_object", "json_build_object"];

/// The only field of a struct that stands for a `JSON` value.
const EMBEDDED: &str = "__ancho_json";

/// Whether the function of this name returns `JSON`.
#[must_use]
pub fn returns_json(function: &str) -> bool {
    [CAST, TRY_CAST, concat::NAME, "json", "json_extract", "json_extract_path"].contains(&function)
        || CONSTRUCTORS.contains(&function)
}

/// A `JSON` argument of one of the [`CONSTRUCTORS`], which would otherwise quote it like any string.
#[must_use]
pub fn embedded(value: Expr) -> Expr {
    named_struct(vec![lit(EMBEDDED), value])
}

/// `left || right` of `JSON` values.
#[doc(hidden)]
#[must_use]
pub fn concatenated(left: Expr, right: Expr) -> Expr {
    concat::function().call(vec![left, right])
}

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    [read::functions(), write::functions(), vec![concat::function()]].concat()
}

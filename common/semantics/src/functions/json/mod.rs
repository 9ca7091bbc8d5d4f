//! JSON functions, with DuckDB's meanings. They work on the text, so numbers and the order of keys stay as written.
mod arrays;
pub(super) mod casts;
mod concat;
mod constant_paths;
mod decimal;
mod edit;
mod evaluate;
mod order;
mod parse;
mod path;
mod query;
mod read;
mod search;
mod sets;
mod spaced;
mod syntax;
mod tree;
mod verbatim;
mod walk;
mod wildcards;
mod write;

use std::sync::{Arc, LazyLock};

use ancho_core::postgres::Base;
use datafusion::{
    common::{Result, internal_datafusion_err},
    functions::core::expr_fn::named_struct,
    logical_expr::{
        Expr, ScalarUDF, lit,
        sqlparser::ast::{ArrayElemTypeDef, DataType as SqlType},
    },
};

pub use self::constant_paths::ConstantPath;

/// The function that `CAST(x AS JSON)` becomes.
pub const CAST: &str = "ancho_json";
/// The function that `TRY_CAST(x AS JSON)` becomes.
pub const TRY_CAST: &str = "ancho_try_json";
/// The function that `CAST(x AS JSON[])` becomes.
pub const ARRAY_CAST: &str = "ancho_json_list";
/// The function that `CAST(x AS JSONB[])` becomes in PostgreSQL's dialect.
pub const JSONB_ARRAY_CAST: &str = "ancho_jsonb_list";
/// The functions that make JSON of their arguments.
pub const CONSTRUCTORS: [&str; 5] = ["to_json", "json_array", "json_build_array", "json_object", "json_build_object"];
/// Those that also embed the elements of a list of `JSON`, which the others quote.
#[rustfmt::skip]
pub const JSONB_CONSTRUCTORS: [&str; 15] = [
    "to_jsonb", "jsonb_build_array", "jsonb_build_object", "ancho_to_json", "ancho_json_agg", "ancho_json_array",
    "ancho_pg_to_json", "ancho_pg_json_agg", "ancho_pg_json_lines", "ancho_pg_json_array", "ancho_pg_json_object",
    "ancho_pg_json_row", "ancho_spread_json_array", "ancho_spread_json_object", "ancho_pg_json_pretty",
];
/// The function that gives a document the text of a `JSONB`.
pub const CANONICAL: &str = "ancho_pg_jsonb";
/// The function by whose results `JSONB` values compare.
pub const ORDER: &str = "ancho_pg_jsonb_order";
/// The functions that return a part of their first argument as it is written.
pub const PARTS: [&str; 2] = ["ancho_pg_json_at", "ancho_pg_json_child"];

#[rustfmt::skip]
const EDITORS: [&str; 20] = [
    CANONICAL, "ancho_json_strip_nulls", "ancho_pg_json_of_pairs", "ancho_pg_json_strip_nulls",
    "ancho_json_at", "ancho_json_of_pairs", "ancho_jsonb", "ancho_jsonb_delete_index", "ancho_jsonb_delete_keys",
    "jsonb_delete", "jsonb_delete_path", "jsonb_insert", "jsonb_set", "jsonb_set_lax", "jsonb_strip_nulls",
    "jsonb_path_query_array", "jsonb_path_query_first", "ancho_jsonb_assign", "ancho_pg_json_of_texts", "jsonb_object",
];

/// The only field of a struct that stands for a `JSON` value.
const EMBEDDED: &str = "__ancho_json";
/// The only field of a struct that stands for a value whose structs are PostgreSQL's rows.
const WITH_ROWS: &str = "__ancho_rows";

/// Whether the function of this name returns `JSON`.
#[must_use]
pub fn returns_json(function: &str) -> bool {
    [CAST, TRY_CAST, concat::NAME, "json", "json_extract", "json_extract_path"].contains(&function)
        || EDITORS.contains(&function)
        || parse::NAMES.contains(&function)
        || PARTS.contains(&function)
        || is_constructor(function)
}

#[must_use]
pub fn returns_jsonb(function: &str) -> bool {
    EDITORS.contains(&function) && function.contains("jsonb")
}

#[must_use]
pub fn is_constructor(function: &str) -> bool {
    CONSTRUCTORS.contains(&function) || JSONB_CONSTRUCTORS.contains(&function)
}

/// Whether a plain path can have several matches. `json_extract` of such a literal is `ancho_json_matches`, and
/// `json_extract_string` is `ancho_json_match_texts`: they return lists.
#[must_use]
pub fn has_wildcard(path: &str) -> bool {
    let is_single =
        |accessor: &syntax::Accessor| matches!(accessor, syntax::Accessor::Key(_) | syntax::Accessor::Index(_));
    syntax::plain(path).is_ok_and(|accessors| !accessors.iter().all(is_single))
}

/// The type of the elements of `JSON[]` or `JSONB[]`.
#[must_use]
pub fn element_type(array: &SqlType) -> Option<Base> {
    let SqlType::Array(ArrayElemTypeDef::SquareBracket(element, _)) = array else { return None };
    match **element {
        SqlType::JSON => Some(Base::Json),
        SqlType::JSONB => Some(Base::Jsonb),
        _ => None,
    }
}

/// A call of one of this module's functions.
pub fn call(name: &str, arguments: Vec<Expr>) -> Result<Expr> {
    static ALL: LazyLock<Vec<Arc<ScalarUDF>>> = LazyLock::new(functions);
    let function = ALL.iter().find(|function| function.name() == name);
    Ok(function.ok_or_else(|| internal_datafusion_err!("{name} is no JSON function"))?.call(arguments))
}

/// A `JSON` argument of one of the [`CONSTRUCTORS`], which would otherwise quote it like any string.
#[must_use]
pub fn embedded(value: Expr) -> Expr {
    named_struct(vec![lit(EMBEDDED), value])
}

/// An argument of a constructor in PostgreSQL's dialect, whose structs are rows.
#[must_use]
pub fn with_rows(value: Expr) -> Expr {
    named_struct(vec![lit(WITH_ROWS), value])
}

/// `left || right` of `JSON` values.
#[must_use]
pub fn concatenated(left: Expr, right: Expr) -> Expr {
    all_concatenated(vec![left, right])
}

/// `a || b || …` of two or more `JSON` values.
#[must_use]
pub fn all_concatenated(values: Vec<Expr>) -> Expr {
    concat::function().call(values)
}

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    [
        read::functions(),
        write::functions(),
        edit::functions(),
        search::functions(),
        sets::functions(),
        spaced::functions(),
        verbatim::functions(),
        arrays::functions(),
        parse::functions(),
        query::functions(),
        wildcards::functions(),
        vec![concat::function(), order::function()],
    ]
    .concat()
}

//! Hypothetical-set aggregates, such as `rank(3) WITHIN GROUP (ORDER BY x)`, as counts of the rows before the given one.
use ancho_core::{
    error::{Condition, Error, Result},
    limits::too_complex,
};
use datafusion::logical_expr::sqlparser::ast::{Expr, Function, Value};

use super::{shorthands::has_no_clauses, templates::filled};
use crate::syntax::{function, plain_arguments, string};

/// `$1` holds for the rows before the given one, and `$2` for all that count. `$3` is their keys.
const FORMULAS: [(&str, &str); 4] = [
    ("cume_dist", "CAST(count(*) FILTER (WHERE $1) + 1 AS DOUBLE PRECISION) / (count(*) FILTER (WHERE $2) + 1)"),
    ("dense_rank", "count(DISTINCT $3) FILTER (WHERE $1) + 1"),
    ("percent_rank", "CAST(count(*) FILTER (WHERE $1) AS DOUBLE PRECISION) / greatest(count(*) FILTER (WHERE $2), 1)"),
    ("rank", "count(*) FILTER (WHERE $1) + 1"),
];
const MAX_KEYS: usize = 16;
/// The only field of a struct that holds the given values.
pub(crate) const GIVEN: &str = "__ancho_given_row";

pub(super) fn formula(name: &str, call: &Function) -> Option<&'static str> {
    FORMULAS.iter().find(|(known, _)| *known == name && !call.within_group.is_empty()).map(|(_, formula)| *formula)
}

pub(super) fn expanded(name: &str, formula: &str, call: &Function) -> Result<Expr> {
    let keys = &call.within_group;
    let is_plain = has_no_clauses(&Function { within_group: Vec::new(), filter: None, ..call.clone() });
    let Some(values) = plain_arguments(call).filter(|values| is_plain && values.len() == keys.len()) else {
        let message = format!("{name} takes a value for each key of WITHIN GROUP, and no DISTINCT or OVER");
        return Err(Error::invalid(message).with(Condition::UnknownFunction));
    };
    if keys.len() > MAX_KEYS {
        return Err(too_complex(format!("{name} takes at most {MAX_KEYS} keys in WITHIN GROUP")));
    }
    // Only `cume_dist` counts the peers.
    let mut is_before = Expr::value(Value::Boolean(name == "cume_dist"));
    for (key, value) in keys.iter().zip(&values).rev() {
        let ascends = key.options.asc.unwrap_or(true);
        let op = if ascends { "<" } else { ">" };
        let (null, known) = if key.options.nulls_first.unwrap_or(!ascends) { ("$1", "$2") } else { ("$2", "$1") };
        let differs = format!("coalesce($1 {op} $2, {null} IS NULL AND {known} IS NOT NULL)");
        let test = format!("{differs} OR (coalesce($1 = $2, $1 IS NULL AND $2 IS NULL) AND $3)");
        is_before = filled(&test, &[key.expr.clone(), value.clone(), is_before])?;
    }
    let counts = call.filter.as_deref().cloned().unwrap_or_else(|| Expr::value(Value::Boolean(true)));
    let is_before = filled("$1 AND $2", &[counts.clone(), is_before])?;
    let keys = function("struct", keys.iter().map(|key| key.expr.clone()).collect());
    // Outside of an aggregate, the values are checked to be the same for a whole group.
    let checked = format!("CASE WHEN $4 IS NOT NULL THEN {formula} END");
    let given = function("named_struct", vec![string(GIVEN), function("struct", values)]);
    filled(&checked, &[is_before, counts, keys, given])
}

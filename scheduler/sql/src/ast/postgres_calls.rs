//! PostgreSQL's functions and operators that are short for others. [`shorthands`](super::shorthands) applies them.
use std::slice::from_ref;

use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
    limits::too_complex,
    literals::elements,
};
use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator, DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, Ident, ObjectName,
    TypedString, UnaryOperator, Value,
};

use super::{
    array_strings, array_subqueries, hypothetical,
    shorthands::{cast, has_no_clauses, is_try, literal},
    templates::filled,
};
use crate::syntax::{argument, function, function_name, plain_arguments};

/// Other names of functions and aggregates.
const NAMES: &[(&str, &str)] = &[
    ("approx_count_distinct", "approx_distinct"),
    ("approx_percentile", "approx_percentile_cont"),
    ("array_to_json", "ancho_to_json"),
    ("bitand", "bitwise_and"),
    ("bitnot", "bitwise_not"),
    ("bitor", "bitwise_or"),
    ("bitxor", "bitwise_xor"),
    ("ceiling", "ceil"),
    ("every", "bool_and"),
    ("first", "first_value"),
    ("json_strip_nulls", "ancho_json_strip_nulls"),
    ("jsonb_array_length", "json_array_length"),
    ("jsonb_concat", "ancho_json_concat"),
    ("jsonb_extract_path", "json_extract_path"),
    ("jsonb_extract_path_text", "json_extract_path_text"),
    ("jsonb_typeof", "json_typeof"),
    ("last", "last_value"),
    ("len", "character_length"),
    ("list", "array_agg"),
    ("list_min", "array_min"),
    ("listagg", "string_agg"),
    ("row_to_json", "ancho_to_json"),
    ("statement_timestamp", "now"),
    ("string_split", "split"),
    ("timestamp_ntz_from_parts", "timestamp_from_parts"),
    ("try_to_decimal", "try_to_number"),
    ("try_to_numeric", "try_to_number"),
    ("unhex", "from_hex"),
    ("variance", "var_samp"),
];

/// Functions by their name and number of arguments.
const TEMPLATES: &[(&str, usize, &str)] = &[
    ("age", 1, "age(current_date, $1)"),
    ("base64", 1, "encode($1, 'base64pad')"),
    ("bool", 1, "CAST($1 AS BOOLEAN)"),
    ("date_trunc", 3, "CAST(date_trunc($1, CAST($2 AS TIMESTAMPTZ) AT TIME ZONE $3) AT TIME ZONE $3 AS TIMESTAMPTZ)"),
    ("float4", 1, "CAST($1 AS REAL)"),
    ("float8", 1, "CAST($1 AS DOUBLE PRECISION)"),
    ("from_base64", 1, "decode($1, 'base64')"),
    ("iff", 3, "CASE WHEN $1 THEN $2 ELSE $3 END"),
    ("int2", 1, "CAST($1 AS SMALLINT)"),
    ("int4", 1, "CAST($1 AS INT)"),
    ("int8", 1, "CAST($1 AS BIGINT)"),
    ("jsonb_contained", 2, "jsonb_contains($2, $1)"),
    ("make_timestamptz", 6, "CAST(make_timestamp($1, $2, $3, $4, $5, $6) AS TIMESTAMPTZ(6))"),
    ("make_timestamptz", 7, "(make_timestamp($1, $2, $3, $4, $5, $6) AT TIME ZONE $7)"),
    ("mod", 2, "($1 % $2)"),
    ("quote_literal", 1, "ancho_quote_literal(CAST($1 AS TEXT))"),
    ("quote_nullable", 1, "coalesce(ancho_quote_literal(CAST($1 AS TEXT)), 'NULL')"),
    ("text", 1, "CAST($1 AS TEXT)"),
    ("timestamptz", 1, "CAST($1 AS TIMESTAMPTZ(6))"),
    ("timestamptz", 2, "CAST(CAST($1 AS DATE) + CAST($2 AS TIME) AS TIMESTAMPTZ(6))"),
    ("timezone", 2, "($2 AT TIME ZONE $1)"),
    ("to_base64", 1, "encode($1, 'base64pad')"),
    ("to_timestamp_ntz", 1, "CAST(ancho_local_time($1) AS TIMESTAMP(6))"),
    ("to_timestamp_ntz", 2, "ancho_to_timestamp_ntz($1, $2)"),
    ("to_varchar", 1, "CAST(ancho_to_varchar($1) AS TEXT)"),
    ("to_varchar", 2, "ancho_to_varchar($1, $2)"),
    ("try_to_boolean", 1, "TRY_CAST($1 AS BOOLEAN)"),
    ("try_to_date", 1, "TRY_CAST(ancho_local_time($1) AS DATE)"),
    ("try_to_date", 2, "CAST(ancho_try_to_timestamp($1, $2) AS DATE)"),
    ("try_to_double", 1, "TRY_CAST($1 AS DOUBLE PRECISION)"),
    ("try_to_time", 1, "TRY_CAST($1 AS TIME)"),
    ("try_to_time", 2, "CAST(ancho_try_to_timestamp($1, $2) AS TIME)"),
    ("try_to_timestamp", 1, "TRY_CAST(ancho_local_time($1) AS TIMESTAMP(6))"),
    ("try_to_timestamp", 2, "ancho_try_to_timestamp($1, $2)"),
    ("try_to_timestamp_ntz", 1, "TRY_CAST(ancho_local_time($1) AS TIMESTAMP(6))"),
    ("try_to_timestamp_ntz", 2, "ancho_try_to_timestamp($1, $2)"),
];

/// The functions that take named arguments, with their defaults.
const PARAMETERS: [(&str, &str); 4] = [
    ("jsonb_insert", "jsonb_in path replacement insert_after=false"),
    ("jsonb_set", "jsonb_in path replacement create_if_missing=true"),
    ("jsonb_set_lax", "jsonb_in path replacement create_if_missing=true null_value_treatment='use_json_null'"),
    ("make_interval", "years=0 months=0 weeks=0 days=0 hours=0 mins=0 secs=0"),
];

/// The other functions that [`of_call`] looks at.
const CALLS: &[&str] = &[
    "array_fill",
    "current_timestamp",
    "localtimestamp",
    "json_object_agg",
    "jsonb_object_agg",
    "percentile_cont",
    "percentile_disc",
];

/// Most bytes of SQL in the copies of a call that has a list of fractions.
const MAX_PERCENTILE_BYTES: usize = 8 << 20;
const MAX_DIMENSIONS: usize = 6;

pub(super) fn expanded(expr: &Expr) -> Result<Option<Expr>> {
    match expr {
        Expr::Function(call) => of_call(call),
        Expr::BinaryOp { left, op, right } => of_operator(left, op, right),
        Expr::UnaryOp { op: UnaryOperator::BitwiseNot, expr } => {
            filled("(CAST(-1 AS SMALLINT) - $1)", from_ref(&**expr)).map(Some)
        }
        Expr::Like { negated, any, expr, pattern, escape_char: None } => {
            quantified_like("ancho_like_any", expr, pattern, *any, *negated)
        }
        Expr::ILike { negated, any, expr, pattern, escape_char: None } => {
            quantified_like("ancho_ilike_any", expr, pattern, *any, *negated)
        }
        Expr::TypedString(TypedString { data_type, value, .. }) => match &value.value {
            Value::SingleQuotedString(text) => relative_time(text, data_type),
            _ => Ok(None),
        },
        Expr::Cast { expr, data_type, kind, .. } => literal(expr)
            .filter(|text| !is_try(kind) || !text.contains(':'))
            .map_or(Ok(None), |text| relative_time(text, data_type)),
        _ => Ok(None),
    }
}

/// The numbers of arguments for which a call of this name is written out.
pub(super) fn argument_counts(name: &str) -> Vec<usize> {
    match name {
        "array_fill" | "json_object_agg" | "jsonb_object_agg" => vec![2],
        "localtimestamp" => vec![1],
        _ => TEMPLATES.iter().filter(|(known, ..)| *known == name).map(|(_, count, _)| *count).collect(),
    }
}

fn relative_time(text: &str, data_type: &DataType) -> Result<Option<Expr>> {
    const WORDS: [(&str, &str); 4] = [
        ("now", "now()"),
        ("today", "current_date"),
        ("tomorrow", "current_date + 1"),
        ("yesterday", "current_date - 1"),
    ];
    let is_time = matches!(data_type, DataType::Date | DataType::Timestamp(..));
    let is_clock = |part: &str| part.contains(':') && part.chars().all(|c| c.is_ascii_digit() || c == ':' || c == '.');
    let (day, clock) = match text.split_once(' ') {
        Some((day, clock)) if is_clock(clock) => (day, Some(clock)),
        Some((clock, day)) if is_clock(clock) => (day, Some(clock)),
        _ => (text, None),
    };
    let value = match (WORDS.iter().find(|(word, _)| is_time && day.eq_ignore_ascii_case(word)), clock) {
        (Some((_, value)), None) => filled(value, &[])?,
        (Some((word, value)), Some(clock)) if *word != "now" => filled(&format!("({value}) + TIME '{clock}'"), &[])?,
        _ => return Ok(None),
    };
    Ok(Some(cast(value, data_type.clone())))
}

fn renamed(call: &Function, name: &str) -> Function {
    Function { name: ObjectName::from(vec![Ident::new(name)]), ..call.clone() }
}

/// The call's clauses on another function and argument.
fn with_argument(call: &Function, name: &str, value: Expr) -> Expr {
    let mut call = renamed(call, name);
    if let FunctionArguments::List(list) = &mut call.args {
        list.args = vec![argument(value)];
    }
    Expr::Function(call)
}

fn of_call(call: &Function) -> Result<Option<Expr>> {
    let Some(name) = function_name(call) else { return Ok(None) };
    let name = name.as_str();
    if let Some((_, other)) = NAMES.iter().find(|(known, _)| *known == name) {
        return Ok(Some(Expr::Function(renamed(call, other))));
    }
    if let Some(formula) = hypothetical::formula(name, call) {
        return hypothetical::expanded(name, formula, call).map(Some);
    }
    match (name, &call.args) {
        ("array", FunctionArguments::Subquery(query)) => return array_subqueries::array(query).map(Some),
        (_, FunctionArguments::List(list)) if PARAMETERS.iter().any(|(known, _)| *known == name) => {
            return by_names(name, &list.args);
        }
        ("json_agg" | "jsonb_agg", _) => {
            let writer = if name == "json_agg" { "ancho_json_agg" } else { "to_jsonb" };
            return Ok(Some(function(writer, vec![Expr::Function(renamed(call, "array_agg"))])));
        }
        _ if !CALLS.contains(&name) && !TEMPLATES.iter().any(|(known, ..)| *known == name) => return Ok(None),
        _ => {}
    }
    let Some(arguments) = plain_arguments(call) else { return Ok(None) };
    match (name, arguments.as_slice()) {
        ("json_object_agg" | "jsonb_object_agg", [_, _]) => {
            let pairs = with_argument(call, "array_agg", function("ancho_json_array", arguments));
            let object = function("ancho_json_of_pairs", vec![function("ancho_to_json", vec![pairs])]);
            Ok(Some(if name == "json_object_agg" { object } else { function("ancho_jsonb", vec![object]) }))
        }
        ("percentile_cont" | "percentile_disc", [Expr::Array(fractions)]) => percentiles(call, name, &fractions.elem),
        _ if !has_no_clauses(call) => Ok(None),
        ("array_fill", [value, lengths]) => filled_array(value, lengths).map(Some),
        ("current_timestamp", [digits]) => truncated("now()", digits),
        ("localtimestamp", [digits]) => truncated("to_local_time(now())", digits),
        // Here an offset counts east in both dialects.
        ("make_timestamptz", [_, _, _, _, _, _, zone])
            if literal(zone).is_none_or(|text| text.starts_with(['+', '-'])) =>
        {
            filled("(make_timestamp($1, $2, $3, $4, $5, $6) AT TIME ZONE ancho_cast($7, 'east'))", &arguments).map(Some)
        }
        ("date_trunc", [unit, time]) => start_of_era(unit, time),
        _ => {
            let found = TEMPLATES.iter().find(|(known, count, _)| *known == name && *count == arguments.len());
            found.map(|(.., template)| filled(template, &arguments)).transpose()
        }
    }
}

/// The type of the result depends on the number of lengths, so these must be written out.
fn filled_array(value: &Expr, written: &Expr) -> Result<Expr> {
    let mut lengths = Vec::new();
    match (written, array_strings::array_text(written)) {
        (Expr::Array(array), _) => lengths.clone_from(&array.elem),
        (_, Some(text)) => array_strings::flatten(elements(text)?, &mut lengths),
        _ => return Err(Error::unsupported("array_fill is not supported unless its array of lengths is written out")),
    }
    if lengths.len() > MAX_DIMENSIONS {
        return Err(too_complex(format!("array_fill takes at most {MAX_DIMENSIONS} lengths")));
    }
    let checked = |length: Expr| function("ancho_fill_length", vec![cast(length, DataType::Int(None))]);
    let mut lengths = Vec::from_iter(lengths.into_iter().map(checked));
    // An array without elements has no inner arrays either.
    match lengths.as_slice() {
        [] => lengths.push(Expr::value(Value::Number("0".to_owned(), false))),
        [_] => {}
        [first, ..] => {
            let parts = [function("least", lengths.clone()), first.clone()];
            lengths[0] = filled("CASE WHEN $1 > 0 THEN $2 ELSE 0 END", &parts)?;
        }
    }
    // `coalesce` gives a literal the type that it has in the dialect.
    let element = function("coalesce", vec![value.clone()]);
    Ok(lengths.into_iter().rfold(element, |inner, length| function("array_repeat", vec![inner, length])))
}

/// An aggregate for each fraction. Without rows, the whole list is NULL.
fn percentiles(call: &Function, name: &str, fractions: &[Expr]) -> Result<Option<Expr>> {
    if call.to_string().len().saturating_mul(fractions.len()) > MAX_PERCENTILE_BYTES {
        return Err(too_complex(format!("{name} has too many fractions for the length of its call")));
    }
    let mut values = Vec::new();
    for fraction in fractions {
        let value = with_argument(call, name, fraction.clone());
        values.push(super::shorthands::expanded(&value)?.unwrap_or(value));
    }
    // Its value tells whether there are rows.
    let known = fractions.iter().position(|fraction| *fraction != Expr::value(Value::Null)).unwrap_or(0);
    let Some(first) = values.get(known).cloned() else { return Ok(None) };
    filled("CASE WHEN $1 IS NOT NULL THEN $2 END", &[first, function("make_array", values)]).map(Some)
}

fn truncated(time: &str, digits: &Expr) -> Result<Option<Expr>> {
    let unit = match digits.to_string().as_str() {
        "0" => "second",
        "3" => "millisecond",
        "6" => "microsecond",
        _ => return Err(Error::unsupported("the precision of the current time must be 0, 3 or 6")),
    };
    filled(&format!("date_trunc('{unit}', {time})"), &[]).map(Some)
}

fn start_of_era(unit: &Expr, time: &Expr) -> Result<Option<Expr>> {
    let (years, first) = match literal(unit).map(str::to_ascii_lowercase).as_deref() {
        Some("decade") => (10, 0),
        Some("century") => (100, 1),
        Some("millennium") => (1000, 1),
        _ => return Ok(None),
    };
    // Unlike `year`, `yr` counts a year 0 in both dialects.
    let elapsed = format!("((CAST(date_part('yr', $1) AS BIGINT) - {first}) % {years} + {years}) % {years}");
    filled(&format!("(date_trunc('year', $1) - make_interval({elapsed}))"), from_ref(time)).map(Some)
}

/// A call of one of the functions with [`PARAMETERS`], with all of them in order.
fn by_names(name: &str, arguments: &[FunctionArg]) -> Result<Option<Expr>> {
    if !arguments.is_empty() && arguments.iter().all(|argument| matches!(argument, FunctionArg::Unnamed(_))) {
        return Ok(None);
    }
    let listed = PARAMETERS.iter().filter(|(known, _)| *known == name).flat_map(|(_, own)| own.split(' '));
    let (fields, defaults): (Vec<&str>, Vec<&str>) = listed.map(|own| own.split_once('=').unwrap_or((own, ""))).unzip();
    let misuse = |message: String| Error::invalid(format!("{name} {message}")).with(Condition::UnknownFunction);
    let mut values: Vec<Option<&Expr>> = vec![None; fields.len()];
    for (at, argument) in arguments.iter().enumerate() {
        let (at, value) = match argument {
            FunctionArg::Unnamed(FunctionArgExpr::Expr(value)) => (Some(at), value),
            FunctionArg::Named { name, arg: FunctionArgExpr::Expr(value), .. } => {
                (fields.iter().position(|field| *field == folded(name)), value)
            }
            _ => return Ok(None),
        };
        if at.and_then(|at| values.get_mut(at)).is_none_or(|field| field.replace(value).is_some()) {
            return Err(misuse(format!("takes each of {} at most once", fields.join(", "))));
        }
    }
    let values = values.into_iter().enumerate().map(|(at, value)| match (value, defaults[at]) {
        (Some(value), _) => Ok(value.clone()),
        (None, "") => Err(misuse(format!("needs the argument {}", fields[at]))),
        (None, default) => filled(default, &[]),
    });
    Ok(Some(function(name, values.collect::<Result<_>>()?)))
}

fn of_operator(left: &Expr, op: &BinaryOperator, right: &Expr) -> Result<Option<Expr>> {
    let template = match op {
        BinaryOperator::HashArrow => "ancho_json_at($1, $2)",
        BinaryOperator::HashLongArrow => "ancho_json_text(ancho_json_at($1, $2))",
        BinaryOperator::HashMinus => "jsonb_delete_path($1, $2)",
        BinaryOperator::AtQuestion => "jsonb_path_exists($1, $2, '{}', true)",
        BinaryOperator::AtAt => "jsonb_path_match($1, $2, '{}', true)",
        BinaryOperator::Question => "jsonb_exists($1, $2)",
        BinaryOperator::QuestionPipe => "jsonb_exists_any($1, $2)",
        BinaryOperator::QuestionAnd => "jsonb_exists_all($1, $2)",
        _ => return Ok(None),
    };
    filled(template, &[left.clone(), right.clone()]).map(Some)
}

/// The parser reads `LIKE ALL (…)` as a call of `all`.
fn quantified_like(name: &str, text: &Expr, patterns: &Expr, is_any: bool, is_negated: bool) -> Result<Option<Expr>> {
    let patterns = match patterns {
        Expr::Subquery(query) if is_any => array_subqueries::array(query)?,
        Expr::Nested(list) if is_any => list.as_ref().clone(),
        Expr::Function(call) if !is_any && function_name(call).as_deref() == Some("all") => {
            let Some(list) = plain_arguments(call).filter(|all| all.len() == 1).and_then(|mut all| all.pop()) else {
                return Ok(None);
            };
            list
        }
        _ => return Ok(None),
    };
    let template = format!("({} {name}($1, $2, {}))", if is_any { "" } else { "NOT" }, is_any != is_negated);
    filled(&template, &[text.clone(), patterns]).map(Some)
}

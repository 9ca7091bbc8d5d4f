//! Functions, operators and casts of other systems that are short for something the engine has.
use ancho_core::{
    error::{Condition, Error, Result},
    text_types::TextType,
};
use ancho_semantics::functions::{
    date_formats::{PARSE_TEMPLATE, template_has_offset},
    dates::Unit,
    json,
    ordered::{MODE_DESCENDING, QUANTILE_DESCENDING},
    uuids,
};
use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator, CaseWhen, CastKind, DataType, Expr, Function, FunctionArguments, Ident, Interval, ObjectName,
    TimezoneInfo, Value, helpers::attached_token::AttachedToken,
};

use super::{postgres_calls, set_functions::SET_FUNCTIONS};
use crate::syntax::{argument, binary, function, function_name, is_parameter, plain_arguments, string};

/// Functions that are `date_part` of a field. `year`, `month`, `day` and `hour` are partition functions.
const DATE_PARTS: [(&str, &str); 12] = [
    ("dayofmonth", "day"),
    ("dayofweek", "dow"),
    ("dayofyear", "doy"),
    ("epoch", "epoch"),
    ("isodow", "isodow"),
    ("isoyear", "isoyear"),
    ("minute", "minute"),
    ("quarter", "quarter"),
    ("second", "second"),
    ("week", "week"),
    ("weekday", "dow"),
    ("weekofyear", "week"),
];

/// The other functions that [`of_scalar`] looks at.
#[rustfmt::skip]
const SCALARS: [&str; 14] = [
    "date", "date_add", "date_sub", "dateadd", "dayname", "if", "monthname", "strftime", "strptime", "to_date",
    "to_timestamp", "try_strptime", "json_extract", "json_extract_string",
];

/// What the outermost node is short for, if anything.
pub(crate) fn expanded(expr: &Expr) -> Result<Option<Expr>> {
    common(expr)?.map_or_else(|| postgres_calls::expanded(expr), |expanded| Ok(Some(expanded)))
}

/// Why a call was not written out, if its name is that of a function which the session has only in this way.
pub(crate) fn misuse(name: &str, given: usize) -> Option<Error> {
    let counts = if name == "try" { vec![1] } else { postgres_calls::argument_counts(name) };
    if !counts.is_empty() && !counts.contains(&given) {
        let noun = if counts == [1] { "argument" } else { "arguments" };
        let counts = Vec::from_iter(counts.iter().map(usize::to_string)).join(" or ");
        return Some(takes(name, &format!("{counts} {noun}, not {given}")));
    }
    let is_known = !counts.is_empty()
        || SCALARS.contains(&name)
        || SET_FUNCTIONS.contains(&name)
        || DATE_PARTS.iter().any(|(known, _)| *known == name);
    is_known.then(|| takes(name, "only plain arguments: no names, *, DISTINCT, FILTER or OVER"))
}

pub(crate) fn is_try(kind: &CastKind) -> bool {
    matches!(kind, CastKind::TryCast | CastKind::SafeCast)
}

pub(super) fn common(expr: &Expr) -> Result<Option<Expr>> {
    Ok(match expr {
        Expr::Cast { kind, expr, data_type, format: None, .. }
            if !is_try(kind) && json::element_type(data_type).is_some() =>
        {
            Some(function(json::ARRAY_CAST, vec![expr.as_ref().clone()]))
        }
        Expr::Cast { kind, expr, data_type, format: None, .. } => {
            let is_uuid_array = is_parameter(expr) && !is_try(kind) && data_type.to_string() == "UUID[]";
            let scalar = TextType::from_sql(data_type).map(|to| text_cast(expr.as_ref().clone(), to, is_try(kind)));
            scalar.or_else(|| is_uuid_array.then(|| function(uuids::ARRAY_CAST, vec![expr.as_ref().clone()])))
        }
        Expr::TypedString(literal) => {
            TextType::from_sql(&literal.data_type).map(|to| text_cast(Expr::Value(literal.value.clone()), to, false))
        }
        Expr::BinaryOp { left, op, right } => of_operator(left, op, right),
        Expr::Substring { expr, substring_from: Some(pattern), substring_for: None, shorthand: false, .. }
            if literal(pattern).is_some() =>
        {
            let groups = function("regexp_match", vec![expr.as_ref().clone(), pattern.as_ref().clone()]);
            Some(function("array_element", vec![groups, Expr::value(Value::Number("1".to_owned(), false))]))
        }
        Expr::Function(call) => match function_name(call).as_deref() {
            Some(name @ ("count_if" | "countif" | "mode" | "percentile_disc")) => of_aggregate(name, call)?,
            Some(name) if SCALARS.contains(&name) || DATE_PARTS.iter().any(|(known, _)| *known == name) => {
                match plain_arguments(call).filter(|_| has_no_clauses(call)) {
                    Some(arguments) => of_scalar(name, &arguments)?,
                    None => None,
                }
            }
            _ => None,
        },
        _ => None,
    })
}

pub(crate) fn has_no_clauses(call: &Function) -> bool {
    let FunctionArguments::List(list) = &call.args else { return false };
    let is_plain = list.clauses.is_empty() && list.duplicate_treatment.is_none() && call.null_treatment.is_none();
    is_plain && call.over.is_none() && call.filter.is_none() && call.within_group.is_empty()
}

fn text_cast(value: Expr, to: TextType, is_try: bool) -> Expr {
    let name = match (to, is_try) {
        (TextType::Json, false) => json::CAST,
        (TextType::Json, true) => json::TRY_CAST,
        (TextType::Uuid, false) => uuids::CAST,
        (TextType::Uuid, true) => uuids::TRY_CAST,
    };
    function(name, vec![if is_parameter(&value) { cast(value, DataType::Varchar(None)) } else { value }])
}

fn of_operator(left: &Expr, op: &BinaryOperator, right: &Expr) -> Option<Expr> {
    let (name, path) = match op {
        BinaryOperator::Arrow if literal(right).is_some_and(json::has_wildcard) => {
            ("ancho_json_matches", vec![right.clone()])
        }
        BinaryOperator::LongArrow if literal(right).is_some_and(json::has_wildcard) => {
            ("ancho_json_match_texts", vec![right.clone()])
        }
        BinaryOperator::Arrow => ("json_extract", vec![right.clone()]),
        BinaryOperator::LongArrow => ("json_extract_string", vec![right.clone()]),
        BinaryOperator::HashArrow => ("json_extract_path", path_of_keys(right)?),
        BinaryOperator::HashLongArrow => ("json_extract_path_text", path_of_keys(right)?),
        _ => return None,
    };
    Some(function(name, [vec![left.clone()], path].concat()))
}

/// The elements of `'{a,0,b}'`, unless one is quoted.
fn path_of_keys(path: &Expr) -> Option<Vec<Expr>> {
    let keys = literal(path)?.strip_prefix('{')?.strip_suffix('}')?;
    (!keys.is_empty() && !keys.contains(['"', '\\'])).then(|| keys.split(',').map(|key| string(key.trim())).collect())
}

fn of_scalar(name: &str, arguments: &[Expr]) -> Result<Option<Expr>> {
    use BinaryOperator::{Minus, Multiply, Plus};
    let is_template = |format: &Expr| literal(format).is_some_and(|format| !format.contains('%'));
    let in_utc = |time: Expr| Expr::AtTimeZone { timestamp: Box::new(time), time_zone: Box::new(string("UTC")) };
    let call = |name: &str| function(name, arguments.to_vec());
    Ok(Some(match (name, arguments) {
        ("if", [condition, then, otherwise]) => {
            case(None, vec![(condition.clone(), then.clone())], Some(otherwise.clone()))
        }
        ("if", _) => return Err(takes(name, "a condition and two values")),
        ("json_extract", [_, path]) if literal(path).is_some_and(json::has_wildcard) => call("ancho_json_matches"),
        ("json_extract_string", [_, path]) if literal(path).is_some_and(json::has_wildcard) => {
            call("ancho_json_match_texts")
        }
        ("json_extract" | "json_extract_string", _) => return Ok(None),
        ("date", [value]) => cast(value.clone(), DataType::Date),
        ("dayname", [time]) => function("strftime", vec![time.clone(), string("%A")]),
        ("monthname", [time]) => function("strftime", vec![time.clone(), string("%B")]),
        ("date_add", [time, interval]) => binary(time.clone(), Plus, interval.clone()),
        ("date_sub", [time, interval]) => binary(time.clone(), Minus, interval.clone()),
        ("date_add" | "dateadd", [unit, count, time]) => {
            let unit = literal(unit).ok_or_else(|| takes(name, "its unit as a string literal, such as 'day'"))?;
            binary(time.clone(), Plus, binary(count.clone(), Multiply, interval(Unit::parse(unit)?)))
        }
        ("date_add" | "dateadd", _) => {
            return Err(takes(name, "a date and an interval, or a unit, a number and a date"));
        }
        ("strftime", [format, time]) if literal(format).is_some_and(|format| format.contains('%')) => {
            function(name, vec![time.clone(), format.clone()])
        }
        ("strptime" | "try_strptime", [_, format]) if literal(format).is_some_and(|format| format.contains("%z")) => {
            in_utc(call(name))
        }
        ("to_date", [_, format]) if is_template(format) => cast(call(PARSE_TEMPLATE), DataType::Date),
        ("to_timestamp", [_, format]) if is_template(format) => {
            match literal(format).is_some_and(template_has_offset) {
                true => in_utc(call(PARSE_TEMPLATE)),
                false => cast(call(PARSE_TEMPLATE), DataType::Timestamp(Some(6), TimezoneInfo::WithTimeZone)),
            }
        }
        ("date_sub" | "strftime" | "strptime" | "try_strptime" | "to_date" | "to_timestamp", _) => return Ok(None),
        _ => match (DATE_PARTS.iter().find(|(known, _)| *known == name), arguments) {
            (Some((_, part)), [time]) => function("date_part", vec![string(part), time.clone()]),
            _ => return Err(takes(name, "one date or timestamp")),
        },
    }))
}

fn of_aggregate(name: &str, call: &Function) -> Result<Option<Expr>> {
    let Some(arguments) = plain_arguments(call) else { return Ok(None) };
    let is_descending = call.within_group.first().is_some_and(|key| key.options.asc == Some(false));
    let (name, arguments) = match (name, arguments.as_slice(), call.within_group.as_slice()) {
        ("mode", [], [key]) => (if is_descending { MODE_DESCENDING } else { "mode" }, vec![key.expr.clone()]),
        ("mode", ..) | ("percentile_disc", [Expr::Array(_)], _) => return Ok(None),
        ("percentile_disc", [fraction], [key]) => {
            let name = if is_descending { QUANTILE_DESCENDING } else { "quantile_disc" };
            (name, vec![key.expr.clone(), fraction.clone()])
        }
        ("percentile_disc", [_, _], []) => ("quantile_disc", arguments.clone()),
        ("percentile_disc", ..) => return Err(takes(name, "a fraction, and then WITHIN GROUP (ORDER BY value)")),
        // As in DuckDB, it is NULL if no row has a value.
        (_, [condition], []) => {
            let counts = |truth: bool| {
                let count = Value::Number(u8::from(truth).to_string(), false);
                (Expr::value(Value::Boolean(truth)), Expr::value(count))
            };
            let condition = cast(Expr::Nested(Box::new(condition.clone())), DataType::Boolean);
            ("sum", vec![case(Some(condition), vec![counts(true), counts(false)], None)])
        }
        _ => return Err(takes(name, "one condition")),
    };
    let mut call =
        Function { name: ObjectName::from(vec![Ident::new(name)]), within_group: Vec::new(), ..call.clone() };
    if let FunctionArguments::List(list) = &mut call.args {
        list.args = arguments.into_iter().map(argument).collect();
    }
    Ok(Some(Expr::Function(call)))
}

fn takes(function: &str, arguments: &str) -> Error {
    Error::invalid(format!("{function} takes {arguments}")).with(Condition::UnknownFunction)
}

pub(crate) fn literal(expr: &Expr) -> Option<&str> {
    let Expr::Value(value) = expr else { return None };
    if let Value::SingleQuotedString(text) = &value.value { Some(text) } else { None }
}

pub(crate) fn cast(value: Expr, data_type: DataType) -> Expr {
    Expr::Cast { kind: CastKind::Cast, expr: Box::new(value), data_type, array: false, format: None }
}

pub(super) fn case(operand: Option<Expr>, branches: Vec<(Expr, Expr)>, otherwise: Option<Expr>) -> Expr {
    Expr::Case {
        case_token: AttachedToken::empty(),
        end_token: AttachedToken::empty(),
        operand: operand.map(Box::new),
        conditions: branches.into_iter().map(|(condition, result)| CaseWhen { condition, result }).collect(),
        else_result: otherwise.map(Box::new),
    }
}

fn interval(unit: Unit) -> Expr {
    let text = match unit {
        Unit::Months(months) => format!("{months} months"),
        Unit::Days(days) => format!("{days} days"),
        Unit::Nanoseconds(nanoseconds) => format!("{nanoseconds} nanoseconds"),
    };
    Expr::Interval(Interval {
        value: Box::new(string(&text)),
        leading_field: None,
        leading_precision: None,
        last_field: None,
        fractional_seconds_precision: None,
    })
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::sqlparser::{dialect::GenericDialect, parser::Parser};

    use super::*;

    #[test]
    fn shorthands_are_written_out() {
        for (sql, expected) in [
            ("date(a)", Some("CAST(a AS DATE)")),
            ("j->'a'->>0", Some("json_extract_string(j -> 'a', 0)")),
            ("$1::UUID", Some("ancho_uuid(CAST($1 AS VARCHAR))")),
            ("to_date(a, '%Y')", None),
            ("mode(a)", None),
        ] {
            let written = Parser::new(&GenericDialect).try_with_sql(sql).unwrap().parse_expr().unwrap();
            assert_eq!(expanded(&written).unwrap().map(|long| long.to_string()).as_deref(), expected);
        }
    }
}

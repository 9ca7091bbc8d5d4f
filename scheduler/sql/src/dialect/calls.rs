//! Scalar functions.
use ancho_core::{
    calendar::written_dates::JULIAN_EPOCH,
    dialect::NUMERIC,
    error::{Condition, Error},
    limits::chain_sql,
};
use ancho_semantics::{
    dialect::time::extract::OF_ERA,
    exact::year_bounds::date_part_within_bounds,
    functions::{
        postgresql::{Function, call},
        postgresql_fields::{DATE_PART, has_field},
    },
};
use arrow::{
    compute::kernels::cast_utils::IntervalUnit,
    datatypes::{DataType, TimeUnit},
};
use datafusion::{
    common::{DFSchema, ScalarValue},
    error::Result,
    logical_expr::{Expr, cast, expr::ScalarFunction, lit},
};

use super::{
    casts::{as_text, converted},
    chains,
    math::{rounded, transcendental},
    numbers::{WHOLE, cast_in_place, is_int, narrow, replace, text_of, type_of, unify},
    times,
};

pub(super) fn scalar(mut function: ScalarFunction, schema: &DFSchema, zone: &str) -> Result<Expr> {
    let instant = || DataType::Timestamp(TimeUnit::Microsecond, Some(zone.into()));
    let name = function.name().to_owned();
    match (name.as_str(), function.args.as_mut_slice()) {
        ("coalesce" | "greatest" | "least" | "make_array" | "nvl", values) => {
            unify(values.iter_mut().collect(), schema)
        }
        ("abs" | "pg_typeof" | "array_append" | "array_prepend" | "array_remove_all" | "array_replace_all", values) => {
            values.iter_mut().for_each(narrow);
        }
        ("concat" | "concat_ws", values) => values.iter_mut().for_each(|value| match type_of(value, schema) {
            DataType::Boolean => replace(value, |value| Function::Text.call(vec![value])),
            own => replace(value, |value| as_text(value, &own)),
        }),
        ("character_length", [value]) if type_of(value, schema).is_nested() => {
            let message = "length takes a string; for an array, write cardinality or array_length";
            return Err(Error::invalid(message).with(Condition::UnknownFunction).into());
        }
        // `MERGE` and `ON CONFLICT` assign by it.
        ("arrow_cast", [value, to]) => {
            if let Some(to) = text_of(to).and_then(|name| name.parse::<DataType>().ok()) {
                replace(value, |value| converted(value, &to, schema));
            }
        }
        ("date_trunc", [_, value]) if type_of(value, schema) == DataType::Date32 => cast_in_place(value, instant()),
        ("date_part", [field, time]) if has_field(&field_name(field), &type_of(time, schema)) => {
            return call(DATE_PART, vec![lit(field_name(field)), std::mem::take(time)]);
        }
        ("to_date" | "to_timestamp", [_, format])
            if format.as_literal().is_none() && type_of(format, schema).is_string() =>
        {
            return times::with_any_format(function, if name == "to_date" { DataType::Date32 } else { instant() });
        }
        ("array_element", [_, index])
            if !matches!(index, Expr::Literal(ScalarValue::Int64(Some(0..)), _) | Expr::Placeholder(_)) =>
        {
            *index = call("greatest", vec![std::mem::take(index), lit(0_i64)])?;
        }
        ("nullif", [value, other]) => {
            narrow(value);
            narrow(other);
            let (own, other) = (type_of(value, schema), type_of(other, schema));
            let keeps_type = (own.is_integer() && other.is_integer()) || own.is_floating() || own == DataType::Date32;
            if own.is_integer() && other.is_floating() {
                cast_in_place(value, DataType::Float64);
            } else if own != other && keeps_type {
                return Ok(cast(Expr::ScalarFunction(function), own));
            }
        }
        ("gcd" | "lcm", values) if values.iter().all(|value| is_int(value, schema)) => {
            return Ok(cast(Expr::ScalarFunction(function), DataType::Int32));
        }
        ("ancho_series" | "generate_series", values) if values.iter().all(|value| is_int(value, schema)) => {
            return Ok(cast(Expr::ScalarFunction(function), DataType::new_list(DataType::Int32, true)));
        }
        ("acos" | "asin" | "atan" | "atan2" | "cbrt" | "cos" | "cot" | "degrees" | "radians" | "sin" | "tan", _) => {
            return Ok(transcendental(function, schema));
        }
        (chain_sql::NAME, [letters, operands @ ..]) => chains::adapt(letters, operands, schema)?,
        ("to_hex", [value]) => {
            narrow(value);
            if type_of(value, schema) == DataType::Int32 {
                replace(value, |value| cast(value, DataType::Int64) & lit(i64::from(u32::MAX)));
            }
        }
        ("ceil" | "floor" | "round" | "sign" | "trunc", [_, ..]) => return Ok(rounded(function, schema)),
        ("exp" | "ln" | "log" | "log10" | "power" | "sqrt", _) => return Ok(transcendental(function, schema)),
        _ => {}
    }
    let result = Expr::ScalarFunction(function);
    Ok(match name.as_str() {
        "array_length" => call("nullif", vec![cast(result, DataType::Int32), lit(0_i32)])?,
        "array_ndims" | "array_position" | "cardinality" | "regexp_count" | "regexp_instr" => {
            cast(result, DataType::Int32)
        }
        // Of a large string, such as the result of `string_agg`.
        "bit_length" | "character_length" | "octet_length" | "strpos"
            if type_of(&result, schema) == DataType::Int64 =>
        {
            cast(result, DataType::Int32)
        }
        "date_part" => match extract(result, schema) {
            Expr::Cast(whole) if *whole.field.data_type() == WHOLE => cast(*whole.expr, DataType::Float64),
            other => cast(other, DataType::Float64),
        },
        "factorial" => cast(result, WHOLE),
        "now" => cast(result, instant()),
        "to_number" => cast(result, NUMERIC),
        _ => result,
    })
}

/// The field of `date_part` in lower case and in the singular, if it is a literal.
fn field_name(field: &Expr) -> String {
    let name = text_of(field).unwrap_or_default().trim_matches('\'').to_lowercase();
    match name.parse::<IntervalUnit>() {
        Ok(IntervalUnit::Second) => "second",
        Ok(IntervalUnit::Millisecond) => "millisecond",
        _ => name.trim_end_matches('s'),
    }
    .to_owned()
}

/// A call of `date_part` as a `NUMERIC`, with the fraction of a second.
pub(crate) fn extract(expr: Expr, schema: &DFSchema) -> Expr {
    let Expr::ScalarFunction(mut function) = expr else { return expr };
    let [written, time] = function.args.as_mut_slice() else { return cast(Expr::ScalarFunction(function), WHOLE) };
    times::without_infinity(text_of(written).unwrap_or_default(), time);
    let (field, own) = (field_name(written), type_of(time, schema));
    let scale = match field.as_str() {
        "epoch" if own != DataType::Date32 => return cast(Expr::ScalarFunction(function), DataType::Decimal128(26, 6)),
        "julian" if own == DataType::Date32 => {
            function.args[0] = lit("epoch");
            return cast(
                cast(Expr::ScalarFunction(function), DataType::Int64) / lit(86_400_i64) + lit(JULIAN_EPOCH),
                WHOLE,
            );
        }
        // The engine has a year 0. It stays a call of `date_part`, by which scans are pruned.
        "year" | "isoyear" if has_field(&field, &own) => {
            function.args[0] = lit(format!("{field}{OF_ERA}"));
            function.func = date_part_within_bounds();
            return cast(Expr::ScalarFunction(function), WHOLE);
        }
        "timezone" | "timezone_hour" | "timezone_minute" if has_field(&field, &own) => {
            let offset = call(DATE_PART, vec![lit(field.as_str()), function.args[1].clone()]);
            return cast(offset.unwrap_or(Expr::ScalarFunction(function)), WHOLE);
        }
        "second" => 6,
        "millisecond" => 3,
        _ => return cast(Expr::ScalarFunction(function), WHOLE),
    };
    function.args[0] = lit("microsecond");
    cast(Expr::ScalarFunction(function), DataType::Decimal128(10, 0)) * lit(ScalarValue::Decimal128(Some(1), 6, scale))
}

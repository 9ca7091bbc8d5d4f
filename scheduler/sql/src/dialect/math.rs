//! Functions of numbers.
use ancho_core::dialect::{NUMERIC, NUMERIC_SCALE};
use ancho_semantics::{exact::named_cast::named_cast, functions::postgresql::Function};
use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, ScalarValue},
    logical_expr::{Expr, cast, expr::ScalarFunction, lit},
};

use super::numbers::{WHOLE, cast_in_place, replace, type_of, with_scale};

/// A call of `ceil`, `floor`, `round`, `sign` or `trunc` that has an argument.
pub(super) fn rounded(mut function: ScalarFunction, schema: &DFSchema) -> Expr {
    let mut own = type_of(&function.args[0], schema);
    if function.args.len() == 1 && (own.is_integer() || own.is_floating()) {
        cast_in_place(&mut function.args[0], DataType::Float64);
        return if function.name() == "round" {
            // A cast to an integer has the name of the bare call.
            named_cast().call(vec![Function::RoundEven.call(function.args), lit("FLOAT")])
        } else {
            Expr::ScalarFunction(function)
        };
    }
    if own.is_integer() {
        cast_in_place(&mut function.args[0], WHOLE);
        own = WHOLE;
    }
    let to = match function.args.get(1) {
        None => Some(with_scale(&WHOLE, 0)),
        Some(Expr::Literal(ScalarValue::Int64(Some(places @ ..=18)), _)) => {
            Some(with_scale(&WHOLE, (*places).max(0) as i8))
        }
        Some(_) => matches!(own, DataType::Decimal256(_, NUMERIC_SCALE)).then_some(NUMERIC),
    };
    match to.filter(|_| own.is_decimal()) {
        Some(to) => cast(Expr::ScalarFunction(function), to),
        None => Expr::ScalarFunction(function),
    }
}

/// A root, a logarithm, a power or a function of angles.
pub(super) fn transcendental(mut function: ScalarFunction, schema: &DFSchema) -> Expr {
    let types: Vec<DataType> = function.args.iter().map(|argument| type_of(argument, schema)).collect();
    let name = function.name().to_owned();
    let is_numeric = (types.iter().any(DataType::is_decimal) || (name.as_str(), types.len()) == ("log", 2))
        && !types.iter().any(DataType::is_floating);
    let exact = match name.as_str() {
        "exp" => Some(Function::ExpNumeric),
        "ln" => Some(Function::LnNumeric),
        "log" | "log10" => Some(Function::LogNumeric),
        "power" => Some(Function::PowerNumeric),
        "sqrt" => Some(Function::SqrtNumeric),
        _ => None,
    };
    if let Some(exact) = exact.filter(|_| is_numeric) {
        for (argument, _) in function.args.iter_mut().zip(&types).filter(|(_, own)| !own.is_numeric()) {
            cast_in_place(argument, NUMERIC);
        }
        if matches!((exact, types.len()), (Function::LogNumeric, 1)) {
            function.args.insert(0, lit(10_i32));
        }
        return exact.call(function.args);
    }
    let check = match name.as_str() {
        "acos" | "asin" => Some(Function::WithinOne),
        "cos" | "cot" | "sin" | "tan" => Some(Function::Finite),
        "ln" | "log" | "log10" => Some(Function::Positive),
        "sqrt" => Some(Function::NotNegative),
        _ => None,
    };
    for argument in &mut function.args {
        cast_in_place(argument, DataType::Float64);
        if let Some(check) = check {
            replace(argument, |value| check.call(vec![value]));
        }
    }
    match name.as_str() {
        "exp" => Function::Exp.call(function.args),
        "power" => Function::Power.call(function.args),
        _ => Expr::ScalarFunction(function),
    }
}

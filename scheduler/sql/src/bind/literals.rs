//! Numbers, strings, intervals and parameters.
//!
//! A number with a point is a decimal. In the dialect `ancho` it is a double where it is divided or approximated.
use std::mem::replace;

use ancho_core::{
    error::{Condition, Error},
    limits::chain_sql,
};
use arrow::{
    compute::kernels::cast_utils::{IntervalParseConfig, IntervalUnit, parse_interval_month_day_nano_config},
    datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType},
};
use datafusion::{
    common::ScalarValue,
    logical_expr::{
        Expr, cast,
        expr::Placeholder,
        lit,
        sqlparser::ast::{self, BinaryOperator, Spanned, UnaryOperator, Value},
    },
};

use super::{
    Binder,
    error::{Result, invalid, unsupported},
    scope::Scope,
};
use crate::{
    ast::time_forms,
    dialect::{numbers, spellings},
    syntax::function_name,
};

/// Which numbers with a point are doubles.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Numbers {
    Exact,
    /// Those in the sums and products that this operand consists of.
    Terms,
    All,
}

impl Numbers {
    /// What holds for the operands of a node.
    pub(super) fn inside(self, node: &ast::Expr) -> Self {
        let is_term = || match node {
            ast::Expr::BinaryOp { op, .. } => is_term_operator(op),
            ast::Expr::Function(call) => function_name(call).as_deref() == Some(chain_sql::NAME),
            other => matches!(other, ast::Expr::Nested(_) | ast::Expr::UnaryOp { .. } | ast::Expr::Value(_)),
        };
        if self == Self::Terms && !is_term() { Self::Exact } else { self }
    }
}

fn is_term_operator(op: &BinaryOperator) -> bool {
    matches!(op, BinaryOperator::Plus | BinaryOperator::Minus | BinaryOperator::Multiply)
}

pub(super) fn digits_of(written: &ast::Expr) -> Option<&str> {
    let ast::Expr::Value(value) = written else { return None };
    if let Value::Number(digits, _) = &value.value { Some(digits) } else { None }
}

fn is_integer(digits: &str) -> bool {
    digits.bytes().all(|digit| digit.is_ascii_digit())
}

fn fits_decimal(digits: &str) -> bool {
    let count = digits.trim_start_matches('0').bytes().filter(u8::is_ascii_digit).count();
    !digits.contains(['e', 'E']) && count <= usize::from(DECIMAL128_MAX_PRECISION)
}

/// A number that only a wide decimal holds, as a string, which a cast reads without a double in between.
pub(super) fn quoted_long_number(written: &ast::Expr) -> Option<ast::Expr> {
    let (sign, digits) = match written {
        ast::Expr::Nested(inner) => return quoted_long_number(inner),
        ast::Expr::UnaryOp { op: UnaryOperator::Minus, expr } => ("-", digits_of(expr)?),
        _ => ("", digits_of(written)?),
    };
    let is_long = !fits_decimal(digits)
        && !digits.contains(['e', 'E'])
        && digits.bytes().filter(u8::is_ascii_digit).count() <= usize::from(DECIMAL256_MAX_PRECISION);
    is_long.then(|| ast::Expr::Value(Value::SingleQuotedString(format!("{sign}{digits}")).with_span(written.span())))
}

/// Whether a value is a float by how it is written.
pub(super) fn is_float(written: &ast::Expr) -> bool {
    use ast::DataType::{Double, DoublePrecision, Float, Float4, Float8, Real};
    match written {
        ast::Expr::Nested(inner) | ast::Expr::UnaryOp { expr: inner, .. } => is_float(inner),
        ast::Expr::Cast { data_type, .. } => {
            matches!(data_type, Double(_) | DoublePrecision | Float(_) | Float4 | Float8 | Real)
        }
        _ => digits_of(written).is_some_and(|digits| !fits_decimal(digits)),
    }
}

fn has_fraction(term: &ast::Expr) -> bool {
    match term {
        ast::Expr::Nested(inner) | ast::Expr::UnaryOp { expr: inner, .. } => has_fraction(inner),
        ast::Expr::BinaryOp { left, op, right } => is_term_operator(op) && (has_fraction(left) || has_fraction(right)),
        _ => digits_of(term).is_some_and(|digits| !is_integer(digits)),
    }
}

impl Binder<'_> {
    /// Runs `bind` with at least these numbers as doubles.
    pub(super) fn with_doubles<T>(&mut self, numbers: Numbers, bind: impl FnOnce(&mut Self) -> T) -> T {
        let before = self.numbers;
        self.numbers = before.max(numbers);
        let bound = bind(self);
        self.numbers = before;
        bound
    }

    /// A key of `GROUP BY` must stay as it is, so it is cast as a whole.
    pub(super) fn group_key_among_doubles(&mut self, key: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        let is_term = replace(&mut self.numbers, Numbers::Exact) == Numbers::Terms;
        let bound = self.expr(key, scope)?;
        Ok(if is_term && !self.is_postgresql() && has_fraction(key) { cast(bound, DataType::Float64) } else { bound })
    }

    pub(super) fn literal(&mut self, value: &Value, scope: &Scope<'_>) -> Result<Expr> {
        match value {
            Value::Number(digits, _) => self.number(digits, false),
            Value::SingleQuotedString(text) | Value::DoubleQuotedString(text) | Value::EscapedStringLiteral(text) => {
                Ok(lit(text))
            }
            Value::DollarQuotedString(text) => Ok(lit(&text.value)),
            Value::UnicodeStringLiteral(text) => Ok(lit(text)),
            Value::Boolean(truth) => Ok(lit(*truth)),
            Value::Null => Ok(lit(ScalarValue::Null)),
            Value::HexStringLiteral(digits) => Ok(lit(bytes(digits)?)),
            Value::Placeholder(name) => match scope.local(name) {
                Some(argument) => self.copy(argument),
                None if name.get(1..).is_some_and(|number| number.parse() == Ok(0_usize)) => {
                    Err(Error::invalid(format!("there is no parameter {name}; the first one is $1")).into())
                }
                None => {
                    self.has_parameters = true;
                    let parameter = Placeholder::new_with_field(name.clone(), self.parameters.get(name).cloned());
                    self.with_given_type(Expr::Placeholder(parameter), name, scope)
                }
            },
            other => Err(Error::invalid(format!("the literal {other} is not supported")).into()),
        }
    }

    pub(super) fn number(&self, digits: &str, is_negative: bool) -> Result<Expr> {
        let is_double = match self.is_postgresql() {
            _ if !fits_decimal(digits) => true,
            is_postgresql => !is_postgresql && self.numbers != Numbers::Exact && !is_integer(digits),
        };
        if !is_double {
            return exact(digits, is_negative);
        }
        if self.is_postgresql() {
            if numbers::exceeds_double(digits) {
                return unsupported("a number beyond the range of a double");
            }
            if let Some(plain) = numbers::without_exponent(digits) {
                return exact(&plain, is_negative);
            }
        }
        let double = cast(lit(digits), DataType::Float64);
        Ok(if is_negative { Expr::Negative(Box::new(double)) } else { double })
    }

    pub(super) fn interval(&mut self, written: &ast::Expr, is_negative: bool, scope: &Scope<'_>) -> Result<Expr> {
        let respelled = self.respelled_interval(written);
        let length = match &respelled {
            ast::Expr::Interval(interval) => {
                // A sign inside of the text would be that of its first field only.
                if !time_forms::has_several_fields(&respelled) {
                    return length(interval, is_negative);
                }
                length(interval, false)?
            }
            product => self.expr(product, scope)?,
        };
        Ok(if is_negative { Expr::Negative(Box::new(length)) } else { length })
    }

    pub(super) fn respelled_interval(&self, written: &ast::Expr) -> ast::Expr {
        let mut respelled = written.clone();
        if let (true, ast::Expr::Interval(interval)) = (self.is_postgresql(), &mut respelled) {
            spellings::of_interval(interval);
        }
        time_forms::rewrite_one(&mut respelled);
        respelled
    }
}

/// A number without an exponent that a decimal holds.
fn exact(digits: &str, is_negative: bool) -> Result<Expr> {
    let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
    let Ok(size) = format!("0{whole}{fraction}").parse::<i128>() else {
        return invalid(Condition::Syntax, format!("syntax error: {digits} is no number"));
    };
    let value = if is_negative { -size } else { size };
    Ok(match (is_integer(digits), i64::try_from(value), u64::try_from(value)) {
        (true, Ok(signed), _) => lit(signed),
        (true, _, Ok(unsigned)) => lit(unsigned),
        _ => {
            let precision = size.to_string().len().max(fraction.len());
            lit(ScalarValue::Decimal128(Some(value), precision as u8, fraction.len() as i8))
        }
    })
}

fn bytes(digits: &str) -> Result<Vec<u8>> {
    let values = digits.chars().map(|digit| digit.to_digit(16).map(|value| value as u8)).collect::<Option<Vec<_>>>();
    let values = values.ok_or_else(|| Error::invalid(format!("X'{digits}' has a character that is no hex digit")))?;
    Ok(values.rchunks(2).rev().map(|pair| pair.iter().fold(0, |high, low| high << 4 | low)).collect())
}

fn length(interval: &ast::Interval, is_negative: bool) -> Result<Expr> {
    if interval.last_field.is_some() || interval.leading_precision.or(interval.fractional_seconds_precision).is_some() {
        return unsupported(format!("{interval}, with a precision or a last field,"));
    }
    amount(&interval.value, interval.leading_field.as_ref(), is_negative)
}

fn amount(value: &ast::Expr, unit: Option<&ast::DateTimeField>, is_negative: bool) -> Result<Expr> {
    let text = match value {
        ast::Expr::UnaryOp { op: op @ (UnaryOperator::Minus | UnaryOperator::Plus), expr } => {
            return amount(expr, unit, is_negative != (*op == UnaryOperator::Minus));
        }
        ast::Expr::Value(ast::ValueWithSpan {
            value: Value::SingleQuotedString(text) | Value::Number(text, _),
            ..
        }) => text,
        other => return unsupported(format!("an interval of {other}, which is no literal and has no parentheses,")),
    };
    let (sign, unit) = (if is_negative { "-" } else { "" }, unit.map(|unit| format!(" {unit}")).unwrap_or_default());
    let seconds = IntervalParseConfig::new(IntervalUnit::Second);
    let length = parse_interval_month_day_nano_config(&format!("{sign}{text}{unit}"), seconds)?;
    Ok(lit(ScalarValue::IntervalMonthDayNano(Some(length))))
}

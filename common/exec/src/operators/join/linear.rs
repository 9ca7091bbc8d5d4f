//! Separates the sides of an inequality that mixes them, such as `abs(a.x - b.x) < b.radius` or `a.x + b.x <= 10`.
//!
//! The inequality becomes sums of one-sided terms that cannot be positive. Each side's share is estimated as a double,
//! with a margin for all rounding, so the index finds every matching pair, and the filter decides. A row with NaN or a
//! huge value is paired with all others.
use std::sync::Arc;

use ancho_core::calendar::instants::tick;
use ancho_semantics::dialect::floats::is_key_function;
use arrow::{
    array::{Array, ArrayRef, AsArray, Float64Array},
    buffer::NullBuffer,
    compute::cast,
    datatypes::{DataType, Float64Type},
};
use datafusion::{
    common::{JoinSide, ScalarValue},
    error::Result,
    logical_expr::Operator,
    physical_expr::expressions::{BinaryExpr, CaseExpr, CastExpr, IsNotNullExpr, NegativeExpr, lit},
};

use super::{
    conditions::{Bound, Dimension, Expr, Reader, call, literal},
    derived::Function,
};

const MAX_SUMS: usize = 4;
const MAX_STEPS: usize = 32;
/// The rounding of that many steps, and of the estimate itself, relative to the magnitudes of all terms.
const DOUBLE_ERROR: f64 = 128.0 * f64::EPSILON;
const FLOAT_ERROR: f64 = 32.0 * f32::EPSILON as f64;
/// Within these limits no step overflows a float, and none loses more than `UNDERFLOW`.
const MAX_FACTOR: f64 = 1e9;
const MAX_MAGNITUDE: f64 = 1e28;
const UNDERFLOW: f64 = 1e-18;

const DAY_SECONDS: f64 = 86_400.0;

/// Terms, each with its factor and side.
type Sum = Vec<(f64, JoinSide, Expr)>;

/// Bounds that follow from `small <= large`.
pub(super) fn dimensions(reader: Reader<'_>, small: &Expr, large: &Expr) -> Vec<Dimension> {
    let (small, large) = (without_key(small), without_key(large));
    let between = |small: &Expr, sign: f64, large: &Expr, admits_nulls: bool| {
        let mut reading = Reading { reader, steps: 0, error: DOUBLE_ERROR, slack: UNDERFLOW, admits_nulls };
        let sums = reading.both((small, sign), (large, -1.0)).unwrap_or_default();
        sums.iter().filter_map(|sum| reading.dimension(sum)).collect::<Vec<_>>()
    };
    let mut all = Vec::new();
    if let Some((legs, radius)) = ball(reader, small, large) {
        for leg in legs.into_iter().take(MAX_SUMS) {
            all.extend([1.0, -1.0].into_iter().flat_map(|sign| between(leg, sign, &radius, false)));
        }
        return all;
    }
    let (smalls, larges) = (limits(reader, small, "greatest"), limits(reader, large, "least"));
    let admits_nulls = smalls.is_some() || larges.is_some();
    for small in smalls.unwrap_or(std::slice::from_ref(small)).iter().take(MAX_SUMS) {
        for large in larges.unwrap_or(std::slice::from_ref(large)).iter().take(MAX_SUMS) {
            all.extend(between(small, 1.0, large, admits_nulls));
        }
    }
    all
}

pub(super) fn without_key(expr: &Expr) -> &Expr {
    match call(expr) {
        Some((name, [value])) if is_key_function(name) => value,
        _ => expr,
    }
}

/// The values that meet the inequality in place of `expr` unless they are NULL: those of `extreme`, or the first of `coalesce`.
fn limits<'a>(reader: Reader<'_>, expr: &'a Expr, extreme: &str) -> Option<&'a [Expr]> {
    if reader.side(expr).is_some() {
        return None;
    }
    if let Some((name, values)) = call(expr) {
        return (name == extreme && !reader.data_type(expr)?.is_floating()).then_some(values);
    }
    let case = expr.downcast_ref::<CaseExpr>().filter(|case| case.expr().is_none())?;
    let (test, value) = case.when_then_expr().first()?;
    (test.downcast_ref::<IsNotNullExpr>()?.arg().as_ref() == value.as_ref()).then_some(std::slice::from_ref(value))
}

/// For a limit on a Euclidean distance or its square: the differences, and a radius that none of them exceeds.
fn ball<'a>(reader: Reader<'_>, distance: &'a Expr, limit: &Expr) -> Option<(Vec<&'a Expr>, Expr)> {
    let (squares, radius) = match call(distance) {
        Some(("sqrt", [squares])) => (squares, Arc::clone(limit)),
        _ => (distance, lit(constant(limit)?.max(0.0).sqrt())),
    };
    let (mut open, mut legs) = (vec![squares], Vec::new());
    while let Some(expr) = open.pop() {
        match (arithmetic(expr), call(expr)) {
            (Some((left, Operator::Plus, right)), _) => open.extend([right, left]),
            (Some((left, Operator::Multiply, right)), _) if left.as_ref() == right.as_ref() => legs.push(left),
            (_, Some(("power", [base, two]))) if constant(two)? == 2.0 && reader.data_type(base)?.is_floating() => {
                legs.push(base);
            }
            _ => return None,
        }
    }
    Some((legs, radius))
}

pub(super) fn arithmetic(expr: &Expr) -> Option<(&Expr, Operator, &Expr)> {
    match call(expr) {
        Some(("checked_add" | "ancho_decimal_add", [left, right])) => Some((left, Operator::Plus, right)),
        Some(("checked_subtract" | "ancho_decimal_subtract", [left, right])) => Some((left, Operator::Minus, right)),
        Some(("checked_multiply", [left, right])) => Some((left, Operator::Multiply, right)),
        _ => expr.downcast_ref::<BinaryExpr>().map(|both| (both.left(), *both.op(), both.right())),
    }
}

fn constant(expr: &Expr) -> Option<f64> {
    match literal(expr).filter(|value| value.data_type().is_numeric())?.cast_to(&DataType::Float64).ok()? {
        ScalarValue::Float64(value) => value.filter(|value| value.is_finite()),
        _ => None,
    }
}

fn word(expr: &Expr) -> Option<String> {
    Some(literal(expr)?.try_as_str()??.to_lowercase())
}

/// What 1 in a value of this type stands for. Times count in seconds.
fn unit(data_type: &DataType) -> Option<f64> {
    match data_type {
        DataType::Timestamp(unit, _) | DataType::Duration(unit) => Some(tick(*unit) as f64 / 1e9),
        DataType::Date32 => Some(DAY_SECONDS),
        DataType::Float32 | DataType::Float64 | DataType::Decimal128(_, 0..) => Some(1.0),
        other => other.is_integer().then_some(1.0),
    }
}

/// What is known of one inequality so far.
struct Reading<'a> {
    reader: Reader<'a>,
    steps: usize,
    error: f64,
    /// What steps that round to whole units may lose.
    slack: f64,
    admits_nulls: bool,
}

impl Reading<'_> {
    /// Sums that do not exceed `factor * expr`. Each has all terms.
    fn sums(&mut self, expr: &Expr, factor: f64) -> Option<Vec<Sum>> {
        let (reader, data_type) = (self.reader, self.reader.data_type(expr)?);
        let unit = unit(&data_type)?;
        self.steps += 1;
        if self.steps > MAX_STEPS || !(1.0 / MAX_FACTOR..=MAX_FACTOR).contains(&factor.abs()) {
            return None;
        }
        if data_type == DataType::Float32 {
            self.error = FLOAT_ERROR;
        }
        if let Some(side) = reader.side(expr) {
            return Some(vec![vec![(factor * unit, side, Arc::clone(expr))]]);
        }
        let last_digit = match data_type {
            DataType::Decimal128(_, scale) => 0.1_f64.powi(scale.into()),
            _ => f64::from(u8::from(data_type.is_integer())),
        };
        let is_number = |operand: &Expr| reader.data_type(operand).is_some_and(|own| own.is_numeric());
        let is_span = |operand: &Expr| matches!(reader.data_type(operand), Some(DataType::Duration(_)));
        if let Some((left, op, right)) = arithmetic(expr) {
            let are_numbers = is_number(left) && is_number(right);
            return match op {
                Operator::Minus if are_numbers || is_span(expr) => self.both((left, factor), (right, -factor)),
                _ if !are_numbers => None,
                Operator::Plus => self.both((left, factor), (right, factor)),
                Operator::Multiply => match constant(left) {
                    Some(times) => self.sums(right, factor * times),
                    None => self.sums(left, factor * constant(right)?),
                },
                Operator::Divide => {
                    self.slack += factor.abs() * last_digit;
                    self.sums(left, factor / constant(right)?)
                }
                _ => None,
            };
        }
        if let Some(cast) = expr.downcast_ref::<CastExpr>().filter(|cast| is_number(expr) && is_number(cast.expr())) {
            self.slack += factor.abs() * last_digit;
            return self.sums(cast.expr(), factor);
        }
        if let Some(negative) = expr.downcast_ref::<NegativeExpr>() {
            return self.sums(negative.arg(), -factor);
        }
        match call(expr)? {
            ("ancho_decimal_check", [value]) => self.sums(value, factor),
            ("checked_negate", [value]) => self.sums(value, -factor),
            ("abs", [value]) if factor > 0.0 => Some([self.sums(value, factor)?, self.sums(value, -factor)?].concat()),
            ("date_part", [part, span]) if word(part)? == "epoch" && is_span(span) => self.sums(span, factor),
            ("date_diff" | "datediff", [part, start, end]) if reader.data_type(start) == reader.data_type(end) => {
                // Days begin by the local clock.
                let (seconds, slack) = match word(part)?.trim_end_matches('s') {
                    "millisecond" => (0.001, 1.0),
                    "second" => (1.0, 1.0),
                    "minute" => (60.0, 1.0),
                    "hour" => (3600.0, 1.0),
                    "day" => (DAY_SECONDS, 3.0),
                    _ => return None,
                };
                self.slack += factor.abs() * slack;
                self.both((end, factor / seconds), (start, -factor / seconds))
            }
            _ => None,
        }
    }

    fn both(&mut self, left: (&Expr, f64), right: (&Expr, f64)) -> Option<Vec<Sum>> {
        let (lefts, rights) = (self.sums(left.0, left.1)?, self.sums(right.0, right.1)?);
        let sums = lefts.iter().flat_map(|one| rights.iter().map(move |other| [&one[..], &other[..]].concat()));
        Some(sums.take(MAX_SUMS).collect())
    }

    /// `None` unless the sum reads both sides.
    fn dimension(&self, sum: &Sum) -> Option<Dimension> {
        let share = |side: JoinSide, slack: f64| {
            let own = sum.iter().filter(|term| term.1 == side);
            let (factors, terms): (Vec<u64>, Vec<Expr>) = own.map(|term| (term.0.to_bits(), term.2.clone())).unzip();
            let estimate = Estimate {
                factors,
                error: self.error.to_bits(),
                slack: (slack * (1.0 + self.error)).to_bits(),
                admits_nulls: self.admits_nulls,
                is_negated: side == JoinSide::Right,
            };
            terms.iter().any(|term| literal(term).is_none()).then(|| Function::Estimate(estimate).of(terms))
        };
        let bound = Bound { probe: share(JoinSide::Right, self.slack)?, is_upper: true, offset: 0, is_distance: false };
        Some(Dimension { build: share(JoinSide::Left, 0.0)?, bounds: vec![bound] })
    }
}

/// A double that does not exceed one side's share of a sum. The numbers are bits, since expressions are hashed.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Estimate {
    factors: Vec<u64>,
    error: u64,
    slack: u64,
    /// A row with a NULL may match any row, instead of none.
    admits_nulls: bool,
    is_negated: bool,
}

impl Estimate {
    pub(super) fn evaluate(&self, terms: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        let (mut sums, mut magnitudes, mut nulls) = (vec![0.0_f64; rows], vec![0.0_f64; rows], None::<NullBuffer>);
        for (term, factor) in terms.iter().zip(&self.factors) {
            let numbers = if term.data_type().is_temporal() { cast(term, &DataType::Int64)? } else { Arc::clone(term) };
            let (doubles, factor) = (cast(&numbers, &DataType::Float64)?, f64::from_bits(*factor));
            let values = doubles.as_primitive::<Float64Type>().values().iter();
            for ((sum, magnitude), value) in sums.iter_mut().zip(&mut magnitudes).zip(values) {
                *sum += value * factor;
                *magnitude += (value * factor).abs();
            }
            nulls = NullBuffer::union(nulls.as_ref(), doubles.nulls());
        }
        if let Some(nulls) = nulls.take_if(|_| self.admits_nulls) {
            (!nulls.inner()).set_indices().for_each(|row| magnitudes[row] = f64::INFINITY);
        }
        let (error, slack) = (f64::from_bits(self.error), f64::from_bits(self.slack));
        for (sum, magnitude) in sums.iter_mut().zip(magnitudes) {
            let least = if magnitude < MAX_MAGNITUDE { *sum - magnitude * error - slack } else { f64::NEG_INFINITY };
            *sum = if self.is_negated { -least } else { least };
        }
        Ok(Arc::new(Float64Array::new(sums.into(), nulls)))
    }
}

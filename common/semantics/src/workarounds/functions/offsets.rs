//! Offsets of `RANGE` frames and defaults of `lag` and `lead`, which DataFusion forces into the type of the column.
//!
//! No upstream reports are known.
use ancho_core::expressions::changed;
use arrow::{
    compute::kernels::cast_utils::parse_interval_month_day_nano,
    datatypes::{DataType, TimeUnit},
};
use datafusion::{
    common::{DFSchema, ScalarValue, tree_node::Transformed},
    error::{DataFusionError, Result},
    logical_expr::{Case, Expr, ExprSchemable, LogicalPlan, SortExpr, WindowFrameBound, WindowFrameUnits, cast, lit},
};

use crate::workarounds::casts::converts_exactly;

/// Keeps the bounds of `RANGE` frames from overflowing unnoticed: an integer key is widened, and for a date or timestamp it
/// is an error. All functions of the node get the new key, as they share a sort.
///
/// DataFusion moves such a bound to the edge of the partition, past the NULLs, or to 0 if the key is unsigned.
pub(super) fn avoid_overflow(node: LogicalPlan, schema: &DFSchema) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Window(window) = &node else { return Ok(Transformed::no(node)) };
    let mut offsets = Vec::new();
    window.window_expr.iter().for_each(|expr| add_offsets(expr, &mut offsets));
    let Some((old, new)) = safe_key(offsets, schema) else { return Ok(Transformed::no(node)) };
    changed(node, |mut expr| {
        if let Expr::WindowFunction(call) = &mut expr
            && let Some(key) = call.params.order_by.iter_mut().find(|key| key.expr == old)
        {
            key.expr = new.clone();
            return Transformed::yes(expr);
        }
        Transformed::no(expr)
    })
}

/// An offset of a `RANGE` frame.
struct Offset<'a> {
    key: &'a SortExpr,
    text: &'a str,
    precedes: bool,
}

fn add_offsets<'a>(expr: &'a Expr, offsets: &mut Vec<Offset<'a>>) {
    let params = match expr {
        Expr::Alias(alias) => return add_offsets(&alias.expr, offsets),
        Expr::WindowFunction(call) if call.params.window_frame.units == WindowFrameUnits::Range => &call.params,
        _ => return,
    };
    let [key] = params.order_by.as_slice() else { return };
    for bound in [&params.window_frame.start_bound, &params.window_frame.end_bound] {
        if let WindowFrameBound::Preceding(ScalarValue::Utf8(Some(text)))
        | WindowFrameBound::Following(ScalarValue::Utf8(Some(text))) = bound
        {
            offsets.push(Offset { key, text, precedes: matches!(bound, WindowFrameBound::Preceding(_)) });
        }
    }
}

/// The key of these offsets and what takes its place, if a bound may be misplaced.
fn safe_key(mut offsets: Vec<Offset<'_>>, schema: &DFSchema) -> Option<(Expr, Expr)> {
    let key = offsets.first()?.key.expr.clone();
    let (key_type, has_nulls) = (key.get_type(schema).ok()?, key.nullable(schema).ok()?);
    let is_narrow = key_type.is_integer() && key_type.primitive_width() < Some(8);
    // The edge without NULLs is the right place. An offset beyond a narrow type, though, counts as UNBOUNDED.
    offsets.retain(|offset| {
        (has_nulls && offset.precedes == offset.key.nulls_first)
            || key_type.is_unsigned_integer()
            || (is_narrow && ScalarValue::from(offset.text).cast_to(&key_type).is_err())
    });
    let new = match key_type {
        _ if offsets.is_empty() => return None,
        // The planner reports it.
        _ if key_type.is_integer() && offsets.iter().any(|offset| offset.text.parse::<f64>().is_err()) => return None,
        _ if is_narrow && offsets.iter().all(|offset| offset.text.parse::<u32>().is_ok()) => {
            in_common_type(key.clone(), lit(ScalarValue::Int64(None)))
        }
        _ if key_type.is_integer() => in_common_type(key.clone(), lit(ScalarValue::Decimal128(None, 38, 0))),
        DataType::Timestamp(TimeUnit::Nanosecond, zone) if offsets.iter().any(spans_centuries) => {
            cast(key.clone(), DataType::Timestamp(TimeUnit::Microsecond, zone))
        }
        DataType::Date32 | DataType::Date64 | DataType::Timestamp(..) => {
            let are_in_range = offsets.iter().filter_map(bound_of).map(Expr::is_not_null).reduce(Expr::and)?;
            Expr::Case(Case::new(None, vec![(Box::new(are_in_range), Box::new(key.clone()))], None))
        }
        _ => return None,
    };
    Some((key, new))
}

/// Whether it is 200 years or more, which leaves the range of nanoseconds from ordinary times.
fn spans_centuries(offset: &Offset<'_>) -> bool {
    parse_interval_month_day_nano(offset.text).is_ok_and(|span| span.months >= 2400 || span.days >= 73_000)
}

/// The bound of a frame over dates or timestamps, by arithmetic that fails if it overflows.
fn bound_of(offset: &Offset<'_>) -> Option<Expr> {
    let unit = if offset.text.parse::<f64>().is_ok() { " days" } else { "" };
    let interval = parse_interval_month_day_nano(&[offset.text, unit].concat()).ok()?;
    let (key, interval) = (offset.key.expr.clone(), lit(ScalarValue::IntervalMonthDayNano(Some(interval))));
    Some(if offset.precedes == offset.key.asc { key - interval } else { key + interval })
}

/// Widens the key of a `RANGE` frame until it can express the offsets, and reads a number beside a date as days.
///
/// DataFusion reads that number as months, and rounds an offset to the unit or scale of the key.
pub(super) fn fit_range(mut expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    let Expr::WindowFunction(call) = &mut expr else { return Ok(Transformed::no(expr)) };
    let params = &mut call.params;
    let mut changed = false;
    if params.window_frame.units == WindowFrameUnits::Range
        && let [key] = params.order_by.as_mut_slice()
        && let Ok(key_type) = key.expr.get_type(schema)
    {
        let mut offsets = Vec::new();
        for bound in [&mut params.window_frame.start_bound, &mut params.window_frame.end_bound] {
            // Until types are coerced, an offset is the text that the statement has.
            if let WindowFrameBound::Preceding(ScalarValue::Utf8(Some(offset)))
            | WindowFrameBound::Following(ScalarValue::Utf8(Some(offset))) = bound
            {
                if counts_days(offset.as_str(), &key_type)? {
                    offset.push_str(" days");
                    changed = true;
                }
                offsets.push(offset.clone());
            }
        }
        if let Some(wider) =
            finer_time(&key.expr, &key_type, &offsets).or_else(|| finer_number(&key.expr, &key_type, &offsets))
        {
            key.expr = wider;
            changed = true;
        }
    }
    Ok(Transformed::new_transformed(expr, changed))
}

/// Whether an offset is a number of days. Fails if it has no meaning for the key.
fn counts_days(offset: &str, key: &DataType) -> Result<bool> {
    let number = offset.parse::<f64>().ok();
    match key {
        DataType::Date32 | DataType::Date64 => Ok(number.is_some()),
        DataType::Timestamp(..) if number.is_some_and(|number| number != 0.0) => Err(DataFusionError::Plan(format!(
            "the RANGE offset {offset} over a timestamp has no unit; write INTERVAL '{offset} days' or another unit"
        ))),
        DataType::Time32(_) | DataType::Time64(_) => Err(DataFusionError::NotImplemented(
            "a RANGE offset over a TIME key; order by a timestamp or a number of seconds".to_owned(),
        )),
        _ => Ok(false),
    }
}

/// A date or timestamp in a finer unit, if an offset needs that.
fn finer_time(key: &Expr, key_type: &DataType, offsets: &[String]) -> Option<Expr> {
    let (step, zone): (i64, _) = match key_type {
        DataType::Date32 | DataType::Date64 => (86_400_000_000_000, None),
        DataType::Timestamp(TimeUnit::Second, zone) => (1_000_000_000, zone.clone()),
        DataType::Timestamp(TimeUnit::Millisecond, zone) => (1_000_000, zone.clone()),
        _ => return None,
    };
    let mut intervals = offsets.iter().filter_map(|offset| parse_interval_month_day_nano(offset).ok());
    let is_finer = intervals.any(|interval| interval.nanoseconds % step != 0);
    is_finer.then(|| cast(key.clone(), DataType::Timestamp(TimeUnit::Microsecond, zone)))
}

/// An integer or decimal with a larger scale, if an offset needs that.
fn finer_number(key: &Expr, key_type: &DataType, offsets: &[String]) -> Option<Expr> {
    let own = match key_type {
        DataType::Decimal32(_, scale)
        | DataType::Decimal64(_, scale)
        | DataType::Decimal128(_, scale)
        | DataType::Decimal256(_, scale) => *scale,
        other if other.is_integer() => 0,
        _ => return None,
    };
    let fractions = offsets.iter().filter_map(|offset| offset.split_once('.')).map(|(_, fraction)| fraction);
    let digits = fractions.filter(|fraction| fraction.bytes().all(|byte| byte.is_ascii_digit())).map(str::len).max()?;
    let scale = i8::try_from(digits.min(38)).ok()?;
    (scale > own).then(|| in_common_type(key.clone(), lit(ScalarValue::Decimal128(None, 38, scale))))
}

/// Widens the value of `lag` or `lead` if its type cannot hold the constant default, which DataFusion would truncate.
pub(super) fn fit_default(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let Expr::WindowFunction(call) = &mut expr else { return Transformed::no(expr) };
    let mut changed = false;
    if matches!(call.fun.name(), "lag" | "lead")
        && let [value, _, default] = call.params.args.as_mut_slice()
        && let Some(constant) = default.as_literal()
        && value.get_type(schema).is_ok_and(|target| loses_digits(constant, &target))
    {
        *value = in_common_type(value.clone(), lit(constant.clone()));
        changed = true;
    }
    Transformed::new_transformed(expr, changed)
}

fn loses_digits(constant: &ScalarValue, target: &DataType) -> bool {
    constant.data_type().is_numeric()
        && target.is_numeric()
        && !target.is_floating()
        && !converts_exactly(constant, target)
}

/// Leaves the cast to type coercion, because the type of `value` is not settled before it.
fn in_common_type(value: Expr, other: Expr) -> Expr {
    Expr::Case(Case::new(None, vec![(Box::new(lit(true)), Box::new(value))], Some(Box::new(other))))
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    const DAYS: &str = "FROM (VALUES (DATE '2024-01-01'), (DATE '2024-01-04')) v(d)";

    #[tokio::test]
    async fn canary_a_number_beside_a_date_is_months() {
        let sql = format!("SELECT count(*) OVER (ORDER BY d RANGE 1 PRECEDING) {DAYS}");
        still_wrong(&[sql.as_str()], &["1", "1"], Rows(&["1", "2"])).await;
    }

    #[tokio::test]
    async fn canary_a_fine_interval_is_dropped() {
        let frame = "RANGE BETWEEN UNBOUNDED PRECEDING AND INTERVAL '1 second' PRECEDING";
        let sql = format!("SELECT count(*) OVER (ORDER BY d {frame}) {DAYS}");
        still_wrong(&[sql.as_str()], &["0", "1"], Rows(&["1", "2"])).await;
    }

    #[tokio::test]
    async fn canary_an_offset_is_rounded() {
        let sql =
            "SELECT count(*) OVER (ORDER BY CAST(x AS DECIMAL(5,0)) RANGE 0.5 PRECEDING) FROM (VALUES (1), (2)) v(x)";
        still_wrong(&[sql], &["1", "1"], Rows(&["1", "2"])).await;
    }

    #[tokio::test]
    async fn canary_a_bound_that_overflows_takes_in_nulls() {
        let sql = "SELECT count(*) OVER (ORDER BY x RANGE BETWEEN CURRENT ROW AND 1 FOLLOWING) \
                   FROM (VALUES (CAST(32767 AS SMALLINT)), (NULL)) v(x)";
        still_wrong(&[sql], &["1", "1"], Rows(&["2", "1"])).await;
    }

    #[tokio::test]
    async fn canary_a_default_is_truncated() {
        still_wrong(&["SELECT lag(x, 1, 0.5) OVER (ORDER BY x) FROM (VALUES (1)) v(x)"], &["0.5"], Rows(&["0"])).await;
    }
}

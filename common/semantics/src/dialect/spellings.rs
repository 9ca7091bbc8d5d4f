//! Spellings of dates, decimals and intervals that PostgreSQL and DuckDB read and Arrow's casts do not, or misread. No
//! report is known.
//!
//! `TRY_CAST` would make NULL of them. So a string is normalized before it is cast.
use std::{
    borrow::Cow,
    sync::{Arc, LazyLock},
};

use ancho_core::{
    calendar::{
        written_dates::{self, padded},
        written_intervals::{self, interval_with_units},
    },
    dialect::Numeral,
    expressions::{changed, columns_of},
    schema::item_of,
};
use arrow::{
    array::{AsArray, StringViewArray},
    compute::cast,
    datatypes::DataType,
};
use datafusion::{
    common::{
        DFSchema, ScalarValue,
        tree_node::Transformed,
        utils::{base_type, take_function_args},
    },
    error::Result,
    logical_expr::{
        Cast, ColumnarValue, Expr, ExprSchemable, LogicalPlan, ScalarUDF, TryCast, Volatility, create_udf, lit,
    },
};

use super::text_forms::Mode;

/// What a string is read as.
#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    /// A date or a timestamp in the order of ISO 8601. Only plans of older nodes call its function.
    Time,
    Decimal,
    /// Likewise for older nodes.
    Interval,
    /// Casts use these three, which also read PostgreSQL's other spellings.
    WrittenTime,
    WrittenInstant,
    WrittenInterval,
}

impl Kind {
    fn of(data_type: &DataType) -> Option<Self> {
        match data_type {
            DataType::Timestamp(_, Some(_)) => Some(Self::WrittenInstant),
            DataType::Date32 | DataType::Timestamp(_, None) => Some(Self::WrittenTime),
            DataType::Interval(_) => Some(Self::WrittenInterval),
            other => other.is_decimal().then_some(Self::Decimal),
        }
    }

    /// The spelling that Arrow reads, if it is another one.
    pub(super) fn normalize(self, text: &str) -> Option<String> {
        let trimmed = text.trim();
        let respelled = match self {
            Self::Time => padded(trimmed),
            Self::WrittenTime => written_dates::respell(trimmed, false).or_else(|| padded(trimmed)),
            Self::WrittenInstant => written_dates::respell(trimmed, true).or_else(|| padded(trimmed)),
            Self::WrittenInterval => written_intervals::respell(trimmed).or_else(|| Self::Interval.normalize(trimmed)),
            Self::Decimal => decimal(trimmed),
            Self::Interval => interval_with_units(trimmed),
        };
        respelled.or_else(|| (trimmed.len() != text.len()).then(|| trimmed.to_owned()))
    }

    fn function_name(self) -> &'static str {
        match self {
            Self::Time => "ancho_normalize_time",
            Self::WrittenTime => "ancho_written_time",
            Self::WrittenInstant => "ancho_written_instant",
            Self::WrittenInterval => "ancho_written_interval",
            Self::Decimal => "ancho_normalize_decimal",
            Self::Interval => "ancho_normalize_interval",
        }
    }

    fn function(self) -> Arc<ScalarUDF> {
        Arc::clone(&FUNCTIONS[self as usize])
    }

    fn new_function(self) -> Arc<ScalarUDF> {
        let name = self.function_name();
        let invoke = move |args: &[ColumnarValue]| {
            let arrays = ColumnarValue::values_to_arrays(args)?;
            let [strings] = take_function_args(name, &arrays)?;
            let mut strings = cast(strings, &DataType::Utf8View)?;
            if strings.as_string_view().iter().flatten().any(|text| self.normalize(text).is_some()) {
                let normalized = |text| self.normalize(text).map_or(Cow::Borrowed(text), Cow::Owned);
                let copy: StringViewArray = strings.as_string_view().iter().map(|text| text.map(normalized)).collect();
                strings = Arc::new(copy);
            }
            Ok(match args {
                [ColumnarValue::Scalar(_)] => ColumnarValue::Scalar(ScalarValue::try_from_array(&strings, 0)?),
                _ => ColumnarValue::Array(strings),
            })
        };
        Arc::new(create_udf(
            name,
            vec![DataType::Utf8View],
            DataType::Utf8View,
            Volatility::Immutable,
            Arc::new(invoke),
        ))
    }
}

/// The spelling that Arrow reads of a value of this type, if it is another one.
pub(crate) fn respell(text: &str, data_type: &DataType) -> Option<String> {
    Kind::of(data_type)?.normalize(text)
}

/// `1.5e-3` is `0.0015`.
fn decimal(text: &str) -> Option<String> {
    text.find(['e', 'E'])?;
    let number = Numeral::parse(text).filter(|number| i8::try_from(number.exponent).is_ok())?;
    Some([number.sign, &number.plain()].concat())
}

/// The spelling that Arrow reads of a date or timestamp, if it is another one.
#[must_use]
pub fn respell_time(text: &str) -> Option<String> {
    Kind::Time.normalize(text)
}

/// In the order of [`Kind`]. Each is made once, since two calls are equal only if they share it.
static FUNCTIONS: LazyLock<[Arc<ScalarUDF>; 6]> = LazyLock::new(|| {
    [Kind::Time, Kind::Decimal, Kind::Interval, Kind::WrittenTime, Kind::WrittenInstant, Kind::WrittenInterval]
        .map(Kind::new_function)
});

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    FUNCTIONS.to_vec()
}

/// The rule. It runs once strings are cast to the types that they meet.
pub(crate) fn analyze(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = columns_of(&node)?;
    changed(node, |mut expr| {
        let normalized = normalize_operand(&mut expr, &schema).is_some();
        Transformed::new_transformed(expr, normalized)
    })
}

fn normalize_operand(expr: &mut Expr, schema: &DFSchema) -> Option<()> {
    let mode = if matches!(expr, Expr::TryCast(_)) { Mode::Lenient } else { Mode::Strict };
    let (Expr::Cast(Cast { expr: operand, field }) | Expr::TryCast(TryCast { expr: operand, field })) = expr else {
        return None;
    };
    let to = field.data_type();
    let kind = Kind::of(&base_type(to))?;
    **operand = match operand.as_mut() {
        // The items of a list are read like those of its text form.
        list if item_of(to).is_some() => {
            list.get_type(schema).ok().filter(|from| item_of(from).is_some() && base_type(from).is_string())?;
            let null = lit(ScalarValue::try_from(to).ok()?);
            mode.function().call(vec![std::mem::take(list), null])
        }
        Expr::Literal(value, _) => Expr::Literal(kind.normalize(value.try_as_str()??)?.into(), None),
        Expr::ScalarFunction(call) if call.name() == kind.function_name() => return None,
        operand if operand.get_type(schema).ok()?.is_string() => {
            let strings = Cast::new(Box::new(std::mem::take(operand)), DataType::Utf8View);
            kind.function().call(vec![Expr::Cast(strings)])
        }
        _ => return None,
    };
    Some(())
}

#[cfg(test)]
mod tests {
    use ancho_core::calendar::written_intervals::interval_with_time;

    use crate::workarounds::canary::{Fails, Rows, still_wrong};

    #[test]
    fn a_time_in_an_interval_gets_units() {
        assert_eq!(interval_with_time("1 day 01:02:03.5").unwrap(), "1 day 01 hours 02 minutes 03.5 seconds");
        assert_eq!(interval_with_time(" -100:02 ").unwrap(), "-100 hours -02 minutes");
        for text in ["30", "1 day", "01:60", "01:02:61", "01:02.5", "1.5:02", "1:2:3:4", "01:", ":01"] {
            assert_eq!(interval_with_time(text), None, "{text}");
        }
    }

    #[tokio::test]
    async fn canary_an_interval_has_no_time() {
        still_wrong(
            &["SELECT INTERVAL '01:02' = INTERVAL '62 minutes'"],
            &["true"],
            Fails("Invalid input syntax for type interval"),
        )
        .await;
    }

    #[tokio::test]
    async fn canary_seconds_are_required() {
        still_wrong(&["SELECT TIMESTAMP '2024-01-01 09:00'"], &["2024-01-01T09:00:00"], Fails("error parsing time"))
            .await;
    }

    #[tokio::test]
    async fn canary_a_decimal_has_no_exponent() {
        still_wrong(&["SELECT CAST('1e2' AS DECIMAL(5, 0))"], &["100"], Fails("Cannot cast string '1e2'")).await;
    }

    #[tokio::test]
    async fn canary_a_number_counts_months() {
        still_wrong(&["SELECT CAST('30' AS INTERVAL) = INTERVAL '30 seconds'"], &["true"], Rows(&["false"])).await;
    }
}

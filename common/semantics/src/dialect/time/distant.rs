//! Recognizes dates and timestamps outside the range of nanoseconds, also in strings.
use ancho_core::calendar::{
    infinity,
    instants::{DAY, nanoseconds, nanoseconds_of, resolution},
};
use arrow::compute::kernels::cast_utils::string_to_datetime;
use chrono::Utc;
use datafusion::common::{Result, ScalarValue};

/// The nanoseconds that stand for `infinity`: more than any type holds.
pub(super) const INFINITY: i128 = 1 << 120;

/// Parses a timestamp, which is in UTC unless it names a zone.
pub(super) fn parse(string: &str) -> Result<i128> {
    if let Some(sign) = infinity::parse(string) {
        return Ok(i128::from(sign) * INFINITY);
    }
    let completed = crate::dialect::spellings::Kind::Time.normalize(string);
    Ok(nanoseconds_of(string_to_datetime(&Utc, completed.as_deref().unwrap_or(string))?.naive_utc()))
}

/// Whether this is a distant date or timestamp, or a string that reads as one.
#[must_use]
pub fn is_distant(value: &ScalarValue) -> bool {
    let exact = match value {
        ScalarValue::Date32(Some(days)) => Some(nanoseconds((*days).into(), DAY)),
        ScalarValue::Date64(Some(ticks))
        | ScalarValue::TimestampSecond(Some(ticks), _)
        | ScalarValue::TimestampMillisecond(Some(ticks), _)
        | ScalarValue::TimestampMicrosecond(Some(ticks), _) => {
            resolution(&value.data_type()).map(|resolution| nanoseconds(*ticks, resolution))
        }
        other => other.try_as_str().flatten().filter(|string| may_be_distant(string)).and_then(|s| parse(s).ok()),
    };
    exact.is_some_and(|exact| i64::try_from(exact).is_err())
}

/// Spares nearly all strings the parser.
fn may_be_distant(string: &str) -> bool {
    string.get(..4).and_then(|year| year.parse::<u16>().ok()).is_some_and(|year| !(1678..=2261).contains(&year))
        || infinity::parse(string).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distant_values_begin_where_nanoseconds_end() {
        for (string, distant) in [
            ("9999-12-31", true),
            ("0001-01-01 00:00:00", true),
            ("2262-04-11 23:47:16.854775807", false),
            ("2262-04-11 23:47:16.854775808", true),
            ("2024-01-01", false),
            ("9999 bottles", false),
            ("", false),
        ] {
            assert_eq!(is_distant(&ScalarValue::from(string)), distant, "{string}");
        }
        assert!(is_distant(&ScalarValue::Date32(Some(2_932_896))));
        assert!(!is_distant(&ScalarValue::TimestampNanosecond(Some(i64::MAX), None)));
    }
}

//! Skips manifests and files by their partition values and column bounds.
use chrono::{NaiveDate, NaiveTime};

use super::{
    columns::Columns,
    manifest::{Content, Entry, Manifest, Metrics, unscaled},
    metadata::PartitionField,
};
use crate::lake::{
    filter::{Bounds, Condition},
    value::Value,
};

const HOUR: i128 = 3_600_000_000;
const DAY: i128 = 24 * HOUR;

pub(super) fn keeps_manifest(
    condition: &Condition,
    columns: &Columns,
    spec: &[PartitionField],
    manifest: &Manifest,
) -> bool {
    spec.iter().zip(&manifest.partitions).all(|(field, summary)| {
        keeps_partition(condition, columns, field, &|result_type| Bounds {
            lower: summary.lower.as_deref().and_then(|bytes| bound(bytes, result_type)),
            upper: summary.upper.as_deref().and_then(|bytes| bound(bytes, result_type)),
            no_nulls: !summary.contains_null,
            only_nulls: false,
        })
    })
}

pub(super) fn keeps_file(
    condition: &Condition,
    columns: &Columns,
    spec: &[PartitionField],
    entry: &Entry,
    metrics: Metrics<'_>,
) -> bool {
    let by_partition = spec.iter().zip(&entry.partition).all(|(field, value)| {
        keeps_partition(condition, columns, field, &|result_type| {
            // A UUID is compared as text, but stored as bytes.
            let known = value.clone().filter(|_| result_type != "uuid");
            Bounds { lower: known.clone(), upper: known, no_nulls: value.is_some(), only_nulls: value.is_none() }
        })
    });
    let column_bounds = |name: &str| {
        let Some((id, primitive)) = columns.primitive(name) else { return Bounds::default() };
        let nulls = metrics.nulls(id);
        Bounds {
            lower: metrics.lower(id).and_then(|bytes| bound(bytes, primitive)),
            upper: metrics.upper(id).and_then(|bytes| bound(bytes, primitive)),
            no_nulls: nulls == Some(0),
            only_nulls: nulls.is_some() && nulls == metrics.values(id),
        }
    };
    by_partition && (entry.content != Content::Data || condition.may_match(&column_bounds))
}

/// `values` gives the bounds of the partition field, whose type it is told.
fn keeps_partition(
    condition: &Condition,
    columns: &Columns,
    field: &PartitionField,
    values: &dyn Fn(&str) -> Bounds,
) -> bool {
    condition.may_match(&|name| match (columns.primitive(name), field.transform.as_str()) {
        (Some((id, primitive)), "identity") if id == field.source_id => values(primitive),
        (Some((id, primitive)), transform @ ("year" | "month" | "day" | "hour")) if id == field.source_id => {
            let Bounds { lower, upper, no_nulls, only_nulls } = values("int");
            let unit = if primitive == "date" { DAY } else { 1 };
            let start = |period: Option<Value>, later: i128| match period {
                // Old writers rounded times before 1970 the wrong way, as far as period 0.
                Some(Value::Number(period)) if period > 0 => period_start(transform, period + later),
                _ => None,
            };
            Bounds {
                lower: start(lower, 0).map(|start| Value::Number(start / unit)),
                upper: start(upper, 1).map(|end| Value::Number((end - 1) / unit)),
                no_nulls,
                only_nulls,
            }
        }
        _ => Bounds::default(),
    })
}

/// In microseconds. Periods count from 1970.
fn period_start(transform: &str, period: i128) -> Option<i128> {
    let months = match transform {
        "hour" => return period.checked_mul(HOUR),
        "day" => return period.checked_mul(DAY),
        "month" => period,
        _ => period.checked_mul(12)?,
    };
    let date = NaiveDate::from_ymd_opt((1970 + months / 12).try_into().ok()?, (1 + months % 12).try_into().ok()?, 1)?;
    Some(date.and_time(NaiveTime::MIN).and_utc().timestamp_micros().into())
}

/// A file that is older than a promotion to `long` has four bytes.
fn bound(bytes: &[u8], primitive: &str) -> Option<Value> {
    let number = match (primitive, bytes.len()) {
        ("string", _) => return String::from_utf8(bytes.to_vec()).ok().map(Value::Text),
        ("boolean", 1) => i128::from(bytes[0] != 0),
        ("int" | "long" | "date", 4) => i128::from(i32::from_le_bytes(bytes.try_into().ok()?)),
        ("long" | "timestamp" | "timestamptz", 8) => i128::from(i64::from_le_bytes(bytes.try_into().ok()?)),
        _ if primitive.starts_with("decimal") => unscaled(bytes)?,
        _ => return None,
    };
    Some(Value::Number(number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_decoded_by_type() {
        assert_eq!(bound(&(-2_i32).to_le_bytes(), "long"), Some(Value::Number(-2)));
        assert_eq!(bound(&[0xff, 0x6a], "decimal(9, 2)"), Some(Value::Number(-150)));
        assert_eq!(bound(&[0; 17], "decimal(9, 2)"), None);
        assert_eq!(bound(&[0; 8], "double"), None);
        assert_eq!(bound(&[b'a'; 16], "uuid"), None);
    }

    #[test]
    fn periods_start_on_the_calendar() {
        assert_eq!(period_start("month", 14), Some((365 + 31 + 28) * DAY));
        assert_eq!(period_start("year", 3), Some((3 * 365 + 1) * DAY));
        assert_eq!(period_start("hour", 48), period_start("day", 2));
    }
}

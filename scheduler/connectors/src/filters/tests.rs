//! The filters, evaluated on rows.
use std::sync::Arc;

use ancho_core::spec::{ClusterSpec, TimeFormat};
use arrow::array::{ArrayRef, AsArray, Date32Array, Int32Array, Int64Array, RecordBatch, StringArray};
use datafusion::{common::DFSchema, prelude::SessionContext};

use super::*;

fn at(text: &str) -> DateTime<Utc> {
    DateTime::parse_from_rfc3339(text).unwrap().to_utc()
}

fn rows(values: ArrayRef) -> RecordBatch {
    RecordBatch::try_from_iter([("t", values)]).unwrap()
}

fn kept(filter: Expr, rows: &RecordBatch) -> Result<Vec<usize>> {
    let filter = SessionContext::new().create_physical_expr(filter, &DFSchema::try_from(rows.schema())?)?;
    let passed = filter.evaluate(rows)?.into_array(rows.num_rows())?;
    Ok(passed.as_boolean().iter().enumerate().filter(|(_, passed)| *passed == Some(true)).map(|(row, _)| row).collect())
}

#[test]
fn every_format_is_compared_as_a_time() {
    let cases: [(ArrayRef, TimeFormat, &[usize]); 7] = [
        (Arc::new(Int32Array::from(vec![90_000, 90_001])), TimeFormat::UnixSeconds, &[1]),
        (Arc::new(Int64Array::from(vec![90_000_499, 90_000_500])), TimeFormat::UnixMillis, &[1]),
        (Arc::new(Int64Array::from(vec![90_000_499_999_999, 90_000_500_000_000])), TimeFormat::UnixNanos, &[1]),
        (Arc::new(Int32Array::from(vec![i32::MAX])), TimeFormat::UnixNanos, &[]),
        (Arc::new(Date32Array::from(vec![0, 1])), TimeFormat::Date, &[1]),
        (Arc::new(StringArray::from(vec!["1970-01-01", "1970-01-02"])), TimeFormat::Date, &[1]),
        (
            Arc::new(StringArray::from(vec!["1970-01-01T20:00:00-06:00", "1970-01-02T05:00:00+05:00"])),
            TimeFormat::Iso8601,
            &[0],
        ),
    ];
    for (values, format, expected) in cases {
        let rows = rows(values);
        let time = TimeColumn::of(&rows.schema(), "time_column", "t", Some(format)).unwrap().with_instants().unwrap();
        let from = at("1970-01-02T01:00:00.5Z").into();
        let filter = time.text_bound(from).into_iter().fold(time.at_or_after(from), |filter, bound| bound.and(filter));
        assert_eq!(kept(filter, &rows).unwrap(), expected, "{format:?}");
    }
}

#[test]
fn values_that_are_no_times_name_their_column() {
    let rows = rows(Arc::new(StringArray::from(vec!["2026-01-01", "soon"])));
    let column = |format| TimeColumn::of(&rows.schema(), "time_column", "t", Some(format));
    let unparsed = kept(column(TimeFormat::Iso8601).unwrap().check().unwrap(), &rows).unwrap_err();
    assert!(unparsed.message.contains("`t`") && unparsed.message.contains("soon"), "{unparsed}");
    let mistyped = column(TimeFormat::UnixSeconds).unwrap_err();
    assert!(mistyped.message.starts_with("time_column \"t\" is VARCHAR, and must be an integer"), "{mistyped}");
}

#[test]
fn a_partition_that_began_before_the_bound_is_kept() {
    let days = ["2025-01-01", "2026-01-01", "2026-04-01", "2026-05-01", "2026-05-10", "2026-05-18", "2026-05-21"];
    let rows = rows(Arc::new(StringArray::from(days.to_vec())));
    let column = TimeColumn::of(&rows.schema(), "time_partition_column", "t", Some(TimeFormat::Date)).unwrap();
    let filter = column.partitions_from(at("2026-05-22T03:00:00Z").into()).unwrap();
    assert_eq!(kept(filter, &rows).unwrap(), [1, 2, 3, 5, 6]);
}

#[test]
fn retention_keeps_the_rows_for_which_its_predicates_are_null() {
    let yaml = "datasets: [{name: d, from: 'file:///d.csv', time_column: t, time_format: unix_seconds, acceleration: \
                {retention_check_enabled: true, retention_check_interval: 1s, retention_period: 10s, \
                retention_sql: 'DELETE FROM d WHERE t = 95'}}]";
    let spec = ClusterSpec::parse(yaml).unwrap().datasets.remove(0);
    let rows = rows(Arc::new(Int64Array::from(vec![Some(89), Some(90), Some(95), None])));
    let filter = retained(&SessionContext::new().state(), &spec, &rows.schema(), at("1970-01-01T00:01:40Z"));
    assert_eq!(kept(filter.unwrap().unwrap(), &rows).unwrap(), [1, 3]);
}

#[test]
fn a_predicate_is_checked_and_has_the_given_time() {
    let (session, rows) = (SessionContext::new().state(), rows(Arc::new(Date32Array::from(vec![0, 1, 2]))));
    let plan = |sql: &str| Predicate::plan(&session, sql, &rows.schema(), at("1970-01-02T12:00:00Z"));
    let today = plan("t = current_date").unwrap();
    assert!(!today.is_immutable && plan("t IS NULL").unwrap().is_immutable);
    assert_eq!(kept(today.expr, &rows).unwrap(), [1]);
    assert!(plan("missing = 1").unwrap_err().message.contains("missing"));
    assert!(plan("t").unwrap_err().message.contains("must be BOOLEAN"));
}

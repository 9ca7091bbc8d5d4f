//! The text form of values and types. `python/oracle/values.py` writes the same form.
use arrow::{
    array::{Array, AsArray},
    compute::cast,
    datatypes::{DataType, Int64Type, IntervalMonthDayNanoType, IntervalUnit, Schema, TimeUnit},
    error::ArrowError,
    util::display::{ArrayFormatter, FormatOptions},
};

use super::Rows;
use crate::client::Answer;

const NANOS_PER_SECOND: i128 = 1_000_000_000;
const NANOS_PER_DAY: i128 = 86_400 * NANOS_PER_SECOND;

type Result<T> = std::result::Result<T, ArrowError>;

/// The rows of an answer.
pub(super) fn rows(answer: &Answer) -> Result<Rows> {
    let mut rows = Vec::with_capacity(answer.rows());
    for batch in &answer.batches {
        let columns = batch.columns().iter().map(|column| cells(column, false)).collect::<Result<Vec<_>>>()?;
        rows.extend(
            (0..batch.num_rows()).map(|row| columns.iter().map(|cells| cells[row].clone()).collect::<Vec<_>>()),
        );
    }
    Ok(Rows { types: answer.schema.fields().iter().map(|field| letter(field.data_type())).collect(), rows })
}

fn cells(array: &dyn Array, nested: bool) -> Result<Vec<String>> {
    let plain = match array.data_type() {
        DataType::Dictionary(_, values) => return cells(&cast(array, values)?, nested),
        DataType::Date64 => DataType::Date32,
        DataType::Interval(_) => DataType::Interval(IntervalUnit::MonthDayNano),
        DataType::Duration(_) => DataType::Int64,
        DataType::Timestamp(unit, _) => DataType::Timestamp(*unit, None),
        other => other.clone(),
    };
    let (values, nulls) = (cast(array, &plain)?, array.logical_nulls());
    let is_null = |row: usize| nulls.as_ref().is_some_and(|nulls| nulls.is_null(row));
    (0..array.len())
        .map(|row| if is_null(row) { Ok("NULL".to_owned()) } else { cell(array.data_type(), &values, row, nested) })
        .collect()
}

/// A value that is not NULL; `values` has the plain form of `kind`.
fn cell(kind: &DataType, values: &dyn Array, row: usize, nested: bool) -> Result<String> {
    let options = FormatOptions::default();
    let shown = || ArrayFormatter::try_new(values, &options)?.value(row).try_to_string();
    let list = |items: &dyn Array| cells(items, true).map(|items| format!("[{}]", items.join(", ")));
    Ok(match kind {
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => string(shown()?, nested),
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => {
            format!("\\x{}", shown()?)
        }
        DataType::Timestamp(_, Some(_)) => format!("{}Z", shown()?),
        DataType::Interval(_) => {
            let value = values.as_primitive::<IntervalMonthDayNanoType>().value(row);
            interval(value.months, value.days.into(), value.nanoseconds.into())
        }
        DataType::Duration(unit) => {
            // Whole days are split off, as DuckDB and PostgreSQL do when they subtract timestamps.
            let nanos = i128::from(values.as_primitive::<Int64Type>().value(row)) * unit_of(*unit).1;
            interval(0, nanos / NANOS_PER_DAY, nanos % NANOS_PER_DAY)
        }
        DataType::List(_) => list(&values.as_list::<i32>().value(row))?,
        DataType::LargeList(_) => list(&values.as_list::<i64>().value(row))?,
        DataType::FixedSizeList(..) => list(&values.as_fixed_size_list().value(row))?,
        DataType::Map(..) => list(&values.as_map().value(row))?,
        DataType::Struct(_) => {
            let fields = values.as_struct().columns().iter().map(|field| cells(&field.slice(row, 1), true));
            format!("{{{}}}", fields.collect::<Result<Vec<_>>>()?.concat().join(", "))
        }
        _ if nested && kind.is_floating() => rounded(shown()?),
        _ if nested && kind.is_numeric() => without_trailing_zeros(&shown()?).to_owned(),
        _ => shown()?,
    })
}

fn string(text: String, nested: bool) -> String {
    let ambiguous = text.is_empty() || text == "NULL" || text.starts_with(['"', ' ']) || text.ends_with(' ');
    if nested || ambiguous || text.contains(|c: char| c < ' ') {
        serde_json::Value::from(text).to_string()
    } else {
        text
    }
}

/// A floating-point number with 12 digits and no exponent.
fn rounded(text: String) -> String {
    let rounded = text.parse::<f64>().and_then(|value| format!("{:.11e}", value + 0.0).parse::<f64>());
    rounded.map_or(text, |value| value.to_string())
}

/// The shortest form of an integer or a decimal.
pub(super) fn without_trailing_zeros(number: &str) -> &str {
    if number.contains('.') { number.trim_end_matches('0').trim_end_matches('.') } else { number }
}

fn interval(months: i32, days: i128, nanos: i128) -> String {
    let sign = if nanos < 0 { "-" } else { "" };
    let seconds = format!("{sign}{}.{:09}", nanos.abs() / NANOS_PER_SECOND, nanos.abs() % NANOS_PER_SECOND);
    format!("P{months}M{days}DT{}S", without_trailing_zeros(&seconds))
}

/// The symbol of a unit, and its length in nanoseconds.
fn unit_of(unit: TimeUnit) -> (&'static str, i128) {
    match unit {
        TimeUnit::Second => ("s", NANOS_PER_SECOND),
        TimeUnit::Millisecond => ("ms", 1_000_000),
        TimeUnit::Microsecond => ("us", 1_000),
        TimeUnit::Nanosecond => ("ns", 1),
    }
}

fn letter(kind: &DataType) -> char {
    match kind {
        DataType::Dictionary(_, values) => letter(values),
        DataType::Boolean => 'B',
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => 'T',
        DataType::Date32 | DataType::Date64 | DataType::Timestamp(..) => 'P',
        _ if kind.is_integer() => 'I',
        _ if kind.is_floating() => 'R',
        _ if kind.is_numeric() => 'D',
        _ => '?',
    }
}

/// Names and types as a `# columns:` line has them.
pub(super) fn columns(schema: &Schema) -> String {
    let fields = schema.fields().iter();
    let fields =
        fields.map(|field| format!("{} {}", string(field.name().clone(), false), type_name(field.data_type())));
    fields.collect::<Vec<_>>().join(" | ")
}

/// The name of a type, without what is only its encoding.
fn type_name(kind: &DataType) -> String {
    match kind {
        DataType::Dictionary(_, values) => type_name(values),
        DataType::Boolean => "bool".to_owned(),
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => "string".to_owned(),
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView | DataType::FixedSizeBinary(_) => {
            "binary".to_owned()
        }
        DataType::Decimal32(precision, scale)
        | DataType::Decimal64(precision, scale)
        | DataType::Decimal128(precision, scale)
        | DataType::Decimal256(precision, scale) => format!("decimal({precision},{scale})"),
        DataType::Timestamp(unit, Some(zone)) => format!("timestamp({},{zone})", unit_of(*unit).0),
        DataType::Timestamp(unit, None) => format!("timestamp({})", unit_of(*unit).0),
        DataType::Time32(unit) | DataType::Time64(unit) => format!("time({})", unit_of(*unit).0),
        DataType::Duration(unit) => format!("duration({})", unit_of(*unit).0),
        DataType::Interval(_) => "interval".to_owned(),
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            format!("list({})", type_name(item.data_type()))
        }
        DataType::Map(entries, _) => match entries.data_type() {
            DataType::Struct(pair) => {
                format!("map({})", pair.iter().map(|field| type_name(field.data_type())).collect::<Vec<_>>().join(","))
            }
            other => type_name(other),
        },
        DataType::Struct(fields) => {
            let fields = fields.iter().map(|field| format!("{}:{}", field.name(), type_name(field.data_type())));
            format!("struct({})", fields.collect::<Vec<_>>().join(","))
        }
        other => other.to_string().to_lowercase(),
    }
}

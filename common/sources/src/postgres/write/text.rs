//! Values in the text form that PostgreSQL reads.
use ancho_common::error::{Error, Result};
use arrow::{
    array::{Array, ArrayRef, AsArray},
    compute::{CastOptions, cast_with_options},
    datatypes::{DataType, Date32Type, TimestampMicrosecondType},
    error::ArrowError,
    temporal_conversions::{date32_to_datetime, timestamp_us_to_datetime},
    util::display::{ArrayFormatter, FormatOptions},
};
use chrono::{Datelike, NaiveDateTime};

use crate::postgres::types::PgType;

/// The calendar repeats after 400 years.
const CYCLE_DAYS: i32 = 146_097;

/// The values of one column; `None` is NULL.
pub(super) type Texts = Vec<Option<String>>;

/// The values of a column that was read as `pg_type`.
pub(super) fn texts(name: &str, values: &ArrayRef, pg_type: &PgType) -> Result<Texts> {
    let options = CastOptions { safe: false, ..CastOptions::default() };
    let converted = cast_with_options(values, &pg_type.data_type(), &options).and_then(|values| printed(&values));
    converted.map_err(|error| Error::invalid(format!("column `{name}` cannot be written to PostgreSQL: {error}")))
}

fn printed(values: &ArrayRef) -> Result<Texts, ArrowError> {
    let options = FormatOptions::default();
    let formatter = ArrayFormatter::try_new(values.as_ref(), &options)?;
    let out_of_range = || ArrowError::CastError("a date is out of range".to_owned());
    let text = |row: usize| -> Result<String, ArrowError> {
        Ok(match values.data_type() {
            DataType::Binary => format!("\\x{}", hex::encode(values.as_binary::<i32>().value(row))),
            DataType::Date32 => {
                // The server has later dates than chrono.
                let days = values.as_primitive::<Date32Type>().value(row);
                let date = date32_to_datetime(days.rem_euclid(CYCLE_DAYS)).ok_or_else(out_of_range)?;
                with_era(date.year() + 400 * days.div_euclid(CYCLE_DAYS), date, "%m-%d")
            }
            DataType::Timestamp(_, zone) => {
                let time = timestamp_us_to_datetime(values.as_primitive::<TimestampMicrosecondType>().value(row));
                let rest = if zone.is_some() { "%m-%d %H:%M:%S%.6f+00" } else { "%m-%d %H:%M:%S%.6f" };
                let time = time.ok_or_else(out_of_range)?;
                with_era(time.year(), time, rest)
            }
            // A `numeric` without a declared scale would keep the padding.
            DataType::Decimal128(_, 1..) | DataType::Decimal256(_, 1..) => {
                formatter.value(row).try_to_string()?.trim_end_matches('0').trim_end_matches('.').to_owned()
            }
            DataType::List(_) => {
                let items: Vec<String> = printed(&values.as_list::<i32>().value(row))?.into_iter().map(item).collect();
                format!("{{{}}}", items.join(","))
            }
            _ => formatter.value(row).try_to_string()?,
        })
    };
    (0..values.len()).map(|row| values.is_valid(row).then(|| text(row)).transpose()).collect()
}

/// PostgreSQL has no year 0 and no signed years.
fn with_era(year: i32, time: NaiveDateTime, rest: &str) -> String {
    let (year, era) = if year > 0 { (year, "") } else { (1 - year, " BC") };
    format!("{year:04}-{}{era}", time.format(rest))
}

fn item(text: Option<String>) -> String {
    text.map_or_else(|| "NULL".to_owned(), |text| format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\"")))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::array::{BinaryArray, Date32Array, Decimal128Array, ListBuilder, StringBuilder};

    use super::*;

    fn shown(values: impl Array + 'static, pg_type: &PgType) -> Vec<String> {
        let values: ArrayRef = Arc::new(values);
        texts("c", &values, pg_type).unwrap().into_iter().map(|text| text.unwrap_or_else(|| "-".into())).collect()
    }

    #[test]
    fn values_have_the_form_of_the_server() {
        let decimals = Decimal128Array::from(vec![Some(10_000), Some(-150), Some(0), None]);
        let decimals = decimals.with_precision_and_scale(9, 2).unwrap();
        assert_eq!(shown(decimals, &PgType::Numeric { precision: 9, scale: 2 }), ["100", "-1.5", "0", "-"]);
        let dates = Date32Array::from(vec![0, -719_163, 2_932_897, 2_145_042_905]);
        assert_eq!(shown(dates, &PgType::Date), ["1970-01-01", "0001-12-31 BC", "10000-01-01", "5874897-12-31"]);
        assert_eq!(shown(BinaryArray::from_vec(vec![&[0, 255]]), &PgType::Bytea), ["\\x00ff"]);

        let mut lists = ListBuilder::new(StringBuilder::new());
        lists.append_value([Some("a\"},\\"), None, Some("NULL")]);
        assert_eq!(shown(lists.finish(), &PgType::Array(Box::new(PgType::Text))), [r#"{"a\"},\\",NULL,"NULL"}"#]);
    }
}

//! The functions by which the binder gives patterns, times and arrays PostgreSQL's meaning.
use std::{borrow::Cow, slice, sync::Arc};

use ancho_core::{
    calendar::{written_dates::posix_zone, written_intervals::spread_fractions},
    convert::{quoted, type_name},
    dialect::round_fraction,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, Int32Array, ListArray, make_comparator},
    compute::{SortOptions, cast},
    datatypes::{
        DataType::{self, Float64, Int32, Utf8View},
        Field, Float64Type, TimeUnit,
    },
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{
    postgresql::text_form,
    postgresql_fields::{DATE_PART, date_part},
    postgresql_patterns::translated,
    postgresql_times::{HAS_OFFSET, READ_TEMPLATE, has_offset, read_all, time_of_day},
    row::{Row, map_rows, map_to_texts},
    scalar::{
        Scalar,
        Takes::{Any, Boolean, Text, Time},
        bad_argument, text_at, text_column, written_column,
    },
};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new("ancho_pg_pattern", &[Text, Text], Utf8View, |a, n| {
            map_to_texts(a, n, |row| Ok(Some(translated(row.text(0), row.text(1))?)))
        })
        .optional(1),
        Scalar::new("ancho_pg_zone", &[Text], Utf8View, |a, n| map_to_texts(a, n, |row| zone(row.text(0)).map(Some))),
        Scalar::new("ancho_pg_time", &[Text], Utf8View, |a, n| respelled(a, n, round_fraction)),
        Scalar::new("ancho_pg_interval", &[Text], Utf8View, |a, n| respelled(a, n, spread_fractions)),
        Scalar::new("ancho_pg_time_of_day", &[Text], Utf8View, |a, n| respelled(a, n, time_of_day)),
        Scalar::new(READ_TEMPLATE, &[Text, Text, Boolean], DataType::Timestamp(TimeUnit::Microsecond, None), read_all)
            .optional(1),
        Scalar::new(HAS_OFFSET, &[Text], DataType::Boolean, |a, n| {
            map_rows::<BooleanArray, bool>(a, n, |row| Ok(Some(has_offset(row.text(0)))))
        }),
        Scalar::new(DATE_PART, &[Text, Time], Float64, date_part),
        Scalar::new("ancho_pg_compare", &[Any, Any], Int32, compare),
        Scalar::new("ancho_pg_text_elements", &[Any], Utf8View, |a, _| {
            map_elements(&a[0], |values| text_form(slice::from_ref(values), values.len()))
        })
        .returning(|given| Ok(with_elements(&given[0], Utf8View))),
        Scalar::new("ancho_pg_row_text", &[Any], Utf8View, |a, _| map_elements(&a[0], row_texts))
            .returning(|given| Ok(with_elements(&given[0], Utf8View))),
        Scalar::new("ancho_pg_round_elements", &[Any], Float64, |a, _| map_elements(&a[0], rounded))
            .returning(|given| Ok(with_elements(&given[0], Float64))),
    ];
    all.into_iter().map(Scalar::function).collect()
}

fn respelled(arguments: &[ArrayRef], rows: usize, respell: fn(&str) -> Option<String>) -> Result<ArrayRef> {
    text_column(rows, &mut |index| {
        Ok(Row::new(arguments, index).map(|row| respell(row.text(0)).map_or(Cow::Borrowed(row.text(0)), Cow::Owned)))
    })
}

/// As in POSIX, `+09:00` and `UTC+9` are west of Greenwich. An abbreviation has no summer time.
fn zone(name: &str) -> Result<String> {
    Ok(match (posix_zone(name), name.to_ascii_uppercase().as_str()) {
        (Some(Ok(offset)), _) => offset,
        (Some(_), _) => return Err(bad_argument(format!("the offset of time zone {} is out of range", quoted(name)))),
        (.., "WET" | "Z") => "UTC".to_owned(),
        (.., "CET" | "MET") => "+01:00".to_owned(),
        (.., "EET") => "+02:00".to_owned(),
        _ => name.to_owned(),
    })
}

/// -1, 0 or 1. A NULL element is the greatest.
fn compare(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let options = SortOptions { descending: false, nulls_first: false };
    let order = make_comparator(arguments[0].as_ref(), arguments[1].as_ref(), options).map_err(|_| {
        bad_argument(format!("{} cannot be compared with this type", type_name(arguments[0].data_type())))
    })?;
    map_rows::<Int32Array, i32>(arguments, rows, |row| Ok(Some(order(row.index, row.index) as i32)))
}

fn rounded(values: &ArrayRef) -> Result<ArrayRef> {
    Ok(Arc::new(cast(values, &Float64)?.as_primitive::<Float64Type>().unary::<_, Float64Type>(f64::round_ties_even)))
}

/// Structs as rows, such as `(1,,"a b")`. Other values stay.
fn row_texts(values: &ArrayRef) -> Result<ArrayRef> {
    let Some(rows) = values.as_struct_opt() else { return Ok(Arc::clone(values)) };
    let text_of = |field: &ArrayRef| text_form(&[map_elements(field, row_texts)?], field.len());
    let fields = rows.columns().iter().map(text_of).collect::<Result<Vec<_>>>()?;
    written_column(rows.len(), &mut |row, text| {
        if rows.is_null(row) {
            return Ok(false);
        }
        for (at, field) in fields.iter().enumerate() {
            text.push(if at == 0 { '(' } else { ',' });
            match text_at(field.as_string_view(), row) {
                Some(own)
                    if own.is_empty()
                        || own.contains(|c: char| matches!(c, '"' | '\\' | '(' | ')' | ',' | ' ' | '\t'..='\r')) =>
                {
                    text.extend(["\"", own.replace('\\', "\\\\").replace('"', "\"\"").as_str(), "\""]);
                }
                own => text.push_str(own.unwrap_or_default()),
            }
        }
        text.push(')');
        Ok(true)
    })
}

fn with_elements(list: &DataType, element: DataType) -> DataType {
    match list {
        DataType::List(item) => DataType::new_list(with_elements(item.data_type(), element), true),
        _ => element,
    }
}

fn map_elements(values: &ArrayRef, change: fn(&ArrayRef) -> Result<ArrayRef>) -> Result<ArrayRef> {
    let Some(lists) = values.as_list_opt::<i32>() else { return change(values) };
    let items = map_elements(lists.values(), change)?;
    let item = Arc::new(Field::new_list_field(items.data_type().clone(), true));
    Ok(Arc::new(ListArray::try_new(item, lists.offsets().clone(), items, lists.nulls().cloned())?))
}

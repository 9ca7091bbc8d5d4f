//! The offsets in strings that are cast to dates and timestamps.
//!
//! Arrow converts a string with an offset to UTC even if the type has no zone. It refuses a local time that a change of the
//! offset skips or repeats, and knows no such change after 2099. No upstream report is known.
use std::{borrow::Cow, sync::Arc};

use ancho_core::{
    calendar::{
        instants::on_arrays,
        offsets::{LISTED_UNTIL, offset_at_local, parse_zone, without_offset},
    },
    schema::item_of,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, StringViewArray, make_array, timezone::Tz},
    compute::{cast, kernels::cast_utils::string_to_datetime},
    datatypes::DataType,
};
use chrono::{Datelike, FixedOffset, TimeDelta, Utc};
use datafusion::{
    common::{Result, internal_err},
    logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, Signature, Volatility, lit},
};

use crate::{dialect::spellings::Kind, udf::Udf};

const AS_LOCAL: &str = "ancho_as_local_time";
const IN_ZONE: &str = "ancho_as_instant";

pub(super) fn functions() -> [Arc<ScalarUDF>; 2] {
    [as_local_function(), in_zone_function()]
}

/// A string, a list of them or its text, without the offsets that a date or a timestamp without a zone ignores.
#[must_use]
pub fn as_local(value: Expr) -> Expr {
    match value.as_literal().and_then(|text| text.try_as_str()) {
        Some(text) => text.and_then(without_offsets).map_or(value, lit),
        None => as_local_function().call(vec![value]),
    }
}

/// `None` if there are none. The text of a list stays text, so that its cast still decides what is malformed.
fn without_offsets(text: &str) -> Option<String> {
    const ENDS: [char; 5] = [',', '}', ']', '"', '\''];
    let local = if text.trim_start().starts_with(['{', '[']) {
        let parts = text.split_inclusive(ENDS).flat_map(|part| {
            let item = part.trim_end_matches(ENDS);
            [without_offset(item), &part[item.len()..]]
        });
        Cow::Owned(parts.collect::<String>())
    } else {
        Cow::Borrowed(without_offset(text))
    };
    (local.len() < text.len()).then(|| local.into_owned())
}

/// A string that Arrow reads as the right instant in `zone`.
///
/// # Errors
/// There is no such zone.
pub fn in_zone(value: Expr, zone: &str) -> Result<Expr> {
    Ok(match (&value, value.as_literal().and_then(|text| text.try_as_str())) {
        (Expr::ScalarFunction(call), _) if call.name() == IN_ZONE => value,
        (_, Some(Some(text))) => instant(text, &parse_zone(zone)?).map_or(value, lit),
        _ => in_zone_function().call(vec![value, lit(zone)]),
    })
}

/// A string that [`in_zone`] leaves as it is.
#[must_use]
pub fn as_it_is(value: Expr) -> Expr {
    in_zone_function().call(vec![value])
}

/// The time in UTC of a local one, if Arrow would not find it.
pub(crate) fn instant(text: &str, zone: &Tz) -> Option<String> {
    let respelled = Kind::WrittenInstant.normalize(text);
    let text = respelled.as_deref().unwrap_or(text);
    if string_to_datetime(zone, text).is_ok_and(|read| read.timestamp() < LISTED_UNTIL) {
        return None;
    }
    let local = string_to_datetime(&Utc, text).ok()?;
    let has_offset = string_to_datetime(&FixedOffset::east_opt(3600)?, text).ok()? == local;
    let instant = local - TimeDelta::seconds(offset_at_local(zone, local.naive_utc()).into());
    (!has_offset && instant.year() <= 9999).then(|| instant.to_rfc3339())
}

fn as_local_function() -> Arc<ScalarUDF> {
    let invoke = |call: ScalarFunctionArgs| on_arrays(&call.args, |texts| respelled(&texts[0], &without_offsets));
    Udf::of_any(AS_LOCAL, 1, |types| Ok(types[0].clone()), invoke).adding_no_nulls().named_as_argument().function()
}

fn in_zone_function() -> Arc<ScalarUDF> {
    let invoke = |call: ScalarFunctionArgs| match call.args.as_slice() {
        [texts] => Ok(texts.clone()),
        [_, ColumnarValue::Scalar(zone)] => {
            let zone = parse_zone(zone.try_as_str().flatten().unwrap_or_default())?;
            on_arrays(&call.args[..1], |texts| respelled(&texts[0], &|text| instant(text, &zone)))
        }
        _ => internal_err!("{IN_ZONE} takes a string and a constant zone"),
    };
    let signature = Signature::variadic_any(Volatility::Immutable);
    Udf::new(IN_ZONE, signature, |types| Ok(types[0].clone()), invoke).adding_no_nulls().named_as_argument().function()
}

/// Strings, or lists of them, in their own type. Most need no other spelling, and are not copied.
pub(crate) fn respelled(values: &ArrayRef, respell: &dyn Fn(&str) -> Option<String>) -> Result<ArrayRef> {
    if item_of(values.data_type()).is_some() {
        let lists = values.to_data();
        let items = respelled(&make_array(lists.child_data()[0].clone()), respell)?.to_data();
        return Ok(make_array(lists.into_builder().child_data(vec![items]).build()?));
    }
    let texts = cast(values, &DataType::Utf8View)?;
    let texts = texts.as_string_view();
    if texts.iter().flatten().all(|text| respell(text).is_none()) {
        return Ok(Arc::clone(values));
    }
    let each = |text| respell(text).map_or(Cow::Borrowed(text), Cow::Owned);
    let changed: StringViewArray = texts.iter().map(|text| text.map(each)).collect();
    Ok(cast(&changed, values.data_type())?)
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, Rows, still_wrong};

    #[tokio::test]
    async fn datafusion_moves_a_date_to_utc() {
        still_wrong(&["SELECT CAST('2024-01-05T23:00:00-05:00' AS DATE)"], &["2024-01-05"], Rows(&["2024-01-06"]))
            .await;
    }

    #[tokio::test]
    async fn datafusion_reads_no_skipped_time() {
        let query = "SELECT arrow_cast('2024-03-31 02:30:00', 'Timestamp(Second, Some(\"Europe/Berlin\"))')";
        still_wrong(&[query], &["2024-03-31T03:30:00+02:00"], Fails("error computing timezone offset")).await;
    }
}

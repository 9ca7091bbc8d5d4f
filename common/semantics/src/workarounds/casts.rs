//! Which casts DataFusion must not remove from a comparison with a constant.
//!
//! It turns `CAST(x AS T) = c` into `x = c'` whenever `c` converts to the type of `x`, even if the cast rounds or
//! truncates `x` (apache/datafusion#23095, #22142) or the conversion truncates `c`. It does so twice: in the logical
//! simplifier (fenced in `logical::simplify`), and in filters that reach a scan (see [`is_unsafe_in_scan`]).
//!
//! NULL converts to every type, and pruning takes a column's NULL count for that of its cast. Both lose the NULLs that a
//! `TRY_CAST` makes, which `IS [NOT] DISTINCT FROM` sees.
use std::sync::Arc;

use ancho_core::tree::Tree;
use ancho_types::digits::digits;
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType, Schema};
use datafusion::{
    common::ScalarValue,
    error::Result,
    physical_expr::{
        PhysicalExpr,
        expressions::{CastExpr, TryCastExpr},
    },
};

/// What removing a cast from a comparison does to its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Removal {
    /// Nothing, or DataFusion never removes this cast.
    Safe,
    /// Nothing if the constant converts without loss: see [`converts_exactly`].
    SafeForExactConstants,
    /// It may change.
    Unsafe,
}

/// Classifies a cast; `lenient` for a `TRY_CAST`.
pub(super) fn removal(from: &DataType, to: &DataType, lenient: bool) -> Removal {
    use DataType::{Date32, Date64, Dictionary, Int32, Int64, Timestamp};
    let safe_if = |safe: bool| if safe { Removal::Safe } else { Removal::Unsafe };
    match (from, to) {
        _ if from == to => Removal::Safe,
        (Dictionary(_, from), to) => removal(from, to, lenient),
        (from, Dictionary(_, to)) => removal(from, to, lenient),
        (Timestamp(from_unit, from_zone), Timestamp(to_unit, to_zone)) => {
            // A timestamp without a zone is read as a local time of the target's zone.
            let shifts = from_zone.is_none() && to_zone.as_deref().is_some_and(|zone| !is_utc(zone));
            match from_unit.cmp(to_unit) {
                std::cmp::Ordering::Equal => safe_if(!shifts),
                std::cmp::Ordering::Less if !shifts && !lenient => Removal::SafeForExactConstants,
                _ => Removal::Unsafe,
            }
        }
        (Date32 | Date64, Timestamp(..)) | (Timestamp(..), Date32 | Date64) | (Date32, Date64 | Int32 | Int64) => {
            safe_if(!lenient)
        }
        _ => match (digits(from), digits(to)) {
            (Some(from_digits), Some(to_digits)) => {
                let keeps_fraction = from_digits.scale >= 0 && to_digits.scale >= from_digits.scale;
                let keeps_sign = !to.is_unsigned_integer() || from.is_unsigned_integer();
                let keeps_range = keeps_sign && to_digits.always >= from_digits.at_most;
                // Type coercion stops at the widest decimal. Without its cast a comparison only avoids an overflow.
                let is_capped = !lenient && matches!(to, DataType::Decimal128(DECIMAL128_MAX_PRECISION, _));
                safe_if(keeps_fraction && (keeps_range || is_capped))
            }
            _ => safe_if(!(lenient || (is_converted(from) && is_converted(to)))),
        },
    }
}

/// Whether a constant keeps its value in another type.
pub(super) fn converts_exactly(constant: &ScalarValue, to: &DataType) -> bool {
    let back = constant.cast_to(to).and_then(|converted| converted.cast_to(&constant.data_type()));
    back.is_ok_and(|back| back == *constant)
}

/// Whether a filter over columns of `schema` has a cast that a scan might wrongly remove.
///
/// # Errors
/// The filter does not fit the schema.
pub fn is_unsafe_in_scan(filter: &Arc<dyn PhysicalExpr>, schema: &Schema) -> Result<bool> {
    filter.exists(|expr| {
        let (operand, lenient) = match (expr.downcast_ref::<CastExpr>(), expr.downcast_ref::<TryCastExpr>()) {
            (Some(cast), _) => (cast.expr(), false),
            (_, Some(cast)) => (cast.expr(), true),
            _ => return Ok(false),
        };
        Ok(removal(&operand.data_type(schema)?, &expr.data_type(schema)?, lenient) != Removal::Safe)
    })
}

fn is_utc(zone: &str) -> bool {
    matches!(zone, "+00:00" | "UTC" | "Z")
}

/// Types between which DataFusion converts constants by their stored integer.
fn is_converted(data_type: &DataType) -> bool {
    digits(data_type).is_some() || matches!(data_type, DataType::Date32 | DataType::Date64 | DataType::Timestamp(..))
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{
        DataType::{Date32, Decimal128, Float64, Int8, Int32, Int64, Timestamp, UInt64, Utf8},
        TimeUnit::{Nanosecond, Second},
    };

    use super::*;
    use crate::workarounds::canary::{Rows, still_wrong, still_wrong_on_tables};

    #[test]
    fn only_casts_that_keep_every_value_may_be_removed() {
        let tokyo = Some("Asia/Tokyo".into());
        for (from, to, lenient, expected) in [
            (Int32, Int64, false, Removal::Safe),
            (Int32, Int64, true, Removal::Safe),
            (Int64, Int8, false, Removal::Unsafe),
            (Decimal128(38, 2), Decimal128(38, 4), false, Removal::Safe),
            (Int64, Int8, true, Removal::Unsafe),
            (Int32, UInt64, true, Removal::Unsafe),
            (Int32, Decimal128(12, 2), false, Removal::Safe),
            (Decimal128(10, 3), Decimal128(10, 2), false, Removal::Unsafe),
            (Decimal128(10, 3), Int64, false, Removal::Unsafe),
            (Decimal128(10, 2), Decimal128(10, 3), true, Removal::Unsafe),
            (Decimal128(10, 3), Float64, false, Removal::Safe),
            (Int32, Utf8, false, Removal::Safe),
            (Utf8, Int32, true, Removal::Unsafe),
            (Float64, Int32, true, Removal::Unsafe),
            (Date32, Timestamp(Nanosecond, None), true, Removal::Unsafe),
            (Date32, Timestamp(Nanosecond, None), false, Removal::Safe),
            (Timestamp(Second, None), Timestamp(Nanosecond, None), false, Removal::SafeForExactConstants),
            (Timestamp(Nanosecond, None), Timestamp(Second, None), false, Removal::Unsafe),
            (Timestamp(Second, None), Timestamp(Second, tokyo), false, Removal::Unsafe),
            (Timestamp(Second, None), Decimal128(20, 3), false, Removal::Unsafe),
        ] {
            assert_eq!(removal(&from, &to, lenient), expected, "{from} to {to}, lenient: {lenient}");
        }
    }

    #[tokio::test]
    async fn canary_try_cast_is_removed_beside_null() {
        let table = "CREATE TABLE p (s TEXT) AS VALUES ('a'), ('1')";
        still_wrong(&[table, "SELECT s FROM p WHERE TRY_CAST(s AS INT) IS NOT DISTINCT FROM NULL"], &["a"], Rows(&[]))
            .await;
    }

    #[tokio::test]
    async fn canary_lossy_cast_is_removed() {
        still_wrong_on_tables("SELECT id FROM t WHERE CAST(d AS INT) = 1", &["1", "2"], Rows(&[])).await;
    }
}

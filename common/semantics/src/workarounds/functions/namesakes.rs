//! Functions that have another system's name and, in DataFusion, another meaning. No reports are known.
use std::sync::Arc;

use ancho_core::{error::beyond_nanoseconds, limits::memory};
use arrow::{
    array::{Array, AsArray, StringArray},
    compute::{
        cast, is_null,
        kernels::{length, zip::zip},
    },
    datatypes::{DataType, Float64Type, Int64Type},
};
use datafusion::{
    common::{ScalarValue, utils::take_function_args},
    config::ConfigOptions,
    error::Result,
    functions::{datetime, encoding, string, unicode},
    functions_nested::{array_compact::array_compact_udf, remove, replace},
    logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF},
};

use super::patched::{Patch, coerced};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let mut in_utc = ConfigOptions::default();
    in_utc.execution.time_zone = Some("+00:00".to_owned());
    vec![
        array_remove(),
        array_replace(),
        Padded.on(encoding::encode()),
        BinaryLength::Bytes.on(string::octet_length()),
        BinaryLength::Bits.on(string::bit_length()),
        BinaryHex.on(string::to_hex()),
        FloatSeconds.on(datetime::to_timestamp(&in_utc)),
        ZonedText.on(datetime::to_timestamp_seconds(&in_utc)),
        ZonedText.on(datetime::to_timestamp_millis(&in_utc)),
        ZonedText.on(datetime::to_timestamp_micros(&in_utc)),
        ZonedText.on(datetime::to_timestamp_nanos(&in_utc)),
    ]
}

/// It is registered with its [form for lists](super::list_forms).
pub(super) fn character_length() -> Arc<ScalarUDF> {
    BinaryLength::Bytes.on(unicode::character_length())
}

pub(crate) fn array_remove() -> Arc<ScalarUDF> {
    RemoveAll.on(remove::array_remove_udf())
}

pub(crate) fn array_replace() -> Arc<ScalarUDF> {
    ReplaceAll.on(replace::array_replace_udf())
}

/// `array_remove` stops at the first match, and is NULL where it should remove NULLs.
#[derive(Debug, PartialEq, Eq, Hash)]
struct RemoveAll;

impl Patch for RemoveAll {
    fn invoke(&self, builtin: &ScalarUDF, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (rows, planned) = (args.number_rows, args.return_type().clone());
        let [_, element] = take_function_args(builtin.name(), &args.args)?;
        let removes_nulls = is_null(&element.to_array(1)?)?;
        let removed = remove::array_remove_all_udf().inner().invoke_with_args(args.clone())?;
        if removes_nulls.true_count() == 0 || planned.is_null() {
            return Ok(removed);
        }
        args.args.truncate(1);
        args.arg_fields.truncate(1);
        let compact = array_compact_udf().inner().invoke_with_args(args)?.cast_to(&planned, None)?;
        if removes_nulls.false_count() == 0 {
            return Ok(compact);
        }
        let removed = cast(&removed.into_array(rows)?, &planned)?;
        Ok(ColumnarValue::Array(zip(&removes_nulls, &compact.into_array(rows)?, &removed)?))
    }
}

/// `array_replace` stops at the first match.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ReplaceAll;

impl Patch for ReplaceAll {
    fn invoke(&self, _: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        replace::array_replace_all_udf().inner().invoke_with_args(args)
    }
}

/// `encode` leaves out the padding of Base64, which most decoders require.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Padded;

impl Patch for Padded {
    fn invoke(&self, builtin: &ScalarUDF, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if let Some(ColumnarValue::Scalar(format)) = args.args.get_mut(1)
            && format.try_as_str() == Some(Some("base64"))
        {
            *format = ScalarValue::from("base64pad");
        }
        builtin.inner().invoke_with_args(args)
    }
}

/// `length` reads a binary string as UTF-8, and the other lengths refuse it.
#[derive(Debug, PartialEq, Eq, Hash)]
enum BinaryLength {
    Bytes,
    Bits,
}

impl Patch for BinaryLength {
    const COERCES: bool = true;

    fn coerce(&self, builtin: &ScalarUDF, types: &[DataType]) -> Result<Vec<DataType>> {
        binary_or_builtin(builtin, types)
    }

    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let Some(values) = args.args.first().filter(|values| values.data_type().is_binary()) else {
            return builtin.inner().invoke_with_args(args);
        };
        let array = values.to_array(1)?;
        let lengths = if *self == Self::Bits { length::bit_length(&array)? } else { length::length(&array)? };
        Ok(match values {
            ColumnarValue::Scalar(_) => ColumnarValue::Scalar(ScalarValue::try_from_array(&lengths, 0)?),
            ColumnarValue::Array(_) => ColumnarValue::Array(lengths),
        })
    }
}

fn binary_or_builtin(builtin: &ScalarUDF, types: &[DataType]) -> Result<Vec<DataType>> {
    if matches!(types, [only] if only.is_binary()) {
        return Ok(vec![DataType::Binary]);
    }
    coerced(builtin, types)
}

/// `to_hex` refuses a binary string, which Trino and DuckDB write in capitals.
#[derive(Debug, PartialEq, Eq, Hash)]
struct BinaryHex;

impl Patch for BinaryHex {
    const COERCES: bool = true;

    fn coerce(&self, builtin: &ScalarUDF, types: &[DataType]) -> Result<Vec<DataType>> {
        binary_or_builtin(builtin, types)
    }

    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let Some(values) = args.args.first().filter(|values| values.data_type().is_binary()) else {
            return builtin.inner().invoke_with_args(args);
        };
        let values = values.to_array(args.number_rows)?;
        let values = values.as_binary::<i32>();
        let bytes: usize = values.iter().flatten().map(<[u8]>::len).sum();
        memory::check_slice("to_hex", 2 * bytes as u64, args.number_rows)?;
        let texts: StringArray = values.iter().map(|bytes| bytes.map(upper_hex)).collect();
        Ok(ColumnarValue::Array(Arc::new(texts)))
    }
}

/// Two hexadecimal digits for each byte, in capitals.
pub(crate) fn upper_hex(bytes: &[u8]) -> String {
    let digit = |nibble: u8| char::from(b"0123456789ABCDEF"[usize::from(nibble)]);
    bytes.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}

/// For a column of strings, `to_timestamp` and its kin return timestamps without the zone that their type has.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ZonedText;

impl Patch for ZonedText {
    fn for_other_options(&self) -> Option<Self> {
        Some(Self)
    }

    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let to = args.return_type().clone();
        let (DataType::Timestamp(_, Some(zone)), Some(ColumnarValue::Array(first))) = (&to, args.args.first()) else {
            return builtin.inner().invoke_with_args(args);
        };
        if !first.data_type().is_string() {
            return builtin.inner().invoke_with_args(args);
        }
        // An executor knows the session's zone only from the type.
        let mut options = ConfigOptions::default();
        options.execution.time_zone = Some(zone.to_string());
        let in_zone = builtin.inner().with_updated_config(&options);
        let instants = in_zone.as_ref().unwrap_or(builtin).inner().invoke_with_args(args)?;
        instants.cast_to(&DataType::Int64, None)?.cast_to(&to, None)
    }
}

/// `to_timestamp` of a float stops at the ends of the range, takes NaN for 1970, and shows rounding errors as nanoseconds.
#[derive(Debug, PartialEq, Eq, Hash)]
struct FloatSeconds;

impl Patch for FloatSeconds {
    fn for_other_options(&self) -> Option<Self> {
        Some(Self)
    }

    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if !matches!(args.args.as_slice(), [seconds] if seconds.data_type().is_floating()) {
            return ZonedText.invoke(builtin, args);
        }
        let seconds = cast(&args.args[0].to_array(args.number_rows)?, &DataType::Float64)?;
        let ticks = (seconds.as_primitive::<Float64Type>())
            .try_unary::<_, Int64Type, _>(|seconds| nanoseconds(seconds).ok_or_else(beyond_nanoseconds))?;
        Ok(ColumnarValue::Array(cast(&ticks, args.return_type())?))
    }
}

/// Rounded to microseconds.
fn nanoseconds(seconds: f64) -> Option<i64> {
    let micros = (seconds.fract() * 1e6).round_ties_even() as i64;
    (seconds as i64).checked_mul(1_000_000_000)?.checked_add(micros * 1000).filter(|_| seconds.is_finite())
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn canary_the_meanings_differ() {
        for (sql, right, wrong) in [
            ("SELECT array_remove([1, 2, 2], 2)", "[1]", "[1, 2]"),
            ("SELECT array_remove([1, NULL], NULL)", "[1]", "NULL"),
            ("SELECT array_replace([2, 2], 2, 3)", "[3, 3]", "[3, 2]"),
            ("SELECT encode('a', 'base64')", "YQ==", "YQ"),
            ("SELECT length(X'c3a9')", "2", "1"),
            (
                "SELECT to_timestamp(CAST('1700000000.123' AS DOUBLE))",
                "2023-11-14T22:13:20.123",
                "2023-11-14T22:13:20.122999808",
            ),
        ] {
            still_wrong(&[sql], &[right], Rows(&[wrong])).await;
        }
    }
}

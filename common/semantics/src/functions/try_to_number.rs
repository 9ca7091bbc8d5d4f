//! Snowflake's `try_to_number`: a `TRY_CAST` to the decimal type that its other arguments give.
use std::sync::Arc;

use arrow::{
    array::StringViewArray,
    compute::cast,
    datatypes::{DataType, Field, FieldRef},
};
use datafusion::{
    common::{Result, ScalarValue, internal_err, plan_err},
    logical_expr::{
        ColumnarValue, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
    },
};

use super::scalar::{bad_argument, texts};
use crate::dialect::spellings::respell;

const NAME: &str = "try_to_number";
const MOST_DIGITS: u8 = 38;

pub(super) fn function() -> Arc<ScalarUDF> {
    Arc::new(ScalarUDF::from(TryToNumber { signature: Signature::user_defined(Volatility::Immutable) }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct TryToNumber {
    signature: Signature,
}

impl ScalarUDFImpl for TryToNumber {
    fn name(&self) -> &str {
        NAME
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        match given {
            // A cast would hide that the others are literals.
            [_, digits @ ..] if digits.len() <= 2 && digits.iter().all(DataType::is_integer) => {
                Ok([DataType::Utf8View].into_iter().chain(digits.iter().cloned()).collect())
            }
            _ => plan_err!("{NAME} takes a string, and optionally a precision and a scale, but no format"),
        }
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        internal_err!("the type of {NAME} depends on the values of its arguments")
    }

    fn return_field_from_args(&self, call: ReturnFieldArgs) -> Result<FieldRef> {
        let digits = |at: usize, default: u8| -> Option<u8> {
            let Some(&literal) = call.scalar_arguments.get(at) else { return Some(default) };
            let Ok(ScalarValue::UInt8(digits)) = literal?.cast_to(&DataType::UInt8) else { return None };
            digits
        };
        match (digits(1, MOST_DIGITS), digits(2, 0)) {
            (Some(precision @ 1..=MOST_DIGITS), Some(scale)) if scale <= precision => {
                Ok(Arc::new(Field::new(NAME, DataType::Decimal128(precision, scale.cast_signed()), true)))
            }
            _ => Err(bad_argument(format!(
                "{NAME} takes a literal precision from 1 to {MOST_DIGITS}, and a literal scale from 0 to the precision"
            ))),
        }
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (strings, decimal) = (call.args[0].to_array(call.number_rows)?, call.return_type());
        let normalized = |text: &str| respell(text, decimal).unwrap_or_else(|| text.to_owned());
        let strings: StringViewArray = texts(&strings)?.iter().map(|text| text.map(normalized)).collect();
        Ok(ColumnarValue::Array(cast(&strings, decimal)?))
    }
}

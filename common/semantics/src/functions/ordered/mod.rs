//! Aggregates that choose one of their values by an order: `max_by`, `min_by`, `mode` and `quantile_disc`.
//!
//! They hold values in Arrow's row format, whose bytes compare as the values do, so one implementation serves all types.
mod extreme;
mod frequencies;

use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray},
    datatypes::{DataType, Field, FieldRef, Float32Type, Float64Type},
    row::{RowConverter, Rows, SortField},
};
use datafusion::{
    common::{Result, ScalarValue, plan_err},
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, Signature, Volatility,
        function::{AccumulatorArgs, StateFieldsArgs},
        utils::AggregateOrderSensitivity,
    },
};

use self::{extreme::Extreme, frequencies::Frequencies};

/// `mode() WITHIN GROUP (ORDER BY x DESC)`.
pub const MODE_DESCENDING: &str = "ancho_mode_descending";
/// `percentile_disc(p) WITHIN GROUP (ORDER BY x DESC)`.
pub const QUANTILE_DESCENDING: &str = "ancho_quantile_disc_descending";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Choice {
    /// The value beside the first key.
    ByKey,
    /// The first of the most frequent values.
    Mode,
    /// The value at a fraction of the rows.
    Quantile,
}

/// Each function with what it chooses, and whether its order is descending.
const FUNCTIONS: [(&str, Choice, bool); 10] = [
    ("min_by", Choice::ByKey, false),
    ("arg_min", Choice::ByKey, false),
    ("argmin", Choice::ByKey, false),
    ("max_by", Choice::ByKey, true),
    ("arg_max", Choice::ByKey, true),
    ("argmax", Choice::ByKey, true),
    ("mode", Choice::Mode, false),
    (MODE_DESCENDING, Choice::Mode, true),
    ("quantile_disc", Choice::Quantile, false),
    (QUANTILE_DESCENDING, Choice::Quantile, true),
];

/// Whether the aggregate of this name is one of these, which return a value of their first argument.
#[must_use]
pub fn is_ordered(function: &str) -> bool {
    FUNCTIONS.iter().any(|(name, ..)| *name == function)
}

/// The position of the argument by whose order the aggregate of this name chooses, if it is one of these.
#[must_use]
pub fn compared_argument(function: &str) -> Option<usize> {
    FUNCTIONS.iter().find(|(name, ..)| *name == function).map(|(_, choice, _)| usize::from(*choice == Choice::ByKey))
}

pub(super) fn aggregates() -> impl Iterator<Item = AggregateUDF> {
    FUNCTIONS.into_iter().map(|(name, choice, descending)| {
        let signature = Signature::user_defined(Volatility::Immutable);
        AggregateUDF::from(Ordered { name, choice, descending, signature })
    })
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Ordered {
    name: &'static str,
    choice: Choice,
    descending: bool,
    signature: Signature,
}

impl AggregateUDFImpl for Ordered {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        let plain = |given: &DataType| match given {
            DataType::Dictionary(_, values) => values.as_ref().clone(),
            DataType::Null => DataType::Int32,
            other => other.clone(),
        };
        match (self.choice, given) {
            (Choice::ByKey, [value, key]) => Ok(vec![plain(value), plain(key)]),
            (Choice::ByKey, _) => plan_err!("{} takes a value and a key to order by", self.name),
            (Choice::Mode, [value]) => Ok(vec![plain(value)]),
            (Choice::Mode, _) => plan_err!("mode takes one value"),
            (Choice::Quantile, [value, fraction]) if fraction.is_numeric() || fraction.is_null() => {
                Ok(vec![plain(value), DataType::Float64])
            }
            (Choice::Quantile, _) => plan_err!("quantile_disc takes a value and one fraction from 0 to 1"),
        }
    }

    fn return_type(&self, arguments: &[DataType]) -> Result<DataType> {
        Ok(arguments.first().cloned().unwrap_or(DataType::Null))
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let second = if self.choice == Choice::ByKey { DataType::LargeBinary } else { DataType::Float64 };
        let field = |part: &str, data_type| Arc::new(Field::new(format!("{}[{part}]", args.name), data_type, true));
        Ok(vec![field("values", DataType::LargeBinary), field("by", second)])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let data_type = args.return_field.data_type().clone();
        Ok(match self.choice {
            Choice::ByKey => Box::new(Extreme::new(data_type, self.descending)),
            choice => Box::new(Frequencies::new(data_type, choice, self.descending, args.is_distinct)),
        })
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}

fn encode(values: ArrayRef) -> Result<Rows> {
    Ok(RowConverter::new(vec![SortField::new(values.data_type().clone())])?.convert_columns(&[values])?)
}

fn encode_keys(values: &ArrayRef) -> Result<Rows> {
    encode(canonical(values))
}

/// How many of `count` values come before the one that `quantile_disc` returns.
pub(super) fn quantile_rank(fraction: f64, count: u64) -> u64 {
    // 0.07 of 100 rows are 7, though the product of the doubles is a little more.
    ((fraction * count as f64 * (1.0 - 2.0 * f64::EPSILON)).ceil() as u64).saturating_sub(1)
}

/// The values with one zero and one NaN, which is the largest value.
pub(super) fn canonical(values: &ArrayRef) -> ArrayRef {
    match values.data_type() {
        DataType::Float32 => {
            let floats = values.as_primitive::<Float32Type>();
            Arc::new(floats.unary::<_, Float32Type>(|v| if v.is_nan() { f32::NAN } else { v + 0.0 }))
        }
        DataType::Float64 => {
            let floats = values.as_primitive::<Float64Type>();
            Arc::new(floats.unary::<_, Float64Type>(|v| if v.is_nan() { f64::NAN } else { v + 0.0 }))
        }
        _ => Arc::clone(values),
    }
}

fn decode(bytes: Option<&[u8]>, data_type: &DataType) -> Result<ScalarValue> {
    let Some(bytes) = bytes else { return ScalarValue::try_from(data_type) };
    let converter = RowConverter::new(vec![SortField::new(data_type.clone())])?;
    let parser = converter.parser();
    let columns = converter.convert_rows([parser.parse(bytes)])?;
    let value = ScalarValue::try_from_array(&columns[0], 0)?;
    // Dictionaries inside come back as their values.
    if columns[0].data_type() == data_type { Ok(value) } else { value.cast_to(data_type) }
}

//! Builds batches from documents.
use std::{collections::HashMap, mem};

use ancho_common::{
    convert::type_name,
    error::{Error, Result},
};
use arrow::{
    array::{RecordBatch, RecordBatchOptions, new_empty_array},
    compute::kernels::cast_utils::string_to_datetime,
    datatypes::{DataType, SchemaRef, TimeUnit},
};
use datafusion::common::ScalarValue;

use super::value::{EXTRA, Value, object};

const MICROS_PER_DAY: i64 = 86_400_000_000;

pub(crate) struct Rows {
    schema: SchemaRef,
    /// All columns of the table but [`EXTRA`], with their places in `schema`.
    places: HashMap<String, Option<usize>>,
    extra: Option<usize>,
    misfits_as_null: bool,
    columns: Vec<Vec<Option<ScalarValue>>>,
    rows: usize,
    bytes: usize,
}

impl Rows {
    /// For the columns `schema` of a table that has `columns`.
    pub(crate) fn new(schema: SchemaRef, columns: &[String]) -> Self {
        let read = schema.fields().iter().enumerate().map(|(place, field)| (field.name().clone(), Some(place)));
        let mut places: HashMap<_, _> = columns.iter().map(|name| (name.clone(), None)).chain(read).collect();
        let extra = places.remove(EXTRA).flatten();
        let columns = vec![Vec::new(); schema.fields().len()];
        Self { schema, places, extra, misfits_as_null: false, columns, rows: 0, bytes: 0 }
    }

    /// Whether a value that does not fit its column is NULL there, and kept in [`EXTRA`].
    pub(crate) fn misfits_as_null(self, misfits_as_null: bool) -> Self {
        Self { misfits_as_null, ..self }
    }

    pub(crate) fn has_column(&self, name: &str) -> bool {
        self.places.contains_key(name)
    }

    /// # Errors
    /// `OutOfRange` if a value does not fit its column. Nothing is appended then.
    pub(crate) fn append(&mut self, document: &[(String, Value)]) -> Result<()> {
        let (mut row, mut extra) = (vec![None::<ScalarValue>; self.columns.len()], Vec::new());
        for field @ (name, value) in document {
            match self.places.get(name).copied() {
                _ if *value == Value::Null => {}
                Some(None) => {}
                Some(Some(place)) if row[place].is_none() => {
                    let data_type = self.schema.field(place).data_type();
                    row[place] = convert(value, data_type);
                    match row[place] {
                        Some(_) => {}
                        None if self.misfits_as_null => extra.push(field),
                        None => return Err(misfit(name, value, data_type)),
                    }
                }
                _ => extra.push(field),
            }
        }
        if let Some(place) = self.extra.filter(|_| !extra.is_empty()) {
            let (json, data_type) = (Value::Text(object(extra.into_iter())), self.schema.field(place).data_type());
            row[place] = Some(convert(&json, data_type).ok_or_else(|| misfit(EXTRA, &json, data_type))?);
        }
        for (column, value) in self.columns.iter_mut().zip(row) {
            self.bytes += value.as_ref().map_or(size_of::<ScalarValue>(), ScalarValue::size);
            column.push(value);
        }
        self.rows += 1;
        Ok(())
    }

    pub(crate) fn len(&self) -> usize {
        self.rows
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rows == 0
    }

    /// The memory that the rows take.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The rows since the last call.
    pub(crate) fn finish(&mut self) -> Result<RecordBatch> {
        let mut arrays = Vec::new();
        for (values, field) in self.columns.iter_mut().zip(self.schema.fields()) {
            let null = ScalarValue::try_from(field.data_type())?;
            let values = mem::take(values).into_iter().map(|value| value.unwrap_or_else(|| null.clone()));
            arrays.push(if self.rows == 0 {
                new_empty_array(field.data_type())
            } else {
                ScalarValue::iter_to_array(values)?
            });
        }
        self.bytes = 0;
        let options = RecordBatchOptions::new().with_row_count(Some(mem::take(&mut self.rows)));
        Ok(RecordBatch::try_new_with_options(self.schema.clone(), arrays, &options)?)
    }
}

fn misfit(name: &str, value: &Value, data_type: &DataType) -> Error {
    let text = value.text();
    Error::out_of_range(format!(
        "field `{name}` has the value {:?}, which is no {}; declare another type in `columns`, or set \
         `unsupported_value_action: set_null`",
        &text[..text.floor_char_boundary(40)],
        type_name(data_type)
    ))
}

/// `None` if that would change the value.
pub(crate) fn convert(value: &Value, to: &DataType) -> Option<ScalarValue> {
    let scalar = match (value, to) {
        (Value::Null, _) => return ScalarValue::try_from(to).ok(),
        (_, DataType::Utf8View) => ScalarValue::Utf8View(Some(value.text().into_owned())),
        _ if to.is_string() => ScalarValue::Utf8(Some(value.text().into_owned())),
        (Value::Bool(value), DataType::Boolean) => ScalarValue::Boolean(Some(*value)),
        (Value::Int(value), _) if to.is_integer() => ScalarValue::Int64(Some(*value)),
        _ if to.is_integer() => ScalarValue::Decimal128(Some(units(value, 38, 0)?), 38, 0),
        (_, DataType::Float64) => ScalarValue::Float64(Some(value.float()?)),
        (_, DataType::Float32) => {
            let (double, single) = value.float().map(|double| (double, double as f32))?;
            let is_same = f64::from(single) == double || single.to_string() == double.to_string();
            ScalarValue::Float32(Some(is_same.then_some(single)?))
        }
        (_, DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale)) => {
            let precision = (*precision).min(38);
            ScalarValue::Decimal128(Some(units(value, precision, *scale)?), precision, *scale)
        }
        (Value::Binary(bytes), DataType::Binary | DataType::LargeBinary | DataType::BinaryView) => {
            ScalarValue::Binary(Some(bytes.clone()))
        }
        (_, DataType::Date32) => ScalarValue::Date32(Some(ticks(value, MICROS_PER_DAY)?.try_into().ok()?)),
        (_, DataType::Timestamp(unit, zone)) => match unit {
            TimeUnit::Second => ScalarValue::TimestampSecond(Some(ticks(value, 1_000_000)?), zone.clone()),
            TimeUnit::Millisecond => ScalarValue::TimestampMillisecond(Some(ticks(value, 1000)?), zone.clone()),
            _ => ScalarValue::TimestampMicrosecond(Some(ticks(value, 1)?), zone.clone()),
        },
        (Value::Array(items), DataType::List(item)) => {
            let items: Vec<_> = items.iter().map(|value| convert(value, item.data_type())).collect::<Option<_>>()?;
            ScalarValue::List(ScalarValue::new_list_nullable(&items, item.data_type()))
        }
        _ => return None,
    };
    if scalar.data_type() == *to { Some(scalar) } else { scalar.cast_to(to).ok() }
}

fn units(value: &Value, precision: u8, scale: i8) -> Option<i128> {
    let (units, own) = value.decimal()?;
    let units = units.checked_mul(10_i128.checked_pow(u32::try_from(scale).ok()?.checked_sub(own)?)?)?;
    (units.unsigned_abs() < 10_u128.pow(precision.into())).then_some(units)
}

/// A time in units of `micros`. JSON has times as strings.
fn ticks(value: &Value, micros: i64) -> Option<i64> {
    let time = match value {
        Value::Timestamp(time) => *time,
        Value::Text(text) => {
            let time = string_to_datetime(&chrono::Utc, text).ok()?;
            time.timestamp_subsec_nanos().is_multiple_of(1000).then(|| time.timestamp_micros())?
        }
        _ => return None,
    };
    (time % micros == 0).then_some(time / micros)
}

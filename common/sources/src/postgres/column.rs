//! Builds an Arrow array from values in PostgreSQL's binary form, as `COPY` sends them, or in the text form of `pgoutput`.
use std::{mem, sync::Arc};

use ancho_core::{
    calendar::written_intervals,
    error::{Error, Result},
};
use arrow::{
    array::{ArrayData, ArrayRef, BooleanArray, NullBufferBuilder, make_array},
    buffer::{Buffer, MutableBuffer},
    datatypes::{ArrowNativeTypeOp, DECIMAL128_MAX_PRECISION, DataType, IntervalMonthDayNano, i256},
    error::ArrowError,
};

use super::{
    text,
    types::{PgType, UNCONSTRAINED, WIDE},
    values::{self, BadValue, Decoded, exactly, take, take_value},
};
use crate::{decimal, unsupported::UnsupportedValues};

/// The last timestamp that a table holds.
const END_OF_99999: i64 = 3_093_527_980_799_999_999;
const INFINITE: BadValue = BadValue::Unrepresentable("an infinite value (it needs `pg_types: native`)");
/// It is never read as NULL, since the failure makes the scheduler widen the column.
const OUTGROWN: BadValue = BadValue::Unrepresentable("a number that needs more digits");

/// The values of one column. After an error it must not be used.
#[derive(Debug)]
pub(super) struct ColumnBuilder {
    name: String,
    buffers: Buffers,
    unsupported: UnsupportedValues,
}

impl ColumnBuilder {
    pub(super) fn new(name: &str, pg_type: &PgType) -> Self {
        let unsupported = UnsupportedValues::default();
        Self { name: name.to_owned(), buffers: Buffers::new(pg_type, &unsupported), unsupported }
    }

    /// An empty builder that follows the choice of a dataset.
    pub(super) fn with(self, unsupported: UnsupportedValues) -> Self {
        Self { name: self.name, buffers: Buffers::new(&self.buffers.pg_type, &unsupported), unsupported }
    }

    /// Appends a value, or NULL.
    ///
    /// # Errors
    /// `OutOfRange`, naming the column, if the Arrow type cannot hold the value exactly.
    #[inline]
    pub(super) fn append(&mut self, value: Option<&[u8]>) -> Result<()> {
        self.buffers.append(value, Buffers::decode).map_err(|cause| {
            let number = value.filter(|_| self.buffers.data_type.is_decimal());
            self.refused(cause, number.and_then(|bytes| text::of_numeric(bytes).ok()).as_deref())
        })
    }

    /// The same for a value in text form.
    pub(super) fn append_text(&mut self, value: Option<&[u8]>) -> Result<()> {
        let value = value.map(str::from_utf8).transpose().map_err(|_| self.refused(BadValue::Malformed, None))?;
        self.buffers.append(value, Buffers::parse).map_err(|cause| self.refused(cause, value))
    }

    /// The values since the last call, as an array of [`PgType::data_type`].
    pub(super) fn finish(&mut self) -> Result<ArrayRef> {
        self.buffers.finish().map_err(|error| Error::invalid(format!("column `{}`: {error}", self.name)))
    }

    #[cold]
    fn refused(&self, cause: BadValue, value: Option<&str>) -> Error {
        let (name, data_type) = (&self.name, &self.buffers.data_type);
        let malformed = || Error::invalid(format!("column `{name}` has a value that is not a {data_type}"));
        let BadValue::Unrepresentable(what) = cause else { return malformed() };
        let value = value.filter(|value| !what.ends_with(value));
        let shown = value.map_or_else(|| what.to_owned(), |value| format!("{what}: {value}"));
        if cause == OUTGROWN {
            return Error::out_of_range(format!(
                "column `{name}` has {shown}; if the dataset does not widen it, declare DECIMAL(76, 24) in `columns`"
            ));
        }
        let Err(mut error) = self.unsupported.admit(name, &shown, data_type) else { return malformed() };
        error.message.push_str("; `columns` can also declare another type, such as VARCHAR");
        error
    }
}

#[derive(Debug)]
struct Buffers {
    pg_type: PgType,
    data_type: DataType,
    /// The bytes of a value; `None` for the types that have offsets.
    width: Option<usize>,
    nulls: NullBufferBuilder,
    values: MutableBuffer,
    offsets: Vec<i32>,
    /// The elements of arrays.
    items: Option<Box<Buffers>>,
    scratch: String,
    unsupported: UnsupportedValues,
}

impl Buffers {
    fn new(pg_type: &PgType, unsupported: &UnsupportedValues) -> Self {
        let data_type = pg_type.data_type();
        Self {
            pg_type: pg_type.clone(),
            width: if *pg_type == PgType::Bool { Some(1) } else { data_type.primitive_width() },
            data_type,
            nulls: NullBufferBuilder::new(0),
            values: MutableBuffer::new(0),
            offsets: vec![0],
            items: match pg_type {
                PgType::Array(item) => Some(Box::new(Self::new(item, unsupported))),
                PgType::Vector => Some(Box::new(Self::new(&PgType::Float4, unsupported))),
                _ => None,
            },
            scratch: String::new(),
            unsupported: unsupported.clone(),
        }
    }

    /// `read` writes nothing of a value that it finds unrepresentable.
    fn append<V>(&mut self, value: Option<V>, read: impl FnOnce(&mut Self, V) -> Decoded<()>) -> Decoded<()> {
        let is_valid = match value.map(|value| read(self, value)) {
            Some(Ok(())) => true,
            Some(Err(cause @ BadValue::Unrepresentable(_))) if cause != OUTGROWN && self.unsupported.sets_null() => {
                false
            }
            Some(Err(cause)) => return Err(cause),
            None => false,
        };
        if !is_valid {
            self.values.extend_zeros(self.width.unwrap_or(0));
        }
        self.nulls.append(is_valid);
        if self.width.is_none() {
            let end = self.items.as_ref().map_or(self.values.len(), |items| items.nulls.len());
            self.offsets.push(i32::try_from(end).map_err(|_| BadValue::Unrepresentable("a value of about 2 GiB"))?);
        }
        Ok(())
    }

    fn decode(&mut self, bytes: &[u8]) -> Decoded<()> {
        let out = &mut self.values;
        match self.pg_type {
            PgType::Bool => out.push(u8::from_be_bytes(exactly(bytes)?)),
            PgType::Int2 => out.push(u16::from_be_bytes(exactly(bytes)?)),
            PgType::Int4 | PgType::Oid | PgType::Float4 => out.push(u32::from_be_bytes(exactly(bytes)?)),
            PgType::Int8 | PgType::Float8 => out.push(u64::from_be_bytes(exactly(bytes)?)),
            PgType::Numeric { precision, scale } if precision <= DECIMAL128_MAX_PRECISION => {
                let number = values::numeric::<i128>(bytes, precision, scale);
                out.push(number.map_err(|cause| or_outgrown(cause, &self.pg_type, |wide| wide.decode(bytes)))?);
            }
            PgType::Numeric { precision, scale } => out.push(values::numeric::<i256>(bytes, precision, scale)?),
            PgType::Rounded { precision, scale } if precision <= DECIMAL128_MAX_PRECISION => {
                let number = rounded::<i128>(bytes, precision, scale);
                out.push(number.map_err(|cause| or_outgrown(cause, &self.pg_type, |wide| wide.decode(bytes)))?);
            }
            PgType::Rounded { precision, scale } => out.push(rounded::<i256>(bytes, precision, scale)?),
            PgType::Money { .. } => out.push(i128::from(i64::from_be_bytes(exactly(bytes)?))),
            PgType::Text | PgType::Char | PgType::Label | PgType::Document | PgType::Printed | PgType::Bytea => {
                out.extend_from_slice(bytes);
            }
            PgType::TrimmedChar => {
                let length = bytes.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1);
                out.extend_from_slice(&bytes[..length]);
            }
            // The first byte is the format's version.
            PgType::Jsonb => out.extend_from_slice(bytes.strip_prefix(b"\x01").ok_or(BadValue::Malformed)?),
            PgType::Date => out.push(match i32::from_be_bytes(exactly(bytes)?) {
                i32::MIN | i32::MAX if self.unsupported.includes_infinity() => return Err(INFINITE),
                end @ (i32::MIN | i32::MAX) => end.signum() * i32::MAX,
                _ => values::date(bytes)?,
            }),
            PgType::Time => out.push(values::time(bytes)?),
            PgType::Timestamp | PgType::TimestampTz => out.push(match i64::from_be_bytes(exactly(bytes)?) {
                i64::MIN | i64::MAX if self.unsupported.includes_infinity() => return Err(INFINITE),
                end @ (i64::MIN | i64::MAX) => end.signum() * i64::MAX,
                _ => match values::timestamp(bytes) {
                    Ok(micros @ ..=END_OF_99999) => micros,
                    _ => return Err(BadValue::Unrepresentable("a timestamp after the year 99999")),
                },
            }),
            PgType::NativeInterval => {
                let mut rest = bytes;
                let (micros, days) = (i64::from_be_bytes(take(&mut rest)?), i32::from_be_bytes(take(&mut rest)?));
                out.push(interval((i32::from_be_bytes(exactly(rest)?), days, micros))?);
            }
            PgType::Vector => {
                let items = self.items.as_mut().ok_or(BadValue::Malformed)?;
                // The first four bytes have the length.
                bytes.chunks(4).skip(1).try_for_each(|item| items.append(Some(item), Self::decode))?;
            }
            PgType::TimeTz => self.print(values::time_with_zone, bytes)?,
            PgType::Interval => self.print(values::interval, bytes)?,
            PgType::Uuid => self.print(values::uuid, bytes)?,
            PgType::Inet => self.print(values::inet, bytes)?,
            PgType::MacAddress => self.print(values::mac_address, bytes)?,
            PgType::Bits => self.print(values::bits, bytes)?,
            PgType::Array(_) => self.items.as_mut().ok_or(BadValue::Malformed)?.append_elements(bytes)?,
        }
        Ok(())
    }

    fn parse(&mut self, value: &str) -> Decoded<()> {
        let out = &mut self.values;
        match self.pg_type {
            PgType::Bool => out.push(u8::from(value == "t")),
            PgType::Int2 => out.push(text::parse::<i16>(value)?),
            PgType::Int4 => out.push(text::parse::<i32>(value)?),
            PgType::Int8 => out.push(text::parse::<i64>(value)?),
            PgType::Oid => out.push(text::parse::<u32>(value)?),
            PgType::Float4 => out.push(text::parse::<f32>(value)?),
            PgType::Float8 => out.push(text::parse::<f64>(value)?),
            PgType::Numeric { precision, scale } | PgType::Rounded { precision, scale } => {
                let rounds = matches!(self.pg_type, PgType::Rounded { .. });
                match precision <= DECIMAL128_MAX_PRECISION {
                    true => {
                        let number = decimal::parse::<i128>(value, precision, scale, rounds);
                        out.push(number.map_err(|cause| or_outgrown(cause, &self.pg_type, |wide| wide.parse(value)))?);
                    }
                    false => out.push(decimal::parse::<i256>(value, precision, scale, rounds)?),
                }
            }
            PgType::Money { .. } => out.push(text::money(value)?),
            PgType::Bytea => {
                let bytes = value.strip_prefix("\\x").and_then(|digits| hex::decode(digits).ok());
                out.extend_from_slice(bytes.ok_or(BadValue::Malformed)?.as_slice());
            }
            PgType::TrimmedChar => self.decode(value.as_bytes())?,
            PgType::Date => self.decode(&text::date(value)?.to_be_bytes())?,
            PgType::Time => self.decode(&text::time(value)?.to_be_bytes())?,
            PgType::Timestamp | PgType::TimestampTz => self.decode(&text::timestamp(value)?.to_be_bytes())?,
            PgType::NativeInterval => out.push(written_intervals::parse(value).ok_or(LONG_INTERVAL)?),
            PgType::Inet => out.extend_from_slice(text::inet(value)?.as_bytes()),
            PgType::Array(_) => {
                let items = self.items.as_mut().ok_or(BadValue::Malformed)?;
                text::elements(value, |item| items.append(item, Self::parse))?;
            }
            PgType::Vector => {
                let items = self.items.as_mut().ok_or(BadValue::Malformed)?;
                value.trim_matches(['[', ']']).split(',').try_for_each(|item| items.append(Some(item), Self::parse))?;
            }
            PgType::Text
            | PgType::Char
            | PgType::Label
            | PgType::Document
            | PgType::Jsonb
            | PgType::TimeTz
            | PgType::Interval
            | PgType::Uuid
            | PgType::MacAddress
            | PgType::Bits
            | PgType::Printed => out.extend_from_slice(value.as_bytes()),
        }
        Ok(())
    }

    fn print(&mut self, print: fn(&[u8], &mut String) -> Decoded<()>, bytes: &[u8]) -> Decoded<()> {
        self.scratch.clear();
        print(bytes, &mut self.scratch)?;
        self.values.extend_from_slice(self.scratch.as_bytes());
        Ok(())
    }

    fn append_elements(&mut self, mut array: &[u8]) -> Decoded<()> {
        let dimensions = i32::from_be_bytes(take(&mut array)?);
        let _flags_and_type: [u8; 8] = take(&mut array)?;
        match dimensions {
            0 => return Ok(()),
            1 => {}
            _ => return Err(text::DIMENSIONS),
        }
        let length = i32::from_be_bytes(take(&mut array)?);
        if i32::from_be_bytes(take(&mut array)?) != 1 {
            return Err(text::FIRST_INDEX);
        }
        for _ in 0..length {
            self.append(take_value(&mut array)?, Self::decode)?;
        }
        Ok(())
    }

    fn finish(&mut self) -> Result<ArrayRef, ArrowError> {
        let rows = self.nulls.len();
        let nulls = self.nulls.finish();
        // The next batch is probably as large.
        let next = MutableBuffer::with_capacity(self.values.len());
        let values = Buffer::from(mem::replace(&mut self.values, next));
        if self.pg_type == PgType::Bool {
            return Ok(Arc::new(BooleanArray::new(values.iter().map(|byte| *byte != 0).collect(), nulls)));
        }
        let mut data = ArrayData::builder(self.data_type.clone()).len(rows).nulls(nulls);
        if self.width.is_none() {
            data = data.add_buffer(Buffer::from_slice_ref(&self.offsets));
            self.offsets.truncate(1);
        }
        data = match &mut self.items {
            Some(items) => data.add_child_data(items.finish()?.to_data()),
            None => data.add_buffer(values),
        };
        // This validates the text as UTF-8, all at once.
        Ok(make_array(data.build()?))
    }
}

/// Why a number was refused: [`OUTGROWN`] if its column has a wider type, and `read` succeeds in that.
#[cold]
fn or_outgrown(cause: BadValue, own: &PgType, read: impl FnOnce(&mut Buffers) -> Decoded<()>) -> BadValue {
    let wide = match own {
        _ if *own == UNCONSTRAINED => WIDE,
        _ if *own == UNCONSTRAINED.in_key() => WIDE.in_key(),
        _ => return cause,
    };
    if read(&mut Buffers::new(&wide, &UnsupportedValues::default())).is_ok() { OUTGROWN } else { cause }
}

fn rounded<T: ArrowNativeTypeOp + From<i32>>(bytes: &[u8], precision: u8, scale: i8) -> Decoded<T> {
    values::numeric(bytes, precision, scale)
        .or_else(|_| decimal::parse(&text::of_numeric(bytes)?, precision, scale, true))
}

const LONG_INTERVAL: BadValue = BadValue::Unrepresentable("an interval that is infinite or has over 2,562,047 hours");

fn interval((months, days, micros): (i32, i32, i64)) -> Decoded<IntervalMonthDayNano> {
    Ok(IntervalMonthDayNano::new(months, days, micros.checked_mul(1000).ok_or(LONG_INTERVAL)?))
}

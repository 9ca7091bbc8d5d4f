//! Writes the values of a column in PostgreSQL's text or binary form.
use std::{ops::Range, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, AsArray, BinaryArray, BinaryBuilder, timezone::Tz},
    buffer::{BooleanBuffer, NullBuffer, OffsetBuffer, ScalarBuffer},
    compute::{CastOptions, cast_with_options},
    datatypes::*,
    json::writer::{EncoderOptions, make_encoder},
};
use uuid::Uuid;

use super::{
    Base, Format, PgType,
    binary::{DAY, EPOCH_DAYS},
    print,
};
use crate::{
    runtime::error::{Condition, Error, Result},
    values::{
        calendar::{
            infinity,
            instants::{datetime, is_utc, nanoseconds, tick},
            offsets::{offset_at, parse_zone},
        },
        dialect::{Declared, NUMERIC, QUOTIENT, quotient_scale},
    },
};

/// A column that is ready to be written. Times are truncated to microseconds.
pub struct Encoder {
    values: Values,
    nulls: Option<NullBuffer>,
    pg_type: PgType,
    format: Format,
    trims_decimals: bool,
    is_quotient: bool,
    /// The characters that a `char(n)` is padded to.
    width: usize,
}

enum Values {
    Bool(BooleanBuffer),
    Signed(ScalarBuffer<i64>),
    Unsigned(ScalarBuffer<u64>),
    Float4(ScalarBuffer<f32>),
    Float8(ScalarBuffer<f64>),
    Decimal(ScalarBuffer<i128>, i8),
    WideDecimal(ScalarBuffer<i256>, i8),
    Bytes(BinaryArray),
    Date(ScalarBuffer<i32>),
    Time(ScalarBuffer<i64>, TimeUnit),
    Timestamp(ScalarBuffer<i64>, TimeUnit, Option<Tz>),
    Duration(ScalarBuffer<i64>, TimeUnit),
    Interval(ScalarBuffer<IntervalMonthDayNano>),
    List(OffsetBuffer<i32>, Box<Encoder>),
}

impl Encoder {
    /// `pg_type` is that of the column's field, and `zone` the session's; `None` is UTC.
    pub fn new(array: &ArrayRef, pg_type: PgType, format: Format, zone: Option<&str>) -> Result<Self> {
        use DataType::*;
        let through = |plain: &DataType| Self::new(&cast(array, plain)?, pg_type, format, zone);
        let values = match array.data_type() {
            Boolean => Values::Bool(array.as_boolean().values().clone()),
            UInt64 => Values::Unsigned(natives::<UInt64Type>(array)?),
            integer if integer.is_integer() => Values::Signed(natives::<Int64Type>(array)?),
            Float16 | Float32 => Values::Float4(natives::<Float32Type>(array)?),
            Float64 => Values::Float8(natives::<Float64Type>(array)?),
            Decimal32(precision, scale) | Decimal64(precision, scale) => {
                return through(&Decimal128(*precision, *scale));
            }
            Decimal128(_, scale) => Values::Decimal(array.as_primitive::<Decimal128Type>().values().clone(), *scale),
            Decimal256(_, scale) => {
                Values::WideDecimal(array.as_primitive::<Decimal256Type>().values().clone(), *scale)
            }
            Utf8 => Values::Bytes(array.as_string::<i32>().clone().into()),
            Binary => Values::Bytes(array.as_binary::<i32>().clone()),
            LargeBinary | BinaryView | FixedSizeBinary(_) => return through(&Binary),
            Date32 | Date64 => Values::Date(natives::<Date32Type>(array)?),
            Time32(_) => return through(&Time64(TimeUnit::Microsecond)),
            Time64(unit) => Values::Time(natives::<Int64Type>(array)?, *unit),
            Timestamp(unit, own) => {
                let zone = zone.filter(|_| own.is_some() && !is_utc(zone)).map(parse_zone).transpose()?;
                Values::Timestamp(natives::<Int64Type>(array)?, *unit, zone)
            }
            Duration(unit) => Values::Duration(natives::<Int64Type>(array)?, *unit),
            Interval(_) => Values::Interval(natives::<IntervalMonthDayNanoType>(array)?),
            List(item) => {
                let (list, is_nested) = (array.as_list::<i32>(), PgType::of(item).array);
                // A slice shares the elements of the whole array.
                let (first, last) = (list.offsets()[0] as usize, list.offsets()[list.len()] as usize);
                let element = pg_type.element().filter(|_| !is_nested).unwrap_or(pg_type);
                let items = Self::new(&list.values().slice(first, last - first), element, format, zone)?;
                Values::List(OffsetBuffer::from_lengths(list.offsets().lengths()), Box::new(items))
            }
            LargeList(item) | FixedSizeList(item, _) | ListView(item) | LargeListView(item) => {
                return through(&DataType::new_list(item.data_type().clone(), true));
            }
            Dictionary(_, values) => return through(values),
            RunEndEncoded(_, values) => return through(values.data_type()),
            Struct(_) | Map(..) => Values::Bytes(json(array)?),
            _ => return through(&Utf8),
        };
        Ok(Self {
            values,
            nulls: array.logical_nulls(),
            pg_type,
            format,
            trims_decimals: *array.data_type() == NUMERIC,
            is_quotient: *array.data_type() == QUOTIENT,
            width: 0,
        })
    }

    /// For the values of a result's column.
    pub fn of_field(array: &ArrayRef, field: &Field, format: Format, zone: Option<&str>) -> Result<Self> {
        let width = if let Some(Declared::Char(Some(width))) = Declared::of(field) { width as usize } else { 0 };
        Ok(Self { width, ..Self::new(array, PgType::of(field), format, zone)? })
    }

    /// Leaves out the zeros that end the fraction of a decimal.
    pub fn trim_decimals(&mut self) {
        self.trims_decimals = true;
        if let Values::List(_, items) = &mut self.values {
            items.trim_decimals();
        }
    }

    #[inline]
    #[must_use]
    pub fn is_null(&self, row: usize) -> bool {
        self.nulls.as_ref().is_some_and(|nulls| nulls.is_null(row))
    }

    /// Whether `has` may hold for the text of a value. It must ask whether any byte is in some set.
    pub fn may_have(&self, has: impl Fn(&[u8]) -> bool) -> bool {
        match &self.values {
            Values::Bytes(values) if self.pg_type.base != Base::Bytea => {
                let offsets = values.value_offsets();
                has(b" ") || has(&values.value_data()[offsets[0] as usize..offsets[values.len()] as usize])
            }
            Values::Bytes(_) | Values::Duration(..) | Values::Interval(_) | Values::List(..) => true,
            _ => has(b"0123456789+-.:e NaN Infinity BC t f"),
        }
    }

    /// Appends a value that is not NULL.
    #[inline]
    pub fn write(&self, row: usize, out: &mut Vec<u8>) -> Result<()> {
        match self.format {
            Format::Text => self.text(row, out),
            Format::Binary => self.binary(row, out),
        }
    }

    /// Appends a value after its length, or -1 for NULL.
    #[inline]
    pub fn write_field(&self, row: usize, out: &mut Vec<u8>) -> Result<()> {
        if self.is_null(row) {
            out.extend_from_slice(&(-1_i32).to_be_bytes());
            return Ok(());
        }
        with_length(out, 0, |out| self.write(row, out))
    }

    fn text(&self, row: usize, out: &mut Vec<u8>) -> Result<()> {
        match &self.values {
            Values::Bool(values) => out.push(if values.value(row) { b't' } else { b'f' }),
            Values::Signed(values) => print::integer(values[row], out),
            Values::Unsigned(values) => print::integer(values[row], out),
            Values::Float4(values) => print::float4(values[row], out),
            Values::Float8(values) => print::float8(values[row], out),
            Values::Decimal(values, scale) => match i64::try_from(values[row]) {
                Ok(narrow) => self.decimal(itoa::Buffer::new().format(narrow), *scale, out),
                Err(_) => self.decimal(itoa::Buffer::new().format(values[row]), *scale, out),
            },
            Values::WideDecimal(values, scale) => self.decimal(&values[row].to_string(), *scale, out),
            Values::Bytes(values) if self.pg_type.base == Base::Bytea => {
                out.extend_from_slice(b"\\x");
                let (value, start) = (values.value(row), out.len());
                out.resize(start + 2 * value.len(), 0);
                self.in_range(hex::encode_to_slice(value, &mut out[start..]).ok())?;
            }
            Values::Bytes(values) => self.padded(values.value(row), out),
            Values::Date(values) if values[row].wrapping_abs() == i32::MAX => {
                out.extend_from_slice(infinity::text(values[row].into()).as_bytes())
            }
            Values::Timestamp(values, unit, _)
                if values[row].wrapping_abs() == i64::MAX && *unit != TimeUnit::Nanosecond =>
            {
                out.extend_from_slice(infinity::text(values[row]).as_bytes())
            }
            Values::Date(values) => print::date(values[row].into(), out, |_| {}),
            Values::Time(values, unit) => print::clock(self.micros(values[row], *unit)?.unsigned_abs(), out),
            Values::Timestamp(values, unit, zone) => {
                self.timestamp(self.micros(values[row], *unit)?, zone.as_ref(), out)?
            }
            Values::Duration(values, unit) => {
                let micros = self.micros(values[row], *unit)?;
                self.interval(0, (micros / DAY) as i32, micros % DAY, out);
            }
            Values::Interval(values) => {
                self.interval(values[row].months, values[row].days, values[row].nanoseconds / 1000, out)
            }
            Values::List(offsets, items) => {
                // A vector of the catalog is written as `1 2`.
                let (rows, is_array) = (offsets[row] as usize..offsets[row + 1] as usize, self.pg_type.array);
                out.extend(is_array.then_some(b'{'));
                for item in rows.clone() {
                    out.extend((item > rows.start).then_some(if is_array { b',' } else { b' ' }));
                    items.element(item, out)?;
                }
                out.extend(is_array.then_some(b'}'));
            }
        }
        Ok(())
    }

    fn binary(&self, row: usize, out: &mut Vec<u8>) -> Result<()> {
        match &self.values {
            Values::Bool(values) => out.push(values.value(row).into()),
            Values::Signed(values) => self.integer(values[row], out)?,
            Values::Unsigned(values) => self.integer(self.in_range(values[row].try_into().ok())?, out)?,
            Values::Float4(values) => out.extend_from_slice(&values[row].to_be_bytes()),
            Values::Float8(values) => out.extend_from_slice(&values[row].to_be_bytes()),
            Values::Bytes(values) => self.bytes(values.value(row), out)?,
            // PostgreSQL's `-infinity` is the least integer.
            Values::Date(values) if values[row].wrapping_abs() == i32::MAX => {
                out.extend_from_slice(&values[row].saturating_mul(2).to_be_bytes())
            }
            Values::Timestamp(values, unit, _)
                if values[row].wrapping_abs() == i64::MAX && *unit != TimeUnit::Nanosecond =>
            {
                out.extend_from_slice(&values[row].saturating_mul(2).to_be_bytes())
            }
            Values::Date(values) => {
                out.extend_from_slice(&self.in_range(values[row].checked_sub(EPOCH_DAYS))?.to_be_bytes())
            }
            Values::Time(values, unit) => out.extend_from_slice(&self.micros(values[row], *unit)?.to_be_bytes()),
            Values::Timestamp(values, unit, _) => {
                let micros = self.micros(values[row], *unit)?.checked_sub(i64::from(EPOCH_DAYS) * DAY);
                out.extend_from_slice(&self.in_range(micros)?.to_be_bytes());
            }
            Values::List(..) => self.array(row, out)?,
            // These choose their form once they are taken apart.
            Values::Decimal(..) | Values::WideDecimal(..) | Values::Duration(..) | Values::Interval(_) => {
                self.text(row, out)?
            }
        }
        Ok(())
    }

    #[inline]
    fn in_range<T>(&self, value: Option<T>) -> Result<T> {
        value.ok_or_else(|| self.out_of_range())
    }

    #[cold]
    fn out_of_range(&self) -> Error {
        Error::out_of_range(format!("a value is out of range for {}; cast it to text", self.pg_type.sql_name(-1)))
    }

    #[inline]
    fn micros(&self, ticks: i64, unit: TimeUnit) -> Result<i64> {
        match unit {
            TimeUnit::Nanosecond => Ok(ticks.div_euclid(1000)),
            _ => self.in_range(ticks.checked_mul(tick(unit) / 1000)),
        }
    }

    #[inline]
    fn integer(&self, value: i64, out: &mut Vec<u8>) -> Result<()> {
        match self.pg_type.base {
            Base::Int8 => out.extend_from_slice(&value.to_be_bytes()),
            Base::Int4 => out.extend_from_slice(&self.in_range(i32::try_from(value).ok())?.to_be_bytes()),
            Base::Int2 => out.extend_from_slice(&self.in_range(i16::try_from(value).ok())?.to_be_bytes()),
            _ => out.extend_from_slice(&self.in_range(u32::try_from(value).ok())?.to_be_bytes()),
        }
        Ok(())
    }

    fn decimal(&self, mut unscaled: &str, mut scale: i8, out: &mut Vec<u8>) {
        let least = match (self.trims_decimals, self.is_quotient) {
            (true, _) => 0,
            (_, true) => quotient_scale(unscaled),
            _ => scale,
        };
        while scale > least && unscaled.ends_with('0') {
            (unscaled, scale) = (&unscaled[..(unscaled.len() - 1).max(1)], scale - 1);
        }
        match self.format {
            Format::Text => print::decimal(unscaled, scale, out),
            Format::Binary => print::binary_decimal(unscaled, scale, out),
        }
    }

    fn interval(&self, months: i32, days: i32, micros: i64, out: &mut Vec<u8>) {
        match self.format {
            Format::Text => print::interval(months, days, micros, out),
            Format::Binary => {
                out.extend(micros.to_be_bytes().into_iter().chain(days.to_be_bytes()).chain(months.to_be_bytes()))
            }
        }
    }

    fn timestamp(&self, micros: i64, zone: Option<&Tz>, out: &mut Vec<u8>) -> Result<()> {
        let offset = match zone {
            Some(zone) => offset_at(zone, datetime(nanoseconds(micros, 1000))?),
            None => 0,
        };
        let local = micros + i64::from(offset) * 1_000_000;
        print::date(local.div_euclid(DAY), out, |out| {
            out.push(b' ');
            print::clock(local.rem_euclid(DAY).unsigned_abs(), out);
            if self.pg_type.base == Base::TimestampTz {
                print::offset(offset, out);
            }
        });
        Ok(())
    }

    #[inline]
    fn padded(&self, value: &[u8], out: &mut Vec<u8>) {
        out.extend_from_slice(value);
        if self.width > 0 {
            let characters = str::from_utf8(value).map_or(0, |text| text.chars().count());
            out.resize(out.len() + self.width.saturating_sub(characters), b' ');
        }
    }

    fn bytes(&self, value: &[u8], out: &mut Vec<u8>) -> Result<()> {
        match self.pg_type.base {
            Base::Text | Base::VarChar | Base::BpChar | Base::Bytea => self.padded(value, out),
            Base::Uuid => out.extend_from_slice(&self.in_range(Uuid::try_parse_ascii(value).ok())?.into_bytes()),
            Base::Char => out.push(value.first().copied().unwrap_or(0)),
            base if base.is_reg() => {
                let name = self.pg_type.name();
                return Err(Error::unsupported(format!("{name} has no binary form here; cast it to oid or text")));
            }
            base => {
                // The version of the format.
                out.extend((base == Base::Jsonb).then_some(1_u8));
                out.extend_from_slice(value);
            }
        }
        Ok(())
    }

    /// A value inside the text of an array.
    fn element(&self, row: usize, out: &mut Vec<u8>) -> Result<()> {
        if self.is_null(row) {
            out.extend_from_slice(b"NULL");
            return Ok(());
        }
        let start = out.len();
        self.text(row, out)?;
        let text = &out[start..];
        let is_special = |byte: &u8| matches!(byte, b'{' | b'}' | b',' | b'"' | b'\\' | b' ' | b'\t'..=b'\r');
        if !self.pg_type.array && (text.is_empty() || text.eq_ignore_ascii_case(b"null") || text.iter().any(is_special))
        {
            let text = out.split_off(start);
            out.push(b'"');
            for byte in text {
                out.extend(matches!(byte, b'"' | b'\\').then_some(b'\\'));
                out.push(byte);
            }
            out.push(b'"');
        }
        Ok(())
    }

    fn array(&self, row: usize, out: &mut Vec<u8>) -> Result<()> {
        let (mut level, mut lengths) = (self, Vec::new());
        let mut rows: Range<usize> = row..row + 1;
        while let (Values::List(offsets, items), false) = (&level.values, rows.is_empty()) {
            let length = offsets[rows.start + 1] - offsets[rows.start];
            if rows.clone().any(|row| level.is_null(row) || offsets[row + 1] - offsets[row] != length) {
                return Err(Error::unsupported(
                    "an array of arrays that differ in length has no binary form; cast it to text",
                ));
            }
            lengths.push(length);
            rows = offsets[rows.start] as usize..offsets[rows.end] as usize;
            level = items.as_ref();
        }
        if rows.is_empty() {
            lengths.clear();
        }
        out.extend_from_slice(&(lengths.len() as i32).to_be_bytes());
        out.extend_from_slice(&i32::from(rows.clone().any(|row| level.is_null(row))).to_be_bytes());
        out.extend_from_slice(&PgType::from(level.pg_type.base).oid().to_be_bytes());
        for length in lengths {
            out.extend_from_slice(&length.to_be_bytes());
            // The first index.
            out.extend_from_slice(&i32::from(self.pg_type.array).to_be_bytes());
        }
        rows.try_for_each(|row| level.write_field(row, out))
    }
}

/// Appends what `body` writes, after its length plus `extra`.
#[inline]
pub fn with_length(out: &mut Vec<u8>, extra: usize, body: impl FnOnce(&mut Vec<u8>) -> Result<()>) -> Result<()> {
    out.extend_from_slice(&[0; 4]);
    let start = out.len();
    body(out)?;
    let length = i32::try_from(out.len() - start + extra)
        .map_err(|_| Error::invalid("a row exceeds the protocol's limit of 2 GiB").with(Condition::LimitExceeded))?;
    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

fn cast(array: &ArrayRef, to: &DataType) -> Result<ArrayRef> {
    Ok(cast_with_options(array, to, &CastOptions { safe: false, ..CastOptions::default() })?)
}

fn natives<T: ArrowPrimitiveType>(array: &ArrayRef) -> Result<ScalarBuffer<T::Native>> {
    match array.as_primitive_opt::<T>() {
        Some(values) => Ok(values.values().clone()),
        None => Ok(cast(array, &T::DATA_TYPE)?.as_primitive::<T>().values().clone()),
    }
}

fn json(array: &ArrayRef) -> Result<BinaryArray> {
    let field = Arc::new(Field::new("", array.data_type().clone(), true));
    let options = EncoderOptions::default().with_explicit_nulls(true);
    let mut encoder = make_encoder(&field, array.as_ref(), &options)
        .map_err(|cause| Error::unsupported(format!("the value cannot be sent as JSON: {cause}")))?;
    let (mut texts, mut text) = (BinaryBuilder::new(), Vec::new());
    for row in 0..array.len() {
        text.clear();
        if array.is_valid(row) {
            encoder.encode(row, &mut text);
        }
        texts.append_value(&text);
    }
    Ok(texts.finish())
}

//! Builds an Arrow array from values in PostgreSQL's binary format, as `COPY` and `pgoutput` send them.
use std::{mem, sync::Arc};

use ancho_common::error::{Error, Result};
use arrow::{
    array::{ArrayData, ArrayRef, BooleanArray, NullBufferBuilder, make_array},
    buffer::{Buffer, MutableBuffer},
    datatypes::{DECIMAL128_MAX_PRECISION, DataType, i256},
    error::ArrowError,
};

use super::{
    types::PgType,
    values::{self, BadValue, Decoded, exactly, take, take_value},
};

/// The values of one column. After an error it must not be used.
#[derive(Debug)]
pub(super) struct ColumnBuilder {
    name: String,
    buffers: Buffers,
}

impl ColumnBuilder {
    pub(super) fn new(name: &str, pg_type: &PgType) -> Self {
        Self { name: name.to_owned(), buffers: Buffers::new(pg_type) }
    }

    /// Appends a value, or NULL.
    ///
    /// # Errors
    /// `OutOfRange`, naming the column, if the Arrow type cannot hold the value exactly.
    #[inline]
    pub(super) fn append(&mut self, value: Option<&[u8]>) -> Result<()> {
        self.buffers.append(value).map_err(|cause| self.refused(cause))
    }

    /// The values since the last call, as an array of [`PgType::data_type`].
    pub(super) fn finish(&mut self) -> Result<ArrayRef> {
        self.buffers.finish().map_err(|error| Error::invalid(format!("column `{}`: {error}", self.name)))
    }

    #[cold]
    fn refused(&self, cause: BadValue) -> Error {
        let (name, data_type) = (&self.name, &self.buffers.data_type);
        match cause {
            BadValue::Malformed => Error::invalid(format!("column `{name}` has a value that is not a {data_type}")),
            BadValue::Unrepresentable(what) => Error::out_of_range(format!(
                "column `{name}` has {what}, which {data_type} cannot hold; leave the column out with `refresh_sql`, \
                 or convert it in a view of the source"
            )),
        }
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
}

impl Buffers {
    fn new(pg_type: &PgType) -> Self {
        let data_type = pg_type.data_type();
        Self {
            pg_type: pg_type.clone(),
            width: if *pg_type == PgType::Bool { Some(1) } else { data_type.primitive_width() },
            data_type,
            nulls: NullBufferBuilder::new(0),
            values: MutableBuffer::new(0),
            offsets: vec![0],
            items: match pg_type {
                PgType::Array(item) => Some(Box::new(Self::new(item))),
                _ => None,
            },
            scratch: String::new(),
        }
    }

    fn append(&mut self, value: Option<&[u8]>) -> Decoded<()> {
        match value {
            Some(bytes) => self.decode(bytes)?,
            None => self.values.extend_zeros(self.width.unwrap_or(0)),
        }
        self.nulls.append(value.is_some());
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
                out.push(values::numeric::<i128>(bytes, precision, scale)?);
            }
            PgType::Numeric { precision, scale } => out.push(values::numeric::<i256>(bytes, precision, scale)?),
            PgType::Money { .. } => out.push(i128::from(i64::from_be_bytes(exactly(bytes)?))),
            PgType::Text | PgType::Char | PgType::Label | PgType::Document | PgType::Bytea => {
                out.extend_from_slice(bytes);
            }
            PgType::TrimmedChar => {
                let length = bytes.iter().rposition(|byte| *byte != b' ').map_or(0, |last| last + 1);
                out.extend_from_slice(&bytes[..length]);
            }
            // The first byte is the format's version.
            PgType::Jsonb => out.extend_from_slice(bytes.strip_prefix(b"\x01").ok_or(BadValue::Malformed)?),
            PgType::Date => out.push(values::date(bytes)?),
            PgType::Time => out.push(values::time(bytes)?),
            PgType::Timestamp | PgType::TimestampTz => out.push(values::timestamp(bytes)?),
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
            _ => return Err(BadValue::Unrepresentable("an array of several dimensions")),
        }
        let length = i32::from_be_bytes(take(&mut array)?);
        if i32::from_be_bytes(take(&mut array)?) != 1 {
            return Err(BadValue::Unrepresentable("an array whose first index is not 1"));
        }
        for _ in 0..length {
            self.append(take_value(&mut array)?)?;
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

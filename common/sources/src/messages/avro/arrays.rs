//! The Arrow types of Avro types, and builders that read values directly into arrays.
use std::sync::Arc;

use ancho_core::text_types::TextType;
use ancho_types::digits::digits;
use arrow::{
    array::{
        ArrayRef, BinaryBuilder, BooleanBuilder, Decimal256Builder, Float32Builder, Float64Builder, Int64Builder,
        ListArray, NullBufferBuilder, StringViewBuilder, StructArray,
    },
    buffer::OffsetBuffer,
    compute::cast,
    datatypes::{DECIMAL128_MAX_PRECISION, DataType, Decimal128Type, Field, Fields, i256},
    error::ArrowError,
};

use super::{
    input::{Input, Read},
    schema::{Id, Integer, Schema, Type},
};

/// Most levels and fields of a column's type. Named types can make a small schema deep, wide or endless.
const MAX_DEPTH: usize = 20;
const MAX_FIELDS: usize = 1000;

/// The column for a field. It is `JSON` unless Arrow has a type that holds all its values.
pub(super) fn column(schema: &Schema, id: Id, name: &str) -> Field {
    let mut fields_left = MAX_FIELDS;
    let field = |data_type: DataType| Field::new(name, data_type, true);
    match (schema.get(schema.unwrapped(id).0), data_type(schema, id, MAX_DEPTH, &mut fields_left)) {
        (Type::Uuid { .. }, _) => TextType::Uuid.mark(field(DataType::Utf8View)),
        (_, Some(data_type)) => field(data_type),
        (_, None) => TextType::Json.mark(field(DataType::Utf8View)),
    }
}

fn data_type(schema: &Schema, id: Id, depth: usize, fields_left: &mut usize) -> Option<DataType> {
    *fields_left = fields_left.checked_sub(1)?;
    Some(match schema.get(schema.unwrapped(id).0) {
        Type::Boolean => DataType::Boolean,
        Type::Integer(meaning) => meaning.data_type(),
        Type::Float => DataType::Float32,
        Type::Double => DataType::Float64,
        Type::String | Type::Enum(_) | Type::Uuid { .. } => DataType::Utf8View,
        Type::Bytes(_) => DataType::Binary,
        Type::Decimal { precision, scale, .. } if *precision <= DECIMAL128_MAX_PRECISION => {
            DataType::Decimal128(*precision, *scale)
        }
        Type::Decimal { precision, scale, .. } => DataType::Decimal256(*precision, *scale),
        Type::Array(item) => DataType::new_list(data_type(schema, *item, depth.checked_sub(1)?, fields_left)?, true),
        Type::Record(members) if !members.is_empty() => {
            let mut fields = Vec::new();
            for member in members {
                let own = data_type(schema, member.id, depth.checked_sub(1)?, fields_left)?;
                fields.push(Field::new(&member.name, own, true));
            }
            DataType::Struct(fields.into())
        }
        Type::Null | Type::Duration | Type::Map(_) | Type::Union(_) | Type::Record(_) | Type::Constant(_) => {
            return None;
        }
    })
}

/// Whether the column is a decimal that may lack digits of the values.
fn may_round(own: &Type, to: &DataType) -> bool {
    let Some(kept) = digits(to).filter(|_| to.is_decimal()) else { return false };
    match own {
        Type::Integer(_) => false,
        Type::Decimal { scale, .. } => *scale > kept.scale,
        _ => true,
    }
}

/// Whether the column is a timestamp, and the values may be numbers since 1970.
fn may_be_epoch(own: &Type, to: &DataType) -> bool {
    matches!(to, DataType::Timestamp(..)) && !matches!(own, Type::Integer(Integer::Date | Integer::Timestamp { .. }))
}

/// Collects the values of one Avro type.
pub(super) struct Builder<'s> {
    /// Of a union with `null`: the index of the other branch, and the number of branches.
    union: Option<(usize, usize)>,
    values: Values<'s>,
}

enum Values<'s> {
    Booleans(BooleanBuilder),
    Integers(Integer, Int64Builder),
    Floats(Float32Builder),
    Doubles(Float64Builder),
    Strings(StringViewBuilder),
    Symbols(&'s [String], StringViewBuilder),
    Uuids(StringViewBuilder),
    Bytes(Option<usize>, BinaryBuilder),
    Decimals { size: Option<usize>, precision: u8, scale: i8, numbers: Decimal256Builder },
    Lists { items: Box<Builder<'s>>, lengths: Vec<usize>, nulls: NullBufferBuilder },
    Structs { fields: Vec<(&'s str, Builder<'s>)>, nulls: NullBufferBuilder },
}

impl<'s> Builder<'s> {
    /// `None` if the values have to reach the column as JSON: Arrow has no type for them, the column is JSON or has
    /// another shape, a struct lacks one of their fields, or their digits or unit must be checked.
    pub(super) fn new(schema: &'s Schema, id: Id, to: &Field, rows: usize) -> Option<Self> {
        let (inner, branch) = schema.unwrapped(id);
        let union = if let Type::Union(branches) = schema.get(id) { Some((branch?, branches.len())) } else { None };
        let strings = || StringViewBuilder::with_capacity(rows);
        let values = match (schema.get(inner), to.data_type()) {
            _ if TextType::of(to) == Some(TextType::Json) => return None,
            (Type::Array(item), DataType::List(to)) => Values::Lists {
                items: Box::new(Self::new(schema, *item, to, rows)?),
                lengths: Vec::with_capacity(rows),
                nulls: NullBufferBuilder::new(rows),
            },
            (Type::Record(members), DataType::Struct(wanted)) if !members.is_empty() => {
                let mut fields = Vec::new();
                for member in members {
                    let mut names = std::iter::once(&member.name).chain(&member.aliases);
                    let (name, field) = names.find_map(|name| Some((name.as_str(), wanted.find(name)?.1)))?;
                    fields.push((name, Self::new(schema, member.id, field, rows)?));
                }
                Values::Structs { fields, nulls: NullBufferBuilder::new(rows) }
            }
            (own, to) if to.is_nested() || may_round(own, to) || may_be_epoch(own, to) => return None,
            (Type::Boolean, _) => Values::Booleans(BooleanBuilder::with_capacity(rows)),
            (Type::Integer(meaning), _) => Values::Integers(*meaning, Int64Builder::with_capacity(rows)),
            (Type::Float, _) => Values::Floats(Float32Builder::with_capacity(rows)),
            (Type::Double, _) => Values::Doubles(Float64Builder::with_capacity(rows)),
            (Type::String | Type::Uuid { is_fixed: false }, _) => Values::Strings(strings()),
            (Type::Uuid { is_fixed: true }, _) => Values::Uuids(strings()),
            (Type::Enum(symbols), _) => Values::Symbols(symbols, strings()),
            (Type::Bytes(size), _) => Values::Bytes(*size, BinaryBuilder::with_capacity(rows, 0)),
            (&Type::Decimal { size, precision, scale }, _) => {
                Values::Decimals { size, precision, scale, numbers: Decimal256Builder::with_capacity(rows) }
            }
            _ => return None,
        };
        Some(Self { union, values })
    }

    pub(super) fn read(&mut self, input: &mut Input<'_>) -> Read<()> {
        if let Some((branch, count)) = self.union
            && input.index(count)? != branch
        {
            self.append_null();
            return Ok(());
        }
        match &mut self.values {
            Values::Booleans(values) => values.append_value(input.boolean()?),
            Values::Integers(meaning, values) => values.append_value(input.integer(*meaning)?),
            Values::Floats(values) => values.append_value(f32::from_le_bytes(input.fixed()?)),
            Values::Doubles(values) => values.append_value(f64::from_le_bytes(input.fixed()?)),
            Values::Strings(values) => values.append_value(input.string()?),
            Values::Symbols(symbols, values) => values.append_value(&symbols[input.index(symbols.len())?]),
            Values::Uuids(values) => values.append_value(input.uuid()?),
            Values::Bytes(size, values) => values.append_value(input.bytes(*size)?),
            Values::Decimals { size, precision, numbers, .. } => {
                numbers.append_value(input.decimal(*size, *precision)?)
            }
            Values::Lists { items, lengths, nulls } => {
                let mut length = 0;
                while let count @ 1.. = input.block()? {
                    (0..count).try_for_each(|_| items.read(input))?;
                    length += count;
                }
                lengths.push(length);
                nulls.append_non_null();
            }
            Values::Structs { fields, nulls } => {
                fields.iter_mut().try_for_each(|(_, field)| field.read(input))?;
                nulls.append_non_null();
            }
        }
        Ok(())
    }

    fn append_null(&mut self) {
        match &mut self.values {
            Values::Booleans(values) => values.append_null(),
            Values::Integers(_, values) => values.append_null(),
            Values::Floats(values) => values.append_null(),
            Values::Doubles(values) => values.append_null(),
            Values::Strings(values) | Values::Symbols(_, values) | Values::Uuids(values) => values.append_null(),
            Values::Bytes(_, values) => values.append_null(),
            Values::Decimals { numbers, .. } => numbers.append_null(),
            Values::Lists { lengths, nulls, .. } => {
                lengths.push(0);
                nulls.append_null();
            }
            Values::Structs { fields, nulls } => {
                for (_, field) in fields {
                    field.append_null();
                }
                nulls.append_null();
            }
        }
    }

    /// The values in their own type, which may not be the column's.
    pub(super) fn finish(self) -> Result<ArrayRef, ArrowError> {
        let array: ArrayRef = match self.values {
            Values::Booleans(mut values) => Arc::new(values.finish()),
            Values::Integers(meaning, mut values) => cast(&values.finish(), &meaning.data_type())?,
            Values::Floats(mut values) => Arc::new(values.finish()),
            Values::Doubles(mut values) => Arc::new(values.finish()),
            Values::Strings(mut values) | Values::Symbols(_, mut values) | Values::Uuids(mut values) => {
                Arc::new(values.finish())
            }
            Values::Bytes(_, mut values) => Arc::new(values.finish()),
            Values::Decimals { precision, scale, mut numbers, .. } if precision <= DECIMAL128_MAX_PRECISION => {
                let narrow = numbers.finish().unary::<_, Decimal128Type>(i256::as_i128);
                Arc::new(narrow.with_precision_and_scale(precision, scale)?)
            }
            Values::Decimals { precision, scale, mut numbers, .. } => {
                Arc::new(numbers.finish().with_precision_and_scale(precision, scale)?)
            }
            Values::Lists { items, lengths, mut nulls } => {
                let items = items.finish()?;
                let item = Arc::new(Field::new_list_field(items.data_type().clone(), true));
                Arc::new(ListArray::try_new(item, OffsetBuffer::from_lengths(lengths), items, nulls.finish())?)
            }
            Values::Structs { fields, mut nulls } => {
                let (mut own, mut arrays) = (Vec::new(), Vec::new());
                for (name, field) in fields {
                    let array = field.finish()?;
                    own.push(Field::new(name, array.data_type().clone(), true));
                    arrays.push(array);
                }
                Arc::new(StructArray::try_new(Fields::from(own), arrays, nulls.finish())?)
            }
        };
        Ok(array)
    }
}

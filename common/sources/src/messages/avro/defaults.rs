//! Gives the columns that an older schema lacks the defaults of a newer one, as Avro's schema resolution does.
use ancho_core::convert::find_name;
use arrow::datatypes::{DataType, Fields};
use serde_json::Value;

use super::{
    json,
    records::places,
    schema::{Id, Member, Schema, Type},
};

/// Most values of one default. That of a recursive record may never end.
const MAX_VALUES: usize = 1000;

/// The members of a record and the fields that take them, also below lists.
fn record<'s, 't>(schema: &'s Schema, id: Id, to: &'t DataType) -> Option<(Id, &'s [Member], &'t Fields)> {
    let id = schema.unwrapped(id).0;
    match (schema.get(id), to) {
        (Type::Array(item), DataType::List(to)) => record(schema, *item, to.data_type()),
        (Type::Record(members), DataType::Struct(fields)) => Some((id, members.as_slice(), fields)),
        _ => None,
    }
}

/// For each field, the index of its member.
pub(super) fn sources(members: &[Member], fields: &Fields) -> Vec<Option<usize>> {
    let places = places(members, &fields.iter().map(|field| field.name().as_str()).collect::<Vec<_>>());
    let mut sources = vec![None; fields.len()];
    for (member, field) in places.into_iter().enumerate().filter_map(|(member, field)| Some((member, field?))) {
        sources[field] = Some(member);
    }
    sources
}

/// Whether data of this schema has no value for a column, or for a field of one.
pub(crate) fn lacks_columns(writer: &Schema, columns: &Fields) -> bool {
    lacks(writer, writer.root, &DataType::Struct(columns.clone()))
}

fn lacks(writer: &Schema, id: Id, to: &DataType) -> bool {
    let Some((_, members, fields)) = record(writer, id, to) else { return false };
    let mut pairs = sources(members, fields).into_iter().zip(fields.iter());
    pairs.any(|(source, field)| source.is_none_or(|at| lacks(writer, members[at].id, field.data_type())))
}

/// The writer's schema, with a constant for each such column that has a default in the reader's.
pub(crate) fn with_defaults(writer: &Schema, reader: &Schema, columns: &Fields) -> Schema {
    let mut resolved = writer.clone();
    resolve((&mut resolved, writer.root), (reader, reader.root), &DataType::Struct(columns.clone()));
    resolved
}

fn resolve((writer, own): (&mut Schema, Id), (reader, other): (&Schema, Id), to: &DataType) {
    let (Some((id, members, fields)), Some((_, wanted, _))) = (record(writer, own, to), record(reader, other, to))
    else {
        return;
    };
    let (mut members, mut nested) = (members.to_vec(), Vec::new());
    let pairs = sources(&members, fields).into_iter().zip(sources(wanted, fields));
    for ((source, newer), field) in pairs.zip(fields.iter()) {
        let Some(newer) = newer.map(|at| &wanted[at]) else { continue };
        let mut names = std::iter::once(&newer.name).chain(&newer.aliases);
        let renamed = || names.find_map(|name| find_name(members.iter().map(|own| own.name.as_str()), name));
        if let Some(at) = source.or_else(renamed) {
            members[at].aliases.extend(source.is_none().then(|| field.name().clone()));
            nested.push((members[at].id, newer.id, field.data_type()));
        } else if let Some(text) = default_of(reader, newer) {
            let (name, id) = (field.name().clone(), writer.add(Type::Constant(text)));
            let quoted = Value::from(name.as_str()).to_string();
            members.push(Member { name, quoted, aliases: Vec::new(), default: None, id });
        }
    }
    writer.replace(id, Type::Record(members));
    for (own, other, to) in nested {
        resolve((&mut *writer, own), (reader, other), to);
    }
}

/// As JSON in the form that messages have. `None` unless it has a valid one other than null.
fn default_of(schema: &Schema, member: &Member) -> Option<String> {
    let mut encoder = Encoder { schema, datum: Vec::new(), values_left: MAX_VALUES };
    encoder.value(member.id, member.default.as_ref().filter(|value| !value.is_null())?)?;
    json::of_type(schema, member.id, &encoder.datum).ok()
}

/// Writes a default in the binary encoding, whose reader knows the logical types.
struct Encoder<'s> {
    schema: &'s Schema,
    datum: Vec<u8>,
    values_left: usize,
}

impl Encoder<'_> {
    fn value(&mut self, id: Id, value: &Value) -> Option<()> {
        self.values_left = self.values_left.checked_sub(1)?;
        let schema = self.schema;
        match (schema.get(id), value) {
            (Type::Null, Value::Null) => {}
            (Type::Boolean, Value::Bool(own)) => self.datum.push(u8::from(*own)),
            (Type::Integer(_), _) => self.long(value.as_i64()?),
            (Type::Float, _) => self.datum.extend((float(value)? as f32).to_le_bytes()),
            (Type::Double, _) => self.datum.extend(float(value)?.to_le_bytes()),
            (Type::String | Type::Uuid { is_fixed: false }, Value::String(text)) => self.sized(text.as_bytes()),
            (Type::Bytes(size) | Type::Decimal { size, .. }, Value::String(text)) => self.bytes(text, *size)?,
            (Type::Uuid { is_fixed: true }, Value::String(text)) => self.bytes(text, Some(16))?,
            (Type::Duration, Value::String(text)) => self.bytes(text, Some(12))?,
            (Type::Enum(symbols), Value::String(text)) => self.count(symbols.iter().position(|own| own == text)?),
            (Type::Array(item), Value::Array(items)) => {
                for own in items {
                    self.count(1);
                    self.value(*item, own)?;
                }
                self.count(0);
            }
            (Type::Map(item), Value::Object(entries)) => {
                for (key, own) in entries {
                    self.count(1);
                    self.sized(key.as_bytes());
                    self.value(*item, own)?;
                }
                self.count(0);
            }
            (Type::Record(members), Value::Object(given)) => {
                for member in members {
                    self.value(member.id, given.get(&member.name).or(member.default.as_ref())?)?;
                }
            }
            (Type::Union(branches), _) => {
                let start = self.datum.len();
                branches.iter().enumerate().find_map(|(index, branch)| {
                    self.datum.truncate(start);
                    self.count(index);
                    self.value(*branch, value)
                })?;
            }
            _ => return None,
        }
        Some(())
    }

    fn long(&mut self, number: i64) {
        let mut zigzag = ((number << 1) ^ (number >> 63)).cast_unsigned();
        while zigzag >= 0x80 {
            self.datum.push(zigzag.to_le_bytes()[0] | 0x80);
            zigzag >>= 7;
        }
        self.datum.push(zigzag.to_le_bytes()[0]);
    }

    fn count(&mut self, count: usize) {
        self.long(i64::try_from(count).unwrap_or(i64::MAX));
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.datum.extend_from_slice(bytes);
    }

    /// Each character is one byte.
    fn bytes(&mut self, text: &str, size: Option<usize>) -> Option<()> {
        let bytes: Vec<u8> = text.chars().map(|own| u8::try_from(own).ok()).collect::<Option<_>>()?;
        match size {
            None => self.sized(&bytes),
            Some(size) if size == bytes.len() => self.datum.extend(bytes),
            Some(_) => return None,
        }
        Some(())
    }
}

/// Java's library writes those that JSON lacks as strings.
fn float(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.parse().ok().filter(|number: &f64| !number.is_finite()))
}

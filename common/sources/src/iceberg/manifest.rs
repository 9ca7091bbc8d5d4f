//! Manifest lists and manifests, which are Avro files.
use ancho_core::error::{Error, Result};
use apache_avro::{Reader, types::Value as Avro};

use super::puffin::DeletionVector;
use crate::lake::value::Value;

/// The field ID of `file_path` in position delete files.
pub(super) const FILE_PATH_ID: i64 = 2_147_483_546;
/// The status of an entry whose file the snapshot has removed.
const DELETED: i64 = 2;

/// An entry of a manifest list.
#[derive(Debug)]
pub(super) struct Manifest {
    pub location: String,
    pub spec: i64,
    /// One for each field of the spec, or none.
    pub partitions: Vec<PartitionSummary>,
    length: i64,
    pub sequence: i64,
}

/// The values of one partition field in a manifest.
#[derive(Debug)]
pub(super) struct PartitionSummary {
    pub contains_null: bool,
    pub lower: Option<Vec<u8>>,
    pub upper: Option<Vec<u8>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Content {
    Data,
    PositionDeletes,
    DeletionVector(DeletionVector),
    /// With the field IDs of the compared columns.
    EqualityDeletes(Vec<i64>),
}

/// A file of the snapshot.
#[derive(Debug, Clone)]
pub(super) struct Entry {
    pub content: Content,
    pub location: String,
    pub format: String,
    pub size: u64,
    pub spec: i64,
    /// One value for each field of the spec.
    pub partition: Vec<Option<Value>>,
    /// The data sequence number.
    pub sequence: i64,
    /// The only data file that a position delete file names, if that is known.
    pub referenced: Option<String>,
}

/// The statistics of a file, by field ID.
#[derive(Clone, Copy)]
pub(super) struct Metrics<'a>(&'a Avro);

impl<'a> Metrics<'a> {
    pub(super) fn lower(self, id: i64) -> Option<&'a [u8]> {
        bytes(self.get("lower_bounds", id)?)
    }

    pub(super) fn upper(self, id: i64) -> Option<&'a [u8]> {
        bytes(self.get("upper_bounds", id)?)
    }

    pub(super) fn nulls(self, id: i64) -> Option<i64> {
        integer(self.get("null_value_counts", id)?)
    }

    /// NULLs included.
    pub(super) fn values(self, id: i64) -> Option<i64> {
        integer(self.get("value_counts", id)?)
    }

    fn get(self, map: &str, id: i64) -> Option<&'a Avro> {
        let Avro::Array(pairs) = field(self.0, map)? else { return None };
        field(pairs.iter().find(|pair| number(pair, "key") == Some(id))?, "value")
    }
}

/// `has_files`: the snapshot's summary counts data files.
pub(super) fn read_list(location: &str, avro: &[u8], has_files: bool) -> Result<Vec<Manifest>> {
    let mut manifests = Vec::new();
    for record in records(location, avro)? {
        let record = record.map_err(|error| corrupt(location, error))?;
        manifests.push(Manifest::decode(&record).ok_or_else(|| corrupt(location, "an entry is invalid"))?);
    }
    if has_files && manifests.is_empty() {
        return Err(corrupt(location, "it has no entries, but the snapshot has files"));
    }
    Ok(manifests)
}

fn records<'a>(location: &str, avro: &'a [u8]) -> Result<Reader<'a, &'a [u8]>> {
    crate::avro::allow_any_field_name();
    Reader::new(avro).map_err(|error| corrupt(location, error))
}

impl Manifest {
    /// Visits the files that belong to the snapshot.
    pub(super) fn read(&self, avro: &[u8], visit: &mut dyn FnMut(Entry, Metrics<'_>) -> Result<()>) -> Result<()> {
        let location = &self.location;
        // An Avro file that is cut between two blocks is still valid.
        if (avro.len() as i64) < self.length {
            return Err(corrupt(location, format!("it has {} of {} bytes", avro.len(), self.length)));
        }
        for record in records(location, avro)? {
            let record = record.map_err(|error| corrupt(location, error))?;
            let invalid = || corrupt(location, "an entry is invalid");
            if number(&record, "status").ok_or_else(invalid)? != DELETED {
                let file = field(&record, "data_file").ok_or_else(invalid)?;
                let sequence = number(&record, "sequence_number").unwrap_or(self.sequence);
                visit(Entry::decode(file, self.spec, sequence).ok_or_else(invalid)?, Metrics(file))?;
            }
        }
        Ok(())
    }

    fn decode(record: &Avro) -> Option<Self> {
        let summary = |summary: &Avro| PartitionSummary {
            contains_null: !matches!(field(summary, "contains_null"), Some(Avro::Boolean(false))),
            lower: field(summary, "lower_bound").and_then(bytes).map(<[u8]>::to_vec),
            upper: field(summary, "upper_bound").and_then(bytes).map(<[u8]>::to_vec),
        };
        Some(Self {
            location: text(record, "manifest_path")?,
            spec: number(record, "partition_spec_id")?,
            partitions: match field(record, "partitions") {
                Some(Avro::Array(summaries)) => summaries.iter().map(summary).collect(),
                _ => Vec::new(),
            },
            length: number(record, "manifest_length")?,
            sequence: number(record, "sequence_number").unwrap_or(0),
        })
    }
}

impl Entry {
    fn decode(file: &Avro, spec: i64, sequence: i64) -> Option<Self> {
        let Avro::Record(partition) = field(file, "partition")? else { return None };
        let metrics = Metrics(file);
        let only_path = metrics.lower(FILE_PATH_ID).filter(|lower| metrics.upper(FILE_PATH_ID) == Some(*lower));
        let (location, format) = (text(file, "file_path")?, text(file, "file_format")?);
        let referenced = text(file, "referenced_data_file");
        let unsigned = |name: &str| u64::try_from(number(file, name)?).ok();
        Some(Self {
            content: match number(file, "content").unwrap_or(0) {
                0 => Content::Data,
                1 if format.eq_ignore_ascii_case("puffin") && referenced.is_some() => {
                    Content::DeletionVector(DeletionVector {
                        location: location.clone(),
                        offset: unsigned("content_offset")?,
                        size: unsigned("content_size_in_bytes")?,
                        rows: unsigned("record_count")?,
                    })
                }
                1 => Content::PositionDeletes,
                2 => match field(file, "equality_ids")? {
                    Avro::Array(ids) if !ids.is_empty() => {
                        Content::EqualityDeletes(ids.iter().map(integer).collect::<Option<_>>()?)
                    }
                    _ => return None,
                },
                _ => return None,
            },
            location,
            format,
            size: unsigned("file_size_in_bytes")?,
            spec,
            partition: partition.iter().map(|(_, value)| partition_value(value)).collect::<Option<_>>()?,
            sequence,
            referenced: referenced.or_else(|| String::from_utf8(only_path?.to_vec()).ok()),
        })
    }
}

/// Big-endian two's complement, as decimals are stored.
pub(super) fn unscaled(bytes: &[u8]) -> Option<i128> {
    let mut full = [if *bytes.first()? >= 0x80 { 0xff } else { 0 }; 16];
    full[16_usize.checked_sub(bytes.len())?..].copy_from_slice(bytes);
    Some(i128::from_be_bytes(full))
}

/// `Some(None)` for NULL; `None` for a type that partitions cannot have.
fn partition_value(value: &Avro) -> Option<Option<Value>> {
    Some(Some(match value {
        Avro::Union(_, inner) => return partition_value(inner),
        Avro::Null => return Some(None),
        Avro::Boolean(value) => Value::Number(i128::from(*value)),
        Avro::Int(value) | Avro::Date(value) => Value::Number(i128::from(*value)),
        Avro::Long(value)
        | Avro::TimeMicros(value)
        | Avro::TimestampMicros(value)
        | Avro::TimestampNanos(value)
        | Avro::LocalTimestampNanos(value)
        | Avro::LocalTimestampMicros(value) => Value::Number(i128::from(*value)),
        Avro::Decimal(value) => Value::Number(unscaled(&Vec::<u8>::try_from(value).ok()?)?),
        Avro::Float(value) => Value::Float(f64::from(*value).to_bits()),
        Avro::Double(value) => Value::Float(value.to_bits()),
        Avro::String(value) => Value::Text(value.clone()),
        Avro::Bytes(value) | Avro::Fixed(_, value) => Value::Bytes(value.clone()),
        Avro::Uuid(value) => Value::Bytes(value.as_bytes().to_vec()),
        _ => return None,
    }))
}

fn field<'a>(record: &'a Avro, name: &str) -> Option<&'a Avro> {
    let Avro::Record(fields) = record else { return None };
    match &fields.iter().find(|(found, _)| found == name)?.1 {
        Avro::Union(_, inner) => Some(&**inner),
        plain => Some(plain),
    }
}

fn number(record: &Avro, name: &str) -> Option<i64> {
    integer(field(record, name)?)
}

fn text(record: &Avro, name: &str) -> Option<String> {
    let Avro::String(text) = field(record, name)? else { return None };
    Some(text.clone())
}

fn integer(value: &Avro) -> Option<i64> {
    match value {
        Avro::Int(value) => Some(i64::from(*value)),
        Avro::Long(value) => Some(*value),
        _ => None,
    }
}

fn bytes(value: &Avro) -> Option<&[u8]> {
    let Avro::Bytes(bytes) = value else { return None };
    Some(bytes.as_slice())
}

fn corrupt(location: &str, cause: impl std::fmt::Display) -> Error {
    Error::invalid(format!("the Iceberg manifest {location} is corrupt or truncated: {cause}"))
}

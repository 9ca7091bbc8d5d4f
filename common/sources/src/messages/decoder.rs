//! Decodes a batch of messages into columns.
//!
//! The messages of one encoding are read together. Only if that fails are they read in parts, down to the bad ones, so
//! good messages pay nothing for error handling.
use std::{ops::Range, sync::Arc};

use ancho_core::{
    convert::{EpochUnit, convert},
    error::{Condition, Error, Result},
    source::remote::{
        Remote, mapping,
        messages::{MessageOptions, ON_BAD_MESSAGE, OnBad},
    },
    text_types::TextType,
};
use ancho_files::jsonl::messages::{self as objects, Objects};
use arrow::{
    array::{Array, ArrayRef, BinaryArray, StringViewArray, new_null_array},
    compute::{cast, interleave},
    datatypes::{DataType, Field, Fields},
};
use serde_json::Value;

use super::{
    avro,
    columns::{ERROR, EXTRA, RAW, WHOLE, take_envelopes},
    formats::{Encoded, Formats, Group, Sorted},
    schemas::Encoding,
};
use crate::schema_registry::Part;

/// Into how many parts messages are cut after a failure.
const PARTS: usize = 16;

/// A message that has no row.
#[derive(Debug)]
pub(crate) struct BadMessage {
    /// Among the decoded values.
    pub(crate) index: usize,
    pub(crate) cause: String,
    /// A table with a primary key has no row for it.
    pub(crate) can_be_kept: bool,
}

impl BadMessage {
    /// It says where the message is, and how to go on.
    pub(crate) fn at(&self, topic: &str, partition: i32, offset: i64) -> Error {
        let remedy = if self.can_be_kept {
            format!("`{ON_BAD_MESSAGE}: keep`, which stores such messages in the columns {ERROR} and {RAW}")
        } else {
            format!("`{ON_BAD_MESSAGE}: skip`, which leaves such messages out")
        };
        let message = format!(
            "topic {topic}, partition {partition}, offset {offset}: bad message: {}. To go on, set {remedy}. If a \
             column is too narrow, declare a wider type for it in `columns`, or with `ancho follow --column`",
            self.cause
        );
        Error::invalid(message).with(Condition::BadCast)
    }
}

/// See the module.
pub(crate) struct Decoder {
    formats: Formats,
    columns: Fields,
    /// The columns that take one field each.
    fields: Fields,
    /// The names of those whose types are not inferred.
    declared: Vec<String>,
    on_bad: OnBad,
    epochs: EpochUnit,
    reads_keys: bool,
    /// Of an envelope of Kafka Connect, the fields are those of the payload.
    opens_envelopes: bool,
}

/// Rows of one group.
struct Piece<'a> {
    rows: &'a [usize],
    columns: Vec<ArrayRef>,
}

impl Decoder {
    /// `columns` are all that a table takes from the messages. It does not contact the registry.
    pub(crate) fn new(remote: &Remote, columns: Fields) -> Result<Self> {
        let options = MessageOptions::resolve(remote)?;
        let is_field = |name: &str| ![EXTRA, WHOLE, ERROR, RAW].contains(&name);
        let fields: Fields = columns.iter().filter(|column| is_field(column.name())).cloned().collect();
        let on_bad = match options.on_bad {
            OnBad::Keep if columns.find(ERROR).is_none() || !takes_nulls(&columns) => OnBad::Stop,
            stated => stated,
        };
        let formats = Formats::new(remote, &options, Part::Value)?.with_defaults_for(fields.clone());
        let opens_envelopes = !take_envelopes(fields.iter().map(|field| field.name()));
        let (declared, epochs) = (mapping::declared_names(remote), options.epochs);
        Ok(Self { formats, columns, fields, declared, on_bad, epochs, reads_keys: false, opens_envelopes })
    }

    /// A decoder of the keys of messages. The key for one column may also be its plain value.
    pub(crate) fn of_keys(remote: &Remote, columns: Fields) -> Result<Self> {
        let formats = Formats::new(remote, &MessageOptions::default(), Part::Key)?;
        let MessageOptions { on_bad, epochs, .. } = MessageOptions::resolve(remote)?;
        let on_bad = if on_bad == OnBad::Skip { OnBad::Skip } else { OnBad::Stop };
        let (fields, declared) = (columns.clone(), Vec::new());
        Ok(Self { formats, columns, fields, declared, on_bad, epochs, reads_keys: true, opens_envelopes: true })
    }

    /// Whether a message has no value, or an envelope without one.
    pub(crate) fn is_tombstone(&self, value: Option<&[u8]>) -> bool {
        value.is_none_or(|value| self.opens_envelopes && objects::payload(value) == Some("null"))
    }

    /// One array for each column, with one row for each value. That of a tombstone has only NULLs.
    ///
    /// # Errors
    /// The outer one is the registry's. The inner one has the bad messages: all if they are to be skipped, and
    /// otherwise at least the first.
    pub(crate) async fn decode(
        &self,
        values: &[Option<Encoded<'_>>],
    ) -> Result<Result<Vec<ArrayRef>, Vec<BadMessage>>> {
        let Sorted { groups, mut bad } = self.formats.sort(values).await?;
        let pieces = self.pieces(&groups, &mut bad);
        if self.on_bad != OnBad::Keep && !bad.is_empty() {
            let can_be_kept = takes_nulls(&self.columns);
            return Ok(Err(bad.into_iter().map(|(index, cause)| BadMessage { index, cause, can_be_kept }).collect()));
        }
        self.assemble(values, &pieces, &bad).map(Ok)
    }

    /// Adds to `bad`. If those stop the dataset, each group ends at its first one.
    fn pieces<'a>(&self, groups: &'a [Group<'_>], bad: &mut Vec<(usize, String)>) -> Vec<Piece<'a>> {
        let mut pieces = Vec::new();
        for group in groups {
            let mut open: Vec<Range<usize>> = std::iter::once(0..group.rows.len()).collect();
            while let Some(part) = open.pop() {
                match self.read(&group.encoding, &group.data[part.clone()]) {
                    Ok(columns) => pieces.push(Piece { rows: &group.rows[part], columns }),
                    Err(cause) if part.len() == 1 => {
                        bad.push((group.rows[part.start], cause));
                        if self.on_bad == OnBad::Stop {
                            break;
                        }
                    }
                    Err(_) => {
                        let (step, end) = (part.len().div_ceil(PARTS), part.end);
                        open.extend(part.step_by(step).rev().map(|start| start..end.min(start + step)));
                    }
                }
            }
        }
        pieces
    }

    /// All columns of these messages, or what is wrong with one of them.
    fn read(&self, encoding: &Encoding, data: &[&[u8]]) -> Result<Vec<ArrayRef>, String> {
        let whole = self.columns.find(WHOLE).map(|(_, field)| whole(encoding, data, field)).transpose()?;
        let Objects { columns, rest } = match encoding {
            _ if self.reads_keys => self.keys(encoding, data)?,
            _ if whole.is_some() && self.fields.is_empty() => Objects::empty(data.len()),
            Encoding::Json => {
                let contents = data.iter().map(|bytes| self.content(bytes)).collect::<Result<Vec<_>, _>>()?;
                objects::read(&contents, &self.fields, self.epochs)?
            }
            Encoding::Avro(schema) => avro::read(schema, data, &self.fields, &self.declared, self.epochs)?,
        };
        let (mut own, mut arrays) = (columns.into_iter(), Vec::new());
        for field in &self.columns {
            let array = match field.name().as_str() {
                _ if self.reads_keys => own.next(),
                EXTRA => Some(as_type(&rest, field)?),
                WHOLE => whole.clone(),
                ERROR | RAW => None,
                _ => own.next(),
            };
            let array = array.unwrap_or_else(|| new_null_array(field.data_type(), data.len()));
            if !field.is_nullable() && array.null_count() > 0 {
                return Err(format!("it has no value for column {} of the primary key", field.name()));
            }
            arrays.push(array);
        }
        Ok(arrays)
    }

    /// The text of a message, or of the payload of its envelope.
    fn content<'a>(&self, bytes: &'a [u8]) -> Result<&'a str, String> {
        objects::payload(bytes).filter(|_| self.opens_envelopes).map_or_else(|| objects::text(bytes), Ok)
    }

    fn keys(&self, encoding: &Encoding, data: &[&[u8]]) -> Result<Objects, String> {
        let mut keys = Vec::new();
        for key in data {
            let json = match encoding {
                Encoding::Avro(schema) => avro::to_json(schema, key)?,
                Encoding::Json => match self.content(key)? {
                    "null" if objects::payload(key).is_some() => "null".to_owned(),
                    text if text.starts_with(['{', '"']) && objects::check(text).is_ok() => text.to_owned(),
                    text => Value::from(text).to_string(),
                },
            };
            keys.push(match &*self.fields {
                [only] if !json.starts_with('{') => format!("{{{}:{json}}}", Value::from(only.name().as_str())),
                _ => json,
            });
        }
        objects::read(&keys.iter().map(String::as_str).collect::<Vec<_>>(), &self.fields, self.epochs)
    }

    /// Puts the rows back into the order of their messages.
    fn assemble(
        &self,
        values: &[Option<Encoded<'_>>],
        pieces: &[Piece<'_>],
        bad: &[(usize, String)],
    ) -> Result<Vec<ArrayRef>> {
        if let [only] = pieces
            && only.rows.len() == values.len()
        {
            return Ok(only.columns.clone());
        }
        // The array after the pieces has one NULL.
        let mut places = vec![(pieces.len(), 0); values.len()];
        for (number, piece) in pieces.iter().enumerate() {
            for (at, row) in piece.rows.iter().enumerate() {
                places[*row] = (number, at);
            }
        }
        let mut causes: Vec<Option<&str>> = vec![None; values.len()];
        for (row, cause) in bad {
            causes[*row] = Some(cause);
        }
        let mut arrays = Vec::new();
        for (index, field) in self.columns.iter().enumerate() {
            arrays.push(match field.name().as_str() {
                ERROR => cast(&causes.iter().copied().collect::<StringViewArray>(), field.data_type())?,
                RAW => {
                    let kept = causes.iter().zip(values).map(|(cause, value)| cause.and(*value));
                    let raw: BinaryArray = kept.map(|value| value.map(|value| value.data)).collect();
                    cast(&raw, field.data_type())?
                }
                _ => {
                    let null = new_null_array(field.data_type(), 1);
                    let mut parts: Vec<&dyn Array> = pieces.iter().map(|piece| piece.columns[index].as_ref()).collect();
                    parts.push(null.as_ref());
                    interleave(&parts, &places)?
                }
            });
        }
        Ok(arrays)
    }
}

fn takes_nulls(columns: &Fields) -> bool {
    columns.iter().all(|column| column.is_nullable())
}

fn texts<'a>(data: &[&'a [u8]]) -> Result<Vec<&'a str>, String> {
    data.iter().map(|bytes| objects::text(bytes)).collect()
}

/// The column that has each message as it was written, or Avro as JSON.
fn whole(encoding: &Encoding, data: &[&[u8]], field: &Field) -> Result<ArrayRef, String> {
    let array = match encoding {
        Encoding::Avro(schema) => {
            let texts = data.iter().map(|datum| avro::to_json(schema, datum)).collect::<Result<Vec<_>, _>>()?;
            StringViewArray::from_iter_values(texts)
        }
        Encoding::Json => {
            let texts = texts(data)?;
            if TextType::of(field) == Some(TextType::Json) {
                texts.iter().try_for_each(|text| objects::check(text))?;
            }
            StringViewArray::from_iter_values(texts)
        }
    };
    as_type(&(Arc::new(array) as ArrayRef), field)
}

fn as_type(texts: &ArrayRef, field: &Field) -> Result<ArrayRef, String> {
    convert(texts, &Field::new("", DataType::Utf8View, true), field.data_type()).map_err(|bad| bad.message)
}

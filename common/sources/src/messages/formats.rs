//! Sorts messages by their encoding. JSON never begins with a zero byte, and the registry's wire format always does,
//! unless a header names the schema.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    source::remote::{
        Remote,
        messages::{AVRO_SCHEMA, FORMAT, Format, MessageOptions},
        schema_registry,
    },
};
use arrow::datatypes::Fields;

use super::{
    avro::{self, Schema},
    schemas::{Encoding, Found, Known, Registry},
};
use crate::schema_registry::{Part, SchemaId, unframed};

const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// The key or the value of a message.
#[derive(Clone, Copy)]
pub(crate) struct Encoded<'a> {
    pub(crate) data: &'a [u8],
    /// See [`Part::header`].
    pub(crate) header: Option<&'a [u8]>,
}

/// The messages of one encoding.
pub(super) struct Group<'a> {
    /// Of the schema, if the messages name one.
    pub(super) id: Option<SchemaId>,
    pub(super) encoding: Encoding,
    /// Each message's index, and its data without a prefix.
    pub(super) rows: Vec<usize>,
    pub(super) data: Vec<&'a [u8]>,
}

#[derive(Default)]
pub(super) struct Sorted<'a> {
    pub(super) groups: Vec<Group<'a>>,
    /// The indexes of the messages in no group, each with the cause.
    pub(super) bad: Vec<(usize, String)>,
}

pub(super) struct Formats {
    format: Format,
    /// With it, no message names a schema.
    pub(super) given: Option<Arc<Schema>>,
    pub(super) registry: Option<Registry>,
    url_key: String,
    /// Those that get the defaults of Avro fields.
    columns: Fields,
}

impl Formats {
    pub(super) fn new(remote: &Remote, options: &MessageOptions, part: Part) -> Result<Self> {
        let given = options.avro_schema.as_ref().map(|text| Schema::parse(std::slice::from_ref(text))).transpose();
        let given = given.map_err(|cause| Error::invalid(format!("`{AVRO_SCHEMA}` is no Avro schema: {cause}")))?;
        Ok(Self {
            format: options.format,
            given: given.map(Arc::new),
            registry: Registry::of(remote, part)?,
            url_key: schema_registry::key(remote.kind, "url"),
            columns: Fields::empty(),
        })
    }

    pub(super) fn with_defaults_for(self, columns: Fields) -> Self {
        Self { columns, ..self }
    }

    /// Tombstones are left out.
    pub(super) async fn sort<'a>(&self, values: &[Option<Encoded<'a>>]) -> Result<Sorted<'a>> {
        let mut sorted = Sorted::default();
        let mut places: HashMap<Option<SchemaId>, Result<usize, String>> = HashMap::new();
        let mut last: Option<(Option<SchemaId>, usize)> = None;
        for (row, value) in values.iter().enumerate() {
            let Some(value) = *value else { continue };
            let (id, data) = match self.split(value) {
                Ok(parts) => parts,
                Err(cause) => {
                    sorted.bad.push((row, cause));
                    continue;
                }
            };
            let place = match last {
                Some((known, place)) if known == id => place,
                _ => {
                    let place = match places.get(&id).cloned() {
                        Some(place) => place,
                        None => {
                            let place = sorted.add(id, self.encoding(id).await?);
                            places.insert(id, place.clone());
                            place
                        }
                    };
                    match place {
                        Ok(place) => place,
                        Err(cause) => {
                            sorted.bad.push((row, cause));
                            continue;
                        }
                    }
                }
            };
            last = Some((id, place));
            sorted.groups[place].rows.push(row);
            sorted.groups[place].data.push(data);
        }
        Ok(sorted)
    }

    /// The schema that a message names and its data, or why it is bad.
    fn split<'a>(&self, Encoded { data, header }: Encoded<'a>) -> Result<(Option<SchemaId>, &'a [u8]), String> {
        if data.len() > MAX_MESSAGE_BYTES {
            return Err(format!("it has {} bytes, and the limit is {} MiB", data.len(), MAX_MESSAGE_BYTES >> 20));
        }
        // JSON with such a header needs no registry.
        match (header.filter(|_| self.registry.is_some()), unframed(data)) {
            _ if self.given.is_some() => Ok((None, data)),
            (Some(header), _) => match SchemaId::of_header(header) {
                None => Err("the header that names its schema has neither an ID nor a GUID".to_owned()),
                id => Ok((id, data)),
            },
            (None, Some((id, rest))) => Ok((Some(SchemaId::Number(id)), rest)),
            (None, None) => Ok((None, data)),
        }
    }

    async fn encoding(&self, id: Option<SchemaId>) -> Result<Found> {
        let found = match (id, &self.registry) {
            (None, _) => Ok(self.given.clone().map_or(Encoding::Json, Encoding::Avro)),
            (Some(id), Some(registry)) => match registry.by_id(id).await? {
                Ok(Known { encoding: Encoding::Avro(writer), context })
                    if avro::lacks_columns(&writer, &self.columns) =>
                {
                    Ok(Encoding::Avro(match registry.reader(id, &context).await? {
                        Some(reader) => Arc::new(avro::with_defaults(&writer, &reader, &self.columns)),
                        None => writer,
                    }))
                }
                found => found.map(|known| known.encoding),
            },
            (Some(id), None) => {
                Err(format!("it seems to name schema {id} of a registry, which needs `{}`", self.url_key))
            }
        };
        Ok(match (found, self.format) {
            (Ok(Encoding::Json), Format::Avro) => Err(format!("it names no Avro schema, and `{FORMAT}` is avro")),
            (Ok(Encoding::Avro(_)), Format::Json) => Err(format!("it is Avro, and `{FORMAT}` is json")),
            (found, _) => found,
        })
    }
}

impl Sorted<'_> {
    /// The index of a new group.
    fn add(&mut self, id: Option<SchemaId>, found: Found) -> Result<usize, String> {
        self.groups.push(Group { id, encoding: found?, rows: Vec::new(), data: Vec::new() });
        Ok(self.groups.len() - 1)
    }
}

//! Sorts messages by their encoding. JSON never begins with a zero byte, and the registry's wire format always does.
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
use crate::schema_registry::{Part, unframed};

const MAX_MESSAGE_BYTES: usize = 16 << 20;

/// The messages of one encoding.
pub(super) struct Group<'a> {
    /// Of the schema, if the messages name one.
    pub(super) id: Option<u32>,
    pub(super) encoding: Encoding,
    /// Each message's index, and its data without a header.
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
    /// With it, no message has a header.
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
    pub(super) async fn sort<'a>(&self, values: &[Option<&'a [u8]>]) -> Result<Sorted<'a>> {
        let mut sorted = Sorted::default();
        let mut places: HashMap<Option<u32>, Result<usize, String>> = HashMap::new();
        let mut last: Option<(Option<u32>, usize)> = None;
        for (row, value) in values.iter().enumerate() {
            let Some(value) = *value else { continue };
            if value.len() > MAX_MESSAGE_BYTES {
                let (size, limit) = (value.len(), MAX_MESSAGE_BYTES >> 20);
                sorted.bad.push((row, format!("it has {size} bytes, and the limit is {limit} MiB")));
                continue;
            }
            let (id, data) = match unframed(value) {
                Some((id, data)) if self.given.is_none() => (Some(id), data),
                _ => (None, value),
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

    async fn encoding(&self, id: Option<u32>) -> Result<Found> {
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
    fn add(&mut self, id: Option<u32>, found: Found) -> Result<usize, String> {
        self.groups.push(Group { id, encoding: found?, rows: Vec::new(), data: Vec::new() });
        Ok(self.groups.len() - 1)
    }
}

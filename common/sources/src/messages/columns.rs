//! The columns of a topic's messages: declared, taken from Avro schemas, or inferred from a sample of JSON.
use ancho_core::{
    alter::VIEW_STATE,
    convert::{common_type, find_name},
    error::{Error, Result},
    source::remote::{
        Remote, mapping,
        messages::{MessageOptions, OnBad},
    },
    text_types::TextType,
};
use ancho_files::jsonl::messages as objects;
use arrow::datatypes::{DataType, Field};

use super::{
    avro,
    formats::{Encoded, Formats, Sorted},
    schemas::Encoding,
};
use crate::schema_registry::{Part, SchemaId};

/// The most that a sample should have.
pub(crate) const SAMPLE_MESSAGES: usize = 10_000;
pub(crate) const SAMPLE_BYTES: usize = 16 << 20;
/// Further fields go to [`EXTRA`].
const MAX_INFERRED: usize = 1000;

/// The fields that have no column.
pub(super) const EXTRA: &str = "_extra";
pub(super) const WHOLE: &str = "_message";
/// Why a message that is kept is bad, and its bytes.
pub(super) const ERROR: &str = "_error";
pub(super) const RAW: &str = "_raw";

fn json(name: &str) -> Field {
    TextType::Json.mark(Field::new(name, DataType::Utf8View, true))
}

/// The columns that keep a bad message.
pub(crate) fn error_columns() -> [Field; 2] {
    [Field::new(ERROR, DataType::Utf8View, true), Field::new(RAW, DataType::Binary, true)]
}

/// Whether columns of these names take the envelopes of Kafka Connect as they are, and not their payloads.
pub(super) fn take_envelopes<'a>(mut names: impl Iterator<Item = &'a String>) -> bool {
    names.all(|name| name == "schema" || name == "payload")
}

/// Whether `columns` has any of the message. A type for the key alone leaves them to be inferred.
pub(crate) fn are_declared(remote: &Remote, reserved: &[&str]) -> bool {
    mapping::declared_types(remote).iter().any(|(name, _)| !reserved.contains(&name.as_str()))
}

/// The columns of a new table, without the `reserved` names. `None` if the topic is empty and nothing else tells.
///
/// # Errors
/// No message of the sample can be decoded, or the registry does not answer.
pub(crate) async fn columns(remote: &Remote, sample: &[Encoded<'_>], reserved: &[&str]) -> Result<Option<Vec<Field>>> {
    let options = MessageOptions::resolve(remote)?;
    let formats = Formats::new(remote, &options, Part::Value)?;
    let mut fields = if are_declared(remote, reserved) {
        mapping::declared_fields(remote)
    } else {
        let Some(mut fields) = inferred(remote, &formats, sample).await? else { return Ok(None) };
        fields.truncate(MAX_INFERRED);
        fields
    };
    fields.retain(|field| !reserved.iter().chain(&[EXTRA, ERROR, RAW]).any(|name| *name == field.name().as_str()));
    match fields.iter().find(|field| field.name() == WHOLE).map(|field| field.data_type().is_string()) {
        Some(true) => {}
        Some(false) => {
            return Err(Error::invalid(format!("column {WHOLE} has the whole message: declare JSON or TEXT")));
        }
        None => fields.push(json(EXTRA)),
    }
    if options.on_bad == OnBad::Keep {
        fields.extend(error_columns());
    }
    Ok(Some(fields))
}

async fn inferred(remote: &Remote, formats: &Formats, sample: &[Encoded<'_>]) -> Result<Option<Vec<Field>>> {
    let schema = match (&formats.given, &formats.registry) {
        (None, Some(registry)) if sample.is_empty() => registry.latest("").await?,
        (given, _) => given.clone(),
    };
    let mut fields = Vec::new();
    if let Some(schema) = schema {
        avro::add_columns(&schema, &mut fields);
    } else if sample.is_empty() {
        return Ok(None);
    } else {
        let values: Vec<Option<Encoded<'_>>> = sample.iter().copied().map(Some).collect();
        fields = of_sample(formats.sort(&values).await?).map_err(|cause| {
            Error::invalid(format!(
                "no message of the sample from topic {} is JSON or Avro, so its columns are unknown. Of the first: \
                 {cause}. If they are plain text, declare the column {WHOLE} as TEXT",
                remote.target()
            ))
        })?;
    }
    let is_reserved = |name: &str| name.starts_with("__ancho_") || name.ends_with(VIEW_STATE);
    fields.retain(|field| !["", WHOLE].contains(&field.name().as_str()) && !is_reserved(field.name()));
    Ok(Some(if fields.is_empty() { vec![json(WHOLE)] } else { fields }))
}

/// Fails with what is wrong with the first message, if all are bad.
fn of_sample(Sorted { mut groups, mut bad }: Sorted<'_>) -> Result<Vec<Field>, String> {
    // A column has the name that the oldest schema gives it, since only newer ones know the other names.
    groups.sort_by_key(|group| match group.id {
        None => None,
        Some(SchemaId::Number(id)) => Some(id),
        // GUIDs tell no age, so they stay in the order of their messages.
        Some(SchemaId::Guid(_)) => Some(u32::MAX),
    });
    let (mut fields, mut texts, mut has_avro) = (Vec::new(), Vec::new(), false);
    for group in &groups {
        if let Encoding::Avro(schema) = &group.encoding {
            avro::add_columns(schema, &mut fields);
            has_avro = true;
            continue;
        }
        for (row, data) in group.rows.iter().zip(&group.data) {
            match objects::text(data).and_then(|text| objects::check_sample(text).map(|()| text)) {
                Ok(text) => texts.push(text),
                Err(cause) => bad.push((*row, cause)),
            }
        }
    }
    if !has_avro && texts.is_empty() {
        return Err(bad.into_iter().min().unwrap_or_default().1);
    }
    let known = fields.len();
    let payloads: Vec<&str> = texts.iter().map(|&text| objects::payload(text.as_bytes()).unwrap_or(text)).collect();
    let mut found = objects::infer(&payloads);
    if take_envelopes(found.iter().map(Field::name)) {
        found = objects::infer(&texts);
    }
    for new in found {
        match find_name(fields[..known].iter().map(|field| field.name().as_str()), new.name()) {
            // JSON spells the values of most Avro types as strings, so only numbers are widened.
            Some(at) if fields[at].data_type().is_numeric() => {
                if let Some(common) = common_type(fields[at].data_type(), new.data_type()) {
                    fields[at].set_data_type(common);
                }
            }
            Some(_) => {}
            None => fields.push(new),
        }
    }
    Ok(fields)
}

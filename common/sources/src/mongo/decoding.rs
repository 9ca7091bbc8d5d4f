//! Parses documents as the server stores them. Serde would take a field such as `$date` for extended JSON.
use ancho_core::error::{Error, Result};
use mongodb::bson::{self, Bson, Document, RawDocument, Utf8Lossy};

use super::values::ID;

/// For the documents of one collection.
pub(super) struct Decoder {
    collection: String,
    has_warned: bool,
}

impl Decoder {
    pub(super) fn new(collection: &str) -> Self {
        Self { collection: collection.to_owned(), has_warned: false }
    }

    /// Bytes of a string that are not UTF-8 become U+FFFD. In a key or a name that is an error, since two could become one.
    pub(super) fn decode(&mut self, raw: &RawDocument) -> Result<Document> {
        if let Ok(document) = Document::try_from(raw) {
            return Ok(document);
        }
        let mut elements = raw.iter_elements().map_while(|element| element.ok());
        let key = elements.find(|element| element.key().as_str() == ID);
        let shown = key.as_ref().and_then(|key| Bson::try_from(key.value_utf8_lossy().ok()?).ok());
        let id = shown.map_or_else(|| "?".to_owned(), |id| id.to_string());
        let refusal = |error: bson::error::Error| {
            Error::invalid(format!(
                "MongoDB: the document of {} with `_id` {id} cannot be read; its key and its names must be UTF-8: {error}",
                self.collection
            ))
        };
        key.map(Bson::try_from).transpose().map_err(refusal)?;
        let Utf8Lossy(document) = Utf8Lossy::<Document>::try_from(raw).map_err(refusal)?;
        if !std::mem::replace(&mut self.has_warned, true) {
            tracing::warn!(collection = self.collection, id, "a string is not UTF-8, and is read with U+FFFD");
        }
        Ok(document)
    }
}

#[cfg(test)]
mod tests {
    use mongodb::bson::{RawDocumentBuf, doc};

    use super::*;

    /// Each `~` becomes the first byte of `é`.
    fn decode(document: &Document) -> Result<Document> {
        let bytes = RawDocumentBuf::try_from(document).unwrap().into_bytes();
        let cut: Vec<u8> = bytes.into_iter().map(|byte| if byte == b'~' { 0xC3 } else { byte }).collect();
        Decoder::new("c").decode(&RawDocumentBuf::from_bytes(cut).unwrap())
    }

    #[test]
    fn fields_that_look_like_extended_json_stay_as_they_are() {
        let document = doc! { "_id": 1, "a": { "$date": "2026-03-01" }, "b": [{ "$numberLong": "7" }] };
        assert_eq!(decode(&document).unwrap(), document);
    }

    #[test]
    fn a_cut_character_is_replaced_except_in_keys_and_names() {
        let decoded = decode(&doc! { "_id": 1, "a": "caf~", "b": [{ "c": "~" }] }).unwrap();
        assert_eq!(decoded, doc! { "_id": 1, "a": "caf\u{FFFD}", "b": [{ "c": "\u{FFFD}" }] });
        for (document, id) in [
            (doc! { "_id": 7, "caf~": 1 }, "`_id` 7 "),
            (doc! { "_id": "caf~" }, "`_id` \"caf\u{FFFD}\" "),
            (doc! { "_id": { "a": "caf~" } }, "`_id` ? "),
        ] {
            let error = decode(&document).unwrap_err();
            assert!(error.message.contains(id), "{error}");
        }
    }
}

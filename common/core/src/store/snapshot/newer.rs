//! Recognises documents of a newer release. They are not supported, which is not the same as corrupt: nobody may repair,
//! replace or clean up after them.
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::FORMAT;
use crate::runtime::error::{Error, Result};

/// Checks the format of a document before anything else, since another format may have other fields.
///
/// # Errors
/// `Unsupported` for a newer format; `Corrupt` if there is none.
pub(super) fn check_format(what: &str, bytes: &[u8]) -> Result<()> {
    #[derive(Deserialize)]
    struct Versioned {
        format: u32,
    }
    let Versioned { format } =
        serde_json::from_slice(bytes).map_err(|e| Error::corrupt(format!("it is no {what}: {e}")))?;
    match format {
        FORMAT => Ok(()),
        0 => Err(Error::corrupt(format!("it is no {what}: it has format 0"))),
        _ => Err(refusal(&format!("the {what} has format {format}, and this release reads format {FORMAT}"))),
    }
}

/// Checks that `decoded` holds everything that `bytes` do.
///
/// # Errors
/// `Unsupported`, naming a field that was skipped.
pub(super) fn check_complete(what: &str, bytes: &[u8], decoded: &impl Serialize) -> Result<()> {
    let failed = |e: serde_json::Error| Error::internal(format!("comparing the {what}: {e}"));
    let (stored, known) =
        (serde_json::from_slice(bytes).map_err(failed)?, serde_json::to_value(decoded).map_err(failed)?);
    match unknown_field(&stored, &known) {
        Some(field) => Err(refusal(&format!("the {what} has the unknown field `{field}`"))),
        None => Ok(()),
    }
}

/// The error for stored data that a newer release wrote.
#[must_use]
pub fn refusal(found: &str) -> Error {
    Error::unsupported(format!("{found}; a newer release wrote it, so run that release"))
}

fn unknown_field<'a>(stored: &'a Value, known: &Value) -> Option<&'a str> {
    match (stored, known) {
        (Value::Array(stored), Value::Array(known)) => stored.iter().zip(known).find_map(|(s, k)| unknown_field(s, k)),
        (Value::Object(stored), Value::Object(known)) => {
            stored.iter().find_map(|(name, value)| match known.get(name) {
                Some(known) => unknown_field(value, known),
                // Empty fields are omitted when written.
                None if value.is_null() || value.as_array().is_some_and(Vec::is_empty) => None,
                None => Some(name.as_str()),
            })
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::{Head, SnapshotSet, head::tests::entry};
    use crate::runtime::error::ErrorKind;

    #[test]
    fn a_newer_format_is_not_corrupt_whatever_its_fields() {
        let newer = br#"{"format": 2, "other": true}"#;
        for error in [Head::decode(newer).unwrap_err(), SnapshotSet::decode(newer).unwrap_err()] {
            assert!(error.kind == ErrorKind::Unsupported && error.message.contains("format 2"), "{error}");
        }
        for corrupt in [r#"{"format": 1}"#, r#"{"format": 0}"#, "{"] {
            assert_eq!(Head::decode(corrupt.as_bytes()).unwrap_err().kind, ErrorKind::Corrupt, "{corrupt}");
        }
    }

    #[test]
    fn a_head_with_an_unknown_field_is_read_but_not_taken_for_complete() {
        let mut head = Head::new("t", "c");
        head.publish(entry(1));
        let mut stored = serde_json::to_value(&head).unwrap();
        stored["pinned"] = json!(null);
        assert_eq!(Head::decode_complete(stored.to_string().as_bytes()).unwrap(), head);
        stored["snapshots"][0]["legal_hold"] = json!(true);
        assert_eq!(Head::decode(stored.to_string().as_bytes()).unwrap(), head);
        let error = Head::decode_complete(stored.to_string().as_bytes()).unwrap_err();
        assert!(error.kind == ErrorKind::Unsupported && error.message.contains("`legal_hold`"), "{error}");
    }
}

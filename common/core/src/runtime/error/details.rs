//! What programs need to know of an error beyond its kind and condition, and how that travels.
//!
//! Details are JSON: in the metadata of a gRPC status, and in the mark of an error between the tasks of a query. Other
//! texts and stored refusals have none, and neither have the errors of release 0.3.0, so code must work without them.
use std::{error::Error as StdError, fmt};

use serde::{Deserialize, Serialize};
use tonic::{Status, metadata::MetadataValue};

use super::{Error, causes};

const HEADER: &str = "x-ancho-details-bin";
/// Header blocks are limited, and a name can have any length. Larger details are not sent.
const MAX_BYTES: usize = 1024;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Details {
    /// The line and the column in the statement, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) position: Option<(usize, usize)>,
    /// The name that is unknown, ambiguous or taken.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) name: Option<String>,
    /// The caller and the callee whose connection failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) call: Option<(String, String)>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) file: Option<FileFault>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_key_taken: bool,
}

/// What was wrong with a source file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileFault {
    /// It was overwritten or removed after it was listed.
    Changed,
    /// It cannot be decoded as Parquet.
    CorruptParquet,
}

impl Error {
    /// The same error about a source file.
    #[must_use]
    pub fn with_file_fault(self, fault: FileFault) -> Self {
        self.edited(|details| details.file = Some(fault))
    }

    /// What was wrong with a source file, if one was at fault.
    #[must_use]
    pub fn file_fault(&self) -> Option<FileFault> {
        self.details.as_ref()?.file
    }

    /// The same error about a new row whose primary key another row has.
    #[must_use]
    pub fn with_taken_key(self) -> Self {
        self.edited(|details| details.is_key_taken = true)
    }

    /// Whether another row has the primary key of a new one. It is a `Conflict` if that row came during the write.
    #[must_use]
    pub fn is_key_taken(&self) -> bool {
        self.details.as_ref().is_some_and(|details| details.is_key_taken)
    }

    /// Replaces the message, and drops the position and the names that it had.
    pub fn reword(&mut self, message: impl Into<String>) {
        self.message = message.into();
        if let Some(details) = &mut self.details {
            (details.position, details.name, details.call) = (None, None, None);
        }
    }

    /// Ancho's error among another one and its sources.
    pub fn within<'a>(error: &'a (dyn StdError + 'static)) -> Option<&'a Self> {
        causes(error).find_map(|cause| cause.downcast_ref::<Self>())
    }

    pub(super) fn edited(mut self, edit: impl FnOnce(&mut Details)) -> Self {
        let mut details = self.details.take().map_or_else(Details::default, |boxed| *boxed);
        edit(&mut details);
        self.details = (details != Details::default()).then(|| Box::new(details));
        self
    }

    fn details_as_json(&self) -> Option<String> {
        serde_json::to_string(self.details.as_ref()?).ok().filter(|json| json.len() <= MAX_BYTES)
    }

    pub(super) fn put_details_into(&self, status: &mut Status) {
        if let Some(json) = self.details_as_json() {
            status.metadata_mut().insert_bin(HEADER, MetadataValue::from_bytes(json.as_bytes()));
        }
    }

    pub(super) fn with_details_of(self, status: &Status) -> Self {
        let json = status.metadata().get_bin(HEADER).and_then(|value| value.to_bytes().ok());
        Self { details: json.and_then(|json| serde_json::from_slice(&json).ok()).or(self.details), ..self }
    }

    /// The error for a library that passes on only its text.
    pub(super) fn into_carried(self) -> Box<dyn StdError + Send + Sync> {
        match self.details_as_json() {
            Some(json) => Box::new(Carried { json, error: self }),
            None => Box::new(self),
        }
    }
}

/// Displays as `ancho{details}ancho[code]: …`.
#[derive(Debug)]
struct Carried {
    json: String,
    error: Error,
}

impl fmt::Display for Carried {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ancho{}{}", self.json, self.error)
    }
}

impl StdError for Carried {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        Some(&self.error)
    }
}

/// The details at the start of a [`Carried`] error's text, and the rest. Any other text is all rest.
pub(super) fn split(text: &str) -> (Option<Box<Details>>, &str) {
    let Some(json) = text.strip_prefix("ancho").filter(|json| json.starts_with('{')) else { return (None, text) };
    let mut values = serde_json::Deserializer::from_str(json).into_iter::<Box<Details>>();
    match values.next() {
        Some(Ok(details)) => (Some(details), &json[values.byte_offset()..]),
        _ => (None, text),
    }
}

#[cfg(test)]
mod tests {
    use datafusion::error::DataFusionError;

    use super::*;

    #[test]
    fn details_survive_a_status_and_a_hop_between_tasks() {
        let error = Error::of_call("a", "http://b:1", Status::unavailable("tcp connect error"))
            .naming(&"\"é}]: x")
            .at_position(Some((2, 31)))
            .with_file_fault(FileFault::Changed);
        let (status, local) = (Status::from(error.clone()), DataFusionError::from(error.clone()));
        assert_eq!(status.message(), format!("ancho[unavailable]: {}", error.message));
        let remote = DataFusionError::External(local.to_string().into());
        let wrapped = DataFusionError::External(Box::new(status.clone()));
        for received in [Error::from(status), local.into(), remote.into(), wrapped.into()] {
            assert_eq!((&received, &received.details), (&error, &error.details));
        }
    }

    #[test]
    fn a_message_gives_no_details() {
        let carried = Error::unknown_table(&"t").into_carried().to_string();
        for message in ["table t does not exist at Line: 1, Column: 15", carried.as_str()] {
            let local = DataFusionError::from(Error::not_found(message));
            let received = Error::from(DataFusionError::External(local.to_string().into()));
            assert_eq!((received.message.as_str(), received.culprit()), (message, None));
        }
    }

    #[test]
    fn details_that_are_too_large_stay_behind() {
        let status = Status::from(Error::unknown_table(&"t".repeat(MAX_BYTES)));
        assert!(status.metadata().get_bin(HEADER).is_none());
    }

    #[test]
    fn an_error_is_small() {
        assert!(size_of::<Error>() <= 40);
    }
}

//! What was wrong with a source file that an executor read.
use crate::runtime::error::{Error, ErrorKind};

const CHANGED: &str = " was changed or removed while it was read";

impl Error {
    /// The error that [`is_file_changed`] recognizes.
    pub(crate) fn file_changed(name: impl std::fmt::Display) -> Self {
        Self::conflict(format!("{name}{CHANGED}; try again"))
    }
}

/// Whether a source file was overwritten or removed after it was listed. The error shares its kind and SQLSTATE with
/// write conflicts, and only those and the text cross the network.
#[must_use]
pub fn is_file_changed(error: &Error) -> bool {
    error.kind == ErrorKind::Conflict && error.message.contains(CHANGED)
}

/// Whether a source file could not be decoded as Parquet.
#[must_use]
pub fn is_corrupt_parquet(error: &Error) -> bool {
    error.kind == ErrorKind::Invalid && error.message.contains(" cannot be read as Parquet: ")
}

//! Checks the two objects of a cold file, and tells a missing or truncated one from an outage of the store.

use std::io;
use std::ops::Range;

use crate::error::Result;
use crate::file::cold::{Cold, Section};
use crate::file::data_file::DataFile;
use crate::partition::Inner;
use crate::partition::cold::{ColdFailure, load_section, read, read_checked};

/// Checks the last block and the metadata, as [`check_range`] and [`check_metadata`] do.
pub(crate) async fn probe(inner: &Inner, file: &DataFile, cold: &Cold) -> Result<()> {
    check_metadata(inner, file, cold).await?;
    check_range(inner, file, cold, file.summary.bytes.saturating_sub(1)..file.summary.bytes).await
}

/// Checks the blocks of the data file that hold a range.
///
/// # Errors
/// [`Error::ColdFileCorrupt`](crate::Error::ColdFileCorrupt) for a missing, truncated or changed object, and
/// [`Error::ColdUnavailable`](crate::Error::ColdUnavailable) for an outage.
pub(super) async fn check_range(inner: &Inner, file: &DataFile, cold: &Cold, range: Range<u64>) -> Result<()> {
    let Err(failure) = read(inner, file, cold, range).await else { return Ok(()) };
    Err(diagnose(inner, &cold.object.data_key(), file.summary.bytes, failure).await.into_error(inner, file))
}

/// Checks the metadata object, without which a moved file cannot be read. A corrupt one is uploaded again from its local
/// copy; then the answer is what was wrong.
///
/// # Errors
/// As [`check_range`].
pub(super) async fn check_metadata(inner: &Inner, file: &DataFile, cold: &Cold) -> Result<Option<String>> {
    let object = &cold.object;
    let (key, bytes) = (object.metadata_key(), object.metadata_bytes());
    let Err(failure) = read_checked(inner, &key, 0..bytes, |found| object.is_metadata(found)).await else {
        return Ok(None);
    };
    let failure = diagnose(inner, &key, bytes, failure).await;
    let is_corrupt = matches!(failure, ColdFailure::Corrupt(_));
    let error = failure.into_error(inner, file);
    let Some(tier) = inner.cold_tier().filter(|_| is_corrupt) else { return Err(error) };
    let mut local = Vec::new();
    for section in Section::ALL {
        let Some(content) = load_section(&inner.dir, file.id, cold, section).await else { return Err(error) };
        local.extend(content);
    }
    match tier.store.put(&key, local.into()).await {
        Ok(()) => Ok(Some(error.to_string())),
        Err(_) => Err(error),
    }
}

/// Why an object of this length could not be read.
async fn diagnose(inner: &Inner, key: &str, bytes: u64, failure: ColdFailure) -> ColdFailure {
    let is_corrupt = matches!(failure, ColdFailure::Corrupt(_));
    let Some(tier) = inner.cold_tier().filter(|_| !is_corrupt) else { return failure };
    match tier.store.read(key, 0..1).await {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return ColdFailure::Corrupt(format!("{key} is missing"));
        }
        Err(_) => return failure,
    }
    // Stores refuse a range beyond the end in many ways. This one gives the first byte before and after refusing the last.
    let has_end = tier.store.read(key, bytes.saturating_sub(1)..bytes).await.is_ok_and(|end| !end.is_empty());
    if has_end || tier.store.read(key, 0..1).await.is_err() {
        return failure;
    }
    ColdFailure::Corrupt(format!("{key} is truncated"))
}

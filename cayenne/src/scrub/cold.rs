//! Probes a cold file. Downloading each on every replica would cost too much, so only its last block is read.

use std::io;

use crate::error::Result;
use crate::file::cold::Cold;
use crate::file::data_file::DataFile;
use crate::partition::Inner;
use crate::partition::cold::{ColdFailure, read};

/// Finds a missing or truncated object, and a corrupt last block.
///
/// # Errors
/// [`Error::ColdFileCorrupt`](crate::Error::ColdFileCorrupt) for those, and
/// [`Error::ColdUnavailable`](crate::Error::ColdUnavailable) for an outage.
pub(crate) async fn probe(inner: &Inner, file: &DataFile, cold: &Cold) -> Result<()> {
    check(inner, file, cold).await.map_err(|failure| failure.into_error(inner, file))
}

async fn check(inner: &Inner, file: &DataFile, cold: &Cold) -> Result<(), ColdFailure> {
    let end = file.summary.bytes.saturating_sub(1)..file.summary.bytes;
    let outage = match read(inner, file, cold, end.clone()).await {
        Err(outage @ ColdFailure::Unavailable(_)) => outage,
        checked => return checked.map(drop),
    };
    let Some(tier) = inner.cold_tier() else { return Err(outage) };
    let key = cold.object.data_key();
    match tier.store.read(&key, 0..1).await {
        Ok(_) => {}
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(ColdFailure::Corrupt(format!("{key} is missing")));
        }
        Err(_) => return Err(outage),
    }
    // Stores refuse a range beyond the end in many ways. This one gives the first byte before and after refusing the last.
    let has_end = tier.store.read(&key, end).await.is_ok_and(|bytes| !bytes.is_empty());
    if has_end || tier.store.read(&key, 0..1).await.is_err() {
        return Err(outage);
    }
    Err(ColdFailure::Corrupt(format!("{key} is truncated")))
}

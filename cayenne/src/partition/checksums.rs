//! Gets the block checksums of a data file after a restart, if possible without reading all of it.

use std::io;

use super::Inner;
use crate::file::checked::{BLOCK, BlockSums, CheckedFile};
use crate::metastore::MIN_STORED_CHECKSUMS;

/// From the metastore, or else from a pass over the file, which is then recorded. Blocks.
pub(crate) fn load(inner: &Inner, checked: &CheckedFile) -> io::Result<BlockSums> {
    let file = &checked.file;
    let blocks = file.summary.bytes.div_ceil(BLOCK as u64) as usize;
    if blocks < MIN_STORED_CHECKSUMS || file.sums.lock().is_some() {
        return checked.sums();
    }
    let stored = inner.metastore.lock().checksums(&file.name, &file.sha256);
    if let Some(sums) = stored.filter(|sums| sums.len() == blocks) {
        *file.sums.lock() = Some(sums.clone());
        return Ok(sums);
    }
    compute(inner, checked)
}

/// After a mismatch, which may be the fault of the checksums: the SHA-256 decides. Blocks.
pub(crate) fn renew(inner: &Inner, checked: &CheckedFile, doubted: &BlockSums) -> io::Result<BlockSums> {
    checked.file.sums.lock().take_if(|known| known == doubted);
    compute(inner, checked)
}

fn compute(inner: &Inner, checked: &CheckedFile) -> io::Result<BlockSums> {
    let (file, sums) = (&checked.file, checked.sums()?);
    let recorded = inner.check_space().and_then(|()| {
        let mut metastore = inner.metastore.lock();
        inner.check_writable()?;
        metastore.set_checksums(&file.name, &file.sha256, &sums)
    });
    if let Err(error) = recorded {
        tracing::debug!(file = %file.name, %error, "the checksums of a data file were not recorded");
    }
    Ok(sums)
}

//! Deletion vectors: bitmaps of deleted positions, in the blobs of Puffin files.
use ancho_core::error::{Error, Result};
use roaring::RoaringTreemap;
use serde::{Deserialize, Serialize};

use super::directory::{MAX_METADATA_BYTES, too_large};
use crate::lake::storage::Storage;

const MAGIC: &[u8] = &[0xd1, 0xd3, 0x39, 0x64];

/// The manifest locates the blob, so the file's footer is not needed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DeletionVector {
    pub location: String,
    pub offset: u64,
    pub size: u64,
    pub rows: u64,
}

impl DeletionVector {
    pub(super) async fn read(&self, storage: &Storage) -> Result<RoaringTreemap> {
        let name = format!("the deletion vector at byte {} of {}", self.offset, self.location);
        if self.size > MAX_METADATA_BYTES {
            return Err(too_large(&name));
        }
        let corrupt = || Error::invalid(format!("{name} is corrupt or truncated"));
        let file = storage.file(&self.location).await?;
        let end = self.offset.checked_add(self.size).filter(|end| *end <= file.size()).ok_or_else(corrupt)?;
        decode(&file.range(self.offset..end).await?).filter(|found| found.len() == self.rows).ok_or_else(corrupt)
    }
}

fn decode(blob: &[u8]) -> Option<RoaringTreemap> {
    let (length, rest) = blob.split_first_chunk::<4>()?;
    let (body, checksum) = rest.split_last_chunk::<4>()?;
    if u32::from_be_bytes(*length) as usize != body.len() || u32::from_be_bytes(*checksum) != crc32fast::hash(body) {
        return None;
    }
    RoaringTreemap::deserialize_from(body.strip_prefix(MAGIC)?).ok()
}

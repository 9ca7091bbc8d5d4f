//! Reads the files of the tail from the cache or the metastore, and those of a partition in memory.

use std::sync::Arc;

use bytes::Bytes;
use vortex::buffer::ByteBuffer;

use crate::cache::segments::{Key, Piece};
use crate::error::Result;
use crate::file::data_file::DataFile;
use crate::file::tail::damaged;
use crate::format::hash::Sha256;
use crate::partition::{Inner, Partition};

/// The bytes of a file of the tail as the metastore has them, checked. Blocks.
pub(crate) fn load(inner: &Inner, file: &DataFile) -> Result<Bytes> {
    let bytes = match &file.resident {
        Some(resident) => resident.bytes.clone(),
        None => inner.metastore.lock().tail_file(&file.name)?.ok_or_else(|| inner.missing(&file.name))?.into(),
    };
    if Sha256::of(&bytes) != file.sha256 {
        return Err(damaged(inner, &file.name, "its SHA-256 differs from the recorded one".to_owned()));
    }
    Ok(bytes)
}

/// Reads a file of the tail, or a resident one.
#[derive(Clone)]
pub(crate) struct TailReader {
    pub(crate) partition: Partition,
    pub(crate) file: Arc<DataFile>,
}

impl TailReader {
    pub(crate) async fn bytes(self) -> std::io::Result<ByteBuffer> {
        let Self { partition, file } = self;
        if let Some(resident) = &file.resident {
            return Ok(resident.bytes.clone().into());
        }
        let (cache, key) = (partition.inner.options.cache.segments(), Key::Tail(file.id));
        if let Some(Piece::Bytes(bytes)) = cache.get(key) {
            return Ok(bytes);
        }
        let loaded = partition.blocking("reading the tail", move |inner| load(inner, &file)).await;
        let bytes = ByteBuffer::from(loaded.map_err(std::io::Error::other)?);
        cache.put(key, Piece::Bytes(bytes.clone()));
        Ok(bytes)
    }
}

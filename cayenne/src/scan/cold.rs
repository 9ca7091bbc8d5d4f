//! Reads of a cold file, through the segment cache.

use std::sync::{Arc, OnceLock};

use futures::FutureExt;
use futures::future::BoxFuture;
use vortex::array::buffer::BufferHandle;
use vortex::buffer::{Alignment, ByteBuffer};
use vortex::error::VortexResult;
use vortex::io::{CoalesceConfig, VortexReadAt};

use crate::cache::segments::{Key, Piece};
use crate::file::data_file::DataFile;
use crate::partition::Inner;
use crate::partition::cold::{ColdFailure, read};

/// A request costs about as much as a megabyte more in its response.
const TOGETHER: CoalesceConfig = CoalesceConfig::new(1 << 20, 16 << 20);

/// Requests for one file that run at once.
const CONCURRENCY: usize = 8;

#[derive(Clone)]
pub(super) struct ColdReads {
    pub(super) inner: Arc<Inner>,
    pub(super) file: Arc<DataFile>,
    /// The first failure, since Vortex does not hand its type on.
    pub(super) failure: Arc<OnceLock<ColdFailure>>,
}

impl VortexReadAt for ColdReads {
    fn coalesce_config(&self) -> Option<CoalesceConfig> {
        Some(TOGETHER)
    }

    fn concurrency(&self) -> usize {
        CONCURRENCY
    }

    fn size(&self) -> BoxFuture<'static, VortexResult<u64>> {
        std::future::ready(Ok(self.file.summary.bytes)).boxed()
    }

    fn read_at(
        &self,
        offset: u64,
        length: usize,
        alignment: Alignment,
    ) -> BoxFuture<'static, VortexResult<BufferHandle>> {
        let Self { inner, file, failure } = self.clone();
        async move {
            let cache = Arc::clone(inner.options.cache.segments());
            let key = Key::Range { file: file.id, modified: None, offset, length };
            if let Some(Piece::Bytes(bytes)) = cache.get(key).await {
                return BufferHandle::new_host(bytes).ensure_aligned(alignment);
            }
            let cold = file.cold().ok_or_else(|| std::io::Error::other("the file is not cold"))?;
            let bytes = read(&inner, &file, cold, offset..offset + length as u64).await.map_err(|failed| {
                if matches!(failed, ColdFailure::Corrupt(_)) {
                    inner.corrupt_cold.lock().insert(file.id);
                }
                failure.get_or_init(|| failed.clone());
                std::io::Error::other(failed.into_error(&inner, &file))
            })?;
            let bytes = ByteBuffer::copy_from_aligned(bytes, alignment);
            cache.put(key, Piece::Bytes(bytes.clone())).await;
            Ok(BufferHandle::new_host(bytes))
        }
        .boxed()
    }
}

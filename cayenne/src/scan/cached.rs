//! Reads of a data file through the segment cache. A hit saves the copy out of the system's page cache, its check, and the way to a thread
//! that may block and back.

use std::sync::Arc;
use std::time::SystemTime;

use futures::FutureExt;
use futures::future::BoxFuture;
use vortex::array::buffer::BufferHandle;
use vortex::buffer::{Alignment, ByteBuffer};
use vortex::error::VortexResult;
use vortex::io::VortexReadAt;
use vortex::io::runtime::Handle;
use vortex::io::std_file::DEFAULT_CONCURRENCY;

use crate::cache::segments::{Key, Piece, Segments};
use crate::file::checked::CheckedFile;

pub(super) struct CachedReads {
    pub(super) reader: Arc<CheckedFile>,
    pub(super) cache: Arc<Segments>,
    pub(super) runtime: Handle,
    pub(super) modified: Option<SystemTime>,
}

impl VortexReadAt for CachedReads {
    fn concurrency(&self) -> usize {
        DEFAULT_CONCURRENCY
    }

    fn size(&self) -> BoxFuture<'static, VortexResult<u64>> {
        std::future::ready(Ok(self.reader.file.summary.bytes)).boxed()
    }

    fn read_at(
        &self,
        offset: u64,
        length: usize,
        alignment: Alignment,
    ) -> BoxFuture<'static, VortexResult<BufferHandle>> {
        let key = Key::Range { file: self.reader.file.id, modified: self.modified, offset, length };
        let (reader, cache, runtime) = (Arc::clone(&self.reader), Arc::clone(&self.cache), self.runtime.clone());
        async move {
            if let Some(Piece::Bytes(bytes)) = cache.get(key).await {
                return BufferHandle::new_host(bytes).ensure_aligned(alignment);
            }
            // A copy, so that the cache does not keep the rest of the blocks.
            let read = move || reader.read(offset, length).map(|bytes| ByteBuffer::copy_from_aligned(bytes, alignment));
            let bytes = runtime.spawn_blocking(read).await?;
            cache.put(key, Piece::Bytes(bytes.clone())).await;
            Ok(BufferHandle::new_host(bytes))
        }
        .boxed()
    }
}

//! Reads of a data file through the segment cache. A hit saves the copy out of the system's page cache, and the way to a thread
//! that may block and back.
use std::sync::Arc;
use std::time::SystemTime;

use futures::FutureExt;
use futures::future::BoxFuture;
use uuid::Uuid;
use vortex::array::buffer::BufferHandle;
use vortex::buffer::Alignment;
use vortex::error::VortexResult;
use vortex::io::VortexReadAt;
use vortex::io::std_file::FileReadAt;

use crate::cache::segments::{Key, Piece, Segments};

pub(super) struct CachedReads {
    pub(super) reader: FileReadAt,
    pub(super) cache: Arc<Segments>,
    pub(super) file: Uuid,
    pub(super) modified: Option<SystemTime>,
}

impl VortexReadAt for CachedReads {
    fn uri(&self) -> Option<&Arc<str>> {
        self.reader.uri()
    }

    fn concurrency(&self) -> usize {
        self.reader.concurrency()
    }

    fn size(&self) -> BoxFuture<'static, VortexResult<u64>> {
        self.reader.size()
    }

    fn read_at(
        &self,
        offset: u64,
        length: usize,
        alignment: Alignment,
    ) -> BoxFuture<'static, VortexResult<BufferHandle>> {
        let key = Key::Range { file: self.file, modified: self.modified, offset, length };
        // Does nothing until it is awaited.
        let from_disk = self.reader.read_at(offset, length, alignment);
        let cache = Arc::clone(&self.cache);
        async move {
            if let Some(Piece::Bytes(bytes)) = cache.get(key).await {
                return BufferHandle::new_host(bytes).ensure_aligned(alignment);
            }
            let read = from_disk.await?;
            if let Some(bytes) = read.as_host_opt() {
                cache.put(key, Piece::Bytes(bytes.clone())).await;
            }
            Ok(read)
        }
        .boxed()
    }
}

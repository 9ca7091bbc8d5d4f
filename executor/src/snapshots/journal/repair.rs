//! A journal as the source of a repair, which asks for a file without having read a manifest.
use std::{io, ops::Range, sync::Arc};

use ancho_core::{
    error::{ErrorKind, Result},
    snapshot::StoredObject,
};
use ancho_macros::async_trait;
use bytes::Bytes;
use cayenne::{FileSource, LARGEST_TAIL_FILE, ManifestFile};

use crate::snapshots::{Snapshots, as_io, source::StoredFiles};

#[derive(Debug)]
struct JournalFiles {
    files: Arc<StoredFiles>,
    /// Those that are in packs.
    manifests: Vec<StoredObject>,
}

impl Snapshots {
    /// The data files in a folder of a store, and those in packs that these manifests name.
    pub(crate) fn repair_source(
        &self,
        location: &str,
        folder: &str,
        manifests: Vec<StoredObject>,
    ) -> Result<Arc<dyn FileSource>> {
        Ok(Arc::new(JournalFiles { files: self.files(location, folder)?, manifests }))
    }
}

#[async_trait]
impl FileSource for JournalFiles {
    async fn read(&self, file: &ManifestFile, range: Range<u64>) -> io::Result<Bytes> {
        for manifest in &self.manifests {
            if file.bytes > LARGEST_TAIL_FILE || self.files.packed.lock().contains_key(&file.id) {
                break;
            }
            match self.files.read_manifest(manifest).await {
                Err(error) if error.kind != ErrorKind::Corrupt => return Err(as_io(error)),
                _ => {}
            }
        }
        self.files.read(file, range).await
    }
}

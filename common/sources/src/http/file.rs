//! A file at a URL. A scheduler inspects it through [`open`], and its scan reads exactly that version or fails.
//!
//! A small file is part of its split. A large one is read in ranges, in parallel, if its server has ranges and strong
//! entity tags; otherwise one stream downloads it again and compares digests.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    object_stores::SourceFile,
    source::{
        ReadOptions,
        remote::{
            Remote,
            http::{Options, pagination::Pagination},
        },
    },
};
use ancho_exec::plan::source_scan::source_error;
use ancho_files::scan::{ColumnMapping, ScanFile, file_rows};
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use object_store::{ObjectMeta, ObjectStore};
use serde::{Deserialize, Serialize};

use super::{
    Split,
    store::{FileStore, SMALL_BYTES, has_ranges},
};
use crate::Batches;

/// Splits of an inspected file, and how they are read.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Part {
    pub options: ReadOptions,
    pub mapping: ColumnMapping,
    pub file: ScanFile,
}

/// The file as it is now, and a store that has only it.
///
/// # Errors
/// `Unavailable` if trying again may help; `NotFound`; `Invalid` if the server refuses the request, or links to a next page.
pub async fn open(remote: &Remote) -> Result<(Arc<dyn ObjectStore>, ObjectMeta)> {
    let options = Options::of(remote)?;
    let (store, has_next_page) =
        Box::pin(FileStore::open(&options)).await.map_err(|error| source_error(error.context(&remote.from)))?;
    if has_next_page && options.pagination != Pagination::Disabled {
        let text = "the response links to a next page, but a file is read from one response; read all pages as an API \
                    with `request_query_filters: enabled`, or only the first with `pagination: disabled`";
        return Err(Error::invalid(text).context(&remote.from));
    }
    let meta = store.meta.clone();
    Ok((Arc::new(store) as Arc<dyn ObjectStore>, meta))
}

/// The splits of a scan, at most `parallelism`. `store` is from [`open`].
///
/// # Errors
/// `Internal` if it is not.
pub async fn splits(store: &Arc<dyn ObjectStore>, mut whole: Part, parallelism: usize) -> Result<Vec<Bytes>> {
    let (meta, all) = (whole.file.file.meta()?, std::mem::take(&mut whole.file.splits));
    let groups = if has_ranges(meta.e_tag.as_deref()) && !whole.file.in_order { parallelism.max(1) } else { 1 };
    let small = if meta.size <= SMALL_BYTES { meta.size } else { 0 };
    let content = SourceFile::new(Arc::clone(store), meta, String::new()).range(0..small).await?;
    let encode = |splits: &[ancho_files::Split]| {
        let mut part = whole.clone();
        part.file.splits = splits.to_vec();
        Split::File(Box::new(part)).encode(&content)
    };
    all.chunks(all.len().div_ceil(groups).max(1)).map(encode).collect()
}

pub(super) async fn read(
    remote: &Remote,
    part: Part,
    content: Bytes,
    schema: SchemaRef,
    batch_rows: usize,
) -> Result<Batches> {
    let (options, meta) = (Options::of(remote)?, part.file.file.meta()?);
    let store = if meta.size <= SMALL_BYTES {
        FileStore::in_memory(meta.clone(), content)
    } else if has_ranges(meta.e_tag.as_deref()) {
        FileStore::in_ranges(&options, meta.clone())?
    } else {
        // If it has changed, its digest is not that in `meta`, and the first read fails.
        Box::pin(FileStore::download(&options)).await.map_err(|error| error.context(&remote.from))?
    };
    let source = SourceFile::new(Arc::new(store), meta, remote.from.clone());
    file_rows(source, &part.file, &part.mapping, schema, Arc::new(part.options), batch_rows)
}

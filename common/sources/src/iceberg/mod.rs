//! Iceberg tables of format versions 1 to 3. A metadata file names a manifest list, that names manifests, and they
//! name the data files and delete files, which [`crate::lake`] reads.
mod catalog;
mod columns;
mod credentials;
mod deletes;
mod directory;
pub(crate) mod discovery;
mod equality;
mod manifest;
mod metadata;
mod pruning;
mod puffin;
mod transform;

use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, lake::Catalog, mapping::reads_unsupported_as_text},
};
use ancho_macros::async_trait;
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};

use self::{
    columns::Columns,
    deletes::{DeleteIndex, Deletes},
    directory::read_file,
    equality::EqualityDeletes,
    manifest::{Content, Entry, Manifest},
    metadata::Metadata,
    puffin::DeletionVector,
};
use crate::{
    Batches,
    lake::{
        blocking,
        filter::{self, Condition},
        reader,
        split::{self, FilePart},
        storage::Storage,
        vending,
    },
    table::{ScanRequest, SourceTable, SourceTableRef, UnsupportedColumn},
};

/// Manifests that are read at once.
const READ_AHEAD: usize = 8;
/// Each split names and reads the equality delete files that apply to it.
const MAX_EQUALITY_READS: usize = 500_000;

/// One snapshot of a table.
#[derive(Debug, Clone)]
struct IcebergTable {
    storage: Storage,
    metadata: Arc<Metadata>,
    columns: Arc<Columns>,
    /// Only the files with a later sequence number are read.
    after: Option<i64>,
}

#[derive(Serialize, Deserialize)]
struct IcebergSplit {
    part: FilePart,
    /// The position delete files that may name rows of the file.
    deletes: Vec<String>,
    // Left out if empty, because stored fingerprints are digests of splits.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    vectors: Vec<DeletionVector>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    equality: Vec<EqualityDeletes>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    scope: Option<String>,
}

pub async fn open(remote: &Remote) -> Result<SourceTableRef> {
    let loaded = match Catalog::of(remote).map_err(Error::invalid)? {
        Some(catalog) => Box::pin(catalog::load(remote, &catalog)).await,
        None => Box::pin(directory::load(remote)).await,
    };
    let (storage, metadata) = loaded.map_err(|error| error.context(&remote.from))?;
    let columns = Arc::new(Columns::of(&metadata, reads_unsupported_as_text(remote)));
    Ok(Arc::new(IcebergTable { storage, metadata: Arc::new(metadata), columns, after: None }))
}

pub async fn read(remote: &Remote, split: Bytes, schema: SchemaRef, batch_rows: usize) -> Result<Batches> {
    let IcebergSplit { part, deletes, vectors, equality, scope } = split::decode(&split)?;
    let storage = vending::storage(remote, &part.root, scope.as_deref(), catalog::grant).await?;
    let mut deleted = Box::pin(deletes::positions(&storage, deletes, &part.location)).await?;
    for vector in vectors {
        deleted |= vector.read(&storage).await?;
    }
    for group in equality {
        deleted |= Box::pin(group.positions(&storage, &part)).await?;
    }
    Ok(Box::pin(reader::open(&storage, part, deleted, schema, batch_rows)).await?.batches)
}

#[async_trait]
impl SourceTable for IcebergTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.columns.schema)
    }

    fn unsupported_columns(&self) -> Vec<UnsupportedColumn> {
        self.columns.unsupported.clone()
    }

    fn sequence(&self) -> Option<i64> {
        self.metadata.sequence
    }

    fn added_after(&self, sequence: i64) -> Option<SourceTableRef> {
        // A later number is of another table, or of a state that was rolled back.
        let is_known = self.metadata.sequence.is_some_and(|current| sequence <= current);
        is_known.then(|| Arc::new(Self { after: Some(sequence), ..self.clone() }) as SourceTableRef)
    }

    fn estimated_rows(&self) -> Option<u64> {
        self.metadata.snapshot.as_ref().map_or(Some(0), |snapshot| snapshot.total("total-records"))
    }

    fn pushdown(&self, filter: &Expr) -> TableProviderFilterPushDown {
        filter::pushdown(filter, &self.columns.schema)
    }

    async fn splits(&self, request: ScanRequest<'_>) -> Result<Vec<Bytes>> {
        let condition = Condition::of_all(request.filters, &self.columns.schema);
        let (files, deletes): (Vec<Entry>, Vec<Entry>) =
            self.entries(condition.as_ref()).await?.into_iter().partition(|entry| entry.content == Content::Data);
        let mut index = DeleteIndex::default();
        for delete in deletes {
            let spec = self.metadata.spec(delete.spec)?;
            index.add(delete, spec);
        }
        let (mut splits, mut equality_reads) = (Vec::new(), 0_usize);
        for file in files {
            let Deletes { positions, vectors, equality } = index.of(&file);
            let delete_files: usize = equality.values().map(Vec::len).sum();
            let groups =
                equality.into_iter().map(|(ids, files)| EqualityDeletes::new(&self.metadata, &file, ids, files));
            let equality = groups.collect::<Result<Vec<_>>>()?;
            let columns = self.columns.mappings(request.projection, self.metadata.spec(file.spec)?, &file.partition)?;
            for bytes in split::ranges(file.size) {
                equality_reads += delete_files;
                if equality_reads > MAX_EQUALITY_READS {
                    return Err(Error::unsupported(format!(
                        "a scan can read equality delete files at most {MAX_EQUALITY_READS} times: compact the table"
                    )));
                }
                let part = FilePart {
                    root: self.storage.root.clone(),
                    location: file.location.clone(),
                    bytes,
                    columns: columns.clone(),
                    condition: condition.clone(),
                };
                let (deletes, vectors, equality) = (positions.clone(), vectors.clone(), equality.clone());
                let scope = self.storage.scope.clone();
                split::push(&mut splits, &IcebergSplit { part, deletes, vectors, equality, scope })?;
            }
        }
        Ok(splits)
    }
}

impl IcebergTable {
    /// The data files and delete files that may bear on matching rows, ordered by location.
    async fn entries(&self, condition: Option<&Condition>) -> Result<Vec<Entry>> {
        let mut reads = Vec::new();
        let is_new = |sequence: i64| self.after.is_none_or(|after| sequence > after);
        for manifest in self.manifests().await?.into_iter().filter(|manifest| is_new(manifest.sequence)) {
            let spec = self.metadata.spec(manifest.spec)?;
            if condition.is_none_or(|condition| pruning::keeps_manifest(condition, &self.columns, spec, &manifest)) {
                reads.push(self.clone().entries_of(manifest, condition.cloned()));
            }
        }
        let mut reads = stream::iter(reads).buffered(READ_AHEAD);
        let mut entries: Vec<Entry> = Vec::new();
        while let Some(more) = reads.try_next().await? {
            entries.extend(more.into_iter().filter(|entry| is_new(entry.sequence)));
            split::check_count(entries.len())?;
        }
        entries.sort_by(|a, b| a.location.cmp(&b.location));
        Ok(entries)
    }

    async fn manifests(&self) -> Result<Vec<Manifest>> {
        let Some(snapshot) = &self.metadata.snapshot else { return Ok(Vec::new()) };
        let Some(location) = snapshot.manifest_list.clone() else {
            return Err(Error::unsupported("Iceberg snapshots without a manifest list are not supported"));
        };
        let has_files = snapshot.total("total-data-files").is_some_and(|files| files > 0);
        let bytes = read_file(&self.storage, &location).await?;
        blocking(move || manifest::read_list(&location, &bytes, has_files)).await
    }

    async fn entries_of(self, manifest: Manifest, condition: Option<Condition>) -> Result<Vec<Entry>> {
        let bytes = read_file(&self.storage, &manifest.location).await?;
        blocking(move || {
            let spec = self.metadata.spec(manifest.spec)?;
            let mut entries = Vec::new();
            manifest.read(&bytes, &mut |entry, metrics| {
                let condition = condition.as_ref();
                if condition.is_none_or(|c| pruning::keeps_file(c, &self.columns, spec, &entry, metrics)) {
                    self.check(&entry)?;
                    entries.push(entry);
                }
                Ok(())
            })?;
            Ok(entries)
        })
        .await
    }

    /// Refuses a file that a scan needs but cannot read.
    fn check(&self, entry: &Entry) -> Result<()> {
        let Entry { location, format, .. } = entry;
        if !format.eq_ignore_ascii_case("parquet") && !matches!(entry.content, Content::DeletionVector(_)) {
            return Err(Error::unsupported(format!("{location} is in {format} format; only Parquet is supported")));
        }
        self.storage.key(location).map(drop)
    }
}

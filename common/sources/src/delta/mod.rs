//! Delta Lake tables. The kernel replays the log and lists files; [`crate::lake`] reads them.
mod columns;
mod engine;
mod files;
mod predicate;
mod ratified;

use std::{collections::HashSet, sync::Arc};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    source::remote::{Remote, mapping::reads_unsupported_as_text},
};
use ancho_macros::async_trait;
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use delta_kernel::{KernelError, Snapshot, SnapshotRef};
use roaring::RoaringTreemap;
use serde::{Deserialize, Serialize};
use url::Url;

pub(crate) use self::ratified::Ratified;
use self::{
    columns::Columns,
    engine::{kernel_error, location_of, with_engine},
    files::DeletionVector,
};
use crate::{
    Batches,
    lake::{
        filter::{self, Condition},
        reader,
        split::{self, FilePart},
        storage::Storage,
    },
    table::{ScanRequest, SourceTable, SourceTableRef, UnsupportedColumn},
};

/// One version of a table.
#[derive(Debug, Clone)]
struct DeltaTable {
    storage: Storage,
    snapshot: SnapshotRef,
    columns: Arc<Columns>,
    /// Leaves out the files that this version had.
    after: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct DeltaSplit {
    pub part: FilePart,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub scope: Option<String>,
    /// With the URL of the table, to which it is relative.
    deletion_vector: Option<(String, DeletionVector)>,
}

pub async fn open(remote: &Remote) -> Result<SourceTableRef> {
    open_at(remote, Storage::new(remote, remote.target())?, remote.target(), None).await
}

/// `ratified` is for a table whose catalog manages its commits.
pub(crate) async fn open_at(
    remote: &Remote,
    storage: Storage,
    location: &str,
    ratified: Option<Ratified>,
) -> Result<SourceTableRef> {
    let url = table_url(&storage, location)?;
    let snapshot = with_engine(&storage, move |engine| {
        let mut builder = Snapshot::builder_for(url.as_str());
        if let Some(ratified) = &ratified {
            builder =
                builder.with_log_tail(ratified.log_tail(&url)?).with_max_catalog_version(ratified.latest_table_version);
        }
        let snapshot = builder.build(engine).map_err(|error| open_error(error, ratified.is_some()))?;
        // This checks the reader features of the protocol.
        Arc::clone(&snapshot).scan_builder().build().map_err(kernel_error)?;
        Ok(snapshot)
    });
    let snapshot = snapshot.await.map_err(|error| error.context(&remote.from))?;
    let columns = Columns::of(&snapshot, reads_unsupported_as_text(remote));
    Ok(Arc::new(DeltaTable { storage, snapshot, columns: Arc::new(columns), after: None }))
}

pub async fn read(remote: &Remote, split: Bytes, schema: SchemaRef, batch_rows: usize) -> Result<Batches> {
    let split: DeltaSplit = split::decode(&split)?;
    read_from(Storage::new(remote, &split.part.root)?, split, schema, batch_rows).await
}

pub(crate) async fn read_from(
    storage: Storage,
    split: DeltaSplit,
    schema: SchemaRef,
    batch_rows: usize,
) -> Result<Batches> {
    let DeltaSplit { part, deletion_vector, .. } = split;
    let deleted = match deletion_vector {
        Some((table, vector)) => {
            let read = vector.read(&storage, &table).await;
            read.map_err(|error| error.context(&format!("the deletion vector of {}", part.location)))?
        }
        None => RoaringTreemap::new(),
    };
    Ok(Box::pin(reader::open(&storage, part, deleted, schema, batch_rows)).await?.batches)
}

#[async_trait]
impl SourceTable for DeltaTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.columns.schema)
    }

    fn unsupported_columns(&self) -> Vec<UnsupportedColumn> {
        self.columns.unsupported.clone()
    }

    fn sequence(&self) -> Option<i64> {
        self.snapshot.version().try_into().ok()
    }

    fn added_after(&self, sequence: i64) -> Option<SourceTableRef> {
        let after = u64::try_from(sequence).ok().filter(|after| *after <= self.snapshot.version())?;
        Some(Arc::new(Self { after: Some(after), ..self.clone() }))
    }

    fn pushdown(&self, filter: &Expr) -> TableProviderFilterPushDown {
        filter::pushdown(filter, &self.columns.schema)
    }

    async fn splits(&self, request: ScanRequest<'_>) -> Result<Vec<Bytes>> {
        let condition = Condition::of_all(request.filters, &self.columns.with_statistics());
        let predicate = condition.as_ref().and_then(|condition| predicate::translate(condition, &self.columns.schema));
        let (snapshot, after) = (Arc::clone(&self.snapshot), self.after);
        let files = with_engine(&self.storage, move |engine| {
            // If the log no longer has that version, every file counts as added.
            let former = after.and_then(|version| {
                let former = Snapshot::builder_for(snapshot.table_root().as_str()).at_version(version).build(engine);
                files::list(engine, former.ok()?, None).ok()
            });
            let known: HashSet<String> = former.into_iter().flatten().map(|file| file.path).collect();
            let mut files = files::list(engine, snapshot, predicate)?;
            files.retain(|file| !known.contains(&file.path));
            Ok(files)
        });
        let files = files.await?;
        let table = self.snapshot.table_root();
        let mut splits = Vec::new();
        for file in files {
            let url =
                table.join(&file.path).map_err(|_| Error::invalid(format!("{} is not a valid path", file.path)))?;
            let location = location_of(&url)?;
            self.storage.key(&location)?;
            let columns = self.columns.mappings(request.projection, &file.file_constant_values.partition_values)?;
            for bytes in split::ranges(file.size) {
                let part = FilePart {
                    root: self.storage.root.clone(),
                    location: location.clone(),
                    bytes,
                    columns: columns.clone(),
                    condition: condition.clone(),
                };
                let deletion_vector = file.deletion_vector.clone().map(|vector| (table.to_string(), vector));
                split::push(&mut splits, &DeltaSplit { part, scope: self.storage.scope.clone(), deletion_vector })?;
            }
        }
        Ok(splits)
    }
}

/// The kernel takes a percent-encoded URL.
fn table_url(storage: &Storage, location: &str) -> Result<Url> {
    let invalid = || Error::invalid(format!("{location} is not a valid location"));
    let key = storage.key(location)?;
    let mut url = Url::parse(&storage.root).map_err(|_| invalid())?;
    let segments = key.as_ref().split('/').filter(|segment| !segment.is_empty());
    url.path_segments_mut().map_err(|()| invalid())?.pop_if_empty().extend(segments).push("");
    Ok(url)
}

fn open_error(error: KernelError, has_catalog: bool) -> Error {
    if !has_catalog && matches!(error, KernelError::MaxCatalogVersion(_)) {
        return Error::unsupported(
            "the table has the feature catalogManaged, so its log may lack the newest commits; read it with \
             `databricks:`, from the Unity Catalog that manages it",
        );
    }
    let mut error = kernel_error(error);
    if error.kind == ErrorKind::NotFound {
        error = error.context("no Delta Lake table was found");
    }
    error
}

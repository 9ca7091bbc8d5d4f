//! `COPY … TO` a directory. The scheduler removes the files of failed attempts, and writes the manifest last.
use std::{collections::HashSet, sync::Arc};

use ancho_core::{
    compute::network,
    error::{Error, Result},
    object_stores::{NewFile, open_store, store_error},
    source::{Location, ReadOptions, SourceSpec},
};
use ancho_exec::plan::file_write::{FileTarget, WrittenFile, decode_written};
use ancho_files::write::HiveLayout;
use ancho_planner::{attempt::Attempt, file_write::writing_files, refusal::PlanResult, write::is_sorted};
use arrow::datatypes::SchemaRef;
use datafusion::{
    logical_expr::{LogicalPlan, sqlparser::ast::Ident},
    physical_plan::EmptyRecordBatchStream,
    sql::planner::IdentNormalizer,
};
use futures::TryStreamExt;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt, path::Path};
use uuid::Uuid;

use super::{Copy, partitioned};
use crate::statements::positions::checked;

/// Readers of a directory skip names that begin with an underscore.
const MANIFEST: &str = "_manifest.json";

/// A directory that is being filled. Dropping it removes its files in the background.
pub(super) struct NewDirectory {
    directory: SourceSpec,
    options: ReadOptions,
    files: OwnFiles,
    is_settled: bool,
}

/// The files of all attempts of one statement.
#[derive(Clone)]
struct OwnFiles {
    store: Arc<dyn ObjectStore>,
    path: Path,
    prefix: String,
    is_local: bool,
}

impl NewDirectory {
    /// A local directory would be another one on each machine.
    pub(super) fn is_named_by(location: &Location) -> bool {
        let path = location.path();
        matches!(location, Location::S3 { .. } | Location::Cloud(_)) && (path.is_empty() || path.ends_with('/'))
    }

    /// Fails with `AlreadyExists` unless the directory is empty.
    pub(super) async fn create(directory: &SourceSpec, options: &ReadOptions) -> Result<Self> {
        let location = &directory.from;
        if location.path().contains(['*', '?', '[']) {
            return Err(Error::invalid(format!("{location} is a pattern; name one directory")));
        }
        let path = Path::parse(location.path()).map_err(|e| Error::invalid(format!("{location}: {e}")))?;
        let store = open_store(directory)?;
        let mut listing = store.list(Some(&path));
        let unlisted = |e: object_store::Error| store_error(&format!("{location} cannot be listed"), &e);
        while let Some(found) = listing.try_next().await.map_err(unlisted)? {
            // Some tools mark a directory by an object of its name.
            if found.location != path {
                return Err(Error::already_exists(format!(
                    "{location} is not empty; empty it, or name another directory"
                )));
            }
        }
        let files = OwnFiles {
            store,
            path,
            prefix: format!("part-{}-", Uuid::new_v4().simple()),
            is_local: matches!(location, Location::File(_)),
        };
        Ok(Self { directory: directory.clone(), options: options.clone(), files, is_settled: false })
    }

    /// One attempt.
    pub(super) async fn write(
        &self,
        attempt: &Attempt,
        rows: LogicalPlan,
        schema: SchemaRef,
        copy: &Copy,
    ) -> PlanResult<Vec<WrittenFile>> {
        let (directory, options, prefix) = (self.directory.clone(), self.options.clone(), self.files.prefix.clone());
        let target = Arc::new(FileTarget {
            directory,
            options,
            escapes_formulas: copy.style.escapes_formulas,
            prefix,
            schema: Arc::clone(&schema),
        });
        let mut written = Vec::new();
        if let Some(first) = copy.partition_by.first() {
            let layout_of = |some: &[Ident]| {
                let names = some.iter().map(|name| IdentNormalizer::default().normalize(name.clone()));
                HiveLayout::new(&schema, &Vec::from_iter(names))
            };
            let layout = checked(&copy.partition_by, |name| name.span, layout_of)?;
            let rows = partitioned::sorted(rows, &layout).map_err(|error| error.at(first.span))?;
            let rows = attempt.stream(rows).await?;
            written = Box::pin(partitioned::write(&target, &layout, rows)).await?;
        } else if is_sorted(&rows) {
            let rows = attempt.stream(rows).await?;
            written.push(target.write(rows).await?);
        } else {
            for report in attempt.collect(writing_files(rows, Arc::clone(&target))?).await? {
                written.extend(decode_written(&report)?);
            }
        }
        // Readers need one file for the columns.
        if written.is_empty() {
            written.push(target.write(Box::pin(EmptyRecordBatchStream::new(schema))).await?);
        }
        Ok(written)
    }

    /// Keeps the files of the last attempt if that succeeded, and says how many rows they have.
    pub(super) async fn finish(mut self, written: Result<Vec<WrittenFile>>) -> Result<u64> {
        let outcome = match written {
            Ok(written) => self.publish(written).await,
            Err(error) => Err(error),
        };
        if outcome.is_err() {
            self.files.clone().remove_all().await;
        }
        self.is_settled = true;
        outcome
    }

    async fn publish(&mut self, mut written: Vec<WrittenFile>) -> Result<u64> {
        written.sort();
        let kept: HashSet<&str> = written.iter().filter_map(|file| file.name.rsplit('/').next()).collect();
        let removed = self.files.remove_except(&kept).await;
        removed.map_err(|e| store_error("the files of a failed attempt cannot be removed", &e))?;
        let rows: u64 = written.iter().map(|file| file.rows).sum();
        let text = format!("{:#}\n", serde_json::json!({ "rows": rows, "files": written }));
        let mut manifest = NewFile::create_in(&self.directory, MANIFEST).await?;
        manifest.write(text.into()).await?;
        // From here on a caller that goes away must not remove what the manifest may list.
        self.is_settled = true;
        manifest.finish().await.map(|()| rows)
    }
}

impl OwnFiles {
    async fn remove_except(&self, kept: &HashSet<&str>) -> object_store::Result<()> {
        let found: Vec<ObjectMeta> = self.store.list(Some(&self.path)).try_collect().await?;
        for ObjectMeta { location, .. } in found {
            if location.filename().is_some_and(|name| name.starts_with(&self.prefix) && !kept.contains(name)) {
                self.store.delete(&location).await?;
                if self.is_local {
                    self.remove_empty_parents(&location).await;
                }
            }
        }
        Ok(())
    }

    async fn remove_empty_parents(&self, file: &Path) {
        let mut path: &str = file.as_ref();
        while let Some((parent, _)) = path.rsplit_once('/')
            && parent != self.path.as_ref()
            && tokio::fs::remove_dir(format!("/{parent}")).await.is_ok()
        {
            path = parent;
        }
    }

    async fn remove_all(self) {
        if let Err(error) = self.remove_except(&HashSet::new()).await {
            tracing::warn!(%error, directory = %self.path, "the files of a failed COPY could not be removed");
        }
    }
}

impl Drop for NewDirectory {
    fn drop(&mut self) {
        if let Some(runtime) = network().filter(|_| !self.is_settled) {
            runtime.spawn(self.files.clone().remove_all());
        }
    }
}

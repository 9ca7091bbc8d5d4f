//! Files that were inspected to announce a statement's columns, kept for the call that runs it.
//!
//! Inspecting text reads all of it. The result is used once more, soon, and only if the store still lists the same
//! versions of the same files. In any doubt they are inspected again.
use std::{
    collections::VecDeque,
    fmt,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use ancho_core::{
    error::Result,
    object_stores::open_store,
    source::{Location, SourceSpec},
};
use datafusion::catalog::TableProvider;
use futures::future::BoxFuture;
use object_store::{ObjectMeta, ObjectStore};
use parking_lot::Mutex;

/// Sources kept; the oldest goes first.
const MAX_KEPT: usize = 32;
/// Longest time between the two calls.
const MAX_AGE: Duration = Duration::from_secs(10);
/// Sources with so many files are not kept.
const MAX_FILES: usize = 1000;
/// Longest wait for a listing, so that a store that is down does not fail twice as slowly.
const MAX_WAIT: Duration = Duration::from_secs(2);
/// The coarsest timestamps of file systems. A younger file can be rewritten without getting another one.
const TIMESTAMP_STEP: Duration = Duration::from_secs(2);

struct Entry {
    source: SourceSpec,
    store: Arc<dyn ObjectStore>,
    /// Listed before the inspection, so that a change during it shows too.
    files: Vec<ObjectMeta>,
    table: Arc<dyn TableProvider>,
    made: Instant,
}

/// Shared by all connections of a scheduler.
#[derive(Default)]
pub(crate) struct AnnouncedFiles {
    entries: Mutex<VecDeque<Entry>>,
}

impl fmt::Debug for AnnouncedFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AnnouncedFiles").field("kept", &self.entries.lock().len()).finish()
    }
}

impl AnnouncedFiles {
    /// The table that `inspect` gives. It is kept in place of an earlier one if a change of its files would show.
    pub(super) async fn keep(
        &self,
        source: &SourceSpec,
        inspect: BoxFuture<'_, Result<Arc<dyn TableProvider>>>,
    ) -> Result<Arc<dyn TableProvider>> {
        self.remove(source);
        let (store, now) = (open_store(source)?, SystemTime::now());
        let files = versions(store.as_ref(), source).await;
        let table = inspect.await?;
        if let Some(files) = files.filter(|files| files.iter().all(|file| shows_changes(&source.from, file, now))) {
            let mut entries = self.entries.lock();
            if entries.len() >= MAX_KEPT {
                entries.pop_front();
            }
            let (source, table) = (source.clone(), Arc::clone(&table));
            entries.push_back(Entry { source, store, files, table, made: Instant::now() });
        }
        Ok(table)
    }

    /// The table that was announced, once, if its files are unchanged.
    pub(super) async fn take(&self, source: &SourceSpec) -> Option<Arc<dyn TableProvider>> {
        let entry = self.remove(source)?;
        let files = versions(entry.store.as_ref(), source).await?;
        (files == entry.files).then_some(entry.table)
    }

    fn remove(&self, source: &SourceSpec) -> Option<Entry> {
        let mut entries = self.entries.lock();
        entries.retain(|entry| entry.made.elapsed() <= MAX_AGE);
        let found = entries.iter().rposition(|entry| entry.source == *source)?;
        entries.remove(found)
    }
}

/// Whether a write after `now` gives the file another version. The tag of a local file is made of its size and time.
fn shows_changes(from: &Location, file: &ObjectMeta, now: SystemTime) -> bool {
    match from {
        Location::File(_) => now.duration_since(file.last_modified.into()).is_ok_and(|age| age > TIMESTAMP_STEP),
        Location::S3 { .. } | Location::Cloud(_) => file.e_tag.is_some(),
        Location::Remote(_) => false,
    }
}

/// The files that an inspection would read.
async fn versions(store: &dyn ObjectStore, source: &SourceSpec) -> Option<Vec<ObjectMeta>> {
    let listed = Box::pin(ancho_connectors::file::list(store, source));
    tokio::time::timeout(MAX_WAIT, listed).await.ok()?.ok().filter(|files| files.len() < MAX_FILES)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use arrow::datatypes::Schema;
    use datafusion::datasource::empty::EmptyTable;
    use tempfile::TempDir;

    use super::*;

    fn csv(dir: &TempDir, path: &str) -> SourceSpec {
        let format = [("file_format".to_owned(), "csv".to_owned())];
        SourceSpec::of(&format!("file://{}/{path}", dir.path().display()), format).unwrap()
    }

    /// All files have the same size.
    fn write(dir: &TempDir, name: &str, modified: SystemTime) {
        let path = dir.path().join(name);
        fs::write(&path, "id\n1\n").unwrap();
        File::options().write(true).open(path).unwrap().set_modified(modified).unwrap();
    }

    fn minutes_ago(minutes: u64) -> SystemTime {
        SystemTime::now() - Duration::from_secs(60 * minutes)
    }

    fn table() -> Arc<dyn TableProvider> {
        Arc::new(EmptyTable::new(Arc::new(Schema::empty())))
    }

    async fn announce(kept: &AnnouncedFiles, source: &SourceSpec) -> Arc<dyn TableProvider> {
        kept.keep(source, Box::pin(async { Ok(table()) })).await.unwrap()
    }

    #[tokio::test]
    async fn the_last_inspection_of_a_source_is_taken_once_and_soon() {
        let (dir, kept) = (tempfile::tempdir().unwrap(), AnnouncedFiles::default());
        write(&dir, "a.csv", minutes_ago(9));
        for path in ["a.csv", "", "a*.csv"] {
            let source = csv(&dir, path);
            announce(&kept, &source).await;
            let last = announce(&kept, &source).await;
            assert!(kept.take(&csv(&dir, "*")).await.is_none(), "{path}");
            assert!(Arc::ptr_eq(&kept.take(&source).await.unwrap(), &last), "{path}");
            assert!(kept.take(&source).await.is_none(), "{path}");

            announce(&kept, &source).await;
            kept.entries.lock()[0].made -= MAX_AGE + Duration::from_secs(1);
            assert!(kept.take(&source).await.is_none(), "{path}");
        }
        for number in 0..=MAX_KEPT {
            write(&dir, &format!("{number}.csv"), minutes_ago(9));
            announce(&kept, &csv(&dir, &format!("{number}*.csv"))).await;
        }
        assert_eq!(kept.entries.lock().len(), MAX_KEPT);
    }

    #[tokio::test]
    async fn changed_files_are_inspected_again() {
        let (dir, kept) = (tempfile::tempdir().unwrap(), AnnouncedFiles::default());
        write(&dir, "a.csv", minutes_ago(9));
        for (path, written, minutes) in [("a.csv", "a.csv", 8), ("*.csv", "a.csv", 7), ("*.csv", "new.csv", 9)] {
            let source = csv(&dir, path);
            announce(&kept, &source).await;
            write(&dir, written, minutes_ago(minutes));
            assert!(kept.take(&source).await.is_none(), "{path}: {written}");
        }

        let source = csv(&dir, "");
        let changing = async {
            fs::remove_file(dir.path().join("new.csv")).unwrap();
            Ok(table())
        };
        kept.keep(&source, Box::pin(changing)).await.unwrap();
        assert!(kept.take(&source).await.is_none());
    }

    #[tokio::test]
    async fn a_file_that_could_change_within_its_timestamp_is_not_kept() {
        let (dir, kept) = (tempfile::tempdir().unwrap(), AnnouncedFiles::default());
        let (source, modified) = (csv(&dir, "a.csv"), SystemTime::now() + Duration::from_secs(600));
        write(&dir, "a.csv", modified);
        announce(&kept, &source).await;
        assert!(kept.take(&source).await.is_none());

        let file = versions(open_store(&source).unwrap().as_ref(), &source).await.unwrap().remove(0);
        assert!(!shows_changes(&source.from, &file, modified + TIMESTAMP_STEP / 2));
        assert!(shows_changes(&source.from, &file, modified + TIMESTAMP_STEP * 2));
        let bucket = Location::parse("s3://lake/a.csv").unwrap();
        assert!(shows_changes(&bucket, &file, modified));
        assert!(!shows_changes(&bucket, &ObjectMeta { e_tag: None, ..file }, modified));
    }
}

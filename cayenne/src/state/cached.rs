//! The state of a [`CachedPartition`](crate::transfer::CachedPartition), whose versions come whole and in any order.

use std::collections::HashSet;
use std::sync::Arc;

use uuid::Uuid;

use super::change::summarize;
use super::{CataloguedFile, Lifetime, State, VectorHistory, VersionView, VisibleFile};
use crate::file::data_file::DataFile;
use crate::schema::TableSchema;

impl State {
    /// The view of a version, which becomes the current one unless that is newer. `new` are those of its files that were
    /// not known.
    pub(crate) fn add_cached(
        &mut self,
        version: u64,
        schema: Arc<TableSchema>,
        files: Arc<[VisibleFile]>,
        new: Vec<Arc<DataFile>>,
    ) -> VersionView {
        let lifetime = Lifetime::from(version);
        for file in new {
            self.files.push(CataloguedFile { file, lifetime, sequence: 0, vectors: VectorHistory::default() });
        }
        let summary = Arc::new(summarize(&files, schema.columns()));
        // Replicas number their generations differently.
        let view = VersionView { version, generation: version, schema, files, summary, private: false };
        if version >= self.current.version {
            self.current = view.clone();
        }
        view
    }

    /// Forgets all other files, and returns them.
    pub(crate) fn keep_cached(&mut self, used: &HashSet<Uuid>) -> Vec<Arc<DataFile>> {
        self.files.extract_if(.., |entry| !used.contains(&entry.file.id)).map(|entry| entry.file).collect()
    }
}

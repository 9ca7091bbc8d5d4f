//! Columns that a transaction has added, widened or made nullable, and whose change is not committed yet.
//!
//! Its files are written in these columns, and its views show stored files in them, as after the change. Nobody else sees
//! them. Publishing such a write gives its version these columns, so that compaction loses no value. The next version must be
//! the committed change: it starts from the committed schema again, and gives the same columns the same stored names.

use std::sync::Arc;

use super::alter::next_schema;
use crate::error::Result;
use crate::metastore::Metastore;
use crate::partition::Inner;
use crate::partition::pin::PinnedVersion;
use crate::schema::{SchemaEdit, TableSchema};
use crate::state::VersionView;

/// The uncommitted schema that edits make of `base`. It is not recorded.
pub(super) fn extended(
    inner: &Inner,
    metastore: &Metastore,
    base: &TableSchema,
    edits: &[SchemaEdit],
) -> Result<TableSchema> {
    Ok(TableSchema { id: base.uncommitted_id(), ..next_schema(inner, metastore, base, edits)? })
}

impl PinnedVersion {
    /// The same rows in the columns that these edits lead to.
    ///
    /// # Errors
    /// [`Error::SchemaChangeRefused`](crate::Error::SchemaChangeRefused).
    pub async fn with_uncommitted_columns(&self, edits: Vec<SchemaEdit>) -> Result<Self> {
        let base = Arc::clone(&self.view().schema);
        let extend = move |inner: &Arc<Inner>| extended(inner, &inner.metastore.lock(), &base, &edits);
        let schema = Arc::new(self.partition().blocking("extending the columns", extend).await?);
        let view = VersionView { private: true, ..self.view().clone().with_schema(&schema) };
        self.inner().state.lock().pin_again(&view);
        Ok(Self::new(Arc::clone(self.inner()), view))
    }
}

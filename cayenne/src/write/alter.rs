//! Changing the columns of a table: staged, published and discarded like a write of rows.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use uuid::Uuid;

use super::staged_writer::already_sealed;
use crate::error::{Error, Result};
use crate::failpoint::Step;
use crate::metastore::Metastore;
use crate::options::WriteMode;
use crate::partition::{Inner, Partition};
use crate::schema::change::{apply, redeclare};
use crate::schema::{SchemaChange, SchemaEdit, TableSchema};
use crate::state::{Deletes, Staged};
use crate::stats::{DataSummary, WriteSummary};

impl Partition {
    /// Stages a change of the columns under an id that the caller chooses; [`publish`](Self::publish) puts it in force as a
    /// version of its own, [`discard`](Self::discard) forgets it. No file is rewritten. Staging the same id again does nothing.
    ///
    /// Writes that are sealed before the change is published stay publishable; later ones need the new columns.
    ///
    /// # Errors
    /// [`Error::SchemaChangeRefused`] when the change is not possible or could lose a value, [`Error::UnsupportedType`],
    /// [`Error::WriteConflict`] while another change is staged, [`Error::WriteSealed`] when the id is that of a write of rows,
    /// [`Error::ReadOnly`].
    pub async fn alter(&self, write_id: Uuid, change: SchemaChange) -> Result<()> {
        self.alter_all(write_id, vec![SchemaEdit::Change(change)]).await
    }

    /// As [`alter`](Self::alter), for several changes that become one version.
    ///
    /// # Errors
    /// As there.
    pub async fn alter_all(&self, write_id: Uuid, edits: Vec<SchemaEdit>) -> Result<()> {
        self.inner.check_writable()?;
        self.blocking("changing the columns", move |inner| stage(inner, write_id, &edits)).await
    }

    /// What the columns would be after a change, if it is possible. Nothing is staged.
    ///
    /// # Errors
    /// As [`alter`](Self::alter).
    pub fn check_alter(&self, change: &SchemaChange) -> Result<SchemaRef> {
        let edits = [SchemaEdit::Change(change.clone())];
        Ok(changed(&self.inner, &self.inner.schema(), &edits, Vec::new(), i64::MAX)?.logical)
    }

    /// The columns that the next change starts from: those of the current version, unless they are uncommitted.
    ///
    /// # Errors
    /// Of the metastore.
    pub async fn committed_schema(&self) -> Result<SchemaRef> {
        let current = self.inner.schema();
        if !current.is_uncommitted() {
            return Ok(Arc::clone(&current.logical));
        }
        let look_up = move |inner: &Arc<Inner>| -> Result<SchemaRef> {
            let metastore = inner.metastore.lock();
            Ok(Arc::clone(&metastore.committed_schema(&current)?.logical))
        };
        self.blocking("looking up the columns", look_up).await
    }
}

fn stage(inner: &Arc<Inner>, write_id: Uuid, edits: &[SchemaEdit]) -> Result<()> {
    let mut metastore = inner.metastore.lock();
    match metastore.write(write_id)? {
        Some(record) if record.mode == WriteMode::Alter => return Ok(()),
        Some(record) => return Err(already_sealed(inner, record)),
        None => {}
    }
    let (base_version, other) = {
        let state = inner.state.lock();
        let other = state.staged().iter().find(|(_, write)| write.mode == WriteMode::Alter).map(|(id, _)| *id);
        (state.current().version, other)
    };
    if let Some(other) = other {
        let detail = format!("another change of the columns is staged as write {other}");
        return Err(inner.conflict(write_id, base_version, detail));
    }
    let schema = Arc::new(next_schema(inner, &metastore, &inner.schema(), edits)?);
    inner.step(Step::Seal)?;
    let sealed_ms = inner.options.clock.now_ms();
    metastore.seal_alter(write_id, &schema, base_version, sealed_ms)?;
    let summary = WriteSummary { data: DataSummary::empty(schema.columns()), deleted_rows: 0, keys: None };
    let staged = Staged {
        kept: Vec::new(),
        mode: WriteMode::Alter,
        schema,
        base_version,
        summary,
        sealed_ms,
        files: Vec::new(),
        deletes: Deletes::new(),
        by_key: None,
    };
    inner.state.lock().seal(write_id, staged);
    inner.step(Step::Sealed)
}

/// What edits make of the committed schema of `base`. Replicas may know other uncommitted schemas, so those decide no name.
pub(super) fn next_schema(
    inner: &Inner,
    metastore: &Metastore,
    base: &TableSchema,
    edits: &[SchemaEdit],
) -> Result<TableSchema> {
    let committed = metastore.schemas().values().filter(|schema| !schema.is_uncommitted());
    let history: Vec<SchemaRef> = committed.map(|schema| Arc::clone(&schema.stored)).collect();
    let newest = metastore.schemas().keys().next_back().copied().unwrap_or(0);
    changed(inner, metastore.committed_schema(base)?, edits, history, newest + 1)
}

fn changed(
    inner: &Inner,
    current: &TableSchema,
    edits: &[SchemaEdit],
    mut history: Vec<SchemaRef>,
    schema_id: i64,
) -> Result<TableSchema> {
    let state = inner.state.lock();
    let mut schema = TableSchema::clone(current);
    for edit in edits {
        let change = match edit {
            SchemaEdit::Change(change) => change,
            SchemaEdit::Redeclare(field) => {
                schema = redeclare(&schema, field, schema_id)?;
                continue;
            }
        };
        let refused = |detail: String| Error::SchemaChangeRefused { column: change.path().join("."), detail };
        inner.settings.allow(change, &schema).map_err(|detail| refused(detail.to_owned()))?;
        // The stored names that earlier edits have taken.
        history.push(Arc::clone(&schema.stored));
        let changed = apply(&schema, change, &history, schema_id)?;
        history.pop();
        inner
            .tuning()
            .row_order
            .follow(current, &changed.schema)
            .check(&changed.schema.logical)
            .map_err(|error| refused(format!("rows are laid down in its order ({error}); change the order first")))?;
        if let Some(stored) = &changed.check_range {
            for file in state.living_files() {
                file.schema.fits(&changed.schema, stored, &file.summary).map_err(refused)?;
            }
        }
        schema = changed.schema;
    }
    Ok(TableSchema { id: schema_id, ..schema })
}

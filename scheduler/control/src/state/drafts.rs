//! Tables that the steps of a transaction have altered, and whose owners do not know that yet.
//!
//! While steps are applied, such a table has its new definition but keeps its partitions, versions and statistics. Its draft
//! has the stored definition, and says where each column's values are. The commit turns all changes of its columns into one
//! version. No draft outlasts a command, so only the states that a transaction sees have any.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    alter::ColumnChange,
    error::{Error, Result},
    ids::{TableId, WriteId},
};
use arrow::datatypes::{Field, FieldRef, Schema as Columns, SchemaRef};
use serde::{Deserialize, Serialize};

use super::{AnyCommand, ClusterState, Schema, Table};

/// Working columns that a transaction has added to a stored table, to write columns that are not committed yet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extension {
    pub table: TableId,
    pub columns: Vec<String>,
    /// The entries that added them. Each raised both versions of the definition, which the steps have not seen.
    pub entries: u64,
    /// The ID of the change that renames or drops them.
    pub write_id: WriteId,
}

/// Where the values of a column are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// A position in the stored columns.
    Stored(usize),
    /// The position of the change that adds it.
    Added(usize),
}

/// The same, for readers and writers.
#[derive(Debug, Clone, Copy)]
pub enum Source<'a> {
    /// A position in the stored columns, whose type may be narrower.
    Stored(usize),
    /// All rows have the initial value of this change.
    Added(&'a ColumnChange),
}

/// See the module.
#[derive(Debug, Clone, PartialEq)]
pub struct Draft {
    /// Only its definition is used.
    stored: Arc<Table>,
    /// One for each of the new columns.
    origins: Vec<Origin>,
    /// What makes the new columns of the stored ones, once `unused` are dropped.
    changes: Vec<ColumnChange>,
    /// The transaction's working columns that stand for no column.
    unused: Vec<String>,
    /// The entries of its [`Extension`].
    entries: u64,
    write_id: Option<WriteId>,
    /// Writes that were checked against the stored definition must not commit later.
    fences_writes: bool,
    at_ms: u64,
}

impl Draft {
    fn of(table: &Arc<Table>, at_ms: u64) -> Self {
        Self {
            stored: Arc::clone(table),
            origins: (0..table.schema.0.fields().len()).map(Origin::Stored).collect(),
            changes: Vec::new(),
            unused: Vec::new(),
            entries: 0,
            write_id: None,
            fences_writes: false,
            at_ms,
        }
    }

    /// Whether the table has just the stored columns.
    #[must_use]
    pub fn keeps_columns(&self) -> bool {
        self.changes.is_empty() && self.unused.is_empty()
    }

    /// The columns that owners have.
    #[must_use]
    pub fn stored_columns(&self) -> &SchemaRef {
        &self.stored.schema.0
    }

    /// The source of each of the table's columns.
    pub fn sources(&self) -> impl Iterator<Item = Source<'_>> {
        self.origins.iter().map(|origin| match *origin {
            Origin::Stored(position) => Source::Stored(position),
            Origin::Added(change) => Source::Added(&self.changes[change]),
        })
    }

    /// The table as its owners have it. Its columns have their new metadata, such as a length, which owners ignore.
    #[must_use]
    pub fn stored(&self, table: &Table) -> Table {
        let stored = self.stored.as_ref();
        let plain = |field: &FieldRef| Field::new(field.name(), field.data_type().clone(), field.is_nullable());
        let mut fields: Vec<Field> = stored.schema.0.fields().iter().map(plain).collect();
        for (source, new) in self.sources().zip(table.schema.0.fields()) {
            if let Source::Stored(position) = source
                && fields[position].data_type() == new.data_type()
            {
                fields[position].set_metadata(new.metadata().clone());
            }
        }
        Table {
            schema: Schema(Arc::new(Columns::new_with_metadata(fields, stored.schema.0.metadata().clone()))),
            partition_spec: stored.partition_spec.clone(),
            primary_key: stored.primary_key.clone(),
            params: stored.params.clone(),
            schema_version: stored.schema_version,
            params_version: stored.params_version,
            ..table.clone()
        }
    }

    /// The columns of `table` that owners lack, each with the change that added it. `None` if the stored table could not take
    /// every row even with these.
    #[must_use]
    pub fn lacking<'a>(&'a self, table: &'a Table) -> Option<Vec<(&'a FieldRef, &'a ColumnChange)>> {
        let mut lacking = Vec::new();
        for (source, new) in self.sources().zip(table.schema.0.fields()) {
            let stored = match source {
                Source::Stored(position) => self.stored.schema.0.field(position),
                Source::Added(change) => {
                    let ColumnChange::Add { column } = change else { return None };
                    lacking.push((new, change));
                    column
                }
            };
            if stored.data_type() != new.data_type() || (new.is_nullable() && !stored.is_nullable()) {
                return None;
            }
        }
        Some(lacking)
    }

    /// Notes a change of the columns `before`, and returns those after it.
    fn follow(&mut self, before: &SchemaRef, change: &ColumnChange, write_id: WriteId) -> Result<SchemaRef> {
        let mut names: Vec<String> = before.fields().iter().map(|field| field.name().clone()).collect();
        let after = change.apply(before)?;
        for part in change.parts() {
            match (&part, names.iter().position(|name| name == part.name())) {
                (ColumnChange::Add { column }, _) => {
                    names.push(column.name().clone());
                    self.origins.push(Origin::Added(self.changes.len()));
                }
                (ColumnChange::Drop { .. }, Some(position)) => {
                    names.remove(position);
                    self.origins.remove(position);
                }
                (ColumnChange::Rename { to, .. }, Some(position)) => names[position].clone_from(to),
                _ => {}
            }
            self.changes.push(part);
        }
        self.write_id.get_or_insert(write_id);
        Ok(after)
    }
}

fn gone(table: &Table, column: &str) -> Error {
    Error::conflict(format!("the working column {column} of table {} was removed", table.name))
}

impl ClusterState {
    /// The draft of a table that the transaction which sees this state has altered.
    #[doc(hidden)]
    #[must_use]
    pub fn draft(&self, table: TableId) -> Option<&Draft> {
        self.drafts.get(&table).map(Arc::as_ref)
    }

    /// A table of this state as its owners have it.
    #[doc(hidden)]
    #[must_use]
    pub fn as_stored(&self, table: &Arc<Table>) -> Arc<Table> {
        self.draft(table.id).map_or_else(|| Arc::clone(table), |draft| Arc::new(draft.stored(table)))
    }

    /// A table and its draft, which this begins if there is none.
    fn drafted(&mut self, id: TableId, now_ms: u64) -> Result<(&mut Table, &mut Draft)> {
        self.existing_table(id)?;
        let table = self.tables.get_mut(&id).ok_or_else(|| Error::internal("a table vanished while it was altered"))?;
        let draft = self.drafts.entry(id).or_insert_with(|| Arc::new(Draft::of(table, now_ms)));
        Ok((Arc::make_mut(table), Arc::make_mut(draft)))
    }

    /// Applies a command to the definition of a table only.
    pub(super) fn alter_draft(&mut self, id: TableId, command: AnyCommand, now_ms: u64) -> Result<()> {
        let schema_version = self.drafted(id, now_ms)?.0.schema_version;
        self.execute_any(command, now_ms)?;
        let (table, draft) = self.drafted(id, now_ms)?;
        draft.fences_writes |= std::mem::replace(&mut table.schema_version, schema_version) != schema_version;
        Ok(())
    }

    /// Changes the columns of a table in its draft. Returns false if it has none, so that owners are to make the change now.
    pub(super) fn alter_drafted_columns(
        &mut self,
        id: TableId,
        change: &ColumnChange,
        write_id: WriteId,
    ) -> Result<bool> {
        let Some((table, draft)) = self.tables.get_mut(&id).zip(self.drafts.get_mut(&id)) else { return Ok(false) };
        let columns = Arc::make_mut(draft).follow(&table.schema.0, change, write_id)?;
        Arc::make_mut(table).schema = Schema(columns);
        Ok(true)
    }

    /// Shows a table as it was before a transaction added its working columns. It precedes all other steps.
    pub(super) fn hide_extension(&mut self, extension: Extension, now_ms: u64) -> Result<()> {
        let Extension { table: id, columns, entries, write_id } = extension;
        let (table, draft) = self.drafted(id, now_ms)?;
        let fields = table.schema.0.fields();
        let (kept, working) = fields.split_at(fields.len().saturating_sub(columns.len()));
        if let Some(missing) = columns.iter().find(|name| working.iter().all(|field| field.name() != *name)) {
            return Err(gone(table, missing));
        }
        let mut constraints = table.constraints()?;
        constraints.defaults.retain(|column, _| !columns.contains(column));
        draft.origins.truncate(kept.len());
        table.schema = Schema(Arc::new(Columns::new_with_metadata(kept.to_vec(), table.schema.0.metadata().clone())));
        constraints.store(&mut table.params)?;
        table.schema_version = table.schema_version.saturating_sub(entries);
        table.params_version = table.params_version.saturating_sub(entries);
        (draft.unused, draft.entries, draft.write_id) = (columns, entries, Some(write_id));
        Ok(())
    }

    /// Lets working columns hold the values of added columns. `columns` has the working name of each.
    pub(super) fn use_working_columns(
        &mut self,
        id: TableId,
        columns: BTreeMap<String, String>,
        now_ms: u64,
    ) -> Result<()> {
        let (table, draft) = self.drafted(id, now_ms)?;
        for (column, working) in columns {
            let origin = table.schema.0.index_of(&column).ok().and_then(|position| draft.origins.get_mut(position));
            let stored = draft.stored.schema.0.index_of(&working).ok().filter(|_| draft.unused.contains(&working));
            let Some((origin, stored)) = origin.zip(stored) else { return Err(gone(table, &working)) };
            let Origin::Added(added) = std::mem::replace(origin, Origin::Stored(stored)) else {
                return Err(Error::internal(format!("column {column} of table {} is stored already", table.name)));
            };
            draft.unused.retain(|name| *name != working);
            draft.changes[added] = ColumnChange::Rename { name: working, to: draft.changes[added].name().to_owned() };
        }
        Ok(())
    }

    /// Makes the definition of a table the stored one, with one version for all changes of its columns.
    pub(super) fn settle_draft(&mut self, id: TableId) -> Result<()> {
        let Some(draft) = self.drafts.remove(&id).map(Arc::unwrap_or_clone) else { return Ok(()) };
        let Some(table) = self.tables.get_mut(&id).map(Arc::make_mut) else { return Ok(()) };
        table.schema_version = draft.stored.schema_version;
        table.params_version += draft.entries;
        let dropped = draft.unused.into_iter().map(|name| ColumnChange::Drop { name });
        let changes: Vec<ColumnChange> = dropped.chain(draft.changes).collect();
        let Some(write_id) = draft.write_id.filter(|_| !changes.is_empty()) else {
            table.schema_version += u64::from(draft.fences_writes);
            return Ok(());
        };
        table.schema = draft.stored.schema.clone();
        self.record_alteration(id, ColumnChange::list(changes), write_id, draft.at_ms)
    }

    pub(super) fn settle_drafts(&mut self) -> Result<()> {
        while let Some(id) = self.drafts.keys().next().copied() {
            self.settle_draft(id)?;
        }
        Ok(())
    }
}

//! Tables that the steps of a transaction have altered, and whose owners do not know that yet.
//!
//! While steps are applied, such a table has its new definition but keeps its partitions, versions and statistics. Its draft
//! has the stored definition, and says where each column's values are. The commit turns all changes of its columns into one
//! version. No draft outlasts a command, so only the states that a transaction sees have any.
//!
//! Rows that the stored columns cannot hold are staged in [`uncommitted`] ones: the stored columns in their new types, followed by
//! the added ones under working names. The commit adds them under these names, so that staged files keep their values.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    alter::{ColumnChange, numbered_working_name, uncommitted},
    calendar::infinity,
    error::{Error, Result},
    ids::{TableId, WriteId},
};
use arrow::datatypes::{Field, FieldRef, Schema as Columns, SchemaRef};

use super::{
    ClusterState, ColumnSummary, Command, Schema, StagedPart, Table, TransactionPart, definitions::Step,
    statistics::Statistics, writes::merged_columns,
};

/// Where the values of a column are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Origin {
    /// A position in the columns that rows are staged in.
    Stored(usize),
    /// The position of the change that adds it.
    Added(usize),
}

/// The same, for readers and writers.
#[derive(Debug, Clone, Copy)]
pub enum Source<'a> {
    /// A position in the columns that rows are staged in, whose type may be narrower.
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
    /// What makes the new columns of the stored ones.
    changes: Vec<ColumnChange>,
    /// The columns that rows are staged in, and how many of the changes they have.
    staged_columns: SchemaRef,
    staged_changes: usize,
    /// At the commit, the parts that may have uncommitted columns.
    parts: Vec<StagedPart>,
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
            staged_columns: Arc::clone(&table.schema.0),
            staged_changes: 0,
            parts: Vec::new(),
            write_id: None,
            fences_writes: false,
            at_ms,
        }
    }

    /// Whether the table has just the stored columns.
    #[must_use]
    pub fn keeps_columns(&self) -> bool {
        self.changes.is_empty()
    }

    /// The columns that rows are staged in.
    #[must_use]
    pub fn staged_columns(&self) -> &SchemaRef {
        &self.staged_columns
    }

    /// The source of each of the table's columns.
    pub fn sources(&self) -> impl Iterator<Item = Source<'_>> {
        self.origins.iter().map(|origin| match *origin {
            Origin::Stored(position) => Source::Stored(position),
            Origin::Added(change) => Source::Added(&self.changes[change]),
        })
    }

    /// The table as its owners read and write it for the transaction.
    #[must_use]
    pub fn staged(&self, table: &Table) -> Table {
        let mut staged = self.in_columns(table, &self.staged_columns);
        let (stored, fields) = (self.stored.schema.0.fields(), self.staged_columns.fields());
        staged.columns.resize(fields.len(), ColumnSummary::default());
        for ((summary, field), stored) in staged.columns.iter_mut().zip(fields.iter()).zip(stored.iter()) {
            // The texts of another type may be others. Infinite bounds may be those of staged rows.
            if field.data_type() != stored.data_type() {
                for bound in [&mut summary.min, &mut summary.max] {
                    *bound = bound.take().filter(|bound| infinity::is_bound(Some(bound.as_str()), field.data_type()));
                }
            }
        }
        staged
    }

    /// The stored definition with these columns. They have their new metadata, such as a length, which owners ignore.
    fn in_columns(&self, table: &Table, columns: &Columns) -> Table {
        let stored = self.stored.as_ref();
        let plain = |field: &FieldRef| Field::new(field.name(), field.data_type().clone(), field.is_nullable());
        let mut fields: Vec<Field> = columns.fields().iter().map(plain).collect();
        for (source, new) in self.sources().zip(table.schema.0.fields()) {
            if let Source::Stored(position) = source
                && let Some(field) = fields.get_mut(position).filter(|field| field.data_type() == new.data_type())
            {
                field.set_metadata(new.metadata().clone());
            }
        }
        Table {
            schema: Schema(Arc::new(Columns::new_with_metadata(fields, columns.metadata().clone()))),
            partition_spec: stored.partition_spec.clone(),
            primary_key: stored.primary_key.clone(),
            params: stored.params.clone(),
            schema_version: stored.schema_version,
            params_version: stored.params_version,
            ..table.clone()
        }
    }

    /// Whether the columns that rows are staged in hold every row of `table`.
    #[must_use]
    pub fn holds_rows(&self, table: &Table) -> bool {
        self.origins.iter().zip(table.schema.0.fields()).all(|(origin, new)| {
            let Origin::Stored(position) = *origin else { return false };
            let staged = self.staged_columns.field(position);
            staged.data_type() == new.data_type() && (staged.is_nullable() || !new.is_nullable())
        })
    }

    /// The working name of the column that a change adds. Every scheduler derives the same one.
    fn working_name(&self, change: usize) -> String {
        let number = self.write_id.map_or(0, |id| id.0.as_u128()).wrapping_add(change as u128);
        numbered_working_name(self.changes[change].name(), number)
    }

    /// Makes the columns that rows are staged in follow all changes so far. They keep their names and positions.
    fn stage(&mut self) -> Result<()> {
        let stored = Arc::clone(&self.stored.schema.0);
        let mut names: BTreeMap<String, String> =
            stored.fields().iter().map(|field| (field.name().clone(), field.name().clone())).collect();
        let (mut parts, mut added) = (Vec::new(), Vec::new());
        for (at, change) in self.changes.iter().enumerate() {
            let staged = names.remove(change.name()).unwrap_or_else(|| self.working_name(at));
            let name = match change {
                ColumnChange::Add { column } => {
                    parts.push(ColumnChange::Add { column: column.clone().with_name(&staged) });
                    added.push(at);
                    column.name()
                }
                ColumnChange::Widen { column } => {
                    parts.push(ColumnChange::Widen { column: column.clone().with_name(&staged) });
                    column.name()
                }
                ColumnChange::Redeclare { column } => {
                    parts.push(ColumnChange::Redeclare { column: column.clone().with_name(&staged) });
                    column.name()
                }
                ColumnChange::Rename { to, .. } => to,
                ColumnChange::Drop { .. } | ColumnChange::List(_) => continue,
            };
            names.insert(name.clone(), staged);
        }
        if parts.is_empty() {
            return Ok(());
        }
        self.staged_columns = uncommitted::apply(&ColumnChange::list(parts), &stored)?;
        self.staged_changes = self.changes.len();
        for origin in &mut self.origins {
            if let Origin::Added(change) = *origin {
                *origin = Origin::Stored(stored.fields().len() + added.partition_point(|at| *at < change));
            }
        }
        Ok(())
    }

    /// All its changes, as owners make them at the commit.
    fn committed_change(&self) -> ColumnChange {
        let mut parts = Vec::new();
        for (at, change) in self.changes.iter().enumerate() {
            match change {
                ColumnChange::Add { column } if at < self.staged_changes => {
                    let name = self.working_name(at);
                    parts.push(ColumnChange::Add { column: column.clone().with_name(&name) });
                    parts.push(ColumnChange::Rename { name, to: column.name().clone() });
                }
                _ => parts.push(change.clone()),
            }
        }
        ColumnChange::list(parts)
    }

    /// Completes a table whose last two versions are rows in uncommitted columns and the change of its columns.
    fn settle_parts(&self, table: &mut Table) {
        let (schema, version) = (Arc::clone(&table.schema.0), table.version);
        let added: Vec<&ColumnChange> =
            self.changes.iter().filter(|change| matches!(change, ColumnChange::Add { .. })).collect();
        for part in &self.parts {
            table.partitions.update(part.partition, |partition| {
                // No reader of the history may meet the rows without the change.
                partition.commits.iter_mut().rev().take(2).for_each(|commit| commit.table_version = version);
                let others = partition.rows.saturating_sub(part.rows);
                for ((origin, field), summary) in self.origins.iter().zip(schema.fields()).zip(&mut partition.columns) {
                    let Origin::Stored(position) = *origin else { continue };
                    let number = position.checked_sub(self.stored.schema.0.fields().len());
                    if let Some(change) = number.and_then(|number| added.get(number)) {
                        *summary = added_summary((change, field), others, part, position);
                    }
                }
            });
        }
        table.columns = merged_columns(table);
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

/// The statistics of an added column over the rows of a part, in which it has a position, and so many others.
fn added_summary(
    (change, field): (&ColumnChange, &FieldRef),
    others: u64,
    part: &StagedPart,
    position: usize,
) -> ColumnSummary {
    let initial = |rows: u64| ColumnSummary {
        nulls: Some(if change.has_initial_value() { 0 } else { rows }),
        ..ColumnSummary::default()
    };
    let keeps_type = matches!(change, ColumnChange::Add { column } if column.data_type() == field.data_type());
    let written = match part.columns.get(position) {
        Some(written) if keeps_type => written.clone(),
        // The part was staged before the column was added.
        None if !part.columns.is_empty() => initial(part.rows),
        _ => ColumnSummary::default(),
    };
    let (before, schema) =
        (Statistics { rows: others, columns: vec![initial(others)] }, Columns::new([Arc::clone(field)]));
    before.merge(part.rows, &[written], &schema).columns.pop().unwrap_or_default()
}

impl ClusterState {
    /// The draft of a table that the transaction which sees this state has altered.
    #[must_use]
    pub fn draft(&self, table: TableId) -> Option<&Draft> {
        self.drafts.get(&table).map(Arc::as_ref)
    }

    /// A table of this state as its owners have it.
    #[must_use]
    pub fn as_stored(&self, table: &Arc<Table>) -> Arc<Table> {
        let stored = |draft: &Draft| Arc::new(draft.in_columns(table, &draft.stored.schema.0));
        self.draft(table.id).map_or_else(|| Arc::clone(table), stored)
    }

    /// A table and its draft, which this begins if there is none.
    fn drafted(&mut self, id: TableId, now_ms: u64) -> Result<(&mut Table, &mut Draft)> {
        self.existing_table(id)?;
        let table = self.tables.get_mut(&id).ok_or_else(|| Error::internal("a table vanished while it was altered"))?;
        let draft = self.drafts.entry(id).or_insert_with(|| Arc::new(Draft::of(table, now_ms)));
        Ok((Arc::make_mut(table), Arc::make_mut(draft)))
    }

    /// Applies a command to the definition of a table only.
    pub(super) fn alter_draft(&mut self, id: TableId, command: Command, now_ms: u64) -> Result<()> {
        let schema_version = self.drafted(id, now_ms)?.0.schema_version;
        self.execute(command, now_ms)?;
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

    pub(super) fn stage_columns(&mut self, id: TableId, now_ms: u64) -> Result<()> {
        self.drafted(id, now_ms)?.1.stage()
    }

    /// Returns copies of the parts that may have uncommitted columns, and leaves them only the statistics of the stored ones.
    pub(super) fn split_uncommitted(&self, steps: &[Step], parts: &mut [TransactionPart]) -> Vec<TransactionPart> {
        let mut uncommitted = Vec::new();
        for part in parts {
            let is_staged =
                steps.iter().any(|step| matches!(step, Step::StageColumns { table } if *table == part.table));
            if let Some(table) = self.tables.get(&part.table).filter(|_| is_staged) {
                uncommitted.push(part.clone());
                part.staged.columns.truncate(table.schema.0.fields().len());
            }
        }
        uncommitted
    }

    /// Gives these parts to the drafts of their tables, between the rows and the steps of a commit.
    pub(super) fn note_uncommitted(&mut self, parts: Vec<TransactionPart>, now_ms: u64) -> Result<()> {
        for part in parts {
            self.drafted(part.table, now_ms)?.1.parts.push(part.staged);
        }
        Ok(())
    }

    /// Makes the definition of a table the stored one, with one version for all changes of its columns.
    pub(super) fn settle_draft(&mut self, id: TableId) -> Result<()> {
        let Some(draft) = self.drafts.remove(&id).map(Arc::unwrap_or_clone) else { return Ok(()) };
        let Some(table) = self.tables.get_mut(&id).map(Arc::make_mut) else { return Ok(()) };
        table.schema_version = draft.stored.schema_version;
        let Some(write_id) = draft.write_id.filter(|_| !draft.changes.is_empty()) else {
            table.schema_version += u64::from(draft.fences_writes);
            return Ok(());
        };
        table.schema = draft.stored.schema.clone();
        self.record_alteration(id, draft.committed_change(), write_id, draft.at_ms)?;
        if let Some(table) = self.tables.get_mut(&id).filter(|_| !draft.parts.is_empty()) {
            draft.settle_parts(Arc::make_mut(table));
            self.commit_log.absorb_previous(id, table.version);
        }
        Ok(())
    }

    pub(super) fn settle_drafts(&mut self) -> Result<()> {
        while let Some(id) = self.drafts.keys().next().copied() {
            self.settle_draft(id)?;
        }
        Ok(())
    }
}

//! DDL that takes effect with the commit of its transaction.
//!
//! Until then the steps exist only in the transaction's scheduler, which applies them to the states that it reads. New tables
//! wait in a hidden schema, whose lease removes them if the transaction is lost.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    alter::ColumnChange,
    error::{Error, Result},
    ids::TableId,
    release::ClusterVersion,
};
use serde::{Deserialize, Serialize};

use super::{
    ClusterState, Command, ForeignKey, NewTable, Outcome, Table, TableName, TransactionPart, ViewRead, WriteRequest,
    WrittenRecord, apply::Applied,
};

/// How the schemas of uncommitted tables begin: of permanent and of temporary ones.
const PENDING: [&str; 2] = ["__ancho_pending_", "pg_temp_pending_"];

/// One change of a definition.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// Gives a pending table its name.
    Create { table: TableId, name: TableName, or_replace: bool, owner: Option<String> },
    /// At cluster version 3: puts a pending copy in the place of a table, with its comments, sequences and foreign keys. The copy has the
    /// options of `params_version`.
    Rebuild { table: TableId, former: TableId, params_version: u64 },
    /// As `Rebuild`, and the table keeps its ID.
    Swap(Box<super::swap::TableSwap>),
    /// Adds or drops a foreign key.
    ForeignKey { table: TableId, name: String, key: Option<ForeignKey> },
    /// A command that concerns no stored row.
    Apply(Box<Command>),
    /// A command that changes the columns, constraints or options of a table, in its [draft](super::drafts).
    Alter { table: TableId, command: Box<Command> },
    /// From here on, rows are staged in columns that hold those of the table's draft.
    StageColumns { table: TableId },
    /// Ends a refresh of a materialized view, whose rows are staged or in a pending table.
    Refreshed(Box<super::StagedRefresh>),
}

/// The tables and views that steps drop, rename or replace, as they were before.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Displaced {
    pub tables: BTreeMap<TableId, TableName>,
    pub views: Vec<ViewRead>,
}

/// The DDL of a transaction.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Definitions {
    pub steps: Vec<Step>,
    /// In its snapshot. Steps go by name, so the commit is refused if they would displace anything else.
    pub displaced: Displaced,
}

/// Where the new tables of a transaction wait.
#[must_use]
pub fn pending_schema(transaction: &str, is_temporary: bool) -> String {
    format!("{}{transaction}", PENDING[usize::from(is_temporary)])
}

#[must_use]
pub fn is_pending_schema(name: &str) -> bool {
    PENDING.iter().any(|prefix| name.starts_with(prefix))
}

impl Command {
    /// The table that it alters, and the change of its columns.
    #[must_use]
    pub fn alteration(&self) -> Option<(TableId, Option<&ColumnChange>)> {
        Some(match self {
            Self::SetParams { table, .. } => (*table, None),
            Self::AlterColumns { table, change, .. } => (*table, Some(change)),
            Self::AlterConstraints(change) => (change.table, change.column.as_ref().map(|(column, _)| column)),
            Self::AlterGeneration(change) => (change.base.table, change.base.column.as_ref().map(|(column, _)| column)),
            _ => return None,
        })
    }
}

impl Step {
    /// The pending table that it names.
    #[must_use]
    pub fn created(&self) -> Option<TableId> {
        match self {
            Self::Create { table, .. } | Self::Rebuild { table, .. } => Some(*table),
            Self::Swap(swap) => Some(swap.copy),
            _ => None,
        }
    }

    /// The table whose definition it changes.
    #[must_use]
    pub fn altered(&self) -> Option<TableId> {
        if let Self::Alter { table, .. } = self { Some(*table) } else { self.constrained() }
    }

    /// The table of which it drops a column.
    #[must_use]
    pub fn narrowed(&self) -> Option<TableId> {
        let Self::Alter { table, command } = self else { return None };
        let parts = command.alteration()?.1?.parts();
        parts.iter().any(|part| matches!(part, ColumnChange::Drop { .. })).then_some(*table)
    }

    /// The view whose refresh it ends.
    #[must_use]
    pub fn refreshed(&self) -> Option<TableId> {
        if let Self::Refreshed(refresh) = self { Some(refresh.view) } else { None }
    }

    /// Whether it creates, replaces or alters this table.
    #[must_use]
    pub fn redefines(&self, table: TableId) -> bool {
        matches!(self, Self::Swap(swap) if swap.former == table) || self.created().or(self.altered()) == Some(table)
    }

    /// The table whose options it sets.
    #[must_use]
    pub fn adjusted(&self) -> Option<TableId> {
        let Self::Alter { table, command } = self else { return None };
        matches!(command.as_ref(), Command::SetParams { .. }).then_some(*table)
    }

    /// The table whose defaults or indexes it changes without a draft, as at cluster version 3.
    fn constrained(&self) -> Option<TableId> {
        let Self::Apply(command) = self else { return None };
        if let Command::AlterConstraints(change) = command.as_ref() { Some(change.table) } else { None }
    }
}

impl Definitions {
    /// The oldest cluster version at which they may enter the log.
    pub(super) fn since(&self) -> ClusterVersion {
        // No wildcard: the author of a new step has to decide.
        let since = |step: &Step| match step {
            Step::ForeignKey { key: Some(ForeignKey { is_enforced: true, .. }), .. } => ClusterVersion::V5,
            Step::Create { .. }
            | Step::Rebuild { .. }
            | Step::ForeignKey { .. }
            | Step::Swap(_)
            | Step::StageColumns { .. }
            | Step::Refreshed(_) => ClusterVersion::V4,
            Step::Alter { command, .. } => command.since(),
            Step::Apply(command) => command.since(),
        };
        self.steps.iter().map(since).fold(ClusterVersion::V4, Ord::max)
    }

    pub(crate) fn created(&self) -> impl Iterator<Item = TableId> {
        self.steps.iter().filter_map(Step::created)
    }
}

impl Displaced {
    #[must_use]
    pub fn between(before: &ClusterState, after: &ClusterState) -> Self {
        let tables = before.listed().filter(|old| after.tables.get(&old.id).is_none_or(|now| now.name != old.name));
        let views = before.views().filter(|old| after.view(&old.name) != Some(*old));
        Self {
            tables: tables.map(|table| (table.id, table.name.clone())).collect(),
            views: views.map(|view| ViewRead::of(view)).collect(),
        }
    }
}

impl ClusterState {
    /// A snapshot with the pending tables of a transaction and the temporary schemas, as `newest` has them.
    #[must_use]
    pub fn with_pending(mut self, newest: &Self, transaction: &str) -> Self {
        let is_own = |name: &TableName| is_pending_schema(&name.schema) && name.schema.ends_with(transaction);
        let own = newest.tables.values().filter(|table| is_own(&table.name));
        self.tables.extend(own.map(|table| (table.id, Arc::clone(table))));
        for (name, entry) in &newest.objects.schemas {
            if super::is_temporary_schema(name) && !self.has_schema(name) {
                self.objects_mut().schemas.insert(name.clone(), entry.clone());
            }
        }
        self
    }

    /// The state after these steps. Schema versions stay, since executors know nothing of the steps yet.
    ///
    /// # Errors
    /// That of the first step that is refused.
    pub fn after_steps(mut self, steps: &[Step], now_ms: u64) -> Result<Self> {
        for step in steps {
            let securables = self.count_securables();
            self.take_step(step, now_ms)?;
            if let Some(table) = self.altered_by(step) {
                table.schema_version -= 1;
            }
            if self.count_securables() < securables {
                self.forget_grants_on_dropped();
            }
        }
        Ok(self)
    }

    /// What creating a table would answer.
    ///
    /// # Errors
    /// As [`Command::CreateTable`].
    pub fn try_create(&self, table: &NewTable) -> Result<Outcome> {
        self.clone().create_table(table.clone())
    }

    fn altered_by(&mut self, step: &Step) -> Option<&mut Table> {
        self.tables.get_mut(&step.constrained()?).map(Arc::make_mut)
    }

    fn take_step(&mut self, step: &Step, now_ms: u64) -> Result<()> {
        match step.clone() {
            Step::Create { table, name, or_replace, owner } => {
                let owner = owner.filter(|_| !self.has_relation(&name));
                self.record_replacement(table, &name);
                self.name_pending(table, &name, or_replace)?;
                let Some(owner) = owner else { return Ok(()) };
                self.check_creator(&owner)?;
                self.record_creator(&owner, &name);
                Ok(())
            }
            Step::Rebuild { table, former, params_version } => {
                let replaced = self.existing_table(former)?;
                let name = replaced.name.clone();
                if replaced.params_version != params_version {
                    return Err(Error::conflict(format!("the options of table {name} were changed")));
                }
                let comments = self.objects.comments.get(&former).cloned();
                self.objects_mut().comments.extend(comments.map(|comments| (table, comments)));
                self.move_foreign_keys(former, table);
                self.inherit_sequences(former, table);
                self.name_pending(table, &name, true)
            }
            Step::Swap(swap) => self.swap_in(&swap),
            Step::ForeignKey { table, name, key } => self.set_foreign_key(table, name, key),
            Step::Apply(command) => self.execute(*command, now_ms).map(drop),
            Step::Alter { table, command } => self.alter_draft(table, *command, now_ms),
            Step::StageColumns { table } => self.stage_columns(table, now_ms),
            Step::Refreshed(refresh) => self.finish_staged_refresh(*refresh, now_ms),
        }
    }

    fn name_pending(&mut self, id: TableId, name: &TableName, or_replace: bool) -> Result<()> {
        self.check_table_name(name)?;
        if or_replace {
            self.drop_table(name, true)?;
        } else if self.has_relation(name) {
            return Err(Error::already_exists(format!("table {name} exists")).naming(&name));
        }
        let table = self.tables.get_mut(&id).filter(|table| is_pending_schema(&table.name.schema));
        let table = table.ok_or_else(|| Error::conflict(format!("the uncommitted table {name} has expired")))?;
        Arc::make_mut(table).name = name.clone();
        Ok(())
    }

    /// Commits the rows of a transaction and then its DDL, both or neither.
    pub(super) fn commit_definitions(
        &mut self,
        definitions: &Definitions,
        mut parts: Vec<TransactionPart>,
        request: WriteRequest,
        now_ms: u64,
    ) -> Applied {
        let known = self.written.repeated(&request.id, request.statement)?.map(|record| record.rows);
        let mut next = self.clone();
        let uncommitted = self.split_uncommitted(&definitions.steps, &mut parts);
        let outcome = match (known, parts.is_empty()) {
            (Some(rows), true) => return Ok(Outcome::Repeated { rows }),
            (_, false) => next.end_transaction(parts, Some(request), now_ms)?,
            (None, true) => {
                let WriteRequest { id, rows, statement } = request;
                let table_name = "*".to_owned();
                let record = WrittenRecord {
                    table: None,
                    table_name,
                    write_id: None,
                    rows,
                    version: 0,
                    at_ms: now_ms,
                    statement,
                };
                next.written.push(id, record, self.cluster_version);
                Outcome::Committed { parts: Vec::new() }
            }
        };
        if known.is_some() || !matches!(outcome, Outcome::Committed { .. }) {
            return Ok(outcome);
        }
        let conflict = |why: &str| {
            Error::conflict(format!(
                "concurrent DDL came first ({why}); nothing was changed, run the transaction again"
            ))
        };
        next.note_uncommitted(uncommitted, now_ms)?;
        let mut next = next.after_steps(&definitions.steps, now_ms).map_err(|error| conflict(&error.message))?;
        if Displaced::between(self, &next) != definitions.displaced {
            return Err(conflict("a name stands for another table or view now"));
        }
        next.settle_drafts().map_err(|error| conflict(&error.message))?;
        for step in &definitions.steps {
            if let Some(table) = next.altered_by(step) {
                table.schema_version += 1;
            }
        }
        next.settle_swaps(self, &definitions.steps, now_ms).map_err(|error| conflict(&error.message))?;
        next.fence_linked_tables(self, &definitions.steps);
        if definitions.steps.iter().any(|step| self.lacks_object_for(step, &next)) {
            return Err(conflict("a sequence or type that a table uses was dropped"));
        }
        *self = next;
        Ok(outcome)
    }

    /// Whether a step leaves its table with a missing sequence or type that it did not have before.
    fn lacks_object_for(&self, step: &Step, next: &Self) -> bool {
        let id = if let Step::Create { table, .. } = step { Some(*table) } else { step.altered() };
        let Some(table) = id.and_then(|id| next.tables.get(&id)) else { return false };
        let before = self.tables.get(&table.id).filter(|before| !is_pending_schema(&before.name.schema));
        let known = before.map(|before| self.missing_objects(before)).unwrap_or_default();
        !is_pending_schema(&table.name.schema) && next.missing_objects(table).iter().any(|id| !known.contains(id))
    }
}

//! What the actions of a statement do to a table's columns: one command if the stored files can stay, or else a copy.
//!
//! Each action is planned as a command on the table that the earlier ones leave, and then the commands are merged.
use std::sync::Arc;

use ancho_control::state::{
    ClusterState, Command, ConstraintKind, ForeignKey, GenerationChange, KEY_NAME, Table,
    details::{Details, IndexForm},
    keeps_values,
};
use ancho_core::{
    alter::{ColumnChange, check_visible_name},
    dialect::{SqlDialect, folded},
    error::{Condition, Error, Result},
    ids::{TableId, WriteId},
    partition::Partitioner,
    storable::check_width,
    table_options::{ON_CONFLICT, TIME_COLUMN, TableOptions},
};
use ancho_planner::catalog::aggregates::check_filters;
use arrow::datatypes::Field;
use datafusion::{execution::SessionState, logical_expr::sqlparser::ast::ColumnDef};
use futures::{FutureExt, future::BoxFuture};

use super::{
    parse::{Action, NewKey},
    rewrite::Rewrite,
};
use crate::{
    statements::constraints::{
        alter::{column_command, command_of, drop_index, editable, unchanged},
        collated,
        declare::{Shape, check_name},
        names::{check_key_name, check_unused, no_constraint, stored_key_name},
        text,
    },
    statements::indexes::declared,
    write::routes,
};

/// What a column is called that is about to be dropped.
pub(super) const DROPPED: &str = "(dropped column)";

#[derive(Debug)]
pub(crate) struct Plan {
    /// The table before.
    pub(super) former: Table,
    pub(super) rewrite: Rewrite,
    /// Those that `rewrite` has taken.
    pub(super) commands: Vec<Command>,
    pub(super) copies: bool,
    /// The new columns that must not hold NULL. Only a copy can declare them so.
    pub(super) not_null: Vec<String>,
    /// By table and name. They go before the columns change.
    pub(super) dropped_foreign_keys: Vec<(TableId, String)>,
    /// What follows the changes of columns.
    pub(super) later: Vec<Action>,
    adds_columns: bool,
    /// The only column was dropped, and stays as [`DROPPED`] until there is another.
    keeps_dropped: bool,
}

impl Plan {
    pub(super) fn new(table: &Table) -> Self {
        Self {
            former: table.clone(),
            rewrite: Rewrite::of(table),
            commands: Vec::new(),
            copies: false,
            not_null: Vec::new(),
            dropped_foreign_keys: Vec::new(),
            later: Vec::new(),
            adds_columns: false,
            keeps_dropped: false,
        }
    }

    pub(super) fn of<'a>(
        session: &'a SessionState,
        state: &'a ClusterState,
        table: &'a Table,
        actions: &'a [Action],
    ) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let mut plan = Self::new(table);
            plan.adds_columns = actions.iter().any(|action| matches!(action, Action::AddColumn(_)));
            for action in actions {
                plan.add(session, state, action).boxed().await?;
            }
            if plan.keeps_dropped {
                plan.change(state, ColumnChange::Drop { name: DROPPED.to_owned() })?;
            }
            plan.declare_not_null(session).boxed().await?;
            if plan.copies {
                check_filters(session, &plan.table().schema.0, &plan.table().params)?;
            }
            if !plan.rewrite.parts.is_empty() {
                check_served(state, table)?;
            }
            Ok(plan)
        })
    }

    /// The table after the actions so far.
    pub(super) fn table(&self) -> &Table {
        &self.rewrite.table
    }

    pub(super) fn is_one_command(&self) -> bool {
        !self.copies && self.dropped_foreign_keys.is_empty() && self.later.is_empty()
    }

    /// The command for a plan without a copy; nothing if the table is as it is wanted.
    pub(super) fn command(&self, state: &ClusterState) -> Result<Option<Command>> {
        if let [] | [_] = self.commands.as_slice() {
            return Ok(self.commands.first().cloned());
        }
        let Rewrite { table, parts, changes_indexes, restarts, unverified, .. } = &self.rewrite;
        let mut change = GenerationChange {
            generation: table.generation()?,
            restarts: restarts.clone(),
            unverified: unverified.iter().cloned().collect(),
            ..editable(&self.former)?
        };
        change.base.constraints = table.constraints()?;
        change.base.indexes = changes_indexes.then(|| TableOptions::parse(&table.params).indexes);
        change.base.column = (!parts.is_empty()).then(|| (ColumnChange::list(parts.clone()), WriteId::new()));
        command_of(state, &self.former, change).map(Some)
    }

    async fn add(&mut self, session: &SessionState, state: &ClusterState, action: &Action) -> Result<()> {
        match action {
            Action::AddColumn(column) => {
                let is_new = self.table().schema.0.index_of(&folded(&column.definition.name)).is_err();
                self.add_column(session, state, column).boxed().await?;
                if is_new { self.keep_collation(session, &column.definition) } else { Ok(()) }
            }
            Action::DropColumn { name, if_exists: true, .. } if self.table().schema.0.index_of(name).is_err() => Ok(()),
            Action::DropColumn { name, cascades, .. } => {
                let (cascades, id) = (*cascades, self.former.id);
                let left = Arc::clone(&self.table().schema.0);
                let goes = |column: &String| column == name || left.index_of(column).is_err();
                let depends = |child: TableId, key: &ForeignKey| {
                    key.is_enforced && key.referenced.contains(name) && !(child == id && key.columns.iter().any(goes))
                };
                self.drop_foreign_keys(state, &depends, &format!("column {name}"), cascades)?;
                self.drop_indexes_of(state, name)?;
                if self.adds_columns && self.table().schema.0.fields().len() == 1 {
                    self.keeps_dropped = true;
                    return self.change(state, ColumnChange::Rename { name: name.clone(), to: DROPPED.to_owned() });
                }
                self.change(state, ColumnChange::Drop { name: name.clone() })
            }
            Action::RenameColumn { name, to } => self.rename_column(state, name, to),
            Action::ChangeType { column, using } => {
                let plain = ColumnDef { options: Vec::new(), ..column.clone() };
                self.change_type(session, state, &plain, using.as_deref()).boxed().await?;
                let before = self.commands.len();
                self.keep_collation(session, column)?;
                if self.commands.len() == before {
                    return Ok(());
                }
                let name = folded(&column.name);
                collated::check_column(session, self.table(), &name).boxed().await
            }
            Action::DropNotNull(column) => self.drop_not_null(state, column),
            Action::Edit(edit) => match edit.command(session, state, self.table()).boxed().await? {
                Some(command) => self.take(command),
                None => Ok(()),
            },
            Action::AddPrimaryKey(key) => self.add_key(state, key),
            Action::UseIndex { name, index, is_primary } => self.use_index(state, name, index, *is_primary),
            Action::DropConstraint { name, if_exists, cascades } => {
                self.drop_constraint(state, name, (*if_exists, *cascades))
            }
            Action::SetOptions(given) => {
                if let Some(params) = super::options::with_new_time_column(state, self.table(), given) {
                    self.begin_copy()?;
                    self.rewrite.table.params = params;
                }
                self.later.push(action.clone());
                Ok(())
            }
            other => {
                self.later.push(other.clone());
                Ok(())
            }
        }
    }

    fn keep_collation(&mut self, session: &SessionState, column: &ColumnDef) -> Result<()> {
        let (name, wanted) = (folded(&column.name), declared::collation(column, SqlDialect::of(session.config())));
        self.edit_details(|details| details.tune_column(&name, |tuning| tuning.collation = wanted))
    }

    /// Takes a command only if the details change.
    fn edit_details(&mut self, edit: impl FnOnce(&mut Details)) -> Result<()> {
        let before = self.table().constraints()?;
        let mut after = before.clone();
        edit(&mut after.details);
        if after == before {
            return Ok(());
        }
        let mut change = unchanged(self.table())?;
        change.constraints = after;
        self.take(Command::AlterConstraints(Box::new(change)))
    }

    pub(super) fn take(&mut self, command: Command) -> Result<()> {
        self.rewrite.take(&command)?;
        self.commands.push(command);
        Ok(())
    }

    /// Makes a change that owners can make to the stored rows.
    pub(super) fn change(&mut self, state: &ClusterState, part: ColumnChange) -> Result<()> {
        check_columns(self.table(), &part)?;
        let command = column_command(state, self.table(), part)?;
        self.take(command)
    }

    /// Decides on a copy.
    pub(super) fn begin_copy(&mut self) -> Result<()> {
        if self.former.dataset.is_some() {
            let text = format!("table {} is a dataset, which its spec defines; change that", self.former.name);
            return Err(Error::unsupported(text));
        }
        unchanged(&self.former)?;
        self.copies = true;
        self.rewrite.forget_automatic_layout();
        Ok(())
    }

    fn rename_column(&mut self, state: &ClusterState, name: &str, to: &str) -> Result<()> {
        let rename = ColumnChange::Rename { name: name.to_owned(), to: to.to_owned() };
        self.not_null.iter_mut().filter(|column| *column == name).for_each(|column| to.clone_into(column));
        if !partitions_by(self.table(), name)? {
            return self.change(state, rename);
        }
        // The expressions of a layout never change, since its history is read by them.
        self.table().altered(&rename)?;
        self.begin_copy()?;
        let command = column_command(state, self.table(), rename)?;
        self.take(command)?;
        for expression in &mut self.rewrite.table.partition_spec.expressions {
            *expression = text::renamed(expression, name, to)?;
        }
        Ok(())
    }

    /// Drops the indexes and the primary key that have a column.
    fn drop_indexes_of(&mut self, state: &ClusterState, column: &String) -> Result<()> {
        if self.former.dataset.is_some() {
            return Ok(());
        }
        if self.table().primary_key.contains(column) {
            self.drop_key(state, true)?;
        }
        let mut indexes = TableOptions::parse(&self.table().params).indexes;
        if !indexes.iter().any(|index| index.contains(column)) {
            return Ok(());
        }
        indexes.retain(|index| !index.contains(column));
        let mut change = unchanged(self.table())?;
        let names = change.constraints.indexes.iter().filter(|(_, index)| index.contains(column));
        for name in names.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            change.constraints.indexes.remove(&name);
            change.constraints.details.rename_part(&name, None);
        }
        change.indexes = Some(indexes);
        self.take(Command::AlterConstraints(Box::new(change)))
    }

    fn drop_not_null(&mut self, state: &ClusterState, column: &String) -> Result<()> {
        let (table, mut change) = (self.table(), unchanged(self.table())?);
        let field = Field::clone(Shape::of(table).column(column)?);
        let refused = |why: &str| Error::invalid(format!("column {column} of table {} {why}", table.name));
        if table.primary_key.contains(column) {
            return Err(refused("is in the primary key").with(Condition::BadDefinition));
        }
        if table.generation()?.identities.get(column).is_some_and(|identity| identity.serial.is_none()) {
            return Err(refused("is an identity column").with(Condition::Syntax));
        }
        let count = change.constraints.named.len();
        change.constraints.named.retain(|name, found| {
            !(name.ends_with("_not_null") && found.rejects_null() && found.columns.contains(column))
        });
        if change.constraints.named.len() < count {
            self.take(Command::AlterConstraints(Box::new(change)))?;
        }
        self.not_null.retain(|other| other != column);
        if field.is_nullable() {
            return Ok(());
        }
        self.change(state, ColumnChange::Redeclare { column: field.with_nullable(true) })
    }

    pub(super) fn add_key(&mut self, state: &ClusterState, key: &NewKey) -> Result<()> {
        let table = self.table();
        if !table.primary_key.is_empty() {
            let text = format!("table {} has a primary key already", table.name);
            return Err(Error::invalid(text).with(Condition::BadDefinition));
        }
        if let Some(twice) = key.columns.iter().enumerate().find(|(at, name)| key.columns[..*at].contains(name)) {
            let text = format!("the primary key names column {} twice", twice.1);
            return Err(Error::invalid(text).with(Condition::DuplicateColumn));
        }
        if let Some(name) = key.name.as_ref().filter(|name| !self.has_dropped(name)) {
            check_key_name(state, table, name)?;
        }
        let name = stored_key_name(state, &table.name, key.name.clone());
        self.begin_copy()?;
        self.rewrite.table.primary_key.clone_from(&key.columns);
        self.rewrite.table.params.extend(name.map(|name| (KEY_NAME.to_owned(), name)));
        Ok(())
    }

    /// Makes a unique index the primary key or a constraint, with the name `name`.
    fn use_index(&mut self, state: &ClusterState, name: &str, index: &str, is_primary: bool) -> Result<()> {
        let (table, mut change) = (self.table(), unchanged(self.table())?);
        let Some(form) = change.constraints.index_forms().remove(index) else {
            if state.table_of_any_index(&table.name.schema, index).is_none() {
                return Err(Error::not_found(format!("index {index} does not exist")).with(Condition::UnknownObject));
            }
            let text = format!("index {index} belongs to a constraint or to another table");
            return Err(Error::invalid(text).with(Condition::WrongState));
        };
        let is_usable =
            form.predicate.is_none() && form.keys == IndexForm::plain(&form.key_columns().unwrap_or_default()).keys;
        let Some(unique) =
            change.constraints.named.remove(index).filter(|own| own.kind() == ConstraintKind::Unique && is_usable)
        else {
            let text = format!("index {index} must be unique, over columns in their default order, and without WHERE");
            return Err(Error::invalid(text).with(Condition::WrongObjectType));
        };
        check_name(name)?;
        if name != index && !self.has_dropped(name) {
            check_unused(state, table, name)?;
        }
        if is_primary {
            drop_index(table, &mut change, index);
        } else {
            // It stays in use without a name, since the search for duplicates needs it.
            change.constraints.indexes.remove(index);
            change.constraints.named.insert(name.to_owned(), unique.clone());
        }
        change.constraints.details.indexes.remove(index);
        change.constraints.details.rename_part(index, Some(name));
        self.take(Command::AlterConstraints(Box::new(change)))?;
        if is_primary {
            self.add_key(state, &NewKey { name: Some(name.to_owned()), columns: unique.columns })
        } else {
            Ok(())
        }
    }

    /// Whether an earlier action has freed the name of an index or a key, which the state still has.
    fn has_dropped(&self, name: &str) -> bool {
        self.former.has_index(name) && !self.table().has_index(name)
    }

    /// Drops the foreign keys that reference the table and depend on `what`, if the action `cascades`.
    fn drop_foreign_keys(
        &mut self,
        state: &ClusterState,
        depends: &dyn Fn(TableId, &ForeignKey) -> bool,
        what: &str,
        cascades: bool,
    ) -> Result<()> {
        for other in state.listed() {
            for (name, key, _) in state.foreign_keys(other.id) {
                let dependent = (other.id, name.clone());
                if key.table != self.former.id
                    || !depends(other.id, key)
                    || self.dropped_foreign_keys.contains(&dependent)
                {
                    continue;
                }
                if !cascades {
                    let text = format!(
                        "foreign key {name} of table {} depends on {what}; drop it first, or write CASCADE",
                        other.name
                    );
                    return Err(Error::invalid(text).with(Condition::HasDependents));
                }
                self.dropped_foreign_keys.push(dependent);
            }
        }
        Ok(())
    }

    /// The key's columns stay `NOT NULL`.
    fn drop_key(&mut self, state: &ClusterState, cascades: bool) -> Result<()> {
        self.begin_copy()?;
        let key = self.former.primary_key.clone();
        self.drop_foreign_keys(state, &|_, own| own.references(&key), "the primary key", cascades)?;
        self.edit_details(|details| details.included.retain(|own| !own.is_primary))?;
        self.rewrite.table.params.retain(|name, _| ![KEY_NAME, ON_CONFLICT, TIME_COLUMN].contains(&name.as_str()));
        for column in std::mem::take(&mut self.rewrite.table.primary_key) {
            let field = Field::clone(Shape::of(self.table()).column(&column)?);
            self.rewrite.replace_field(field.with_nullable(false))?;
        }
        Ok(())
    }

    fn drop_constraint(
        &mut self,
        state: &ClusterState,
        name: &String,
        (if_exists, cascades): (bool, bool),
    ) -> Result<()> {
        let (table, own) = (self.table(), (self.former.id, name.clone()));
        if state.foreign_keys(own.0).any(|(other, ..)| other == name) && !self.dropped_foreign_keys.contains(&own) {
            self.dropped_foreign_keys.push(own);
            return Ok(());
        }
        let mut change = unchanged(table)?;
        // A unique index with computed keys is stored among the constraints, but is none.
        if let Some(dropped) =
            change.constraints.named.remove(name).filter(|own| !matches!(own.kind(), ConstraintKind::UniqueKeys(_)))
        {
            if dropped.kind() == ConstraintKind::Unique {
                change.constraints.details.forget_key(false, &dropped.columns);
                let (left, key) = (&change.constraints.named, self.table().primary_key.clone());
                let is_left = |own: &ForeignKey| {
                    own.references(&key)
                        || left
                            .values()
                            .any(|other| other.kind() == ConstraintKind::Unique && own.references(&other.columns))
                };
                let depends =
                    |_, own: &ForeignKey| own.is_enforced && own.references(&dropped.columns) && !is_left(own);
                self.drop_foreign_keys(state, &depends, &format!("constraint {name}"), cascades)?;
            }
            if !change.constraints.indexes.contains_key(name) {
                change.constraints.details.rename_part(name, None);
            }
            self.take(Command::AlterConstraints(Box::new(change)))
        } else if !table.primary_key.is_empty() && table.key_name() == *name {
            self.drop_key(state, cascades)
        } else if if_exists {
            Ok(())
        } else {
            Err(no_constraint(table, name))
        }
    }
}

/// Whether a declared partitioning reads a column.
pub(super) fn partitions_by(table: &Table, column: &str) -> Result<bool> {
    if table.partition_spec.declared().is_empty() {
        return Ok(false);
    }
    let partitioner = Partitioner::try_new(Arc::clone(&table.schema.0), &table.partition_spec)?;
    Ok(partitioner.source_columns().iter().any(|source| source == column))
}

/// The checks of a change of one column that the state does not make itself.
pub(crate) fn check_change(state: &ClusterState, table: &Table, change: &ColumnChange) -> Result<()> {
    check_columns(table, change)?;
    check_served(state, table)
}

pub(super) fn check_columns(table: &Table, part: &ColumnChange) -> Result<()> {
    let new_name = match part {
        ColumnChange::Add { column } => Some(column.name()),
        ColumnChange::Rename { to, .. } => Some(to),
        _ => None,
    };
    if new_name.is_some_and(String::is_empty) {
        return Err(Error::invalid("the name of a column cannot be empty").with(Condition::Syntax));
    }
    new_name.map_or(Ok(()), |name| check_visible_name(name))?;
    if matches!(part, ColumnChange::Add { .. }) {
        check_width(table.schema.0.fields().len() + 1)?;
    }
    table.altered(part)?;
    if !keeps_values(&table.schema.0, part) && partitions_by(table, part.name())? {
        let text = format!("table {} is partitioned by column {}, which stays as it is", table.name, part.name());
        return Err(Error::invalid(text));
    }
    Ok(())
}

/// Owners that are away could fall behind by more than the state remembers.
pub(super) fn check_served(state: &ClusterState, table: &Table) -> Result<()> {
    if table.partitions.values().any(|partition| partition.version > 0) {
        routes(state, table)?;
    }
    Ok(())
}

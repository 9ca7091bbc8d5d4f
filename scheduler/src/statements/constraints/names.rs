//! The statements that find a constraint of any kind by its name: `RENAME CONSTRAINT` and `SET CONSTRAINTS`.
use ancho_control::state::{ClusterState, Command, ForeignKey, KEY_NAME, Table, TableName};
use ancho_core::{
    error::{Condition, Error, Result},
    ids::TableId,
};
use ancho_frontend::caller::Caller;
use futures::FutureExt;

use super::{
    alter::unchanged,
    declare::{check_name, free_name, name_taken},
    validate::table_of,
};
use crate::context::StatementContext;

/// What a name stands for among the constraints of a table.
pub(super) enum Named<'a> {
    PrimaryKey,
    ForeignKey(&'a ForeignKey),
    /// A `CHECK` or `UNIQUE` constraint.
    Other,
}

pub(super) fn find<'a>(state: &'a ClusterState, table: &Table, name: &str) -> Result<Option<Named<'a>>> {
    Ok(if let Some((_, key, _)) = state.foreign_keys(table.id).find(|(other, ..)| *other == name) {
        Some(Named::ForeignKey(key))
    } else if table.constraints()?.named.contains_key(name) {
        Some(Named::Other)
    } else {
        (!table.primary_key.is_empty() && table.key_name() == name).then_some(Named::PrimaryKey)
    })
}

pub(crate) fn no_constraint(table: &Table, name: &str) -> Error {
    Error::not_found(format!("constraint {name} of table {} does not exist", table.name)).with(Condition::UnknownObject)
}

/// Checks that no index or relation of the table's schema has a name, and no constraint of the table.
pub(crate) fn check_unused(state: &ClusterState, table: &Table, name: &str) -> Result<()> {
    let full = TableName { schema: table.name.schema.clone(), table: name.to_owned() };
    if table.has_index(name) || state.table_of_any_index(&full.schema, name).is_some() || state.has_relation(&full) {
        return Err(Error::already_exists(format!("the name {name} is taken in schema {}", full.schema)));
    }
    find(state, table, name)?.map_or(Ok(()), |_| Err(name_taken(&table.name, name)))
}

/// Checks a new name for the primary key of a table. It is also that of an index, so it is unique in the schema.
pub(crate) fn check_key_name(state: &ClusterState, table: &Table, name: &str) -> Result<()> {
    check_name(name)?;
    if table.constraints()?.named.contains_key(name) {
        return Err(name_taken(&table.name, name));
    }
    let mut neighbors = state.listed().filter(|other| other.name.schema == table.name.schema && other.id != table.id);
    if neighbors.any(|other| !other.primary_key.is_empty() && other.key_name() == name)
        || state.table_of_index(&table.name.schema, name).is_some()
    {
        return Err(Error::already_exists(format!("index {name} already exists")).naming(&name));
    }
    Ok(())
}

/// What to store as the name of a new table's primary key: nothing for `<table>_pkey`. A name that the key of another table
/// has kept gets a number.
pub(crate) fn stored_key_name(state: &ClusterState, table: &TableName, given: Option<String>) -> Option<String> {
    let default = format!("{}_pkey", table.table);
    let neighbors = || state.listed().filter(|other| other.name.schema == table.schema && other.name != *table);
    let is_taken = |name: &str| neighbors().any(|other| other.params.get(KEY_NAME).is_some_and(|own| own == name));
    let name = free_name(given.as_ref().unwrap_or(&default), is_taken);
    (name != default).then_some(name)
}

/// The command that gives the primary key of a table a name.
pub(crate) fn name_key(table: &Table, name: String) -> Command {
    let mut params = table.params.clone();
    params.insert(KEY_NAME.to_owned(), name);
    Command::SetParams { table: table.id, schema_version: table.schema_version, params, definition: None }
}

impl StatementContext {
    /// Renames a constraint as a step of the transaction.
    pub(crate) async fn rename_constraint(&self, id: TableId, name: &str, to: &str) -> Result<()> {
        let state = self.state().await?;
        let table = table_of(&state, id)?;
        let found = find(&state, table, name)?.ok_or_else(|| no_constraint(table, name))?;
        check_name(to)?;
        let unique = table.constraints()?;
        let is_index = |name: &str| unique.unique().any(|(own, _)| own == name) || table.key_name() == name;
        if find(&state, table, to)?.is_some() {
            if is_index(name) && is_index(to) {
                return Err(Error::already_exists(format!("index {to} already exists")).naming(&to));
            }
            return Err(name_taken(&table.name, to));
        }
        let (mut change, unnamed) = (unchanged(table)?, &Caller::default());
        let before = change.constraints.clone();
        if let Some(constraint) = change.constraints.named.remove(name) {
            // A unique index has the name of its constraint.
            let index = constraint.is_unique().then(|| change.constraints.indexes.remove(name)).flatten();
            change.constraints.indexes.extend(index.map(|columns| (to.to_owned(), columns)));
            change.constraints.named.insert(to.to_owned(), constraint);
        }
        change.constraints.details.rename_part(name, Some(to));
        if change.constraints != before {
            self.define(Command::AlterConstraints(Box::new(change)), unnamed).boxed().await?;
        }
        match found {
            Named::Other => Ok(()),
            Named::ForeignKey(key) => {
                self.check_deferred_keys().await?;
                self.replace_foreign_key(table, name, (to, key.clone())).await
            }
            Named::PrimaryKey => {
                check_key_name(&state, table, to)?;
                let state = self.state().await?;
                self.define(name_key(table_of(&state, id)?, to.to_owned()), unnamed).boxed().await.map(drop)
            }
        }
    }

    /// `SET CONSTRAINTS`, with each name after its schema, and without names for `ALL`. Only foreign keys are deferrable.
    pub(crate) async fn set_constraints(&self, names: &[(Option<String>, String)], defers: bool) -> Result<()> {
        if self.transaction().is_none() {
            self.request.notices.warn_as("25P01", "SET CONSTRAINTS has no effect outside a transaction");
        }
        let keys = if names.is_empty() { None } else { Some(self.constraints_named(names, defers).await?) };
        let Some(transaction) = self.transaction() else { return Ok(()) };
        self.check_keys(transaction.set_deferred(keys.as_deref(), defers)).await
    }

    /// The constraints of these names with their tables. If the statement `defers` them, all must be deferrable.
    async fn constraints_named(
        &self,
        names: &[(Option<String>, String)],
        defers: bool,
    ) -> Result<Vec<(TableId, String)>> {
        let mut all = Vec::new();
        let (state, scope) = (self.state().await?, self.scope());
        let access = self.access(&state)?;
        for (schema, name) in names {
            let is_searched = |table: &Table| match schema {
                Some(schema) => table.name.schema == *schema,
                None => scope.searched().any(|schema| table.name.schema == schema),
            };
            let mut is_found = false;
            for table in state.listed().filter(|table| is_searched(table) && access.sees(&table.name)) {
                let Some(found) = find(&state, table, name)? else { continue };
                is_found = true;
                all.push((table.id, name.clone()));
                if defers && !matches!(found, Named::ForeignKey(key) if key.is_deferrable()) {
                    let text = format!("constraint {name} is not deferrable");
                    return Err(Error::invalid(text).with(Condition::WrongObjectType));
                }
            }
            if !is_found {
                let text = format!("constraint {name} does not exist");
                return Err(Error::not_found(text).with(Condition::UnknownObject));
            }
        }
        Ok(all)
    }
}

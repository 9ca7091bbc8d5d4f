//! Declares foreign keys, which are listed but not enforced.
use ancho_control::state::{
    ClusterState, ForeignKey, MAX_NAME_BYTES, Table, TableName, definitions::Step, lookup::existing,
};
use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
    ids::TableId,
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::object_name;
use datafusion::logical_expr::sqlparser::ast::{
    ColumnDef, ColumnOption, ConstraintCharacteristics, CreateTable, ForeignKeyConstraint, Spanned, TableConstraint,
};
use futures::FutureExt;

use super::{
    declare::{check_name, free_name},
    names::{Named, find, no_constraint},
};
use crate::{
    context::StatementContext,
    permit::Need,
    statements::{
        positions::wrong_column,
        show_create::{identifier, identifiers, qualified},
    },
};

/// Ends the options of a key whose stored rows PostgreSQL must not check when it restores a dump.
const NOT_VALID: &str = " NOT VALID";

/// Takes the foreign keys out of a column.
pub(crate) fn take_from(column: &mut ColumnDef) -> Vec<ForeignKeyConstraint> {
    let mut keys = Vec::new();
    column.options.retain(|given| {
        let ColumnOption::ForeignKey(key) = &given.option else { return true };
        keys.push(ForeignKeyConstraint { name: given.name.clone(), columns: vec![column.name.clone()], ..key.clone() });
        false
    });
    keys
}

/// Takes the foreign keys out of a statement.
pub(crate) fn take(create: &mut CreateTable) -> Vec<ForeignKeyConstraint> {
    let mut keys: Vec<ForeignKeyConstraint> = create.columns.iter_mut().flat_map(take_from).collect();
    create.constraints.retain(|constraint| {
        let TableConstraint::ForeignKey(key) = constraint else { return true };
        keys.push(key.clone());
        false
    });
    keys
}

/// The foreign keys of a table as `CREATE TABLE` lists them.
pub(crate) fn elements(state: &ClusterState, table: &Table) -> Vec<String> {
    let lines = state.foreign_keys(table.id).map(|(name, key, target)| {
        let (name, columns, referenced) = (identifier(name), identifiers(&key.columns), identifiers(&key.referenced));
        let (target, options) = (qualified(&target.name), key.options.trim_end_matches(NOT_VALID));
        format!("CONSTRAINT {name} FOREIGN KEY ({columns}) REFERENCES {target} ({referenced}){options} NOT ENFORCED")
    });
    lines.collect()
}

fn options(key: &ForeignKeyConstraint) -> String {
    let traits = key.characteristics.map(|mut traits| {
        traits.enforced = None;
        traits.to_string()
    });
    let clauses = [
        key.match_kind.map(|kind| kind.to_string()),
        key.on_update.map(|action| format!("ON UPDATE {action}")),
        key.on_delete.map(|action| format!("ON DELETE {action}")),
        traits.filter(|traits| !traits.is_empty()),
    ];
    clauses.iter().flatten().flat_map(|clause| [" ", clause.as_str()]).collect()
}

impl StatementContext {
    /// Adds a foreign key as a step of the transaction.
    pub(crate) async fn add_foreign_key(
        &self,
        table: &TableName,
        declared: &ForeignKeyConstraint,
        not_valid: bool,
    ) -> Result<()> {
        let (state, target) = (self.state().await?, object_name(&declared.foreign_table)?);
        Need::Definition(target.clone()).check(&self.access(&state)?, &state, self.dialect())?;
        let (table, target) = (existing(&state, table)?, existing(&state, &target)?);
        let of_target = declared.foreign_table.span();
        if table.name.is_temporary() != target.name.is_temporary() {
            return Err(Error::invalid("a foreign key cannot link a temporary table and a permanent one").at(of_target));
        }
        let enforced = declared.characteristics.and_then(|traits| traits.enforced);
        if enforced == Some(true) {
            return Err(Error::unsupported("a foreign key that is ENFORCED is not supported").at(of_target));
        }
        let columns: Vec<String> = declared.columns.iter().map(folded).collect();
        let mut referenced: Vec<String> = declared.referred_columns.iter().map(folded).collect();
        if referenced.is_empty() {
            referenced.clone_from(&target.primary_key);
        }
        if columns.len() != referenced.len() {
            return Err(Error::invalid(format!(
                "the foreign key ({}) must reference as many columns of table {}, by name or as its primary key",
                columns.join(", "),
                target.name
            ))
            .at(of_target));
        }
        let name = declared.name.as_ref().map_or_else(|| default_name(&state, &table, &columns), folded);
        check_name(&name)?;
        let validity = if not_valid { NOT_VALID } else { "" };
        let key = Some(ForeignKey {
            columns,
            table: target.id,
            referenced,
            options: options(declared) + validity,
            is_enforced: false,
        });
        self.defer(Step::ForeignKey { table: table.id, name: name.clone(), key }).await.map_err(|error| {
            let own = wrong_column(&declared.columns, &table.schema.0);
            match own.or_else(|| wrong_column(&declared.referred_columns, &target.schema.0)) {
                Some(span) if error.has_condition(Condition::UnknownColumn) => error.at(span),
                _ => error,
            }
        })?;
        if enforced.is_none() {
            self.request.notices.warn(format!("foreign key {name} is not enforced: no write is checked or cascaded"));
        }
        Ok(())
    }

    /// Removes the `NOT VALID` of a foreign key.
    pub(super) async fn mark_valid(&self, table: TableId, name: &str, key: &ForeignKey) -> Result<()> {
        let Some(options) = key.options.strip_suffix(NOT_VALID) else { return Ok(()) };
        self.replace_foreign_key(table, name, &ForeignKey { options: options.to_owned(), ..key.clone() }).await
    }

    /// `ALTER CONSTRAINT`.
    pub(crate) async fn set_deferral(
        &self,
        state: &ClusterState,
        table: &Table,
        name: &str,
        traits: ConstraintCharacteristics,
    ) -> Result<()> {
        let Named::ForeignKey(key) = find(state, table, name)?.ok_or_else(|| no_constraint(table, name))? else {
            let text = format!("constraint {name} of table {} is not a foreign key", table.name);
            return Err(Error::invalid(text).with(Condition::WrongObjectType));
        };
        let endings = [NOT_VALID, " INITIALLY DEFERRED", " INITIALLY IMMEDIATE", " NOT DEFERRABLE", " DEFERRABLE"];
        let actions = endings.into_iter().fold(key.options.as_str(), |rest, ending| rest.trim_end_matches(ending));
        let validity = if key.options.ends_with(NOT_VALID) { NOT_VALID } else { "" };
        let options = format!("{actions} {traits}").trim_end().to_owned() + validity;
        self.replace_foreign_key(table.id, name, &ForeignKey { options, ..key.clone() }).await
    }

    async fn replace_foreign_key(&self, table: TableId, name: &str, changed: &ForeignKey) -> Result<()> {
        let caller = &Caller::default();
        let steps = |engine: Self| {
            let steps = async move {
                for key in [None, Some(changed.clone())] {
                    engine.defer(Step::ForeignKey { table, name: name.to_owned(), key }).await?;
                }
                Ok::<u64, Error>(0)
            };
            steps.boxed()
        };
        self.atomically(caller, steps).await.map(drop)
    }
}

/// As PostgreSQL names them.
fn default_name(state: &ClusterState, table: &Table, columns: &[String]) -> String {
    let stem: String = format!("{}_{}", table.name.table, columns.join("_")).chars().take(MAX_NAME_BYTES / 5).collect();
    free_name(&format!("{stem}_fkey"), |name| state.foreign_keys(table.id).any(|(other, ..)| other == name))
}

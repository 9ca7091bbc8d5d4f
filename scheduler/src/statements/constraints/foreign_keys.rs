//! Declares, alters and validates foreign keys.
use ancho_control::state::{
    ClusterState, ForeignKey, KeyAction, KeyClauses, KeyMatch, Link, MAX_NAME_BYTES, Privilege, Table, TableName,
    definitions::Step, lookup::existing,
};
use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
    ids::TableId,
    release::ClusterVersion,
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::object_name;
use arrow::datatypes::DataType;
use datafusion::logical_expr::sqlparser::ast::{
    ColumnDef, ColumnOption, ConstraintCharacteristics, ConstraintReferenceMatchKind, CreateTable, DeferrableInitial,
    ForeignKeyConstraint, ReferentialAction, Spanned, TableConstraint,
};
use futures::FutureExt;

use super::{
    declare::{check_name, free_name},
    names::{Named, find, no_constraint},
    validate::table_of,
};
use crate::{
    context::StatementContext,
    permit::Need,
    statements::{
        positions::wrong_column,
        show_create::{identifier, identifiers, qualified},
    },
    write::foreign_keys::{Checked, KeyCheck},
};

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
        let (target, options) = (qualified(&target.name), key.clauses);
        let status = match (key.is_enforced, key.is_valid()) {
            (false, _) => " NOT ENFORCED",
            (true, false) => " /* not validated */",
            (true, true) => "",
        };
        format!("CONSTRAINT {name} FOREIGN KEY ({columns}) REFERENCES {target} ({referenced}){options}{status}")
    });
    lines.collect()
}

fn clauses(key: &ForeignKeyConstraint) -> KeyClauses {
    let action = |action: ReferentialAction| match action {
        ReferentialAction::NoAction => KeyAction::NoAction,
        ReferentialAction::Restrict => KeyAction::Restrict,
        ReferentialAction::Cascade => KeyAction::Cascade,
        ReferentialAction::SetNull => KeyAction::SetNull,
        ReferentialAction::SetDefault => KeyAction::SetDefault,
    };
    let matching = key.match_kind.map(|kind| match kind {
        ConstraintReferenceMatchKind::Simple => KeyMatch::Simple,
        ConstraintReferenceMatchKind::Full => KeyMatch::Full,
        ConstraintReferenceMatchKind::Partial => KeyMatch::Partial,
    });
    let (on_update, on_delete) = (key.on_update.map(action), key.on_delete.map(action));
    let clauses = KeyClauses { matching, on_update, on_delete, ..KeyClauses::default() };
    with_deferral(clauses, key.characteristics.unwrap_or_default())
}

fn with_deferral(clauses: KeyClauses, traits: ConstraintCharacteristics) -> KeyClauses {
    let is_initially_deferred = traits.initially.map(|when| when == DeferrableInitial::Deferred);
    KeyClauses { is_deferrable: traits.deferrable, is_initially_deferred, ..clauses }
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
        // Schedulers of the last release would not enforce it.
        let is_enforced = enforced.unwrap_or(state.cluster_version() >= ClusterVersion::V5);
        if is_enforced {
            self.check_may_enforce(&state, &target).map_err(|error| error.at(of_target))?;
        }
        let columns: Vec<String> = declared.columns.iter().map(folded).collect();
        let mut referenced: Vec<String> = declared.referred_columns.iter().map(folded).collect();
        if referenced.is_empty() {
            referenced.clone_from(&target.primary_key);
        }
        if columns.len() != referenced.len() {
            let condition = if referenced.is_empty() { Condition::UnknownObject } else { Condition::BadForeignKey };
            return Err(Error::invalid(format!(
                "the foreign key ({}) must reference as many columns of table {}, by name or as its primary key",
                columns.join(", "),
                target.name
            ))
            .with(condition)
            .at(of_target));
        }
        let name = declared.name.as_ref().map_or_else(|| default_name(&state, &table, &columns), folded);
        check_name(&name)?;
        let (clauses, is_not_valid) = (clauses(declared), not_valid);
        let key = Some(ForeignKey { columns, table: target.id, referenced, clauses, is_not_valid, is_enforced });
        self.defer(Step::ForeignKey { table: table.id, name: name.clone(), key }).await.map_err(|error| {
            let own = wrong_column(&declared.columns, &table.schema.0);
            match own.or_else(|| wrong_column(&declared.referred_columns, &target.schema.0)) {
                Some(span) if error.has_condition(Condition::UnknownColumn) => error.at(span),
                _ => error,
            }
        })?;
        if enforced.is_none() && !is_enforced {
            self.request.notices.warn(format!(
                "foreign key {name} is not enforced, since the upgrade of the cluster is not finalized; after that, run \
                 ALTER TABLE {} ALTER CONSTRAINT {name} ENFORCED",
                table.name
            ));
        }
        self.verify_key(table.id, &name, Checked::Stored).await.map_err(|error| match error.condition {
            Some(Condition::TypeMismatch) => error.at(of_target),
            _ => error,
        })
    }

    /// An enforced key reveals which values the parent has, and keeps its owner from deleting them.
    fn check_may_enforce(&self, state: &ClusterState, parent: &Table) -> Result<()> {
        state.require(ClusterVersion::V5, "a foreign key that is ENFORCED")?;
        let access = self.access(state)?;
        [Privilege::Select, Privilege::Alter].into_iter().try_for_each(|privilege| {
            let checked = Need::Table(privilege, parent.name.clone()).check(&access, state, self.dialect());
            checked.map_err(|error| {
                error.context(
                    "a foreign key needs SELECT and ALTER on the table that it references, unless it is NOT ENFORCED",
                )
            })
        })
    }

    /// Checks the columns of a key if it is enforced, and the stored rows unless it is `NOT VALID`.
    async fn verify_key(&self, child: TableId, name: &str, checked: Checked) -> Result<()> {
        let (state, transaction) = (self.state().await?, self.keys_transaction()?);
        let Some(link) = state.link(child, name) else { return Ok(()) };
        check_columns(link)?;
        if !link.key.is_valid() {
            return Ok(());
        }
        if link.child.rows() == 0 && transaction.staged_rows(child).0 == 0 {
            transaction.depend_on(link.child);
            return Ok(());
        }
        self.check_keys(vec![KeyCheck::of(link, checked)]).await
    }

    /// The same for all keys that concern a copy of a table, whose values may be new.
    pub(crate) async fn verify_keys_of(&self, copy: TableId) -> Result<()> {
        let state = self.state().await?;
        let keys: Vec<KeyCheck> = state.links(copy).map(|link| KeyCheck::of(link, Checked::Stored)).collect();
        for key in keys {
            self.verify_key(key.child, &key.name, key.checked).await?;
        }
        Ok(())
    }

    /// `VALIDATE CONSTRAINT`.
    pub(super) async fn validate_foreign_key(&self, id: TableId, name: &str) -> Result<()> {
        let steps = |engine: Self| {
            let steps = async move {
                let state = engine.state().await?;
                let table = table_of(&state, id)?;
                let key = existing_key(&state, table, name)?;
                if !key.is_enforced && state.cluster_version() >= ClusterVersion::V5 {
                    let text = format!(
                        "foreign key {name} is not enforced; ALTER TABLE {} ALTER CONSTRAINT {name} ENFORCED checks its rows",
                        table.name
                    );
                    return Err(Error::invalid(text).with(Condition::WrongState));
                }
                if !key.is_enforced {
                    engine.request.notices.warn(format!("foreign key {name} is not enforced: no row is checked"));
                }
                if key.is_not_valid {
                    // Writers enforce the key already, unless this transaction has changed it.
                    let is_committed = engine.node().state().link(id, name).is_some_and(|link| link.key == key);
                    let checked = if is_committed { Checked::StoredBefore } else { Checked::Stored };
                    engine.replace_foreign_key(table, name, (name, key.validated())).await?;
                    engine.verify_key(id, name, checked).await?;
                }
                Ok::<u64, Error>(0)
            };
            steps.boxed()
        };
        self.atomically(&Caller::default(), steps).await.map(drop)
    }

    /// `ALTER CONSTRAINT`, as a step of the transaction.
    pub(crate) async fn alter_foreign_key(
        &self,
        state: &ClusterState,
        table: &Table,
        name: &str,
        mut traits: ConstraintCharacteristics,
    ) -> Result<()> {
        let (former, enforced) = (existing_key(state, table, name)?, traits.enforced.take());
        let mut key = former.clone();
        if enforced.is_none() || traits != ConstraintCharacteristics::default() {
            key.clauses = with_deferral(key.clauses, traits);
        }
        key.is_enforced = enforced.unwrap_or(former.is_enforced);
        if former.is_enforced || !key.is_enforced {
            return self.replace_foreign_key(table, name, (name, key)).await;
        }
        self.check_may_enforce(state, table_of(state, key.table)?)?;
        self.replace_foreign_key(table, name, (name, key.validated())).await?;
        self.verify_key(table.id, name, Checked::Stored).await
    }

    /// Puts another key in the place of one. The commit fails if that was dropped or is enforced differently by then.
    pub(super) async fn replace_foreign_key(
        &self,
        table: &Table,
        name: &str,
        (to, key): (&str, ForeignKey),
    ) -> Result<()> {
        self.keys_transaction()?.depend_on_definition(table);
        for (name, key) in [(name, None), (to, Some(key))] {
            self.defer(Step::ForeignKey { table: table.id, name: name.to_owned(), key }).await?;
        }
        Ok(())
    }
}

fn existing_key<'a>(state: &'a ClusterState, table: &Table, name: &str) -> Result<&'a ForeignKey> {
    match find(state, table, name)?.ok_or_else(|| no_constraint(table, name))? {
        Named::ForeignKey(key) => Ok(key),
        _ => {
            let text = format!("constraint {name} of table {} is not a foreign key", table.name);
            Err(Error::invalid(text).with(Condition::WrongObjectType))
        }
    }
}

/// Refuses columns that cannot be compared exactly, or that an action could not set.
fn check_columns(Link { name, key, child, parent }: Link<'_>) -> Result<()> {
    let is_exact = |of: &DataType| of.is_numeric() && !of.is_floating();
    let is_set = |action: KeyAction| matches!(action, KeyAction::SetNull | KeyAction::SetDefault);
    let sets_columns = is_set(key.on_delete()) || is_set(key.on_update()) || key.on_update() == KeyAction::Cascade;
    let generated = child.generation()?.expressions;
    for (column, referenced) in key.columns.iter().zip(&key.referenced) {
        let own = child.schema.0.field_with_name(column)?.data_type();
        let other = parent.schema.0.field_with_name(referenced)?.data_type();
        let are_numbers = is_exact(own) && is_exact(other) && (own.is_integer() || !other.is_integer());
        if own != other && !are_numbers && !(own.is_string() && other.is_string()) {
            let text = format!(
                "foreign key {name}: column {column} and column {referenced} of table {} have different types; change one, \
                 or declare the key NOT ENFORCED",
                parent.name
            );
            return Err(Error::invalid(text).with(Condition::TypeMismatch));
        }
        if sets_columns && generated.contains_key(column) {
            let text = format!("foreign key {name}: an action cannot set the generated column {column}");
            return Err(Error::invalid(text).with(Condition::Syntax));
        }
    }
    Ok(())
}

/// As PostgreSQL names them.
fn default_name(state: &ClusterState, table: &Table, columns: &[String]) -> String {
    let stem: String = format!("{}_{}", table.name.table, columns.join("_")).chars().take(MAX_NAME_BYTES / 5).collect();
    free_name(&format!("{stem}_fkey"), |name| state.foreign_keys(table.id).any(|(other, ..)| other == name))
}

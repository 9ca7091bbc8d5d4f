//! Column defaults, constraints and index names of a table.
//!
//! They are one entry of the table's parameters, so they go wherever its definition goes. Expressions are SQL text, which
//! the state does not read: the scheduler that runs a write enforces them. Every change raises the table's schema version,
//! so a write that was checked against former constraints cannot commit.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    alter::ColumnChange,
    dialect::SqlDialect,
    error::{Error, Result},
    ids::{TableId, WriteId},
    table_options::{INDEXES, TableOptions, index_list},
};
use serde::{Deserialize, Serialize};

use super::{
    apply::Applied,
    cluster::{ClusterState, Table},
    command::Outcome,
    details::Details,
};

/// The parameter that holds them. It is not a table option, so no statement can set it.
pub const CONSTRAINTS: &str = "__ancho_constraints";

/// The parameter that holds the name of the primary key, unless that is `<table>_pkey`. From cluster version 4 on.
pub const KEY_NAME: &str = "__ancho_key_name";

/// Stands as a function around the keys of a unique index that are computed.
const COMPUTED: &str = "__ancho_unique(";

/// Most bytes of a table's defaults, constraints and index names together.
const MAX_BYTES: usize = 256 << 10;

/// What a table declares beside its columns and its primary key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Constraints {
    /// Default expressions by column.
    pub defaults: BTreeMap<String, String>,
    /// `CHECK` and `UNIQUE` constraints by name.
    pub named: BTreeMap<String, Constraint>,
    /// The columns of indexes by name.
    pub indexes: BTreeMap<String, Vec<String>>,
    pub details: Details,
}

/// A `CHECK` or `UNIQUE` constraint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Constraint {
    /// The columns that it reads.
    pub columns: Vec<String>,
    /// The condition of a `CHECK`; `None` for `UNIQUE`. From cluster version 4 on, it may instead hold the keys of a unique
    /// index with an expression or a condition.
    pub check: Option<String>,
    /// Stored rows are known to satisfy it. New rows must do so either way.
    pub validated: bool,
}

/// What a [`Constraint`] demands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConstraintKind<'a> {
    /// This condition.
    Check(&'a str),
    /// Unique values in its columns.
    Unique,
    /// Unique values of this list of expressions. To users it is an index, not a constraint.
    UniqueKeys(&'a str),
}

/// New constraints for a table, with what must change in the same step.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ConstraintChange {
    /// The table.
    pub table: TableId,
    /// Its schema version when the change was planned.
    pub schema_version: u64,
    /// Its parameter version then.
    pub params_version: u64,
    /// All its constraints afterwards.
    pub constraints: Constraints,
    /// All its indexes afterwards, if they change.
    pub indexes: Option<Vec<Vec<String>>>,
    /// A change of a column, and the ID of its commits.
    pub column: Option<(ColumnChange, WriteId)>,
}

impl Constraints {
    /// Stores them in a table's parameters.
    ///
    /// # Errors
    /// `Invalid` if they are too large.
    pub fn store(&self, params: &mut BTreeMap<String, String>) -> Result<()> {
        if *self == Self::default() {
            params.remove(CONSTRAINTS);
            return Ok(());
        }
        let json = serde_json::to_string(self).map_err(|e| Error::internal(e.to_string()))?;
        if json.len() > MAX_BYTES {
            return Err(Error::invalid(format!(
                "the defaults and constraints of a table may have {MAX_BYTES} bytes, and these have {}",
                json.len()
            )));
        }
        params.insert(CONSTRAINTS.to_owned(), json);
        Ok(())
    }

    /// The `UNIQUE` constraints with their names.
    pub fn unique(&self) -> impl Iterator<Item = (&String, &Constraint)> {
        self.named.iter().filter(|(_, constraint)| constraint.is_unique())
    }
}

impl Constraint {
    /// That of a unique index whose `keys` are expressions over these columns. It is not validated.
    #[must_use]
    pub fn computed(columns: Vec<String>, keys: &[String]) -> Self {
        Self { columns, check: Some(format!("{COMPUTED}{})", keys.join(", "))), validated: false }
    }

    #[must_use]
    pub fn kind(&self) -> ConstraintKind<'_> {
        let Some(check) = &self.check else { return ConstraintKind::Unique };
        let keys = check.strip_prefix(COMPUTED).and_then(|rest| rest.strip_suffix(')'));
        keys.map_or(ConstraintKind::Check(check), ConstraintKind::UniqueKeys)
    }

    /// Whether it compares rows with each other.
    #[must_use]
    pub fn is_unique(&self) -> bool {
        !matches!(self.kind(), ConstraintKind::Check(_))
    }

    /// Whether it is a `CHECK (column IS NOT NULL)`.
    #[must_use]
    pub fn rejects_null(&self) -> bool {
        let (Some(check), [column]) = (&self.check, self.columns.as_slice()) else { return false };
        let tested = SqlDialect::of_stored(check).1.strip_suffix(" IS NOT NULL");
        tested.is_some_and(|tested| tested == column || tested == ancho_core::sql_text::quoted_identifier(column))
    }
}

impl Table {
    /// The name of its primary key.
    #[must_use]
    pub fn key_name(&self) -> String {
        self.params.get(KEY_NAME).cloned().unwrap_or_else(|| format!("{}_pkey", self.name.table))
    }

    /// The name of the `CHECK` that `SET NOT NULL` has added for a column.
    #[must_use]
    pub fn not_null_check(&self, column: &str) -> Option<String> {
        let mut named = self.constraints().ok()?.named.into_iter();
        named
            .find(|(name, found)| {
                found.validated && found.rejects_null() && name.ends_with("_not_null") && found.columns == [column]
            })
            .map(|(name, _)| name)
    }

    /// Its defaults, constraints and index names.
    ///
    /// # Errors
    /// `Corrupt` if they cannot be read.
    pub fn constraints(&self) -> Result<Constraints> {
        let Some(json) = self.params.get(CONSTRAINTS) else { return Ok(Constraints::default()) };
        let mut constraints: Constraints = serde_json::from_str(json)
            .map_err(|e| Error::corrupt(format!("the constraints of table {} cannot be read: {e}", self.name)))?;
        if !constraints.indexes.is_empty() {
            // The option `indexes` may have been set since.
            let existing = TableOptions::parse(&self.params).indexes;
            constraints.indexes.retain(|_, columns| existing.contains(columns));
        }
        Ok(constraints)
    }
}

impl ClusterState {
    /// The table of a schema that has an index of this name.
    #[must_use]
    pub fn table_of_index(&self, schema: &str, index: &str) -> Option<&Arc<Table>> {
        let has_index = |table: &Table| table.constraints().is_ok_and(|found| found.index_forms().contains_key(index));
        self.listed().find(|table| table.name.schema == schema && has_index(table))
    }

    pub(super) fn alter_constraints(&mut self, change: ConstraintChange, at_ms: u64) -> Applied {
        let ConstraintChange { table: id, schema_version, params_version, constraints, indexes, column } = change;
        let table = self.existing_table(id)?;
        if (table.schema_version, table.params_version) != (schema_version, params_version) {
            return Err(Error::conflict(format!(
                "table {} was altered meanwhile; nothing was changed, try again",
                table.name
            )));
        }
        let (known, wanted) = (table.constraints()?.index_forms(), constraints.index_forms());
        let mut new_names = wanted.keys().filter(|name| !known.contains_key(*name));
        if let Some(name) = new_names.find(|name| self.table_of_index(&table.name.schema, name).is_some()) {
            return Err(Error::already_exists(format!("index {name} already exists")).naming(&name));
        }
        if column.is_none() {
            self.check_stays_unique(table, &constraints)?;
        }
        let mut stored = BTreeMap::new();
        constraints.store(&mut stored)?;
        let alters_column = column.is_some();
        if let Some((change, write_id)) = column {
            if indexes.is_some() {
                // A column may go together with its indexes.
                let mut unindexed = Table::clone(table);
                unindexed.params.remove(INDEXES);
                unindexed.altered(&change)?;
                self.tables.insert(id, Arc::new(unindexed));
            }
            self.alter_columns(id, schema_version, change, write_id, at_ms)?;
        }
        let Some(table) = self.tables.get_mut(&id).map(Arc::make_mut) else {
            return Err(Error::internal(format!("table with id {id} vanished while it was altered")));
        };
        table.params.remove(CONSTRAINTS);
        table.params.append(&mut stored);
        if let Some(indexes) = indexes {
            table.params.remove(INDEXES);
            if !indexes.is_empty() {
                table.params.insert(INDEXES.to_owned(), index_list(&indexes));
            }
        }
        table.update_view_definition();
        table.params_version += 1;
        table.schema_version += u64::from(!alters_column);
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::error::ErrorKind;

    use super::*;
    use crate::state::{
        Command,
        testing::{self, new_table},
    };

    #[test]
    fn a_change_fences_earlier_writes_and_needs_version_2() {
        let mut cluster = testing::Cluster::with_executors(&["a"]);
        let table = cluster.create(new_table("t", 1, &["a"]));
        let mut constraints = Constraints::default();
        constraints.defaults.insert("k".to_owned(), "1".to_owned());
        let change = ConstraintChange {
            table,
            schema_version: 0,
            params_version: 0,
            constraints: constraints.clone(),
            indexes: None,
            column: None,
        };
        let command = Command::AlterConstraints(Box::new(change.clone()));
        cluster.ok(command);
        assert_eq!(cluster.0.tables[&table].constraints().unwrap(), constraints);
        assert_eq!(cluster.0.check_columns(table, WriteId::new(), &[], 0).unwrap_err().kind, ErrorKind::Conflict);
        assert_eq!(cluster.0.alter_constraints(change, 0).unwrap_err().kind, ErrorKind::Conflict);
    }
}

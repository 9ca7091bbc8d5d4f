//! Foreign keys. They are stored for tools that read the catalog, and never enforced.
use std::sync::Arc;

use ancho_core::{
    alter::ColumnChange,
    error::{Condition, Error, Result},
    ids::TableId,
};
use serde::{Deserialize, Serialize};

use super::{ClusterState, Table};

const MAX_PER_TABLE: usize = 200;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForeignKey {
    pub columns: Vec<String>,
    /// The referenced table.
    pub table: TableId,
    pub referenced: Vec<String>,
    /// Clauses such as `ON DELETE CASCADE`, each after a space.
    pub options: String,
}

impl ForeignKey {
    #[must_use]
    pub fn is_deferrable(&self) -> bool {
        self.options.replace("NOT DEFERRABLE", "").contains("DEFERRABLE") || self.options.contains("INITIALLY DEFERRED")
    }
}

impl ClusterState {
    /// The foreign keys of a table, each with its name and the referenced table.
    pub fn foreign_keys(&self, table: TableId) -> impl Iterator<Item = (&String, &ForeignKey, &Arc<Table>)> {
        let keys = self.objects.foreign_keys.get(&table).into_iter().flatten();
        keys.filter_map(|(name, key)| Some((name, key, self.existing_table(key.table).ok()?)))
    }

    pub(super) fn set_foreign_key(&mut self, id: TableId, name: String, key: Option<ForeignKey>) -> Result<()> {
        let Some(key) = key else {
            self.retain_foreign_keys(|table, other, _| table != id || other != name);
            return Ok(());
        };
        let table = self.existing_table(id)?;
        for (table, columns) in [(table, &key.columns), (self.existing_table(key.table)?, &key.referenced)] {
            if let Some(column) = columns.iter().find(|column| table.schema.0.column_with_name(column).is_none()) {
                let text = format!("foreign key {name}: table {} has no column {column}", table.name);
                return Err(Error::invalid(text).with(Condition::UnknownColumn));
            }
        }
        if self.foreign_keys(id).any(|(other, ..)| *other == name) || table.constraints()?.named.contains_key(&name) {
            return Err(Error::already_exists(format!("constraint {name} of table {} already exists", table.name))
                .naming(&name)
                .with(Condition::DuplicateObject));
        }
        if self.foreign_keys(id).count() >= MAX_PER_TABLE {
            return Err(Error::invalid(format!("a table may have {MAX_PER_TABLE} foreign keys")));
        }
        self.objects_mut().foreign_keys.entry(id).or_default().insert(name, key);
        Ok(())
    }

    pub(super) fn forget_foreign_keys(&mut self, dropped: TableId) {
        self.retain_foreign_keys(|table, _, key| table != dropped && key.table != dropped);
    }

    pub(super) fn move_foreign_keys(&mut self, from: TableId, to: TableId) {
        let all = &mut self.objects_mut().foreign_keys;
        if let Some(keys) = all.remove(&from) {
            all.insert(to, keys);
        }
        for key in all.values_mut().flat_map(|keys| keys.values_mut()).filter(|key| key.table == from) {
            key.table = to;
        }
    }

    /// A foreign key follows a renamed column, and goes with a dropped one.
    pub(super) fn alter_foreign_keys(&mut self, altered: TableId, change: &ColumnChange) {
        self.retain_foreign_keys(|table, _, key| {
            let sides = [(table, &mut key.columns), (key.table, &mut key.referenced)];
            for column in sides.into_iter().filter(|side| side.0 == altered).flat_map(|side| side.1) {
                match change {
                    ColumnChange::Drop { name } if *name == *column => return false,
                    ColumnChange::Rename { name, to } if *name == *column => column.clone_from(to),
                    _ => {}
                }
            }
            true
        });
    }

    fn retain_foreign_keys(&mut self, keep: impl Fn(TableId, &str, &mut ForeignKey) -> bool) {
        if !self.objects.foreign_keys.is_empty() {
            self.objects_mut().foreign_keys.retain(|table, keys| {
                keys.retain(|name, key| keep(*table, name, key));
                !keys.is_empty()
            });
        }
    }
}

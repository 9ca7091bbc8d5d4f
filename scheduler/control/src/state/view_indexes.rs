//! The secondary indexes that incremental views need in their inputs. They are no options of those tables: no catalog shows
//! them, and they go with the last view that needs them. The stored catalog leaves them out, since each refresh renews them.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    alter::VIEW_HASH,
    ids::TableId,
    storable::{MAX_INDEX_COLUMNS, is_index_type},
    table_options::{INDEXES, TableOptions, index_list, parse_indexes},
};
use serde::{Deserialize, Serialize};

use super::cluster::{ClusterState, Table};

/// An index that a view needs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct InputIndex {
    pub table: TableId,
    pub columns: Vec<String>,
}

/// By view.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct ViewIndexes(Arc<BTreeMap<TableId, Vec<InputIndex>>>);

impl ViewIndexes {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn on(&self, table: TableId) -> impl Iterator<Item = &Vec<String>> {
        self.0.values().flatten().filter(move |index| index.table == table).map(|index| &index.columns)
    }

    /// Whether a table has other indexes than in a former state.
    pub(crate) fn differ(&self, former: &Self, table: TableId) -> bool {
        !Arc::ptr_eq(&self.0, &former.0) && !self.on(table).eq(former.on(table))
    }
}

impl Table {
    /// Whether it could have a secondary index over these columns.
    #[must_use]
    pub fn can_index(&self, columns: &[String]) -> bool {
        let fits = |name: &String| self.schema.0.field_with_name(name).is_ok_and(|f| is_index_type(f.data_type()));
        let alone = [columns.to_vec()];
        columns.len() <= MAX_INDEX_COLUMNS
            && columns.iter().all(fits)
            && parse_indexes(&index_list(&alone)).is_ok_and(|read| read == alone)
    }

    /// The secondary indexes that its options declare.
    #[must_use]
    pub fn declared_indexes(&self) -> Vec<Vec<String>> {
        if self.params.contains_key(INDEXES) { TableOptions::parse(&self.params).indexes } else { Vec::new() }
    }
}

impl ClusterState {
    /// The indexes that a view has asked for.
    #[must_use]
    pub fn input_indexes(&self, view: TableId) -> &[InputIndex] {
        self.view_indexes.0.get(&view).map(Vec::as_slice).unwrap_or_default()
    }

    /// The secondary indexes of a table: the declared ones, and then those for views.
    #[must_use]
    pub fn indexes_of(&self, table: &Table) -> Vec<Vec<String>> {
        let mut all = table.declared_indexes();
        // An incremental view finds its own rows by their hash.
        let own = table.schema.0.column_with_name(VIEW_HASH).map(|_| vec![VIEW_HASH.to_owned()]);
        for columns in self.view_indexes.on(table.id).chain(&own) {
            if !all.contains(columns) && table.can_index(columns) {
                all.push(columns.clone());
            }
        }
        all
    }

    /// Replaces those of a view. Tables that have gone meanwhile are ignored.
    pub(super) fn set_input_indexes(&mut self, view: TableId, mut indexes: Vec<InputIndex>) {
        indexes.retain(|index| self.tables.contains_key(&view) && self.tables.contains_key(&index.table));
        if self.input_indexes(view) == indexes {
            return;
        }
        let all = Arc::make_mut(&mut self.view_indexes.0);
        let former = if indexes.is_empty() { all.remove(&view) } else { all.insert(view, indexes.clone()) };
        for index in former.iter().flatten().chain(&indexes) {
            // Assignments are renewed only for tables that two states do not share.
            if let Some(table) = self.tables.get_mut(&index.table) {
                *table = Arc::new(Table::clone(table));
            }
        }
    }
}

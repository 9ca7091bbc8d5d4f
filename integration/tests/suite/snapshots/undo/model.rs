//! What undo should give: tables by identity, with a copy of all of them for each moment.
use std::collections::{BTreeMap, BTreeSet};

/// A column beside the key `k`.
#[derive(Clone)]
pub(super) struct Column {
    pub(super) id: usize,
    pub(super) name: &'static str,
    pub(super) default: Option<usize>,
}

/// The values of each row's columns, by `k`.
pub(super) type Rows = BTreeMap<usize, Vec<Option<usize>>>;

#[derive(Clone, Default)]
pub(super) struct Table {
    pub(super) name: &'static str,
    pub(super) former_names: BTreeSet<&'static str>,
    /// When it was dropped, on the model's clock.
    pub(super) dropped_at: Option<usize>,
    pub(super) columns: Vec<Column>,
    pub(super) dropped_columns: Vec<Column>,
    pub(super) rows: Rows,
    pub(super) grants: BTreeSet<&'static str>,
    pub(super) has_key: bool,
}

/// A table is known by its position in `tables`.
#[derive(Clone, Default)]
pub(super) struct Model {
    pub(super) tables: Vec<Table>,
    clock: usize,
}

impl Table {
    /// The names of its columns, then its rows, as they are compared.
    pub(super) fn contents(&self) -> Vec<Vec<String>> {
        let shown = |value: &Option<usize>| value.map_or_else(|| "NULL".to_owned(), |value| value.to_string());
        let mut lines: Vec<Vec<String>> = Vec::new();
        for (key, values) in &self.rows {
            lines.push([key.to_string()].into_iter().chain(values.iter().map(shown)).collect());
        }
        lines.sort();
        let names = ["k"].into_iter().chain(self.columns.iter().map(|column| column.name));
        lines.insert(0, names.map(str::to_owned).collect());
        lines
    }

    pub(super) fn rename(&mut self, to: &'static str) {
        self.former_names.insert(self.name);
        self.name = to;
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.columns.iter().position(|column| column.name == name)
    }

    /// The position of the column that takes the values of one of its own former columns.
    fn successor(&self, former: &[Column], id: usize) -> Option<usize> {
        let Some(dropped) = self.dropped_columns.iter().find(|column| column.id == id) else {
            return self.columns.iter().position(|column| column.id == id);
        };
        self.position(dropped.name).filter(|at| former.iter().all(|old| old.id != self.columns[*at].id))
    }
}

impl Model {
    /// A number that is larger than all before it.
    pub(super) fn tick(&mut self) -> usize {
        self.clock += 1;
        self.clock
    }

    pub(super) fn named(&self, name: &str) -> Option<usize> {
        self.tables.iter().position(|table| table.name == name && table.dropped_at.is_none())
    }

    /// The dropped tables of a name with the times of their drops, oldest first.
    pub(super) fn dropped_as(&self, name: &str) -> Vec<(usize, usize)> {
        let all = self.tables.iter().enumerate().filter(|(_, table)| table.name == name);
        let mut found: Vec<(usize, usize)> = all.filter_map(|(id, table)| Some((table.dropped_at?, id))).collect();
        found.sort_unstable();
        found
    }

    /// The table that a name means at an earlier moment.
    pub(super) fn meant(&self, name: &str, then: &Self) -> Option<usize> {
        let existed = |id: &usize| *id < then.tables.len();
        let todays = self.named(name).filter(existed);
        let dropped = self.dropped_as(name).into_iter().find(|(at, _)| *at > then.clock).map(|(_, id)| id);
        then.named(name).or(todays).or(dropped.filter(existed))
    }

    /// The rows of table `target` after a restore from table `source` at an earlier moment; `None` if a column has no place.
    pub(super) fn restored(&self, target: usize, source: usize, then: &Self) -> Option<Rows> {
        let (table, former) = (&self.tables[target], &then.tables[source]);
        let mut origins = BTreeMap::new();
        for (from, column) in former.columns.iter().enumerate() {
            let to = if target == source {
                table.successor(&former.columns, column.id)?
            } else {
                table.position(column.name)?
            };
            if origins.insert(to, from).is_some() {
                return None;
            }
        }
        let mut rows = Rows::new();
        for (key, values) in &former.rows {
            let value = |(to, column): (usize, &Column)| origins.get(&to).map_or(column.default, |from| values[*from]);
            rows.insert(*key, table.columns.iter().enumerate().map(value).collect());
        }
        Some(rows)
    }

    /// Revokes on a name, or on all tables. That reaches the dropped tables of all names that renames link to it.
    pub(super) fn revoke(&mut self, privilege: &str, name: Option<&'static str>) {
        let mut linked: BTreeSet<&str> = name.into_iter().collect();
        for _ in 0..self.tables.len() {
            for table in &self.tables {
                if linked.contains(table.name) || !linked.is_disjoint(&table.former_names) {
                    linked.extend(table.former_names.iter().copied().chain([table.name]));
                }
            }
        }
        for table in &mut self.tables {
            if name.is_none_or(|name| name == table.name) || (table.dropped_at.is_some() && linked.contains(table.name))
            {
                table.grants.remove(privilege);
            }
        }
    }

    /// The rows of `system.grants`, sorted.
    pub(super) fn grants(&self) -> Vec<Vec<String>> {
        let mut rows = BTreeSet::new();
        for table in &self.tables {
            let kind = if table.dropped_at.is_some() { "dropped table" } else { "table" };
            for &privilege in &table.grants {
                rows.insert([kind, table.name, privilege].map(str::to_owned).to_vec());
            }
        }
        rows.into_iter().collect()
    }
}

//! Foreign keys. The scheduler that runs a write enforces them. A change of an enforced key raises the schema version of
//! both tables, so a write that was checked against the former keys cannot commit.
use std::{collections::BTreeSet, fmt, sync::Arc};

use ancho_core::{
    alter::ColumnChange,
    error::{Condition, Error, Result},
    ids::TableId,
    spec::settings::keeps_repeats,
};

use super::{ClusterState, ConstraintKind, Constraints, Table, TableName, definitions::Step};

const MAX_PER_TABLE: usize = 200;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForeignKey {
    pub columns: Vec<String>,
    /// The referenced table.
    pub table: TableId,
    pub referenced: Vec<String>,
    pub clauses: KeyClauses,
    /// `NOT VALID`: stored rows may violate it.
    pub is_not_valid: bool,
    /// From cluster version 5 on.
    pub is_enforced: bool,
}

/// What a key declares; `None` for a clause that it leaves out. Its text has a space before each clause.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyClauses {
    pub matching: Option<KeyMatch>,
    pub on_update: Option<KeyAction>,
    pub on_delete: Option<KeyAction>,
    pub is_deferrable: Option<bool>,
    pub is_initially_deferred: Option<bool>,
}

impl fmt::Display for KeyClauses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let clauses = [
            ("MATCH ", self.matching.map(KeyMatch::sql)),
            ("ON UPDATE ", self.on_update.map(KeyAction::sql)),
            ("ON DELETE ", self.on_delete.map(KeyAction::sql)),
            ("", self.is_deferrable.map(|is| if is { "DEFERRABLE" } else { "NOT DEFERRABLE" })),
            ("INITIALLY ", self.is_initially_deferred.map(|is| if is { "DEFERRED" } else { "IMMEDIATE" })),
        ];
        clauses.into_iter().try_for_each(|(start, end)| end.map_or(Ok(()), |end| write!(f, " {start}{end}")))
    }
}

/// What a key with a NULL in some of its columns must match.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyMatch {
    Simple,
    Full,
    /// Never enforced.
    Partial,
}

impl KeyMatch {
    fn sql(self) -> &'static str {
        match self {
            Self::Simple => "SIMPLE",
            Self::Full => "FULL",
            Self::Partial => "PARTIAL",
        }
    }
}

/// What becomes of the rows that reference a row which is deleted, or whose key changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyAction {
    NoAction,
    Restrict,
    Cascade,
    SetNull,
    SetDefault,
}

impl KeyAction {
    #[must_use]
    pub fn sql(self) -> &'static str {
        match self {
            Self::NoAction => "NO ACTION",
            Self::Restrict => "RESTRICT",
            Self::Cascade => "CASCADE",
            Self::SetNull => "SET NULL",
            Self::SetDefault => "SET DEFAULT",
        }
    }
}

/// An enforced foreign key with its tables.
#[derive(Debug, Clone, Copy)]
pub struct Link<'a> {
    pub name: &'a str,
    pub key: &'a ForeignKey,
    pub child: &'a Arc<Table>,
    pub parent: &'a Arc<Table>,
}

impl ForeignKey {
    #[must_use]
    pub fn on_delete(&self) -> KeyAction {
        self.clauses.on_delete.unwrap_or(KeyAction::NoAction)
    }

    #[must_use]
    pub fn on_update(&self) -> KeyAction {
        self.clauses.on_update.unwrap_or(KeyAction::NoAction)
    }

    /// Whether its columns must be NULL all together, or not at all.
    #[must_use]
    pub fn matches_full(&self) -> bool {
        self.clauses.matching == Some(KeyMatch::Full)
    }

    #[must_use]
    pub fn is_deferrable(&self) -> bool {
        self.clauses.is_deferrable == Some(true) || self.is_initially_deferred()
    }

    #[must_use]
    pub fn is_initially_deferred(&self) -> bool {
        self.clauses.is_initially_deferred == Some(true)
    }

    /// Whether all stored rows are known to satisfy it.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.is_enforced && !self.is_not_valid
    }

    /// The same without `NOT VALID`.
    #[must_use]
    pub fn validated(&self) -> Self {
        Self { is_not_valid: false, ..self.clone() }
    }

    /// Whether it references just these columns, in any order.
    #[must_use]
    pub fn references(&self, columns: &[String]) -> bool {
        columns.len() == self.referenced.len() && columns.iter().all(|column| self.referenced.contains(column))
    }

    /// Whether the columns that it references are unique in a table with these constraints.
    fn finds_one_row(&self, parent: &Table, constraints: &Constraints) -> bool {
        let mut unique = constraints.named.values().filter(|own| own.kind() == ConstraintKind::Unique && own.validated);
        (self.references(&parent.primary_key) && !keeps_repeats(&parent.params))
            || unique.any(|own| self.references(&own.columns))
    }
}

impl Link<'_> {
    /// The refusal to take away `what` the key needs.
    #[must_use]
    pub fn depends_on(&self, what: &str, remedy: &str) -> Error {
        let text = format!("foreign key {} of table {} depends on {what}; {remedy}", self.name, self.child.name);
        Error::invalid(text).with(Condition::HasDependents)
    }
}

/// Refuses a key that could not be enforced.
fn check_enforceable(name: &str, key: &ForeignKey, child: &Table, parent: &Table) -> Result<()> {
    // Refreshes, retention and restarts remove their rows without a statement.
    if let Some(table) = [child, parent].into_iter().find(|table| table.dataset.is_some() || table.is_in_memory()) {
        return Err(Error::unsupported(format!(
            "foreign key {name} cannot be enforced, since {} is a dataset, a materialized view or in memory; declare it \
             NOT ENFORCED",
            table.name
        )));
    }
    if key.clauses.matching == Some(KeyMatch::Partial) {
        return Err(Error::unsupported(format!(
            "foreign key {name}: MATCH PARTIAL is not supported; write FULL or SIMPLE"
        )));
    }
    if key.finds_one_row(parent, &parent.constraints()?) {
        return Ok(());
    }
    let text = format!(
        "foreign key {name}: table {} has no primary key or unique constraint on ({}); add one, or declare the foreign \
         key NOT ENFORCED",
        parent.name,
        key.referenced.join(", ")
    );
    Err(Error::invalid(text).with(Condition::BadForeignKey))
}

impl ClusterState {
    /// The enforced keys that a table has, or that reference it.
    pub fn links(&self, table: TableId) -> impl Iterator<Item = Link<'_>> {
        self.objects.foreign_keys.iter().flat_map(move |(child, keys)| {
            let linked = keys.iter().filter(move |(_, key)| key.is_enforced && (*child == table || key.table == table));
            linked.filter_map(move |(name, _)| self.link(*child, name))
        })
    }

    /// The enforced keys that reference a table, its own included.
    pub fn links_to(&self, parent: TableId) -> impl Iterator<Item = Link<'_>> {
        self.links(parent).filter(move |link| link.parent.id == parent)
    }

    /// An enforced key by which another table references one of these.
    #[must_use]
    pub fn link_from_outside(&self, names: &[TableName]) -> Option<Link<'_>> {
        let mut links = names.iter().filter_map(|name| self.table(name)).flat_map(|table| self.links_to(table.id));
        links.find(|link| !names.contains(&link.child.name))
    }

    /// A key of a table, if it is enforced.
    #[must_use]
    pub fn link(&self, child: TableId, name: &str) -> Option<Link<'_>> {
        let (name, key) = self.objects.foreign_keys.get(&child)?.get_key_value(name)?;
        let (child, parent) = (self.existing_table(child).ok()?, self.existing_table(key.table).ok()?);
        key.is_enforced.then_some(Link { name, key, child, parent })
    }

    /// Refuses constraints under which a referenced row would no longer be unique.
    pub(super) fn check_stays_unique(&self, table: &Table, constraints: &Constraints) -> Result<()> {
        let before = table.constraints()?;
        let loses =
            |link: &Link<'_>| link.key.finds_one_row(table, &before) && !link.key.finds_one_row(table, constraints);
        let dependent = self.links_to(table.id).find(loses);
        dependent.map_or(Ok(()), |link| Err(link.depends_on("this unique index", "drop the foreign key first")))
    }

    /// Raises the schema versions of the tables whose enforced keys the steps have changed since `before`.
    pub(super) fn fence_linked_tables(&mut self, before: &Self, steps: &[Step]) {
        if !steps.iter().any(|step| matches!(step, Step::ForeignKey { .. })) {
            return;
        }
        // Not by the steps, which may name a copy in the place of its table.
        let mut tables = BTreeSet::new();
        for (table, keys) in before.objects.foreign_keys.iter().chain(&self.objects.foreign_keys) {
            for (name, key) in keys {
                let enforced = |state: &Self| state.link(*table, name).map(|link| link.key.validated());
                if enforced(before) != enforced(self) {
                    tables.extend([*table, key.table]);
                }
            }
        }
        self.fence_tables(tables);
    }

    /// The same for the keys that come back with a dropped table.
    pub(super) fn resume_foreign_keys(&mut self, table: TableId) {
        let tables: BTreeSet<TableId> = self.links(table).flat_map(|link| [link.child.id, link.parent.id]).collect();
        self.fence_tables(tables);
    }

    fn fence_tables(&mut self, tables: BTreeSet<TableId>) {
        for id in tables {
            if let Some(table) = self.tables.get_mut(&id).filter(|table| !table.is_dropped()) {
                Arc::make_mut(table).schema_version += 1;
            }
        }
    }

    /// Marks enforced keys as `NOT VALID`. `is_in_doubt` gets the child and the parent of each.
    pub(super) fn invalidate_foreign_keys(&mut self, is_in_doubt: impl Fn(TableId, TableId) -> bool) {
        self.retain_foreign_keys(|table, _, key| {
            key.is_not_valid |= key.is_enforced && is_in_doubt(table, key.table);
            true
        });
    }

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
        if key.is_enforced {
            check_enforceable(&name, &key, table, self.existing_table(key.table)?)?;
        }
        self.objects_mut().foreign_keys.entry(id).or_default().insert(name, key);
        Ok(())
    }

    /// Enforced keys stay for as long as `UNDROP TABLE` can bring the table back.
    pub(super) fn forget_foreign_keys(&mut self, dropped: TableId) {
        let may_return = self.live_or_dropped(dropped).is_some();
        self.retain_foreign_keys(|table, _, key| {
            (table != dropped && key.table != dropped) || (may_return && key.is_enforced)
        });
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

//! What a table declares that changes no result: the forms of its indexes, PostgreSQL's tuning, and comments on indexes
//! and constraints. It is kept so that the catalog gives a definition back as it was declared.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::alter::ColumnChange;
use serde::{Deserialize, Serialize};

use super::{ClusterState, ConstraintKind, Constraints, Table};

pub const BTREE: &str = "btree";
/// The access methods of PostgreSQL's indexes, with their OIDs.
pub const METHODS: [(&str, u32); 6] =
    [(BTREE, 403), ("hash", 405), ("gist", 783), ("gin", 2742), ("brin", 3580), ("spgist", 4000)];

/// Writes a name as SQL.
pub type Quote = fn(&str) -> String;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Details {
    /// The indexes that are more than a list of columns. One is in use if [`Constraints::indexes`] has it too.
    pub indexes: BTreeMap<String, IndexForm>,
    pub index_comments: BTreeMap<String, String>,
    pub constraint_comments: BTreeMap<String, String>,
    /// Storage parameters, as `name=value`.
    pub options: Vec<String>,
    pub is_unlogged: bool,
    pub columns: BTreeMap<String, ColumnTuning>,
    /// The index of `CLUSTER ON`.
    pub clustered_on: Option<String>,
    /// `None` is the default.
    pub replica_identity: Option<ReplicaIdentity>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub included: Vec<Included>,
}

/// The `INCLUDE` of a primary key or a `UNIQUE` constraint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Included {
    pub is_primary: bool,
    pub key: Vec<String>,
    pub columns: Vec<String>,
}

/// As `pg_attribute` shows it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ColumnTuning {
    pub statistics: Option<i32>,
    pub storage: Option<char>,
    pub compression: Option<char>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub collation: Option<String>,
    pub options: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaIdentity {
    Full,
    Nothing,
    Index(String),
}

/// An index as it was declared.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct IndexForm {
    pub method: String,
    pub keys: Vec<Key>,
    pub included: Vec<String>,
    /// As `name=value`.
    pub options: Vec<String>,
    pub predicate: Option<Expression>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Key {
    pub value: Expression,
    pub collation: Option<String>,
    /// The operator class.
    pub class: Option<String>,
    pub is_descending: bool,
    pub has_nulls_first: bool,
}

/// Pieces of SQL with the name of a column between each two, so that a rename needs no parser.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expression(pub Vec<String>);

impl Expression {
    #[must_use]
    pub fn column(name: &str) -> Self {
        Self(vec![String::new(), name.to_owned(), String::new()])
    }

    /// The column, if it is nothing else.
    #[must_use]
    pub fn as_column(&self) -> Option<&String> {
        match self.0.as_slice() {
            [before, name, after] if before.is_empty() && after.is_empty() => Some(name),
            _ => None,
        }
    }

    #[must_use]
    pub fn sql(&self, quote: Quote) -> String {
        self.0.iter().enumerate().map(|(at, part)| if at % 2 == 1 { quote(part) } else { part.clone() }).collect()
    }

    /// What PostgreSQL calls the column of an index that holds it.
    #[must_use]
    pub fn label(&self) -> String {
        let called = self.0.first().and_then(|first| first.split_once('(')).map(|(name, _)| name.to_lowercase());
        let label = self.as_column().cloned().or(called).filter(|name| !name.is_empty());
        label.unwrap_or_else(|| "expr".to_owned())
    }
}

impl Key {
    fn sql(&self, quote: Quote) -> String {
        let value = self.value.sql(quote);
        let mut parts = vec![if value.starts_with('(') { format!("({value})") } else { value }];
        parts.extend(self.collation.as_deref().map(|name| format!("COLLATE {}", quote(name))));
        parts.extend(self.class.clone());
        parts.extend(self.is_descending.then(|| "DESC".to_owned()));
        if self.has_nulls_first != self.is_descending {
            parts.push(if self.has_nulls_first { "NULLS FIRST" } else { "NULLS LAST" }.to_owned());
        }
        parts.join(" ")
    }
}

impl IndexForm {
    /// That of an index which is only a list of columns.
    #[must_use]
    pub fn plain(columns: &[String]) -> Self {
        let keys = columns.iter().map(|name| Key { value: Expression::column(name), ..Key::default() });
        Self { method: BTREE.to_owned(), keys: keys.collect(), ..Self::default() }
    }

    /// Its keys, if all are columns.
    #[must_use]
    pub fn key_columns(&self) -> Option<Vec<String>> {
        self.keys.iter().map(|key| key.value.as_column().cloned()).collect()
    }

    #[must_use]
    pub fn is_plain(&self) -> bool {
        self.key_columns().is_some_and(|columns| *self == Self::plain(&columns))
    }

    /// What follows the name of the table in `CREATE INDEX`.
    #[must_use]
    pub fn sql(&self, quote: Quote) -> String {
        let keys = Vec::from_iter(self.keys.iter().map(|key| key.sql(quote)));
        let mut parts = vec![format!("USING {} ({})", self.method, keys.join(", "))];
        if !self.included.is_empty() {
            let names = Vec::from_iter(self.included.iter().map(|name| quote(name)));
            parts.push(format!("INCLUDE ({})", names.join(", ")));
        }
        if !self.options.is_empty() {
            let pairs = self.options.iter().filter_map(|option| option.split_once('='));
            let options = pairs.map(|(name, value)| match quote(value) == value {
                true => format!("{name}={value}"),
                false => format!("{name}='{}'", value.replace('\'', "''")),
            });
            parts.push(format!("WITH ({})", Vec::from_iter(options).join(", ")));
        }
        parts.extend(self.predicate.as_ref().map(|predicate| format!("WHERE {}", predicate.sql(quote))));
        parts.join(" ")
    }

    fn columns_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let expressions = self.keys.iter_mut().map(|key| &mut key.value).chain(&mut self.predicate);
        expressions.flat_map(|expression| expression.0.iter_mut().skip(1).step_by(2)).chain(&mut self.included)
    }
}

/// Gives an entry another key, or removes it.
fn rekey<T>(map: &mut BTreeMap<String, T>, from: &str, to: Option<&str>) {
    if let (Some(value), Some(to)) = (map.remove(from), to) {
        map.insert(to.to_owned(), value);
    }
}

impl Details {
    /// The form of the index of a key.
    #[must_use]
    pub fn form_of_key(&self, is_primary: bool, key: &[String]) -> IndexForm {
        let found = self.included.iter().find(|own| own.is_primary == is_primary && own.key == key);
        IndexForm { included: found.map(|own| own.columns.clone()).unwrap_or_default(), ..IndexForm::plain(key) }
    }

    pub fn forget_key(&mut self, is_primary: bool, key: &[String]) {
        self.included.retain(|own| own.is_primary != is_primary || own.key != key);
    }

    /// Changes the tuning of a column, which has an entry only while it differs from the default.
    pub fn tune_column(&mut self, column: &str, tune: impl FnOnce(&mut ColumnTuning)) {
        let mut tuning = self.columns.remove(column).unwrap_or_default();
        tune(&mut tuning);
        if tuning != ColumnTuning::default() {
            self.columns.insert(column.to_owned(), tuning);
        }
    }

    /// Makes the details of an index or a constraint follow its new name, or without one its removal.
    pub fn rename_part(&mut self, from: &str, to: Option<&str>) {
        rekey(&mut self.indexes, from, to);
        rekey(&mut self.index_comments, from, to);
        rekey(&mut self.constraint_comments, from, to);
        if self.clustered_on.as_deref() == Some(from) {
            self.clustered_on = to.map(str::to_owned);
        }
        if matches!(&self.replica_identity, Some(ReplicaIdentity::Index(name)) if name == from) {
            self.replica_identity = to.map(|name| ReplicaIdentity::Index(name.to_owned()));
        }
    }
}

impl Constraints {
    /// Makes the details follow a column that is renamed. Indexes go with a column that is dropped.
    pub fn follow_column(&mut self, change: &ColumnChange) {
        let (name, to) = match change {
            ColumnChange::Rename { name, to } => (name, Some(to)),
            ColumnChange::Drop { name } => (name, None),
            ColumnChange::Add { .. }
            | ColumnChange::Widen { .. }
            | ColumnChange::Redeclare { .. }
            | ColumnChange::List(_) => return,
        };
        let (details, mut dropped) = (&mut self.details, Vec::new());
        rekey(&mut details.columns, name, to.map(String::as_str));
        details.included.retain(|own| to.is_some() || !own.key.contains(name));
        for own in &mut details.included {
            match to {
                Some(to) => {
                    let all = own.key.iter_mut().chain(&mut own.columns);
                    all.filter(|column| column.as_str() == name).for_each(|column| column.clone_from(to));
                }
                None => own.columns.retain(|column| column != name),
            }
        }
        for (index, form) in &mut details.indexes {
            for column in form.columns_mut().filter(|column| column.as_str() == name) {
                match to {
                    Some(to) => column.clone_from(to),
                    None => dropped.push(index.clone()),
                }
            }
        }
        dropped.iter().for_each(|index| details.rename_part(index, None));
        for index in dropped {
            if self.indexes.remove(&index).is_some() {
                self.named.retain(|other, constraint| *other != index || constraint.kind() != ConstraintKind::Unique);
            }
        }
    }

    /// The indexes that `CREATE INDEX` has made, whether they are in use or not.
    #[must_use]
    pub fn index_forms(&self) -> BTreeMap<String, IndexForm> {
        let plain = self.indexes.iter().map(|(name, columns)| (name.clone(), IndexForm::plain(columns)));
        plain.chain(self.details.indexes.clone()).collect()
    }

    /// Forgets the names of indexes that are taken. An index in use stays, without a name. A unique one with computed keys
    /// gets a number instead, since no constraint could stand for it.
    pub fn forget_indexes(&mut self, is_taken: impl Fn(&str) -> bool) {
        for name in self.index_forms().into_keys().filter(|name| is_taken(name)) {
            let columns = self.indexes.remove(&name);
            let is_computed =
                self.named.get(&name).is_some_and(|own| matches!(own.kind(), ConstraintKind::UniqueKeys(_)));
            let mut numbered = (1..=u16::MAX).take_while(|_| is_computed).map(|number| format!("{name}{number}"));
            let to = numbered.find(|to| !is_taken(to) && !self.named.contains_key(to));
            if let Some(to) = &to {
                rekey(&mut self.named, &name, Some(to));
                self.indexes.extend(columns.map(|columns| (to.clone(), columns)));
            }
            self.details.rename_part(&name, to.as_deref());
        }
    }
}

impl Table {
    /// Whether an index has this name, also that of its primary key or of a `UNIQUE` constraint.
    #[must_use]
    pub fn has_index(&self, name: &str) -> bool {
        let has = |all: Constraints| all.unique().any(|(own, _)| own == name) || all.index_forms().contains_key(name);
        (!self.primary_key.is_empty() && self.key_name() == name) || self.constraints().is_ok_and(has)
    }
}

impl ClusterState {
    /// As [`Self::table_of_index`], also for the index of a constraint.
    #[must_use]
    pub fn table_of_any_index(&self, schema: &str, index: &str) -> Option<&Arc<Table>> {
        let of_constraint = || self.listed().find(|table| table.name.schema == schema && table.has_index(index));
        self.table_of_index(schema, index).or_else(of_constraint)
    }
}

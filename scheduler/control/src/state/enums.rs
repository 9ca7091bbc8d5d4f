//! Enum types. A column of one stores its labels as strings, and names the type by its ID.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use ancho_core::{
    error::{Condition, Error, Result},
    limits::too_large,
    text_types::{ENUM_SCHEMA, MarkedType},
};
use serde::{Deserialize, Serialize};

use super::{
    apply::Applied,
    cluster::{ClusterState, Table, TableName},
    command::Outcome,
    functions::Bindings,
    generation::SequenceChange,
    owners::Owned,
    schemas::no_schema,
    tables::check_name,
};

const MAX_ENUMS: usize = 10_000;
/// Of all types together.
const MAX_LABELS: usize = 100_000;
const MAX_LABEL_BYTES: usize = 63;

pub(super) type Enums = Arc<BTreeMap<u32, Arc<EnumType>>>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnumType {
    /// Also its OID. That of its array type is the next number.
    pub id: u32,
    pub name: TableName,
    /// In their order.
    pub labels: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

/// Creates, changes or drops an enum type.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct EnumChange {
    /// The change is refused if the type differs from it by now.
    pub before: Option<EnumType>,
    pub after: Option<EnumType>,
    /// If a label goes, the tables whose rows no longer have it. No other may have a column of the type.
    pub rewritten: BTreeSet<TableName>,
}

/// Equal for two states only if they have the same types. The weak reference keeps the address from being reused.
#[derive(Debug, Clone)]
pub struct EnumsVersion(Weak<BTreeMap<u32, Arc<EnumType>>>);

impl PartialEq for EnumsVersion {
    fn eq(&self, other: &Self) -> bool {
        self.0.ptr_eq(&other.0)
    }
}

impl EnumType {
    /// The key of a type's name among the bindings of a view or function. Its value is the ID.
    #[must_use]
    pub fn binding(written_schema: Option<&str>, name: &str) -> String {
        format!("{name}\ttype\t{}", written_schema.unwrap_or_default())
    }

    /// The IDs of the types among bindings.
    pub fn bound(bindings: &Bindings) -> impl Iterator<Item = u32> {
        bindings.iter().filter(|(key, _)| key.contains("\ttype\t")).filter_map(|(_, id)| id.parse().ok())
    }

    /// Whether a stored expression names it.
    #[must_use]
    pub fn is_named_in(&self, sql: &str) -> bool {
        sql.contains(&format!("{ENUM_SCHEMA}{}", self.id))
    }

    fn check(&self) -> Result<()> {
        check_name(&self.name)?;
        if self.name.is_temporary() {
            return Err(Error::unsupported("a temporary type is not supported"));
        }
        let mut seen = BTreeSet::new();
        for label in &self.labels {
            if label.len() > MAX_LABEL_BYTES {
                let text = format!("an enum label may have {MAX_LABEL_BYTES} bytes, and one has {}", label.len());
                return Err(Error::invalid(text).with(Condition::BadName));
            }
            if !seen.insert(label) {
                let text = format!("enum {} has the label '{label}' more than once", self.name);
                return Err(Error::invalid(text).with(Condition::DuplicateKey));
            }
        }
        Ok(())
    }
}

fn has_dependent(what: &TableName, dependent: &str) -> Error {
    Error::invalid(format!("{dependent} depends on type {what}")).with(Condition::HasDependents)
}

impl ClusterState {
    pub fn enums(&self) -> impl Iterator<Item = &Arc<EnumType>> {
        self.objects.enums.values()
    }

    #[must_use]
    pub fn enum_type(&self, id: u32) -> Option<&Arc<EnumType>> {
        self.objects.enums.get(&id)
    }

    #[must_use]
    pub fn enum_named(&self, name: &TableName) -> Option<&Arc<EnumType>> {
        self.enums().find(|own| own.name == *name)
    }

    #[must_use]
    pub fn enums_version(&self) -> EnumsVersion {
        let enums = &self.objects.enums;
        EnumsVersion(if enums.is_empty() { Weak::new() } else { Arc::downgrade(enums) })
    }

    /// The tables that have columns of a type or of its array type, with those columns.
    #[must_use]
    pub fn columns_of_enum(&self, id: u32) -> Vec<(Arc<Table>, Vec<String>)> {
        let with_columns = self.listed().filter_map(|table| {
            let fields = table.schema.0.fields().iter().filter(|field| MarkedType::enum_of(field) == Some(id));
            let columns = Vec::from_iter(fields.map(|field| field.name().clone()));
            (!columns.is_empty()).then(|| (Arc::clone(table), columns))
        });
        with_columns.collect()
    }

    /// The views and materialized views whose queries name a type.
    #[must_use]
    pub fn views_naming_enum(&self, id: u32) -> Vec<TableName> {
        let names_it = |bindings: &Bindings| EnumType::bound(bindings).any(|bound| bound == id);
        let plain = self.views().filter(|view| names_it(&view.bindings)).map(|view| view.name.clone());
        let stored = self.listed().filter(|table| table.query().is_some_and(|query| names_it(&query.bindings)));
        plain.chain(stored.map(|table| table.name.clone())).collect()
    }

    /// Something that keeps a type from being dropped, outside of these schemas.
    fn dependent_of_enum(&self, own: &EnumType, schemas: &[String]) -> Option<String> {
        let stays = |name: &TableName| !schemas.contains(&name.schema);
        let mut columns = self.columns_of_enum(own.id).into_iter().filter(|(table, _)| stays(&table.name));
        let column = columns.next().map(|(table, all)| format!("column {} of table {}", all.join(", "), table.name));
        let view = self.views_naming_enum(own.id).into_iter().find(|view| stays(view));
        let names_it = |table: &Table| stays(&table.name) && table.params.values().any(|json| own.is_named_in(json));
        let table = self.listed().find(|table| names_it(table));
        let mut functions = self.functions().iter().filter(|function| stays(&function.name));
        let function = functions.find(|function| EnumType::bound(&function.bindings).any(|id| id == own.id));
        let policy = self.policies().find(|(table, _, policy)| {
            stays(table) && policy.conditions().any(|condition| own.is_named_in(&condition.sql(str::to_owned)))
        });
        column
            .or(policy.map(|(table, name, _)| format!("policy {name} of table {table}")))
            .or(view.map(|view| format!("view {view}")))
            .or(table.map(|table| format!("an expression of table {}", table.name)))
            .or(function.map(|function| format!("function {}", function.name)))
    }

    /// The names of the types and of the sequences without a column in these schemas.
    ///
    /// # Errors
    /// Something in another schema needs one of the types.
    pub(super) fn types_and_sequences_in(&self, schemas: &[String]) -> Result<Vec<TableName>> {
        let mut names = Vec::new();
        for own in self.enums().filter(|own| schemas.contains(&own.name.schema)) {
            if let Some(dependent) = self.dependent_of_enum(own, schemas) {
                return Err(has_dependent(&own.name, &dependent));
            }
            names.push(own.name.clone());
        }
        let sequences = self.objects.sequences.values().filter(|stored| schemas.contains(&stored.0));
        names.extend(sequences.map(|stored| TableName { schema: stored.0.clone(), table: stored.1.name.clone() }));
        Ok(names)
    }

    pub(super) fn remove_types_and_sequences(&mut self, schemas: &[String]) {
        self.objects_mut().sequences.retain(|_, stored| !schemas.contains(&stored.0));
        if self.enums().any(|own| schemas.contains(&own.name.schema)) {
            Arc::make_mut(&mut self.objects_mut().enums).retain(|_, own| !schemas.contains(&own.name.schema));
        }
    }

    pub(super) fn drop_sequence_or_type(&mut self, object: &Owned) -> Applied {
        match object {
            Owned::Sequence(name) => {
                let before = self.sequence_named(name).and_then(|own| Some((own.name.schema, own.stored?)));
                self.change_sequence(SequenceChange { before, after: None })
            }
            Owned::Type(name) => {
                let before = self.enum_named(name).map(|own| EnumType::clone(own));
                self.change_enum(EnumChange { before, after: None, rewritten: BTreeSet::new() })
            }
            _ => Ok(Outcome::Done),
        }
    }

    pub(super) fn change_enum(&mut self, EnumChange { before, after, rewritten }: EnumChange) -> Applied {
        let Some(subject) = before.as_ref().or(after.as_ref()) else { return Ok(Outcome::Done) };
        let id = subject.id;
        let changed = || Error::conflict(format!("type {} or its use was changed meanwhile; try again", subject.name));
        if self.enum_type(id).map(Arc::as_ref) != before.as_ref() {
            return Err(changed());
        }
        let Some(after) = after.clone() else {
            if let Some(dependent) = self.dependent_of_enum(subject, &[]) {
                return Err(has_dependent(&subject.name, &dependent));
            }
            Arc::make_mut(&mut self.objects_mut().enums).remove(&id);
            return Ok(Outcome::Done);
        };
        after.check()?;
        if !self.has_schema(&after.name.schema) {
            return Err(no_schema(&after.name.schema));
        }
        // In PostgreSQL, each table and view is a type too.
        let is_renamed = before.as_ref().is_none_or(|before| before.name != after.name);
        if is_renamed && (self.enum_named(&after.name).is_some() || self.has_relation(&after.name)) {
            let text = format!("type {} already exists", after.name);
            return Err(Error::already_exists(text).with(Condition::DuplicateObject));
        }
        let others = self.enums().filter(|other| other.id != id);
        let (count, labels) = others.fold((1, after.labels.len()), |(n, all), other| (n + 1, all + other.labels.len()));
        if count > MAX_ENUMS || labels > MAX_LABELS {
            return Err(too_large(format!(
                "a cluster may have {MAX_ENUMS} enum types with {MAX_LABELS} labels in all"
            )));
        }
        let kept: BTreeSet<&String> = after.labels.iter().collect();
        let loses_label = before.iter().flat_map(|before| &before.labels).any(|label| !kept.contains(label));
        if loses_label && self.columns_of_enum(id).iter().any(|(table, _)| !rewritten.contains(&table.name)) {
            return Err(changed());
        }
        if let Some(before) = before.as_ref().filter(|_| is_renamed) {
            self.accounts.owners.rename(&Owned::Type(before.name.clone()), &Owned::Type(after.name.clone()));
        }
        Arc::make_mut(&mut self.objects_mut().enums).insert(id, Arc::new(after));
        Ok(Outcome::Done)
    }
}

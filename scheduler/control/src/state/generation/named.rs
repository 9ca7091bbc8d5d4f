//! Sequences by name.
//!
//! One that belongs to a column is a part of its table's definition, so it is renamed, copied, dropped and restored with
//! that. The others are among the schema objects.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    ids::TableId,
    limits::too_large,
    text_types::MarkedType,
};
use arrow::datatypes::DataType;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh64::xxh64;

use super::{CounterKey, GENERATION, Generation, Sequence};
use crate::state::{
    Access, Privilege,
    apply::Applied,
    cluster::{ClusterState, Table, TableName},
    command::Outcome,
    owners::Owned,
    schemas::{check_move, no_schema},
    tables::check_name,
};

/// The IDs of sequences and types are their OIDs. They lie between this and 2^31, where no other object has one.
const FIRST_ID: u32 = 3 << 29;
/// Of the sequences that belong to no column.
const MAX_SEQUENCES: usize = 10_000;
/// The longest name that PostgreSQL generates.
const MAX_GENERATED_BYTES: usize = 63;

/// The sequences that belong to no column, each with its schema.
pub(in crate::state) type FreeSequences = BTreeMap<u32, Arc<(String, NamedSequence)>>;

/// The definition of a sequence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedSequence {
    pub id: u32,
    pub name: String,
    /// A restart chooses a new counter, so that a rollback can return to the former one.
    pub counter: u64,
    /// Where that counter begins.
    pub first: i64,
    /// With the bits of its type. `None`: it is the sequence of an identity column, which has the options.
    pub options: Option<(u8, Sequence)>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
}

/// The column that a sequence belongs to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwningColumn {
    pub table: TableId,
    pub table_name: TableName,
    pub column: String,
}

/// A sequence, wherever it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundSequence {
    pub id: u32,
    pub name: TableName,
    pub data_type: DataType,
    pub options: Sequence,
    pub counter: CounterKey,
    pub column: Option<OwningColumn>,
    /// `None` for an identity column of before cluster version 4, whose sequence is named after it.
    pub stored: Option<NamedSequence>,
}

/// Creates, changes or removes a sequence that belongs to no column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct SequenceChange {
    /// With its schema. The change is refused if the sequence differs from it by now.
    pub before: Option<(String, NamedSequence)>,
    pub after: Option<(String, NamedSequence)>,
}

impl NamedSequence {
    /// The type of a sequence with so many bits.
    #[must_use]
    pub fn data_type(bits: u8) -> DataType {
        match bits {
            16 => DataType::Int16,
            32 => DataType::Int32,
            _ => DataType::Int64,
        }
    }

    /// How a stored default draws from the sequence with this ID.
    #[must_use]
    pub fn call(id: u32) -> String {
        format!("nextval('#{id}')")
    }

    /// The key of a sequence's name among the bindings of a view or function. Its value is the ID.
    #[must_use]
    pub fn binding(written: &str) -> String {
        format!("{written}\tsequence\t")
    }

    /// The IDs of the sequences among bindings.
    pub fn bound(bindings: &BTreeMap<String, String>) -> impl Iterator<Item = u32> {
        bindings.iter().filter(|(key, _)| key.ends_with("\tsequence\t")).filter_map(|(_, id)| id.parse().ok())
    }

    fn found(
        &self,
        schema: &str,
        (data_type, options): (DataType, Sequence),
        column: Option<OwningColumn>,
    ) -> FoundSequence {
        let name = TableName { schema: schema.to_owned(), table: self.name.clone() };
        let counter = CounterKey::Own(self.counter);
        FoundSequence { id: self.id, name, data_type, options, counter, column, stored: Some(self.clone()) }
    }

    fn own_options(&self) -> Option<(DataType, Sequence)> {
        self.options.map(|(bits, options)| (Self::data_type(bits), options))
    }
}

impl FoundSequence {
    /// Whether it is that of an identity column.
    #[must_use]
    pub fn is_identity(&self) -> bool {
        self.stored.as_ref().is_none_or(|stored| stored.options.is_none())
    }

    /// The value with which its counter begins.
    #[must_use]
    pub fn first(&self) -> i64 {
        self.stored.as_ref().map_or(self.options.start, |stored| stored.first)
    }
}

impl Generation {
    /// The sequence of an identity column, from cluster version 4 on.
    #[must_use]
    pub fn identity_sequence(&self, column: &str) -> Option<&NamedSequence> {
        self.sequences.get(column)?.iter().find(|own| own.options.is_none())
    }

    /// The ID of the sequence that a column draws from, if that has one.
    #[must_use]
    pub fn drawn_by(&self, column: &str) -> Option<u32> {
        self.identities.get(column)?.serial.or_else(|| Some(self.identity_sequence(column)?.id))
    }

    pub fn sequence_mut(&mut self, id: u32) -> Option<&mut NamedSequence> {
        self.sequences.values_mut().flatten().find(|own| own.id == id)
    }

    pub fn retain_sequences(&mut self, keep: impl Fn(&str, &NamedSequence) -> bool) {
        self.sequences.retain(|column, all| {
            all.retain(|own| keep(column, own));
            !all.is_empty()
        });
    }
}

/// An ID from any number. Array types take the odd ones.
fn id_of(number: u64) -> u32 {
    FIRST_ID + (number % (1 << 28)) as u32 * 2
}

fn free_sequence(stored: &(String, NamedSequence)) -> Option<FoundSequence> {
    Some(stored.1.found(&stored.0, stored.1.own_options()?, None))
}

impl Table {
    /// The sequences that belong to its columns.
    #[must_use]
    pub fn sequences(&self) -> Vec<FoundSequence> {
        let (generation, mut all) = (self.generation().unwrap_or_default(), Vec::new());
        let owner = |column: &str| {
            Some(OwningColumn { table: self.id, table_name: self.name.clone(), column: column.to_owned() })
        };
        let of_identity = |column: &str| {
            let field = self.schema.0.field_with_name(column).ok()?;
            Some((field.data_type().clone(), generation.identities.get(column)?.sequence(field).ok()?))
        };
        for (column, sequences) in &generation.sequences {
            for own in sequences {
                let options = own.own_options().or_else(|| of_identity(column));
                all.extend(options.map(|options| own.found(&self.name.schema, options, owner(column))));
            }
        }
        for column in generation.identities.keys().filter(|column| generation.drawn_by(column).is_none()) {
            all.extend(of_identity(column).map(|(data_type, options)| FoundSequence {
                id: id_of(xxh64(column.as_bytes(), self.id.0)),
                name: TableName {
                    schema: self.name.schema.clone(),
                    table: format!("{}_{column}_seq", self.name.table),
                },
                data_type,
                options,
                counter: CounterKey::Column(self.id, column.clone()),
                column: owner(column),
                stored: None,
            }));
        }
        all
    }

    /// A quick test before its definition is parsed.
    fn mentions(&self, text: &str) -> bool {
        self.generates() && self.params.get(GENERATION).is_some_and(|json| json.contains(text))
    }
}

impl ClusterState {
    #[must_use]
    pub fn sequences(&self) -> Vec<FoundSequence> {
        let free = self.objects.sequences.values().filter_map(|stored| free_sequence(stored));
        free.chain(self.listed().filter(|table| table.generates()).flat_map(|table| table.sequences())).collect()
    }

    #[must_use]
    pub fn sequence(&self, id: u32) -> Option<FoundSequence> {
        let text = id.to_string();
        let mut owned = self.listed().filter(|table| table.mentions(&text)).flat_map(|table| table.sequences());
        let free = self.objects.sequences.get(&id).and_then(|stored| free_sequence(stored));
        free.or_else(|| owned.find(|own| own.id == id))
    }

    #[must_use]
    pub fn sequence_named(&self, name: &TableName) -> Option<FoundSequence> {
        let mut free = self.objects.sequences.values();
        if let Some(stored) = free.find(|stored| stored.1.name == name.table && stored.0 == name.schema) {
            return free_sequence(stored);
        }
        let text = serde_json::to_string(&name.table).ok()?;
        let may_have = |table: &Table| {
            table.name.schema == name.schema
                && (table.mentions(&text) || (table.generates() && name.table.starts_with(&table.name.table)))
        };
        self.listed().filter(|table| may_have(table)).flat_map(|table| table.sequences()).find(|own| own.name == *name)
    }

    /// The sequence that a column of this table draws from. The table need not be listed.
    #[must_use]
    pub fn sequence_of(&self, table: &Table, column: &str) -> Option<FoundSequence> {
        let mut own = table.sequences().into_iter();
        match table.generation().ok()?.drawn_by(column) {
            Some(id) => own.find(|own| own.id == id).or_else(|| self.sequence(id)),
            None => own.find(|own| own.is_identity() && own.column.as_ref().is_some_and(|its| its.column == column)),
        }
    }

    /// The columns whose identity or default draws from a sequence.
    #[must_use]
    pub fn columns_drawing(&self, sequence: &FoundSequence) -> Vec<(Arc<Table>, String)> {
        if let CounterKey::Column(table, column) = &sequence.counter {
            return Vec::from_iter(self.tables.get(table).map(|table| (Arc::clone(table), column.clone())));
        }
        let (text, call, mut all) = (sequence.id.to_string(), NamedSequence::call(sequence.id), Vec::new());
        for table in self.listed().filter(|table| table.params.values().any(|json| json.contains(&text))) {
            let (generation, defaults) =
                (table.generation().unwrap_or_default(), table.constraints().unwrap_or_default().defaults);
            let identities =
                generation.identities.keys().filter(|column| generation.drawn_by(column) == Some(sequence.id));
            let calling = defaults.iter().filter(|(_, sql)| sql.contains(&call)).map(|(column, _)| column);
            all.extend(identities.chain(calling).map(|column| (Arc::clone(table), column.clone())));
        }
        all
    }

    /// The IDs in a table's columns and defaults that no enum type or sequence has.
    pub(in crate::state) fn missing_objects(&self, table: &Table) -> Vec<u32> {
        let (generation, defaults) =
            (table.generation().unwrap_or_default(), table.constraints().unwrap_or_default().defaults);
        let fields = table.schema.0.fields();
        let called = fields.iter().filter_map(|field| defaults.get(field.name())).flat_map(|sql| {
            sql.split("nextval('#").skip(1).filter_map(|rest| rest.split_once("')")?.0.parse::<u32>().ok())
        });
        let drawn = generation.identities.keys().filter_map(|column| generation.drawn_by(column));
        let types = fields.iter().filter_map(|field| MarkedType::enum_of(field));
        let sequences = called.chain(drawn).filter(|id| self.sequence(*id).is_none());
        types.filter(|id| self.enum_type(*id).is_none()).chain(sequences).collect()
    }

    /// An ID that no sequence or type has, from a random number.
    #[must_use]
    pub fn free_object_id(&self, random: u64) -> u32 {
        let is_free = |id: &u32| self.enum_type(*id).is_none() && self.sequence(*id).is_none();
        (0..u64::MAX).map(|more| id_of(random.wrapping_add(more))).find(is_free).unwrap_or(FIRST_ID)
    }

    /// The name that PostgreSQL gives the sequence of a column. The sequences of that table count only if they are in `own`.
    #[must_use]
    pub fn name_for_sequence(&self, table: &TableName, column: &str, own: &Generation) -> String {
        let with_suffix = |number: usize| {
            let suffix = if number == 0 { "seq".to_owned() } else { format!("seq{number}") };
            let (mut first, mut second) = (table.table.clone(), column.to_owned());
            while first.len() + second.len() + suffix.len() + 2 > MAX_GENERATED_BYTES {
                let longer = if first.len() > second.len() { &mut first } else { &mut second };
                longer.pop();
            }
            format!("{first}_{second}_{suffix}")
        };
        let is_free = |name: &String| {
            let full = TableName { schema: table.schema.clone(), table: name.clone() };
            !self.has_relation(&full)
                && own.sequences.values().flatten().all(|other| other.name != *name)
                && self
                    .sequence_named(&full)
                    .is_none_or(|other| other.column.is_some_and(|its| its.table_name == *table))
        };
        (0..usize::MAX).map(with_suffix).find(is_free).unwrap_or_default()
    }

    /// Checks that the sequence with this ID may have a name.
    ///
    /// # Errors
    /// The schema is missing, or the name is taken.
    pub fn check_sequence_name(&self, id: u32, name: &TableName) -> Result<()> {
        check_name(name)?;
        if !self.has_schema(&name.schema) {
            return Err(no_schema(&name.schema));
        }
        if self.has_relation(name)
            || self.table_of_index(&name.schema, &name.table).is_some()
            || self.sequence_named(name).is_some_and(|other| other.id != id)
        {
            return Err(Error::already_exists(format!("relation {name} already exists")));
        }
        Ok(())
    }

    /// Checks that a user has one of these privileges on a sequence. Who may alter its table has all.
    ///
    /// # Errors
    /// `PermissionDenied`.
    pub fn check_sequence_use(access: &Access, sequence: &FoundSequence, any_of: &[Privilege]) -> Result<()> {
        let table = sequence.column.as_ref().map(|its| &its.table_name);
        let is_allowed = any_of.iter().any(|privilege| access.holds_on_sequence(*privilege, &sequence.name))
            || table.is_some_and(|table| access.holds(Privilege::Alter, table));
        let names = || Vec::from_iter(any_of.iter().map(|privilege| privilege.name())).join(" or ");
        access.unless(is_allowed, || format!("{} on sequence {}", names(), sequence.name))
    }

    /// Refuses the name of a sequence for a table or view.
    pub(in crate::state) fn check_no_sequence(&self, name: &TableName) -> Result<()> {
        match self.sequence_named(name).filter(|found| found.stored.is_some()) {
            Some(_) => {
                Err(Error::already_exists(format!("sequence {name} exists; drop it first, or choose another name")))
            }
            None => Ok(()),
        }
    }

    /// A number that falls when a sequence is dropped.
    pub(in crate::state) fn count_sequences(&self) -> usize {
        let owned = self.listed().filter_map(|table| table.params.get(GENERATION));
        self.objects.sequences.len() + owned.map(|json| json.matches("\"counter\":").count()).sum::<usize>()
    }

    pub(in crate::state) fn change_sequence(&mut self, SequenceChange { before, after }: SequenceChange) -> Applied {
        let name = |own: &(String, NamedSequence)| TableName { schema: own.0.clone(), table: own.1.name.clone() };
        let Some(subject) = before.as_ref().or(after.as_ref()) else { return Ok(Outcome::Done) };
        let id = subject.1.id;
        if self.objects.sequences.get(&id).map(Arc::as_ref) != before.as_ref() {
            return Err(Error::conflict(format!("sequence {} was changed meanwhile; try again", name(subject))));
        }
        let Some(after) = after else {
            self.objects_mut().sequences.remove(&id);
            return Ok(Outcome::Done);
        };
        match &before {
            None if self.objects.sequences.len() >= MAX_SEQUENCES => {
                return Err(too_large(format!("the cluster has reached the limit of {MAX_SEQUENCES} sequences")));
            }
            None => self.check_sequence_name(id, &name(&after))?,
            Some(before) if name(before) != name(&after) => {
                check_move(&name(before), &name(&after))?;
                self.check_sequence_name(id, &name(&after))?;
                self.rename_sequence_grants(&name(before), &name(&after));
            }
            Some(_) => {}
        }
        let sequence = after.1.clone();
        self.objects_mut().sequences.insert(id, Arc::new(after));
        self.begin_counter(&sequence, before.as_ref().map(|(_, before)| before));
        Ok(Outcome::Done)
    }

    fn rename_sequence_grants(&mut self, from: &TableName, to: &TableName) {
        self.rename_grants(from, to);
        self.accounts.owners.rename(&Owned::Sequence(from.clone()), &Owned::Sequence(to.clone()));
    }

    /// Begins the counters and moves the grants of a table's sequences, after its definition has changed.
    pub(super) fn follow_sequences(&mut self, schema: &str, before: &Generation, after: &Generation) {
        let name = |own: &NamedSequence| TableName { schema: schema.to_owned(), table: own.name.clone() };
        for sequence in after.sequences.values().flatten() {
            let former = before.sequences.values().flatten().find(|former| former.id == sequence.id);
            self.begin_counter(sequence, former);
            if let Some(former) = former.filter(|former| former.name != sequence.name) {
                self.rename_sequence_grants(&name(former), &name(sequence));
            }
        }
    }

    /// Prepares the sequences of a table that is about to enter a schema under this name: those whose names are taken
    /// there get others.
    pub(in crate::state) fn move_sequences(&mut self, table: &mut Table, to: &TableName) {
        let Ok(mut generation) = table.generation() else { return };
        let before = generation.clone();
        for own in table.sequences().into_iter().filter(|own| own.stored.is_some()) {
            let mut name = TableName { schema: to.schema.clone(), table: own.name.table.clone() };
            if let Some(owner) = &own.column
                && (self.has_relation(&name) || self.sequence_named(&name).is_some_and(|other| other.id != own.id))
            {
                name.table = self.name_for_sequence(to, &owner.column, &generation);
                if let Some(stored) = generation.sequence_mut(own.id) {
                    stored.name.clone_from(&name.table);
                }
            }
            if self.sequence_named(&own.name).is_some_and(|listed| listed.id == own.id) {
                self.rename_sequence_grants(&own.name, &name);
            }
        }
        if generation != before {
            // It fails only if the longer names exceed the limit, and then the former ones stay.
            let _ = generation.store(&mut table.params);
        }
    }
}

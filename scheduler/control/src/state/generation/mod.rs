//! Identity and generated columns, and sequences.
//!
//! The definitions of such columns are one of the table's parameters. An identity of before cluster version 4 has its counter
//! in the table's position; `counters` has all others. A sequence without a verified counter, as after a restore, gives no
//! value until a scheduler has reported the stored ones.
mod counters;
mod named;
mod sequence;

use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    alter::ColumnChange,
    error::{Condition, Error, Result},
    ids::TableId,
    limits::too_large,
};
use serde::{Deserialize, Serialize};

pub(crate) use self::counters::Counters;
pub(super) use self::named::FreeSequences;
use self::sequence::Counter;
pub use self::{
    counters::{CounterAction, CounterChange, CounterKey, SequencePosition},
    named::{FoundSequence, NamedSequence, OwningColumn, SequenceChange},
    sequence::{Identity, IdentityKind, Sequence},
};
use super::{
    apply::Applied,
    cluster::{ClusterState, Table},
    command::Outcome,
    constraints::ConstraintChange,
};

/// The parameter that holds them. It is not a table option, so no statement can set it.
pub const GENERATION: &str = "__ancho_generation";
const MAX_BYTES: usize = 256 << 10;

/// The columns of a table whose values the cluster computes, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Generation {
    pub identities: BTreeMap<String, Identity>,
    pub expressions: BTreeMap<String, GeneratedColumn>,
    /// The sequences that belong to each column.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub sequences: BTreeMap<String, Vec<NamedSequence>>,
}

/// A column that is computed from others in its row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GeneratedColumn {
    pub sql: String,
    /// The columns that it reads.
    pub columns: Vec<String>,
}

/// A change of a table's definition that needs cluster version 3: of such columns, or a new column with an initial value.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GenerationChange {
    pub base: ConstraintChange,
    /// All such columns afterwards.
    pub generation: Generation,
    /// The next values of sequences that begin or restart.
    pub restarts: BTreeMap<String, i64>,
    /// The sequences that must pass the stored values first.
    pub unverified: Vec<String>,
}

/// Takes values from the sequence of an identity column.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Draw {
    pub table: TableId,
    pub schema_version: u64,
    pub column: String,
    /// May be 0.
    pub count: u32,
    /// The sequence passes this value first.
    pub past: Option<i64>,
    /// `past` accounts for the stored rows.
    pub verifies: bool,
}

impl Generation {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.identities.is_empty() && self.expressions.is_empty() && self.sequences.is_empty()
    }

    /// Whether this is an identity or a generated column.
    #[must_use]
    pub fn has(&self, column: &str) -> bool {
        self.identities.contains_key(column) || self.expressions.contains_key(column)
    }

    /// Stores them in a table's parameters.
    ///
    /// # Errors
    /// `Invalid` if they are too large.
    pub fn store(&self, params: &mut BTreeMap<String, String>) -> Result<()> {
        let json = serde_json::to_string(self).map_err(|e| Error::internal(e.to_string()))?;
        if json.len() > MAX_BYTES {
            return Err(too_large(format!("the generated columns of a table exceed the limit of {MAX_BYTES} bytes")));
        }
        params.remove(GENERATION);
        params.extend((!self.is_empty()).then(|| (GENERATION.to_owned(), json)));
        Ok(())
    }
}

impl Table {
    /// Whether it has identity or generated columns. A dataset that mirrors such a table only copies their values.
    #[must_use]
    pub fn generates(&self) -> bool {
        self.dataset.is_none() && self.params.contains_key(GENERATION)
    }

    /// Its identity and generated columns.
    ///
    /// # Errors
    /// `Corrupt` if they cannot be read.
    pub fn generation(&self) -> Result<Generation> {
        let Some(json) = self.params.get(GENERATION).filter(|_| self.generates()) else {
            return Ok(Generation::default());
        };
        let mut all: Generation = serde_json::from_str(json)
            .map_err(|e| Error::corrupt(format!("the generated columns of table {} cannot be read: {e}", self.name)))?;
        // A restored copy lacks a column that was still being filled.
        all.identities.retain(|name, _| self.schema.0.column_with_name(name).is_some());
        all.expressions.retain(|name, _| self.schema.0.column_with_name(name).is_some());
        all.sequences.retain(|name, _| self.schema.0.column_with_name(name).is_some());
        Ok(all)
    }

    /// The sequence of an identity column.
    ///
    /// # Errors
    /// `Invalid` if it is none.
    pub fn sequence(&self, column: &str) -> Result<Sequence> {
        let generation = self.generation()?;
        match (generation.identities.get(column), self.schema.0.field_with_name(column)) {
            (Some(identity), Ok(field)) => identity.sequence(field),
            _ => Err(Error::invalid(format!("column {column} of table {} is not an identity column", self.name))),
        }
    }

    /// Whether a sequence passes the values that statements supply. In a primary key it must: a generated value that
    /// exists would replace that row.
    #[must_use]
    pub fn skips_given_values(&self, column: &str, identity: &Identity) -> bool {
        identity.kind == IdentityKind::AutoIncrement || self.primary_key.iter().any(|key| key == column)
    }
}

impl ClusterState {
    fn counters(&self, table: TableId) -> BTreeMap<String, Counter> {
        self.position(table).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
    }

    fn store_counters(&mut self, table: TableId, counters: &BTreeMap<String, Counter>) {
        match serde_json::to_string(counters) {
            Ok(json) if !counters.is_empty() => self.positions.insert(table, json),
            _ => self.positions.remove(&table),
        };
    }

    /// Whether a sequence gives values without being told the stored ones.
    #[must_use]
    pub fn is_sequence_verified(&self, table: TableId, column: &str) -> bool {
        self.counters(table).get(column).is_some_and(|counter| counter.verified)
    }

    /// Whether a sequence is known to be beyond `value`.
    #[must_use]
    pub fn has_sequence_passed(&self, table: &Table, column: &str, value: i64) -> bool {
        let is_current = self.tables.get(&table.id).is_some_and(|now| now.schema_version == table.schema_version);
        let known = self.counters(table.id).remove(column).zip(table.sequence(column).ok());
        is_current && known.is_some_and(|(counter, sequence)| counter.past(value, &sequence) == counter)
    }

    /// Sets the counters of a new table.
    pub(super) fn begin_sequences(&mut self, table: &Table) {
        let generation = table.generation().unwrap_or_default();
        // A copy shares the counters of its table, also a lost one.
        let mut shared = generation.clone();
        shared
            .retain_sequences(|_, own| self.sequence(own.id).is_some_and(|listed| listed.stored.as_ref() == Some(own)));
        self.follow_sequences(&table.name.schema, &shared, &generation);
        let columns = generation.identities.keys().filter(|column| generation.drawn_by(column).is_none()).cloned();
        let counter = |column: String| table.sequence(&column).ok().map(|s| (column, Counter::at(s.start, true)));
        if table.generates() {
            self.store_counters(table.id, &columns.filter_map(counter).collect());
        }
        if table.generates() && table.committed_id() != table.id {
            self.store_counters(table.id, &BTreeMap::new());
            self.inherit_sequences(table.committed_id(), table.id);
        }
    }

    /// Lets the copy of a table go on with its sequences. The copy may have drawn values of its own.
    pub(super) fn inherit_sequences(&mut self, former: TableId, copy: TableId) {
        if self.tables.get(&former).is_some_and(|table| table.generates()) {
            let mut counters = self.counters(former);
            counters.values_mut().for_each(|counter| counter.verified = false);
            self.store_counters(copy, &counters);
        }
        // The copy may have gained its primary key.
        let Some(table) = self.tables.get(&copy).cloned() else { return };
        for column in &table.primary_key {
            if let Some(sequence) = self.sequence_of(&table, column) {
                self.unverify_counter(&sequence.counter);
            }
        }
    }

    /// After a restore, rows and counters may be of different times.
    pub(super) fn unverify_sequences(&mut self) {
        self.restore_counters();
        let tables: Vec<TableId> = self.tables.values().filter(|table| table.generates()).map(|t| t.id).collect();
        for table in tables {
            let mut counters = self.counters(table);
            counters.values_mut().for_each(|counter| counter.verified = false);
            self.store_counters(table, &counters);
        }
    }

    /// Drops the position of a table whose rows are replaced or lost. Its sequences go on.
    pub(super) fn forget_source_position(&mut self, table: TableId) {
        if !self.tables.get(&table).is_some_and(|table| table.generates()) {
            self.positions.remove(&table);
        }
    }

    pub(super) fn draw(&mut self, draw: Draw) -> Applied {
        let Draw { table: id, schema_version, column, count, past, verifies } = draw;
        let table = self.existing_table(id)?;
        if table.schema_version != schema_version || !(verifies || self.is_sequence_verified(id, &column)) {
            return Err(Error::conflict(format!(
                "table {} was altered while rows were written; nothing was written, run the statement again",
                table.name
            )));
        }
        let (sequence, mut counters) = (table.sequence(&column)?, self.counters(id));
        let counter = counters.entry(column.clone()).or_insert(Counter::at(sequence.start, true));
        counter.verified = true;
        if let Some(value) = past {
            *counter = counter.past(value, &sequence);
        }
        let outcome = match counter.draw(count, &sequence) {
            Some(first) => Outcome::Drawn { first },
            None if count == 0 => Outcome::Done,
            None => {
                return Err(Error::out_of_range(format!(
                    "identity column {column} of table {} reached the end of its sequence ({})",
                    table.name,
                    if sequence.increment > 0 { sequence.max } else { sequence.min }
                )));
            }
        };
        self.store_counters(id, &counters);
        Ok(outcome)
    }

    pub(super) fn alter_generation(&mut self, change: GenerationChange, at_ms: u64) -> Applied {
        let GenerationChange { base, generation, restarts, unverified } = change;
        let (id, mut stored) = (base.table, BTreeMap::new());
        generation.store(&mut stored)?;
        let former = self.existing_table(id)?;
        let (before, schema) = (former.generation()?, former.name.schema.clone());
        let mut counters = self.counters(id);
        for part in base.column.iter().flat_map(|(change, _)| change.parts()) {
            if let ColumnChange::Rename { name, to } = part
                && let Some(counter) = counters.remove(&name)
            {
                counters.insert(to, counter);
            }
        }
        counters.extend(restarts.into_iter().map(|(column, next)| (column, Counter::at(next, true))));
        counters
            .retain(|column, _| generation.identities.contains_key(column) && generation.drawn_by(column).is_none());
        for (column, counter) in &mut counters {
            counter.verified &= !unverified.contains(column);
            if let Ok(field) = self.existing_table(id)?.schema.0.field_with_name(column)
                && !counter.fits(&generation.identities[column].sequence(field)?)
            {
                let text = format!(
                    "identity column {column} would be outside of MINVALUE and MAXVALUE; RESTART it within them"
                );
                return Err(Error::invalid(text).with(Condition::BadArgument));
            }
        }
        self.alter_constraints(base, at_ms)?;
        if let Some(table) = self.tables.get_mut(&id).map(Arc::make_mut) {
            table.params.remove(GENERATION);
            table.params.append(&mut stored);
        }
        self.store_counters(id, &counters);
        self.follow_sequences(&schema, &before, &generation);
        for column in &unverified {
            if let Some(sequence) = self.tables.get(&id).and_then(|table| self.sequence_of(table, column)) {
                self.unverify_counter(&sequence.counter);
            }
        }
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::error::ErrorKind;

    use super::*;
    use crate::state::{
        Catalog, Command, Restore,
        testing::{Cluster, new_table},
    };

    #[test]
    fn a_sequence_survives_a_restore_and_waits_for_the_stored_values() {
        let (mut cluster, mut new) = (Cluster::with_executors(&["a"]), new_table("t", 1, &["a"]));
        let identities = BTreeMap::from([("k".to_owned(), Identity::new(IdentityKind::Always))]);
        Generation { identities, ..Generation::default() }.store(&mut new.params).unwrap();
        let table = cluster.create(new);
        let draw = Draw { table, schema_version: 0, column: "k".to_owned(), count: 3, past: None, verifies: false };
        assert_eq!(cluster.ok(Command::Draw(draw.clone())), Outcome::Drawn { first: 1 });
        cluster.0.forget_source_position(table);

        let (mut restored, catalog) = (ClusterState::default(), Some(Catalog::of(&cluster.0)));
        let restore = Restore { timeline: uuid::Uuid::nil(), catalog, trusts_journals: true, inventories: Vec::new() };
        restored.restore(restore, 0).unwrap();
        assert!(!restored.is_sequence_verified(table, "k"));
        assert_eq!(restored.draw(Draw { verifies: true, ..draw.clone() }).unwrap(), Outcome::Drawn { first: 4 });

        restored.positions.clear();
        assert_eq!(restored.draw(draw.clone()).unwrap_err().kind, ErrorKind::Conflict);
        let reported = Draw { past: Some(40), verifies: true, ..draw };
        assert_eq!(restored.draw(reported.clone()).unwrap(), Outcome::Drawn { first: 41 });
        assert_eq!(restored.draw(reported).unwrap(), Outcome::Drawn { first: 44 });
    }
}

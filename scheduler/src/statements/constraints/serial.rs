//! The sequences of a table's columns: each changed definition is completed here, before it is proposed.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::state::{
    CONSTRAINTS, ClusterState, Constraints, CounterKey, FoundSequence, GENERATION, Generation, GenerationChange,
    Identity, IdentityKind, NamedSequence, NewTable, Sequence, Table, TableName,
};
use ancho_core::{
    dialect::SqlDialect,
    error::{Condition, Error, Result},
};
use arrow::datatypes::{DataType, Field, Schema};
use uuid::Uuid;

/// A random number that JSON holds exactly.
pub(crate) fn random() -> u64 {
    Uuid::new_v4().as_u64_pair().1 & ((1 << 53) - 1)
}

/// A sequence that still lacks its options and its first value.
pub(crate) fn new_sequence(state: &ClusterState, name: String) -> NamedSequence {
    NamedSequence { id: state.free_object_id(random()), ..requested(name) }
}

/// What `SEQUENCE NAME` asks for. It gets its ID when the definition is completed.
pub(crate) fn requested(name: String) -> NamedSequence {
    NamedSequence { id: 0, name, counter: random(), first: 0, options: None, comment: None }
}

pub(crate) fn restart(sequence: &mut NamedSequence, next: i64) {
    (sequence.counter, sequence.first) = (random(), next);
}

pub(crate) fn as_options(own: &Sequence) -> Identity {
    let Sequence { start, increment, min, max, cycle } = *own;
    Identity {
        start: Some(start),
        increment,
        min: Some(min),
        max: Some(max),
        cycle,
        ..Identity::new(IdentityKind::ByDefault)
    }
}

pub(crate) fn bits_of(data_type: &DataType) -> Option<u8> {
    [16, 32, 64].into_iter().find(|bits| NamedSequence::data_type(*bits) == *data_type)
}

/// Refuses options that leave a sequence outside of its limits.
pub(crate) fn check_position(state: &ClusterState, sequence: &NamedSequence, options: &Sequence) -> Result<()> {
    let last =
        state.sequence_position(&CounterKey::Own(sequence.counter)).map_or(sequence.first, |position| position.last);
    if (options.min..=options.max).contains(&last) {
        return Ok(());
    }
    let text = format!("sequence {} would be outside of MINVALUE and MAXVALUE; RESTART it within them", sequence.name);
    Err(Error::invalid(text).with(Condition::BadArgument))
}

/// The identity that equals a `SERIAL` whose sequence belongs to its column.
pub(super) fn as_identity(generation: &Generation, column: &Field) -> Option<Identity> {
    let id = generation.identities.get(column.name())?.serial?;
    let (_, own) = generation.sequences.get(column.name())?.iter().find(|own| own.id == id)?.options?;
    let usual = Identity { increment: own.increment, cycle: own.cycle, ..Identity::new(IdentityKind::ByDefault) };
    let implied = usual.sequence(column).ok()?;
    let unless = |value: i64, implied: i64| (value != implied).then_some(value);
    // A wider sequence never gave the column more than its type holds.
    let max = if own.increment > 0 { own.max.min(implied.max) } else { own.max };
    let start = unless(own.start, if own.increment > 0 { own.min } else { max });
    Some(Identity { start, min: unless(own.min, implied.min), max: unless(max, implied.max), ..usual })
}

/// Turns such a `SERIAL` into that identity, with the same sequence.
pub(super) fn make_identity(generation: &mut Generation, column: &Field) {
    let Some((identity, id)) = as_identity(generation, column).zip(generation.drawn_by(column.name())) else { return };
    generation.identities.insert(column.name().clone(), identity);
    if let Some(own) = generation.sequence_mut(id) {
        own.options = None;
    }
}

/// The sequence, if a stored default is nothing but its `nextval`.
fn drawn_by_default(sql: &str) -> Option<u32> {
    let call = SqlDialect::of_stored(sql).1.trim_start_matches('(').trim_end_matches(')');
    call.strip_prefix("nextval('#")?.strip_suffix('\'')?.parse().ok()
}

/// A table's definition, as it is to be.
struct Definition<'a> {
    name: &'a TableName,
    columns: &'a Schema,
    primary_key: &'a [String],
    constraints: &'a mut Constraints,
    generation: &'a mut Generation,
}

impl Definition<'_> {
    /// The writer numbers the rows of a `NOT NULL` integer column, where NULL is free to mean that. Any other default is an expression.
    fn choose_serials(&mut self, before: Option<&Schema>) {
        let allows_null = |field: &Field| field.is_nullable() && !self.primary_key.contains(field.name());
        for field in self.columns.fields() {
            let (name, is_integer) = (field.name(), field.data_type().is_integer());
            let (identities, defaults) = (&mut self.generation.identities, &mut self.constraints.defaults);
            let was_required =
                before.and_then(|before| before.field_with_name(name).ok()).is_some_and(|old| !old.is_nullable());
            match (
                identities.get(name).and_then(|own| own.serial),
                defaults.get(name).and_then(|sql| drawn_by_default(sql)),
            ) {
                (None, Some(id)) if is_integer && !allows_null(field) => {
                    defaults.remove(name);
                    identities
                        .insert(name.clone(), Identity { serial: Some(id), ..Identity::new(IdentityKind::Serial) });
                }
                (Some(id), _) if !is_integer || (was_required && allows_null(field)) => {
                    identities.remove(name);
                    defaults.insert(name.clone(), NamedSequence::call(id));
                }
                _ => {}
            }
        }
    }

    /// The own sequence of a `SERIAL` gets the wider type of its column, as in release 0.2.0, where it was an identity.
    fn widen_serials(&mut self, before: &Schema) {
        for (column, sequences) in &mut self.generation.sequences {
            let Some(id) = self.generation.identities.get(column).and_then(|own| own.serial) else { continue };
            let bits = |columns: &Schema| bits_of(columns.field_with_name(column).ok()?.data_type());
            let (Some(old), Some(new)) = (bits(before), bits(self.columns)) else { continue };
            let highest = |bits: u8| i64::MAX >> (64 - bits);
            if let Some((own, options)) =
                sequences.iter_mut().find(|own| own.id == id).and_then(|own| own.options.as_mut())
                && old < new
                && (*own, options.max) == (old, highest(old))
            {
                (*own, options.max) = (new, highest(new));
            }
        }
    }

    /// Gives each identity and `SERIAL` its sequence, unless it `stays_unnamed`, and new counters to those that restart.
    fn name_sequences(
        &mut self,
        state: &ClusterState,
        restarts: &mut BTreeMap<String, i64>,
        stays_unnamed: &dyn Fn(&str) -> bool,
    ) -> Result<()> {
        let (identities, generation) = (self.generation.identities.clone(), &mut *self.generation);
        let is_identity = |column: &str| identities.get(column).is_some_and(|own| own.kind != IdentityKind::Serial);
        generation.retain_sequences(|column, own| own.options.is_some() || is_identity(column));
        for field in self.columns.fields() {
            let column = field.name();
            let Some(identity) = identities.get(column).filter(|_| !stays_unnamed(column)) else { continue };
            let next = restarts.remove(column);
            if let Some(id) = generation.drawn_by(column).filter(|id| *id != 0) {
                match (generation.sequence_mut(id), next) {
                    (Some(own), Some(next)) => restart(own, next),
                    (Some(own), None) if own.options.is_none() => {
                        check_position(state, own, &identity.sequence(field)?)?
                    }
                    _ => {}
                }
                continue;
            }
            let given = generation.identity_sequence(column).map(|own| own.name.clone());
            let table = given.unwrap_or_else(|| state.name_for_sequence(self.name, column, generation));
            let name = TableName { schema: self.name.schema.clone(), table };
            generation.retain_sequences(|own_column, own| own_column != column || own.id != 0);
            let is_own = |other: &FoundSequence| other.column.as_ref().is_some_and(|its| its.table_name == *self.name);
            if name == *self.name
                || state.has_relation(&name)
                || state.sequence_named(&name).is_some_and(|other| !is_own(&other))
                || generation.sequences.values().flatten().any(|other| other.name == name.table)
            {
                return Err(Error::already_exists(format!("relation {name} already exists")));
            }
            let (options, mut sequence) = (identity.sequence(field)?, new_sequence(state, name.table));
            sequence.first = next.unwrap_or(options.start);
            if identity.kind == IdentityKind::Serial {
                sequence.options = Some((bits_of(field.data_type()).unwrap_or(64), options));
                generation.identities.insert(column.clone(), Identity { serial: Some(sequence.id), ..*identity });
            }
            generation.sequences.entry(column.clone()).or_default().push(sequence);
        }
        Ok(())
    }

    /// Without a cluster state, a `SERIAL` is an identity, and its sequence has no name.
    fn leave_unnamed(&mut self) {
        self.generation.sequences.clear();
        for identity in self.generation.identities.values_mut().filter(|own| own.kind == IdentityKind::Serial) {
            identity.kind = IdentityKind::ByDefault;
        }
    }
}

/// Completes the definition of a new table, which is in its parameters afterwards.
pub(crate) fn complete_new(
    state: Option<&ClusterState>,
    table: &mut NewTable,
    (mut constraints, mut generation): (Constraints, Generation),
) -> Result<()> {
    let (name, columns, primary_key) = (&table.name, &*table.schema.0, table.primary_key.as_slice());
    let mut new = Definition { name, columns, primary_key, constraints: &mut constraints, generation: &mut generation };
    match state {
        Some(state) => {
            new.choose_serials(None);
            new.name_sequences(state, &mut BTreeMap::new(), &|_| false)?;
        }
        None => new.leave_unnamed(),
    }
    generation.store(&mut table.params)?;
    constraints.store(&mut table.params)
}

/// Gives a new table that has the parameters of another one sequences of its own.
pub(crate) fn detach(state: &ClusterState, table: &mut NewTable) -> Result<()> {
    let Some(json) = table.params.get(GENERATION) else { return Ok(()) };
    let unreadable = |error: serde_json::Error| Error::corrupt(format!("a stored definition cannot be read: {error}"));
    let mut generation: Generation = serde_json::from_str(json).map_err(unreadable)?;
    let constraints =
        table.params.get(CONSTRAINTS).map(|json| serde_json::from_str(json)).transpose().map_err(unreadable)?;
    for field in table.schema.0.fields() {
        let own = as_identity(&generation, field).map(|own| Identity { kind: IdentityKind::Serial, ..own });
        generation.identities.extend(own.map(|own| (field.name().clone(), own)));
    }
    generation.sequences.clear();
    complete_new(Some(state), table, (constraints.unwrap_or_default(), generation))
}

/// Completes a change of a table.
pub(super) fn complete_change(state: &ClusterState, table: &Table, change: &mut GenerationChange) -> Result<()> {
    let GenerationChange { base, generation, restarts, unverified } = change;
    let columns =
        base.column.as_ref().map_or_else(|| Ok(Arc::clone(&table.schema.0)), |(own, _)| own.apply(&table.schema.0))?;
    let (name, primary_key, before) = (&table.name, table.primary_key.as_slice(), table.generation()?);
    let mut new = Definition { name, columns: &columns, primary_key, constraints: &mut base.constraints, generation };
    new.choose_serials(Some(&table.schema.0));
    new.widen_serials(&table.schema.0);
    // An older identity keeps its counter in the table's position until it restarts.
    let has_unnamed = before.identities.keys().any(|column| before.drawn_by(column).is_none());
    let is_unnamed = |column: &&String| {
        has_unnamed
            && new.generation.drawn_by(column).is_none()
            && new.generation.identities[*column].kind != IdentityKind::Serial
            && !restarts.contains_key(*column)
    };
    let unnamed = Vec::from_iter(new.generation.identities.keys().filter(is_unnamed).cloned());
    new.name_sequences(state, restarts, &|column| unnamed.iter().any(|own| own == column))?;
    let is_new = |column: &&String| new.generation.drawn_by(column) != before.drawn_by(column);
    unverified.extend(primary_key.iter().filter(is_new).cloned());
    Ok(())
}

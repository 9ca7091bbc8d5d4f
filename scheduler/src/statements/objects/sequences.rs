//! `CREATE`, `ALTER` and `DROP SEQUENCE`.
use ancho_control::state::{
    ClusterState, Command, DropBehavior, FoundSequence, GenerationChange, Identity, IdentityKind, NamedSequence, Owned,
    OwningColumn, SequenceChange, Table, TableName, lookup::existing, roles::AccessChange,
};
use ancho_core::error::{Condition, Error, Result};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::object_ids::not_a_sequence;
use futures::FutureExt;

use super::{Action, Run};
use crate::context::StatementContext;
use crate::statements::constraints::{
    alter::{command_of, editable},
    declare::Shape,
    identity::{Alteration, Restart, set_options},
    serial::{as_options, bits_of, check_position, new_sequence, restart},
};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct SequenceOptions {
    /// Those of its type.
    pub(super) bits: Option<u8>,
    /// For [`set_options`].
    pub(super) numbers: String,
    pub(super) ownership: Option<Ownership>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Ownership {
    None,
    Column(TableName, String),
}

impl SequenceOptions {
    /// Applies the type and the numbers to a sequence that has options of its own, or is new. Returns whether it restarts.
    fn apply(&self, sequence: &mut NamedSequence) -> Result<bool> {
        let limits = |bits: u8| (i64::MIN >> (64 - bits), i64::MAX >> (64 - bits));
        let bits = self.bits.or(sequence.options.map(|(bits, _)| bits)).unwrap_or(64);
        let mut options = Identity::new(IdentityKind::ByDefault);
        if let Some((former, own)) = sequence.options {
            // Limits that were those of the type stay those of the type.
            let ((lowest, highest), (new_lowest, new_highest)) = (limits(former), limits(bits));
            options = as_options(&own);
            options.min = Some(if own.min == lowest { new_lowest } else { own.min });
            options.max = Some(if own.max == highest { new_highest } else { own.max });
        }
        let restarts = set_options(&mut options, &self.numbers)?;
        let (data_type, what) = (NamedSequence::data_type(bits), format!("sequence {}", sequence.name));
        let resolved = options.resolved(&data_type, &what)?;
        let restarts = restarts.or(sequence.options.is_none().then_some(Restart::AtStart));
        sequence.options = Some((bits, resolved));
        if let Some(at) = &restarts {
            let next = if let Restart::At(value) = at { *value } else { resolved.start };
            Identity { start: Some(next), ..options }.resolved(&data_type, &what)?;
            restart(sequence, next);
        }
        Ok(restarts.is_some())
    }
}

fn views_drawing(state: &ClusterState, sequence: &FoundSequence) -> Vec<TableName> {
    let drawing = state.views().filter(|view| NamedSequence::bound(&view.bindings).any(|id| id == sequence.id));
    drawing.map(|view| view.name.clone()).collect()
}

fn wrong_state(text: String) -> Error {
    Error::invalid(text).with(Condition::WrongState)
}

impl Run<'_> {
    pub(super) async fn on_sequence(&self) -> Result<()> {
        let (state, name) = (self.engine.state().await?, self.name);
        let found = state.sequence_named(name);
        if let Action::CreateSequence(options) = &self.statement.action {
            if found.is_some() || state.has_relation(name) {
                return self.unless_optional(Error::already_exists(format!("relation {name} already exists")));
            }
            let mut sequence = new_sequence(&state, name.table.clone());
            options.apply(&mut sequence)?;
            let column = self.new_owner(&state, options, None)?;
            return self.create(&state, sequence, column).boxed().await;
        }
        let Some(found) = found else {
            if state.has_relation(name) {
                return Err(not_a_sequence(name));
            }
            return self.unless_optional(Error::not_found(format!("sequence {name} does not exist")));
        };
        match &found.column {
            Some(its) => self.check_table(&state, &its.table_name)?,
            None => self.check_owner(&state, &Owned::Sequence(name.clone()))?,
        }
        let stored = || {
            found.stored.clone().ok_or_else(|| {
                Error::unsupported(format!(
                    "sequence {name} is older than cluster version 4; RESTART it before this change"
                ))
            })
        };
        match (&self.statement.action, &found.column) {
            (Action::AlterSequence(options), Some(its)) if found.is_identity() => {
                self.alter_identity(&found, its, options).boxed().await
            }
            (Action::AlterSequence(options), _) => self.alter(&state, &found, stored()?, options).boxed().await,
            (Action::RenameTo(to), _) => {
                state.check_sequence_name(0, &TableName { schema: name.schema.clone(), table: to.clone() })?;
                self.replace(&found, Some(NamedSequence { name: to.clone(), ..stored()? })).await
            }
            (Action::SetSchema(_), Some(_)) => Err(Error::unsupported(format!(
                "sequence {name} belongs to a column, and stays in the schema of its table"
            ))),
            (Action::SetSchema(schema), None) => {
                let (before, after) = (Some((name.schema.clone(), stored()?)), Some((schema.clone(), stored()?)));
                self.apply(Command::Sequences(Box::new(SequenceChange { before, after }))).await
            }
            (Action::Comment(text), _) => {
                self.replace(&found, Some(NamedSequence { comment: text.clone(), ..stored()? })).await
            }
            (Action::Drop { cascade }, _) => self.drop_sequence(&state, &found, *cascade).boxed().await,
            (Action::CreateSequence(_) | Action::Enum(_), _) => Err(Error::internal("this is no change of a sequence")),
        }
    }

    /// The column that a sequence belongs to after these options.
    fn new_owner(
        &self,
        state: &ClusterState,
        options: &SequenceOptions,
        former: Option<&OwningColumn>,
    ) -> Result<Option<OwningColumn>> {
        let (name, column) = match &options.ownership {
            None => return Ok(former.cloned()),
            Some(Ownership::None) => return Ok(None),
            Some(Ownership::Column(name, column)) => (name, column.clone()),
        };
        let table = existing(state, name)?;
        self.check_table(state, name)?;
        if name.schema != self.name.schema {
            return Err(wrong_state(format!("sequence {} must be in the schema of table {name}", self.name)));
        }
        if table.dataset.is_some() {
            return Err(Error::unsupported(format!("a sequence cannot belong to a column of dataset {name}")));
        }
        Shape::of(&table).column(&column)?;
        Ok(Some(OwningColumn { table: table.id, table_name: name.clone(), column }))
    }

    async fn create(&self, state: &ClusterState, sequence: NamedSequence, column: Option<OwningColumn>) -> Result<()> {
        let owner = self.engine.owner_of(self.name)?;
        let grants = owner.iter().flat_map(|owner| state.grants_for_new(owner, self.name, true));
        let grants = Vec::from_iter(grants.map(AccessChange::Grants));
        if let Some(its) = column {
            state.check_sequence_name(sequence.id, self.name)?;
            self.give_to(&its, sequence).await?;
        } else {
            self.set_free(sequence, owner).await?;
        }
        if grants.is_empty() { Ok(()) } else { self.apply(Command::Access(grants)).await }
    }

    async fn set_free(&self, sequence: NamedSequence, owner: Option<String>) -> Result<()> {
        let after = Some((self.name.schema.clone(), sequence));
        self.apply(Command::Sequences(Box::new(SequenceChange { before: None, after }))).await?;
        self.set_owner(Owned::Sequence(self.name.clone()), owner).await
    }

    async fn give_to(&self, its: &OwningColumn, sequence: NamedSequence) -> Result<()> {
        let add = |_: &Table, change: &mut GenerationChange| {
            change.generation.retain_sequences(|_, own| own.id != sequence.id);
            change.generation.sequences.entry(its.column.clone()).or_default().push(sequence.clone());
            Ok(())
        };
        self.edit_table(&its.table_name, &add).await
    }

    async fn alter(
        &self,
        state: &ClusterState,
        found: &FoundSequence,
        mut sequence: NamedSequence,
        options: &SequenceOptions,
    ) -> Result<()> {
        let column = self.new_owner(state, options, found.column.as_ref())?;
        if !options.apply(&mut sequence)?
            && let Some((_, resolved)) = &sequence.options
        {
            check_position(state, &sequence, resolved)?;
        }
        if Some(&sequence) != found.stored.as_ref() {
            self.replace(found, Some(sequence.clone())).await?;
        }
        // It enters its new place first, so that its grants never lack their object.
        match (&column, &found.column) {
            _ if column == found.column => return Ok(()),
            (Some(its), Some(former)) if its.table == former.table => return self.give_to(its, sequence).await,
            (Some(its), _) => self.give_to(its, sequence.clone()).await?,
            (None, former) => {
                let owner = former.as_ref().and_then(|its| state.owner(&Owned::Table(its.table_name.clone())));
                self.set_free(sequence.clone(), owner.map(str::to_owned)).await?;
            }
        }
        self.replace(&FoundSequence { stored: Some(sequence), ..found.clone() }, None).await
    }

    async fn alter_identity(&self, found: &FoundSequence, its: &OwningColumn, options: &SequenceOptions) -> Result<()> {
        if options.ownership.is_some() {
            return Err(Error::unsupported(format!(
                "sequence {} of an identity column cannot change its owner",
                self.name
            )));
        }
        if options.bits.is_some_and(|bits| Some(bits) != bits_of(&found.data_type)) {
            return Err(Error::unsupported(format!(
                "sequence {} has the type of its identity column; change that",
                self.name
            )));
        }
        if options.numbers.is_empty() {
            return Ok(());
        }
        let alteration = Alteration::Set(options.numbers.clone());
        self.edit_table(&its.table_name, &|table, change| alteration.apply(table, &its.column, change)).await
    }

    async fn drop_sequence(&self, state: &ClusterState, found: &FoundSequence, cascade: bool) -> Result<()> {
        for name in views_drawing(state, found) {
            if !cascade {
                let text = format!("view {name} depends on sequence {}; drop it, or write CASCADE", found.name);
                return Err(Error::invalid(text).with(Condition::HasDependents));
            }
            self.run_sql(&format!("DROP VIEW IF EXISTS {} CASCADE", name.quoted())).await?;
        }
        for (table, column) in state.columns_drawing(found) {
            self.engine.drop_default_drawing(found, (&table.name, &column), cascade, self.caller).boxed().await?;
        }
        self.replace(found, None).await
    }

    /// Changes or removes a sequence where it is stored.
    async fn replace(&self, found: &FoundSequence, after: Option<NamedSequence>) -> Result<()> {
        let Some(its) = &found.column else {
            let in_schema = |own: Option<NamedSequence>| own.map(|own| (found.name.schema.clone(), own));
            let change = SequenceChange { before: in_schema(found.stored.clone()), after: in_schema(after) };
            return self.apply(Command::Sequences(Box::new(change))).await;
        };
        let replace = |_: &Table, change: &mut GenerationChange| {
            match (change.generation.sequence_mut(found.id), &after) {
                (Some(own), Some(after)) => own.clone_from(after),
                _ => change.generation.retain_sequences(|_, own| own.id != found.id),
            }
            Ok(())
        };
        self.edit_table(&its.table_name, &replace).await
    }

    async fn edit_table(&self, name: &TableName, edit: Edit<'_>) -> Result<()> {
        self.engine.edit_definition(name, edit, self.caller).await
    }
}

impl StatementContext {
    /// Before tables are dropped with their sequences: refuses or drops the defaults of other tables that draw from those.
    pub(in crate::statements) async fn drop_defaults_drawing(
        &self,
        state: &ClusterState,
        dropped: &[TableName],
        behavior: DropBehavior,
        caller: &Caller,
    ) -> Result<()> {
        let sequences =
            Vec::from_iter(dropped.iter().filter_map(|name| state.table(name)).flat_map(|own| own.sequences()));
        for found in &sequences {
            for (table, column) in state.columns_drawing(found) {
                if !dropped.contains(&table.name) {
                    let (cascade, caller) = (behavior == DropBehavior::Cascade, &caller.unnamed());
                    self.drop_default_drawing(found, (&table.name, &column), cascade, caller).boxed().await?;
                }
            }
        }
        Ok(())
    }

    async fn drop_default_drawing(
        &self,
        found: &FoundSequence,
        (table, column): (&TableName, &String),
        cascade: bool,
        caller: &Caller,
    ) -> Result<()> {
        let is_its_identity = found.is_identity()
            && found.column.as_ref().is_some_and(|its| its.table_name == *table && its.column == *column);
        if is_its_identity || !cascade {
            let advice = if is_its_identity { "use DROP IDENTITY" } else { "drop its default, or write CASCADE" };
            let text = format!("column {column} of table {table} depends on sequence {}; {advice}", found.name);
            return Err(Error::invalid(text).with(Condition::HasDependents));
        }
        let drop_default = |_: &Table, change: &mut GenerationChange| {
            change.generation.identities.remove(column);
            change.base.constraints.defaults.remove(column);
            Ok(())
        };
        self.edit_definition(table, &drop_default, caller).await
    }

    pub(super) async fn edit_definition(&self, name: &TableName, edit: Edit<'_>, caller: &Caller) -> Result<()> {
        let state = self.state().await?;
        let table = existing(&state, name)?;
        let mut change = editable(&table)?;
        edit(&table, &mut change)?;
        self.define(command_of(&state, &table, change)?, caller).boxed().await.map(drop)
    }
}

type Edit<'a> = &'a (dyn Fn(&Table, &mut GenerationChange) -> Result<()> + Sync);

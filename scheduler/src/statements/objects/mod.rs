//! Statements about sequences and enum types.
//!
//! Each runs as steps of a transaction, since it may change several tables besides its object.
mod enums;
pub(crate) mod functions;
mod parse;
mod sequences;

use std::collections::BTreeSet;

use ancho_control::state::{
    Access, ClusterState, Command, MAX_COMMENT_BYTES, Owned, Privilege, TableName, definitions::Step,
    roles::AccessChange,
};
use ancho_core::{
    error::{Error, Result},
    limits::too_large,
};
use ancho_frontend::caller::Caller;
use futures::{FutureExt, future::BoxFuture};

use self::{enums::EnumAction, sequences::SequenceOptions};
use crate::{context::StatementContext, permit::Need};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    Sequence,
    Type,
}

#[derive(Debug, Clone)]
pub struct ObjectStatement {
    kind: Kind,
    /// Only `DROP` has several.
    names: Vec<TableName>,
    /// `IF EXISTS`, or `IF NOT EXISTS` in `CREATE`.
    is_optional: bool,
    action: Action,
}

#[derive(Debug, Clone)]
enum Action {
    CreateSequence(SequenceOptions),
    AlterSequence(SequenceOptions),
    Enum(EnumAction),
    RenameTo(String),
    SetSchema(String),
    Comment(Option<String>),
    Drop { cascade: bool },
}

impl ObjectStatement {
    /// `ALTER TABLE … RENAME TO`, which PostgreSQL also takes for a sequence.
    pub(super) fn rename_sequence(name: TableName, to: String) -> Self {
        Self { kind: Kind::Sequence, names: vec![name], is_optional: false, action: Action::RenameTo(to) }
    }

    /// What it needs besides owning its objects, which is checked on the state that it changes.
    pub(crate) fn needs(&self) -> Vec<Need> {
        let need = |name: &TableName| match &self.action {
            Action::CreateSequence(_) | Action::Enum(EnumAction::Create(_)) => Some(Need::Create(name.clone())),
            Action::SetSchema(schema) => Some(Need::Schema(Privilege::Create, schema.clone())),
            _ => None,
        };
        self.names.iter().filter_map(need).collect()
    }

    /// The tables whose rows, columns or defaults it changes. None of an object that the user may not change.
    pub(super) fn changed_tables(&self, state: &ClusterState, access: &Access) -> BTreeSet<TableName> {
        let mut tables = BTreeSet::new();
        for name in &self.names {
            let may_change = |object: Owned| self.check_owner(access, name, &object).is_ok();
            match (self.kind, &self.action) {
                (Kind::Type, Action::Enum(EnumAction::RenameValue { .. }) | Action::Drop { cascade: true })
                    if may_change(Owned::Type(name.clone())) =>
                {
                    let using = state.enum_named(name).map(|own| state.columns_of_enum(own.id));
                    tables.extend(using.into_iter().flatten().map(|(table, _)| table.name.clone()));
                }
                (Kind::Sequence, Action::Drop { cascade: true }) if may_change(Owned::Sequence(name.clone())) => {
                    let drawing = state.sequence_named(name).map(|own| state.columns_drawing(&own));
                    tables.extend(drawing.into_iter().flatten().map(|(table, _)| table.name.clone()));
                }
                _ => {}
            }
        }
        tables
    }

    fn check_owner(&self, access: &Access, name: &TableName, object: &Owned) -> Result<()> {
        let privilege = if matches!(self.action, Action::Drop { .. }) { Privilege::Drop } else { Privilege::Alter };
        let is_allowed =
            access.owns_object(object) || name.is_temporary() || access.holds_on_schema(privilege, &name.schema);
        access.unless(is_allowed, || format!("to own {object}, or {} on its schema", privilege.name()))
    }

    pub(super) fn run<'a>(&'a self, engine: &'a StatementContext, caller: &'a Caller) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            match (&self.action, self.names.first()) {
                (Action::Comment(Some(text)), _) if text.len() > MAX_COMMENT_BYTES => {
                    return Err(too_large(format!("a comment exceeds the limit of {MAX_COMMENT_BYTES} bytes")));
                }
                (Action::CreateSequence(_), Some(name)) => engine.provide_schema(name).boxed().await?,
                _ => {}
            }
            let steps = move |engine: StatementContext| {
                let steps = async move {
                    for name in &self.names {
                        let run = Run { engine: &engine, caller: &caller.unnamed(), statement: self, name };
                        match self.kind {
                            Kind::Sequence => run.on_sequence().boxed().await?,
                            Kind::Type => run.on_enum().boxed().await?,
                        }
                    }
                    Ok::<u64, Error>(0)
                };
                steps.boxed()
            };
            engine.atomically(caller, steps).await
        })
    }
}

/// A statement at work on one object, in a transaction.
struct Run<'a> {
    engine: &'a StatementContext,
    caller: &'a Caller,
    statement: &'a ObjectStatement,
    name: &'a TableName,
}

impl Run<'_> {
    async fn apply(&self, command: Command) -> Result<()> {
        self.engine.defer(Step::Apply(Box::new(command))).boxed().await
    }

    async fn set_owner(&self, object: Owned, owner: Option<String>) -> Result<()> {
        let Some(owner) = owner else { return Ok(()) };
        self.apply(Command::Access(vec![AccessChange::SetOwner { object, owner }])).await
    }

    /// Runs another statement in the transaction, with the user's privileges.
    async fn run_sql(&self, sql: &str) -> Result<()> {
        self.engine.run_nested(sql, self.caller).await.map(drop)
    }

    /// A sequence of a column is a part of its table.
    fn check_table(&self, state: &ClusterState, table: &TableName) -> Result<()> {
        Need::Table(Privilege::Alter, table.clone()).check(&self.engine.access(state)?, state, self.engine.dialect())
    }

    fn check_owner(&self, state: &ClusterState, object: &Owned) -> Result<()> {
        self.statement.check_owner(&self.engine.access(state)?, self.name, object)
    }

    /// The error, unless the statement said `IF [NOT] EXISTS`.
    fn unless_optional(&self, error: Error) -> Result<()> {
        if !self.statement.is_optional {
            return Err(error);
        }
        self.engine.request.notices.add(format!("{}, skipping", error.message));
        Ok(())
    }
}

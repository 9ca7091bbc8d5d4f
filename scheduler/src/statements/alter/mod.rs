//! `ALTER TABLE`.
//!
//! * [`parse`] – the actions of a statement; [`list`] reads those that sqlparser does not know
//! * [`plan`] – what they do to the columns, as one command or one copy; [`new_column`] and [`types`] are its larger parts
//! * [`rewrite`] and [`copy`] – the definition of a copy, and its rows
//! * [`views`] and [`view_text`] – the views that a rename or a drop concerns; [`policies`] – the same for row policies
//! * [`exchange`] – `SWAP WITH`
//!
//! A statement that needs more than one command runs as a transaction. Only a single new constraint or column is instead
//! added in steps, which let other writers go on.
mod copy;
pub(super) mod exchange;
mod list;
mod new_column;
mod options;
mod parse;
mod plan;
mod policies;
mod rewrite;
mod struct_types;
mod types;
mod view_text;
mod views;

use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::{
    ClusterState, Command, ObjectChange, Table, TableName, definitions::Step, policies::PolicyChange,
};
use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    sql_text::Text,
};
use ancho_frontend::caller::Caller;
use ancho_planner::catalog::{federation::check_stores_rows, names::Names, object_name};
use datafusion::logical_expr::sqlparser::ast::{self, Ident, ObjectName, Spanned};
use futures::{FutureExt, future::BoxFuture};

use self::parse::Action;
pub(crate) use self::{
    list::Further,
    parse::{NewColumn, is_immediate},
    plan::{Plan, check_change},
    rewrite::Rewrite,
};
use super::{
    cluster_by::cluster_by,
    constraints::validate::table_of,
    indexes::IndexStatement,
    partition_by::PartitionBy,
    positions,
    roles::{OwnerStatement, RoleStatement},
};
use crate::{context::StatementContext, permit::Need, write::transaction::not_undoable};

/// An `ALTER TABLE`.
#[derive(Debug, Clone)]
pub struct AlterTable {
    name: ObjectName,
    /// A missing table is fine.
    if_exists: bool,
    /// In the order in which they run.
    actions: Vec<Action>,
    /// The columns that it expects the table to have, as they are written, if it has one action.
    columns: Vec<Ident>,
    /// Its new name comes from `SET SCHEMA`, so it may be the former one.
    sets_schema: bool,
}

/// How far one command has got a statement.
enum Progress {
    Done,
    NeedsTransaction,
}

impl AlterTable {
    /// Sorts out what is supported.
    ///
    /// # Errors
    /// `Unsupported`, with the forms that are supported.
    pub fn parse(alter: ast::AlterTable) -> Result<Self> {
        if alter.on_cluster.is_some() || alter.location.is_some() || alter.table_type.is_some() {
            return Err(parse::not_supported());
        }
        let columns = match alter.operations.as_slice() {
            [only] => parse::expected_columns(only),
            _ => Vec::new(),
        };
        let mut actions = Vec::new();
        for operation in alter.operations {
            let span = operation.span();
            actions.push(Action::of(operation).map_err(|error| error.at(span))?);
        }
        parse::check_list(&actions)?;
        parse::sort(&mut actions);
        Ok(Self { name: alter.name, if_exists: alter.if_exists, actions, columns, sets_schema: false })
    }

    fn single(name: ObjectName, if_exists: bool, action: Action) -> Self {
        Self { name, if_exists, actions: vec![action], columns: Vec::new(), sets_schema: false }
    }

    /// The forms with `PARTITION BY`, which sqlparser does not read.
    pub(super) fn partition_by(text: &Text, names: &Names<'_>) -> Result<Option<Self>> {
        let Some((mut name, if_exists, change)) = PartitionBy::parse(text)? else { return Ok(None) };
        names.existing(&mut name)?;
        Ok(Some(Self::single(name, if_exists, Action::PartitionBy(change))))
    }

    /// Its error at a column that the table lacks in `state`, or that it names twice.
    pub(super) fn locate(&self, error: Error, state: &ClusterState) -> Error {
        let table = self.table(state).ok().flatten().filter(|_| error.kind != ErrorKind::Unsupported);
        match table.and_then(|table| positions::wrong_column(&self.columns, &table.schema.0)) {
            Some(span) => error.at(span),
            None => error,
        }
    }

    /// The name of the table that it changes.
    pub(crate) fn target(&self) -> Result<TableName> {
        object_name(&self.name)
    }

    /// The table that it changes; none if that is missing and may be.
    fn table<'a>(&self, state: &'a ClusterState) -> Result<Option<&'a Arc<Table>>> {
        let name = self.target()?;
        match state.table(&name) {
            None if !self.if_exists && state.view(&name).is_some() => {
                let text = format!("{name} is a view, not a table; change it with CREATE OR REPLACE VIEW");
                Err(Error::not_found(text).with(Condition::WrongObjectType))
            }
            None if !self.if_exists => Err(Error::unknown_table(&name)),
            table => Ok(table),
        }
    }

    /// Whether it adds a constraint or computes a column, which may reveal stored values.
    pub(crate) fn adds_constraint(&self) -> bool {
        self.actions.iter().any(Action::reads_rows)
    }

    /// The new name, if it renames the table.
    pub(crate) fn new_name(&self) -> Option<&ObjectName> {
        if let [Action::RenameTable(to)] = self.actions.as_slice() { Some(to) } else { None }
    }

    /// Carries it out, again if the columns of the table are changed meanwhile.
    ///
    /// # Errors
    /// `NotFound`, `AlreadyExists` or `Invalid`, naming table and column; `Unavailable` while a partition has no serving owner.
    pub async fn run(&self, engine: &StatementContext, caller: &Caller) -> Result<u64> {
        let (name, state) = (self.target()?, engine.state().await?);
        if let Some(to) = self.new_name() {
            let (to, if_exists) = (object_name(to)?, self.if_exists);
            if self.sets_schema && to == name && state.has_relation(&name) {
                return Ok(0);
            }
            if !state.has_relation(&name) && state.sequence_named(&name).is_some() && name.schema == to.schema {
                return super::objects::ObjectStatement::rename_sequence(name, to.table).run(engine, caller).await;
            }
            let command = match state.view(&name) {
                Some(_) => Command::ChangeObjects(Box::new(ObjectChange::RenameView { name, to, if_exists })),
                None => Command::RenameTable { name, to, if_exists },
            };
            return engine.rename_relation(command, caller).await;
        }
        if state.is_materialized_view(&name) {
            let text = format!("{name} is a materialized view; change it with CREATE OR REPLACE MATERIALIZED VIEW");
            return Err(Error::unsupported(text).with(Condition::WrongObjectType));
        }
        let Some(table) = self.table(&state)? else { return Ok(0) };
        check_stores_rows(table)?;
        let whole = Self { actions: parse::with_dependents(&self.actions, table)?, ..self.clone() };
        whole.change(engine, table, caller).boxed().await
    }

    async fn change(&self, engine: &StatementContext, table: &Table, caller: &Caller) -> Result<u64> {
        if let [only] = self.actions.as_slice()
            && let Some(rows) = run_online(engine, table, only, caller).boxed().await?
        {
            return Ok(rows);
        }
        if engine.transaction().is_none() && matches!(self.try_command(engine, caller).await?, Progress::Done) {
            return Ok(0);
        }
        let steps = |engine: StatementContext| async move { self.run_steps(&engine, &caller.unnamed()).await }.boxed();
        engine.atomically(caller, steps).await
    }

    /// Proposes the statement if it is one command.
    fn try_command<'a>(&'a self, engine: &'a StatementContext, caller: &'a Caller) -> BoxFuture<'a, Result<Progress>> {
        Box::pin(engine.write_attempts(move |mut state, attempt| async move {
            let Some(id) = self.table(&state)?.map(|table| table.id) else { return Ok(Progress::Done) };
            if self.actions.iter().any(|action| matches!(action, Action::AddColumn(_))) {
                state = engine.without_working_columns(state, id).boxed().await?;
            }
            let table = table_of(&state, id)?;
            let command = if let [Action::SetOptions(given)] = self.actions.as_slice()
                && options::with_new_time_column(&state, table, given).is_none()
            {
                options::command(attempt.session(), table, given)?
            } else {
                let plan = Plan::of(attempt.session(), &state, table, &self.actions).await?;
                let drops_policy = policies::check(&state, &table.name, &self.actions)?;
                if !plan.is_one_command() || drops_policy || engine.concerns_views(&state, table, &self.actions, false)
                {
                    return Ok(Progress::NeedsTransaction);
                }
                plan.command(&state)?
            };
            if let Some(command) = command {
                engine.define(command, caller).await?;
            }
            Ok(Progress::Done)
        }))
    }

    /// Runs it as a part of a transaction.
    async fn run_steps(&self, engine: &StatementContext, caller: &Caller) -> Result<u64> {
        // As outside a transaction, it waits for owners that do not serve yet.
        let planned = Box::pin(engine.attempts(|state, _| async move {
            let Some(table) = self.table(&state)?.cloned() else { return Ok(None) };
            let attempt = Box::new(engine.announcing(&state)?);
            let plan = Plan::of(attempt.session(), &state, &table, &self.actions).await?;
            Ok(Some(Box::new((state, table, plan))))
        }));
        let Some(planned) = planned.await? else { return Ok(0) };
        let (state, table, plan) = *planned;
        let table = &table;
        if policies::check(&state, &table.name, &self.actions)? {
            policies::drop_dependents(engine, (&table.name, &self.actions), caller).boxed().await?;
        }
        engine.update_views(&state, table, &self.actions, plan.copies).await?;
        for (id, name) in &plan.dropped_foreign_keys {
            engine.defer(Step::ForeignKey { table: *id, name: name.clone(), key: None }).await?;
        }
        if plan.copies {
            engine.copy_table(table, plan.rewrite, caller).await?;
        } else if let Some(command) = plan.command(&state)? {
            engine.define(command, caller).boxed().await?;
        }
        for action in &plan.later {
            run_action(engine, &table.name, action, caller).boxed().await?;
        }
        Ok(0)
    }
}

/// Runs a statement's only action in steps between which other writers go on, if it is of such a kind. The request's ID is
/// recorded after the last step.
async fn run_online(engine: &StatementContext, table: &Table, action: &Action, caller: &Caller) -> Result<Option<u64>> {
    let is_alone = engine.transaction().is_none();
    // Filling updates each row, which a `NOT VALID` constraint might refuse.
    let may_update = table.constraints()?.named.values().all(|constraint| constraint.validated);
    let fills = is_alone && may_update;
    let keeps_collation =
        |column: &NewColumn| super::indexes::declared::collation(&column.definition, engine.dialect()).is_some();
    match action {
        Action::PartitionBy(_) if !is_alone => return Err(not_undoable("ALTER TABLE … PARTITION BY")),
        Action::ClusterBy(_) if !is_alone => return Err(not_undoable("ALTER TABLE … CLUSTER BY")),
        Action::PartitionBy(change) => change.run(engine, table, caller).boxed().await?,
        Action::ClusterBy(columns) => cluster_by(engine, &table.name, columns, caller).boxed().await?,
        Action::AddColumn(column) if fills && !keeps_collation(column) && column.can_be_added_online()? => {
            if engine.add_column((table.id, &table.name), column, caller).boxed().await? {
                return Ok(Some(0));
            }
        }
        Action::SetNotNull(_) | Action::AddConstraint { .. } | Action::ValidateConstraint(_) if is_alone => {
            run_action(engine, &table.name, action, caller).boxed().await?;
        }
        _ => return Ok(None),
    }
    let state = engine.node().linearizable().await?;
    match state.tables.get(&table.id) {
        Some(table) => engine.writer().nothing(table, caller).await.map(Some),
        None => Ok(Some(0)),
    }
}

/// Runs an action that follows the changes of columns.
async fn run_action(engine: &StatementContext, name: &TableName, action: &Action, caller: &Caller) -> Result<()> {
    let state = engine.state().await?;
    let table = &ancho_control::state::lookup::existing(&state, name)?;
    match action {
        Action::SetNotNull(column) => engine.set_not_null(table, column).boxed().await,
        Action::AddConstraint { declared, not_valid: false } => {
            engine.add_constraint(table.id, declared, false).boxed().await
        }
        Action::AddConstraint { declared, not_valid: true } => engine.add_unvalidated(table.id, declared).boxed().await,
        Action::ValidateConstraint(constraint) => engine.validate_constraint(table.id, constraint).boxed().await,
        Action::RenameConstraint { name, to } => engine.rename_constraint(table.id, name, to).boxed().await,
        Action::AddForeignKey { key, not_valid } => engine.add_foreign_key(name, key, *not_valid).boxed().await,
        Action::AddColumn(column) => {
            engine.comment_columns(name, std::slice::from_ref(&column.definition)).boxed().await
        }
        Action::SetOptions(given) => {
            let command = options::command(engine.announcing(&state)?.session(), table, given)?;
            match command {
                Some(command) => engine.define(command, caller).boxed().await.map(drop),
                None => Ok(()),
            }
        }
        Action::AlterConstraint { name, traits } => {
            engine.alter_foreign_key(&state, table, name, *traits).boxed().await
        }
        Action::Tune(tuning) => {
            let tune = IndexStatement::Tune { table: name.clone(), if_exists: false, changes: vec![tuning.clone()] };
            tune.run(engine, caller).boxed().await.map(drop)
        }
        Action::Secure(switch) => {
            Need::Policies(name.clone()).check(&engine.access(&state)?, &state, engine.dialect())?;
            state.check_policy_table(name)?;
            let change = PolicyChange { table: name.clone(), action: *switch.clone(), settings: BTreeSet::new() };
            engine.change_policies(&state, change, caller).await
        }
        Action::SetOwner(owner) => {
            let statement = RoleStatement::Owner(OwnerStatement::of_table(name.clone(), owner.clone()));
            statement.run(engine, None, caller).await.map(drop)
        }
        _ => Err(Error::internal("this change of a table concerns its columns")),
    }
}

//! `CREATE`, `ALTER` and `DROP POLICY`, and the forms of `ALTER TABLE` that switch row security.
mod condition;
pub(super) mod parse;

use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::{
    ClusterState, Command, DropBehavior, EVERYONE, TableName,
    definitions::Step,
    policies::{Policy, PolicyAction, PolicyChange, PolicyCommand, RowCondition},
};
use ancho_core::error::{Condition, Error, Result};
use ancho_frontend::caller::Caller;
use futures::{FutureExt, future::BoxFuture};

use super::roles::parse::RoleSpec;
use crate::{context::StatementContext, write::asked_by};

/// A statement about the row security of a table.
#[derive(Debug, Clone)]
pub struct PolicyStatement {
    pub(crate) table: TableName,
    if_exists: bool,
    form: Form,
}

#[derive(Debug, Clone)]
enum Form {
    Create {
        name: String,
        is_permissive: bool,
        command: PolicyCommand,
        clauses: Clauses,
    },
    Alter {
        name: String,
        clauses: Clauses,
    },
    /// It needs no planning.
    Ready(PolicyAction),
}

/// As they are written.
#[derive(Debug, Clone)]
struct Clauses {
    roles: Option<Vec<RoleSpec>>,
    using: Option<String>,
    check: Option<String>,
}

type Resolved = (Option<BTreeSet<String>>, Option<RowCondition>, Option<RowCondition>);

impl PolicyStatement {
    pub(crate) fn name(&self) -> &'static str {
        match &self.form {
            Form::Create { .. } => "CREATE POLICY",
            Form::Ready(PolicyAction::Drop { .. }) => "DROP POLICY",
            Form::Ready(PolicyAction::Comment { .. }) => "COMMENT ON",
            Form::Ready(PolicyAction::Switch { .. }) => "ALTER TABLE … ROW LEVEL SECURITY",
            Form::Alter { .. } | Form::Ready(_) => "ALTER POLICY",
        }
    }

    /// Whether `IF EXISTS` skips it.
    fn is_skipped(&self, state: &ClusterState) -> bool {
        let exists = match &self.form {
            Form::Ready(PolicyAction::Drop { name }) => {
                state.row_security(&self.table).is_some_and(|security| security.policies.contains_key(name))
            }
            _ => state.has_relation(&self.table),
        };
        self.if_exists && !exists
    }

    pub(super) fn run<'a>(&'a self, engine: &'a StatementContext, caller: &'a Caller) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let state = engine.state().await?;
            if self.is_skipped(&state) {
                engine.request.notices.add(format!("{} was skipped, since what it names does not exist", self.name()));
                return Ok(0);
            }
            state.check_policy_table(&self.table)?;
            let mut settings = BTreeSet::new();
            let action = match &self.form {
                Form::Ready(action) => action.clone(),
                Form::Create { name, is_permissive, command, clauses } => {
                    let (roles, using, check) = self.resolved(engine, &state, clauses, &mut settings).await?;
                    let roles = roles.unwrap_or_else(|| [EVERYONE.to_owned()].into());
                    let policy =
                        Policy { is_permissive: *is_permissive, command: *command, roles, using, check, comment: None };
                    PolicyAction::Create { name: name.clone(), policy }
                }
                Form::Alter { name, clauses } => {
                    let (roles, using, check) = self.resolved(engine, &state, clauses, &mut settings).await?;
                    PolicyAction::Alter { name: name.clone(), roles, using, check }
                }
            };
            let change = PolicyChange { table: self.table.clone(), action, settings };
            engine.change_policies(&state, change, caller).await.map(|()| 0)
        })
    }

    async fn resolved(
        &self,
        engine: &StatementContext,
        state: &Arc<ClusterState>,
        clauses: &Clauses,
        settings: &mut BTreeSet<String>,
    ) -> Result<Resolved> {
        let mut conditions = [None, None];
        for (stored, written) in conditions.iter_mut().zip([&clauses.using, &clauses.check]) {
            if let Some(sql) = written {
                let (condition, read) = condition::checked(engine, state, &self.table, sql).boxed().await?;
                settings.extend(read);
                *stored = Some(condition);
            }
        }
        let roles = clauses.roles.as_ref().map(|roles| {
            let mut names = BTreeSet::from_iter(roles.iter().map(|role| role.resolve(&engine.request)));
            if names.len() > 1 && names.contains(EVERYONE) {
                engine.request.notices.warn("roles other than PUBLIC are ignored, since all are members of PUBLIC");
                names.retain(|name| name == EVERYONE);
            }
            names
        });
        let [using, check] = conditions;
        Ok((roles, using, check))
    }
}

impl StatementContext {
    /// Makes a change now, or with the transaction.
    pub(crate) fn change_policies<'a>(
        &'a self,
        state: &'a ClusterState,
        change: PolicyChange,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let mut command = Command::Policies(Box::new(change));
            let step = Step::Apply(Box::new(command.clone()));
            // A refusal has its SQLSTATE here, which the log does not keep.
            state.clone().after_steps(std::slice::from_ref(&step), 0)?;
            if self.transaction().is_some() {
                return self.defer(step).boxed().await;
            }
            if caller.may_repeat() {
                command = Command::Named { request: asked_by(caller, 0), command: Box::new(command) };
            }
            self.writer().propose_for(caller, command).await.map(drop)
        })
    }

    /// As [`Self::drop_policies`], for the policies of other tables that read these tables or views, also through views.
    pub(crate) async fn drop_reading_policies(
        &self,
        state: &ClusterState,
        names: &[TableName],
        behavior: DropBehavior,
        caller: &Caller,
    ) -> Result<()> {
        if state.policies().next().is_none() {
            return Ok(());
        }
        let mut gone = BTreeSet::from_iter(names.iter().filter(|name| state.has_relation(name)).cloned());
        gone.extend(state.dependent_views(&gone));
        let found = state
            .dependent_policies(&|table, own| !gone.contains(table) && own.reads().any(|read| gone.contains(read)));
        self.drop_policies(state, found, ("it", behavior == DropBehavior::Cascade), caller).await
    }

    /// Refuses to drop `what`, on which these policies depend, or with `cascade` drops them.
    pub(crate) fn drop_policies<'a>(
        &'a self,
        state: &'a ClusterState,
        found: Vec<(TableName, String)>,
        (what, cascade): (&'a str, bool),
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            for (table, name) in &found {
                if !cascade {
                    let text =
                        format!("policy {name} of table {table} depends on {what}; drop it first, or write CASCADE");
                    return Err(Error::invalid(text).with(Condition::HasDependents));
                }
                // Without a restrictive policy, its table shows more rows.
                let access = self.access(state)?;
                access.unless(access.owns(table), || {
                    format!("to own table {table}, whose policy {name} depends on {what}")
                })?;
            }
            for (table, name) in found {
                self.request.notices.add(format!("drop cascades to policy {name} on table {table}"));
                let change = PolicyChange { table, action: PolicyAction::Drop { name }, settings: BTreeSet::new() };
                self.change_policies(state, change, &caller.unnamed()).await?;
            }
            Ok(())
        })
    }
}

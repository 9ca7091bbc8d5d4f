//! `CREATE`, `ALTER` and `DROP ROLE`, and the statements about owners.
mod owners;
pub(crate) mod parse;

use std::collections::BTreeSet;

use ancho_control::state::{
    ClusterState, Command, Update, UserChange,
    definitions::Step,
    roles::{AccessChange, check_role_name},
};
use ancho_core::{
    error::{Condition, Error, Result},
    identity::{Role, Secret},
};
use ancho_frontend::{caller::Caller, request::RequestContext};
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use futures::{FutureExt, future::BoxFuture};

pub(crate) use self::owners::OwnerStatement;
use self::parse::RoleSpec;
use super::users::{Password, hashed};
use crate::{
    context::StatementContext,
    permit::{Need, built_in_role},
    write::asked_by,
};

#[derive(Debug, Clone)]
pub enum RoleStatement {
    Create {
        name: String,
        if_not_exists: bool,
        options: RoleOptions,
    },
    Alter {
        role: RoleSpec,
        options: RoleOptions,
    },
    Rename {
        role: String,
        to: String,
    },
    /// `ALTER GROUP … ADD USER` and `DROP USER`.
    Members {
        role: String,
        revoke: bool,
        members: Vec<RoleSpec>,
    },
    Drop {
        roles: Vec<String>,
        if_exists: bool,
    },
    Owner(OwnerStatement),
}

/// What a statement does not mention stays as it is.
#[derive(Debug, Clone)]
pub struct RoleOptions {
    password: Update<Password>,
    role: Update<Role>,
    /// `NOSUPERUSER`, which takes only the role admin.
    is_no_admin: bool,
    can_login: Option<bool>,
    inherits: Option<bool>,
    bypasses_policies: Option<bool>,
    in_roles: Vec<RoleSpec>,
    members: Vec<RoleSpec>,
    /// Members `WITH ADMIN OPTION`.
    admins: Vec<RoleSpec>,
}

impl RoleOptions {
    fn attributes(&self, role: &str) -> AccessChange {
        let Self { can_login, inherits, bypasses_policies, .. } = *self;
        AccessChange::Attributes { role: role.to_owned(), can_login, inherits, bypasses_policies }
    }
}

impl RoleStatement {
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "CREATE ROLE",
            Self::Alter { .. } | Self::Rename { .. } | Self::Members { .. } => "ALTER ROLE",
            Self::Drop { .. } => "DROP ROLE",
            Self::Owner(statement) => statement.name(),
        }
    }

    /// What is known to be needed before the statement runs.
    pub(crate) fn needs(&self) -> Vec<Need> {
        match self {
            Self::Members { role, .. } => vec![Need::RoleAdmin(role.clone())],
            Self::Owner(statement) => statement.needs(),
            _ => vec![Need::Role(Role::Admin, self.name())],
        }
    }

    pub(super) fn parameters(&self) -> SchemaRef {
        let has_one = matches!(self, Self::Create { options, .. } | Self::Alter { options, .. }
            if options.password == Update::Set(Password::Parameter));
        SchemaRef::new(Schema::new(Vec::from_iter(has_one.then(|| Field::new("$1", DataType::Utf8, true)))))
    }

    pub(super) fn run<'a>(
        &'a self,
        engine: &'a StatementContext,
        parameters: Option<&'a RecordBatch>,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let (state, request) = (engine.state().await?, &engine.request);
            let changes = match self {
                Self::Create { name, if_not_exists: true, .. } if state.has_role(name) => Vec::new(),
                Self::Create { name, options, .. } => {
                    let password = hashed(options.password.clone(), parameters, engine.stores_scram).await?;
                    creation(name, options, password.applied_to(None), request)?
                }
                Self::Alter { role, options } => {
                    let name = role.resolve(request);
                    let password_hash = hashed(options.password.clone(), parameters, engine.stores_scram).await?;
                    let is_admin = state.user(&name).is_some_and(|user| user.role == Some(Role::Admin));
                    let is_demoted = options.is_no_admin && is_admin && options.role == Update::Keep;
                    let role = if is_demoted { Update::Clear } else { options.role.clone() };
                    vec![options.attributes(&name), AccessChange::User(UserChange::Alter { name, password_hash, role })]
                }
                Self::Rename { role, to } => {
                    check_not_in_use(role, request, "renamed")?;
                    vec![AccessChange::Rename { role: role.clone(), to: to.clone() }]
                }
                Self::Members { role, revoke, members } => {
                    let (roles, members) = ([role.clone()].into(), resolved(members, request));
                    vec![AccessChange::Members { revoke: *revoke, roles, members, admin_option: false }]
                }
                Self::Drop { roles, if_exists } => dropping(roles, *if_exists, request, &state)?,
                Self::Owner(statement) => statement.changes(engine, &state).boxed().await?,
            };
            // A remembered request has a fast hash of its text, which may have a password.
            let unnamed = matches!(self, Self::Create { .. } | Self::Alter { .. }).then(|| caller.unnamed());
            engine.change_access(&state, changes, unnamed.as_ref().unwrap_or(caller)).boxed().await.map(|()| 0)
        })
    }
}

impl StatementContext {
    /// Makes all changes or none, as a part of the transaction if there is one.
    pub(super) async fn change_access(
        &self,
        state: &ClusterState,
        changes: Vec<AccessChange>,
        caller: &Caller,
    ) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        state.after_access_changes(changes.clone(), 0)?;
        let mut command = Command::Access(changes);
        if self.transaction().is_some() {
            return self.defer(Step::Apply(Box::new(command))).boxed().await;
        }
        if caller.may_repeat() {
            command = Command::Named { request: asked_by(caller, 0), command: Box::new(command) };
        }
        self.writer().propose_for(caller, command).await.map(drop)
    }
}

pub(super) fn resolved(roles: &[RoleSpec], request: &RequestContext) -> BTreeSet<String> {
    roles.iter().map(|role| role.resolve(request)).collect()
}

fn new_user(name: &str, role: Option<Role>, password_hash: Option<Secret>) -> AccessChange {
    let (name, id) = (name.to_owned(), uuid::Uuid::new_v4().to_string());
    AccessChange::User(UserChange::Create { name, id, role, password_hash, if_not_exists: false })
}

fn creation(
    name: &str,
    options: &RoleOptions,
    password_hash: Option<Secret>,
    request: &RequestContext,
) -> Result<Vec<AccessChange>> {
    check_role_name(name)?;
    let mut groups = resolved(&options.in_roles, request);
    let role = groups.iter().filter_map(|group| built_in_role(group)).max().max(options.role.clone().applied_to(None));
    groups.retain(|group| built_in_role(group).is_none());
    let own = || BTreeSet::from([name.to_owned()]);
    let grant = |roles, members, admin_option| AccessChange::Members { revoke: false, roles, members, admin_option };
    Ok(vec![
        new_user(name, role, password_hash),
        options.attributes(name),
        grant(groups, own(), false),
        grant(own(), resolved(&options.members, request), false),
        grant(own(), resolved(&options.admins, request), true),
    ])
}

fn dropping(
    roles: &[String],
    if_exists: bool,
    request: &RequestContext,
    state: &ClusterState,
) -> Result<Vec<AccessChange>> {
    let mut changes = Vec::new();
    for role in roles {
        check_not_in_use(role, request, "dropped")?;
        if if_exists && state.user(role).is_none() {
            request.notices.add(format!("role {role} does not exist, skipping"));
        } else {
            changes.push(AccessChange::Drop { role: role.clone() });
        }
    }
    Ok(changes)
}

fn check_not_in_use(role: &str, request: &RequestContext, done: &str) -> Result<()> {
    if [request.current_user(), request.session_user(), request.principal.name()].contains(&role) {
        let text = format!("role {role} is that of this session, and cannot be {done}");
        return Err(Error::invalid(text).with(Condition::ObjectInUse));
    }
    Ok(())
}

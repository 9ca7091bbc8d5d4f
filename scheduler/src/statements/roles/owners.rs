//! `ALTER … OWNER TO`, `CREATE SCHEMA … AUTHORIZATION`, `REASSIGN OWNED` and `DROP OWNED`.
use std::sync::Arc;

use ancho_control::state::{
    Access, ClusterState, Owned, Privilege, TableName,
    lookup::existing,
    roles::{AccessChange, check_role_name, no_role},
};
use ancho_core::{
    error::{Condition, Error, Result},
    identity::{ADMIN, Role},
    sql_text::{Text, Verb, significant},
};
use ancho_planner::catalog::names::Names;
use ancho_sql::parse::statement::{after_keywords, end, expect, takes};
use datafusion::logical_expr::sqlparser::parser::Parser;
use futures::FutureExt;

use super::{
    RoleStatement, new_user,
    parse::{RoleSpec, role_spec},
    resolved,
};
use crate::{
    context::StatementContext,
    permit::Need,
    statements::{
        catalog::{relation, schema_name},
        functions::{Target, parse::target},
        reading::unreadable,
        statement::Statement,
    },
};

/// PostgreSQL's name for whoever owns the database.
const DATABASE_OWNER: &str = "pg_database_owner";

#[derive(Debug, Clone)]
pub enum OwnerStatement {
    Set {
        object: Object,
        if_exists: bool,
        owner: RoleSpec,
    },
    /// Without a name, the schema has that of its owner.
    CreateSchema {
        name: Option<String>,
        if_not_exists: bool,
        owner: RoleSpec,
    },
    Reassign {
        roles: Vec<RoleSpec>,
        to: RoleSpec,
    },
    Drop {
        roles: Vec<RoleSpec>,
        cascade: bool,
    },
}

/// What `ALTER` names.
#[derive(Debug, Clone)]
pub enum Object {
    /// `ALTER TABLE` also takes views and sequences.
    Table(TableName),
    View(TableName),
    MaterializedView(TableName),
    Sequence(TableName),
    Type(TableName),
    Schema(String),
    Function(Target),
}

fn syntax(why: impl Into<String>) -> Error {
    Error::invalid(why).with(Condition::Syntax)
}

impl OwnerStatement {
    pub(in crate::statements) fn of_table(name: TableName, owner: RoleSpec) -> Self {
        Self::Set { object: Object::Table(name), if_exists: false, owner }
    }

    /// `None` for any other statement.
    pub(in crate::statements) fn parse(text: &Text, names: &Names<'_>) -> Result<Option<Statement>> {
        let verb = text.verb();
        let is_one = match verb {
            Verb::ReassignOwned | Verb::DropOwned => true,
            Verb::Alter | Verb::AlterView | Verb::AlterMaterialized => significant(text).any(|token| token.is("OWNER")),
            Verb::Create => {
                significant(text).nth(1).is_some_and(|token| token.is("SCHEMA"))
                    && significant(text).any(|token| token.is("AUTHORIZATION"))
            }
            _ => false,
        };
        if !is_one {
            return Ok(None);
        }
        let parsed = after_keywords(text, |parser| match verb {
            Verb::ReassignOwned | Verb::DropOwned => of_owned(parser, verb).map(Some),
            Verb::Create => create_schema(parser).map(Some),
            _ => alter(parser, verb, names),
        })?;
        Ok(parsed.map(|statement| Statement::Role(Box::new(RoleStatement::Owner(statement)))))
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Set { .. } => "ALTER … OWNER TO",
            Self::CreateSchema { .. } => "CREATE SCHEMA … AUTHORIZATION",
            Self::Reassign { .. } => "REASSIGN OWNED",
            Self::Drop { .. } => "DROP OWNED",
        }
    }

    /// The rest depends on who asks, and is checked by [`changes`](Self::changes).
    pub(super) fn needs(&self) -> Vec<Need> {
        match self {
            // Its owner would keep the right to create tables after losing the role write.
            Self::CreateSchema { .. } => vec![Need::Role(Role::Admin, self.name())],
            Self::Set { object: Object::Table(name) | Object::View(name) | Object::MaterializedView(name), .. } => {
                vec![Need::Definition(name.clone())]
            }
            Self::Set { .. } | Self::Reassign { .. } | Self::Drop { .. } => Vec::new(),
        }
    }

    pub(super) async fn changes(
        &self,
        engine: &StatementContext,
        state: &Arc<ClusterState>,
    ) -> Result<Vec<AccessChange>> {
        let (access, request) = (engine.access(state)?, &engine.request);
        let mut changes = Vec::from_iter(state.changed_claims(&access));
        match self {
            Self::Set { object, if_exists, owner } => {
                if let Object::Table(name) | Object::Sequence(name) = object
                    && let Some(column) = state.sequence_named(name).and_then(|sequence| sequence.column)
                {
                    let table = Owned::Table(column.table_name);
                    access.unless(state.is_owner(&access, &table), || format!("to own {table}"))?;
                    if state.owner(&table).unwrap_or(ADMIN) == owner.resolve(request) {
                        return Ok(changes);
                    }
                    return Err(Error::unsupported(format!("sequence {name} has the owner of {table}; change that")));
                }
                let object = match object.find(engine, state).boxed().await {
                    Err(missing) if *if_exists && missing.kind == ancho_core::error::ErrorKind::NotFound => {
                        request.notices.add(format!("{}, skipping", missing.message));
                        return Ok(changes);
                    }
                    found => found?,
                };
                access.unless(state.is_owner(&access, &object), || format!("to own {object}"))?;
                let owner = new_owner(engine, state, owner, &mut changes)?;
                if access.has_role(Role::Admin) || state.owner(&object) != Some(owner.as_str()) {
                    check_transfer(state, &access, &object, &owner)?;
                    changes.push(AccessChange::SetOwner { object, owner });
                }
            }
            Self::CreateSchema { name, if_not_exists, owner } => {
                let name = name.clone().unwrap_or_else(|| owner.resolve(request));
                if !(*if_not_exists && state.has_schema(&name)) {
                    let owner = new_owner(engine, state, owner, &mut changes)?;
                    changes.push(AccessChange::CreateSchema { name, owner });
                }
            }
            Self::Reassign { roles, to } => {
                let (mut roles, to) = (resolved(roles, request), to.resolve(request));
                roles.iter().chain([&to]).try_for_each(|role| require_privileges_of(state, &access, role))?;
                // A creator by the role write does not become a lasting owner by handing over to themselves.
                if !access.has_role(Role::Admin) {
                    roles.remove(&to);
                }
                for object in state.objects_of(&roles) {
                    access.unless(state.is_owner(&access, &object), || format!("to own {object}"))?;
                    check_transfer(state, &access, &object, &to)?;
                }
                changes.push(AccessChange::ReassignOwned { roles, to });
            }
            Self::Drop { roles, cascade } => {
                let roles = resolved(roles, request);
                roles.iter().try_for_each(|role| require_privileges_of(state, &access, role))?;
                for object in state.objects_of(&roles) {
                    if let Owned::Table(name) = object {
                        Need::Table(Privilege::Drop, name).check(&access, state, engine.dialect())?;
                    }
                }
                // Only admins have granted what the roles hold on the objects of others.
                let revokes = access.has_role(Role::Admin);
                changes.push(AccessChange::DropOwned { roles, cascade: *cascade, revokes });
            }
        }
        Ok(changes)
    }
}

/// The name of a new owner. Without authentication a missing one is created, so that any dump can be restored.
fn new_owner(
    engine: &StatementContext,
    state: &ClusterState,
    owner: &RoleSpec,
    changes: &mut Vec<AccessChange>,
) -> Result<String> {
    let name = owner.resolve(&engine.request);
    if name == DATABASE_OWNER {
        return Ok(ADMIN.to_owned());
    }
    if !state.has_role(&name) {
        if engine.is_authenticated() || check_role_name(&name).is_err() {
            return Err(no_role(&name));
        }
        engine.request.notices.add(format!("role {name} was created automatically, without a login"));
        changes.push(new_user(&name, None, None));
        let role = name.clone();
        changes.push(AccessChange::Attributes {
            role,
            can_login: Some(false),
            inherits: None,
            bypasses_policies: None,
        });
    }
    Ok(name)
}

fn require_privileges_of(state: &ClusterState, access: &Access, role: &str) -> Result<()> {
    if !state.has_role(role) {
        return Err(no_role(role));
    }
    if role == ADMIN {
        return access.require_role(Role::Admin, "what the built-in admin owns");
    }
    access.unless(access.has_role(Role::Admin) || access.inherits(role), || format!("the privileges of role {role}"))
}

/// A user may hand over only what could have been created as the new owner.
fn check_transfer(state: &ClusterState, access: &Access, object: &Owned, owner: &str) -> Result<()> {
    if access.has_role(Role::Admin) {
        return Ok(());
    }
    access.unless(state.is_member(access, owner), || format!("to be a member of role {owner}"))?;
    let Some(schema) = object.schema() else { return access.require_role(Role::Write, "handing over a schema") };
    let receiver = state.access_of(owner);
    // What a user owns only by the role write must not come to outlast that role.
    let may_create = match object {
        Owned::Table(name) if !access.is_assigned_owner(name) => {
            receiver.is_granted_on_schema(Privilege::Create, schema)
        }
        _ => receiver.holds_on_schema(Privilege::Create, schema),
    };
    receiver.unless(may_create, || format!("a grant of CREATE on schema {schema} to own {object}"))
}

impl Object {
    async fn find(&self, engine: &StatementContext, state: &Arc<ClusterState>) -> Result<Owned> {
        let wrong_kind = |name: &TableName, kind: &str| {
            Error::invalid(format!("{name} is not {kind}")).with(Condition::WrongObjectType)
        };
        let missing = |object: &Owned| match object {
            Owned::Table(name) => Error::unknown_table(name),
            Owned::Type(name) => Error::not_found(format!("{object} does not exist")).naming(name),
            _ => Error::not_found(format!("{object} does not exist")),
        };
        let present = |object: Owned| if state.has_owned(&object) { Ok(object) } else { Err(missing(&object)) };
        match self {
            Self::Table(name) | Self::View(name) | Self::Sequence(name) if name.is_temporary() => {
                Err(Error::unsupported("OWNER TO is not supported for what is temporary; it belongs to its session"))
            }
            Self::Table(name) if state.has_relation(name) => Ok(Owned::Table(name.clone())),
            Self::Table(name) => present(Owned::Sequence(name.clone()))
                .or_else(|_| existing(state, name).map(|_| Owned::Table(name.clone()))),
            Self::View(name) if state.has_relation(name) && state.view(name).is_none() => {
                Err(wrong_kind(name, "a view"))
            }
            Self::MaterializedView(name) if state.has_relation(name) && !state.is_materialized_view(name) => {
                Err(wrong_kind(name, "a materialized view"))
            }
            Self::View(name) | Self::MaterializedView(name) => present(Owned::Table(name.clone())),
            Self::Sequence(name) if state.has_relation(name) => Err(wrong_kind(name, "a sequence")),
            Self::Sequence(name) => present(Owned::Sequence(name.clone())),
            Self::Type(name) => present(Owned::Type(name.clone())).map_err(|e| e.with(Condition::UnknownObject)),
            Self::Schema(name) => present(Owned::Schema(name.clone())).map_err(|e| e.with(Condition::UnknownSchema)),
            Self::Function(function) => {
                let found = function.resolve(engine, state, false).boxed().await?;
                found.map(Owned::Function).ok_or_else(|| Error::internal("a function was found without a signature"))
            }
        }
    }
}

/// `None` unless `OWNER TO` is all that the statement does.
fn alter(parser: &mut Parser<'_>, verb: Verb, names: &Names<'_>) -> Result<Option<OwnerStatement>> {
    let kinds = ["TABLE", "SEQUENCE", "TYPE", "SCHEMA", "FUNCTION", "ROUTINE"];
    let kind = match verb {
        Verb::AlterView => Some("VIEW"),
        Verb::AlterMaterialized => Some("MATERIALIZED VIEW"),
        _ => kinds.into_iter().find(|kind| takes(parser, kind)),
    };
    let Some(kind) = kind else { return Ok(None) };
    let if_exists = takes(parser, "IF EXISTS");
    let object = if matches!(kind, "FUNCTION" | "ROUTINE") {
        Object::Function(target(parser, names)?)
    } else {
        let _ = kind == "TABLE" && takes(parser, "ONLY");
        let Ok(name) = parser.parse_object_name(false) else { return Ok(None) };
        match kind {
            "SCHEMA" => Object::Schema(schema_name(&name)?),
            "TABLE" => Object::Table(relation(&name, names)?),
            "VIEW" => Object::View(relation(&name, names)?),
            "SEQUENCE" => Object::Sequence(relation(&name, names)?),
            "TYPE" => Object::Type(relation(&name, names)?),
            _ => Object::MaterializedView(relation(&name, names)?),
        }
    };
    if !takes(parser, "OWNER TO") {
        return Ok(None);
    }
    let owner = role_spec(parser).map_err(unreadable)?;
    Ok(end(parser).is_ok().then_some(OwnerStatement::Set { object, if_exists, owner }))
}

fn create_schema(parser: &mut Parser<'_>) -> Result<OwnerStatement> {
    expect(parser, "SCHEMA").map_err(syntax)?;
    let (if_not_exists, mut name) = (takes(parser, "IF NOT EXISTS"), None);
    if !takes(parser, "AUTHORIZATION") {
        name = Some(schema_name(&parser.parse_object_name(false).map_err(unreadable)?)?);
        expect(parser, "AUTHORIZATION").map_err(syntax)?;
    }
    let owner = role_spec(parser).map_err(unreadable)?;
    end(parser).map_err(syntax)?;
    Ok(OwnerStatement::CreateSchema { name, if_not_exists, owner })
}

fn of_owned(parser: &mut Parser<'_>, verb: Verb) -> Result<OwnerStatement> {
    let wrong = |why: String| syntax(format!("write {}: {why}", verb.syntax()));
    expect(parser, "BY").map_err(wrong)?;
    let roles = parser.parse_comma_separated(role_spec).map_err(unreadable)?;
    let statement = if verb == Verb::ReassignOwned {
        expect(parser, "TO").map_err(wrong)?;
        OwnerStatement::Reassign { roles, to: role_spec(parser).map_err(unreadable)? }
    } else {
        OwnerStatement::Drop { roles, cascade: !takes(parser, "RESTRICT") && takes(parser, "CASCADE") }
    };
    end(parser).map_err(wrong)?;
    Ok(statement)
}

//! `GRANT`, `REVOKE`, `ALTER DEFAULT PRIVILEGES` and `SHOW GRANTS`.
use std::collections::BTreeSet;

use ancho_control::{
    raft::submit::propose,
    state::{
        ClusterState, Command, EVERYONE, GrantChange, Owned, Privilege, Securable, TableName, Update, UserChange,
        column_grants::ColumnGrantChange,
        default_grants::{DefaultGrantChange, NewObjects},
        definitions::Step,
        roles::AccessChange,
    },
};
use ancho_core::{
    dialect::folded,
    error::{Condition, Error, Result},
    identity::Role,
    sql_text::{Text, Verb, significant},
};
use ancho_frontend::{caller::Caller, request::RequestContext};
use ancho_planner::catalog::{DEFAULT_SCHEMA, names::Names, object_name};
use ancho_sql::parse::statement::{after_keywords, takes};
use datafusion::logical_expr::sqlparser::{
    ast::ObjectName,
    keywords::Keyword,
    parser::{Parser, ParserError},
    tokenizer::Token,
};

use super::roles::{
    parse::{RoleSpec, role_spec},
    resolved,
};
use crate::{
    context::StatementContext,
    permit::{Need, access_of, built_in_role},
};

const OF_SEQUENCES: [Privilege; 3] = [Privilege::Select, Privilege::Update, Privilege::Usage];
const OF_COLUMNS: [Privilege; 3] = [Privilege::Select, Privilege::Insert, Privilege::Update];

/// A `GRANT` or `REVOKE`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GrantStatement {
    revoke: bool,
    what: Granted,
    users: Vec<RoleSpec>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Granted {
    /// With `admin_option`, `REVOKE` takes only that.
    Roles {
        names: BTreeSet<String>,
        admin_option: bool,
    },
    ReadFiles,
    /// `None` is `ALL PRIVILEGES`.
    Privileges(Option<BTreeSet<Privilege>>, Columns, Objects),
    Defaults(Defaults),
}

/// Privileges on what is yet to be created.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Defaults {
    /// Without one, the current user.
    creators: Vec<RoleSpec>,
    /// Without one, all.
    schemas: Vec<String>,
    are_sequences: bool,
    /// `None` is `ALL PRIVILEGES`.
    named: Option<BTreeSet<Privilege>>,
}

/// Privileges, each with a column.
type Columns = BTreeSet<(Privilege, String)>;

#[derive(Debug, Clone, PartialEq, Eq)]
enum Objects {
    Tables(Vec<ObjectName>),
    Schemas(Vec<String>),
    /// `ALL TABLES IN SCHEMA`: those that are there now.
    TablesIn(Vec<String>),
    Sequences(Vec<ObjectName>),
    SequencesIn(Vec<String>),
}

impl GrantStatement {
    pub(super) fn of(text: &Text, session: &Names<'_>) -> Result<Self> {
        let read = parsed(text, |parser| match text.verb() {
            Verb::Alter => Self::read_defaults(parser),
            verb => Self::read(parser, verb == Verb::Revoke),
        });
        let mut statement = read.map_err(|error| unsupported(text).unwrap_or(error))?;
        if let Granted::Privileges(_, _, Objects::Tables(tables) | Objects::Sequences(tables)) = &mut statement.what {
            tables.iter_mut().try_for_each(|name| session.existing(name))?;
        }
        Ok(statement)
    }

    fn read(parser: &mut Parser<'_>, revoke: bool) -> Result<Self, ParserError> {
        let only_option = revoke && takes(parser, "ADMIN OPTION FOR");
        let what = granted(parser)?;
        Self::read_grantees(parser, what, revoke, only_option)
    }

    fn read_defaults(parser: &mut Parser<'_>) -> Result<Self, ParserError> {
        parser.expect_keywords(&[Keyword::DEFAULT, Keyword::PRIVILEGES])?;
        let (mut creators, mut schemas) = (Vec::new(), Vec::new());
        loop {
            if creators.is_empty() && (takes(parser, "FOR ROLE") || takes(parser, "FOR USER")) {
                creators = parser.parse_comma_separated(role_spec)?;
            } else if schemas.is_empty() && takes(parser, "IN SCHEMA") {
                schemas = names(parser)?;
            } else {
                break;
            }
        }
        let revoke = parser.expect_one_of_keywords(&[Keyword::GRANT, Keyword::REVOKE])? == Keyword::REVOKE;
        let mut named = None;
        if !takes(parser, "ALL PRIVILEGES") && !takes(parser, "ALL") {
            named = Some(names(parser)?.iter().map(|word| privilege(word)).collect::<Result<BTreeSet<_>, _>>()?);
        }
        let are_sequences = takes(parser, "ON SEQUENCES");
        if !are_sequences {
            parser.expect_keywords(&[Keyword::ON, Keyword::TABLES])?;
        }
        let what = Granted::Defaults(Defaults { creators, schemas, are_sequences, named });
        Self::read_grantees(parser, what, revoke, false)
    }

    fn read_grantees(
        parser: &mut Parser<'_>,
        mut what: Granted,
        revoke: bool,
        only_option: bool,
    ) -> Result<Self, ParserError> {
        parser.expect_keyword(if revoke { Keyword::FROM } else { Keyword::TO })?;
        let users = parser.parse_comma_separated(grantee)?;
        if only_option || (!revoke && takes(parser, "WITH ADMIN OPTION")) {
            match &mut what {
                Granted::Roles { names, admin_option } if names.iter().all(|name| built_in_role(name).is_none()) => {
                    *admin_option = true;
                }
                _ => return Err(wrong("ADMIN OPTION is not supported for privileges, or for read, write and admin")),
            }
        }
        // Nothing depends on a grant, so both mean the same.
        let _ = revoke && parser.parse_one_of_keywords(&[Keyword::CASCADE, Keyword::RESTRICT]).is_some();
        Ok(Self { revoke, what, users })
    }

    /// Its first words.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self.what {
            Granted::Defaults(_) => "ALTER DEFAULT PRIVILEGES",
            _ if self.revoke => "REVOKE",
            _ => "GRANT",
        }
    }

    pub(crate) fn needs(&self, state: &ClusterState) -> Result<Vec<Need>> {
        let admin = || Need::Role(Role::Admin, self.name());
        Ok(match &self.what {
            Granted::Roles { names, .. } => {
                let need =
                    |name: &String| built_in_role(name).map_or_else(|| Need::RoleAdmin(name.clone()), |_| admin());
                names.iter().map(need).collect()
            }
            Granted::Privileges(_, _, Objects::Tables(names) | Objects::Sequences(names)) => {
                let owned = |name: TableName| match state.sequence_named(&name).filter(|_| !state.has_relation(&name)) {
                    Some(found) => found.column.map_or(Owned::Sequence(name), |its| Owned::Table(its.table_name)),
                    None => Owned::Table(name),
                };
                let need = |name: &ObjectName| object_name(name).map(|name| Need::Grantor(owned(name)));
                names.iter().map(need).collect::<Result<_>>()?
            }
            // The other privileges on a schema would open the tables of other owners.
            Granted::Privileges(Some(named), _, Objects::Schemas(names))
                if named.iter().all(|privilege| Privilege::OF_SCHEMAS.contains(privilege)) =>
            {
                names.iter().map(|name| Need::Grantor(Owned::Schema(name.clone()))).collect()
            }
            Granted::Privileges(..) | Granted::ReadFiles => vec![admin()],
            // It depends on who asks, and is checked with the changes.
            Granted::Defaults(_) => Vec::new(),
        })
    }

    pub(super) async fn run(&self, engine: &StatementContext, caller: &Caller) -> Result<u64> {
        let (state, request) = (engine.state().await?, &engine.request);
        if self.what == Granted::ReadFiles {
            return self.change_readers(engine, &state).await.map(|()| 0);
        }
        let changes = self.changes(request, &state)?;
        let released = changes.iter().map(|change| match change {
            AccessChange::Grants(change) => Some(Command::Grants(change.clone())),
            AccessChange::User(change) => Some(Command::Users(change.clone())),
            _ => None,
        });
        let Some(commands) = released.collect::<Option<Vec<Command>>>() else {
            return Box::pin(engine.change_access(&state, changes, caller)).await.map(|()| 0);
        };
        for command in commands {
            if engine.transaction().is_some() {
                engine.defer(Step::Apply(Box::new(command))).await?;
            } else {
                propose(engine.node(), command).await?;
            }
        }
        Ok(0)
    }

    async fn change_readers(&self, engine: &StatementContext, state: &ClusterState) -> Result<()> {
        let users = self.grantees(&engine.request, state)?;
        let is_for_users = !users.contains(EVERYONE);
        let command = Command::GrantReadFiles { revoke: self.revoke, users: users.into_iter().collect() };
        propose(engine.node(), command).await?;
        if self.revoke && is_for_users && state.file_readers().any(|reader| reader == EVERYONE) {
            engine.request.notices.warn("every user can still read files; run REVOKE READ FILES FROM PUBLIC");
        }
        Ok(())
    }

    /// Whether a transaction can defer it.
    pub(super) fn is_undoable(&self) -> bool {
        self.what != Granted::ReadFiles
    }

    fn grantees(&self, request: &RequestContext, state: &ClusterState) -> Result<BTreeSet<String>> {
        let users = resolved(&self.users, request);
        let exists = |name: &str| match (&self.what, name) {
            (Granted::ReadFiles, EVERYONE) => true,
            (Granted::Roles { .. }, EVERYONE) => false,
            _ => state.user(name).is_some() || state.has_grantee(name),
        };
        match users.iter().find(|name| !exists(name)) {
            Some(name) => Err(Error::not_found(format!(
                "user {name} does not exist; grants go to users and roles made with CREATE USER and CREATE ROLE"
            ))
            .with(Condition::UnknownObject)),
            None => Ok(users),
        }
    }

    fn changes(&self, request: &RequestContext, state: &ClusterState) -> Result<Vec<AccessChange>> {
        let (users, mut changes) = (self.grantees(request, state)?, Vec::new());
        match &self.what {
            Granted::ReadFiles => {}
            Granted::Defaults(defaults) => changes = defaults.changes(self.revoke, &users, request, state)?,
            Granted::Privileges(named, columns, objects) => {
                // Others must not get a view that reads with roles which its owner has lost.
                changes.extend(state.changed_claims(&access_of(request, state)?));
                let mut change = self.change(state, named.as_ref(), objects, users)?;
                // A view without an owner stops working for its grantees, so only an admin may leave one behind.
                if self.revoke && named.is_none() && access_of(request, state)?.has_role(Role::Admin) {
                    change.privileges.insert(Privilege::Owner);
                }
                if !columns.is_empty() {
                    let Objects::Tables(tables) = objects else {
                        let text = "privileges on columns need the names of tables";
                        return Err(Error::invalid(text).with(Condition::BadGrant));
                    };
                    changes.push(AccessChange::Columns(ColumnGrantChange {
                        revoke: self.revoke,
                        privileges: columns.clone(),
                        tables: tables.iter().map(object_name).collect::<Result<_>>()?,
                        grantees: change.users.clone(),
                    }));
                }
                // In PostgreSQL this opens no table. Users still get the rows of its tables.
                let is_all_on_schema = named.is_none() && matches!(objects, Objects::Schemas(_));
                if is_all_on_schema && !self.revoke {
                    let is_user = |name: &String| state.user(name).is_some() && state.role_attributes(name).can_login;
                    let users;
                    (change.users, users) = std::mem::take(&mut change.users).into_iter().partition(is_user);
                    let (privileges, objects) = (Privilege::OF_SCHEMAS.into(), change.objects.clone());
                    changes.push(AccessChange::Grants(GrantChange { revoke: false, privileges, objects, users }));
                }
                changes.push(AccessChange::Grants(change));
                changes.retain(|change| {
                    !matches!(change, AccessChange::Grants(own) if own.privileges.is_empty() || own.users.is_empty())
                });
            }
            Granted::Roles { names, admin_option } => {
                if let Some(role) = names.iter().filter_map(|name| built_in_role(name)).max() {
                    for name in &users {
                        let user = state.user(name).ok_or_else(|| {
                            Error::invalid(format!(
                                "user {name} gets read, write or admin by the login, not by a grant"
                            ))
                        })?;
                        if let Some(role) = self.role_change(name, user.role, role)? {
                            let change = UserChange::Alter { name: name.clone(), password_hash: Update::Keep, role };
                            changes.push(AccessChange::User(change));
                        }
                    }
                }
                let roles: BTreeSet<String> =
                    names.iter().filter(|name| built_in_role(name).is_none()).cloned().collect();
                if !roles.is_empty() {
                    let (revoke, admin_option) = (self.revoke, *admin_option);
                    changes.push(AccessChange::Members { revoke, roles, members: users, admin_option });
                }
            }
        }
        Ok(changes)
    }

    /// A user has one of read, write and admin, which includes the lower ones. So a grant never lowers it.
    fn role_change(&self, user: &str, current: Option<Role>, role: Role) -> Result<Option<Update<Role>>> {
        if self.revoke && current > Some(role) {
            return Err(Error::invalid(format!("user {user} has a higher role, which includes this one; revoke that")));
        }
        Ok(match self.revoke {
            false => (current < Some(role)).then_some(Update::Set(role)),
            true => (current == Some(role)).then_some(Update::Clear),
        })
    }

    fn change(
        &self,
        state: &ClusterState,
        named: Option<&BTreeSet<Privilege>>,
        on: &Objects,
        users: BTreeSet<String>,
    ) -> Result<GrantChange> {
        let mut possible = BTreeSet::from(Privilege::OF_TABLES);
        let mut objects = BTreeSet::new();
        match on {
            Objects::Tables(names) | Objects::Sequences(names) => {
                for name in names {
                    let name = object_name(name)?;
                    if name.is_temporary() {
                        return Err(Error::invalid(format!("{} is temporary; only its session uses it", name.table)));
                    }
                    objects.insert(Securable::Table(name));
                }
            }
            Objects::Schemas(schemas) => {
                possible.extend(Privilege::OF_SCHEMAS);
                objects.extend(schemas.iter().cloned().map(Securable::Schema));
            }
            Objects::SequencesIn(schemas) => {
                if let Some(schema) = schemas.iter().find(|schema| !state.has_schema(schema)) {
                    return Err(no_schema(schema));
                }
                let names = state.sequences().into_iter().map(|sequence| sequence.name);
                objects.extend(names.filter(|name| schemas.contains(&name.schema)).map(Securable::Table));
            }
            Objects::TablesIn(schemas) => {
                let exists = |schema: &str| {
                    state.has_schema(schema) || (self.revoke && state.can_revoke_on(&Securable::Schema(schema.into())))
                };
                if let Some(schema) = schemas.iter().find(|schema| !exists(schema.as_str())) {
                    return Err(no_schema(schema));
                }
                let names = state.listed().map(|table| &table.name).chain(state.views().map(|view| &view.name));
                objects.extend(names.filter(|name| schemas.contains(&name.schema)).cloned().map(Securable::Table));
                if self.revoke {
                    // A grant on the schema would keep the tables open.
                    objects.extend(schemas.iter().cloned().map(Securable::Schema));
                    let whole = state.dropped_grants().into_iter().map(|(user, dropped, _)| (user, dropped));
                    let on_columns =
                        state.dropped_column_grants().map(|(dropped, own)| (own.grantee.as_str(), dropped));
                    for (user, dropped) in whole.chain(on_columns) {
                        if users.contains(user) && schemas.contains(&dropped.table.name.schema) {
                            objects.insert(Securable::Table(dropped.table.name.clone()));
                        }
                    }
                }
            }
        }
        if are_sequences(state, on, &objects)? {
            possible = OF_SEQUENCES.into();
            if named.is_some_and(|named| !named.is_subset(&possible)) {
                let text = "the privileges on a sequence are USAGE, SELECT and UPDATE";
                return Err(Error::invalid(text).with(Condition::BadGrant));
            }
        }
        if let Some(privilege) = named.and_then(|named| named.difference(&possible).next()) {
            return Err(Error::invalid(format!("{} is a privilege on schemas; write ON SCHEMA", privilege.name()))
                .with(Condition::BadGrant));
        }
        let privileges = state.storable_privileges(named.cloned().unwrap_or_else(|| all_of(&possible, self.revoke)));
        Ok(GrantChange { revoke: self.revoke, privileges, objects, users })
    }
}

impl Defaults {
    fn changes(
        &self,
        revoke: bool,
        grantees: &BTreeSet<String>,
        request: &RequestContext,
        state: &ClusterState,
    ) -> Result<Vec<AccessChange>> {
        let possible: BTreeSet<Privilege> =
            if self.are_sequences { OF_SEQUENCES.into() } else { Privilege::OF_TABLES.into() };
        let privileges = state.storable_privileges(self.named.clone().unwrap_or_else(|| all_of(&possible, revoke)));
        if let Some(privilege) = privileges.difference(&possible).next() {
            let kind = if self.are_sequences { "sequences" } else { "tables" };
            let text = format!("{} is not a privilege on {kind}", privilege.name());
            return Err(Error::invalid(text).with(Condition::BadGrant));
        }
        let (access, mut changes) = (access_of(request, state)?, Vec::new());
        for schema in self.schemas.iter().cloned().map(Some).chain(self.schemas.is_empty().then_some(None)) {
            let mut creators = resolved(&self.creators, request);
            if creators.is_empty() {
                creators.insert(state.creator_in(&access, schema.as_deref().unwrap_or(DEFAULT_SCHEMA)).to_owned());
            }
            for creator in creators {
                // What the role write has created may show any table, so only admins grant on it.
                let is_own = access.inherits(&creator) && !access.has_role(Role::Write);
                access.unless(is_own || access.has_role(Role::Admin) || !state.has_role(&creator), || {
                    format!("the role admin, or the privileges of role {creator} without the role write")
                })?;
                if revoke && schema.is_none() && grantees.contains(&creator) {
                    return Err(Error::unsupported("revoking the default privileges of an owner is not supported"));
                }
                let on = NewObjects { creator, schema: schema.clone(), are_sequences: self.are_sequences };
                let (privileges, grantees) = (privileges.clone(), grantees.clone());
                changes.push(AccessChange::Defaults(DefaultGrantChange { revoke, on, privileges, grantees }));
            }
        }
        Ok(changes)
    }
}

/// What `ALL` stands for. As in PostgreSQL, it lets nobody alter or drop a table.
fn all_of(possible: &BTreeSet<Privilege>, revoke: bool) -> BTreeSet<Privilege> {
    let is_included = |privilege: &Privilege| revoke || !matches!(privilege, Privilege::Alter | Privilege::Drop);
    possible.iter().copied().filter(is_included).collect()
}

fn no_schema(name: &str) -> Error {
    Error::not_found(format!("schema {name} does not exist")).with(Condition::UnknownSchema)
}

/// Whether the objects are sequences, which `ON TABLE` may name too.
fn are_sequences(state: &ClusterState, on: &Objects, objects: &BTreeSet<Securable>) -> Result<bool> {
    let names = objects.iter().filter_map(|object| if let Securable::Table(name) = object { Some(name) } else { None });
    let is_sequence = |name: &TableName| !state.has_relation(name) && state.sequence_named(name).is_some();
    let wanted = match on {
        Objects::Schemas(_) | Objects::TablesIn(_) => return Ok(false),
        Objects::SequencesIn(_) => return Ok(true),
        Objects::Sequences(_) => true,
        Objects::Tables(_) => names.clone().any(is_sequence),
    };
    match names.filter(|_| wanted).find(|name| state.has_relation(name)) {
        Some(name) => Err(Error::invalid(format!("{name} is not a sequence; tables need a statement of their own"))
            .with(Condition::WrongObjectType)),
        None => Ok(wanted),
    }
}

/// The refusal of a form that PostgreSQL has, for a statement that could not be read.
fn unsupported(text: &Text) -> Option<Error> {
    const OPEN: [&str; 9] =
        ["FUNCTION", "FUNCTIONS", "ROUTINE", "ROUTINES", "PROCEDURE", "DATABASE", "TYPE", "TYPES", "LANGUAGE"];
    let tokens: Vec<_> = significant(text).collect();
    let why = tokens.windows(2).find_map(|pair| {
        if pair[0].is("GRANT") && pair[1].is("OPTION") {
            Some("GRANT OPTION is not supported; admins and owners grant privileges")
        } else if (pair[0].is("ON") || pair[0].is("ALL")) && OPEN.iter().any(|word| pair[1].is(word)) {
            Some("privileges on functions, types and the database are not supported; every user may use them")
        } else if pair[0].is("ON") && pair[1].is("SCHEMAS") {
            Some("default privileges on schemas are not supported")
        } else {
            (pair[1].is("REFERENCES") || pair[1].is("TRIGGER")).then_some(
                "the privileges REFERENCES and TRIGGER are not supported; a foreign key needs SELECT and ALTER",
            )
        }
    })?;
    Some(Error::invalid(why).with(Condition::NotSupported))
}

/// Whether a statement that begins with `ALTER` is `ALTER DEFAULT PRIVILEGES`.
pub(super) fn alters_defaults(text: &Text) -> bool {
    significant(text).nth(1).is_some_and(|token| token.is("DEFAULT"))
}

/// `SHOW GRANTS [FOR user]` as a query of `system.grants`.
pub(super) fn show_grants(text: &Text) -> Result<String> {
    parsed(text, |parser| {
        let mut filter = String::new();
        if parser.parse_one_of_keywords(&[Keyword::FOR, Keyword::TO]).is_some() {
            let _ = parser.parse_keyword(Keyword::USER);
            filter = format!(" WHERE grantee = '{}'", folded(&parser.parse_identifier()?).replace('\'', "''"));
        }
        Ok(format!("SELECT * FROM system.grants{filter} ORDER BY grantee, table_schema, table_name, privilege_type"))
    })
}

fn parsed<T>(text: &Text, read: impl FnOnce(&mut Parser<'_>) -> Result<T, ParserError>) -> Result<T> {
    let invalid = |error: ParserError| Error::invalid(error.to_string()).with_parser_position().with(Condition::Syntax);
    after_keywords(text, |parser| {
        let statement = read(parser).map_err(invalid)?;
        while parser.consume_token(&Token::SemiColon) {}
        parser.expect_token(&Token::EOF).map_err(invalid)?;
        Ok(statement)
    })
}

fn wrong(problem: &str) -> ParserError {
    ParserError::ParserError(problem.to_owned())
}

fn names(parser: &mut Parser<'_>) -> Result<Vec<String>, ParserError> {
    parser.parse_comma_separated(|parser| Ok(folded(&parser.parse_identifier()?)))
}

fn grantee(parser: &mut Parser<'_>) -> Result<RoleSpec, ParserError> {
    // A user may be called `role` or `group`.
    let is_named = matches!(&parser.peek_nth_token_ref(1).token, Token::Word(word)
        if !matches!(word.keyword, Keyword::WITH | Keyword::CASCADE | Keyword::RESTRICT));
    let _ = is_named && parser.parse_one_of_keywords(&[Keyword::USER, Keyword::GROUP, Keyword::ROLE]).is_some();
    role_spec(parser)
}

/// The columns in parentheses, if any follow.
fn columns(parser: &mut Parser<'_>) -> Result<Option<Vec<String>>, ParserError> {
    if !parser.consume_token(&Token::LParen) {
        return Ok(None);
    }
    let all = names(parser)?;
    parser.expect_token(&Token::RParen)?;
    Ok(Some(all))
}

/// All between the first word and `TO` or `FROM`.
fn granted(parser: &mut Parser<'_>) -> Result<Granted, ParserError> {
    if parser.parse_keyword(Keyword::ALL) {
        let _ = parser.parse_keyword(Keyword::PRIVILEGES);
        let listed = columns(parser)?;
        let each = listed.iter().flatten().flat_map(|column| OF_COLUMNS.map(|privilege| (privilege, column.clone())));
        return Ok(Granted::Privileges(listed.as_ref().map(|_| BTreeSet::new()), each.collect(), objects(parser)?));
    }
    if parser.parse_keywords(&[Keyword::READ, Keyword::FILES]) {
        return Ok(Granted::ReadFiles);
    }
    let is_role = parser.parse_keyword(Keyword::ROLE);
    let words = parser.parse_comma_separated(|parser| Ok((folded(&parser.parse_identifier()?), columns(parser)?)))?;
    if (is_role || !parser.peek_keyword(Keyword::ON)) && words.iter().all(|(_, listed)| listed.is_none()) {
        return Ok(Granted::Roles { names: words.into_iter().map(|(name, _)| name).collect(), admin_option: false });
    }
    let (mut whole, mut on_columns) = (BTreeSet::new(), Columns::new());
    for (word, listed) in words {
        match (privilege(&word)?, listed) {
            (privilege, None) => whole.extend([privilege]),
            (privilege, Some(listed)) if OF_COLUMNS.contains(&privilege) => {
                on_columns.extend(listed.into_iter().map(|column| (privilege, column)));
            }
            _ => return Err(wrong("the privileges on columns are SELECT, INSERT and UPDATE")),
        }
    }
    Ok(Granted::Privileges(Some(whole), on_columns, objects(parser)?))
}

fn privilege(word: &str) -> Result<Privilege, ParserError> {
    let mut known = Privilege::OF_TABLES.into_iter().chain(Privilege::OF_SCHEMAS);
    known.find(|privilege| privilege.name().eq_ignore_ascii_case(word)).ok_or_else(|| {
        wrong(&format!(
            "{word} is not a privilege; there are SELECT, INSERT, UPDATE, DELETE, TRUNCATE, ALTER, DROP, CREATE and USAGE"
        ))
    })
}

fn objects(parser: &mut Parser<'_>) -> Result<Objects, ParserError> {
    parser.expect_keyword(Keyword::ON)?;
    if parser.parse_keywords(&[Keyword::ALL, Keyword::TABLES, Keyword::IN, Keyword::SCHEMA]) {
        return Ok(Objects::TablesIn(names(parser)?));
    }
    if takes(parser, "ALL SEQUENCES IN SCHEMA") {
        return Ok(Objects::SequencesIn(names(parser)?));
    }
    // A table may be called `sequence`.
    let is_named = matches!(&parser.peek_nth_token_ref(1).token, Token::Word(word)
        if !matches!(word.keyword, Keyword::TO | Keyword::FROM));
    if is_named && takes(parser, "SEQUENCE") {
        return Ok(Objects::Sequences(parser.parse_comma_separated(|parser| parser.parse_object_name(false))?));
    }
    if parser.parse_keyword(Keyword::SCHEMA) {
        return Ok(Objects::Schemas(names(parser)?));
    }
    let _ = parser.parse_one_of_keywords(&[Keyword::TABLE, Keyword::VIEW]);
    Ok(Objects::Tables(parser.parse_comma_separated(|parser| parser.parse_object_name(false))?))
}

#[cfg(test)]
mod tests {
    use ancho_control::state::{
        TableName,
        testing::{Cluster, new_table},
    };

    use super::*;

    fn commands(sql: &str) -> Result<Vec<AccessChange>> {
        let mut cluster = Cluster::with_executors(&["a"]);
        cluster.create(new_table("t", 1, &["a"]));
        for (name, role) in [("ann", None), ("Bob", Some(Role::Write))] {
            let (name, id) = (name.to_owned(), name.to_owned());
            cluster.ok(Command::Users(UserChange::Create {
                name,
                id,
                role,
                password_hash: None,
                if_not_exists: false,
            }));
        }
        let crate::Statement::Grant(statement) = crate::Statement::parse(sql)? else { panic!("{sql}") };
        statement.changes(&RequestContext::default(), &cluster.0)
    }

    #[test]
    fn privileges_become_one_change() {
        use Privilege::{Create, Delete, Insert, Select, Truncate, Update};
        let (table, schema) = (Securable::Table(TableName::public("t")), Securable::Schema("public".into()));
        for (sql, revoke, privileges, objects) in [
            ("/* why */ grant select, truncate on table T to ANN;", false, vec![Select, Truncate], vec![table.clone()]),
            (
                "GRANT ALL PRIVILEGES ON public.t TO ann",
                false,
                vec![Select, Insert, Update, Delete],
                vec![table.clone()],
            ),
            // Before cluster version 5, as here.
            ("GRANT DELETE, TRUNCATE ON t TO ann", false, vec![Delete], vec![table.clone()]),
            ("GRANT CREATE ON SCHEMA public TO USER ann", false, vec![Create], vec![schema.clone()]),
            ("GRANT SELECT ON ALL TABLES IN SCHEMA public TO ann", false, vec![Select], vec![table.clone()]),
            ("REVOKE SELECT ON ALL TABLES IN SCHEMA public FROM ann CASCADE", true, vec![Select], vec![table, schema]),
        ] {
            let (privileges, objects) = (privileges.into_iter().collect(), objects.into_iter().collect());
            let change = GrantChange { revoke, privileges, objects, users: ["ann".to_owned()].into() };
            assert_eq!(commands(sql).unwrap(), [AccessChange::Grants(change)], "{sql}");
        }
    }

    #[test]
    fn a_grant_never_lowers_a_role() {
        let set = |name: &str, role| {
            AccessChange::User(UserChange::Alter { name: name.to_owned(), password_hash: Update::Keep, role })
        };
        assert_eq!(commands("GRANT read TO ann, \"Bob\"").unwrap(), [set("ann", Update::Set(Role::Read))]);
        assert_eq!(commands("REVOKE ROLE write FROM ann, \"Bob\"").unwrap(), [set("Bob", Update::Clear)]);
    }

    #[test]
    fn errors_name_their_cause() {
        for (sql, cause) in [
            ("GRANT SELECT ON t TO bob", "user bob does not exist"),
            ("GRANT READ FILES TO bob", "user bob does not exist"),
            ("GRANT SELECT ON t TO PUBLIC", "user public does not exist"),
            ("GRANT read TO ann WITH ADMIN OPTION", "not supported"),
            ("GRANT read ON t TO ann", "read is not a privilege"),
            ("GRANT DELETE (a) ON t TO ann", "columns"),
            ("GRANT CREATE ON t TO ann", "ON SCHEMA"),
            ("GRANT SELECT ON t TO ann WITH GRANT OPTION", "not supported"),
            ("GRANT SELECT ON ALL TABLES IN SCHEMA s TO ann", "schema s does not exist"),
            ("REVOKE read FROM \"Bob\"", "higher role"),
            ("GRANT read TO ann; SELECT 1", "EOF"),
        ] {
            let message = commands(sql).unwrap_err().message;
            assert!(message.contains(cause), "{sql}: {message}");
        }
        assert!(Verb::of("granted") != Verb::Grant && Verb::of("SHOW TABLES") == Verb::Show);
        assert!(show_grants(&Text::new("show grants for \"o'x\"")).unwrap().contains("grantee = 'o''x'"));
    }
}

//! Parses the statements about roles. Errors never quote the text, where any word may be a password.
use ancho_control::state::Update;
use ancho_core::{
    error::{Condition, Error, Result},
    identity::{ADMIN, Role},
    sql_text::{Text, Verb},
};
use ancho_frontend::request::{Principal, RequestContext};
use ancho_sql::parse::statement::{after_keywords, end, takes};
use datafusion::logical_expr::sqlparser::{
    parser::{Parser, ParserError},
    tokenizer::Token,
};

use super::{RoleOptions, RoleStatement};
use crate::statements::{
    statement::Statement,
    users::{
        UserStatement,
        parse::{self as users, MAX_STATEMENT_BYTES},
    },
};

/// A role as a statement names it. `PUBLIC` is the name `public`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RoleSpec {
    Named(String),
    CurrentUser,
    SessionUser,
}

impl RoleSpec {
    /// Without authentication, the client's own name stands for the built-in admin.
    pub(crate) fn resolve(&self, request: &RequestContext) -> String {
        let name = match self {
            Self::Named(name) => name.as_str(),
            Self::CurrentUser => request.current_user(),
            Self::SessionUser => request.session_user(),
        };
        let is_unnamed = !matches!(request.principal, Principal::User(_)) && name == request.principal.name();
        if is_unnamed { ADMIN.to_owned() } else { name.to_owned() }
    }
}

/// Reads a name, `PUBLIC`, `CURRENT_USER`, `CURRENT_ROLE` or `SESSION_USER`.
pub(crate) fn role_spec(parser: &mut Parser<'_>) -> Result<RoleSpec, ParserError> {
    if takes(parser, "CURRENT_USER") || takes(parser, "CURRENT_ROLE") {
        return Ok(RoleSpec::CurrentUser);
    }
    if takes(parser, "SESSION_USER") {
        return Ok(RoleSpec::SessionUser);
    }
    Ok(RoleSpec::Named(ancho_core::dialect::folded(&parser.parse_identifier()?)))
}

/// Why a statement was not read.
enum Wrong {
    Expected(&'static str),
    Unsupported(&'static str),
}

impl From<&'static str> for Wrong {
    fn from(expected: &'static str) -> Self {
        Self::Expected(expected)
    }
}

/// `CREATE`, `ALTER` or `DROP` of a user, role or group.
pub(in crate::statements) fn statement(text: &Text) -> Result<Statement> {
    let verb = text.verb();
    let plain = match verb {
        Verb::CreateUser => Some(users::whole(text, users::create)),
        Verb::AlterUser => Some(users::whole(text, users::alter)),
        Verb::DropUser => Some(users::whole(text, users::drop_user)),
        _ => None,
    };
    if let Some(Ok(statement)) = plain {
        return Ok(Statement::User(statement));
    }
    let read = |parser: &mut Parser<'_>| -> Result<RoleStatement, Wrong> {
        let statement = match verb {
            Verb::CreateUser | Verb::CreateRole | Verb::CreateGroup => create(parser, verb == Verb::CreateUser)?,
            Verb::AlterUser | Verb::AlterRole | Verb::AlterGroup => alter(parser, verb == Verb::AlterUser)?,
            _ => drop_roles(parser)?,
        };
        end(parser).map_err(|_| Wrong::Expected("the end of the statement"))?;
        Ok(statement)
    };
    let parsed = match text.len() > MAX_STATEMENT_BYTES {
        true => Err(Wrong::Expected("at most 64 KiB of text")),
        false => after_keywords(text, |parser| Ok(read(parser))).unwrap_or(Err(Wrong::Expected("a closing quote"))),
    };
    match (parsed, plain) {
        (Ok(statement), _) => Ok(own_password(statement)),
        (Err(Wrong::Unsupported(why)), _) => Err(Error::unsupported(why)),
        (Err(Wrong::Expected(_)), Some(Err(error))) => Err(error.with(Condition::Syntax)),
        (Err(Wrong::Expected(what)), _) => {
            Err(Error::invalid(format!("syntax error, expected {what}; write {}", verb.syntax()))
                .with(Condition::Syntax))
        }
    }
}

/// A change of only a password is `ALTER USER`, which users may run for themselves.
fn own_password(statement: RoleStatement) -> Statement {
    if let RoleStatement::Alter { role, options } = &statement
        && options.role == Update::Keep
        && !options.is_no_admin
        && [options.can_login, options.inherits, options.bypasses_policies] == [None; 3]
        && options.password != Update::Keep
    {
        let user = if let RoleSpec::Named(name) = role { Some(name.clone()) } else { None };
        return Statement::User(UserStatement::Alter { user, password: options.password.clone(), role: Update::Keep });
    }
    Statement::Role(Box::new(statement))
}

fn spec(parser: &mut Parser<'_>) -> Result<RoleSpec, Wrong> {
    role_spec(parser).map_err(|_| Wrong::Expected("a name"))
}

fn specs(parser: &mut Parser<'_>) -> Result<Vec<RoleSpec>, Wrong> {
    parser.parse_comma_separated(role_spec).map_err(|_| Wrong::Expected("names"))
}

fn named(role: RoleSpec) -> Result<String, Wrong> {
    if let RoleSpec::Named(name) = role { Ok(name) } else { Err(Wrong::Expected("a name")) }
}

fn create(parser: &mut Parser<'_>, is_user: bool) -> Result<RoleStatement, Wrong> {
    let if_not_exists = takes(parser, "IF NOT EXISTS");
    let name = named(spec(parser)?)?;
    let mut options = options(parser, is_user)?;
    options.can_login.get_or_insert(is_user);
    Ok(RoleStatement::Create { name, if_not_exists, options })
}

fn alter(parser: &mut Parser<'_>, is_user: bool) -> Result<RoleStatement, Wrong> {
    let role = spec(parser)?;
    if takes(parser, "RENAME TO") {
        return Ok(RoleStatement::Rename { role: named(role)?, to: named(spec(parser)?)? });
    }
    for (words, revoke) in [("ADD USER", false), ("DROP USER", true)] {
        if takes(parser, words) {
            return Ok(RoleStatement::Members { role: named(role)?, revoke, members: specs(parser)? });
        }
    }
    if ["SET", "RESET", "IN DATABASE"].into_iter().any(|words| takes(parser, words)) {
        return Err(match is_user {
            true => Wrong::Expected("PASSWORD or ROLE"),
            false => Wrong::Unsupported("settings of a role are not supported; use SET in its sessions"),
        });
    }
    if end(parser).is_ok() {
        return Err(Wrong::Expected("an option"));
    }
    let options = options(parser, is_user)?;
    if !(options.in_roles.is_empty() && options.members.is_empty() && options.admins.is_empty()) {
        return Err(Wrong::Expected("no roles or members, which GRANT adds"));
    }
    Ok(RoleStatement::Alter { role, options })
}

fn drop_roles(parser: &mut Parser<'_>) -> Result<RoleStatement, Wrong> {
    let if_exists = takes(parser, "IF EXISTS");
    let roles = specs(parser)?.into_iter().map(named).collect::<Result<_, _>>()?;
    Ok(RoleStatement::Drop { roles, if_exists })
}

/// Takes a word, or the word after `NO`, unless it was given before.
fn switch(parser: &mut Parser<'_>, word: &str, value: &mut Option<bool>) -> bool {
    if value.is_some() {
        return false;
    }
    *value = if takes(parser, word) { Some(true) } else { takes(parser, &format!("NO{word}")).then_some(false) };
    value.is_some()
}

/// For a user, `ROLE` names one of read, write and admin. For a role it lists members, as in PostgreSQL.
fn options(parser: &mut Parser<'_>, is_user: bool) -> Result<RoleOptions, Wrong> {
    let mut all = RoleOptions {
        password: Update::Keep,
        role: Update::Keep,
        is_no_admin: false,
        can_login: None,
        inherits: None,
        bypasses_policies: None,
        in_roles: Vec::new(),
        members: Vec::new(),
        admins: Vec::new(),
    };
    let [mut is_admin, mut creates_roles, mut creates_databases, mut replicates] = [None; 4];
    takes(parser, "WITH");
    loop {
        let switches = [
            ("SUPERUSER", &mut is_admin),
            ("CREATEROLE", &mut creates_roles),
            ("CREATEDB", &mut creates_databases),
            ("REPLICATION", &mut replicates),
            ("LOGIN", &mut all.can_login),
            ("INHERIT", &mut all.inherits),
            ("BYPASSRLS", &mut all.bypasses_policies),
        ];
        if switches.into_iter().any(|(word, value)| switch(parser, word, value)) {
            continue;
        }
        if all.password == Update::Keep && (takes(parser, "PASSWORD") || takes(parser, "ENCRYPTED PASSWORD")) {
            all.password = users::new_password(parser)?;
        } else if takes(parser, "IN ROLE") || takes(parser, "IN GROUP") {
            all.in_roles.extend(specs(parser)?);
        } else if is_user && all.role == Update::Keep && takes(parser, "ROLE") {
            all.role = users::new_role(parser)?;
        } else if !is_user && (takes(parser, "ROLE") || takes(parser, "USER")) {
            all.members.extend(specs(parser)?);
        } else if !is_user && takes(parser, "ADMIN") {
            all.admins.extend(specs(parser)?);
        } else if takes(parser, "CONNECTION LIMIT") {
            if !(parser.consume_token(&Token::Minus) && parser.parse_literal_uint().is_ok_and(|limit| limit == 1)) {
                return Err(Wrong::Unsupported("CONNECTION LIMIT is not supported; use a workload class"));
            }
        } else if takes(parser, "VALID UNTIL") {
            if !users::string(parser)?.eq_ignore_ascii_case("infinity") {
                return Err(Wrong::Unsupported("VALID UNTIL is not supported for a password; an API key can expire"));
            }
        } else {
            break;
        }
    }
    if is_admin != Some(true) && [creates_roles, creates_databases, replicates].contains(&Some(true)) {
        return Err(Wrong::Unsupported("CREATEROLE, CREATEDB and REPLICATION are not supported without SUPERUSER"));
    }
    if let Update::Set(crate::statements::users::Password::Literal(password)) = &all.password
        && password.expose().starts_with("SCRAM-SHA-256$")
    {
        return Err(Wrong::Unsupported("a password that is hashed already is not supported; give the password itself"));
    }
    all.is_no_admin = is_admin == Some(false);
    if is_admin == Some(true) {
        all.role = Update::Set(Role::Admin);
    }
    Ok(all)
}

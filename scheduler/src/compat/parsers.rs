//! Parsers for single kinds of statements.
use ancho_common::{
    error::{Error, Result},
    sql_text::Verb,
};

use crate::statements::{
    grants::GrantStatement,
    snapshot_sql::SnapshotStatement,
    statement::Statement,
    users::{UserStatement, parse::refuse_explain},
};

/// Whether a text is a `COPY` statement, right or wrong.
#[must_use]
pub fn is_copy(sql: &str) -> bool {
    Verb::of(sql) == Verb::Copy
}

fn other_kind() -> Error {
    Error::internal("a statement was parsed as another kind")
}

impl UserStatement {
    /// Parses one; `None` for any other statement.
    pub fn parse(sql: &str) -> Option<Result<Self>> {
        let verb = Verb::of(sql);
        let is_released =
            matches!(verb, Verb::CreateUser | Verb::AlterUser | Verb::DropUser | Verb::CreateKey | Verb::DropKey);
        let is_one = is_released || (verb == Verb::Explain && refuse_explain(sql).is_err());
        is_one.then(|| match Statement::parse(sql)? {
            Statement::User(statement) => Ok(statement),
            Statement::Policy(_) => Err(Error::unsupported("this statement is about row policies")),
            Statement::Role(_) => Err(Error::unsupported("this statement is about roles")),
            _ => Err(other_kind()),
        })
    }
}

impl GrantStatement {
    /// Parses one; `None` for any other statement.
    pub fn parse(sql: &str) -> Option<Result<Self>> {
        matches!(Verb::of(sql), Verb::Grant | Verb::Revoke).then(|| match Statement::parse(sql)? {
            Statement::Grant(statement) => Ok(statement),
            _ => Err(other_kind()),
        })
    }
}

impl SnapshotStatement {
    /// Parses one; `None` for any other statement.
    pub fn parse(sql: &str) -> Option<Result<Self>> {
        let verbs = [Verb::CreateSnapshot, Verb::PinSnapshot, Verb::UnpinSnapshot, Verb::Restore];
        verbs.contains(&Verb::of(sql)).then(|| match Statement::parse(sql)? {
            Statement::Snapshot(statement) => Ok(statement),
            _ => Err(other_kind()),
        })
    }
}

//! A prepared statement: what its text asks for, decided once.
use std::sync::Arc;

use ancho_core::{
    error::Error,
    sql_text::{Text, Verb},
};

use super::{
    connection::Connection,
    copy::CopyStatement,
    cursor::{self, Declare, Fetch},
    failure::Result,
    parameters::{self, Parameters},
    portal::{Columns, FRONTEND},
    tag::Tag,
};
use crate::{
    block::{Deallocate, deallocates},
    handle::StatementHandle,
    metrics::{Measured, StatementMeter},
    positions::moved,
    service::StatementKind,
};

pub(super) enum Statement {
    Empty,
    /// For [`Block::control`](crate::block::Block::control).
    Control(String),
    Deallocate(Deallocate, String),
    Copy(Box<CopyStatement>),
    Sql(Planned),
    Declare(Declare, Planned),
    Fetch(Fetch, String),
    Close(Option<String>, String),
}

/// A statement that the scheduler runs.
pub(super) struct Planned {
    pub handle: StatementHandle,
    /// That of the handle, scanned once for all runs.
    pub text: Text,
    pub parameters: Parameters,
    /// `None` if it returns no rows.
    pub columns: Option<Arc<Columns>>,
    pub tag: Tag,
}

impl Statement {
    pub fn planned(&self) -> Option<&Planned> {
        match self {
            Self::Sql(planned) | Self::Declare(_, planned) => Some(planned),
            _ => None,
        }
    }

    /// Whether it runs in a transaction, rather than controlling one.
    pub fn is_transactional(&self) -> bool {
        !matches!(self, Self::Empty | Self::Control(_))
    }
}

impl Connection {
    /// `sql` is one statement, and `declared` has the OIDs of its first parameters. One of several begins a transaction.
    pub(super) async fn prepare(&mut self, sql: &str, declared: &[u32], is_one_of_several: bool) -> Result<Statement> {
        let verb = Verb::of(sql);
        if crate::script::controls_block(verb, sql) {
            return Ok(Statement::Control(sql.to_owned()));
        }
        self.block.check()?;
        if is_one_of_several {
            self.begin_implicit().await?;
        }
        let own = match verb {
            Verb::Deallocate => deallocates(sql).map(|which| Statement::Deallocate(which, sql.to_owned())),
            Verb::Copy => self.statements().checked(sql, CopyStatement::parse(sql))?.map(Box::new).map(Statement::Copy),
            Verb::Fetch | Verb::Move => {
                let fetch = self.statements().checked(sql, cursor::fetch(sql, verb == Verb::Move))?;
                Some(Statement::Fetch(fetch, sql.to_owned()))
            }
            Verb::Close => Some(Statement::Close(self.statements().checked(sql, cursor::close(sql))?, sql.to_owned())),
            Verb::Declare => {
                let (declare, query) = self.statements().checked(sql, cursor::declare(sql))?;
                let planned = self.plan(query, declared).await.map_err(|mut failure| {
                    failure.cause = moved(failure.cause, query, sql, |at| at + sql.len() - query.len());
                    failure
                })?;
                if planned.handle.kind != StatementKind::Query {
                    let error = Error::unsupported("a cursor needs a query that changes nothing");
                    return self.statements().checked(sql, Err(error.into()));
                }
                Some(Statement::Declare(declare, planned))
            }
            _ => None,
        };
        match own {
            Some(statement) => Ok(statement),
            None => self.plan(sql, declared).await.map(Statement::Sql),
        }
    }

    async fn plan(&mut self, sql: &str, declared: &[u32]) -> Result<Planned> {
        let (statements, transaction) = (self.statements(), self.block.transaction());
        let meter = StatementMeter::start(FRONTEND, Measured::Prepare);
        let work = Box::pin(async { meter.finish(parameters::prepare(&statements, sql, declared, transaction).await) });
        let (prepared, parameters) = self.wire.unless_cancelled(&self.cancel.token, work).await?;
        let (handle, schema) = (prepared.handle, prepared.schema);
        let columns =
            (handle.kind == StatementKind::Query || !schema.fields().is_empty()).then(|| Columns::new(schema));
        Ok(Planned {
            tag: Tag::of(&handle.sql, handle.kind),
            text: Text::new(&handle.sql),
            handle,
            parameters,
            columns,
        })
    }

    /// The columns that a statement returns.
    pub(super) fn columns(&mut self, statement: &Statement) -> Option<Arc<Columns>> {
        match statement {
            Statement::Sql(planned) => planned.columns.clone(),
            Statement::Fetch(fetch, _) if !fetch.discards => self.portals.get(&fetch.name).ok()?.columns.clone(),
            _ => None,
        }
    }
}

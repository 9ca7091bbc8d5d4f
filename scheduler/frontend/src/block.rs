//! The transaction block of a connection whose client begins and ends transactions with SQL.
use ancho_core::{
    error::{Condition, Error, Result},
    sql_text::{TransactionWord, Verb, significant, transaction_word},
};

pub(crate) use crate::session::commands::{Deallocate, deallocates};
use crate::{
    caller::RequestId,
    session::commands::{SessionCommand, failed_transaction},
    statements::Statements,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    Idle,
    Open,
    Failed,
}

/// Dropping it rolls an open transaction back.
#[derive(Default)]
pub(crate) struct Block(Option<Open>);

struct Open {
    id: String,
    statements: Statements,
    /// It began with `BEGIN`, and not because a request has several statements.
    is_explicit: bool,
    has_failed: bool,
}

impl Block {
    pub(crate) fn status(&self) -> Status {
        self.0.as_ref().map_or(Status::Idle, |open| if open.has_failed { Status::Failed } else { Status::Open })
    }

    pub(crate) fn is_explicit(&self) -> bool {
        self.0.as_ref().is_some_and(|open| open.is_explicit)
    }

    pub(crate) fn transaction(&self) -> Option<String> {
        self.0.as_ref().map(|open| open.id.clone())
    }

    /// Begins a transaction, unless one is open.
    pub(crate) async fn begin_implicit(&mut self, statements: &Statements) -> Result<()> {
        if self.0.is_none() {
            let id = statements.service.begin(statements.context()).await?;
            self.0 = Some(Open { id, statements: statements.clone(), is_explicit: false, has_failed: false });
        }
        Ok(())
    }

    /// Ends a transaction that did not begin with `BEGIN`.
    pub(crate) async fn end_implicit(&mut self, statements: &Statements) -> Result<()> {
        if self.is_explicit() { Ok(()) } else { self.end(statements, true).await.map(drop) }
    }

    pub(crate) fn fail(&mut self) {
        if let Some(open) = &mut self.0 {
            open.has_failed = true;
        }
    }

    /// Refuses to go on after a failure.
    pub(crate) fn check(&self) -> Result<()> {
        if self.status() == Status::Failed { Err(failed_transaction()) } else { Ok(()) }
    }

    /// Runs a statement that controls the transaction, and returns its command tag.
    pub(crate) async fn control(&mut self, statements: &Statements, sql: &str) -> Result<&'static str> {
        let notices = &statements.context().notices;
        match transaction_word(sql) {
            Some((TransactionWord::Begin, modes)) => {
                self.check()?;
                if self.is_explicit() {
                    notices.warn_as("25001", "a transaction is open already");
                }
                self.begin_implicit(statements).await?;
                if let Some(modes) = modes {
                    statements.update_text(&modes, self.transaction(), RequestId::default()).await?;
                }
                if let Some(open) = &mut self.0 {
                    open.is_explicit = true;
                }
                Ok(if Verb::of(sql) == Verb::Begin { "BEGIN" } else { "START TRANSACTION" })
            }
            Some((word, _)) => {
                if !self.is_explicit() {
                    notices.warn_as("25P01", "no transaction is open");
                }
                self.end(statements, word == TransactionWord::Commit).await
            }
            None => self.run_command(statements, sql).await,
        }
    }

    async fn run_command(&mut self, statements: &Statements, sql: &str) -> Result<&'static str> {
        let explicit = self.transaction().filter(|_| self.is_explicit());
        let (tag, transaction) = match statements.checked(sql, SessionCommand::parse(sql).transpose())? {
            Some(SessionCommand::RollBackTo(_)) => ("ROLLBACK", explicit),
            Some(SessionCommand::Savepoint(_)) => self.check().map(|()| ("SAVEPOINT", explicit))?,
            Some(SessionCommand::Release(_)) => self.check().map(|()| ("RELEASE", explicit))?,
            Some(_) => self.check().map(|()| ("DISCARD ALL", self.transaction()))?,
            None if significant(sql).any(|token| token.is("chain") || token.is("prepared")) => {
                let error = Error::unsupported("chained and prepared transactions are not supported");
                return statements.checked(sql, Err(error));
            }
            None => {
                let text = format!("syntax error after {}", Verb::of(sql).keywords());
                return statements.checked(sql, Err(Error::invalid(text).with(Condition::Syntax)));
            }
        };
        statements.update_text(sql, transaction, RequestId::default()).await?;
        if let Some(open) = &mut self.0 {
            open.has_failed = false;
        }
        Ok(tag)
    }

    async fn end(&mut self, statements: &Statements, commits: bool) -> Result<&'static str> {
        let commits = commits && self.status() != Status::Failed;
        match self.0.take() {
            Some(open) if commits => statements.commit(open.id, RequestId::default()).await?,
            Some(open) => statements.roll_back(open.id).await?,
            None => {}
        }
        Ok(if commits { "COMMIT" } else { "ROLLBACK" })
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        if let (Some(Open { id, statements, .. }), Ok(runtime)) = (self.0.take(), tokio::runtime::Handle::try_current())
        {
            runtime.spawn(async move { statements.roll_back(id).await });
        }
    }
}

//! Runs a `DO` block in a transaction. Each of its statements goes to the service as if the client had sent it.
mod conditions;
mod parse;

use std::{
    ops::ControlFlow,
    sync::atomic::{AtomicBool, Ordering},
};

use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    sql_text::{self, Verb},
};
use arrow::{array::Array, util::display::array_value_to_string};
use futures::{TryStreamExt, future::BoxFuture};

use self::parse::{Block, Level, Raise, Step};
use crate::{caller::RequestId, handle::StatementHandle, service::StatementKind, statements::Statements};

/// `Break` after `RETURN`.
type Flow = ControlFlow<()>;

/// A parsed `DO` statement.
pub(crate) struct DoBlock(Block);

impl DoBlock {
    pub(crate) fn parse(sql: &str) -> Result<Self> {
        parse::parse(sql).map(Self)
    }

    pub(crate) async fn run(&self, statements: &Statements, transaction: &str) -> Result<()> {
        let found = AtomicBool::new(false);
        let run = Run { statements, transaction, savepoints: 0, handled: None, found: &found };
        // The position would be in an inner statement.
        run.block(&self.0).await.map(drop).map_err(|error| error.at_position(None))
    }
}

#[derive(Clone, Copy)]
struct Run<'a> {
    statements: &'a Statements,
    transaction: &'a str,
    /// Those of the blocks around this one.
    savepoints: usize,
    /// The error whose handler is running.
    handled: Option<&'a Error>,
    /// Whether the last `PERFORM` or write had a row.
    found: &'a AtomicBool,
}

impl<'a> Run<'a> {
    fn block(self, block: &'a Block) -> BoxFuture<'a, Result<Flow>> {
        Box::pin(async move {
            if block.handlers.is_empty() {
                return self.steps(&block.steps).await;
            }
            self.savepoint("SAVEPOINT").await?;
            let error = match (Run { savepoints: self.savepoints + 1, ..self }).steps(&block.steps).await {
                Ok(flow) => return self.savepoint("RELEASE").await.map(|()| flow),
                Err(error) => error,
            };
            // A cancellation or a timeout cannot be caught.
            let catches =
                |state: &String| error.sqlstate().starts_with(state.as_str()) && !error.sqlstate().starts_with("57");
            let handler = block.handlers.iter().find(|(states, _)| states.iter().any(catches));
            let Some((_, steps)) = handler else { return Err(error) };
            if self.savepoint("ROLLBACK TO").await.is_err() {
                return Err(error);
            }
            self.savepoint("RELEASE").await?;
            let Run { statements, transaction, savepoints, found, .. } = self;
            Run { statements, transaction, savepoints, handled: Some(&error), found }.steps(steps).await
        })
    }

    fn steps(self, steps: &'a [Step]) -> BoxFuture<'a, Result<Flow>> {
        Box::pin(async move {
            for step in steps {
                if self.step(step).await?.is_break() {
                    return Ok(Flow::Break(()));
                }
            }
            Ok(Flow::Continue(()))
        })
    }

    async fn step(self, step: &'a Step) -> Result<Flow> {
        match step {
            Step::Sql(sql) => {
                let has_rows = self.execute(sql).await?;
                if matches!(
                    Verb::of(sql),
                    Verb::Select | Verb::With | Verb::Insert | Verb::Update | Verb::Delete | Verb::Merge
                ) {
                    self.found.store(has_rows, Ordering::Relaxed);
                }
            }
            Step::Execute(expression) => {
                let null = || Error::invalid("the argument of EXECUTE is NULL").with(Condition::BadArgument);
                let text = self.value(expression).await?.ok_or_else(null)?;
                for sql in sql_text::statements(&text) {
                    self.execute(sql).await?;
                }
            }
            Step::Block(block) => return self.block(block).await,
            Step::If(branches, otherwise) => {
                for (condition, steps) in branches {
                    match self.value(condition).await?.as_deref() {
                        Some("true" | "t" | "1") => return self.steps(steps).await,
                        Some("false" | "f" | "0") | None => {}
                        Some(_) => {
                            return Err(Error::invalid("the condition of IF is no boolean").with(Condition::BadCast));
                        }
                    }
                }
                return self.steps(otherwise).await;
            }
            Step::Raise(raise) => self.raise(raise).await?,
            Step::RaiseAgain => {
                let outside = || Error::invalid("RAISE without a message needs a handler").with(Condition::Syntax);
                return Err(self.handled.cloned().unwrap_or_else(outside));
            }
            Step::Return => return Ok(Flow::Break(())),
        }
        Ok(Flow::Continue(()))
    }

    async fn raise(self, raise: &Raise) -> Result<()> {
        let mut text = String::new();
        for (at, piece) in raise.pieces.iter().enumerate() {
            text.push_str(piece);
            let Some(argument) = raise.arguments.get(at) else { break };
            let value = match (argument.to_ascii_lowercase().as_str(), self.handled) {
                ("sqlerrm", Some(error)) => Some(error.message.clone()),
                ("sqlstate", Some(error)) => Some(error.sqlstate().to_owned()),
                _ => self.value(argument).await?,
            };
            text.push_str(value.as_deref().unwrap_or("<NULL>"));
        }
        let notices = &self.statements.context().notices;
        match raise.level {
            Level::Log => {}
            Level::Notice => notices.add(text),
            Level::Warning => notices.warn(text),
            Level::Exception => return Err(Error::invalid(text).with(Condition::Raised)),
        }
        Ok(())
    }

    /// The service with the settings that earlier statements have made.
    fn current(self) -> Statements {
        self.statements.for_request(self.statements.context().with_current_settings())
    }

    async fn savepoint(self, verb: &str) -> Result<()> {
        let (sql, statements) = (format!("{verb} ancho_do_{}", self.savepoints), self.current());
        statements.update_text(&sql, Some(self.transaction.to_owned()), RequestId::default()).await.map(drop)
    }

    async fn prepare(self, statements: &Statements, sql: &str) -> Result<StatementHandle> {
        let verb = Verb::of(sql);
        if verb == Verb::Do || crate::script::controls_block(verb, sql) {
            return Err(Error::unsupported(format!("{} is not supported in a DO block", verb.keywords())));
        }
        let prepared = unless_cancelled(statements, statements.prepare(sql, Some(self.transaction.to_owned()))).await?;
        if !prepared.handle.wanted.fields().is_empty() {
            return Err(Error::invalid("a DO block has no parameters").with(Condition::UnboundParameter));
        }
        Ok(prepared.handle)
    }

    /// Runs a statement, and discards its rows. Returns whether it has returned or changed any.
    async fn execute(self, sql: &str) -> Result<bool> {
        let statements = self.current();
        let handle = self.prepare(&statements, sql).await?;
        if handle.kind == StatementKind::Update {
            return statements.update(handle, RequestId::default()).await.map(|count| count > 0);
        }
        let discard = async {
            let (mut rows, mut has_rows) = (statements.run(handle).await?.rows, false);
            while let Some(batch) = rows.try_next().await? {
                has_rows |= batch.num_rows() > 0;
            }
            Ok(has_rows)
        };
        unless_cancelled(&statements, discard).await
    }

    /// The value of an expression as text.
    async fn value(self, expression: &str) -> Result<Option<String>> {
        let statements = self.current();
        let expression = with_found(expression, self.found.load(Ordering::Relaxed));
        let handle = self.prepare(&statements, &format!("SELECT {expression}")).await?;
        if handle.kind != StatementKind::Query {
            return Err(Error::unsupported("INTO is not supported in a DO block"));
        }
        let read = async {
            let (mut rows, mut value, mut count) = (statements.run(handle).await?.rows, None, 0);
            while let Some(batch) = rows.try_next().await? {
                count += batch.num_rows();
                let ([column], 0 | 1) = (batch.columns(), count) else {
                    return Err(Error::invalid("an expression has several values").with(Condition::TooManyRows));
                };
                if column.logical_null_count() < column.len() {
                    value = Some(array_value_to_string(column, 0).map_err(|e| Error::internal(e.to_string()))?);
                }
            }
            Ok(value)
        };
        unless_cancelled(&statements, read).await
    }
}

/// The expression with the value of `FOUND`. From its first query on, that name is a column's.
fn with_found(expression: &str, found: bool) -> String {
    let tokens = sql_text::significant(expression).take_while(|token| !(token.is("select") || token.is("from")));
    let starts = Vec::from_iter(tokens.filter(|token| token.is("found")).map(|token| token.start));
    let mut text = expression.to_owned();
    for start in starts.into_iter().rev() {
        text.replace_range(start..start + "found".len(), if found { "true" } else { "false" });
    }
    text
}

/// An update notices a cancel request itself.
async fn unless_cancelled<T>(statements: &Statements, work: impl Future<Output = Result<T>>) -> Result<T> {
    let Some(cancel) = &statements.cancel else { return work.await };
    let cancelled = || Err(Error::new(ErrorKind::Cancelled, "the client cancelled the statement"));
    cancel.run_until_cancelled(work).await.unwrap_or_else(cancelled)
}

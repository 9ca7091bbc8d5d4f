//! The messages of a session: simple and extended queries, and the implicit transactions around them.
use std::sync::Arc;

use ancho_core::{
    clock::now_ms,
    error::{Condition, Error, ErrorKind},
    identity::Identity,
    postgres::Format,
    sql_text,
};
use metrics::{Gauge, gauge};
use pgwire::messages::{
    PgWireFrontendMessage as Frontend,
    data::ParameterDescription,
    extendedquery::{Bind, BindComplete, CloseComplete, Execute, Parse, ParseComplete, PortalSuspended},
    response::{CommandComplete, EmptyQueryResponse, NoticeResponse, ReadyForQuery, TransactionStatus},
};

use super::{
    Server,
    cancel::CancelKey,
    execute::End,
    failure::{Failure, PROTOCOL_VIOLATION, Result, SHUTDOWN, SYNTAX, fields},
    named::{Named, PORTALS, STATEMENTS},
    portal::{Lifetime, Portal, State, describe},
    startup,
    statement::Statement,
    wire::Wire,
};
use crate::{
    block::{Block, Status},
    request::{Principal, RequestContext},
    session::{Session, Settings, activity::Phase},
    statements::Statements,
};

pub(super) const CONNECTIONS: &str = "ancho_postgres_connections";

const QUERY: u8 = b'Q';
const SYNC: u8 = b'S';
const TERMINATE: u8 = b'X';

pub(super) struct Connection {
    server: Arc<Server>,
    context: RequestContext,
    pub wire: Wire,
    pub cancel: CancelKey,
    pub block: Block,
    /// Each with the length of its text.
    pub prepared: Named<(Arc<Statement>, usize)>,
    pub portals: Named<Portal>,
    pub savepoints: Vec<String>,
    /// The settings as the client knows them.
    reported: Option<Settings>,
}

struct Counted(Gauge);

impl Drop for Counted {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

impl Connection {
    pub fn new(server: Arc<Server>, wire: Wire, context: RequestContext) -> Self {
        let cancel = CancelKey::new(server.cancels.clone(), context.session.as_ref());
        let (prepared, portals) = (Named::new(STATEMENTS), Named::new(PORTALS));
        Self {
            server,
            context,
            wire,
            cancel,
            block: Block::default(),
            prepared,
            portals,
            savepoints: Vec::new(),
            reported: None,
        }
    }

    pub async fn serve(mut self) {
        let counted = Counted(gauge!(CONNECTIONS));
        counted.0.increment(1.0);
        self.server.statements.service.list_session(&self.context);
        let session = self.context.session.clone().unwrap_or_default();
        let ended = session.watch_end();
        let outcome = tokio::select! {
            biased;
            () = ended.cancelled() => Ok(()),
            outcome = self.round_trips() => outcome,
        };
        let terminated = session.termination().cloned().map(Failure::from);
        let failure = terminated.or(outcome.err()).unwrap_or_else(Failure::disconnected);
        drop((self.portals, self.block));
        self.wire.close(failure).await;
    }

    async fn round_trips(&mut self) -> Result<()> {
        // A token of its own, so that the connections share no lock.
        let stop = self.server.stop.child_token();
        self.wire.send(self.cancel.message())?;
        loop {
            self.ready().await?;
            let first = stop.run_until_cancelled(self.next_request()).await;
            if first.ok_or_else(|| Failure::new(SHUTDOWN, "the scheduler is stopping; connect again"))?? == TERMINATE {
                return Ok(());
            }
            self.enter(Phase::Active);
            self.round_trip().await?;
        }
    }

    /// Waits for the first message of a request, as long as the session may be idle.
    async fn next_request(&mut self) -> Result<u8> {
        let in_transaction = self.block.status() != Status::Idle;
        let Some(limit) = self.reported.as_ref().and_then(|settings| settings.idle_timeout(in_transaction)) else {
            return self.wire.peek().await;
        };
        tokio::time::timeout(limit, self.wire.peek()).await.unwrap_or_else(|_| {
            let (name, state) = match in_transaction {
                true => ("idle_in_transaction_session_timeout", Condition::IdleInTransaction),
                false => ("idle_session_timeout", Condition::IdleSession),
            };
            let text = format!("the session was idle for longer than its {name} of {limit:?}");
            Err(Error::new(ErrorKind::Deadline, text).with(state).into())
        })
    }

    fn enter(&self, phase: Phase) {
        if let Some(session) = &self.context.session {
            session.change_activity(|activity| activity.enter(phase));
        }
    }

    /// Shows a statement such as `BEGIN` in `pg_stat_activity`.
    pub(super) fn note_control(&self, tag: &'static str) {
        if let Some(session) = &self.context.session {
            let has_ended = self.block.status() == Status::Idle;
            session.change_activity(|activity| {
                activity.control = Some((tag, now_ms()));
                activity.transaction_ms.take_if(|_| has_ended);
            });
        }
    }

    /// Handles the messages up to a Query or Sync. After an error, all up to the Sync are skipped.
    async fn round_trip(&mut self) -> Result<()> {
        let mut has_failed = false;
        self.cancel.reset();
        loop {
            let was_idle = !self.wire.has_input();
            let message_type = self.wire.peek().await?;
            if was_idle {
                self.cancel.reset();
            }
            let is_last = message_type == SYNC || (message_type == QUERY && !has_failed);
            let outcome = match self.wire.receive().await {
                Ok(Frontend::Terminate(_)) => return Err(Failure::disconnected()),
                Err(failure) if failure.is_fatal => return Err(failure),
                _ if has_failed => Ok(()),
                Ok(message) => self.handle(message).await,
                Err(failure) => Err(failure),
            };
            if let Err(failure) = outcome {
                has_failed = true;
                self.fail(failure)?;
                if !is_last {
                    // A Flush that follows is skipped too.
                    self.wire.flush().await?;
                }
            }
            if is_last {
                return self.end_implicit(!has_failed).await.or_else(|failure| self.fail(failure));
            }
            self.wire.flush_if_full().await?;
        }
    }

    async fn handle(&mut self, message: Frontend) -> Result<()> {
        match message {
            Frontend::Query(query) => Box::pin(self.query(&query.query)).await,
            Frontend::Parse(parse) => self.parse(parse).await,
            Frontend::Bind(bind) => {
                let (statement, bytes) = self.prepared.get(bind.statement_name.as_deref().unwrap_or_default())?.clone();
                self.bind(statement, bytes, bind)?;
                self.wire.send(BindComplete::new())
            }
            Frontend::Describe(what) => self.describe(what.target_type, &what.name.unwrap_or_default()),
            Frontend::Execute(execute) => self.execute(execute).await,
            Frontend::Close(what) => {
                match what.target_type {
                    b'S' => self.prepared.remove(&what.name.unwrap_or_default()),
                    b'P' => self.portals.remove(&what.name.unwrap_or_default()),
                    _ => return Err(Failure::malformed("Close takes a statement or a portal")),
                }
                self.wire.send(CloseComplete::new())
            }
            Frontend::Flush(_) => self.wire.flush().await,
            // The data of a COPY that has failed may still arrive.
            Frontend::Sync(_) | Frontend::CopyData(_) | Frontend::CopyDone(_) | Frontend::CopyFail(_) => Ok(()),
            _ => Err(Failure::malformed("it is not expected after the login")),
        }
    }

    async fn query(&mut self, text: &str) -> Result<()> {
        self.prepared.remove("");
        self.portals.remove("");
        let all = sql_text::statements(text);
        if all.is_empty() {
            return self.complete(End::Empty);
        }
        for (at, sql) in all.iter().enumerate() {
            self.confirm_user()?;
            let located = |failure: Failure| failure.located(text, sql.trim());
            let statement = self.prepare(sql.trim(), &[], all.len() > 1).await.map_err(located)?;
            let formats: Vec<i16> = match &statement {
                Statement::Fetch(fetch, _) if self.portals.contains(&fetch.name) => {
                    self.portals.get(&fetch.name)?.formats.iter().map(|f| f.code()).collect()
                }
                _ => Vec::new(),
            };
            self.bind(Arc::new(statement), 0, Bind::new(None, None, Vec::new(), Vec::new(), formats))?;
            if self.portals.get("")?.columns.is_some() {
                self.describe(b'P', "")?;
            }
            let end = self.run("", u64::MAX).await.map_err(located)?;
            if at + 1 == all.len() {
                // A failed commit takes the place of the last tag.
                self.end_implicit(true).await?;
            }
            self.complete(end)?;
            self.wire.flush_if_full().await?;
        }
        Ok(())
    }

    async fn parse(&mut self, parse: Parse) -> Result<()> {
        self.confirm_user()?;
        if parse.name.is_none() {
            self.prepared.remove("");
        }
        let all = sql_text::statements(&parse.query);
        let statement = match all[..] {
            [] => Statement::Empty,
            [sql] => self
                .prepare(sql.trim(), &parse.type_oids, false)
                .await
                .map_err(|failure| failure.located(&parse.query, sql.trim()))?,
            _ => {
                let failure = Failure::new(SYNTAX, "a prepared statement cannot have several statements");
                return self.statements().checked(&parse.query, Err(failure));
            }
        };
        let bytes = parse.query.len() + size_of_val(parse.type_oids.as_slice());
        self.prepared.insert(parse.name.unwrap_or_default(), (Arc::new(statement), bytes), bytes)?;
        self.wire.send(ParseComplete::new())
    }

    /// `bytes` is the size of the statement.
    fn bind(&mut self, statement: Arc<Statement>, bytes: usize, bind: Bind) -> Result<()> {
        if statement.is_transactional() {
            self.block.check()?;
        }
        let (codes, values) = (&bind.parameter_format_codes, &bind.parameters);
        let handle = match statement.planned() {
            Some(planned) => {
                Some(Box::new(planned.parameters.bind(&self.statements(), planned.handle.clone(), codes, values)?))
            }
            None if values.is_empty() => None,
            None => return Err(Failure::new(PROTOCOL_VIOLATION, "this statement takes no parameters")),
        };
        let columns = self.columns(&statement);
        let formats = match &columns {
            Some(columns) => Format::of_codes(&bind.result_column_format_codes, columns.schema.fields().len())?,
            None => Vec::new(),
        };
        let bytes = bytes + values.iter().flatten().map(|value| value.len()).sum::<usize>();
        let portal = Portal {
            columns,
            formats,
            state: State::Bound(statement, handle),
            lifetime: Lifetime::Transaction,
            depth: self.savepoints.len(),
        };
        self.portals.insert(bind.portal_name.unwrap_or_default(), portal, bytes)
    }

    fn describe(&mut self, target: u8, name: &str) -> Result<()> {
        match target {
            b'S' => {
                let statement = Arc::clone(&self.prepared.get(name)?.0);
                let types = statement.planned().map(|planned| planned.parameters.oids()).unwrap_or_default();
                self.wire.send(ParameterDescription::new(types))?;
                let columns = self.columns(&statement);
                describe(&mut self.wire, columns.as_deref(), &[])
            }
            b'P' => {
                let portal = self.portals.get(name)?;
                describe(&mut self.wire, portal.columns.as_deref(), &portal.formats)
            }
            _ => Err(Failure::malformed("Describe takes a statement or a portal")),
        }
    }

    async fn execute(&mut self, execute: Execute) -> Result<()> {
        self.confirm_user()?;
        let name = execute.name.unwrap_or_default();
        if !matches!(&self.portals.get(&name)?.state, State::Bound(statement, _) if !statement.is_transactional()) {
            self.block.check()?;
            // A statement alone commits by itself, which keeps its short path. The wait is safe: no answer is due yet.
            if self.block.status() == Status::Idle && self.wire.peek().await? != SYNC {
                self.begin_implicit().await?;
            }
        }
        let most = u64::try_from(execute.max_rows).ok().filter(|most| *most > 0).unwrap_or(u64::MAX);
        let end = self.run(&name, most).await?;
        self.complete(end)
    }

    /// The service for the next statement.
    pub fn statements(&self) -> Statements {
        self.server.statements.for_postgres(self.context.with_current_settings(), self.cancel.token.clone())
    }

    pub fn settings(&self) -> Settings {
        self.context.session.as_ref().map(Session::settings).unwrap_or_default()
    }

    /// A login lasts as long as its connection, so its credential and role may have changed.
    fn confirm_user(&mut self) -> Result<()> {
        if let (Some(authenticator), Principal::User(user)) = (&self.server.authenticator, &mut self.context.principal)
        {
            let role = authenticator.current_role(user).map_err(|error| Failure::from(error).fatal())?;
            if role != user.role {
                *user = Arc::new(Identity { role, ..user.as_ref().clone() });
            }
        }
        Ok(())
    }

    pub async fn begin_implicit(&mut self) -> Result<()> {
        let statements = self.statements();
        Ok(Box::pin(self.block.begin_implicit(&statements)).await?)
    }

    async fn end_implicit(&mut self, has_succeeded: bool) -> Result<()> {
        let mut ended = Ok(());
        if self.block.status() != Status::Idle {
            let statements = self.statements();
            ended = Box::pin(self.block.end_implicit(&statements)).await;
        }
        self.close_portals_if_idle(has_succeeded && ended.is_ok());
        Ok(ended?)
    }

    pub fn close_portals_if_idle(&mut self, has_committed: bool) {
        if self.block.status() == Status::Idle {
            self.savepoints.clear();
            self.portals.retain(|portal| {
                portal.depth = 0;
                if has_committed && portal.lifetime == Lifetime::SessionIfCommitted {
                    portal.lifetime = Lifetime::Session;
                }
                portal.lifetime == Lifetime::Session
            });
        }
    }

    fn complete(&mut self, end: End) -> Result<()> {
        self.send_notices()?;
        match end {
            End::Complete(tag) => self.wire.send(CommandComplete::new(tag)),
            End::Suspended => self.wire.send(PortalSuspended::new()),
            End::Empty => self.wire.send(EmptyQueryResponse::new()),
        }
    }

    /// Tells the client, unless the failure ends the connection.
    fn fail(&mut self, failure: Failure) -> Result<()> {
        if failure.is_fatal {
            return Err(failure);
        }
        self.block.fail();
        self.cancel.reset();
        self.send_notices()?;
        self.wire.send(failure.response())
    }

    fn send_notices(&mut self) -> Result<()> {
        for notice in self.context.notices.take_with_severity() {
            if self.settings().wants_notice(notice.warning.is_some()) {
                let (severity, sqlstate) = notice.warning.map_or(("NOTICE", "00000"), |state| ("WARNING", state));
                self.wire.send(NoticeResponse::new(fields(severity, sqlstate, &notice.text)))?;
            }
        }
        Ok(())
    }

    async fn ready(&mut self) -> Result<()> {
        self.send_notices()?;
        let settings = self.settings();
        if self.reported.as_ref() != Some(&settings) {
            for change in startup::changes(self.reported.as_ref(), &settings) {
                self.wire.send(change)?;
            }
            self.reported = Some(settings);
        }
        let (status, phase) = match self.block.status() {
            Status::Idle => (TransactionStatus::Idle, Phase::Idle),
            Status::Open => (TransactionStatus::Transaction, Phase::InTransaction),
            Status::Failed => (TransactionStatus::Error, Phase::InFailedTransaction),
        };
        self.enter(phase);
        self.wire.send(ReadyForQuery::new(status))?;
        self.wire.flush().await
    }
}

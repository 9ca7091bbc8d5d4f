//! Statements as both front ends run them: placeholders numbered, parameters bound row by row, rows in edge types.
mod do_block;

use std::{borrow::Borrow, sync::Arc, time::Duration};

use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    notice::Notices,
    source::remote::cdc::Push,
    sql_text::{Text, Verb},
};
use arrow::{
    array::{Int64Array, RecordBatch, RecordBatchOptions, new_null_array},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use self::do_block::DoBlock;
use super::{
    binding::{announced_parameters, fit_in_zone, parameters_in_zone, parameters_without_zone},
    caller::{Caller, RequestId},
    edge::{announced_schema, edge_stream, keeping_origins},
    handle::StatementHandle,
    named,
    parts::LocatedPart,
    request::RequestContext,
    returned::ReturnedRows,
    script::Script,
    service::{Ingest, Operation, Outcome, PreparedStatement, QueryStream, Request, Service, StatementKind},
    session::prepared::expanded,
    split::{encoded_bytes, split_batch},
};

/// Rows on their way to a client, all of exactly `schema`.
pub struct EdgeRows {
    /// What was announced.
    pub schema: SchemaRef,
    /// The rows, in slices of bounded size. Dropping it cancels the query.
    pub rows: BoxStream<'static, Result<RecordBatch>>,
}

/// A prepared statement as a client gets it.
pub struct Prepared {
    /// To run it by.
    pub handle: StatementHandle,
    /// Columns of the result in edge types; none for an update without `RETURNING`.
    pub schema: SchemaRef,
    /// One field per parameter, in edge types.
    pub parameters: SchemaRef,
}

/// The service seen through the rules that hold for every front end.
#[derive(Clone)]
pub struct Statements {
    pub(crate) service: Arc<dyn Service>,
    /// Aim for the encoded size of one slice of rows.
    slice_bytes: usize,
    context: RequestContext,
    /// Stops a write before its commit.
    pub(crate) cancel: Option<CancellationToken>,
    /// Then `?` is an operator, not a placeholder, and prepared statements have the origins of their columns.
    is_for_postgres: bool,
    /// Why a write outside a transaction is refused, if it is.
    pub(crate) autocommit_refusal: Option<&'static str>,
}

impl Statements {
    /// Runs statements on `service`, rows in slices of about `slice_bytes`.
    pub(crate) fn over(service: Arc<dyn Service>, slice_bytes: usize, context: RequestContext) -> Self {
        Self { service, slice_bytes, context, cancel: None, is_for_postgres: false, autocommit_refusal: None }
    }

    /// The same for one request: every call of the service carries its context.
    #[must_use]
    pub fn for_request(&self, context: RequestContext) -> Self {
        Self { service: Arc::clone(&self.service), context, cancel: self.cancel.clone(), ..*self }
    }

    /// The same for a statement on the PostgreSQL port.
    pub(crate) fn for_postgres(&self, context: RequestContext, cancel: CancellationToken) -> Self {
        Self { cancel: Some(cancel), is_for_postgres: true, ..self.for_request(context) }
    }

    /// The context of the request.
    #[must_use]
    pub fn context(&self) -> &RequestContext {
        &self.context
    }

    fn caller(&self, request: RequestId) -> (Caller, DropGuard) {
        let (caller, here) = Caller::until(request, self.cancel.as_ref());
        (caller.with_context(self.context.clone()), here)
    }

    pub(crate) async fn push_changes(&self, dataset: String, push: Push) -> Result<usize> {
        self.service.push_changes(&self.context, dataset, push).await
    }

    pub(crate) async fn action(&self, name: &str, body: Bytes) -> Result<Bytes> {
        self.service.action(&self.context, name, body).await
    }

    /// The outcome of a front end's own check of a statement. A refusal is listed, as those of the service are.
    pub(crate) fn checked<T, E: Borrow<Error>>(&self, sql: &str, outcome: Result<T, E>) -> Result<T, E> {
        outcome.inspect_err(|error| self.service.list_refusal(&self.context, sql, E::borrow(error)))
    }

    async fn execute(
        &self,
        operation: Operation,
        sql: &Text,
        transaction: Option<&str>,
        parameters: Option<&RecordBatch>,
    ) -> Result<Outcome> {
        // A part of a result reads no temporary table, and any scheduler may serve it.
        if let Some(session) = self.context.session.as_ref().filter(|_| self.context.part.is_none()) {
            self.checked(sql, session.check_whole(!self.context.is_probe))?;
        }
        self.service.execute(Request { context: &self.context, transaction, sql, parameters }, operation).await
    }

    async fn plan(
        &self,
        sql: &Text,
        transaction: Option<&str>,
        row: Option<&RecordBatch>,
    ) -> Result<PreparedStatement> {
        self.execute(Operation::Prepare, sql, transaction, row).await?.prepared()
    }

    async fn query(&self, sql: &Text, transaction: Option<&str>, row: Option<&RecordBatch>) -> Result<QueryStream> {
        self.execute(Operation::Query, sql, transaction, row).await?.rows()
    }

    /// Plans a statement without effect.
    ///
    /// # Errors
    /// As [`Service::execute`].
    pub async fn prepare(&self, sql: &str, transaction: Option<String>) -> Result<Prepared> {
        let full = self.checked(sql, expanded(sql, self.context.session.as_ref()))?;
        let (is_expanded, sql) = (*full != *sql, &*full);
        let (sql, names) = if self.is_for_postgres {
            (Text::new(sql), Vec::new())
        } else {
            self.checked(sql, Text::new(sql).numbered().and_then(named::numbered))?
        };
        if transaction.is_none()
            && let Some(script) = self.checked(&sql, Script::of_several(&sql))?
        {
            let (handle, none) =
                (StatementHandle::plain(sql.as_str().to_owned(), StatementKind::Update), Arc::new(Schema::empty()));
            let schema = self.script_schema(&script).await.unwrap_or_else(|| Arc::clone(&none));
            return Ok(Prepared { handle, schema, parameters: none });
        }
        if sql.verb() == Verb::Do {
            self.checked(&sql, DoBlock::parse(&sql))?;
            let plain = StatementHandle::plain(sql.as_str().to_owned(), StatementKind::Update);
            let (handle, none) = (StatementHandle { transaction, ..plain }, Arc::new(Schema::empty()));
            return Ok(Prepared { handle, schema: Arc::clone(&none), parameters: none });
        }
        let prepared = self.plan(&sql, transaction.as_deref(), None).await;
        let prepared = prepared.map_err(|error| if is_expanded { error.at_position(None) } else { error })?;
        let schema = match prepared.kind {
            StatementKind::Query => announced_schema(&prepared.schema, !prepared.parameters.fields().is_empty()),
            StatementKind::Update if sql.may_return() => announced_schema(&prepared.schema, true),
            // Drivers tell updates from queries by the absence of result columns.
            StatementKind::Update => Arc::new(Schema::empty()),
        };
        let schema = if self.is_for_postgres { keeping_origins(schema, &prepared.schema) } else { schema };
        let plain = StatementHandle::plain(sql.as_str().to_owned(), prepared.kind);
        let wanted = parameters_without_zone(prepared.parameters, self.context.settings.time_zone.as_deref());
        let handle = StatementHandle { wanted: named::with_names(wanted, &names), transaction, ..plain };
        Ok(Prepared { schema, parameters: announced_parameters(&self.wanted_in_session(&handle)), handle })
    }

    /// The types that a binding in this session gives the parameters.
    pub(crate) fn wanted_in_session(&self, handle: &StatementHandle) -> SchemaRef {
        parameters_in_zone(Arc::clone(&handle.wanted), self.context.settings.time_zone.as_deref())
    }

    /// Binds rows of parameters, replacing those bound before. A batch without columns binds nothing: drivers send
    /// one along with statements that have no parameters.
    ///
    /// # Errors
    /// The batch has another number of columns than the statement has parameters, or a value does not fit the column
    /// that an update puts it in.
    pub(crate) fn bind_in_session(
        &self,
        mut handle: StatementHandle,
        parameters: &RecordBatch,
    ) -> Result<StatementHandle> {
        let zone = self.context.settings.time_zone.as_deref();
        if parameters.num_columns() > 0 {
            let parameters = named::in_order(parameters, &handle.wanted)?;
            handle.parameters = Some(fit_in_zone(&parameters, &handle.wanted, handle.kind, zone)?);
        }
        Ok(handle)
    }

    /// The schema of the rows that [`Statements::run`] yields for the handle, found without running it.
    ///
    /// # Errors
    /// As [`Service::execute`].
    pub async fn announced(&self, handle: &StatementHandle) -> Result<SchemaRef> {
        if handle.kind == StatementKind::Update {
            return Ok(self.returned_schema(handle, &Text::new(&handle.sql)).await?.unwrap_or_else(count_schema));
        }
        let row = handle.parameters.as_ref().map(planning_row);
        let (sql, transaction) = (Text::new(&handle.sql), handle.transaction.as_deref());
        let planned = match self.plan(&sql, transaction, row.as_ref()).await {
            // NULLs stand in for the values of a binding without rows; where NULL is not allowed (LIMIT), plan without.
            Err(_) if handle.parameters.as_ref().is_some_and(|p| p.num_rows() == 0) => {
                self.plan(&sql, transaction, None).await?
            }
            planned => planned?,
        };
        Ok(announced_schema(&planned.schema, !handle.wanted.fields().is_empty()))
    }

    /// The parts of a query's result, at most `most`; none if it is fetched whole.
    pub(crate) async fn split(&self, handle: &StatementHandle, most: usize) -> Result<Vec<LocatedPart>> {
        let row = handle.parameters.as_ref();
        let runs_once = row.map_or(handle.wanted.fields().is_empty(), |row| row.num_rows() == 1);
        // A transaction lives in one scheduler.
        if most < 2 || handle.kind != StatementKind::Query || handle.transaction.is_some() || !runs_once {
            return Ok(Vec::new());
        }
        Ok(match self.execute(Operation::Split(most), &Text::new(&handle.sql), None, row).await? {
            Outcome::Parts(parts) => parts,
            _ => Vec::new(),
        })
    }

    /// The columns of an update's `RETURNING` clause, if it has one.
    async fn returned_schema(&self, handle: &StatementHandle, sql: &Text) -> Result<Option<SchemaRef>> {
        if handle.changed.is_some() {
            return Ok(handle.parameters.as_ref().map(RecordBatch::schema));
        }
        if let Some(script) = script_of(handle)? {
            return Ok(self.script_schema(&script).await);
        }
        if !sql.may_return() {
            return Ok(None);
        }
        let schema = self.plan(sql, handle.transaction.as_deref(), None).await?.schema;
        Ok((!schema.fields().is_empty()).then(|| announced_schema(&schema, true)))
    }

    /// The columns of a script's last statement, if it gives rows and can be planned before the others have run.
    async fn script_schema(&self, script: &Script) -> Option<SchemaRef> {
        let last = Text::new(script.statements.last()?);
        let probe = self.for_request(RequestContext { is_probe: true, ..self.context.clone() });
        let prepared = probe.plan(&last, None, None).await.ok()?;
        let gives_rows = prepared.kind == StatementKind::Query || last.may_return();
        (gives_rows && !prepared.schema.fields().is_empty()).then(|| announced_schema(&prepared.schema, true))
    }

    /// Runs a statement and yields its rows.
    ///
    /// A query with N bound rows runs N times, one after the other, and yields the results in that order; with none it
    /// yields no row. An update is applied and yields the rows of `RETURNING`, or else one row with the count of changed
    /// rows.
    ///
    /// # Errors
    /// Whatever fails before the first row.
    pub async fn run(&self, handle: StatementHandle) -> Result<EdgeRows> {
        if handle.kind == StatementKind::Update {
            return self.run_update(handle).await;
        }
        self.run_query(Text::new(&handle.sql), handle).await
    }

    /// The same for a query, whose text is `sql`.
    pub(crate) async fn run_query(&self, sql: Text, handle: StatementHandle) -> Result<EdgeRows> {
        let (has_parameters, transaction) = (!handle.wanted.fields().is_empty(), handle.transaction.as_deref());
        let Some(parameters) = handle.parameters.as_ref().filter(|rows| rows.num_rows() != 1).cloned() else {
            let query = self.query(&sql, transaction, handle.parameters.as_ref()).await?;
            return Ok(self.edge_rows(query, has_parameters));
        };
        if parameters.num_rows() == 0 {
            return Ok(EdgeRows { schema: self.announced(&handle).await?, rows: stream::empty().boxed() });
        }
        if let Outcome::Rows(all) = self.execute(Operation::QueryMany, &sql, transaction, Some(&parameters)).await? {
            return Ok(self.edge_rows(all, has_parameters));
        }
        let first = self.query(&sql, transaction, Some(&parameters.slice(0, 1))).await?;
        let first = self.edge_rows(first, has_parameters);
        let schema = Arc::clone(&first.schema);
        let (this, announced) = (self.clone(), Arc::clone(&schema));
        let rest = stream::iter(1..parameters.num_rows()).then(move |row| {
            let (this, sql, schema) = (this.clone(), sql.clone(), Arc::clone(&announced));
            let (transaction, parameters) = (handle.transaction.clone(), parameters.slice(row, 1));
            async move {
                let query = this.query(&sql, transaction.as_deref(), Some(&parameters)).await?;
                Ok::<_, Error>(edge_stream(query, schema, this.slice_bytes))
            }
        });
        Ok(EdgeRows { schema, rows: first.rows.chain(rest.try_flatten()).boxed() })
    }

    /// Applies an update and says how many rows it changed: with N bound rows their sum, with no row nothing happens.
    ///
    /// It runs in a task of its own: a client that goes away never leaves it half done, but what is not committed yet is
    /// given up. A handle that says that the update was applied already applies nothing.
    ///
    /// # Errors
    /// As [`Service::execute`].
    pub async fn update(&self, handle: StatementHandle, request: RequestId) -> Result<i64> {
        self.update_returning(Text::new(&handle.sql), handle, request, None).await
    }

    /// Applies an update as [`Statements::update`] does, for a client that takes messages of `limit` bytes. The handle that
    /// it gives carries the outcome: `changed`, and in `parameters` the rows of `RETURNING`. Running it writes nothing.
    ///
    /// # Errors
    /// As [`Statements::update`]. Rows beyond the limit fail the update before its commit.
    pub async fn apply(&self, handle: StatementHandle, request: RequestId, limit: usize) -> Result<StatementHandle> {
        if handle.changed.is_some() {
            return Ok(handle);
        }
        if let Some(script) = script_of(&handle)? {
            let (changed, parameters) = self.apply_script(&script, request, Some(limit)).await?;
            let done = StatementHandle::plain(String::new(), StatementKind::Update);
            return Ok(StatementHandle { changed: Some(changed), parameters, ..done });
        }
        self.apply_one(Text::new(&handle.sql), handle, request, limit).await
    }

    /// The same for a single statement, whose text is `sql`.
    pub(crate) async fn apply_one(
        &self,
        sql: Text,
        handle: StatementHandle,
        request: RequestId,
        limit: usize,
    ) -> Result<StatementHandle> {
        let schema = self.returned_schema(&handle, &sql).await?;
        let returned = schema.is_some().then(|| Arc::new(ReturnedRows::new(limit)));
        let changed = Some(self.update_returning(sql, handle, request, returned.clone()).await?);
        let parameters = returned.zip(schema).map(|(returned, schema)| returned.take(schema)).transpose()?;
        Ok(StatementHandle { changed, parameters, ..StatementHandle::plain(String::new(), StatementKind::Update) })
    }

    async fn update_returning(
        &self,
        sql: Text,
        handle: StatementHandle,
        request: RequestId,
        returned: Option<Arc<ReturnedRows>>,
    ) -> Result<i64> {
        if let Some(changed) = handle.changed {
            return Ok(changed);
        }
        if let Some(script) = self.checked(&sql, script_of(&handle))? {
            return Ok(self.apply_script(&script, request, None).await?.0);
        }
        if let Some(refusal) = self.autocommit_refusal.filter(|_| handle.transaction.is_none() && sql.verb().writes()) {
            return self.checked(&sql, Err(Error::invalid(refusal).with(Condition::NoTransaction)));
        }
        if sql.verb() == Verb::Do {
            let block = self.checked(&sql, DoBlock::parse(&sql))?;
            return self.run_block(block, handle.transaction, request).await.map(|()| 0);
        }
        let request = request.asking(&handle.sql, handle.parameters.as_ref())?;
        let (caller, _here) = self.caller(request);
        let (this, update) = (self.clone(), Operation::Update(caller.returning(returned)));
        let update = async move {
            this.execute(update, &sql, handle.transaction.as_deref(), handle.parameters.as_ref()).await?.changed()
        };
        tokio::spawn(update).await.map_err(|e| Error::internal(format!("the update ended abnormally: {e}")))?
    }

    /// Writes rows that a client sends, in a task of its own like an update.
    ///
    /// # Errors
    /// As [`Service::execute`].
    pub async fn ingest(&self, ingest: Ingest, transaction: Option<String>, request: RequestId) -> Result<i64> {
        let (caller, _here) = self.caller(request.asking(&ingest.to_string(), None)?);
        let schema = ingest.schema.as_ref().map(|schema| format!("{schema}.")).unwrap_or_default();
        let text = Text::new(&format!("INGEST INTO {schema}{}", ingest.table));
        let (this, ingest) = (self.clone(), Operation::Ingest(Box::new(ingest), caller));
        let work = async move { this.execute(ingest, &text, transaction.as_deref(), None).await?.changed() };
        tokio::spawn(work).await.map_err(|e| Error::internal(format!("taking in rows ended abnormally: {e}")))?
    }

    /// Applies the update that a text says, without parameters.
    ///
    /// # Errors
    /// As [`Statements::update`].
    pub async fn update_text(&self, sql: &str, transaction: Option<String>, request: RequestId) -> Result<i64> {
        let text = expanded(sql, self.context.session.as_ref()).and_then(|sql| Text::new(&sql).numbered());
        let sql = self.checked(sql, text)?;
        let plain = StatementHandle::plain(sql.as_str().to_owned(), StatementKind::Update);
        self.update_returning(sql, StatementHandle { transaction, ..plain }, request, None).await
    }

    /// Applies a transaction, in a task of its own: once it has begun it goes on whether or not the client is there.
    ///
    /// # Errors
    /// As [`Service::commit`].
    pub async fn commit(&self, transaction: String, request: RequestId) -> Result<()> {
        let service = Arc::clone(&self.service);
        let (caller, here) = Caller::while_held(request.asking("COMMIT", None)?);
        let caller = caller.with_context(RequestContext { deadline: None, ..self.context.clone() });
        let commit = async move {
            let _here = here;
            service.commit(&caller, &transaction).await
        };
        tokio::spawn(commit).await.map_err(|e| Error::internal(format!("the commit ended abnormally: {e}")))?
    }

    /// Ends a transaction without effect.
    ///
    /// # Errors
    /// As [`Service::roll_back`].
    pub async fn roll_back(&self, transaction: String) -> Result<()> {
        let (service, context) = (Arc::clone(&self.service), self.context.clone());
        let work = async move { service.roll_back(&context, &transaction).await };
        tokio::spawn(work).await.map_err(|e| Error::internal(format!("the rollback ended abnormally: {e}")))?
    }

    /// Runs a whole transaction and gives the result of its last statement. If the client goes away before the commit, it is
    /// rolled back.
    ///
    /// # Errors
    /// That of the first statement that fails; as [`commit`](Self::commit). Nothing was applied then, unless nobody
    /// knows.
    pub async fn run_script(&self, script: &Script, request: RequestId) -> Result<ScriptResult> {
        let (open, result) = self.run_statements(script, &request).await?;
        self.end_script(script, open, request).await?;
        Ok(result)
    }

    /// Runs a script like an update: the count of its last statement, and the rows of that for a client that takes messages
    /// of `limit` bytes. Rows beyond the limit fail it before its commit.
    // Boxed: its statements are updates themselves.
    fn apply_script<'a>(
        &'a self,
        script: &'a Script,
        request: RequestId,
        limit: Option<usize>,
    ) -> BoxFuture<'a, Result<(i64, Option<RecordBatch>)>> {
        Box::pin(async move {
            let (open, result) = self.run_statements(script, &request).await?;
            let outcome = match (result, limit) {
                (ScriptResult::Changed(changed), _) => (changed, None),
                (ScriptResult::Rows(_), None) => (0, None),
                (ScriptResult::Rows(EdgeRows { schema, rows }), Some(limit)) => {
                    let rows: Vec<RecordBatch> = rows.try_collect().await?;
                    let admitted = ReturnedRows::new(limit).admit(&schema, &rows);
                    match admitted {
                        Ok(rows) => (0, Some(rows)),
                        Err(error) => return Err(self.abort_script(open, error).await),
                    }
                }
            };
            self.end_script(script, open, request).await?;
            Ok(outcome)
        })
    }

    /// Runs a `DO` block in the client's transaction, or else in one of its own.
    // Boxed: its statements are updates themselves.
    fn run_block(&self, block: DoBlock, transaction: Option<String>, request: RequestId) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            if let Some(transaction) = transaction {
                let outcome = block.run(self, &transaction).await;
                // The service does not know of every error, and only the PostgreSQL port keeps the client from committing.
                if outcome.is_err() && !self.is_for_postgres {
                    let _ = self.roll_back(transaction).await;
                }
                return outcome;
            }
            let transaction = self.service.begin(&self.context).await?;
            let open = OpenScript { statements: self.clone(), transaction: transaction.clone() };
            match block.run(self, &transaction).await {
                Ok(()) => self.commit(transaction, request).await,
                Err(error) => Err(self.abort_script(open, error).await),
            }
        })
    }

    /// Begins the transaction of a script and runs its statements.
    async fn run_statements(&self, script: &Script, request: &RequestId) -> Result<(OpenScript, ScriptResult)> {
        let id = self.service.begin(&self.context).await?;
        let open = OpenScript { statements: self.clone(), transaction: id.clone() };
        let error = match self.run_each(script, &id).await {
            Ok(result) => return Ok((open, result)),
            Err(error) => error,
        };
        // A repeated request meets the keys of its first run. Only for such a request does a commit succeed after a rollback.
        if script.commits
            && request.is_chosen()
            && error.has_condition(Condition::DuplicateKey)
            && self.roll_back(id.clone()).await.is_ok()
            && self.commit(id, request.clone()).await.is_ok()
        {
            return Ok((open, ScriptResult::Changed(0)));
        }
        Err(self.abort_script(open, error).await)
    }

    /// Rolls a failed script back. The client gets only the error, so that carries the notice of the rollback.
    async fn abort_script(&self, open: OpenScript, mut error: Error) -> Error {
        let this = self.for_request(RequestContext { notices: Notices::default(), ..self.context.clone() });
        // The statement's error says more than that of the rollback would.
        let _ = tokio::time::timeout(ROLLBACK_WAIT, this.roll_back(open.transaction.clone())).await;
        for notice in this.context.notices.take() {
            error.message = format!("{}; {notice}", error.message);
        }
        error
    }

    async fn run_each(&self, script: &Script, transaction: &str) -> Result<ScriptResult> {
        let mut result = ScriptResult::Changed(0);
        for sql in &script.statements {
            // A statement sees the settings that an earlier one made.
            let this = self.for_request(self.context.with_current_settings());
            let prepared = this.prepare(sql, Some(transaction.to_owned())).await?;
            if !prepared.handle.wanted.fields().is_empty() {
                let error = Error::invalid("statements of a transaction in one request cannot have parameters");
                return this.checked(sql, Err(error));
            }
            result = match prepared.handle.kind {
                StatementKind::Update if prepared.schema.fields().is_empty() => {
                    ScriptResult::Changed(this.update(prepared.handle, RequestId::default()).await?)
                }
                StatementKind::Update | StatementKind::Query => collected(this.run(prepared.handle).await?).await?,
            };
        }
        Ok(result)
    }

    async fn end_script(&self, script: &Script, open: OpenScript, request: RequestId) -> Result<()> {
        let id = open.transaction.clone();
        if script.commits { self.commit(id, request).await } else { self.roll_back(id).await }
    }

    async fn run_update(&self, handle: StatementHandle) -> Result<EdgeRows> {
        let done = self.apply(handle, RequestId::default(), usize::MAX).await?;
        if let Some(rows) = done.parameters {
            let schema = rows.schema();
            return Ok(EdgeRows { schema, rows: stream::iter(split_batch(rows, self.slice_bytes)).map(Ok).boxed() });
        }
        let count = done.changed.unwrap_or(0);
        let schema = count_schema();
        let batch = RecordBatch::try_new(Arc::clone(&schema), vec![Arc::new(Int64Array::from(vec![count]))])
            .map_err(|e| Error::internal(format!("count does not fit its schema: {e}")))?;
        Ok(EdgeRows { schema, rows: stream::iter([Ok(batch)]).boxed() })
    }

    fn edge_rows(&self, query: QueryStream, has_parameters: bool) -> EdgeRows {
        let schema = announced_schema(&query.schema, has_parameters);
        let rows = edge_stream(query, Arc::clone(&schema), self.slice_bytes).boxed();
        EdgeRows { schema, rows }
    }
}

/// How long the error of a script waits for the rollback, which then goes on by itself.
const ROLLBACK_WAIT: Duration = Duration::from_secs(2);

/// Largest result of a statement of a script: it is held back until the commit.
const MAX_SCRIPT_RESULT: usize = 64 << 20;

/// What the last statement of a script gave.
pub enum ScriptResult {
    /// So many rows were changed.
    Changed(i64),
    /// Rows.
    Rows(EdgeRows),
}

/// Rolls the transaction of a script back when it is left early. Once it has ended, that does nothing.
struct OpenScript {
    statements: Statements,
    transaction: String,
}

impl Drop for OpenScript {
    fn drop(&mut self) {
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            let (statements, transaction) = (self.statements.clone(), std::mem::take(&mut self.transaction));
            runtime.spawn(async move { statements.roll_back(transaction).await });
        }
    }
}

/// The whole transaction that a handle stands for, if it does.
fn script_of(handle: &StatementHandle) -> Result<Option<Script>> {
    if handle.transaction.is_some() { Ok(None) } else { Script::of_several(&handle.sql) }
}

/// All rows, if they are not too many.
async fn collected(mut rows: EdgeRows) -> Result<ScriptResult> {
    let mut batches = Vec::new();
    let mut bytes = 0;
    while let Some(batch) = rows.rows.next().await.transpose()? {
        bytes += encoded_bytes(&batch);
        if bytes > MAX_SCRIPT_RESULT {
            return Err(Error::new(
                ErrorKind::Exhausted,
                format!(
                    "a statement of the transaction gives more than {MAX_SCRIPT_RESULT} bytes of rows; query them outside \
                     of it, or use the transactions of Flight SQL"
                ),
            ));
        }
        batches.push(Ok(batch));
    }
    Ok(ScriptResult::Rows(EdgeRows { schema: rows.schema, rows: stream::iter(batches).boxed() }))
}

/// What an update yields when it is run like a query.
fn count_schema() -> SchemaRef {
    Arc::new(Schema::new(vec![Field::new("count", DataType::Int64, false)]))
}

/// The row of a binding to plan with: the first, or NULLs of the same types if there is none.
fn planning_row(parameters: &RecordBatch) -> RecordBatch {
    if parameters.num_rows() > 0 {
        return parameters.slice(0, 1);
    }
    let fields: Vec<Field> =
        parameters.schema().fields().iter().map(|f| f.as_ref().clone().with_nullable(true)).collect();
    let columns = fields.iter().map(|f| new_null_array(f.data_type(), 1)).collect();
    let options = RecordBatchOptions::new().with_row_count(Some(1));
    // The columns are made from the fields, so they fit; the empty binding is as good a row to plan with.
    RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), columns, &options)
        .unwrap_or_else(|_| parameters.clone())
}

//! Runs statements that change data or definitions.
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use ancho_control::state::{ClusterState, Command, DropBehavior, Table, lookup::still_loading};
use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    ids::TableId,
    sql_text::Text,
};
use ancho_exec::plan::changes::WriteForm;
use ancho_frontend::{caller::Caller, returned::not_kept};
use ancho_planner::{
    attempt::Attempt,
    catalog::{federation::writable, object_name, table_name},
    options::PlanOptions,
    refusal::PlanResult,
};
use ancho_sql::logical::result_types;
use arrow::array::RecordBatch;
use datafusion::{
    logical_expr::{LogicalPlan, WriteOp, dml::InsertOp},
    sql::parser::Statement as DfStatement,
};
use futures::FutureExt;

use super::{
    catalog,
    constraints::{foreign_keys, like},
    ddl,
    dml::{self, Change, run::Write},
    statement::Statement,
};
use crate::{
    context::StatementContext,
    retry::surface,
    write::{
        WriteKind,
        draws::Draws,
        load::{Begun, given_up},
        optimize,
        serializable::Reads,
    },
};

impl StatementContext {
    pub(crate) async fn run_update(&self, sql: &Text, parameters: Option<RecordBatch>, caller: &Caller) -> Result<i64> {
        let rows = Box::pin(self.hinted(sql)?.changed(sql, parameters.as_ref(), caller)).await.map_err(surface)?;
        Ok(i64::try_from(rows).unwrap_or(i64::MAX))
    }

    /// Runs a statement that another one stands for.
    pub(super) fn run_nested<'a>(
        &'a self,
        sql: &'a str,
        caller: &'a Caller,
    ) -> futures::future::BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let (nested, sql) = (self.for_request(&self.request), Text::new(sql));
            nested.await_table_locks(&sql, false).await?;
            nested.changed(&sql, None, caller).await
        })
    }

    async fn changed(&self, sql: &Text, parameters: Option<&RecordBatch>, caller: &Caller) -> Result<u64> {
        let parts = dml::with::split(sql)?;
        let statement = self.parsed(parts.first().map_or(sql, |part| &part.sql)).await;
        let statement = statement.map_err(|error| match parts.first() {
            Some(part) => part.locate(error),
            None => error,
        })?;
        // Inside a transaction the id is that of the commit.
        let unnamed = self.transaction().is_some().then(|| caller.unnamed());
        let caller = unnamed.as_ref().unwrap_or(caller);
        let repeated = match caller.may_repeat() {
            true => self.node().linearizable().await?.written.repeated(caller.request(), caller.statement())?.cloned(),
            false => None,
        };
        if let Some(written) = &repeated {
            if let (Statement::AlterTable(_), Some(table)) = (&statement, written.table) {
                // The first time its options may have been set, and the upload that they ask for have failed.
                Box::pin(self.begin_journals(table)).await?;
            }
            self.node().confirm_repeated(written).await?;
            return if caller.returned().is_some() { Err(not_kept(written.rows)) } else { Ok(written.rows) };
        }
        match statement {
            _ if !parts.is_empty() => self.run_parts(&parts, parameters, caller).await,
            Statement::Insert(statement) => self.insert(&statement, parameters, caller).await,
            Statement::CreateTable(create) => {
                let engine = self.clone().keeping_files();
                engine
                    .with_on_commit(&create, engine.create_with_keys(&create, parameters, caller).boxed())
                    .boxed()
                    .await
            }
            Statement::Change(change) if change.truncations().is_some() => {
                self.truncate_all(&change, caller).boxed().await
            }
            Statement::Change(change) if change.restarts_identity() => Box::pin(self.restart(&change, caller)).await,
            Statement::Change(change) if change.ctid().is_some() => {
                self.change_by_ctid((sql, &change), parameters, caller).boxed().await
            }
            Statement::Change(change) => self.change(&change, parameters, caller).await,
            Statement::Copy(copy) => self.copy(&copy, parameters, caller).await,
            Statement::Setting(statement) => self.change_settings(statement).await,
            Statement::Workload(change) => self.change_classes(change).await,
            Statement::Lock(statement) => self.lock_tables(&statement).boxed().await,
            Statement::Kill(id) => Box::pin(self.kill(&id)).await,
            Statement::DiscardPending(name) => {
                self.check_outside_transaction("DISCARD PENDING WRITES")?;
                Box::pin(self.discard_pending(&object_name(&name)?)).await
            }
            Statement::Optimize { name } => {
                self.check_outside_transaction("OPTIMIZE TABLE")?;
                let (name, writer) = (&object_name(&name)?, self.writer());
                let optimized = self.attempts(|state, _| async move {
                    let table = writable(&state, name)?;
                    let rewriting = optimize::optimize(writer, &state, &table).boxed();
                    Ok(caller.unless_gone_leaving(optimize::UNFINISHED, rewriting).await?)
                });
                Box::pin(optimized).await.map(|()| 0)
            }
            Statement::Analyze { name } => {
                let name = name.as_ref().map(object_name).transpose()?;
                Box::pin(caller.unless_gone(self.analyze(name.as_ref()).boxed())).await
            }
            Statement::DropTable { names, if_exists } => {
                let names = names.iter().map(object_name).collect::<Result<Vec<_>>>()?;
                let state = self.state().await?;
                catalog::drop_tables(self, &state, &names, if_exists, DropBehavior::Keep, caller).boxed().await
            }
            Statement::User(statement) => {
                if !statement.is_undoable() {
                    self.check_outside_transaction(statement.name())?;
                }
                Box::pin(statement.run(self, parameters)).await
            }
            Statement::Policy(statement) => Box::pin(statement.run(self, caller)).await,
            Statement::Role(statement) => Box::pin(statement.run(self, parameters, caller)).await,
            Statement::Grant(statement) => {
                if !statement.is_undoable() {
                    self.check_outside_transaction(statement.name())?;
                }
                Box::pin(statement.run(self, caller)).await
            }
            Statement::Catalog(statement) => Box::pin(statement.run(self, caller)).await,
            Statement::Function(statement) => Box::pin(statement.run(self, caller)).await,
            Statement::Object(statement) => Box::pin(statement.run(self, caller)).await,
            Statement::Snapshot(statement) => {
                self.check_outside_transaction(statement.name())?;
                Box::pin(statement.run(self, caller)).await
            }
            Statement::Index(statement) => Box::pin(statement.run(self, caller)).await,
            Statement::AlterTable(alter) => {
                let state = self.state().await?;
                Box::pin(alter.run(self, caller)).await.map_err(|error| alter.locate(error, &state))
            }
            Statement::Query(_) | Statement::Explain { .. } => {
                Err(Error::invalid("this statement yields rows; run it as a query"))
            }
        }
    }

    async fn insert(&self, statement: &DfStatement, parameters: Option<&RecordBatch>, caller: &Caller) -> Result<u64> {
        self.prepare_for_insert(statement).await?;
        self.statement_attempts(caller, |state, attempt| async move {
            let write =
                caller.unless_gone(dml::insert::plan(&attempt, &state, statement, parameters, true).boxed()).await?;
            let conflict = dml::insert::hidden_conflict(&attempt, statement, &write.table)?;
            let written = self.run_write(&attempt, &state, write, parameters, caller).await;
            written.map_err(|failure| match conflict {
                Some(error) if failure.error.has_condition(Condition::DuplicateKey) => error.into(),
                _ => failure,
            })
        })
        .await
    }

    pub(super) async fn change(
        &self,
        change: &Change,
        parameters: Option<&RecordBatch>,
        caller: &Caller,
    ) -> Result<u64> {
        Box::pin(self.catch_up_with_source(&change.table()?, caller)).await?;
        self.prepare_for_rows(&change.table()?).await?;
        let has_lost = &AtomicBool::new(false);
        self.statement_attempts(caller, |state, attempt| async move {
            let table = writable(&state, &change.table()?)?;
            if change.is_truncate() && self.key_work.is_none() {
                super::truncate::check_unreferenced(&state, std::slice::from_ref(&table.name))?;
            }
            let planned = match change.plan_in(&attempt, &table)? {
                // Others may add rows meanwhile, and those stay. An overwrite would have a topic read again.
                dml::Planned::Clear if self.transaction().is_some() || table.is_topic() => {
                    dml::Planned::Changes(WriteForm::Deletes, dml::every_row(&table)?)
                }
                planned => planned,
            };
            match planned {
                dml::Planned::Clear => {
                    let writer = self.writer().with_reads(attempt.session().config().get_extension::<Reads>());
                    Ok(writer.clear(&state, &table, caller).await?)
                }
                dml::Planned::Changes(form, query) => {
                    let plan = caller.unless_gone(change.bind(&attempt, query, parameters).boxed()).await?;
                    let rows = result_types::resolve(plan, attempt.session())?;
                    if let Some(narrow) = change.narrow(&attempt, &table)?.filter(|_| self.held.is_none()) {
                        let lost = has_lost.load(Ordering::Relaxed);
                        let written = self.run_narrow(&attempt, (&state, &table), (narrow, rows), lost, caller).await;
                        if written.as_ref().is_err_and(|failure| failure.error.kind == ErrorKind::Conflict) {
                            has_lost.store(true, Ordering::Relaxed);
                        }
                        return written;
                    }
                    let returning = change.returning(&table)?;
                    let kind = WriteKind::Change(form);
                    let write = Write { table, rows, kind, first_of: Vec::new(), returning, named: Vec::new() };
                    self.run_write(&attempt, &state, write, parameters, caller).await
                }
            }
        })
        .await
    }

    async fn create_with_keys(
        &self,
        create: &datafusion::logical_expr::sqlparser::ast::CreateTable,
        parameters: Option<&RecordBatch>,
        caller: &Caller,
    ) -> Result<u64> {
        let mut create = Box::new(create.clone());
        let keys = &foreign_keys::take(&mut create);
        let create = create.as_ref();
        if keys.is_empty() || (create.if_not_exists && self.state().await?.has_relation(&object_name(&create.name)?)) {
            return self.create(create, parameters, caller).boxed().await;
        }
        let steps = |engine: Self| {
            let steps = async move {
                let rows = engine.create(create, parameters, &caller.unnamed()).await?;
                for key in keys {
                    engine.add_foreign_key(&object_name(&create.name)?, key, false).await?;
                }
                Ok::<u64, Error>(rows)
            };
            steps.boxed()
        };
        self.atomically(caller, steps).await
    }

    async fn create(
        &self,
        create: &datafusion::logical_expr::sqlparser::ast::CreateTable,
        parameters: Option<&RecordBatch>,
        caller: &Caller,
    ) -> Result<u64> {
        let state = self.state().await?;
        let attempt = self.attempt(&state, PlanOptions::default())?;
        let create = &like::expanded(create.clone(), &state)?;
        let kept = object_name(&create.name).ok().and_then(|name| state.table(&name));
        let kept = kept.filter(|_| create.if_not_exists && !create.or_replace);
        let request =
            caller.unless_gone(ddl::create_request(attempt.session(), create.clone(), parameters).boxed()).await;
        let request = match request {
            Ok(request) => request,
            // As in PostgreSQL, the definition of a table that exists does not matter.
            Err(error) => {
                let kept = kept.filter(|_| create.query.is_none()).ok_or(error)?;
                return self.writer().nothing(kept, caller).await;
            }
        };
        let name = request.table.name.clone();
        let rows = Box::pin(self.create_planned(create, request, parameters, caller)).await?;
        if kept.is_none() {
            Box::pin(self.comment_columns(&name, &create.columns)).await?;
        }
        Ok(rows)
    }

    async fn create_planned(
        &self,
        create: &datafusion::logical_expr::sqlparser::ast::CreateTable,
        request: ddl::CreateRequest,
        parameters: Option<&RecordBatch>,
        caller: &Caller,
    ) -> Result<u64> {
        Box::pin(self.provide_schema(&request.table.name)).await?;
        if request.query.is_none() {
            return self.define(Command::CreateTable(Box::new(request.table)), caller).await;
        }
        let (name, or_replace) = (request.table.name.clone(), request.table.or_replace);
        let load = match self.begin_table(request.table).await? {
            Begun::Load(load) => load,
            Begun::Exists(id) => {
                // What exists may be the rest of an earlier statement that was broken off.
                let state = self.node().state();
                let existing = state.tables.get(&id).ok_or_else(|| given_up(id))?;
                if existing.load.is_some() {
                    return Err(still_loading(existing));
                }
                return self.writer().nothing(existing, caller).await;
            }
        };
        let id = load.id();
        let state = self.node().linearizable().await?;
        let replaced = load.table(&state)?.load.and_then(|load| load.replaces);
        // Nobody can have read a new table, so its load is serialized at its snapshot.
        let Some(replaced) = replaced else {
            let draws = &Arc::<Draws>::default();
            let filled = self.attempts(|state, attempt| async move {
                let attempt = draws.lend(attempt);
                Box::pin(self.fill(&attempt, &state, (id, create), parameters, caller)).await
            });
            let rows = load.run(Box::pin(filled)).await?;
            return self.name_pending(id, name, or_replace).await.map(|()| rows);
        };
        let filled = self.statement_attempts(caller, |state, attempt| async move {
            let outcome = Box::pin(self.fill(&attempt, &state, (id, create), parameters, caller)).await;
            // A table that is made from itself is not reserved: the writers that waited would find it gone.
            let reads = attempt.session().config().get_extension::<Reads>();
            let version = |state: &ClusterState| state.tables.get(&replaced).map(|table| table.version);
            let is_unchanged = version(&state) == version(&self.node().state());
            let runs_again = reads.is_some_and(|reads| {
                reads.is_outdated() && (is_unchanged || !reads.set.table_ids().contains(&replaced))
            });
            match outcome {
                Err(failure) if failure.error.kind == ErrorKind::Conflict && !runs_again => Ok(Err(failure.error)),
                other => other.map(Ok),
            }
        });
        let filled = Box::pin(filled);
        load.run(async move { filled.await? }).await
    }

    /// Writes the rows of `CREATE TABLE … AS`.
    async fn fill(
        &self,
        attempt: &Attempt,
        state: &ClusterState,
        (id, create): (TableId, &datafusion::logical_expr::sqlparser::ast::CreateTable),
        parameters: Option<&RecordBatch>,
        caller: &Caller,
    ) -> PlanResult<u64> {
        // Planned again: what the query reads may have changed or moved since.
        let request =
            caller.unless_gone(ddl::create_request(attempt.session(), create.clone(), parameters).boxed()).await?;
        let query = request.query.ok_or_else(|| Error::internal("the query of a table went away"))?;
        let table = state.tables.get(&id).ok_or_else(|| given_up(id))?;
        let writer = self.writer().with_reads(attempt.session().config().get_extension::<Reads>());
        let (writer, kind) = (writer.with_draws(Draws::of(attempt)), WriteKind::Fill);
        writer.write(attempt, state, table, query, kind, caller).await.map_err(|mut failure| {
            failure.error = crate::write::key_rule::with_remedy(failure.error, state, table, kind);
            failure
        })
    }
}

/// What an `INSERT` writes: the table, the rows, and how.
///
/// # Errors
/// `NotFound`; `Unsupported` for other forms than `INTO` and `OVERWRITE`.
pub(super) fn inserted(
    state: &ClusterState,
    plan: LogicalPlan,
) -> Result<(Arc<Table>, LogicalPlan, WriteKind<'static>)> {
    let LogicalPlan::Dml(dml) = plan else {
        return Err(Error::internal("an INSERT was planned as something else"));
    };
    let kind = match dml.op {
        WriteOp::Insert(InsertOp::Append) => WriteKind::Append,
        WriteOp::Insert(InsertOp::Overwrite) => WriteKind::Overwrite,
        _ => return Err(Error::unsupported("this form of INSERT is not offered")),
    };
    let table = writable(state, &table_name(&dml.table_name)?)?;
    Ok((table, dml.input.as_ref().clone(), kind))
}

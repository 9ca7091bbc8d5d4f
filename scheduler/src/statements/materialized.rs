//! `CREATE`, `REFRESH`, `ALTER` and `DROP MATERIALIZED VIEW`.
use std::sync::Arc;

use ancho_control::state::{ClusterState, Command, DropBehavior, Table, TableName, definitions::Step};
use ancho_core::{
    error::{Condition, Error, Result},
    ids::TableId,
    release::ClusterVersion,
    spec::{
        DatasetSpec,
        query::{QueryOwner, StoredQuery},
    },
    sql_text::{Text, significant},
};
use ancho_frontend::{
    caller::Caller,
    request::{Principal, Settings},
};
use ancho_planner::catalog::{names::Names, session_functions::settings_read};
use ancho_sql::parse::statement::{table, takes, whole};
use datafusion::logical_expr::{
    LogicalPlan,
    sqlparser::{
        ast::{CreateTableOptions, ObjectName, Spanned, SqlOption},
        parser::Parser,
    },
};
use futures::FutureExt;

use super::{
    catalog::{drop_tables, relation, renaming},
    ddl,
    positions::checked,
    views::{CreateView, parse_create},
};
use crate::{
    context::StatementContext,
    datasets::{
        queries::{materialized::NewCopy, refresh::Outcome, transactional::InTransaction},
        refresher::requests,
    },
};

/// Such a statement, with full names.
#[derive(Debug, Clone)]
pub enum Materialized {
    Create { view: Box<CreateView>, options: Vec<SqlOption>, with_data: bool },
    Refresh { name: TableName, with_data: bool },
    Rename { name: TableName, to: TableName, if_exists: bool },
    Drop { names: Vec<TableName>, if_exists: bool, behavior: DropBehavior },
}

impl Materialized {
    pub(super) fn create(text: &Text, names: &Names<'_>) -> Result<Self> {
        let (sql, with_data) = without_data_clause(text);
        let mut create = parse_create(sql)?;
        let mut options = Vec::new();
        if let CreateTableOptions::With(list) = create.options {
            checked(&list, Spanned::span, |some| ddl::options(some.to_vec()))?;
            options = list;
            create.options = CreateTableOptions::None;
        }
        create.materialized = false;
        Ok(Self::Create { view: Box::new(CreateView::of(&create, sql, names)?), options, with_data })
    }

    pub(super) fn refresh(text: &Text, names: &Names<'_>) -> Result<Self> {
        let (name, with_data) = whole(text, read_refresh)?;
        Ok(Self::Refresh { name: relation(&name, names)?, with_data })
    }

    pub(super) fn alter(text: &Text, names: &Names<'_>) -> Result<Self> {
        let (name, to, if_exists) = renaming(text, names, "MATERIALIZED VIEW")?;
        Ok(Self::Rename { name, to, if_exists })
    }

    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "CREATE MATERIALIZED VIEW",
            Self::Refresh { .. } => "REFRESH MATERIALIZED VIEW",
            Self::Rename { .. } => "ALTER MATERIALIZED VIEW",
            Self::Drop { .. } => "DROP MATERIALIZED VIEW",
        }
    }

    pub(super) async fn run(
        &self,
        engine: &StatementContext,
        state: &Arc<ClusterState>,
        caller: &Caller,
    ) -> Result<u64> {
        match self {
            Self::Create { view, .. } if view.if_not_exists && state.has_relation(&view.name) => Ok(0),
            Self::Create { view, options, with_data } => {
                let former = match state.has_relation(&view.name) {
                    true if view.or_replace => Some(existing(state, &view.name)?),
                    true => {
                        return Err(Error::already_exists(format!(
                            "{} exists; drop it first, or replace it",
                            view.name
                        ))
                        .naming(&view.name));
                    }
                    false => None,
                };
                let spec = &definition(engine, state, view, options).boxed().await?;
                let copy =
                    NewCopy { engine, spec, caller, or_replace: former.is_some(), with_data: *with_data, cause: None };
                load(copy, former).boxed().await
            }
            Self::Refresh { name, with_data } => {
                let former = existing(state, name)?;
                let hide_values = |error: Error| engine.hide_values(error, name, true);
                if *with_data && engine.transaction().is_none() {
                    let (cluster, name) = (engine.as_cluster(), name.to_string());
                    let left = "the refresh is cancelled, unless it was committing";
                    let refresh = requests::refresh(&cluster, &name).boxed();
                    let change = caller.unless_gone_leaving(left, refresh).await.map_err(hide_values)?;
                    return Ok(change["rows"].as_u64().unwrap_or(0));
                }
                let spec = &state.effective_spec(former)?;
                if *with_data && spec.appends() {
                    let text = format!("{name} appends, which cannot be rolled back; refresh it outside a transaction");
                    return Err(Error::unsupported(text).with(Condition::ActiveTransaction));
                }
                let refreshed = match engine.transaction().filter(|_| *with_data) {
                    Some(transaction) => {
                        refresh_within(engine, InTransaction::begin(engine, transaction), (name, spec), caller)
                            .boxed()
                            .await
                    }
                    None => {
                        let copy = NewCopy { engine, spec, caller, or_replace: true, with_data: false, cause: None };
                        load(copy, Some(former)).boxed().await
                    }
                };
                refreshed.map_err(hide_values)
            }
            Self::Rename { name, to, if_exists } => {
                check_all(state, std::slice::from_ref(name), *if_exists)?;
                let rename = Command::RenameTable { name: name.clone(), to: to.clone(), if_exists: *if_exists };
                engine.rename_relation(rename, caller).await
            }
            Self::Drop { names, if_exists, behavior } => {
                check_all(state, names, *if_exists)?;
                drop_tables(engine, state, names, *if_exists, *behavior, caller).boxed().await
            }
        }
    }
}

/// Stages the view's change, or else gives it a new table.
async fn refresh_within(
    engine: &StatementContext,
    refresh: InTransaction<'_>,
    (name, spec): (&TableName, &DatasetSpec),
    caller: &Caller,
) -> Result<u64> {
    if InTransaction::may_be_incremental(spec) {
        engine.lock_for_refresh(name).boxed().await?;
    }
    // The lock may have given the transaction a newer snapshot.
    let state = engine.state().await?;
    let former = existing(&state, name)?;
    let spec = &state.effective_spec(former)?;
    let cause = match caller.unless_gone(refresh.incrementally(spec)).await? {
        Outcome::Refreshed(rows) => return Ok(rows),
        Outcome::Declined(cause) => cause,
    };
    let copy = NewCopy { engine, spec, caller, or_replace: true, with_data: true, cause: Some(cause.as_str()) };
    let (table, rows) = load_pending(copy, Some(former)).boxed().await?;
    refresh.record_full(table, rows)?;
    Ok(rows)
}

async fn load(copy: NewCopy<'_>, former: Option<&Table>) -> Result<u64> {
    match copy.engine.transaction() {
        None => copy.publish().await,
        Some(_) => load_pending(copy, former).await.map(|(_, rows)| rows),
    }
}

/// Returns the view's new table and its number of rows.
async fn load_pending(copy: NewCopy<'_>, former: Option<&Table>) -> Result<(TableId, u64)> {
    let engine = copy.engine;
    let (table, rows) = copy.load().await?;
    match former {
        Some(former) => {
            engine.defer(Step::Rebuild { table, former: former.id, params_version: former.params_version }).await?
        }
        None => engine.name_pending(table, TableName::of_dataset(&copy.spec.name), false).await?,
    }
    Ok((table, rows))
}

async fn definition(
    engine: &StatementContext,
    state: &Arc<ClusterState>,
    create: &CreateView,
    options: &[SqlOption],
) -> Result<DatasetSpec> {
    create.name.check_for_materialized_view()?;
    if create.name.is_temporary() || create.query.reads.iter().any(TableName::is_temporary) {
        return Err(Error::unsupported("a materialized view cannot be temporary, or read a temporary table or view"));
    }
    let (view, plan) = create.planned(engine, state).await?;
    refuse_custom_settings(&plan, &engine.request.settings)?;
    let current = engine.request.current_user();
    let owner = match &engine.request.principal {
        _ if current != engine.request.principal.name() => {
            let id = state.user(current).map_or(current, |role| role.id.as_str()).to_owned();
            let role = (current == ancho_core::identity::ADMIN).then_some(ancho_core::identity::Role::Admin);
            Some(QueryOwner { name: current.to_owned(), id, role })
        }
        Principal::User(user) => {
            let is_stored = state.user(&user.name).is_some_and(|stored| stored.id == user.id);
            Some(QueryOwner { name: user.name.clone(), id: user.id.clone(), role: user.role.filter(|_| !is_stored) })
        }
        _ => None,
    };
    let query = StoredQuery {
        sql: view.sql,
        reads: view.reads.into_iter().map(|name| (name.schema, name.table)).collect(),
        bindings: view.bindings,
        columns: view.columns.0.fields().iter().map(|field| field.name().clone()).collect(),
        outputs: view.outputs,
        time_zone: engine.request.settings.time_zone.clone(),
        owner,
        ..StoredQuery::default()
    };
    let (mut spec, warnings) = checked(options, Spanned::span, |some| {
        let query = StoredQuery { options: ddl::options(some.to_vec())?, ..query.clone() };
        DatasetSpec::materialized_view(view.name.to_string(), &query)
    })?;
    spec.settle_sql(&[], state.cluster_version() >= ClusterVersion::V5)?;
    engine.request.notices.add_all(&warnings);
    Ok(spec)
}

/// Loads run outside the session, so the view would not have the rows that its query has there.
fn refuse_custom_settings(query: &LogicalPlan, settings: &Settings) -> Result<()> {
    let is_set =
        |name: &String| Settings::custom(name).is_some() && settings.get(name).is_ok_and(|value| !value.is_empty());
    let Some(name) = settings_read(query).into_iter().find(is_set) else { return Ok(()) };
    Err(Error::unsupported(format!(
        "a materialized view is loaded without the setting {name}, which its query or a row policy reads; use CREATE \
         TABLE … AS, or RESET {name} to store the rows that are visible without it"
    )))
}

fn existing<'a>(state: &'a ClusterState, name: &TableName) -> Result<&'a Table> {
    match state.table(name) {
        Some(table) if table.is_materialized_view() => Ok(table.as_ref()),
        _ if state.has_relation(name) => {
            Err(Error::invalid(format!("{name} is not a materialized view")).with(Condition::WrongObjectType))
        }
        _ => Err(Error::not_found(format!("materialized view {name} does not exist"))),
    }
}

fn check_all(state: &ClusterState, names: &[TableName], if_exists: bool) -> Result<()> {
    names
        .iter()
        .filter(|name| !if_exists || state.has_relation(name))
        .try_for_each(|name| existing(state, name).map(drop))
}

fn read_refresh(parser: &mut Parser<'_>) -> Result<(ObjectName, bool), String> {
    // No refresh blocks readers.
    let is_concurrent = takes(parser, "CONCURRENTLY");
    let name = table(parser)?;
    let with_data = takes(parser, "WITH DATA") || !takes(parser, "WITH NO DATA");
    if is_concurrent && !with_data {
        return Err("CONCURRENTLY and WITH NO DATA exclude each other".to_owned());
    }
    Ok((name, with_data))
}

/// The statement before its `WITH [NO] DATA`, which sqlparser does not read, and whether it loads rows.
pub(crate) fn without_data_clause(sql: &str) -> (&str, bool) {
    let tokens: Vec<_> = significant(sql).filter(|token| !token.is(";")).collect();
    match tokens.as_slice() {
        [.., with, no, data] if with.is("with") && no.is("no") && data.is("data") => (&sql[..with.start], false),
        [.., with, data] if with.is("with") && data.is("data") => (&sql[..with.start], true),
        _ => (sql, true),
    }
}

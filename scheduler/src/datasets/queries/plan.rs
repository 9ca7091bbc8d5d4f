//! Plans the query of a dataset.
use std::sync::Arc;

use ancho_control::state::{ClusterState, Comments, Schema, TableName, View};
use ancho_core::{
    dialect::SqlDialect,
    error::{Condition, Error, Result},
    identity::{Credential, Identity},
    limits::watch::DEFAULT_PLANNING_TIME,
    spec::{
        DatasetSpec,
        query::{QueryOwner, StoredQuery},
    },
    sql_text::quoted_identifier,
    storable::INTERVAL,
    trace::Span,
};
use ancho_frontend::request::{Principal, RequestContext, Settings};
use ancho_planner::{
    attempt::Attempt,
    catalog::{
        INFORMATION_SCHEMA, SYSTEM_SCHEMA, collations,
        definition::{dataset_schema, stored_schema},
        files,
        names::Names,
        time_zone,
        views::{ViewQuery, with_columns},
    },
    optimizer::rules,
};
use ancho_sql::{
    ast::duplicate_columns,
    limits,
    logical::{result_types, text_types},
};
use arrow::datatypes::{DataType, Field, Schema as ArrowSchema, SchemaRef};
use datafusion::logical_expr::LogicalPlan;
use futures::future::BoxFuture;
use tokio_util::sync::CancellationToken;

use super::{
    cached::Cached,
    graph::{self, Graph},
    monotone::revises_rows,
};
use crate::{context::StatementContext, permit::access_of};

/// The rows of a query in one attempt.
pub(crate) struct Planned {
    pub(crate) query: LogicalPlan,
    /// As a table stores them.
    pub(crate) columns: SchemaRef,
    /// The first column that has a collation, and its name.
    pub(crate) collated: Option<(String, String)>,
    pub(crate) cached: Option<Cached>,
}

/// Runs `work` under the limits of a statement, and with the stack, that the dataset's query needs.
pub(crate) fn watched<'a, T: Send + 'a>(
    query: Option<StoredQuery>,
    work: BoxFuture<'a, Result<T>>,
) -> BoxFuture<'a, Result<T>> {
    let Some(query) = query else { return work };
    Box::pin(async move { limits::watched(&query.sql, DEFAULT_PLANNING_TIME, CancellationToken::new(), work).await })
}

/// The context in which a dataset's source is read: for a query, with its owner, the owner's class, its dialect and time zone.
pub(crate) fn reader(engine: &StatementContext, spec: &DatasetSpec) -> StatementContext {
    let Some(query) = spec.query() else { return engine.clone() };
    // Without an owner it is a spec's, which only admins apply, or from a cluster without authentication.
    let mut request = RequestContext::clone(&engine.as_cluster().request);
    request.settings = Settings::in_dialect(SqlDialect::of_stored(&query.sql).0);
    request.settings.time_zone = query.time_zone;
    request.settings.isolation = engine.request.settings.isolation;
    if let Some(QueryOwner { name, id, role }) = query.owner.map(|owner| renamed(&engine.local_state(), owner)) {
        request.principal = Principal::User(Arc::new(Identity { name, role, id, credential: Credential::External }));
    }
    let (mut reader, state) = (engine.for_request(&request), engine.node().state());
    // An owner who is gone is refused when the query is authorized.
    let class = reader.access(&state).ok().map(|access| state.workload_class_of(&access).to_owned());
    reader.request.settings.workload_class = class;
    reader
}

/// The owner in a definition, under the name that the user has now.
fn renamed(state: &ClusterState, owner: QueryOwner) -> QueryOwner {
    match state.users().find(|(_, user)| user.id == owner.id) {
        Some((name, _)) => QueryOwner { name: name.to_owned(), ..owner },
        None => owner,
    }
}

/// # Errors
/// `Invalid` for a cycle; `Unavailable` for an input that has not been loaded, so that the dataset waits for it.
pub(crate) fn check_inputs(state: &ClusterState, spec: &DatasetSpec) -> Result<()> {
    Graph::of(state, std::slice::from_ref(spec)).ancestors(&TableName::of_dataset(&spec.name))?;
    let may_appear = state.source_catalogs().values().any(|catalog| !catalog.is_settled() || catalog.error.is_some());
    let is_expected = |name: &TableName| {
        let is_built_in = [SYSTEM_SCHEMA, INFORMATION_SCHEMA, "pg_catalog"].contains(&name.schema.as_str());
        state.awaited(name).is_some() || (may_appear && !is_built_in && !state.has_relation(name))
    };
    match graph::inputs(state, spec).into_iter().find(is_expected) {
        Some(name) => Err(Error::unavailable(format!("{} reads {name}, which has not been loaded yet", spec.name))),
        None => Ok(()),
    }
}

/// `attempt` is one that the dataset's [`reader`] made on `state`.
pub(crate) fn plan<'a>(
    reader: &'a StatementContext,
    state: &'a ClusterState,
    attempt: &'a Attempt,
    spec: &'a DatasetSpec,
) -> BoxFuture<'a, Result<Planned>> {
    Box::pin(async move {
        let planned = unchecked(reader, state, attempt, spec).await?;
        if !spec.appends() || !spec.acceleration.primary_key.is_empty() {
            return Ok(planned);
        }
        let whose = match revises_rows(&planned.query) {
            true => Some("its query".to_owned()),
            false => revising_input(reader, state, spec).await?.map(|name| format!("{name}, which it reads")),
        };
        let Some(whose) = whose else { return Ok(planned) };
        Err(Error::invalid(format!(
            "{} appends, but new input can change or remove the rows of {whose}, as with aggregates, windows, outer \
             joins, LIMIT, EXCEPT, most subqueries and columns of now() or random(), so it could keep two versions of a \
             row; set primary_key to the columns that identify a row, or refresh_mode to full",
            spec.name
        )))
    })
}

/// The dataset's table would not have the collation, and so would sort by bytes. A stored query keeps refreshing.
pub(crate) fn refuse_collations(state: &ClusterState, spec: &DatasetSpec, planned: &Planned) -> Result<()> {
    let Some((column, name)) = &planned.collated else { return Ok(()) };
    let view = as_view(spec)?;
    let stored = state.table(&view.name).and_then(|table| table.dataset.as_ref()?.spec().ok()?.query());
    if stored.is_some_and(|query| query.sql == view.sql) {
        return Ok(());
    }
    let (column, name) = (quoted_identifier(column), quoted_identifier(name));
    Err(Error::unsupported(format!(
        "collation {name} of column {column} is not supported in a dataset or in a materialized view; write COLLATE \"C\" \
         after the value in the query of a view"
    )))
}

/// A stored view that the dataset reads, directly or not, and whose query [revises rows](revises_rows).
async fn revising_input(
    engine: &StatementContext,
    state: &ClusterState,
    spec: &DatasetSpec,
) -> Result<Option<TableName>> {
    let ancestors = Graph::of(state, std::slice::from_ref(spec)).ancestors(&TableName::of_dataset(&spec.name))?;
    for name in ancestors {
        let input = state.table(&name).and_then(|table| table.dataset.as_ref()?.spec().ok());
        let Some(input) = input.filter(DatasetSpec::is_query) else { continue };
        let (input, owner) = (&input, &reader(engine, &input));
        let revises = owner.attempts(|state, attempt| async move {
            // One that cannot be planned is not refreshed either.
            Ok(unchecked(owner, &state, &attempt, input).await.is_ok_and(|planned| revises_rows(&planned.query)))
        });
        if watched(input.query(), Box::pin(revises)).await? {
            return Ok(Some(name));
        }
    }
    Ok(None)
}

fn unchecked<'a>(
    reader: &'a StatementContext,
    state: &'a ClusterState,
    attempt: &'a Attempt,
    spec: &'a DatasetSpec,
) -> BoxFuture<'a, Result<Planned>> {
    Box::pin(async move {
        let (view, session) = (as_view(spec)?, attempt.session());
        let access = access_of(&reader.request, state)?;
        for name in view.reads.iter().filter(|name| state.has_relation(name)) {
            let checked = state.check_read_some(&access, name);
            checked.map_err(|error| error.context(&format!("{} reads with its owner's privileges", spec.name)))?;
        }
        if let Some(cached) = Cached::find(reader, state, spec) {
            let (query, columns) = (cached.plans().bound.rebound(session).await?, Arc::clone(&cached.plans().columns));
            return Ok(Planned { query, columns, collated: cached.plans().collated.clone(), cached: Some(cached) });
        }
        let statement = ViewQuery::parse(&view.sql, &Names::View(&view))?.statement;
        let (mut plan, collated) = {
            let _span = Span::child("analyze");
            // Only the binder's plan tells the collations, so the rewrites come after.
            let bound = files::plan(session, statement.clone()).await?;
            let names = collations::of_outputs(&bound, session)?;
            let collated =
                bound.schema().fields().iter().zip(names).find_map(|(field, name)| Some((field.name().clone(), name?)));
            (rules::rewrite(bound, session)?, collated)
        };
        if !plan.get_parameter_names()?.is_empty() {
            return Err(Error::invalid("a view cannot have parameters").with(Condition::UnboundParameter));
        }
        if !view.columns.0.fields().is_empty() {
            plan = with_columns(plan, &view)?;
        }
        let (marks, declared) = (text_types::of_columns(&plan), text_types::declared::of_columns(&plan));
        let enums = text_types::enums_of_columns(&plan);
        let plan = result_types::without_durations(result_types::resolve(plan, session)?)?;
        let all = stored_schema(&time_zone::stored(plan.schema().as_arrow(), session), true);
        let mut fields = Vec::new();
        for field in dataset_schema(&all, &spec.acceleration.params)?.fields() {
            if let Some((name, _)) = field.name().split_once(duplicate_columns::MARK) {
                let text = format!("{} has column {name} more than once; give each its own name", spec.name);
                return Err(Error::invalid(text).with(Condition::DuplicateColumn));
            }
            let (at, mut field) = (all.index_of(field.name())?, Field::clone(field));
            // Sources' intervals become structs, which the rows of a query cannot be cast to.
            if *all.field(at).data_type() == INTERVAL && field.data_type().is_nested() {
                field = all.field(at).clone();
            }
            if *field.data_type() == DataType::Utf8View {
                if let Some(mark) = marks.get(at).copied().flatten() {
                    field = mark.mark(field);
                }
                if let Some(mark) = declared.get(at).copied().flatten().filter(|_| reader.dialect().is_postgresql()) {
                    field = mark.mark(field);
                }
            }
            if let Some(mark) = enums.get(at).copied().flatten() {
                field = mark.mark(field);
            }
            fields.push(field);
        }
        let columns = Arc::new(ArrowSchema::new(fields));
        let cached = Cached::add((reader, spec), (state, attempt), (&statement, &plan), &columns, collated.clone());
        Ok(Planned { query: plan, columns, collated, cached })
    })
}

/// The plain view with the same names. Its columns have no types.
pub(crate) fn as_view(spec: &DatasetSpec) -> Result<View> {
    let query = spec.query().ok_or_else(|| Error::internal(format!("dataset {} has no query", spec.name)))?;
    let columns: Vec<Field> = query.columns.iter().map(|name| Field::new(name, DataType::Null, true)).collect();
    Ok(View {
        name: TableName::of_dataset(&spec.name),
        reads: TableName::read_by(&query),
        sql: query.sql,
        columns: Schema(Arc::new(ArrowSchema::new(columns))),
        outputs: query.outputs,
        bindings: query.bindings,
        comments: Comments::default(),
    })
}

//! `RESTORE TABLE`: writes the rows of a snapshot or a former version into the table, or into a new one.
use std::sync::Arc;

use ancho_control::state::policies::{PolicyAction, PolicyChange};
use ancho_control::state::{ClusterState, NewTable, Table, TableName, lookup::existing, read_only, undo::Point};
use ancho_core::{
    alter,
    clock::now_ms,
    durability::{DURABILITY, REPLICAS},
    error::{Error, Result},
    partition::Partitioner,
    table_options::{
        CONFLICT_DETECTION, IN_MEMORY, MEMORY_LIMIT, REORDER, SPREAD, cold::is_of_cold_tier, is_of_snapshots,
        undo::UNDO_RETENTION,
    },
};
use ancho_exec::plan::changes::KeyRule;
use ancho_frontend::caller::Caller;
use ancho_planner::{
    catalog::{
        definition::new_table,
        federation::check_stores_rows,
        past::Past,
        time_travel::{self, Moment, TimeTravel},
    },
    options::PlanOptions,
};
use ancho_sql::passes::Unlocated;
use arrow::datatypes::SchemaRef;
use futures::FutureExt;
use uuid::Uuid;

use super::{
    columns::{Drops, changes_between, changes_since, fitted, renames_since},
    copied_files::CopiedFiles,
};
use crate::{
    context::StatementContext,
    statements::statement::Statement,
    write::{
        WriteKind,
        load::{Begun, given_up},
    },
};

/// How far a client's clock may be ahead.
const CLOCK_SKEW_MS: u64 = 60_000;

/// Where the rows come from.
#[derive(Debug, Clone)]
pub(crate) enum Source {
    Snapshot(Uuid),
    /// A version or time, as an SQL expression.
    Point(TimeTravel, String),
}

/// Restores a table by one commit, in place or as the new table `to`. Returns the number of rows.
pub(crate) async fn restore(
    engine: &StatementContext,
    name: &TableName,
    source: &Source,
    to: Option<TableName>,
    caller: &Caller,
) -> Result<u64> {
    // Once, so that `now()` is the same for all attempts.
    let moment = &evaluate(engine, source).boxed().await?;
    let restored = match to {
        None => in_place(engine, name, moment, caller).boxed().await,
        Some(to) => as_new(engine, name, moment, to, caller).boxed().await,
    };
    match (restored, source) {
        (Err(error), Source::Snapshot(id)) => {
            let error = engine.publisher().suspect(name, error).await;
            Err(error.context(&format!("restoring table {name} from snapshot {id}")))
        }
        (restored, _) => restored,
    }
}

async fn evaluate(engine: &StatementContext, source: &Source) -> Result<Moment> {
    let (kind, sql) = match source {
        Source::Snapshot(id) => return Ok(Moment::Snapshot(id.to_string())),
        Source::Point(kind, sql) => (kind, sql),
    };
    let unknown = || Error::invalid(format!("the version or time must be a constant; {sql} is not"));
    let parsed = Statement::parse(&format!("SELECT {sql} AS moment")).map_err(|error| error.at_position(None))?;
    let Statement::Query(query) = parsed else { return Err(unknown()) };
    let attempt = engine.attempt(&engine.node().state(), PlanOptions::default())?.with_extension(Arc::new(Unlocated));
    let plan = attempt.logical(query, None).await?;
    let value = attempt.session().optimize(&plan)?.expressions().pop().ok_or_else(unknown)?;
    match kind.moment(attempt.session(), &value.unalias())? {
        // It would report success and undo nothing.
        Moment::Point(Point::Time(at_ms)) if at_ms > now_ms() + CLOCK_SKEW_MS => Err(Error::invalid(format!(
            "{sql} is in the future; a time without an offset is in the session's time zone"
        ))),
        moment => Ok(moment),
    }
}

async fn in_place(engine: &StatementContext, name: &TableName, moment: &Moment, caller: &Caller) -> Result<u64> {
    let restored = engine.write_attempts(|state, attempt| async move {
        let table = target(&state, name)?;
        let past = caller.await_store(time_travel::open(attempt.session(), name, moment).boxed()).await?;
        let changes = changes_between(&state, &past, &table)?;
        let plan = fitted(attempt.session(), Arc::clone(&past.rows), &table, &changes, Drops::Refuse).boxed().await?;
        // The rows of another table, or from before the key was added or converted, may repeat it.
        if state.links(table.id).next().is_some() {
            let mut engine = engine.clone();
            engine.key_rule = Some(KeyRule::Unique);
            return engine.write_linked(&attempt, (&state, &table), plan, WriteKind::Overwrite, caller).await;
        }
        let writer = engine.writer().with_key_rule(KeyRule::Unique);
        writer.write(&attempt, &state, &table, plan, WriteKind::Overwrite, caller).await
    });
    restored.await
}

fn target(state: &ClusterState, name: &TableName) -> Result<Arc<Table>> {
    if !state.has_relation(name) {
        return Err(Error::not_found(format!(
            "table {name} does not exist; if it was dropped, use UNDROP TABLE, or add AS {name} to create it"
        ))
        .naming(&name));
    }
    let table = existing(state, name)?;
    check_stores_rows(&table)?;
    if table.is_published_elsewhere() { Err(read_only(&table)) } else { Ok(table) }
}

async fn as_new(
    engine: &StatementContext,
    name: &TableName,
    moment: &Moment,
    to: TableName,
    caller: &Caller,
) -> Result<u64> {
    let state = engine.node().linearizable().await?;
    if state.has_relation(&to) {
        return Err(Error::already_exists(format!("{to} exists; choose another name")).naming(&to));
    }
    if to.is_temporary() {
        return Err(Error::unsupported("RESTORE TABLE into a temporary table is not supported"));
    }
    let past = {
        let attempt = engine.attempt(&state, PlanOptions::default())?;
        caller.await_store(time_travel::open(attempt.session(), name, moment).boxed()).await?
    };
    let mut new = definition(&state, &past, to.clone(), engine.is_admin())?;
    let copied = caller.await_store(CopiedFiles::find(&state, name, &past, &new).boxed()).await?;
    if let Some(files) = &copied {
        new = files.lay_out(new)?;
    }
    let Begun::Load(load) = engine.begin_table(new).await? else {
        return Err(Error::internal("a table that was to be created was kept"));
    };
    let id = load.id();
    let rewritten = engine.attempts(|state, attempt| async move {
        let table = state.tables.get(&id).ok_or_else(|| given_up(id))?;
        let past = caller.await_store(time_travel::open(attempt.session(), name, moment).boxed()).await?;
        let plan = fitted(attempt.session(), past.rows, table, &[], Drops::Refuse).boxed().await?;
        engine.writer().write(&attempt, &state, table, plan, WriteKind::Fill, caller).await
    });
    let copy = state.row_security(name).map(|_| PolicyAction::Copy { from: name.clone() });
    // A former table's policies are not those of the name. Without any, row security shows other users no row.
    let former = past.table_id(&state).filter(|id| state.table(name).is_none_or(|live| live.id != *id));
    let secure = former
        .is_some_and(|id| state.is_secured(id))
        .then_some(PolicyAction::Switch { is_enabled: Some(true), is_forced: None });
    let filled = async {
        // Before it has rows: the role read may read every new table.
        if let Some(action) = secure.or(copy) {
            let change = PolicyChange { table: to, action, settings: [].into() };
            engine.change_policies(&*engine.node().linearizable().await?, change, &caller.unnamed()).await?;
        }
        if let Some(files) = &copied
            && let Some(rows) = files.fill(engine, id, caller).boxed().await?
        {
            return Ok(rows);
        }
        rewritten.await
    };
    load.run(filled.boxed()).await
}

/// A table for the former rows. Options and constraints that name columns come along if the columns are unchanged.
fn definition(state: &ClusterState, past: &Past, name: TableName, is_admin: bool) -> Result<NewTable> {
    let schema = alter::visible(&past.rows.schema());
    let (key, mut params) = match (&past.table, &past.snapshot) {
        (Some(table), _) if changes_since(table, past.version).is_empty() => {
            let (mut params, mut constraints) = (table.params.clone(), table.constraints()?);
            // The names of indexes are unique in a schema.
            let is_taken = |index: &str| table.has_index(index) || state.table_of_index(&name.schema, index).is_some();
            constraints.forget_indexes(is_taken);
            constraints.store(&mut params)?;
            (table.primary_key.clone(), params)
        }
        (_, Some(set)) => (set.primary_key.clone(), set.params.clone()),
        (Some(table), None) => {
            // A copy may have changed the key.
            let keyed = state.layout_at(table, Point::Version(past.version))?.map_or(table, |(former, _)| former);
            let (mut key, mut params) = (keyed.primary_key.clone(), table.params.clone());
            for (new, old) in renames_since(keyed, past.version) {
                key.iter_mut().filter(|column| **column == new).for_each(|column| column.clone_from(&old));
            }
            let kept =
                [[REPLICAS, DURABILITY, UNDO_RETENTION, REORDER, SPREAD].as_slice(), CONFLICT_DETECTION.as_slice()]
                    .concat();
            params.retain(|name, _| kept.contains(&name.as_str()) || is_of_snapshots(name) || is_of_cold_tier(name));
            (key, params)
        }
        (None, None) => return Err(Error::internal("former rows without a definition")),
    };
    params.retain(|name, _| ![IN_MEMORY, MEMORY_LIMIT, ancho_control::state::KEY_NAME].contains(&name.as_str()));
    params.remove(ancho_control::state::FIRST_POSITION);
    // Only admins name stores, and a dataset's triggers of snapshots do not fit a table.
    if !is_admin || past.table.as_ref().is_none_or(|table| table.dataset.is_some()) {
        params.retain(|name, _| !is_of_snapshots(name) && !is_of_cold_tier(name) && name != DURABILITY);
    }
    let partition_by = partitioning(state, past, &schema)?;
    let mut table = new_table(name, schema, partition_by, key, params)?;
    crate::statements::constraints::serial::detach(state, &mut table).map(|()| table)
}

/// The `PARTITION BY` of the former rows. Its columns cannot be renamed while it is in force.
fn partitioning(state: &ClusterState, past: &Past, schema: &SchemaRef) -> Result<Vec<String>> {
    let spec = match (&past.snapshot, &past.table) {
        (Some(set), _) => &set.partition_spec,
        (None, Some(table)) => match state.layout_at(table, Point::Version(past.version))? {
            Some((former, _)) => &former.partition_spec,
            None => &table.partition_spec,
        },
        (None, None) => return Ok(Vec::new()),
    };
    // A table that never had rows keeps no former layout, so this one may be of later columns.
    let fits = Partitioner::try_new(Arc::clone(schema), spec).is_ok();
    Ok(if fits { spec.declared().to_vec() } else { Vec::new() })
}

//! What a write is aimed at, and the plan that brings its rows there. Functions of the state.
use std::sync::Arc;

use ancho_control::{
    placement::keyless::routing,
    sessions::unserved,
    state::{ClusterState, Partition, Table, read_only},
};
use ancho_core::{
    alter::uncommitted,
    calendar::precision::Precision,
    dialect::Declared,
    error::{Error, Result},
    ids::{TableId, WriteId},
    partition::{PartitionSpec, route::Route},
    release::ClusterVersion,
    row_ids::PARTITION_COLUMN,
    spec::{DISABLED_MODE, Writes},
    text_types::TextType,
    tree::{PlanTree, Tree},
};
use ancho_exec::plan::{
    changes::{UpdateForm, WriteForm},
    row_checks::RowChecks,
    write::WriteTarget,
};
use ancho_planner::{catalog::federation::stored_table, write::WriteNode};
use ancho_semantics::functions::{dates::rounded_to, json, uuids::cast_to_uuid};
use arrow::datatypes::{FieldRef, Schema};
use datafusion::{
    common::{
        DFSchema,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    datasource::source_as_provider,
    logical_expr::{Expr, ExprSchemable, Extension, LogicalPlan, LogicalPlanBuilder},
};

use super::{WriteKind, protect::check_followers};

/// A new write of a table. Only one that overwrites has routes: others find those of the partitions that they touch.
pub(super) fn target(state: &ClusterState, table: &Table, kind: WriteKind<'_>) -> Result<Arc<WriteTarget>> {
    if table.is_published_elsewhere() && !matches!(kind, WriteKind::Refresh(_)) {
        return Err(read_only(table));
    }
    // Retention deletes too, so a DELETE is refused where statements write.
    if matches!(
        kind,
        WriteKind::Append | WriteKind::Replace | WriteKind::Overwrite | WriteKind::Change(WriteForm::Changes)
    ) {
        check_takes_writes(state, table, kind)?;
    }
    if state.pinned_copy(table).is_some()
        && matches!(kind, WriteKind::Append | WriteKind::Replace | WriteKind::Overwrite | WriteKind::Change(_))
    {
        return Err(Error::unsupported(format!(
            "dataset {0} shows a pinned snapshot, and would not show this write; UNPIN SNAPSHOT OF {0} first",
            table.name
        )));
    }
    if !kind.overwrites() {
        return Ok(Arc::new(routed_target(table, kind, Vec::new())));
    }
    let routes = routes(state, table)?;
    check_followers(state, table)?;
    Ok(Arc::new(routed_target(table, kind, routes)))
}

/// As [`target_with`], for a write that may add rows.
pub(super) fn routed_target(table: &Table, kind: WriteKind<'_>, routes: Vec<Route>) -> WriteTarget {
    let target = target_with(table, kind, routes);
    if !table.partition_spec.is_numbered() {
        return target;
    }
    WriteTarget { partition_spec: routing(table, kind.overwrites(), None), ..target }
}

/// Refuses a statement's write to the stored rows of a dataset that is read-only, whose refreshes could undo it, or whose
/// source would miss it.
///
/// # Errors
/// `Unsupported`, saying what to do.
pub(crate) fn check_takes_writes(state: &ClusterState, table: &Table, kind: WriteKind<'_>) -> Result<()> {
    let Some(dataset) = &table.dataset else { return Ok(()) };
    let (name, from) = (&table.name, &dataset.from);
    let text = match (table.writes(), kind) {
        (Writes::Refused, _) => return Err(table.access_denied()),
        // No later change would undo the write.
        (Writes::Default, _) if table.is_streamed() || table.is_pushed() => format!(
            "dataset {name} follows the changes of {from} and is read-only; write to the source, set `access: read_write` \
             for PostgreSQL or `write_mode: acceleration`, or copy it: CREATE TABLE … AS SELECT * FROM {name}"
        ),
        (Writes::Default, _) if dataset.refresh_mode == DISABLED_MODE || table.is_topic() => return Ok(()),
        // A scheduler of version 4 does not store the key, so a dataset that has it cannot be told from the others.
        (Writes::Default, _) if state.cluster_version() < ClusterVersion::V5 => return Ok(()),
        (Writes::Default, _) => format!(
            "dataset {name} is read-only, since a refresh from {from} could discard the write; change the source, apply the \
             dataset with `write_mode: acceleration` to accept that, or copy it: CREATE TABLE … AS SELECT * FROM {name}"
        ),
        (Writes::UntilRefresh, _) => return Ok(()),
        (_, WriteKind::Overwrite) => {
            format!(
                "replacing all rows of dataset {name} is not supported with its `write_mode`; use DELETE and INSERT"
            )
        }
        (Writes::Through, _) | (Writes::Back, WriteKind::Change(WriteForm::Deletes)) => {
            format!("this statement is not supported on dataset {name}, which writes to {from}")
        }
        _ => return Ok(()),
    };
    Err(Error::unsupported(text))
}

pub(super) fn target_with(table: &Table, kind: WriteKind<'_>, routes: Vec<Route>) -> WriteTarget {
    WriteTarget {
        write_id: WriteId::new(),
        table_id: table.id,
        table: table.name.shown(),
        schema: Arc::clone(&table.schema.0),
        schema_version: table.schema_version,
        form: kind.form(),
        key_rule: kind.key_rule(),
        partition_spec: table.partition_spec.clone(),
        overwrite: kind.overwrites(),
        routes,
    }
}

/// Primaries of all partitions of a table, for work that needs every one of them.
pub(crate) fn routes(state: &ClusterState, table: &Table) -> Result<Vec<Route>> {
    let route = |partition: &Partition| {
        let route = state.serving_primary(partition).and_then(|_| state.route_to(partition));
        route.ok_or_else(|| unserved(state, table, partition))
    };
    table.partitions.values().map(route).collect()
}

/// Whether a write to a partition could be committed now, as far as its owners are concerned.
pub(super) fn check_writable(state: &ClusterState, table: &Table, partition: &Partition) -> Result<()> {
    if !state.owners_are_ready(partition) {
        return Err(unserved(state, table, partition));
    }
    table.check_copies(partition)
}

/// The route of a partition that passes [`check_writable`].
pub(super) fn writable_route(state: &ClusterState, table: &Table, partition: &Partition) -> Result<Route> {
    check_writable(state, table, partition)?;
    state.route_to(partition).ok_or_else(|| unserved(state, table, partition))
}

/// The table whose rows this write puts an end to, at the version that the state shows, if its own rows are made from
/// them: rows that others add to it meanwhile must not be lost.
pub(super) fn based_on(
    state: &ClusterState,
    table: &Table,
    input: &LogicalPlan,
    kind: WriteKind<'_>,
) -> Result<Option<(TableId, u64)>> {
    if matches!(kind, WriteKind::Refresh(dataset) if dataset.served.is_some()) && table.load.is_none() {
        // Of two who bring snapshots, the one that comes later must not put an older one in the place of a newer one.
        return Ok(Some((table.id, table.version)));
    }
    if let WriteKind::Reload(_, lost) = kind {
        // Its owner may be back, and have taken a write.
        return Ok(Some((lost.id, lost.version)));
    }
    if matches!(kind, WriteKind::Extend(_) | WriteKind::Follow(_) | WriteKind::Expire(_)) {
        // Of two who find the same new rows, one adds them; and a write in between must not pass for a part of the source.
        return Ok(Some((table.id, table.version)));
    }
    let ended = match table.load {
        Some(load) => load.replaces,
        None => kind.overwrites().then_some(table.id),
    };
    let Some(ended) = ended.and_then(|id| state.tables.get(&id)) else { return Ok(None) };
    let mut reads = false;
    input.apply_plans(|node| {
        if let LogicalPlan::TableScan(scan) = node
            && let Ok(provider) = source_as_provider(&scan.source)
        {
            reads |= stored_table(provider.as_ref()).is_some_and(|table| table.id == ended.id);
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    Ok(reads.then_some((ended.id, ended.version)))
}

/// The plan that stages the rows of a new write of a table, which need not be made.
///
/// # Errors
/// The rows do not fit the table, or a partition has no serving owner.
pub(crate) fn planned(
    state: &ClusterState,
    table: &Table,
    input: LogicalPlan,
    kind: WriteKind<'_>,
) -> Result<LogicalPlan> {
    let target = target(state, table, kind)?;
    let sent = narrowed(&target, &input)?.unwrap_or(target);
    staging(input, &sent, Arc::default())
}

/// The target as the senders of an update of some columns have it; `None` for another write. Its rows stay in their partitions.
pub(super) fn narrowed(target: &WriteTarget, input: &LogicalPlan) -> Result<Option<Arc<WriteTarget>>> {
    let given = input.schema().fields();
    let Some(form) = UpdateForm::of(given).filter(|_| target.form == WriteForm::Changes) else { return Ok(None) };
    let mut fields = Vec::new();
    for (place, field) in given.iter().take_while(|field| field.name() != PARTITION_COLUMN).enumerate() {
        fields.push(match place == form.assigned() {
            true => UpdateForm::marker(),
            false => target.schema.field_with_name(field.name())?.clone(),
        });
    }
    let schema = uncommitted::marked_like(Arc::new(Schema::new(fields)), &target.schema);
    Ok(Some(Arc::new(WriteTarget { schema, partition_spec: PartitionSpec::default(), ..target.clone() })))
}

pub(super) fn staging(input: LogicalPlan, target: &Arc<WriteTarget>, checks: Arc<RowChecks>) -> Result<LogicalPlan> {
    let node = WriteNode::checked(fitted(input, target)?, Arc::clone(target), checks)?;
    Ok(LogicalPlan::Extension(Extension { node: Arc::new(node) }))
}

/// The input with exactly the column types of the write's form, in its order.
pub(super) fn fitted(input: LogicalPlan, target: &WriteTarget) -> Result<LogicalPlan> {
    cast_columns(input, &target.table, &target.form.input(&target.schema), false)
}

/// The same for any write of this form.
pub(crate) fn fitted_to(input: LogicalPlan, table: &Table, form: WriteForm) -> Result<LogicalPlan> {
    fitted(input, &target_with(table, WriteKind::Change(form), Vec::new()))
}

/// The input with exactly the types of `wanted`, for a write to `table`.
pub(crate) fn in_columns(input: LogicalPlan, table: &str, wanted: &[FieldRef]) -> Result<LogicalPlan> {
    cast_columns(input, table, wanted, true)
}

/// Rows that go straight to the router leave it to normalize their `JSONB`; others `are_read` before.
fn cast_columns(input: LogicalPlan, table: &str, wanted: &[FieldRef], are_read: bool) -> Result<LogicalPlan> {
    let input = with_nullable_values(input)?;
    let schema = Arc::clone(input.schema());
    if schema.fields().len() != wanted.len() {
        return Err(Error::invalid(format!(
            "table {table} has {} columns, but {} values are given",
            wanted.len(),
            schema.fields().len()
        )));
    }
    let mut changed = false;
    let columns = schema
        .columns()
        .into_iter()
        .zip(wanted)
        .map(|(column, field)| {
            let expr = Expr::Column(column);
            let cast = expr.clone().cast_to(field.data_type(), schema.as_ref())?;
            // Constraints and upserts compare the values before the router has normalized them.
            let cast = if TextType::of(field) == Some(TextType::Uuid) { cast_to_uuid(cast) } else { cast };
            let cast = match Declared::of(field) {
                Some(Declared::Jsonb) if are_read => json::call(json::CANONICAL, vec![cast])?,
                _ => rounded_to(cast, Precision::of(field)),
            };
            changed |= cast != expr;
            Ok(cast.alias(field.name().clone()))
        })
        .collect::<datafusion::error::Result<Vec<_>>>()?;
    if !changed {
        return Ok(input);
    }
    Ok(LogicalPlanBuilder::from(input).project(columns)?.build()?)
}

/// Lets lists of values hold NULL in any column. The planner gives them the nullability of the table's columns under
/// names of their own, and would refuse a NULL in the name of `column1`.
fn with_nullable_values(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_up(|node| {
        let LogicalPlan::Values(mut values) = node else { return node.recompute_schema().map(Transformed::yes) };
        let schema = &values.schema;
        let fields = schema
            .iter()
            .map(|(qualifier, field)| (qualifier.cloned(), Arc::new(field.as_ref().clone().with_nullable(true))));
        values.schema = Arc::new(DFSchema::new_with_metadata(fields.collect(), schema.metadata().clone())?);
        Ok(Transformed::yes(LogicalPlan::Values(values)))
    });
    Ok(rewritten.data()?)
}

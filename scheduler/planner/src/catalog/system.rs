//! `system` tables: the replicated state, and the loads of this scheduler, as rows.
use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};

use ancho_common::{partition::Partitioner, redact::urls_in, spec::settings::keeps_repeats};
use ancho_control::{
    placement::zones,
    sessions,
    state::{Access, ClusterState, Executor, Liveness, Partition, Privilege, PublishedSnapshot, Written},
};
use arrow::{
    array::{ArrayRef, RecordBatch, StringArray, TimestampMillisecondArray, UInt64Array},
    datatypes::{Field, Schema, SchemaRef},
};
use datafusion::{
    datasource::{MemTable, TableProvider},
    error::Result,
};

use super::{
    activity::{self, Activity},
    clustering, disks,
    guard::shown_cause,
    loads::{LoadStatus, RunningLoads},
    queries, scrub, workload_classes,
};

pub(super) const LOADS: &str = "loads";

/// Names of all tables.
#[doc(hidden)]
pub fn names() -> impl Iterator<Item = &'static str> {
    static ALL: LazyLock<BTreeSet<&str>> = LazyLock::new(|| {
        NAMES
            .into_iter()
            .chain([super::change_streams::NAME, "catalogs", disks::NAME, "dropped_tables", "relayouts"])
            .chain([activity::SESSIONS, activity::SHAPES, workload_classes::NAME])
            .collect()
    });
    ALL.iter().copied()
}

/// Names of the tables of cluster version 2. The length is part of its type, so later ones are only in `names()`.
pub const NAMES: [&str; 20] = [
    "api_keys",
    clustering::NAME,
    "comments",
    "executors",
    "grants",
    "leases",
    LOADS,
    "moves",
    "partitions",
    queries::NAME,
    "refreshes",
    "rejected_writes",
    scrub::FINDINGS,
    scrub::SCRUBS,
    "snapshots",
    "tables",
    "users",
    "versions",
    "write_back",
    "writes",
];

/// A `system` table as of a revision of the state.
///
/// # Errors
/// Never with well-formed states; the library's signature allows it.
pub fn table(name: &str, state: &ClusterState) -> Result<Option<Arc<dyn TableProvider>>> {
    table_for(name, state, &RunningLoads::default(), &Access::unrestricted())
}

/// The same with the running loads, and without the values of tables that `access` may not read.
pub(super) fn table_for(
    name: &str,
    state: &ClusterState,
    running: &RunningLoads,
    access: &Access,
) -> Result<Option<Arc<dyn TableProvider>>> {
    Ok(Some(match name {
        queries::NAME => queries::table(),
        activity::SESSIONS => Activity::Sessions.table(),
        activity::SHAPES => Activity::Shapes.table(),
        disks::NAME => disks::table()?,
        clustering::NAME => clustering::table(state),
        scrub::FINDINGS | scrub::SCRUBS => scrub::table(name)?,
        _ => {
            let Some(batch) = rows(name, state, running, access)? else { return Ok(None) };
            Arc::new(MemTable::try_new(batch.schema(), vec![vec![batch]])?)
        }
    }))
}

/// Columns of a `system` table; none for an unknown name.
///
/// # Errors
/// As [`table`].
pub fn schema(name: &str, state: &ClusterState) -> Result<SchemaRef> {
    let batch = rows(name, state, &RunningLoads::default(), &Access::unrestricted())?;
    Ok(batch.map_or_else(|| Arc::new(Schema::empty()), |b| b.schema()))
}

fn rows(name: &str, state: &ClusterState, running: &RunningLoads, access: &Access) -> Result<Option<RecordBatch>> {
    Ok(Some(match name {
        "api_keys" => batch(super::users::api_keys(state))?,
        clustering::NAME => RecordBatch::new_empty(clustering::schema()),
        super::change_streams::NAME => batch(super::change_streams::columns(state))?,
        "catalogs" => batch(super::source_catalogs::columns(state))?,
        "comments" => batch(super::comments::columns(state))?,
        disks::NAME => disks::rows(&[])?,
        "dropped_tables" => batch(super::dropped::columns(state))?,
        "executors" => executors(state)?,
        "grants" => batch(super::grants::columns(state))?,
        "leases" => leases(state)?,
        LOADS => loads(&running.list())?,
        "moves" => moves(state)?,
        "partitions" => partitions(state, access)?,
        queries::NAME => RecordBatch::new_empty(queries::schema()),
        "refreshes" => batch(super::refreshes::columns(state, access))?,
        "relayouts" => batch(super::relayouts::columns(state, access))?,
        "rejected_writes" => batch(super::write_back::rejected(state))?,
        scrub::FINDINGS | scrub::SCRUBS => scrub::rows(name, &[])?,
        activity::SESSIONS => RecordBatch::new_empty(Activity::Sessions.schema()),
        activity::SHAPES => RecordBatch::new_empty(Activity::Shapes.schema()),
        "snapshots" => snapshots(state)?,
        "tables" => tables(state)?,
        "users" => batch(super::users::users(state))?,
        "versions" => versions(state)?,
        workload_classes::NAME => batch(workload_classes::columns(state))?,
        "write_back" => batch(super::write_back::datasets(state))?,
        "writes" => writes(state)?,
        _ => return Ok(None),
    }))
}

fn text(values: Vec<String>) -> ArrayRef {
    Arc::new(StringArray::from(values))
}

fn batch(columns: Vec<(&str, ArrayRef)>) -> Result<RecordBatch> {
    let fields: Vec<Field> = columns.iter().map(|(n, a)| Field::new(*n, a.data_type().clone(), true)).collect();
    let arrays = columns.into_iter().map(|(_, a)| a).collect();
    Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays)?)
}

fn executors(state: &ClusterState) -> Result<RecordBatch> {
    let all: Vec<_> = state.executors.values().collect();
    let held = |id: &ancho_common::ids::ExecutorId, f: &dyn Fn(&ancho_control::state::Partition) -> u64| -> u64 {
        let partitions = state.tables.values().filter(|t| !t.is_former_layout()).flat_map(|t| t.partitions.values());
        partitions.filter(|p| p.owners.contains(id)).map(f).sum()
    };
    batch(vec![
        ("executor_id", text(all.iter().map(|e| e.id.0.clone()).collect())),
        ("url", text(all.iter().map(|e| e.url.clone()).collect())),
        ("state", text(all.iter().map(|e| standing(e).into()).collect())),
        ("version", text(all.iter().map(|e| e.release().to_owned()).collect())),
        ("partitions", Arc::new(UInt64Array::from_iter_values(all.iter().map(|e| held(&e.id, &|_| 1))))),
        ("loaded", Arc::new(UInt64Array::from_iter_values(all.iter().map(|e| e.loaded.len() as u64)))),
        ("rows", Arc::new(UInt64Array::from_iter_values(all.iter().map(|e| held(&e.id, &|p| p.rows))))),
        ("bytes", Arc::new(UInt64Array::from_iter_values(all.iter().map(|e| held(&e.id, &|p| p.bytes))))),
        ("zone", text(all.iter().map(|e| e.zone.clone()).collect())),
        (
            "has_disk_space",
            Arc::new(all.iter().map(|e| Some(state.has_room(&e.id, 0))).collect::<arrow::array::BooleanArray>()),
        ),
        ("name", text(all.iter().map(|e| state.executor_name(&e.id).unwrap_or_default().to_owned()).collect())),
    ])
}

/// `up`, `down`, or `draining` for one that is up and being emptied.
#[must_use]
pub fn standing(executor: &Executor) -> &'static str {
    match (executor.liveness, executor.draining) {
        (Liveness::Up, true) => "draining",
        (liveness, _) => self::liveness(liveness),
    }
}

/// `up` or `down`.
#[must_use]
pub fn liveness(liveness: Liveness) -> &'static str {
    match liveness {
        Liveness::Up => "up",
        Liveness::Down => "down",
    }
}

fn partitions(state: &ClusterState, access: &Access) -> Result<RecordBatch> {
    let mut rows = Vec::new();
    for table in state.listed() {
        let partitioner = Partitioner::try_new(Arc::clone(&table.schema.0), &table.partition_spec)?;
        let shows_keys = access.holds(Privilege::Select, &table.name);
        for p in table.partitions.values() {
            let owners: Vec<&str> = p.owners.iter().map(|o| o.0.as_str()).collect();
            let served = state.serving_owner(p).map_or("unassigned", |_| "served");
            let key = shows_keys.then(|| partitioner.describe(&p.key));
            let reason = hindrance(state, p).map(|cause| shown_cause(access, &table.name, &cause).to_owned());
            rows.push((table.name.to_string(), p, key, owners.join(","), served.to_owned(), reason));
        }
    }
    let number = |f: &dyn Fn(&ancho_control::state::Partition) -> u64| -> ArrayRef {
        Arc::new(UInt64Array::from_iter_values(rows.iter().map(|r| f(r.1))))
    };
    let reasons: ArrayRef = Arc::new(rows.iter().map(|r| r.5.as_deref()).collect::<StringArray>());
    batch(vec![
        ("table_name", text(rows.iter().map(|r| r.0.clone()).collect())),
        ("partition_id", number(&|p| p.id.0)),
        ("partition_key", Arc::new(rows.iter().map(|r| r.2.as_deref()).collect::<StringArray>())),
        ("owners", text(rows.iter().map(|r| r.3.clone()).collect())),
        ("state", text(rows.iter().map(|r| r.4.clone()).collect())),
        ("epoch", number(&|p| p.epoch)),
        ("version", number(&|p| p.version)),
        ("rows", number(&|p| p.rows)),
        ("bytes", number(&|p| p.bytes)),
        // What keeps it from being served; NULL where it is.
        ("hindrance", Arc::clone(&reasons)),
        // Owners that serve it now.
        ("replicas", number(&|p| p.owners.iter().filter_map(|id| state.serving(id, p)).count() as u64)),
        // Whether the object store has every write.
        (
            "journaled",
            Arc::new(rows.iter().map(|r| Some(r.1.journal.is_some())).collect::<arrow::array::BooleanArray>()),
        ),
        ("unavailable_reason", reasons),
    ])
}

fn hindrance(state: &ClusterState, partition: &Partition) -> Option<String> {
    state.serving_owner(partition).is_none().then(|| sessions::hindrance(state, partition).1)
}

fn tables(state: &ClusterState) -> Result<RecordBatch> {
    let all: Vec<_> = state.listed().collect();
    let number = |f: &dyn Fn(&ancho_control::state::Table) -> u64| -> ArrayRef {
        Arc::new(UInt64Array::from_iter_values(all.iter().map(|t| f(t))))
    };
    let has_enforced_key = all.iter().map(|t| Some(!t.primary_key.is_empty() && !keeps_repeats(&t.params)));
    batch(vec![
        ("table_schema", text(all.iter().map(|t| t.name.schema.clone()).collect())),
        ("table_name", text(all.iter().map(|t| t.name.table.clone()).collect())),
        ("table_id", number(&|t| t.id.0)),
        ("partition_by", text(all.iter().map(|t| t.partition_spec.expressions.join(", ")).collect())),
        (
            "source",
            text(all.iter().map(|t| t.dataset.as_ref().map_or(String::new(), |d| urls_in(d.from.clone()))).collect()),
        ),
        ("partitions", number(&|t| t.partitions.len() as u64)),
        ("version", number(&|t| t.version)),
        ("rows", number(&|t| t.rows())),
        ("bytes", number(&|t| t.bytes())),
        ("replicas", number(&|t| t.replicas() as u64)),
        ("durability", text(all.iter().map(|t| t.durability().as_str().to_owned()).collect())),
        ("undo_retention_seconds", number(&|t| state.undo_retention(t).as_secs())),
        ("critical_zones", text(all.iter().map(|t| zones::critical(state, t).join(",")).collect())),
        ("has_enforced_key", Arc::new(has_enforced_key.collect::<arrow::array::BooleanArray>())),
    ])
}

fn loads(all: &[LoadStatus]) -> Result<RecordBatch> {
    batch(vec![
        ("table_name", text(all.iter().map(|load| load.table.clone()).collect())),
        ("phase", text(all.iter().map(|load| load.phase.to_owned()).collect())),
        ("rows", Arc::new(UInt64Array::from_iter_values(all.iter().map(|load| load.rows)))),
        ("total_rows", Arc::new(all.iter().map(|load| load.total_rows).collect::<UInt64Array>())),
    ])
}

/// Partitions on their way from one executor to another.
fn moves(state: &ClusterState) -> Result<RecordBatch> {
    let all: Vec<_> = state
        .moves
        .iter()
        .filter_map(|(id, moving)| state.find_partition(*id).map(|(table, partition)| (table, partition, moving)))
        .collect();
    let number = |f: &dyn Fn(&ancho_control::state::Partition) -> u64| -> ArrayRef {
        Arc::new(UInt64Array::from_iter_values(all.iter().map(|(_, partition, _)| f(partition))))
    };
    let since = all.iter().map(|(_, _, moving)| i64::try_from(moving.since_ms).unwrap_or(i64::MAX));
    batch(vec![
        ("table_name", text(all.iter().map(|(table, ..)| table.name.to_string()).collect())),
        ("partition_id", number(&|p| p.id.0)),
        ("from_executor", text(all.iter().map(|(.., moving)| moving.from.0.clone()).collect())),
        ("to_executor", text(all.iter().map(|(.., moving)| moving.to.0.clone()).collect())),
        ("phase", text(all.iter().map(|(.., moving)| moving.phase.as_str().into()).collect())),
        ("rows", number(&|p| p.rows)),
        ("bytes", number(&|p| p.bytes)),
        ("since", Arc::new(TimestampMillisecondArray::from_iter_values(since).with_timezone("UTC"))),
        ("copied_bytes", Arc::new(UInt64Array::from_iter_values(all.iter().map(|(.., moving)| moving.copied_bytes)))),
    ])
}

/// The latest versions of each table, and when they were made.
fn versions(state: &ClusterState) -> Result<RecordBatch> {
    let mut all = BTreeSet::new();
    for table in state.listed() {
        let commits = table.partitions.values().flat_map(|partition| &partition.commits);
        let noted = commits.filter(|commit| commit.table_version > 0);
        all.extend(noted.map(|commit| (table.name.to_string(), commit.table_version, commit.at_ms)));
    }
    let at = all.iter().map(|(_, _, at_ms)| i64::try_from(*at_ms).unwrap_or(i64::MAX));
    batch(vec![
        ("table_name", text(all.iter().map(|(name, _, _)| name.clone()).collect())),
        ("version", Arc::new(UInt64Array::from_iter_values(all.iter().map(|(_, version, _)| *version)))),
        ("committed_at", Arc::new(TimestampMillisecondArray::from_iter_values(at).with_timezone("UTC"))),
    ])
}

/// Who may publish snapshots of which table.
fn leases(state: &ClusterState) -> Result<RecordBatch> {
    let held: Vec<_> = state
        .listed()
        .filter_map(|table| {
            let lease = state.snapshots.leases.get(&table.id)?;
            Some((table, lease.holder.as_ref()?, lease))
        })
        .collect();
    batch(vec![
        ("table_name", text(held.iter().map(|(table, ..)| table.name.to_string()).collect())),
        ("holder", text(held.iter().map(|(_, holder, _)| (*holder).clone()).collect())),
        ("epoch", Arc::new(UInt64Array::from_iter_values(held.iter().map(|(.., lease)| lease.epoch)))),
        ("ends_at", moments(held.iter().map(|(.., lease)| lease.ends_ms))),
    ])
}

/// What was published of each table, oldest first.
fn snapshots(state: &ClusterState) -> Result<RecordBatch> {
    let all: Vec<_> = state
        .listed()
        .flat_map(|table| state.snapshots.published.get(&table.id).into_iter().flatten().map(move |s| (table, s)))
        .collect();
    let number = |f: &dyn Fn(&PublishedSnapshot) -> u64| -> ArrayRef {
        Arc::new(UInt64Array::from_iter_values(all.iter().map(|(_, snapshot)| f(snapshot))))
    };
    batch(vec![
        ("table_name", text(all.iter().map(|(table, _)| table.name.to_string()).collect())),
        ("snapshot_id", text(all.iter().map(|(_, s)| s.id.to_string()).collect())),
        ("version", number(&|s| s.table_version)),
        ("rows", number(&|s| s.rows)),
        ("bytes", number(&|s| s.bytes)),
        ("uploaded_bytes", number(&|s| s.uploaded_bytes)),
        ("location", text(all.iter().map(|(_, s)| format!("{}/{}", s.location, s.folder)).collect())),
        ("epoch", number(&|s| s.epoch)),
        ("published_at", moments(all.iter().map(|(_, s)| s.published_ms))),
        // A partition of it was found damaged, or was given up since.
        ("damaged", Arc::new(all.iter().map(|(_, s)| Some(s.damaged)).collect::<arrow::array::BooleanArray>())),
    ])
}

pub(super) fn moments(at_ms: impl Iterator<Item = u64>) -> ArrayRef {
    let values = at_ms.map(|at| i64::try_from(at).unwrap_or(i64::MAX));
    Arc::new(TimestampMillisecondArray::from_iter_values(values).with_timezone("UTC"))
}

/// The latest requests that were applied, also those that found nothing to change if the client had named them.
fn writes(state: &ClusterState) -> Result<RecordBatch> {
    let all: Vec<_> = state.written.iter().collect();
    let number = |f: &dyn Fn(&ancho_control::state::WrittenRecord) -> u64| -> ArrayRef {
        Arc::new(UInt64Array::from_iter_values(all.iter().map(|(_, record)| f(record))))
    };
    let at = all.iter().map(|(_, record)| i64::try_from(record.at_ms).unwrap_or(i64::MAX));
    batch(vec![
        ("request_id", text(all.iter().map(|(request, _)| Written::request_id(request).to_owned()).collect())),
        ("table_name", text(all.iter().map(|(_, record)| record.table_name.clone()).collect())),
        ("write_id", Arc::new(all.iter().map(|(_, r)| r.write_id.map(|id| id.to_string())).collect::<StringArray>())),
        ("rows", number(&|record| record.rows)),
        ("table_version", number(&|record| record.version)),
        ("committed_at", Arc::new(TimestampMillisecondArray::from_iter_values(at).with_timezone("UTC"))),
    ])
}

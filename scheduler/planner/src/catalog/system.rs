//! `system` tables: the replicated state, and the loads of this scheduler, as rows.
use std::{
    collections::BTreeSet,
    sync::{Arc, LazyLock},
};

use ancho_control::{
    placement::zones,
    sessions,
    state::{Access, ClusterState, Executor, Liveness, Partition, Privilege, TableName, Written},
};
use ancho_core::{partition::Partitioner, redact::urls_in, spec::settings::keeps_repeats};
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::{
    datasource::{MemTable, TableProvider},
    error::Result,
};

use super::{
    activity::{self, Activity},
    arrays::{Columns, batch, flags, numbers, optional_texts, texts, times},
    clustering, disks,
    guard::shown_cause,
    loads::{LoadStatus, RunningLoads},
    queries, reorders, scrub, workload_classes,
};

pub(super) const LOADS: &str = "loads";

/// Names of all tables.
pub fn names() -> impl Iterator<Item = &'static str> {
    static ALL: LazyLock<BTreeSet<&str>> = LazyLock::new(|| {
        BTreeSet::from([
            activity::SESSIONS,
            activity::SHAPES,
            "api_keys",
            "catalogs",
            super::change_streams::NAME,
            clustering::NAME,
            "comments",
            disks::NAME,
            "dropped_tables",
            "executors",
            "grants",
            "leases",
            LOADS,
            "moves",
            "partitions",
            queries::NAME,
            "refreshes",
            "rejected_writes",
            "relayouts",
            reorders::NAME,
            scrub::FINDINGS,
            scrub::SCRUBS,
            "snapshots",
            "tables",
            super::topics::NAME,
            "users",
            "versions",
            workload_classes::NAME,
            "write_back",
            "writes",
        ])
    });
    ALL.iter().copied()
}

/// A `system` table as of a revision of the state, without the values of tables that `access` may not read.
pub(crate) fn table_for(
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
        reorders::NAME => reorders::table(state)?,
        scrub::FINDINGS | scrub::SCRUBS => scrub::table(name)?,
        _ => {
            let Some(columns) = columns(name, state, running, access)? else { return Ok(None) };
            let batch = batch(columns)?;
            Arc::new(MemTable::try_new(batch.schema(), vec![vec![batch]])?)
        }
    }))
}

/// Columns of a `system` table; none for an unknown name.
///
/// # Errors
/// Never with well-formed states; the library's signature allows it.
pub fn schema(name: &str, state: &ClusterState) -> Result<SchemaRef> {
    let table = table_for(name, state, &RunningLoads::default(), &Access::unrestricted())?;
    Ok(table.map_or_else(|| Arc::new(Schema::empty()), |table| table.schema()))
}

fn columns(name: &str, state: &ClusterState, running: &RunningLoads, access: &Access) -> Result<Option<Columns>> {
    Ok(Some(match name {
        "api_keys" => super::users::api_keys(state),
        super::change_streams::NAME => super::change_streams::columns(state, access),
        "catalogs" => super::source_catalogs::columns(state, access),
        "comments" => super::comments::columns(state),
        "dropped_tables" => super::dropped::columns(state),
        "executors" => executors(state),
        "grants" => super::grants::columns(state),
        "leases" => leases(state),
        LOADS => loads(state, running.list(), access),
        "moves" => moves(state),
        "partitions" => partitions(state, access)?,
        "refreshes" => super::refreshes::columns(state, access),
        "relayouts" => super::relayouts::columns(state, access),
        "rejected_writes" => super::write_back::rejected(state),
        "snapshots" => snapshots(state),
        "tables" => tables(state),
        super::topics::NAME => super::topics::columns(state, access),
        "users" => super::users::users(state),
        "versions" => versions(state),
        workload_classes::NAME => workload_classes::columns(state),
        "write_back" => super::write_back::datasets(state, access),
        "writes" => writes(state),
        _ => return Ok(None),
    }))
}

fn executors(state: &ClusterState) -> Columns {
    let all: Vec<_> = state.executors.values().collect();
    let held = |id: &ancho_core::ids::ExecutorId, f: &dyn Fn(&ancho_control::state::Partition) -> u64| -> u64 {
        let partitions = state.tables.values().filter(|t| !t.is_former_layout()).flat_map(|t| t.partitions.values());
        partitions.filter(|p| p.owners.contains(id)).map(f).sum()
    };
    vec![
        ("executor_id", texts(&all, |e| &e.id.0)),
        ("url", texts(&all, |e| &e.url)),
        ("state", texts(&all, |e| standing(e))),
        ("version", texts(&all, |e| &e.release.number)),
        ("partitions", numbers(&all, |e| held(&e.id, &|_| 1))),
        ("loaded", numbers(&all, |e| e.loaded.len() as u64)),
        ("rows", numbers(&all, |e| held(&e.id, &|p| p.rows))),
        ("bytes", numbers(&all, |e| held(&e.id, &|p| p.bytes))),
        ("zone", texts(&all, |e| &e.zone)),
        ("has_disk_space", flags(&all, |e| state.has_room(&e.id, 0))),
        ("name", texts(&all, |e| state.executor_name(&e.id).unwrap_or_default())),
        ("compute_group", optional_texts(&all, |e| e.group())),
    ]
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

fn partitions(state: &ClusterState, access: &Access) -> Result<Columns> {
    let mut rows = Vec::new();
    for table in state.listed() {
        let partitioner = Partitioner::try_new(Arc::clone(&table.schema.0), &table.partition_spec)?;
        let shows_keys = access.holds(Privilege::Select, &table.name);
        for p in table.partitions.values() {
            let owners: Vec<&str> = p.owners.iter().map(|o| o.0.as_str()).collect();
            let served = state.serving_owner(p).map_or("unassigned", |_| "served");
            let key = shows_keys.then(|| partitioner.describe(&p.key));
            let reason = hindrance(state, p).map(|cause| shown_cause((state, access), &table.name, &cause).to_owned());
            rows.push((table.name.to_string(), p, key, owners.join(","), served.to_owned(), reason));
        }
    }
    let number = |f: &dyn Fn(&Partition) -> u64| numbers(&rows, |r| f(r.1));
    let reasons = optional_texts(&rows, |r| r.5.as_deref());
    Ok(vec![
        ("table_name", texts(&rows, |r| &r.0)),
        ("partition_id", number(&|p| p.id.0)),
        ("partition_key", optional_texts(&rows, |r| r.2.as_deref())),
        ("owners", texts(&rows, |r| &r.3)),
        ("state", texts(&rows, |r| &r.4)),
        ("epoch", number(&|p| p.epoch)),
        ("version", number(&|p| p.version)),
        ("rows", number(&|p| p.rows)),
        ("bytes", number(&|p| p.bytes)),
        // What keeps it from being served; NULL where it is.
        ("hindrance", Arc::clone(&reasons)),
        // Owners that serve it now.
        ("replicas", number(&|p| p.owners.iter().filter_map(|id| state.serving(id, p)).count() as u64)),
        // Whether the object store has every write.
        ("journaled", flags(&rows, |r| r.1.journal.is_some())),
        ("unavailable_reason", reasons),
    ])
}

fn hindrance(state: &ClusterState, partition: &Partition) -> Option<String> {
    state.serving_owner(partition).is_none().then(|| sessions::hindrance(state, partition).1)
}

fn tables(state: &ClusterState) -> Columns {
    let all: Vec<_> = state.listed().collect();
    vec![
        ("table_schema", texts(&all, |t| &t.name.schema)),
        ("table_name", texts(&all, |t| &t.name.table)),
        ("table_id", numbers(&all, |t| t.id.0)),
        ("partition_by", texts(&all, |t| t.partition_spec.shown())),
        ("source", texts(&all, |t| t.dataset.as_ref().map_or(String::new(), |d| urls_in(d.from.clone())))),
        ("partitions", numbers(&all, |t| t.partitions.len() as u64)),
        ("version", numbers(&all, |t| t.version)),
        ("rows", numbers(&all, |t| t.rows())),
        ("bytes", numbers(&all, |t| t.bytes())),
        ("replicas", numbers(&all, |t| t.replicas() as u64)),
        ("durability", texts(&all, |t| t.durability().as_str())),
        ("undo_retention_seconds", numbers(&all, |t| state.undo_retention(t).as_secs())),
        ("critical_zones", texts(&all, |t| zones::critical(state, t).join(","))),
        ("has_enforced_key", flags(&all, |t| !t.primary_key.is_empty() && !keeps_repeats(&t.params))),
        ("replaces_rows", flags(&all, |t| t.replaces_rows(state.cluster_version()) == Some(true))),
    ]
}

fn loads(state: &ClusterState, mut all: Vec<LoadStatus>, access: &Access) -> Columns {
    all.retain(|load| !state.hides_part(access, &TableName::of_dataset(&load.table)));
    let all = &all;
    vec![
        ("table_name", texts(all, |load| &load.table)),
        ("phase", texts(all, |load| load.phase)),
        ("rows", numbers(all, |load| load.rows)),
        ("total_rows", numbers(all, |load| load.total_rows)),
    ]
}

/// Partitions on their way from one executor to another.
fn moves(state: &ClusterState) -> Columns {
    let all: Vec<_> = state
        .moves
        .iter()
        .filter_map(|(id, moving)| state.find_partition(*id).map(|(table, partition)| (table, partition, moving)))
        .collect();
    vec![
        ("table_name", texts(&all, |(table, ..)| table.name.to_string())),
        ("partition_id", numbers(&all, |(_, partition, _)| partition.id.0)),
        ("from_executor", texts(&all, |(.., moving)| &moving.from.0)),
        ("to_executor", texts(&all, |(.., moving)| &moving.to.0)),
        ("phase", texts(&all, |(.., moving)| moving.phase.as_str())),
        ("rows", numbers(&all, |(_, partition, _)| partition.rows)),
        ("bytes", numbers(&all, |(_, partition, _)| partition.bytes)),
        ("since", times(&all, |(.., moving)| moving.since_ms)),
        ("copied_bytes", numbers(&all, |(.., moving)| moving.copied_bytes)),
    ]
}

/// The latest versions of each table, and when they were made.
fn versions(state: &ClusterState) -> Columns {
    let mut all = BTreeSet::new();
    for table in state.listed() {
        let commits = table.partitions.values().flat_map(|partition| &partition.commits);
        let noted = commits.filter(|commit| commit.table_version > 0);
        all.extend(noted.map(|commit| (table.name.to_string(), commit.table_version, commit.at_ms)));
    }
    let all: Vec<(String, u64, u64)> = all.into_iter().collect();
    vec![
        ("table_name", texts(&all, |(name, ..)| name)),
        ("version", numbers(&all, |(_, version, _)| *version)),
        ("committed_at", times(&all, |(.., at_ms)| *at_ms)),
    ]
}

/// Who may publish snapshots of which table.
fn leases(state: &ClusterState) -> Columns {
    let held: Vec<_> = state
        .listed()
        .filter_map(|table| {
            let lease = state.snapshots.leases.get(&table.id)?;
            Some((table, lease.holder.as_ref()?, lease))
        })
        .collect();
    vec![
        ("table_name", texts(&held, |(table, ..)| table.name.to_string())),
        ("holder", texts(&held, |(_, holder, _)| *holder)),
        ("epoch", numbers(&held, |(.., lease)| lease.epoch)),
        ("ends_at", times(&held, |(.., lease)| lease.ends_ms)),
    ]
}

/// What was published of each table, oldest first.
fn snapshots(state: &ClusterState) -> Columns {
    let all: Vec<_> = state
        .listed()
        .flat_map(|table| state.snapshots.published.get(&table.id).into_iter().flatten().map(move |s| (table, s)))
        .collect();
    vec![
        ("table_name", texts(&all, |(table, _)| table.name.to_string())),
        ("snapshot_id", texts(&all, |(_, s)| s.id.to_string())),
        ("version", numbers(&all, |(_, s)| s.table_version)),
        ("rows", numbers(&all, |(_, s)| s.rows)),
        ("bytes", numbers(&all, |(_, s)| s.bytes)),
        ("uploaded_bytes", numbers(&all, |(_, s)| s.uploaded_bytes)),
        ("location", texts(&all, |(_, s)| format!("{}/{}", s.location, s.folder))),
        ("epoch", numbers(&all, |(_, s)| s.epoch)),
        ("published_at", times(&all, |(_, s)| s.published_ms)),
        // A partition of it was found damaged, or was given up since.
        ("damaged", flags(&all, |(_, s)| s.damaged)),
    ]
}

/// The latest requests that were applied, also those that found nothing to change if the client had named them.
fn writes(state: &ClusterState) -> Columns {
    let all: Vec<_> = state.written.iter().collect();
    vec![
        ("request_id", texts(&all, |(request, _)| Written::request_id(request))),
        ("table_name", texts(&all, |(_, record)| &record.table_name)),
        ("write_id", optional_texts(&all, |(_, record)| record.write_id.map(|id| id.to_string()))),
        ("rows", numbers(&all, |(_, record)| record.rows)),
        ("table_version", numbers(&all, |(_, record)| record.version)),
        ("committed_at", times(&all, |(_, record)| record.at_ms)),
    ]
}

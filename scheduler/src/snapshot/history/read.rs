//! Finds a table at a point in the history of its journals.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::{
    sessions::stored::replayed,
    state::{
        ClusterState, Journal, Table, TableName,
        undo::{Point, Run, Span, Stamp},
    },
};
use ancho_core::{
    error::{Error, Result},
    ids::PartitionId,
    snapshot::{SetPartition, SnapshotLocation, SnapshotStore, head::before, names},
};
use ancho_exec::plan::{
    difference_call::StoredPart,
    snapshot_scan::{SnapshotPart, SnapshotSource},
};
use ancho_planner::catalog::published::PublishedTable;
use arrow::datatypes::SchemaRef;
use chrono::DateTime;
use futures::{StreamExt, TryStreamExt, stream};

use super::Segment;
use crate::snapshot::journals::{AT_ONCE, Stores};

/// A table at one commit.
#[derive(Debug)]
pub(in crate::snapshot) struct Found {
    /// That commit.
    pub(in crate::snapshot) stamp: Stamp,
    pub(super) parts: Vec<Part>,
    pub(in crate::snapshot) schema: SchemaRef,
    /// The table that has the parts, unless its columns have changed since.
    layout: Option<Arc<Table>>,
}

#[derive(Debug)]
pub(super) struct Part {
    id: PartitionId,
    pub(super) span: Span,
    pub(super) journal: Option<Journal>,
}

impl Found {
    pub(in crate::snapshot) fn rows(&self, cluster_id: &str, table: &Table) -> PublishedTable {
        let (mut parts, mut journals) = (Vec::new(), BTreeMap::new());
        for Part { id, span, journal } in &self.parts {
            let Some(journal) = journal.as_ref().filter(|_| span.rows > 0) else { continue };
            let manifest = journal.checkpoint.manifest.clone();
            parts.push(SnapshotPart { partition: *id, version: span.version, rows: span.rows, manifest });
            journals.insert(*id, replayed(journal, &names::journal(cluster_id, *id)));
        }
        let (table, schema) = (table.name.to_string(), Arc::clone(&self.schema));
        let source = SnapshotSource { table, location: String::new(), folder: String::new(), schema, parts };
        PublishedTable::of_journals(source, Arc::new(journals)).partitioned_as(self.layout.clone())
    }

    /// Where the files of the parts with rows are. `None` unless all are in journals and belong to `table`.
    pub(in crate::snapshot) fn files(&self, cluster_id: &str, table: &Table) -> Option<Vec<StoredPart>> {
        let stored = |Part { id, span, journal }: &Part| {
            let journal = journal.as_ref()?;
            let part = SetPartition {
                partition: *id,
                key: table.partitions.get(id)?.key.clone(),
                version: span.version,
                manifest: journal.checkpoint.manifest.clone(),
                rows: span.rows,
                bytes: 0,
                files: Vec::new(),
            };
            let replay = replayed(journal, &names::journal(cluster_id, *id));
            let journal = replay.journal.into_iter().map(Into::into).collect();
            Some(StoredPart { location: replay.location, folder: replay.folder, part, journal })
        };
        self.parts.iter().filter(|part| part.span.rows > 0).map(stored).collect()
    }
}

/// # Errors
/// `NotFound`, with the reason why the point is not kept; those of the store.
pub(in crate::snapshot) async fn table_at(
    state: &ClusterState,
    table: &Table,
    point: Point,
    now_ms: u64,
) -> Result<Found> {
    let mut parts = parts_at(state, table, point).await?;
    let (stamp, until) = bounds(&parts);
    if until.version <= stamp.version {
        // The clock of a new leader was behind, so the time lies on both sides of a commit.
        parts = parts_at(state, table, Point::Version(stamp.version)).await?;
    }
    let (stamp, until) = bounds(&parts);
    if stamp.version == 0 && matches!(point, Point::Time(_)) {
        return Err(Error::not_found(format!("table {} had no version at that time", table.name)));
    }
    if until.at_ms <= before(now_ms, state.undo_retention(table)) {
        return Err(not_kept(state, table));
    }
    if until == Stamp::NEVER && state.stored_table(table.id).is_some_and(|stored| stored.version < table.version) {
        return Err(Error::unavailable(format!("the journal of table {} is behind; try again", table.name)));
    }
    if let Point::Version(wanted) = point
        && wanted != stamp.version
    {
        return Err(Error::not_found(format!(
            "version {wanted} of table {} is not in its journal; the nearest earlier one is {}",
            table.name, stamp.version
        )));
    }
    if let Point::Time(at_ms) = point
        && stamp.version != table.version
    {
        check_no_gap(&table.name, (stamp, until), at_ms)?;
    }
    let schema = table.schema_at(stamp.version)?;
    let is_unaltered = table.alterations.iter().all(|alteration| alteration.version <= stamp.version);
    let layout =
        state.stored_table(table.id).filter(|stored| is_unaltered && stored.schema_version == table.schema_version);
    Ok(Found { stamp, parts, schema, layout: layout.cloned() })
}

/// Refuses a time between two stored commits if an asynchronous journal has skipped others there.
pub(super) fn check_no_gap(name: &TableName, (from, until): (Stamp, Stamp), at_ms: u64) -> Result<()> {
    if until == Stamp::NEVER || until.version == from.version + 1 || at_ms == from.at_ms {
        return Ok(());
    }
    let [from, until] = [from, until].map(|stamp| {
        let at = DateTime::from_timestamp_millis(stamp.at_ms.cast_signed()).unwrap_or_default();
        format!("version {} of '{}'", stamp.version, at.format("%F %T%.3fZ"))
    });
    Err(Error::not_found(format!(
        "the journal of table {name} lacks versions around that time; the nearest that it has are {from} and {until}. \
         Read one of these, or set durability = 'object_store' to keep every version from now on"
    )))
}

/// The commits between which all parts were current.
fn bounds(parts: &[Part]) -> (Stamp, Stamp) {
    let spans = || parts.iter().map(|part| part.span);
    let from = spans().map(|span| span.from).max().unwrap_or_default();
    (from, spans().map(|span| span.until).min().unwrap_or(Stamp::NEVER))
}

fn not_kept(state: &ClusterState, table: &Table) -> Error {
    Error::not_found(format!(
        "that version of table {} has expired, was purged, or is older than its journal; its undo_retention is {} seconds",
        table.name,
        state.undo_retention(table).as_secs()
    ))
}

async fn parts_at(state: &ClusterState, table: &Table, point: Point) -> Result<Vec<Part>> {
    let stored = state.stored_table(table.id).ok_or_else(|| not_kept(state, table))?;
    let (mut stores, mut work) = (Stores::default(), Vec::new());
    for (id, partition) in &stored.partitions {
        if partition.version > 0 {
            let location = state.history_location(table.id, *id).ok_or_else(|| not_kept(state, table))?;
            let mut recent = state.queued_history(*id).to_vec();
            recent.extend(Run::of(Some(partition), Stamp::NEVER).map(Arc::new));
            let (store, folder) = (stores.open(&location)?, names::journal(&state.cluster_id, *id));
            work.push(Search { id: *id, location, store, folder, point }.run(recent));
        }
    }
    let parts: Vec<Option<Part>> = stream::iter(work).buffered(AT_ONCE).try_collect().await?;
    parts.into_iter().collect::<Option<Vec<_>>>().ok_or_else(|| not_kept(state, table))
}

/// For the version that one partition had.
struct Search {
    id: PartitionId,
    location: SnapshotLocation,
    store: SnapshotStore,
    folder: String,
    point: Point,
}

impl Search {
    async fn run(self, recent: Vec<Arc<Run>>) -> Result<Option<Part>> {
        // An asynchronous journal gets a version only at a later commit. The version before says which, so it goes first.
        let segments = Segment::list(&self.store, &self.folder).await?;
        let segment = segments.into_iter().find(|segment| segment.until.is_after(self.point));
        Ok(match segment {
            Some(segment) => self.among(&segment.read(&self.store).await?),
            None => self.among(&recent),
        })
    }

    fn among(&self, runs: &[Arc<Run>]) -> Option<Part> {
        let mut spans = runs.iter().flat_map(|run| run.spans.iter().map(move |span| (run, *span)));
        let (run, span) = spans.find(|(_, span)| span.until.is_after(self.point))?;
        let journal = run.journal(&self.location, Some(span.version));
        (!span.from.is_after(self.point)).then_some(Part { id: self.id, span, journal })
    }
}

//! Gives a table the rows of a snapshot or a former version that has its layout. Each primary stages the files and deletes that
//! its partition lacks, and these are committed like any other write.
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use ancho_control::{
    raft::submit::propose,
    state::{
        ClusterState, Command, NewPartition, NewTable, Partition, Protection, StagedPart, Table,
        relayout::RelayoutChange,
    },
};
use ancho_core::{
    error::{Error, Result},
    ids::PartitionId,
    node_calls::{self, decode, encode},
    partition::{PartitionKey, PartitionSpec, auto::AutoLayout, route::Route},
    snapshot::{SetPartition, SnapshotLocation, SnapshotSet},
    table_options::TableOptions,
};
use ancho_exec::plan::{
    difference_call::{DIFFERENCE_CALL, DifferenceReply, DifferenceRequest, StagedDifference, StoredPart, WantedPart},
    router::SentRows,
};
use ancho_frontend::caller::Caller;
use futures::{FutureExt, future::try_join_all};

use super::{
    Commit, Staged, WriteKind, Writer, asked_by,
    owners::said_by,
    reroute::Needs,
    target::{target_with, writable_route},
};

/// The longest that an executor may take for its files.
const TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// A snapshot or a former version whose files are copied.
pub(crate) struct StoredVersion {
    pub(crate) parts: Vec<StoredPart>,
    /// How its rows are partitioned: as the table's are, or in more numbered partitions.
    pub(crate) layout: PartitionSpec,
    /// It may have several rows of one primary key.
    pub(crate) keys_repeat: bool,
    /// The partitions of the snapshot whose rows the table has now, if that is known. Manifests that both have are not read.
    pub(crate) former: Vec<SetPartition>,
}

impl StoredVersion {
    pub(crate) fn of_snapshot(
        (location, folder): (&SnapshotLocation, &str),
        set: &SnapshotSet,
        layout: PartitionSpec,
    ) -> Result<Self> {
        let location = serde_json::to_string(location).map_err(|e| Error::internal(e.to_string()))?;
        let stored = |part: &SetPartition| StoredPart {
            location: location.clone(),
            folder: folder.to_owned(),
            part: part.clone(),
            journal: Vec::new(),
        };
        let keys_repeat = !TableOptions::parse(&set.params).detects_conflicts;
        Ok(Self { parts: set.partitions.iter().map(stored).collect(), layout, keys_repeat, former: Vec::new() })
    }

    fn rows(&self) -> u64 {
        self.parts.iter().map(|stored| stored.part.rows).sum()
    }

    /// The partitions that have rows.
    fn by_key(&self) -> BTreeMap<PartitionKey, &StoredPart> {
        let filled = self.parts.iter().filter(|stored| stored.part.rows > 0);
        filled.map(|stored| (canonical(&stored.part.key), stored)).collect()
    }
}

/// A partition that has rows, or gets some.
struct Affected<'a> {
    partition: &'a Partition,
    route: Route,
    stored: Option<&'a StoredPart>,
}

impl Writer {
    /// Makes the rows of `table` those of a snapshot, unless it is written meanwhile. `kind` is `Refresh` or `Fill`. Returns their number.
    ///
    /// # Errors
    /// `Unsupported` if the files cannot be copied as they are; otherwise as [`write`](Self::write).
    pub(crate) async fn copy_files(
        &self,
        table: &Table,
        snapshot: &StoredVersion,
        kind: WriteKind<'_>,
        caller: &Caller,
    ) -> Result<u64> {
        let based_on = table.load.is_none().then_some((table.id, table.version));
        let kind = match kind {
            // It would overwrite the partitions that do not differ.
            WriteKind::Refresh(dataset) if based_on.is_some() => WriteKind::Extend(dataset),
            other => other,
        };
        let stored = snapshot.by_key();
        let state = Box::pin(self.with_partitions(table, &snapshot.layout, &stored)).await?;
        let table = state.tables.get(&table.id).filter(|now| now.schema_version == table.schema_version);
        let table = table.filter(|now| now.partition_spec == snapshot.layout);
        let table = table.ok_or_else(|| Error::conflict("the table was changed while a snapshot was loaded"))?;
        let mut affected = BTreeMap::new();
        for partition in table.partitions.values() {
            let stored = stored.get(&canonical(&partition.key)).copied();
            if stored.is_some() || partition.rows > 0 {
                let route = writable_route(&state, table, partition)?;
                affected.insert(partition.id, Affected { partition, route, stored });
            }
        }

        let target = Arc::new(target_with(table, kind, Vec::new()));
        let mut staged = Staged::new(self, &target);
        staged.touch(affected.values().map(|part| part.route.url.clone()));
        let request = DifferenceRequest {
            write: target.write_id,
            schema_version: table.schema_version,
            keys_repeat: snapshot.keys_repeat,
            parts: Vec::new(),
        };
        let staging = self.stage_differences(&request, &affected, &snapshot.former);
        let parts = caller.await_store(Box::pin(staging)).await?;
        check_rows(table, &parts, snapshot.rows())?;
        let sent: BTreeMap<PartitionId, SentRows> = parts
            .iter()
            .filter_map(|part| Some((part.partition, SentRows::none(affected.get(&part.partition)?.route.clone()))))
            .collect();
        let commit = Commit { based_on, ..Commit::new(kind, asked_by(caller, snapshot.rows())) };
        self.commit(&target, &sent, parts, (&commit, None), &mut staged, caller).boxed().await
    }

    /// Gives the table this layout and a partition for each of `stored`, and returns the state after that.
    async fn with_partitions(
        &self,
        table: &Table,
        layout: &PartitionSpec,
        stored: &BTreeMap<PartitionKey, &StoredPart>,
    ) -> Result<Arc<ClusterState>> {
        let present: HashSet<PartitionKey> = table.partitions.values().map(|own| canonical(&own.key)).collect();
        let mut missing: Vec<PartitionKey> = match layout.auto_layout() {
            Some(layout) => layout.keys(),
            None => stored.keys().cloned().collect(),
        };
        missing.retain(|key| !present.contains(key));
        if table.partition_spec != *layout {
            let partitions = missing.into_iter().map(|key| NewPartition { key, owners: Vec::new() }).collect();
            let (table, schema_version, spec) = (table.id, table.schema_version, layout.clone());
            let growth = RelayoutChange::Grow { table, schema_version, spec, partitions };
            propose(&self.node, Command::Relayout(Box::new(growth))).await?;
        } else if !missing.is_empty() {
            self.node.ensure_partitions(table.id, Some(table.schema_version), missing).await?;
        }
        self.node.linearizable().await
    }

    /// Makes one call to each primary.
    async fn stage_differences(
        &self,
        request: &DifferenceRequest,
        affected: &BTreeMap<PartitionId, Affected<'_>>,
        former: &[SetPartition],
    ) -> Result<Vec<StagedPart>> {
        let former: BTreeMap<_, _> = former.iter().map(|part| (canonical(&part.key), &part.manifest)).collect();
        let mut by_owner: HashMap<String, DifferenceRequest> = HashMap::new();
        for Affected { partition, route, stored } in affected.values() {
            let before = former.get(&canonical(&partition.key)).copied();
            by_owner.entry(route.url.clone()).or_insert_with(|| request.clone()).parts.push(WantedPart {
                partition: partition.id,
                epoch: route.epoch,
                version: partition.version,
                made_by: partition.commits.last().map(|commit| commit.write_id),
                stored: stored.cloned(),
                is_unchanged: before == stored.map(|stored| &stored.part.manifest),
            });
        }
        let mut calls = Vec::with_capacity(by_owner.len());
        for (url, request) in by_owner {
            let (channel, body) = (self.channels.get(&url)?, encode(&request)?);
            calls.push(async move {
                let answer = node_calls::call(channel, DIFFERENCE_CALL, body, TIMEOUT).await;
                decode::<DifferenceReply>(&answer.map_err(|error| said_by(&url, error))?)
            });
        }
        let needs = Needs::Epochs(affected.iter().map(|(id, part)| (*id, part.route.epoch)).collect());
        let replies: Vec<DifferenceReply> = self.rerouting(needs, Box::pin(try_join_all(calls))).await?;
        let mut parts = Vec::new();
        for reply in &replies {
            for difference in &reply.parts {
                parts.push(staged_part(affected, difference, &reply.incarnation)?);
            }
        }
        Ok(parts)
    }
}

/// A table that declares what `layout` does, with its partitions if that is automatic.
pub(crate) fn with_layout(mut table: NewTable, layout: &PartitionSpec) -> Result<NewTable> {
    if let Some(automatic) = layout.auto_layout() {
        table.partition_spec = layout.clone();
        table.partitions = automatic.keys().into_iter().map(|key| NewPartition { key, owners: Vec::new() }).collect();
        table.validate()?;
    }
    Ok(table)
}

/// A table that grew from one partition keeps its empty key for number 0, and only one of the two tables may have.
fn canonical(key: &PartitionKey) -> PartitionKey {
    if key.0.is_empty() { AutoLayout::key(0) } else { key.clone() }
}

fn staged_part(
    affected: &BTreeMap<PartitionId, Affected<'_>>,
    difference: &StagedDifference,
    incarnation: &str,
) -> Result<StagedPart> {
    let id = difference.partition;
    let Affected { partition, route, stored } =
        affected.get(&id).ok_or_else(|| Error::internal(format!("partition {id} was staged, and not asked for")))?;
    if difference.base_version != partition.version {
        return Err(Error::conflict(format!("partition {id} was written while a snapshot was loaded")));
    }
    // A commit only adds bytes, and the files of a compaction replace others.
    let growth = stored.map_or(0, |stored| stored.part.bytes).saturating_sub(partition.bytes);
    Ok(StagedPart {
        partition: id,
        epoch: route.epoch,
        executor: route.executor.clone(),
        incarnation: incarnation.to_owned(),
        rows: difference.added_rows,
        bytes: if partition.version == 0 { difference.added_bytes } else { growth },
        columns: serde_json::from_str(&difference.columns)
            .map_err(|e| Error::internal(format!("statistics of partition {id} cannot be read: {e}")))?,
        deleted: difference.removed_rows,
        base: Some(difference.base_version),
        protection: Protection::default(),
    })
}

/// A partition of the set that the table has no place for, or that occurs twice, must not go missing silently.
fn check_rows(table: &Table, parts: &[StagedPart], expected: u64) -> Result<()> {
    let rows = parts.iter().fold(table.rows(), |rows, part| (rows + part.rows).saturating_sub(part.deleted));
    if rows == expected {
        return Ok(());
    }
    Err(Error::unsupported(format!("the files would give table {} {rows} rows instead of {expected}", table.name)))
}

//! Makes a snapshot of a table.
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{
        ClusterState, Command, Partition, PublishedSnapshot, SnapshotPart, Table, TableName,
        locations::location_of,
        lookup::{existing, still_loading},
    },
};
use ancho_core::{
    clock::now_ms,
    error::{Error, Result},
    ids::{PartitionId, TableId},
    partition::route::Route,
    schema,
    snapshot::{
        ENGINE, FORMAT, Head, HeadEntry, SetPartition, SnapshotLocation, SnapshotSet, SnapshotStore, StoredObject,
        change::change_summarized, head::GRACE, names, policy::SnapshotPolicy, set::sha256_hex,
    },
    table_options::{REORDER, SPREAD, is_of_snapshots},
    trace::{self, Span},
};
use ancho_exec::plan::channels::Channels;
use ancho_planner::catalog::federation::check_stores_rows;
use ancho_proto::v1::{self, executor_client::ExecutorClient};
use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{cleanup::clean, contents::head_of, inventory::sound_parts, lease::Lease, metrics, place::Probed};
use crate::{
    collector::{Connected, Report},
    retry::until_served,
    write::{Writer, optimize::optimize, routes},
};

/// Partitions of a table that are uploaded at a time.
const UPLOADS: usize = 32;
/// How often what is left over of a table's snapshots is looked for.
const CLEAN_EVERY: Duration = Duration::from_secs(3600);
/// Largest answer of an executor: the ids of many data files.
const MAX_REPLY: usize = 64 << 20;
/// Longest upload of a partition.
const UPLOAD_LIMIT: Duration = Duration::from_secs(4 * 3600);

/// Makes snapshots through one scheduler. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Publisher {
    node: RaftNode,
    channels: Channels,
    writer: Writer,
    probed: Probed,
    /// One snapshot of a table at a time in this process: its lease would not keep two of them apart. With when what is left
    /// over of the table's snapshots was last looked for.
    tables: Arc<Mutex<HashMap<TableId, Arc<tokio::sync::Mutex<Option<Instant>>>>>>,
    partition_wait: Duration,
    /// Ends the snapshots that are being made.
    pub(crate) resigned: CancellationToken,
}

/// A snapshot that holds what a table holds now.
#[derive(Debug, Clone)]
pub struct Made {
    /// The snapshot.
    pub snapshot: Arc<PublishedSnapshot>,
    /// It was made now; otherwise nothing had changed since it was made.
    pub new: bool,
}

/// What of a snapshot is in the store before its set is.
struct Parts {
    table: Arc<Table>,
    partitions: Vec<SetPartition>,
    uploaded_bytes: u64,
}

impl Publisher {
    /// Through this node and these connections; `partition_wait` is how long it waits for owners.
    #[must_use]
    pub fn new(node: RaftNode, channels: Channels, partition_wait: Duration) -> Self {
        let writer = Writer::new(node.clone(), channels.clone());
        Self {
            node,
            channels,
            writer,
            probed: Probed::default(),
            tables: Arc::default(),
            partition_wait,
            resigned: CancellationToken::new(),
        }
    }

    /// Makes a snapshot of a table as it is now, unless the newest one already is that.
    ///
    /// # Errors
    /// `NotFound`; `Invalid` where no place is known; `Unsupported` where the table wants none, or the store cannot be trusted;
    /// `Conflict` while another scheduler makes one, or where it took over; `Unavailable` where an owner or the store does not
    /// answer. What was uploaded by then is named by no snapshot.
    pub async fn snapshot(&self, name: &TableName) -> Result<Made> {
        self.counted(name, false).await
    }

    /// As [`snapshot`](Self::snapshot), unasked: also if nothing has changed, where the table wants that.
    ///
    /// # Errors
    /// As [`snapshot`](Self::snapshot).
    pub async fn automatic(&self, name: &TableName) -> Result<Made> {
        self.counted(name, true).await
    }

    /// Gives back the leases that this scheduler holds, so that others need not wait for their end, and takes no new ones. What
    /// is being published under them is not recorded.
    pub async fn resign(&self) {
        self.resigned.cancel();
        let (state, holder) = (self.node.state(), Some(self.holder()));
        for (table, lease) in &state.snapshots.leases {
            if lease.holder == holder {
                super::lease::release(&self.node, *table, lease.epoch).await;
            }
        }
    }

    pub(super) fn node(&self) -> &RaftNode {
        &self.node
    }

    pub(super) fn channels(&self) -> &Channels {
        &self.channels
    }

    pub(super) fn probed(&self) -> &Probed {
        &self.probed
    }

    /// Whose the leases are that it takes.
    pub(super) fn holder(&self) -> String {
        format!("scheduler {}", self.node.node_id())
    }

    async fn counted(&self, name: &TableName, unasked: bool) -> Result<Made> {
        let span = Span::child_or_root("snapshot");
        span.set_text("db.collection.name", &name.to_string());
        let made = self.resigned.run_until_cancelled(span.run(Box::pin(self.make(name, unasked)))).await;
        let made = made.unwrap_or_else(|| Err(Error::unavailable("this scheduler is stopping; ask another one")));
        match &made {
            Ok(made) if made.new => metrics::published(name, made.snapshot.published_ms),
            Ok(_) => {}
            // A mistyped name must neither raise an alert nor add a series.
            Err(_) if self.node.state().table(name).is_none() => {}
            Err(_) => metrics::failed(name),
        }
        made
    }

    async fn make(&self, name: &TableName, unasked: bool) -> Result<Made> {
        let state = self.node.linearizable().await?;
        let table = existing(&state, name)?;
        let own = Arc::clone(self.tables.lock().entry(table.id).or_default());
        let mut cleaned = own.lock().await;
        let state = self.node.linearizable().await?;
        let table = existing(&state, name)?;
        if table.load.is_some() {
            return Err(still_loading(&table));
        }
        check_stores_rows(&table)?;
        let mut policy = table.snapshot_policy()?;
        if !unasked {
            policy.max_shrink = 100;
        } else if policy.automatic.is_none() {
            // It only follows a swap, which must not expire the snapshots that were made by hand.
            policy.retention = Duration::MAX;
        }
        if !policy.creates {
            return Err(Error::unsupported(format!(
                "table {name} has no snapshots made of it; change its option `snapshots`"
            )));
        }
        let location = location_of(&state, &table)?;
        let folder = names::dataset_folder(&table.name.to_string());
        if let Some(newest) = former(&state, &table, &location, &folder)
            && newest.table_version == table.version
            && !(unasked && policy.always)
            && !newest.damaged
            && is_whole(&location.open()?, newest).await?
        {
            return Ok(Made { snapshot: Arc::clone(newest), new: false });
        }
        let store = self.probed.open(&location).await?;
        if let Some(head) = head_of(&store, &folder).await? {
            // Before anything is uploaded in vain.
            head.check_cluster(&state.cluster_id)?;
            check_shrink(&head, &table, &policy)?;
        }
        if policy.compacts {
            optimize(&self.writer, &state, &table).await?;
        }
        let lease = Lease::take(&self.node, table.id, &self.holder()).await?;
        let made = self.publish(&lease, table.id, &location, &folder, &store, &policy).await;
        lease.release().await;
        let snapshot = made.map_err(|e| e.context(&format!("snapshot of table {name}")))?;
        tracing::info!(
            table = %name, snapshot = %snapshot.id, version = snapshot.table_version, rows = snapshot.rows,
            bytes = snapshot.bytes, uploaded_bytes = snapshot.uploaded_bytes, place = store.place(), "published a snapshot"
        );
        if cleaned.is_none_or(|at| at.elapsed() >= CLEAN_EVERY) {
            *cleaned = Some(Instant::now());
            self.clean(name, &store, &folder, snapshot.published_ms).await;
        }
        Ok(Made { snapshot: Arc::new(snapshot), new: true })
    }

    async fn clean(&self, name: &TableName, store: &SnapshotStore, folder: &str, now_ms: u64) {
        let cluster = Connected { node: self.node.clone(), channels: self.channels.clone() };
        match Box::pin(clean(&cluster, store, folder, now_ms, GRACE)).await {
            Ok(Report { objects: 0, unanswered: None, .. }) => {}
            Ok(Report { objects, bytes, unanswered: None, .. }) => {
                tracing::info!(table = %name, place = store.place(), objects, bytes, "removed what no snapshot names");
            }
            Ok(Report { unanswered: Some(error), .. }) | Err(error) => {
                tracing::warn!(table = %name, place = store.place(), %error, "what no snapshot names stays for now");
            }
        }
    }

    async fn publish(
        &self,
        lease: &Lease,
        id: TableId,
        location: &SnapshotLocation,
        folder: &str,
        store: &SnapshotStore,
        policy: &SnapshotPolicy,
    ) -> Result<PublishedSnapshot> {
        let snapshot_id = Uuid::now_v7();
        let uploaded = until_served(&self.node, self.partition_wait, None, |state, _| async move {
            if state.tables.contains_key(&id) {
                state.check_lease(id, lease.epoch())?;
            }
            Ok(self.upload(&state, id, location, folder, store).await?)
        });
        let Parts { table, partitions, mut uploaded_bytes } = Box::pin(uploaded).await?;
        let cluster_id = self.node.state().cluster_id.clone();
        let set = set_of(snapshot_id, &cluster_id, &table, partitions, lease.epoch());
        let bytes = Bytes::from(set.encode(&table.partition_spec)?);
        let object = StoredObject::of(names::set(folder, snapshot_id), &bytes);
        uploaded_bytes += object.bytes;
        store.write(&object.key, bytes).await?;
        let written = store.look(&object.key).await?.filter(|found| found.bytes == object.bytes);
        // The store's clock is the same for all who publish there.
        let published_ms = written.map(|found| found.modified_ms).ok_or_else(|| {
            Error::unavailable(format!("{}: {} was written and is not there", store.place(), object.key))
        })?;
        let needed = self.node.state().snapshots.needed(folder);

        let entry = HeadEntry {
            id: snapshot_id,
            engine: ENGINE.to_owned(),
            set: object.clone(),
            table_id: table.id.0,
            table_version: table.version,
            rows: set.rows,
            bytes: set.bytes,
            epoch: lease.epoch(),
            published_ms,
            schema_fingerprint: set.schema_fingerprint.clone(),
        };
        let new = Head::new(&table.name.to_string(), &cluster_id);
        // A refresh may have committed between the first check and the upload.
        let publish =
            |head: &mut Head| check_shrink(head, &table, policy).map(|()| head.advance(&entry, policy, &needed).into());
        let head = change_summarized(store, (folder, lease.epoch(), &new), true, publish).await?;
        if let Some(pinned) = head.pinned {
            tracing::warn!(
                table = %table.name, snapshot = %snapshot_id, %pinned,
                "a snapshot was published and does not become current while another is pinned"
            );
        }
        let snapshot = PublishedSnapshot {
            id: snapshot_id,
            location: location.clone(),
            folder: folder.to_owned(),
            set: object,
            epoch: lease.epoch(),
            table_version: table.version,
            rows: set.rows,
            bytes: set.bytes,
            uploaded_bytes,
            published_ms,
            partitions: set.partitions.iter().map(part_of).collect(),
            damaged: false,
        };
        propose(&self.node, Command::RecordSnapshot { table: id, snapshot: Box::new(snapshot.clone()) }).await?;
        if let Err(error) = self.unlist_expired(id, &snapshot, &head).await {
            tracing::warn!(table = %table.name, %error, "system.snapshots shows expired snapshots until the next one is taken");
        }
        Ok(snapshot)
    }

    /// Takes the snapshots before `newest` out of the cluster state if `head`, which it was published in, does not list them.
    async fn unlist_expired(&self, table: TableId, newest: &PublishedSnapshot, head: &Head) -> Result<()> {
        let state = self.node.state();
        let mut snapshots = Vec::new();
        for known in state.snapshots.published.get(&table).into_iter().flatten() {
            let is_beside = known.location == newest.location && known.folder == newest.folder;
            if is_beside && known.epoch < newest.epoch && head.entry(known.id).is_none() {
                snapshots.push(known.id);
            }
        }
        if !snapshots.is_empty() {
            propose(&self.node, Command::ExpireSnapshots { table, snapshots }).await?;
        }
        Ok(())
    }

    /// Has the owners upload what is new of a table as a state shows it.
    async fn upload(
        &self,
        state: &ClusterState,
        id: TableId,
        location: &SnapshotLocation,
        folder: &str,
        store: &SnapshotStore,
    ) -> Result<Parts> {
        let table = state
            .tables
            .get(&id)
            .ok_or_else(|| Error::not_found("the table was dropped or replaced while its snapshot was made"))?;
        let listed = match former(state, table, location, folder) {
            Some(newest) => sound_parts(store, newest).await?,
            None => HashMap::new(),
        };
        // No set names what a relayout has uploaded, so it is built on only while the clean-up spares it.
        let is_recent = state
            .relayout(id)
            .is_some_and(|job| Duration::from_millis(now_ms().saturating_sub(job.changed_ms)) < CLEAN_EVERY);
        let swapped = former(state, table, location, folder)
            .filter(|newest| is_recent && newest.table_version < state.layout_since(id));
        let (same, changed): (Vec<_>, Vec<_>) = table
            .partitions
            .values()
            .filter(|partition| partition.version > 0)
            .partition(|partition| listed.get(&partition.id).is_some_and(|part| part.version == partition.version));
        let mut partitions: Vec<SetPartition> =
            same.iter().filter_map(|partition| listed.get(&partition.id).cloned()).collect();
        let by_id: HashMap<PartitionId, Route> =
            routes(state, table)?.into_iter().map(|route| (route.partition, route)).collect();
        let location = serde_json::to_string(location).map_err(|e| Error::internal(e.to_string()))?;
        let calls = changed.into_iter().map(|partition| {
            let before = listed.get(&partition.id).map(|part| &part.manifest);
            let before = before.or_else(|| Some(&swapped?.partitions.get(&partition.id)?.manifest));
            let request = request(table, partition, folder, &location, before);
            let route = by_id.get(&partition.id);
            async move {
                let route = route.ok_or_else(|| Error::internal("a partition without a route"))?;
                let uploaded = self.upload_part(route, request?).await.and_then(|uploaded| match uploaded.0.rows {
                    rows if rows == partition.rows => Ok(uploaded),
                    rows => {
                        Err(Error::corrupt(format!("it has {rows} rows there, and {} were committed", partition.rows)))
                    }
                });
                uploaded.map_err(|e| e.context(&format!("partition {} on executor {}", route.key, route.executor)))
            }
        });
        let calls: Vec<_> = calls.collect();
        let done: Vec<_> = stream::iter(calls).buffer_unordered(UPLOADS).try_collect().await?;
        let mut uploaded_bytes = 0;
        for (partition, bytes) in done {
            partitions.push(partition);
            uploaded_bytes += bytes;
        }
        partitions.sort_by_key(|partition| partition.partition);
        Ok(Parts { table: Arc::clone(table), partitions, uploaded_bytes })
    }

    /// Uploads what is new in the copy of a relayout beside the newest snapshot of its table, so that failover has the new
    /// partitions from the swap on.
    pub(crate) async fn upload_copy(
        &self,
        state: &ClusterState,
        id: TableId,
        copy: TableId,
        uploaded: &mut BTreeMap<PartitionId, SnapshotPart>,
    ) -> Result<()> {
        let (Some(newest), Some(table), Some(copy)) =
            (state.snapshots.newest(id), state.tables.get(&id), state.tables.get(&copy))
        else {
            return Ok(());
        };
        if !table.snapshot_policy()?.creates
            || former(state, table, &location_of(state, table)?, &newest.folder).is_none()
        {
            return Ok(());
        }
        let future = Table { id, name: table.name.clone(), ..Table::clone(copy) };
        let location = serde_json::to_string(&newest.location).map_err(|e| Error::internal(e.to_string()))?;
        let (routes, mut calls) = (routes(state, copy)?, Vec::new());
        for (route, partition) in routes.iter().zip(copy.partitions.values()) {
            let before = uploaded.get(&partition.id);
            if partition.version > before.map_or(0, |part| part.version) {
                let before = before.map(|part| &part.manifest);
                calls.push(self.upload_part(route, request(&future, partition, &newest.folder, &location, before)?));
            }
        }
        let done: Vec<_> = stream::iter(calls).buffer_unordered(UPLOADS).try_collect().await?;
        uploaded.extend(done.iter().map(|(partition, _)| part_of(partition)));
        Ok(())
    }

    async fn upload_part(&self, route: &Route, request: v1::UploadSnapshotRequest) -> Result<(SetPartition, u64)> {
        let (partition, version) = (PartitionId(request.partition_id), request.version);
        let (manifest, reply) = upload_partition(&self.channels, &route.url, request).await?;
        let ids = reply.files.iter().map(|id| Uuid::parse_str(id));
        let files = ids.collect::<Result<_, _>>().map_err(|e| Error::internal(format!("an id of a data file: {e}")))?;
        let (key, rows, bytes) = (route.key.clone(), reply.rows, reply.bytes);
        Ok((SetPartition { partition, key, version, manifest, rows, bytes, files }, reply.uploaded_bytes))
    }
}

/// Refuses a table that has lost more of the rows of the newest snapshot than `policy` allows.
fn check_shrink(head: &Head, table: &Table, policy: &SnapshotPolicy) -> Result<()> {
    let (name, rows) = (&table.name, table.rows());
    match head.newest() {
        Some(newest) if !policy.allows(newest.rows, rows) => Err(Error::invalid(format!(
            "table {name} has {rows} rows and its newest snapshot {}; CREATE SNAPSHOT OF {name} publishes them, as does a greater snapshots_max_shrink",
            newest.rows
        ))),
        _ => Ok(()),
    }
}

/// Has the executor at `url` upload a partition. Returns its manifest and the rest of the reply.
async fn upload_partition(
    channels: &Channels,
    url: &str,
    request: v1::UploadSnapshotRequest,
) -> Result<(StoredObject, v1::UploadSnapshotReply)> {
    let mut call = trace::request(request);
    call.set_timeout(UPLOAD_LIMIT);
    let mut client = ExecutorClient::new(channels.get(url)?).max_decoding_message_size(MAX_REPLY);
    let mut reply = client.upload_snapshot(call).await.map_err(Error::from)?.into_inner();
    let object = reply.manifest.take().ok_or_else(|| Error::internal("an uploaded partition without a manifest"))?;
    Ok((StoredObject::from(&object), reply))
}

/// Whether a snapshot is still listed, and all of it is still there.
async fn is_whole(store: &SnapshotStore, snapshot: &PublishedSnapshot) -> Result<bool> {
    let listed = head_of(store, &snapshot.folder).await?.is_some_and(|head| head.entry(snapshot.id).is_some());
    Ok(listed && sound_parts(store, snapshot).await?.len() == snapshot.partitions.len())
}

fn part_of(partition: &SetPartition) -> (PartitionId, SnapshotPart) {
    let part = SnapshotPart { version: partition.version, manifest: partition.manifest.clone() };
    (partition.partition, part)
}

/// The newest snapshot of a table, if it is where the next one goes: then they share what has not changed.
fn former<'a>(
    state: &'a ClusterState,
    table: &Table,
    location: &SnapshotLocation,
    folder: &str,
) -> Option<&'a Arc<PublishedSnapshot>> {
    state.snapshots.newest(table.id).filter(|newest| newest.location == *location && newest.folder == folder)
}

fn request(
    table: &Table,
    partition: &Partition,
    folder: &str,
    location: &str,
    former: Option<&StoredObject>,
) -> Result<v1::UploadSnapshotRequest> {
    let made_by = partition.commits.last().ok_or_else(|| Error::internal("a version that nothing made"))?;
    let place = (table.partition_spec.expressions.as_slice(), &partition.key);
    Ok(v1::UploadSnapshotRequest {
        location: location.to_owned(),
        folder: folder.to_owned(),
        partition_id: partition.id.0,
        epoch: partition.epoch,
        version: partition.version,
        version_write_id: made_by.write_id.to_string(),
        manifest_key: names::manifest(folder, &table.name.to_string(), table.id, place, now_ms(), Uuid::now_v7()),
        former_manifest: former.map(Into::into),
    })
}

fn set_of(id: Uuid, cluster_id: &str, table: &Table, partitions: Vec<SetPartition>, epoch: u64) -> SnapshotSet {
    let ipc = schema::to_ipc(&table.schema.0);
    let params = table.params.iter().filter(|(name, _)| !is_of_snapshots(name));
    // Another cluster that loads the snapshot has its own storage.
    let params = params.filter(|(name, _)| !ancho_core::table_options::cold::is_of_cold_tier(name));
    let left_out = [
        ancho_control::state::CONSTRAINTS,
        ancho_control::state::KEY_NAME,
        ancho_control::state::FIRST_POSITION,
        REORDER,
        SPREAD,
    ];
    let params = params.filter(|(name, _)| !left_out.contains(&name.as_str()));
    SnapshotSet {
        format: FORMAT,
        id,
        dataset: table.name.to_string(),
        source: table.dataset.as_ref().map(|dataset| dataset.from.clone()),
        position: table.dataset.as_ref().and_then(|dataset| dataset.position),
        cluster_id: cluster_id.to_owned(),
        table_id: table.id.0,
        table_version: table.version,
        epoch,
        engine: ENGINE.to_owned(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        schema: schema::to_hex(&ipc),
        schema_fingerprint: sha256_hex(&ipc),
        // An earlier release knows no automatic layout.
        partition_spec: ancho_core::partition::PartitionSpec {
            expressions: table.partition_spec.declared().to_vec(),
            ..table.partition_spec
        },
        primary_key: table.primary_key.clone(),
        params: params.map(|(name, value)| (name.clone(), value.clone())).collect(),
        rows: partitions.iter().map(|p| p.rows).sum(),
        bytes: partitions.iter().map(|p| p.bytes).sum(),
        partitions,
    }
}

//! Which packs are needed, and the expiry of the others.
//!
//! A pack is shared by partitions, so it stays while the journal of any of them names it. As in a partition's own folder,
//! a version names only what the oldest kept one names, or what is younger than that one's end.
use std::{
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
};

use ancho_control::state::{ClusterState, Journal, Table};
use ancho_core::{
    error::Result,
    ids::PartitionId,
    snapshot::{head::before, names, pack},
};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;

use super::{
    AT_ONCE, Stores, all_manifests, known_tables,
    sweep::{Round, WEEK, after},
};
use crate::{
    collector::{Roots, Sweep},
    snapshot::{history::Segment, inventory::unless_damaged, metrics},
    write::journal_uploads::pack_folder,
};

/// The folders that were swept to the end, each with its fingerprint of that time, and the time at which it needs another
/// sweep even if that stays the same.
pub(super) type SweptPacks = HashMap<String, (u64, u64)>;

/// The tables whose journals may name the packs of each folder.
pub(in crate::snapshot) fn users(state: &ClusterState) -> BTreeMap<String, Vec<&Arc<Table>>> {
    let mut users: BTreeMap<String, Vec<&Arc<Table>>> = BTreeMap::new();
    for table in known_tables(state) {
        let mut folders = BTreeSet::from([pack_folder(state, state.live_or_dropped(table.id).unwrap_or(table))]);
        for journal in table.partitions.values().filter_map(|partition| partition.journal.as_ref()) {
            let folder = pack::locate(&journal.checkpoint.manifest.key).and_then(|(key, _)| key.rsplit_once('/'));
            folders.extend(folder.map(|(folder, _)| folder.to_owned()));
        }
        for folder in folders {
            users.entry(folder).or_default().push(table);
        }
    }
    users
}

/// The packs that the present journals of these tables name.
pub(in crate::snapshot) async fn named_by(stores: &Mutex<Stores>, tables: &[&Arc<Table>]) -> Result<HashSet<String>> {
    let mut work = Vec::new();
    for table in tables {
        for partition in table.partitions.values() {
            if let Some(journal) = partition.journal.clone() {
                work.push(packs_of(stores, journal));
            }
        }
    }
    let (mut found, mut named) = (stream::iter(work).buffer_unordered(AT_ONCE), HashSet::new());
    while let Some(packs) = found.try_next().await? {
        named.extend(packs);
    }
    Ok(named)
}

/// Only checkpoints are read: the files of a write are in the pack of its manifest.
async fn packs_of(stores: &Mutex<Stores>, journal: Arc<Journal>) -> Result<HashSet<String>> {
    let mut parts: Vec<String> = all_manifests(&journal).into_iter().map(|manifest| manifest.key.clone()).collect();
    let store = stores.lock().open(&journal.location)?;
    let former = journal.former.as_ref().map(|former| (&former.0.manifest, false));
    let mut checkpoints = vec![(&journal.checkpoint.manifest, true)];
    checkpoints.extend(former);
    for (manifest, is_needed) in checkpoints {
        if pack::locate(&manifest.key).is_some() {
            let addresses = store.read_checked(manifest).await.and_then(|json| pack::addresses(&manifest.key, &json));
            // What is only there to fall back on may be what was found damaged.
            let addresses = if is_needed { addresses? } else { unless_damaged(addresses)?.unwrap_or_default() };
            parts.extend(addresses.into_values());
        }
    }
    Ok(parts.iter().filter_map(|part| Some(pack::locate(part)?.0.to_owned())).collect())
}

impl Round<'_> {
    /// After [`run`](Self::run), which has removed the expired history. A table that fails holds up no other.
    pub(super) async fn expire_packs(&self, swept: &mut SweptPacks) -> Result<usize> {
        let root = pack::root(&self.cluster.state().await?.cluster_id);
        let (children, _) = self.store.children(&root).await?;
        if children.is_empty() {
            return Ok(0);
        }
        let now_ms = self.store.now_ms(&root).await?;
        // Executors hold nothing in packs: small files are always on their disks.
        let sweep = Sweep::begin(self.cluster, self.store, &[]).await?;
        let state = Arc::clone(&sweep.state);
        let (users, former) = (users(&state), std::mem::take(swept));
        let (mut finished, mut failure) = (SweptPacks::new(), None);
        for child in children {
            let folder = format!("{root}/{child}");
            let tables = users.get(&folder).map(Vec::as_slice).unwrap_or_default();
            let seen = fingerprint(tables);
            let due_ms = match former.get(&folder) {
                Some(&(then, due_ms)) if then == seen && now_ms < due_ms => Ok(due_ms),
                _ => Box::pin(self.collect_packs(&sweep, &folder, tables, now_ms)).await,
            };
            match due_ms {
                Ok(due_ms) => drop(finished.insert(folder, (seen, due_ms))),
                Err(error) => failure = failure.or(Some(error.context(&folder))),
            }
        }
        let removed = sweep.finish().await?.objects;
        metrics::journal_objects_deleted(removed);
        // A batch that failed may have had the packs of any folder.
        failure.map_or(Ok(()), Err)?;
        *swept = finished;
        Ok(removed)
    }

    /// Returns when more of the folder may become unused.
    async fn collect_packs(&self, sweep: &Sweep<'_>, folder: &str, tables: &[&Arc<Table>], now_ms: u64) -> Result<u64> {
        let mut roots = Roots::none(before(now_ms, self.grace));
        roots.named = named_by(&self.stores, tables).await?;
        let mut partitions = BTreeMap::new();
        for table in tables {
            for id in table.partitions.keys() {
                partitions.entry(*id).or_insert(&***table);
            }
        }
        let mut work = Vec::new();
        for (id, table) in partitions {
            work.push(self.oldest_version(&sweep.state, table, id));
        }
        let mut oldest = stream::iter(work).buffer_unordered(AT_ONCE);
        while let Some(found) = oldest.try_next().await? {
            if let Some((until_ms, packs)) = found {
                roots.needed_from_ms = roots.needed_from_ms.min(before(until_ms, self.grace));
                roots.named.extend(packs);
            }
        }
        let spared_ms = sweep.collect(self.store.objects(folder), &roots).await?;
        let has_history = roots.needed_from_ms < u64::MAX;
        Ok(if has_history { now_ms } else { after(spared_ms, self.grace).min(after(now_ms, WEEK)) })
    }

    /// When the oldest version that a partition's history has was superseded, and the packs that it names.
    async fn oldest_version(
        &self,
        state: &ClusterState,
        table: &Table,
        id: PartitionId,
    ) -> Result<Option<(u64, HashSet<String>)>> {
        let Some(location) = state.history_location(table.id, id) else { return Ok(None) };
        let segments = Segment::list(self.store, &names::journal(&state.cluster_id, id)).await?;
        let run = match segments.into_iter().next() {
            Some(segment) => segment.read(self.store).await?.into_iter().next(),
            None => state.queued_history(id).first().cloned(),
        };
        let Some(run) = run else { return Ok(None) };
        let packs = match run.journal(&location, None) {
            Some(journal) => packs_of(&self.stores, Arc::new(journal)).await?,
            None => HashSet::new(),
        };
        Ok(Some((run.until().at_ms, packs)))
    }
}

/// Changes with the journals. A collision only delays a sweep.
fn fingerprint(tables: &[&Arc<Table>]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for partition in tables.iter().flat_map(|table| table.partitions.values()) {
        partition
            .journal
            .as_ref()
            .map(|journal| (&journal.checkpoint.manifest.key, journal.entries.len()))
            .hash(&mut hasher);
    }
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, UNIX_EPOCH};

    use ancho_control::state::{
        Checkpoint, Command, NewTable, Request, TableName, Uploaded,
        testing::{Cluster, new_table, write},
        undo::UndoChange,
    };
    use ancho_core::{
        clock::now_ms,
        ids::{RequestId, TableId, WriteId},
        snapshot::{SnapshotLocation, StoredObject, head::GRACE, pack::PackWriter},
    };
    use serde_json::json;
    use uuid::Uuid;

    use super::{super::clean, *};
    use crate::{collector::testing::cluster_of, snapshot::history::write_segments};

    const HOUR_MS: u64 = 3_600_000;

    /// A table of two partitions.
    struct Packed {
        dir: tempfile::TempDir,
        location: SnapshotLocation,
        cluster: Cluster,
        table: TableId,
    }

    impl Packed {
        fn new(retention: &str) -> Self {
            let dir = tempfile::tempdir().unwrap();
            let location =
                SnapshotLocation::parse(&format!("file://{}", dir.path().display()), &BTreeMap::new()).unwrap();
            let mut cluster = cluster_of(&["a"]);
            cluster.ok(Command::SetSnapshotLocation { location: location.clone() });
            let params =
                [("durability".into(), "object_store".into()), ("undo_retention".into(), retention.into())].into();
            let table = cluster.create(NewTable { params, ..new_table("t", 2, &["a"]) });
            Self { dir, location, cluster, table }
        }

        /// Writes a pack with a new checkpoint of a partition, which also names a file in an `earlier` pack.
        fn upload(&self, number: usize, hours_ago: u64, earlier: Option<&String>) -> (String, StoredObject) {
            let id = self.cluster.partition(self.table, number).id;
            let mut pack = PackWriter::new(&pack::folder("c", self.table), id, None);
            let packed = earlier.into_iter().map(|key| (Uuid::nil(), format!("{key}#0+1"))).collect();
            let manifest = pack.add_checkpoint(id, &json!({ "files": [] }), &packed).unwrap();
            let (key, bytes) = pack.finish().unwrap();
            let path = self.dir.path().join(&key);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(&path, bytes).unwrap();
            let time = UNIX_EPOCH + Duration::from_millis(now_ms() - hours_ago * HOUR_MS);
            std::fs::File::open(path).unwrap().set_modified(time).unwrap();
            (key, manifest)
        }

        /// The same with a commit. Returns the key of the pack.
        async fn commit(&mut self, number: usize, hours_ago: u64, earlier: Option<&String>) -> String {
            let (key, manifest) = self.upload(number, hours_ago, earlier);
            let version = self.cluster.partition(self.table, number).version;
            let checkpoint = Checkpoint { version, epoch: 1, generation: 0, manifest: manifest.clone() };
            let mut part = self.cluster.part(self.table, number, 5);
            part.protection.uploaded = Some(Uploaded { location: self.location.clone(), checkpoint, write: manifest });
            let (now_ms, command) = (now_ms() - hours_ago * HOUR_MS, write(self.table, WriteId::new(), vec![part]));
            self.cluster.0.apply(Request { id: RequestId::new(), now_ms, command }).outcome.unwrap();
            let through = write_segments(&self.cluster.0, None).await.into_iter().map(Result::unwrap).collect();
            self.cluster.ok(Command::Undo(UndoChange::Archived { through }));
            key
        }

        /// The packs that a clean-up leaves.
        async fn clean(&self) -> Result<BTreeSet<String>> {
            let store = self.location.open()?;
            clean(&store, &self.cluster.0, GRACE).await?;
            Ok(store.list(&pack::root("c")).await?.into_iter().map(|object| object.key).collect())
        }
    }

    #[tokio::test]
    async fn an_idle_partition_keeps_only_the_packs_that_it_names() {
        let mut table = Packed::new("0");
        let first = table.commit(0, 400, None).await;
        let mut kept = BTreeSet::from([first.clone()]);
        table.commit(0, 399, Some(&first)).await;
        for hours_ago in [398, 397] {
            kept.insert(table.commit(0, hours_ago, Some(&first)).await);
        }
        for hours_ago in [300, 200, 100] {
            let pack = table.commit(1, hours_ago, None).await;
            // The last checkpoint, and the one to fall back on.
            kept.extend((hours_ago <= 200).then_some(pack));
        }
        // Two that were never committed.
        table.upload(1, 25, None);
        kept.insert(table.upload(1, 23, None).0);
        assert_eq!(table.clean().await.unwrap(), kept);

        table.cluster.ok(Command::DropTable { name: TableName::public("t"), if_exists: false });
        assert_eq!(table.clean().await.unwrap().len(), 1);
    }

    #[tokio::test]
    async fn the_history_keeps_its_packs_and_a_damaged_checkpoint_keeps_all() {
        let mut table = Packed::new("3d");
        let mut packs = vec![table.commit(0, 600, None).await];
        for hours_ago in [500, 400, 300] {
            packs.push(table.commit(0, hours_ago, Some(&packs[0])).await);
        }
        for hours_ago in [70, 60, 50, 40] {
            packs.push(table.commit(0, hours_ago, None).await);
        }
        let (newest, second) = (table.dir.path().join(&packs[7]), table.dir.path().join(&packs[1]));
        let bytes = std::fs::read(&newest).unwrap();
        std::fs::write(&newest, "damaged").unwrap();
        assert!(table.clean().await.is_err() && second.exists());

        std::fs::write(&newest, bytes).unwrap();
        // The version of 300 hours ago was current until 70 hours ago.
        packs.drain(1..3);
        assert_eq!(table.clean().await.unwrap(), BTreeSet::from_iter(packs));
    }
}

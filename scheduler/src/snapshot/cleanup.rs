//! What no snapshot names goes: objects of uploads that came to nothing, and of snapshots that are not listed any more. Only what is
//! old enough that no upload counts on it and no reader still reads it.
use std::{collections::HashSet, time::Duration};

use ancho_control::state::Dropped;
use ancho_core::{
    error::Result,
    ids::TableId,
    snapshot::{
        Head, SnapshotStore,
        change::change_head,
        head::{GRACE, before},
        names,
        store::Listed,
    },
};
use futures::{StreamExt, TryStreamExt};

use super::{contents::head_of, inventory::named_by};
use crate::collector::{ClusterView, Report, Roots, Sweep};

/// Removes what nobody names or holds of a table's folder. `now_ms` is the store's clock. Snapshots older than `grace` whose
/// objects somebody has removed leave the list.
///
/// # Errors
/// The store does not answer, or a listed snapshot cannot be read: then nothing is removed, since what it names is not known.
pub(super) async fn clean(
    cluster: &dyn ClusterView,
    store: &SnapshotStore,
    folder: &str,
    now_ms: u64,
    grace: Duration,
) -> Result<Report> {
    sweep(cluster, store, folder, Roots::none(before(now_ms, grace))).await
}

/// Adds what the head names to `roots`, and removes the rest.
async fn sweep(cluster: &dyn ClusterView, store: &SnapshotStore, folder: &str, mut roots: Roots) -> Result<Report> {
    let folders = [folder.to_owned()];
    let sweep = Sweep::begin(cluster, store, &folders).await?;
    let head = Head::decode_complete(&store.read(&names::head(folder)).await?)?;
    roots.named.insert(names::head(folder));
    for entry in &head.snapshots {
        roots.named.extend(named_by(store, folder, &entry.set).await?);
    }
    let mut missing: HashSet<String> = roots.named.clone();
    for retired in &head.retired {
        roots.named.extend(named_by(store, folder, &retired.set).await?);
    }
    let note = |object: &Listed| {
        missing.remove(&object.key);
    };
    sweep.collect(store.objects(folder).inspect_ok(note).boxed(), &roots).await?;
    let report = sweep.finish().await?;

    let mut gone = Vec::new();
    for entry in &head.snapshots {
        let pinned = head.pinned == Some(entry.id);
        if !missing.is_empty()
            && (pinned || entry.published_ms <= roots.old_ms)
            && let Some(first) = named_by(store, folder, &entry.set).await?.iter().find(|key| missing.contains(*key))
        {
            tracing::warn!(table = %head.dataset, snapshot = %entry.id, pinned, first, "objects of a snapshot are gone: it cannot be restored");
            gone.push(entry.id);
        }
    }
    if !gone.is_empty() {
        change_head(store, folder, head.epoch, &head, |head| Ok(head.forget(&gone).into())).await?;
    }
    Ok(report)
}

/// Removes the snapshots of a table that has been gone for their retention, and answers whether that is done. They stay while
/// one is pinned, or a table has the name. The head stays for good, and with it the epoch that fences late publishers.
///
/// # Errors
/// As [`clean`].
pub(super) async fn purge(
    cluster: &dyn ClusterView,
    store: &SnapshotStore,
    (table, dropped): (TableId, &Dropped),
    now_ms: u64,
) -> Result<bool> {
    let (state, folder) = (cluster.state().await?, &dropped.folder);
    if state.tables.values().any(|table| names::dataset_folder(&table.name.to_string()) == *folder) {
        return Ok(false);
    }
    // Since when it is gone, by the store's clock.
    let mark = format!("{folder}/dropped-{table}");
    let Some(since) = store.look(&mark).await? else { return store.write(&mark, "\n".into()).await.map(|()| false) };
    let Some(seen) = head_of(store, folder).await?.filter(|head| head.cluster_id == state.cluster_id) else {
        return Ok(true);
    };
    if since.modified_ms > before(now_ms, dropped.retention + GRACE) {
        return Ok(false);
    }
    // A table that was renamed has published here under its former name, and still counts on that.
    let is_used = |id: u64| state.tables.contains_key(&TableId(id)) || id > table.0;
    let empty = |head: &mut Head| {
        let goes = head.pinned.is_none() && !head.snapshots.iter().any(|entry| is_used(entry.table_id));
        if goes {
            (head.current, head.snapshots, head.retired) = (None, Vec::new(), Vec::new());
        }
        Ok(goes.into())
    };
    let head = change_head(store, folder, seen.epoch, &Head::new(&seen.dataset, &state.cluster_id), empty).await?;
    if !head.snapshots.is_empty() {
        return Ok(false);
    }
    // The mark goes last, or the retention would begin again for what is held.
    let roots = Roots { named: HashSet::from([mark.clone()]), ..Roots::none(before(now_ms, GRACE)) };
    let Report { objects, bytes, unfinished, .. } = sweep(cluster, store, folder, roots).await?;
    if unfinished.is_empty() {
        store.remove(&mark).await?;
        tracing::info!(table = head.dataset, objects, bytes, "removed the snapshots of a table that was dropped");
    }
    Ok(unfinished.is_empty())
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, sync::Arc};

    use ancho_control::state::ClusterState;
    use ancho_core::{
        ids::PartitionId,
        partition::{PartitionKey, PartitionSpec},
        snapshot::{
            ENGINE, FORMAT, HeadEntry, SetPartition, SnapshotLocation, SnapshotSet, StoredObject,
            policy::SnapshotPolicy,
        },
    };
    use bytes::Bytes;
    use uuid::Uuid;

    use super::*;
    use crate::collector::{
        Offline,
        testing::{Faulty, Scripted, cluster_of},
    };

    const FOLDER: &str = "v1/dataset=t";

    /// Returns the objects and bytes that were removed.
    async fn clean(store: &SnapshotStore, folder: &str, now_ms: u64, grace: Duration) -> Result<(usize, u64)> {
        let report = super::clean(&Offline(Arc::default()), store, folder, now_ms, grace).await?;
        Ok((report.objects, report.bytes))
    }

    /// Publishes a snapshot of one partition with these data files.
    async fn publish(store: &SnapshotStore, head: &mut Head, n: u128, files: &[u128]) {
        let manifest = StoredObject::of(format!("{FOLDER}/layout=1/all/{n}.cayenne"), b"m");
        store.write(&manifest.key, Bytes::from_static(b"m")).await.unwrap();
        let files: Vec<Uuid> = files.iter().map(|id| Uuid::from_u128(*id)).collect();
        for id in &files {
            store.write(&names::file(FOLDER, *id), Bytes::from_static(b"rows")).await.unwrap();
        }
        let id = Uuid::from_u128(n);
        let partition = SetPartition {
            partition: PartitionId(1),
            key: PartitionKey(vec![]),
            version: 1,
            manifest,
            rows: 1,
            bytes: 4,
            files,
        };
        let set = SnapshotSet {
            source: None,
            position: None,
            format: FORMAT,
            id,
            dataset: "t".into(),
            cluster_id: "c".into(),
            table_id: 1,
            table_version: 1,
            epoch: 1,
            engine: ENGINE.into(),
            release: "0".into(),
            schema: String::new(),
            schema_fingerprint: String::new(),
            partition_spec: PartitionSpec::new(vec![]),
            primary_key: vec![],
            params: Default::default(),
            rows: 1,
            bytes: 4,
            partitions: vec![partition],
        };
        let bytes = set.encode(&set.partition_spec).unwrap();
        let object = StoredObject::of(names::set(FOLDER, id), &bytes);
        store.write(&object.key, Bytes::from(bytes)).await.unwrap();
        head.publish(HeadEntry {
            id,
            engine: ENGINE.into(),
            set: object,
            table_id: 1,
            table_version: 1,
            rows: 1,
            bytes: 4,
            epoch: 1,
            published_ms: 0,
            schema_fingerprint: String::new(),
        });
        store.write(&names::head(FOLDER), Bytes::from(head.encode().unwrap())).await.unwrap();
    }

    async fn keys(store: &SnapshotStore) -> BTreeSet<String> {
        store.list(FOLDER).await.unwrap().into_iter().map(|object| object.key).collect()
    }

    const DAY_MS: u64 = 24 * 3_600_000;

    /// Three snapshots with a file of their own each, and the store's clock.
    async fn three() -> (SnapshotStore, Head, u64) {
        let store =
            SnapshotStore::bucket(Arc::new(object_store::memory::InMemory::new()), "below".into(), "memory".into());
        let mut head = Head::new("t", "c");
        for n in 1..=3 {
            publish(&store, &mut head, n, &[10 + n]).await;
        }
        let now = store.now_ms(FOLDER).await.unwrap();
        (store, head, now)
    }

    #[tokio::test]
    async fn n16_objects_outlive_the_listing_of_their_snapshot_by_a_day_however_old_they_are() {
        let (store, mut head, now) = three().await;
        let policy = SnapshotPolicy::of(&Default::default(), false).unwrap();
        for (n, later, kept) in [(4, 30 * DAY_MS, true), (5, 31 * DAY_MS - 1, true), (6, 31 * DAY_MS, false)] {
            let entry =
                HeadEntry { id: Uuid::from_u128(n), published_ms: now + later, ..head.newest().unwrap().clone() };
            assert!(head.advance(&entry, &policy, &[]) && head.entry(Uuid::from_u128(1)).is_none());
            store.write(&names::head(FOLDER), head.encode().unwrap().into()).await.unwrap();
            clean(&store, FOLDER, now + later, GRACE).await.unwrap();
            assert_eq!(keys(&store).await.contains(&names::file(FOLDER, Uuid::from_u128(11))), kept, "{n}");
        }
    }

    #[tokio::test]
    async fn snapshots_whose_objects_are_gone_leave_the_list_but_never_the_newest() {
        let (store, head, now) = three().await;
        for key in [
            head.snapshots[0].set.key.clone(),
            names::file(FOLDER, Uuid::from_u128(12)),
            names::file(FOLDER, Uuid::from_u128(13)),
        ] {
            store.remove(&key).await.unwrap();
        }
        clean(&store, FOLDER, now, GRACE).await.unwrap();
        assert_eq!(head_of(&store, FOLDER).await.unwrap().unwrap().snapshots, head.snapshots[2..]);
    }

    #[tokio::test]
    async fn a_pinned_snapshot_whose_objects_are_gone_stays_pinned() {
        let (store, mut head, now) = three().await;
        head.pin(Uuid::from_u128(1)).unwrap();
        store.write(&names::head(FOLDER), head.encode().unwrap().into()).await.unwrap();
        store.remove(&names::file(FOLDER, Uuid::from_u128(11))).await.unwrap();
        clean(&store, FOLDER, now, GRACE).await.unwrap();
        assert_eq!(head_of(&store, FOLDER).await.unwrap().unwrap(), head);
    }

    #[tokio::test]
    async fn snapshots_of_a_dropped_table_go_after_their_retention_unless_one_is_pinned() {
        let (store, mut head, now) = three().await;
        let mut state = ClusterState::default();
        state.cluster_id = "c".into();
        let cluster = Offline(Arc::new(state));
        let location = SnapshotLocation::parse("s3://b/below", &Default::default()).unwrap();
        let dropped = Dropped { location, folder: FOLDER.into(), retention: GRACE * 7, readers: None };
        let whole = keys(&store).await;
        for (days, pinned, gone) in [(99, false, false), (7, false, false), (9, true, false), (9, false, true)] {
            assert!(keys(&store).await.is_superset(&whole));
            head.pinned = head.current.filter(|_| pinned);
            store.write(&names::head(FOLDER), head.encode().unwrap().into()).await.unwrap();
            assert_eq!(
                purge(&cluster, &store, (TableId(1), &dropped), now + days * DAY_MS).await.unwrap(),
                gone,
                "{days}"
            );
        }
        assert_eq!(keys(&store).await, [names::head(FOLDER)].into());
    }

    #[tokio::test]
    async fn the_purge_of_a_dropped_table_may_fail_at_each_request_and_waits_for_a_held_file() {
        let state = cluster_of(&["a"]).0;
        let location = SnapshotLocation::parse("s3://b/below", &Default::default()).unwrap();
        let dropped = Dropped { location, folder: FOLDER.into(), retention: GRACE, readers: None };
        let (held, mark) = (names::file(FOLDER, Uuid::from_u128(11)), format!("{FOLDER}/dropped-1"));
        let sidecar = names::file_metadata(FOLDER, Uuid::from_u128(11));
        let (holding, free) = (Scripted::holding(&state, &[&held]), Scripted::holding(&state, &[]));
        for failing in 0.. {
            let (faulty, store) = Faulty::open();
            publish(&store, &mut Head::new("t", "c"), 1, &[11, 12]).await;
            for key in [&mark, &sidecar, &names::file_metadata(FOLDER, Uuid::from_u128(12))] {
                store.write(key, "x".into()).await.unwrap();
            }
            let later = store.now_ms(FOLDER).await.unwrap() + 3 * DAY_MS;
            faulty.restart(Some(failing));
            let outcome = purge(&holding, &store, (TableId(1), &dropped), later).await;
            let requests = faulty.restart(None);
            assert_ne!(outcome, Ok(true));
            assert_eq!(purge(&holding, &store, (TableId(1), &dropped), later).await, Ok(false));
            let left = [names::head(FOLDER), mark.clone(), held.clone(), sidecar.clone()];
            assert_eq!(keys(&store).await, left.into(), "{failing} of {requests:?}");
            assert_eq!(purge(&free, &store, (TableId(1), &dropped), later).await, Ok(true));
            assert_eq!(keys(&store).await, [names::head(FOLDER)].into());
            if failing >= requests.len() {
                assert!(failing > 6, "{requests:?}");
                break;
            }
        }
    }

    #[tokio::test]
    async fn a_clean_up_may_fail_at_each_request() {
        let cluster = Scripted::holding(&cluster_of(&["a"]).0, &[]);
        for failing in 0.. {
            let ((faulty, store), mut head) = (Faulty::open(), Head::new("t", "c"));
            publish(&store, &mut head, 1, &[11]).await;
            publish(&store, &mut head, 2, &[12]).await;
            store.write(&names::file_metadata(FOLDER, Uuid::from_u128(11)), "x".into()).await.unwrap();
            let needed = keys(&store).await;
            for name in [names::file, names::file_metadata] {
                store.write(&name(FOLDER, Uuid::from_u128(99)), "x".into()).await.unwrap();
            }
            faulty.restart(Some(failing));
            let outcome = super::clean(&cluster, &store, FOLDER, u64::MAX, GRACE).await;
            let requests = faulty.restart(None);
            assert_eq!(outcome.is_err(), failing < requests.len(), "{failing} of {requests:?}");
            super::clean(&cluster, &store, FOLDER, u64::MAX, GRACE).await.unwrap();
            assert_eq!(keys(&store).await, needed, "{failing} of {requests:?}");
            assert_eq!(head_of(&store, FOLDER).await.unwrap(), Some(head));
            if outcome.is_ok() {
                assert_eq!(failing, 6, "{requests:?}");
                break;
            }
        }
    }

    #[tokio::test]
    async fn only_what_is_old_and_unnamed_goes() {
        let memory = Arc::new(object_store::memory::InMemory::new());
        let store = SnapshotStore::bucket(memory, object_store::path::Path::from("below"), "memory".into());
        let mut head = Head::new("t", "c");
        publish(&store, &mut head, 1, &[11, 12]).await;
        publish(&store, &mut head, 2, &[12, 13]).await;
        let whole = keys(&store).await;
        // An upload that came to nothing.
        store.write(&names::file(FOLDER, Uuid::from_u128(99)), Bytes::from_static(b"rest")).await.unwrap();
        let now = store.look(&names::head(FOLDER)).await.unwrap().unwrap().modified_ms + 60_000;
        assert_eq!(clean(&store, FOLDER, now, GRACE).await.unwrap(), (0, 0), "it is young");
        let hour = Duration::from_secs(3600);
        assert_eq!(clean(&store, FOLDER, now + 3_600_000, hour).await.unwrap(), (1, 4));
        assert_eq!(keys(&store).await, whole);

        // The first snapshot is not listed any more: what only it named goes.
        head.snapshots.remove(0);
        store.write(&names::head(FOLDER), Bytes::from(head.encode().unwrap())).await.unwrap();
        assert_eq!(clean(&store, FOLDER, now + 3_600_000, hour).await.unwrap().0, 3);
        let left = keys(&store).await;
        assert!(left.contains(&names::file(FOLDER, Uuid::from_u128(12))), "the second one needs it");
        assert!(!left.contains(&names::file(FOLDER, Uuid::from_u128(11))));

        // With a set that cannot be read nobody knows what is needed.
        store.write(&names::file(FOLDER, Uuid::from_u128(98)), Bytes::from_static(b"rest")).await.unwrap();
        store.write(&head.snapshots[0].set.key, Bytes::from_static(b"{}")).await.unwrap();
        let before = keys(&store).await;
        assert!(clean(&store, FOLDER, now + 7_200_000, hour).await.is_err());
        assert_eq!(keys(&store).await, before);
    }
}

//! Reading the history, and what the clean-up keeps of it.
use std::{collections::BTreeMap, time::UNIX_EPOCH};

use ancho_control::state::{
    Checkpoint, NewTable, Request, StagedPart, TableName, Uploaded,
    testing::{Cluster, new_table, write},
    undo::{Point, Stamp},
};
use ancho_core::{
    error::ErrorKind,
    ids::{RequestId, WriteId},
    release::ClusterVersion,
    snapshot::{SnapshotLocation, StoredObject, head::GRACE},
};
use uuid::Uuid;

use super::*;
use crate::{
    collector::testing::Scripted,
    snapshot::journals::{clean, clean_in, named_objects},
};

const HOUR_MS: u64 = 3_600_000;

#[test]
fn a_stored_segment_opens_and_a_newer_one_is_refused() {
    let runs = segment::decode("k", include_bytes!("segment-1.json")).unwrap();
    assert_eq!((runs[1].entries.len(), runs[1].spans[0].rows), (1, 5));
    assert_eq!(Segment::new("j", &runs).key, "j/history/00000000000000000002_2000.json");
    assert_eq!(segment::decode("k", br#"{"format": 2}"#).unwrap_err().kind, ErrorKind::Unsupported);
    assert_eq!(segment::decode("k", br#"{"format": 1}"#).unwrap_err().kind, ErrorKind::Corrupt);
}

#[test]
fn a_table_with_many_changed_partitions_writes_its_segments_less_often() {
    let location = SnapshotLocation::parse("s3://lake/state", &BTreeMap::new()).unwrap();
    for (partitions, due_s) in [(4, 0), (16, 30), (100, 50)] {
        let mut cluster = Cluster::with_executors(&["a"]);
        cluster.ok(Command::InitCluster { cluster_id: "one".into() });
        cluster.ok(Command::RaiseClusterVersion { to: ClusterVersion::V4 });
        cluster.ok(Command::SetSnapshotLocation { location: location.clone() });
        let params = [("durability".into(), "object_store".into())].into();
        let id = cluster.create(NewTable { params, ..new_table("t", partitions, &["a"]) });
        let manifest = StoredObject::of("manifest".into(), b"{}");
        let checkpoint = Checkpoint { version: 0, epoch: 1, generation: 0, manifest: manifest.clone() };
        let uploaded = Uploaded { location: location.clone(), checkpoint, write: manifest };
        let mut parts: Vec<StagedPart> = (0..partitions as usize).map(|number| cluster.part(id, number, 5)).collect();
        parts.iter_mut().for_each(|part| part.protection.uploaded = Some(uploaded.clone()));
        let command = write(id, WriteId::new(), parts);
        cluster.0.apply(Request { id: RequestId::new(), now_ms: HOUR_MS, command }).outcome.unwrap();
        let is_due = |seconds: &u64| due_tables(&cluster.0, HOUR_MS + 1000 * seconds).contains(&id);
        assert_eq!((0..100).find(is_due), Some(due_s), "{partitions}");
    }
}

#[test]
fn a_time_among_skipped_commits_is_refused_with_the_nearest_ones() {
    let stamp = |version| Stamp { version, at_ms: version * 100 };
    let check = |until, at_ms| read::check_no_gap(&TableName::public("t"), (stamp(2), until), at_ms);
    for (until, at_ms) in [(stamp(3), 250), (stamp(5), 200), (Stamp::NEVER, 450)] {
        check(until, at_ms).unwrap();
    }
    let message = check(stamp(5), 450).unwrap_err().message;
    let nearest = "version 2 of '1970-01-01 00:00:00.200Z' and version 5 of '1970-01-01 00:00:00.500Z'";
    assert!(message.contains(nearest), "{message}");
}

/// A commit every hour for 150 hours, of which 72 are kept.
#[tokio::test]
async fn the_clean_up_leaves_every_version_of_the_retention_whole() {
    let dir = tempfile::tempdir().unwrap();
    let location = SnapshotLocation::parse(&format!("file://{}", dir.path().display()), &BTreeMap::new()).unwrap();
    let store = location.open().unwrap();
    let mut cluster = Cluster::with_executors(&["a"]);
    cluster.ok(Command::InitCluster { cluster_id: "one".into() });
    cluster.ok(Command::RaiseClusterVersion { to: ClusterVersion::V4 });
    cluster.ok(Command::SetSnapshotLocation { location: location.clone() });
    let params = [("durability".into(), "object_store".into()), ("undo_retention".into(), "3d".into())].into();
    let id = cluster.create(NewTable { params, ..new_table("t", 1, &["a"]) });
    let (folder, now) = (names::journal("one", cluster.partition(id, 0).id), now_ms());
    let time_of = |version: u64| now - (150 - version) * HOUR_MS - HOUR_MS / 2;
    let put = |key: &str, text: &str, version: u64| {
        let path = dir.path().join(key);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(&path, text).unwrap();
        std::fs::File::open(path).unwrap().set_modified(UNIX_EPOCH + Duration::from_millis(time_of(version))).unwrap();
    };
    let file = |number: u64| Uuid::from_u128(number.into());
    for version in 1..=150 {
        // The first file is in use until version 100.
        let files = [version, if version <= 100 { 1 } else { 101 }]
            .map(|number| serde_json::json!({ "id": file(number), "bytes": 4, "sha256": "" }));
        let json = serde_json::json!({ "files": files }).to_string();
        let manifest = StoredObject::of(names::checkpoint(&folder, file(version)), json.as_bytes());
        put(&manifest.key, &json, version);
        put(&names::file(&folder, file(version)), "rows", version);
        let command = cluster.journaled(id, &location, (version - 1) / 4 * 4, &manifest);
        cluster.0.apply(Request { id: RequestId::new(), now_ms: time_of(version), command }).outcome.unwrap();
        if version % 7 == 0 {
            let through = write_segments(&cluster.0, None).await.into_iter().map(Result::unwrap).collect();
            // A leader may fail between the two steps.
            if version != 91 {
                cluster.ok(Command::Undo(UndoChange::Archived { through }));
            }
        }
    }
    cluster.ok(Command::DropTable { name: TableName::public("t"), if_exists: false });
    let (state, table) = (&cluster.0, cluster.0.live_or_dropped(id).unwrap());
    clean_in(&Scripted::holding(state, &[]), &store, GRACE).await.unwrap();
    assert!(store.look(&names::file(&folder, file(50))).await.unwrap().is_none());

    for version in 78..=150 {
        let found = table_at(state, table, Point::Time(time_of(version) + 1), now).await.unwrap();
        let journal = found.parts[0].journal.as_ref().unwrap();
        assert_eq!((found.stamp.version, found.parts[0].span.rows), (version, 5 * version));
        assert_eq!(journal.checkpoint.version + journal.entries.len() as u64, version);
        for key in &named_objects(&store, &folder, journal).await.unwrap() {
            assert!(dir.path().join(key).exists(), "{key} of version {version}");
        }
    }
    // A gap is an error, never another version.
    let segments = Segment::list(&store, &folder).await.unwrap();
    assert_eq!(segments[0].until.version, 84);
    store.remove(&segments[4].key).await.unwrap();
    for version in [1, 77, segments[4].until.version - 1] {
        for point in [Point::Version(version), Point::Time(time_of(version))] {
            assert_eq!(table_at(state, table, point, now).await.unwrap_err().kind, ErrorKind::NotFound, "{version}");
        }
    }
}

#[tokio::test]
async fn a_longer_retention_brings_no_version_back_that_lacks_a_removed_partition() {
    let dir = tempfile::tempdir().unwrap();
    let location = SnapshotLocation::parse(&format!("file://{}", dir.path().display()), &BTreeMap::new()).unwrap();
    let mut cluster = Cluster::with_executors(&["a"]);
    cluster.ok(Command::InitCluster { cluster_id: "one".into() });
    cluster.ok(Command::RaiseClusterVersion { to: ClusterVersion::V4 });
    cluster.ok(Command::SetSnapshotLocation { location: location.clone() });
    let params = [("durability".into(), "object_store".into())].into();
    let id = cluster.create(NewTable { params, ..new_table("t", 2, &["a"]) });
    let (first, now) = (cluster.partition(id, 0).id, now_ms());
    let apply = |cluster: &mut Cluster, hours_ago: u64, command: Command| {
        cluster.0.apply(Request { id: RequestId::new(), now_ms: now - hours_ago * HOUR_MS, command }).outcome.unwrap();
    };
    // The first partition is filled and emptied, and then the second is written twice.
    for (hours_ago, number, rows, deleted) in [(50, 0, 5, 0), (49, 0, 0, 5), (48, 1, 5, 0), (47, 1, 5, 0)] {
        let manifest = StoredObject::of("manifest".into(), b"{}");
        let checkpoint = Checkpoint { version: 0, epoch: 1, generation: 0, manifest: manifest.clone() };
        let base = Some(cluster.partition(id, number).version);
        let mut part = StagedPart { deleted, base, ..cluster.part(id, number, rows) };
        part.protection.uploaded = Some(Uploaded { location: location.clone(), checkpoint, write: manifest });
        apply(&mut cluster, hours_ago, write(id, WriteId::new(), vec![part]));
    }
    let through = write_segments(&cluster.0, None).await.into_iter().map(Result::unwrap).collect();
    cluster.ok(Command::Undo(UndoChange::Archived { through }));
    assert!(emptied::removable(&cluster.0, &cluster.0.tables[&id], now).await.unwrap().is_empty());

    clean(&location.open().unwrap(), &cluster.0, GRACE).await.unwrap();
    let partitions = emptied::removable(&cluster.0, &cluster.0.tables[&id], now).await.unwrap();
    assert_eq!(partitions, [first]);
    apply(&mut cluster, 0, Command::DropEmptyPartitions { table: id, partitions });
    cluster.ok(Command::Undo(UndoChange::SetRetention { retention: Some(Duration::from_millis(100 * HOUR_MS)) }));
    let (state, table) = (&cluster.0, &cluster.0.tables[&id]);
    assert_eq!(table.partitions.len(), 1);
    for point in [Point::Version(1), Point::Time(now - 50 * HOUR_MS)] {
        assert_eq!(table_at(state, table, point, now).await.unwrap_err().kind, ErrorKind::NotFound);
    }
    assert_eq!(table_at(state, table, Point::Time(now), now).await.unwrap().stamp.version, 4);
}

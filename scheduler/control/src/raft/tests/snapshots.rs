//! When a snapshot is taken, and how it is stored.
use std::{fs, path::Path, sync::Arc};

use ancho_core::{ids::RequestId, release::ClusterVersion};
use serde_json::{from_value, json};

use super::create_table;
use crate::{
    raft::{database::Database, snapshot_store::SnapshotStore, types::SnapshotMeta},
    state::{ClusterState, Command, Request, TableName},
};

const TABLES: usize = 100;

fn open(dir: &Path) -> (Database, SnapshotStore) {
    let (db, _) = Database::open(dir).expect("open");
    (db.clone(), SnapshotStore::new(db))
}

fn sample_state() -> Arc<ClusterState> {
    let mut state = ClusterState::default();
    let raise =
        Request { id: RequestId::new(), now_ms: 0, command: Command::RaiseClusterVersion { to: ClusterVersion::V4 } };
    for request in [raise].into_iter().chain((0..TABLES).map(|number| create_table(&format!("t{number}")))) {
        state.apply(request).outcome.expect("applied");
    }
    Arc::new(state)
}

fn meta_at(index: u64) -> SnapshotMeta {
    let id = from_value(json!({"leader_id": {"term": 1, "node_id": 1}, "index": index})).expect("log ID");
    SnapshotMeta { last_log_id: Some(id), last_membership: Default::default() }
}

#[tokio::test]
async fn a_snapshot_is_due_once_the_log_outweighs_the_last_also_after_a_restart() {
    let dir = tempfile::tempdir().expect("directory");
    let ((db, store), state) = (open(dir.path()), sample_state());
    let tenth = "x".repeat(serde_json::to_vec(&*state).expect("JSON").len().div_ceil(10));
    db.append((1..=30).map(|index| (index, tenth.clone())).collect(), Box::new(drop)).expect("queued");
    let mut taken = Vec::new();
    for index in 1..=25 {
        if store.is_due(index).await.expect("measured") {
            store.save(&meta_at(index), Arc::clone(&state)).await.expect("save");
            taken.push(index);
        }
    }
    assert_eq!(taken, [1, 11, 21]);

    let restarted = SnapshotStore::new(db.clone());
    assert_eq!(restarted.current().await.expect("read").expect("stored").snapshot, state);
    assert!(!restarted.is_due(30).await.expect("measured"));
    db.append(vec![(31, tenth)], Box::new(drop)).expect("queued");
    assert!(restarted.is_due(31).await.expect("measured"));
}

#[tokio::test]
async fn the_stored_snapshot_of_version_3_opens() {
    let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../integration/fixtures/raft_snapshot_3/raft.db");
    let dir = tempfile::tempdir().expect("directory");
    fs::copy(fixture, dir.path().join("raft.db")).expect("fixture");
    let state = open(dir.path()).1.current().await.expect("read").expect("stored").snapshot;
    assert_eq!(state.cluster_version(), ClusterVersion::V3);
    let table = state.table(&TableName::public("kept")).expect("table");
    assert_eq!((table.partitions.len(), table.rows()), (4, 1000));
}

//! What e145004 stored is written back unchanged, so that release can read what this one writes at cluster version 1.
use std::{collections::BTreeSet, fs, process};

use ancho_cli::local::ClusterFile;
use ancho_control::state::{ClusterState, Request};
use ancho_core::{
    snapshot::{Head, SnapshotSet},
    spec::DatasetSpec,
};
use anyhow::{Context, ensure};
use cayenne::{PartitionManifest, StagedManifest};
use rusqlite::Connection;
use serde_json::Value;
use tempfile::TempDir;

use super::{files, workspace};

fn unpack() -> anyhow::Result<TempDir> {
    let dir = tempfile::tempdir()?;
    let archive = workspace("integration/fixtures/e145004/cluster.tar.gz");
    ensure!(process::Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(dir.path()).status()?.success());
    Ok(dir)
}

#[test]
fn its_state_and_log_are_written_alike() -> anyhow::Result<()> {
    let dir = unpack()?;
    let database = Connection::open(dir.path().join("scheduler-1/raft.db"))?;
    let stored: String = database.query_row("SELECT state FROM snapshot", [], |row| row.get(0))?;
    let state: ClusterState = serde_json::from_str(&stored)?;
    ensure!(serde_json::to_string(&state)? == stored, "the state is written differently");
    let dataset = state.tables.values().find_map(|table| table.dataset.as_ref()).context("no dataset")?;
    ensure!(DatasetSpec::from_definition(&dataset.definition)?.definition() == dataset.definition);

    let mut entries = database.prepare("SELECT entry FROM log")?;
    let mut requests = 0;
    for entry in entries.query_map([], |row| row.get::<_, String>(0))? {
        let entry: Value = serde_json::from_str(&entry?)?;
        let Some(stored) = entry["payload"].get("Normal") else { continue };
        let request: Request = serde_json::from_str(&stored.to_string())?;
        ensure!(serde_json::to_value(&request)? == *stored, "this is written differently: {stored}");
        requests += 1;
    }
    ensure!(requests > 1000, "only {requests} requests were found");
    Ok(())
}

#[test]
fn its_documents_are_written_alike() -> anyhow::Result<()> {
    let dir = unpack()?;
    let mut kinds = BTreeSet::new();
    for file in files(dir.path())? {
        let (path, bytes) = (file.to_string_lossy(), fs::read(&file)?);
        let (kind, written) = match file.extension().and_then(|extension| extension.to_str()) {
            Some("cayenne") => ("manifest", PartitionManifest::decode(&bytes)?.encode()?),
            Some("json") if path.contains("/writes/") => ("write", StagedManifest::decode(&bytes)?.encode()?),
            Some("json") if path.contains("/sets/") => {
                let set = SnapshotSet::decode_complete(&bytes)?;
                ("set", set.encode(&set.partition_spec)?)
            }
            _ if file.ends_with("metadata.json") => ("head", Head::decode_complete(&bytes)?.encode()?),
            _ if file.ends_with("cluster.json") => ("cluster", serde_json::to_vec(&ClusterFile::read(dir.path())?)?),
            _ => continue,
        };
        let same = serde_json::from_slice::<Value>(&written)? == serde_json::from_slice::<Value>(&bytes)?;
        ensure!(same, "{path} is written differently");
        kinds.insert(kind);
    }
    ensure!(kinds.len() == 5, "only {kinds:?} were found");
    Ok(())
}

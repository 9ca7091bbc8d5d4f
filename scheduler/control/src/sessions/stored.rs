//! Where in the object store an executor finds a partition whose rows it does not have. Pure.
use ancho_core::snapshot::{SnapshotLocation, StoredObject, names, policy::OnFailure};
use ancho_proto::v1;

use crate::state::{Checkpoint, ClusterState, Journal, JournalEntry, Partition, Table};

/// The journal, or else the newest snapshot. Entries and fallbacks are told only to one who `replays`.
///
/// A fallback is any other manifest from which the journal leads to the committed version. Older snapshots of a table without a
/// journal are none: they lack rows, or share the very objects that have failed.
pub(super) fn stored(
    state: &ClusterState,
    table: &Table,
    partition: &Partition,
    replays: bool,
) -> Option<v1::PartitionSnapshot> {
    let snapshot = state
        .snapshots
        .part_of(table, partition.id)
        .map(|(snapshot, part)| start(&snapshot.location, &snapshot.folder, part.version, &part.manifest));
    let on_failure = || table.snapshot_policy().map(|policy| policy.on_failure).unwrap_or_default();
    let Some(journal) = &partition.journal else {
        return snapshot.map(|snapshot| v1::PartitionSnapshot { on_failure: on_failure().as_str().into(), ..snapshot });
    };
    let folder = names::journal(&state.cluster_id, partition.id);
    let at = |checkpoint: &Checkpoint| start(&journal.location, &folder, checkpoint.version, &checkpoint.manifest);
    let mut newest = v1::PartitionSnapshot { journaled: true, ..at(&journal.checkpoint) };
    if !replays {
        return Some(newest);
    }
    newest.journal = journal.entries.iter().map(entry).collect();
    newest.on_failure = on_failure().as_str().into();
    if on_failure() == OnFailure::Fallback {
        let led_on = |start: v1::PartitionSnapshot| {
            let journal = journal.since(start.version)?.into_iter().map(entry).collect();
            Some(v1::PartitionSnapshot { journal, rows: Some(partition.rows), ..start })
        };
        // The snapshot first: it shares no file with the checkpoint.
        let former = journal.former.as_ref().map(|former| at(&former.0));
        newest.fallbacks = snapshot.into_iter().chain(former).filter_map(led_on).collect();
    }
    Some(newest)
}

/// What an executor replays to read a partition at the end of a journal.
#[must_use]
pub fn replayed(journal: &Journal, folder: &str) -> v1::PartitionSnapshot {
    let start = start(&journal.location, folder, journal.checkpoint.version, &journal.checkpoint.manifest);
    v1::PartitionSnapshot { journaled: true, journal: journal.entries.iter().map(entry).collect(), ..start }
}

fn start(location: &SnapshotLocation, folder: &str, version: u64, manifest: &StoredObject) -> v1::PartitionSnapshot {
    v1::PartitionSnapshot {
        // A location has no part that JSON cannot hold.
        location: serde_json::to_string(location).unwrap_or_default(),
        folder: folder.to_owned(),
        version,
        manifest: Some(manifest.into()),
        ..v1::PartitionSnapshot::default()
    }
}

fn entry(entry: &JournalEntry) -> v1::JournalEntry {
    let (id, manifest, column_change) = match entry {
        JournalEntry::Write(id, manifest) => (id, Some(manifest.into()), String::new()),
        JournalEntry::Alter(id, change) => (id, None, serde_json::to_string(change).unwrap_or_default()),
    };
    v1::JournalEntry { write_id: id.to_string(), manifest, column_change }
}

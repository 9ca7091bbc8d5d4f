//! Recognises the local files that Ancho itself stores. All of it blocks.
//!
//! Stores and data directories are also recognised by their layout, which covers former locations, copies and other
//! clusters.
use std::{
    collections::{BTreeSet, HashMap},
    path::{Path, PathBuf},
};

use ancho_control::state::ClusterState;
use ancho_core::{source::Location, spec::settings::snapshot_location};
use uuid::Uuid;

use super::locations::resolved;

/// All keys of a store begin with it.
const STORE_ROOT: &str = "v1";
const SCHEDULER_FILE: &str = "raft.db";
const EXECUTOR_FILE: &str = "executor.json";
const EXECUTOR_DIRECTORIES: [&str; 5] = ["partitions", "copies", "snapshots", "spill", "aside"];
const LOCAL_CLUSTER_LOCK: &str = ".lock";
/// What `ancho up` keeps beside the nodes' directories.
const LOCAL_CLUSTER_ENTRIES: [&str; 7] =
    ["admin-password", "secrets", "tls", "logs", "run", "cluster.json", "launch.json"];

#[derive(Debug, Clone, Copy)]
enum Directory {
    Node,
    LocalCluster,
    Other,
}

/// What one statement is checked against. Its paths have no symbolic links.
#[derive(Debug)]
pub(super) struct StoredFiles {
    known: Vec<PathBuf>,
    /// `--local-files`.
    opened: Vec<PathBuf>,
    temporary: PathBuf,
    directories: HashMap<PathBuf, Directory>,
}

impl StoredFiles {
    pub(super) fn new(state: &ClusterState, private: &[PathBuf], opened: &[PathBuf]) -> Self {
        let own = state.tables.values().filter_map(|table| snapshot_location(&table.params).ok().flatten());
        let stores = own.chain(state.snapshots.location.clone()).filter_map(|store| match store.as_source().from {
            Location::File(path) => Some(Path::new(&path).join(STORE_ROOT)),
            _ => None,
        });
        let secrets = std::env::var_os(ancho_core::source::secret::DIRECTORY_VARIABLE).filter(|path| !path.is_empty());
        let known: BTreeSet<PathBuf> =
            stores.chain(private.iter().cloned()).chain(secrets.map(PathBuf::from)).collect();
        Self {
            known: known.iter().map(|path| real(path)).collect(),
            opened: opened.iter().map(|path| real(path)).collect(),
            temporary: real(&std::env::temp_dir()),
            directories: HashMap::new(),
        }
    }

    /// Whether a path, which need not exist, is or leads to one of them.
    pub(super) fn contains(&mut self, path: &Path) -> bool {
        let target = real(path);
        self.has(&target) || (target != path && self.has(path))
    }

    /// Whether a new file would be one of them, be in the way of a store, or make its directory look like a node's.
    pub(super) fn conflicts_with(&mut self, path: &Path) -> bool {
        let target = real(path);
        self.contains(path)
            || self.known.iter().any(|known| known.starts_with(&target))
            || [SCHEDULER_FILE, EXECUTOR_FILE, LOCAL_CLUSTER_LOCK].iter().any(|name| path.ends_with(name))
    }

    fn has(&mut self, path: &Path) -> bool {
        // A rotated log has a number as its extension.
        let is_rotated = path.extension().and_then(|end| end.to_str()).is_some_and(|end| end.parse::<u8>().is_ok());
        self.known.iter().any(|known| path.starts_with(known) || (is_rotated && path.with_extension("") == *known))
            || has_store_layout(path)
            || path.ancestors().any(|entry| self.is_entry_of_node(entry, path))
    }

    fn is_entry_of_node(&mut self, entry: &Path, path: &Path) -> bool {
        let Some((parent, name)) = entry.parent().zip(entry.file_name()) else { return false };
        let name = name.to_str().unwrap_or_default();
        if parent == self.temporary && name.starts_with("datafusion-") && !self.is_opened(entry, path) {
            // A scheduler spills rows there.
            return true;
        }
        match *self.directories.entry(parent.to_owned()).or_insert_with(|| kind_of(parent)) {
            Directory::Node => EXECUTOR_DIRECTORIES.contains(&name) || !self.is_opened(entry, path),
            Directory::LocalCluster => LOCAL_CLUSTER_ENTRIES.contains(&name),
            Directory::Other => false,
        }
    }

    /// Whether the operator has opened `entry`, or a directory in it, for `path`.
    fn is_opened(&self, entry: &Path, path: &Path) -> bool {
        self.opened.iter().any(|opened| opened.starts_with(entry) && path.starts_with(opened))
    }
}

fn real(path: &Path) -> PathBuf {
    std::path::absolute(path).and_then(|path| resolved(&path)).unwrap_or_else(|_| path.to_owned())
}

fn kind_of(directory: &Path) -> Directory {
    let has = |name: &str| directory.join(name).is_file();
    if has(SCHEDULER_FILE) || (has(EXECUTOR_FILE) && directory.join(EXECUTOR_DIRECTORIES[0]).is_dir()) {
        Directory::Node
    } else if has("cluster.json") && has(LOCAL_CLUSTER_LOCK) {
        Directory::LocalCluster
    } else {
        Directory::Other
    }
}

/// Three names are compared, so that a user's `v1/catalog/items.csv` stays readable.
fn has_store_layout(path: &Path) -> bool {
    let names: Vec<&str> = path.iter().map(|name| name.to_str().unwrap_or_default()).collect();
    names.windows(3).any(|names| match *names {
        [STORE_ROOT, "catalog" | "journals" | "packs" | "cold", cluster] => Uuid::try_parse(cluster).is_ok(),
        [STORE_ROOT, table, entry] if table.starts_with("dataset=") => {
            ["metadata.json", "sets", "files"].contains(&entry) || entry.starts_with("layout=")
        }
        _ => false,
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use ancho_core::{
        cold_tier,
        ids::{PartitionId, TableId},
        snapshot::{names, pack},
    };

    use super::*;

    #[test]
    fn stores_and_nodes_are_recognised_and_their_neighbours_are_not() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        for name in ["s/raft.db", "e/executor.json", "e/partitions/1/a", "up/cluster.json", "up/.lock"] {
            fs::create_dir_all(at(name).parent().unwrap()).unwrap();
            fs::write(at(name), "").unwrap();
        }
        let opened = [at(""), at("s/imports"), at("e/partitions")];
        let mut stored = StoredFiles::new(&ClusterState::default(), &[at("audit.log")], &opened);
        let (id, table) = (Uuid::new_v4(), names::dataset_folder("t"));
        let cluster = id.to_string();
        let folders = [
            names::journal(&cluster, PartitionId(1)),
            pack::folder(&cluster, TableId(1)),
            cold_tier::folder(&cluster, TableId(1)),
        ];
        for key in [names::file(&table, id), names::head(&table), names::set(&table, id)].iter().chain(&folders) {
            assert!(stored.contains(&at("copy").join(key)), "{key}");
        }
        for name in ["s/raft.db-wal", "e/partitions/1/a", "e/seen.json", "up/tls/ca.key", "audit.log", "audit.log.3"] {
            assert!(stored.contains(&at(name)), "{name}");
        }
        for name in ["s/imports/a.csv", "up/a.csv", "v1/catalog/items.csv", "v1/dataset=a/b.csv", "audit.log.csv"] {
            assert!(!stored.conflicts_with(&at(name)), "{name}");
        }
        assert!(stored.conflicts_with(&at("new/raft.db")));
    }
}

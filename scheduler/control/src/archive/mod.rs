//! Copies of the catalog in the object store.
//!
//! ```text
//! <location>/v1/catalog/<cluster>/<restored at>_<revision>_<timeline>_<random>.json
//! ```
//!
//! Each object holds the change since the object that it names as its parent, or a whole catalog. Every scheduler
//! writes chains of its own under unique names, so no conditional write is needed and nothing is ever overwritten.
//! The newest catalog is the one with the highest name.
mod name;
mod writer;

use std::collections::BTreeSet;

use ancho_core::{
    error::{Error, ErrorKind, Result},
    release::{ClusterVersion, Release},
    snapshot::SnapshotStore,
};
use serde::{Deserialize, Serialize};

pub use self::name::Name;
pub(crate) use self::writer::{Writer, prune};
use crate::state::{Catalog, CatalogChange};

/// One object.
#[derive(Debug, Serialize, Deserialize)]
struct Document {
    /// The cluster version that wrote it, which decides its format.
    cluster_version: ClusterVersion,
    parent: Option<String>,
    change: CatalogChange,
}

/// The IDs of the clusters that have a catalog in a store.
///
/// # Errors
/// The store does not answer.
pub async fn clusters(store: &SnapshotStore) -> Result<BTreeSet<String>> {
    let listed = store.list(name::ROOT).await?;
    Ok(listed.iter().filter_map(|object| Name::parse(&object.key)).map(|name| name.cluster_id).collect())
}

/// The name of the newest catalog of a cluster.
///
/// # Errors
/// The store does not answer.
pub async fn newest(store: &SnapshotStore, cluster_id: &str) -> Result<Option<Name>> {
    let listed = store.list(&name::folder(cluster_id)).await?;
    Ok(listed.iter().filter_map(|object| Name::parse(&object.key)).max())
}

/// Reads a catalog.
///
/// # Errors
/// `Corrupt` if an object of its chain is missing or unreadable; `Unsupported` if a newer release wrote it.
pub async fn read(store: &SnapshotStore, name: &Name) -> Result<Catalog> {
    let mut changes = Vec::new();
    let mut next = Some(name.key());
    while let Some(key) = next {
        let corrupt = |problem: String| {
            Error::corrupt(format!(
                "{}: {key} {problem}; put it back, or remove it and the newer objects beside it to restore an older \
                 catalog",
                store.place()
            ))
        };
        if changes.len() >= writer::MAX_CHAIN {
            return Err(corrupt("makes the chain of changes too long".to_owned()));
        }
        let bytes = match store.read(&key).await {
            Err(error) if error.kind == ErrorKind::NotFound => return Err(corrupt("is missing".to_owned())),
            read => read?,
        };
        let unreadable = |error: serde_json::Error| corrupt(format!("cannot be read: {error}"));
        // The version decides how to read the rest.
        #[derive(Deserialize)]
        struct Header {
            cluster_version: ClusterVersion,
        }
        let version = serde_json::from_slice::<Header>(&bytes).map_err(unreadable)?.cluster_version;
        let supported = Release::current().cluster_versions;
        if version > supported.max {
            return Err(Error::unsupported(format!(
                "{key} was written at cluster version {version}, and this release supports {supported}; restore with a \
                 newer release"
            )));
        }
        let document: Document = serde_json::from_slice(&bytes).map_err(unreadable)?;
        changes.push(document.change);
        next = document.parent;
    }
    let mut catalog = Catalog::default();
    changes.into_iter().rev().for_each(|change| catalog.advance(change));
    Ok(catalog)
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, time::Duration};

    use ancho_core::{ids::WriteId, snapshot::SnapshotLocation};
    use uuid::Uuid;

    use super::*;
    use crate::state::{
        Command,
        testing::{Cluster, new_table, write},
    };

    #[tokio::test]
    async fn the_newest_chain_is_read_back_and_survives_pruning() {
        let dir = tempfile::tempdir().unwrap();
        let location = SnapshotLocation::parse(&format!("file://{}", dir.path().display()), &BTreeMap::new()).unwrap();
        let store = location.open().unwrap();
        let mut cluster = Cluster::with_executors(&["a"]);
        cluster.ok(Command::InitCluster { cluster_id: "one".into() });
        cluster.ok(Command::BeginTimeline { id: Uuid::new_v4() });
        let table = cluster.create(new_table("t", 2, &["a"]));
        let mut backup = Cluster(cluster.0.clone());
        let mut writers = [Writer::default(), Writer::default()];
        for round in 0..6 {
            cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, round % 2, 5)]));
            writers[round / 2 % 2].save(&store, &cluster.0).await.unwrap();
            let name = newest(&store, "one").await.unwrap().unwrap();
            assert_eq!(read(&store, &name).await.unwrap(), Catalog::of(&cluster.0));
        }
        assert_eq!(clusters(&store).await.unwrap(), BTreeSet::from(["one".to_owned()]));

        let name = newest(&store, "one").await.unwrap().unwrap();
        for _ in 0..20 {
            backup.ok(Command::BeginTimeline { id: Uuid::new_v4() });
            assert!(name.is_known_to(&cluster.0) && !name.is_known_to(&backup.0));
        }

        let mut keys: Vec<String> = store.list(name::ROOT).await.unwrap().into_iter().map(|o| o.key).collect();
        keys.sort();
        // The chain of the second writer was left two hours ago.
        for key in &keys[2..4] {
            let file = std::fs::File::open(dir.path().join(key)).unwrap();
            file.set_modified(file.metadata().unwrap().modified().unwrap() - Duration::from_secs(7200)).unwrap();
        }
        prune(&store, "one").await.unwrap();
        assert_eq!(store.list(name::ROOT).await.unwrap().len(), 4);
        assert_eq!(read(&store, &name).await.unwrap(), Catalog::of(&cluster.0));

        store.remove(&keys[1]).await.unwrap();
        assert_eq!(read(&store, &name).await.unwrap_err().kind, ErrorKind::Corrupt);
        store.write(&name.key(), r#"{"cluster_version": 999}"#.into()).await.unwrap();
        assert_eq!(read(&store, &name).await.unwrap_err().kind, ErrorKind::Unsupported);
    }
}

//! Writes a chain of catalog objects, and removes the chains that are superseded.
use std::time::{Duration, Instant};

use ancho_core::{
    error::{Error, Result},
    snapshot::{SnapshotStore, head::before},
};

use super::{
    Document,
    name::{Name, folder},
};
use crate::state::{Catalog, ClusterState};

/// Most objects in a chain. A restore reads them one by one.
pub(super) const MAX_CHAIN: usize = 256;
/// A chain is not continued after this time, so that pruning need not read it.
const MAX_CHAIN_AGE: Duration = Duration::from_secs(20 * 60);
/// Objects that are this much older than the newest catalog are removed.
const RETENTION: Duration = Duration::from_secs(60 * 60);

/// The chain of one scheduler in one store.
#[derive(Debug, Default)]
pub(crate) struct Writer {
    tip: Option<Tip>,
}

#[derive(Debug)]
struct Tip {
    key: String,
    catalog: Catalog,
    length: usize,
    began: Instant,
}

impl Writer {
    /// Whether the store has the catalog of this revision or a later one.
    pub(crate) fn has_saved(&self, revision: u64) -> bool {
        self.tip.as_ref().is_some_and(|tip| tip.catalog.revision() >= revision)
    }

    /// Brings the store up to a state. After an error or a cancellation the chain goes on from its former tip.
    pub(crate) async fn save(&mut self, store: &SnapshotStore, state: &ClusterState) -> Result<()> {
        let catalog = Catalog::of(state);
        let mut continued = None;
        if let Some(tip) = &mut self.tip {
            let change = catalog.since(&tip.catalog);
            if change.is_empty() {
                tip.catalog = catalog;
                return Ok(());
            }
            if tip.length < MAX_CHAIN && tip.began.elapsed() < MAX_CHAIN_AGE {
                continued = Some((change, Some(tip.key.clone()), tip.length + 1, tip.began));
            }
        }
        let (change, parent, length, began) =
            continued.unwrap_or_else(|| (catalog.since(&Catalog::default()), None, 1, Instant::now()));
        let document = Document { cluster_version: state.cluster_version(), parent, change };
        let failed = |error: String| Error::internal(format!("encoding the catalog: {error}"));
        let encoded = tokio::task::spawn_blocking(move || serde_json::to_vec(&document)).await;
        let json = encoded.map_err(|e| failed(e.to_string()))?.map_err(|e| failed(e.to_string()))?;
        let key = Name::new(state).key();
        store.write(&key, json.into()).await?;
        self.tip = Some(Tip { key, catalog, length, began });
        Ok(())
    }
}

/// Removes the objects of a cluster that the newest catalog cannot depend on.
pub(crate) async fn prune(store: &SnapshotStore, cluster_id: &str) -> Result<()> {
    let listed = store.list(&folder(cluster_id)).await?;
    let named = listed.iter().filter_map(|object| Some((Name::parse(&object.key)?, object.modified_ms)));
    let Some((_, newest_ms)) = named.max() else { return Ok(()) };
    let limit = before(newest_ms, RETENTION);
    let old: Vec<String> = listed.into_iter().filter(|o| o.modified_ms < limit).map(|o| o.key).collect();
    store.remove_all(&old).await
}

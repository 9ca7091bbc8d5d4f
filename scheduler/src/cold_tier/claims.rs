//! Keeps clusters with one ID, such as a restored cluster and its original, from deleting each other's objects.
//!
//! The leader keeps a claim on each table in the store, named by its timeline. It removes those of its predecessors, and
//! deletes no object while there is any other.
use std::time::Duration;

use ancho_control::{raft::RaftNode, state::ColdClaim};
use ancho_core::{
    cold_tier::claims_folder,
    error::{Error, ErrorKind, Result},
    ids::TableId,
    node_calls::{decode, encode},
    snapshot::SnapshotStore,
};
use uuid::Uuid;

/// A claim is renewed at least this often, whatever the table's interval.
pub(super) const RENEW_EVERY: Duration = Duration::from_secs(60);

/// What a leader remembers of its claim on a table.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Claimant {
    /// The timeline of its last claim, which a restore may have removed from the history since.
    claimed: Option<Uuid>,
}

impl Claimant {
    /// Writes the claim. A dropped table has none.
    pub(super) async fn renew(&mut self, node: &RaftNode, store: &SnapshotStore, table: TableId) -> Result<()> {
        let state = node.linearizable().await?;
        let claim = state.cold_claim();
        let key_of = |timeline: Uuid| format!("{}/{table}/{timeline}.json", claims_folder(&state.cluster_id));
        let current = state.tables.contains_key(&table).then_some(claim.timeline);
        if let Some(timeline) = current {
            store.write(&key_of(timeline), encode(&claim)?).await?;
        }
        if let Some(former) = self.claimed.filter(|former| Some(*former) != current) {
            store.remove(&key_of(former)).await?;
        }
        self.claimed = current;
        Ok(())
    }

    /// Whether there is no other claim. Those of predecessors are removed; one that comes back has a running leader.
    ///
    /// # Errors
    /// `Conflict` if another cluster has a claim; those of the store.
    pub(super) async fn is_alone(self, node: &RaftNode, store: &SnapshotStore, table: TableId) -> Result<bool> {
        let all = claims_folder(&node.state().cluster_id);
        let own = self.claimed.map(|timeline| format!("{all}/{table}/{timeline}.json"));
        let mut others = Vec::new();
        for object in store.list(&format!("{all}/{table}")).await? {
            if Some(&object.key) != own.as_ref() {
                match store.read(&object.key).await {
                    Ok(bytes) => others.push((object.key, decode::<ColdClaim>(&bytes).ok())),
                    Err(error) if error.kind == ErrorKind::NotFound => {}
                    Err(error) => return Err(error),
                }
            }
        }
        // Read afterwards, so that it is at least as new as any claim of this cluster.
        let state = node.linearizable().await?;
        for (key, claim) in &others {
            if !claim.as_ref().is_some_and(|claim| state.inherits_cold_claim(claim)) {
                let place = store.place().trim_end_matches('/');
                return Err(Error::conflict(format!(
                    "a cluster that this one was restored or copied from, or a copy of this one, may use them \
                     ({key}); once that cluster is gone for good, delete everything in {place}/{all}/"
                )));
            }
            store.remove(key).await?;
        }
        Ok(others.is_empty())
    }
}

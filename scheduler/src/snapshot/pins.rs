//! Which snapshot of a table readers are given: the newest, or one that an operator has pinned. The pin is in the head, and
//! changes with the same conditional writes as what is published, so neither loses the other.
use std::collections::BTreeMap;

use ancho_control::state::{
    ClusterState, LISTED_SNAPSHOTS, Table, TableName,
    locations::{listed_in, location_of},
    lookup::existing,
};
use ancho_core::{
    error::{Error, Result},
    snapshot::{
        Head,
        change::{Change, change_head},
        names,
    },
};
use futures::future::try_join_all;
use uuid::Uuid;

use super::{
    contents::{Contents, head_of},
    inventory::{AT_ONCE, Inventory},
    lease::Lease,
    publisher::Publisher,
    room,
};

impl Publisher {
    /// Makes a listed snapshot the current one until it is unpinned. Snapshots are published meanwhile as ever, and do not
    /// become current. Answers the head as it is then.
    ///
    /// # Errors
    /// `NotFound` for a table or snapshot that is not there; `Conflict` where objects of the snapshot are gone; `Invalid` where another
    /// cluster publishes there; `Unsupported` where the store keeps no conditions; `Exhausted` where a dataset's copy of
    /// the snapshot does not fit on the disks.
    pub async fn pin(&self, name: &TableName, id: Uuid) -> Result<Head> {
        self.choose(name, Some(id)).await
    }

    /// Makes the newest snapshot the current one again.
    ///
    /// # Errors
    /// As [`pin`](Self::pin).
    pub async fn unpin(&self, name: &TableName) -> Result<Head> {
        self.choose(name, None).await
    }

    /// Makes this cluster the one that publishes a table where another one did, which cannot from then on. Answers the head.
    ///
    /// # Errors
    /// `NotFound` where nothing is published; `Invalid` for a table that publishes nothing; `Conflict` where the other cluster
    /// published just then.
    pub async fn take_over(&self, name: &TableName) -> Result<Head> {
        let state = self.node().linearizable().await?;
        let table = existing(&state, name)?;
        if table.is_published_elsewhere() || !table.snapshot_policy()?.creates {
            return Err(Error::invalid(format!("table {name} publishes no snapshots, so it takes none over")));
        }
        let (store, folder) =
            (self.probed().open_anew(&location_of(&state, &table)?).await?, names::dataset_folder(&name.to_string()));
        let seen = head_of(&store, &folder)
            .await?
            .ok_or_else(|| Error::not_found(format!("no snapshots of table {name} are in {}", store.place())))?;
        let head = change_head(&store, &folder, seen.epoch, &seen, |head| Ok(head.hand_over(&state.cluster_id).into()))
            .await?;
        tracing::info!(table = %name, former = seen.cluster_id, "this cluster publishes the snapshots from now on");
        Ok(head)
    }

    /// What is listed of a table where its snapshots go now, or where it mirrors them from; `None` if nothing was published there.
    ///
    /// # Errors
    /// `Invalid` where no place is known; `Unavailable` where the store does not answer.
    pub async fn listed(&self, state: &ClusterState, table: &Table) -> Result<Option<Head>> {
        let location = listed_in(state, table)?;
        head_of(&location.open()?, &names::dataset_folder(&table.name.to_string())).await
    }

    /// Which of the newest [`LISTED_SNAPSHOTS`] of a table's head lack objects, each with the first of these.
    ///
    /// # Errors
    /// As [`listed`](Self::listed).
    pub async fn incomplete(&self, state: &ClusterState, table: &Table, head: &Head) -> Result<BTreeMap<Uuid, String>> {
        let (store, folder) = (listed_in(state, table)?.open()?, names::dataset_folder(&table.name.to_string()));
        let there = Inventory::of(&store, &folder).await?;
        let mut incomplete = BTreeMap::new();
        for entries in head.snapshots[head.snapshots.len().saturating_sub(LISTED_SNAPSHOTS)..].chunks(AT_ONCE) {
            let lacking = try_join_all(entries.iter().map(|entry| there.lacks(&store, &folder, &entry.set))).await?;
            incomplete.extend(entries.iter().zip(lacking).filter_map(|(entry, key)| Some((entry.id, key?))));
        }
        Ok(incomplete)
    }

    /// A listed snapshot of a table, to be read.
    ///
    /// # Errors
    /// As [`listed`](Self::listed); `NotFound` where it is not listed; as [`Contents::open`].
    pub async fn contents(&self, state: &ClusterState, table: &Table, id: Uuid) -> Result<Contents> {
        super::filed::open(state, &table.name, id).await
    }

    async fn choose(&self, name: &TableName, pin: Option<Uuid>) -> Result<Head> {
        let state = self.node().linearizable().await?;
        let table = existing(&state, name)?;
        if let Some(dataset) = table.dataset.as_ref().filter(|_| table.is_published_elsewhere()) {
            return Err(Error::invalid(format!(
                "table {name} only shows what is published in {}; pin and unpin it where it is published",
                dataset.from
            )));
        }
        let location = location_of(&state, &table)?;
        let store = self.probed().open_anew(&location).await?;
        let folder = names::dataset_folder(&table.name.to_string());
        let new = Head::new(&table.name.to_string(), &state.cluster_id);
        let doing = |error: Error| error.context(&format!("snapshots of table {name}"));
        let head = head_of(&store, &folder).await?.unwrap_or_else(|| new.clone());
        head.check_cluster(&state.cluster_id).map_err(doing)?;
        if let Some(id) = pin {
            let published = state.snapshots.published.get(&table.id);
            if published.is_some_and(|all| all.iter().any(|snapshot| snapshot.id == id && snapshot.folder != folder)) {
                return Err(doing(Error::unsupported(format!(
                    "snapshot {id} was taken under another name, where mirrors of {name} do not look; it cannot be pinned"
                ))));
            }
            let entry = head.entry(id).ok_or_else(|| head.unknown(id))?;
            if let Some(key) = Inventory::of(&store, &folder).await?.lacks(&store, &folder, &entry.set).await? {
                return Err(doing(Error::conflict(format!(
                    "snapshot {id} is listed, but {key} is gone from {}: choose another",
                    store.place()
                ))));
            }
            // A pin that exists already, as after a take-over, is not refused.
            if table.dataset.is_some() && head.pinned != Some(id) {
                room::check(self.channels(), &state, &table, entry).await.map_err(doing)?;
            }
        }
        let change = |head: &mut Head| -> Result<Change> {
            let changed = match pin {
                Some(id) => head.pin(id)?,
                None => head.unpin(),
            };
            Ok(changed.into())
        };
        let head = match state.snapshots.leases.get(&table.id) {
            // Whoever publishes now goes on: pins and snapshots do not undo each other.
            Some(lease) => change_head(&store, &folder, lease.epoch, &new, change).await,
            None => {
                let lease = Lease::take(self.node(), table.id, &self.holder()).await?;
                let changed = change_head(&store, &folder, lease.epoch(), &new, change).await;
                lease.release().await;
                changed
            }
        }
        .map_err(doing)?;
        tracing::info!(table = %name, pinned = ?head.pinned, current = ?head.current, "chose the snapshot for readers");
        Ok(head)
    }
}

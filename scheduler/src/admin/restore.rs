//! `ancho cluster restore`: rebuilds the cluster state from the catalog in the object store and the executors' disks.
mod moved;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, Instant},
};

use ancho_control::{
    archive::{self, Name},
    raft::{MAX_MESSAGE_BYTES, submit::propose},
    state::{Catalog, ClusterState, Command, Liveness, Restore, RestoreReport, Table},
};
use ancho_core::{
    clock::now_ms,
    cold_tier::claims_folder,
    error::{Error, Result},
    identity::Role,
    ids::PartitionId,
    recovery::{Inventory, Seen},
    rpc,
    snapshot::{SnapshotLocation, SnapshotStore},
};
use ancho_proto::v1::{InventoryRequest, recovery_client::RecoveryClient};
use futures::future::join_all;
use serde::Deserialize;
use serde_json::{Value, json};
use uuid::Uuid;

use super::read;
use crate::{context::StatementContext, snapshot::journals};

/// How long an executor may take to list its partitions.
const INVENTORY_TIMEOUT: Duration = Duration::from_secs(60);
/// How long an executor that has just joined may take to record the state, and the pause before it is asked again.
const CATCH_UP: (Duration, Duration) = (Duration::from_secs(2), Duration::from_millis(100));
/// Most bytes of the catalog and the inventories, which travel in one Raft entry.
const MAX_RESTORE_BYTES: usize = MAX_MESSAGE_BYTES / 2;
/// The folder below `runtime.state.location` that the cluster writes to.
const STATE_FOLDER: &str = "snapshots";

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Wanted {
    /// `runtime.state.location` of the cluster; by default the one that the state has.
    #[serde(default)]
    from: Option<String>,
    /// `runtime.state.params`.
    #[serde(default)]
    params: BTreeMap<String, String>,
    /// Which cluster, if the store has the catalogs of several.
    #[serde(default)]
    cluster: Option<String>,
    /// New URLs of locations outside the store, by their old ones.
    #[serde(default)]
    relocate: BTreeMap<String, String>,
    /// `from` is a copy even if it has the original's URL.
    #[serde(default)]
    copy: bool,
    /// The original is gone for good.
    #[serde(default)]
    take_over: bool,
    #[serde(default)]
    dry_run: bool,
    #[serde(default)]
    accept_loss: bool,
}

impl Wanted {
    fn location(&self) -> Result<Option<SnapshotLocation>> {
        self.from.as_ref().map(|url| SnapshotLocation::parse(url, &self.params).map_err(Error::invalid)).transpose()
    }
}

/// The newest catalog in a store.
struct Found {
    location: SnapshotLocation,
    store: SnapshotStore,
    name: Name,
}

/// Restores the cluster, or only reports what that would do: for a dry run, and while losses are not accepted.
pub(super) async fn restore(engine: &StatementContext, body: &[u8]) -> Result<Value> {
    let wanted: Wanted = read("restore", body)?;
    moved::check(engine, &wanted).await?;
    let node = engine.node();
    let state = node.linearizable().await?;
    let found = find_catalog(&state, &wanted).await?;
    // Read again, so that it includes whatever this cluster had saved by the time of the listing.
    let state = node.linearizable().await?;
    let (mut catalog, mut relocation, mut is_moved) = (None, None, false);
    let mut is_copy = state.is_copy();
    if let Some(Found { location, store, name }) = found.as_ref().filter(|found| !found.name.is_known_to(&state)) {
        let stored = archive::read(store, name).await?;
        is_moved = wanted.copy || moved::differs(stored.location(), location);
        if is_moved && wanted.from.is_none() {
            return Err(Error::invalid(format!("{location} holds a copy of another store; name it with --from")));
        }
        let becomes_copy = is_moved && !wanted.take_over;
        relocation = moved::relocation(&wanted, &stored, location, becomes_copy)?;
        is_copy = becomes_copy || stored.is_copy();
        catalog = Some(stored);
    }
    let revision = catalog.as_ref().map(Catalog::revision);
    let (mut inventories, unreached) = take_inventories(&state, catalog.as_ref(), is_copy).await;
    if let Some((relocation, catalog)) = relocation.as_mut().zip(catalog.as_mut()) {
        relocation.apply(catalog, &mut inventories)?;
    }
    let surveyed: Vec<String> = inventories.iter().map(|inventory| inventory.url.clone()).collect();
    let foreign = found.as_ref().map(|found| &found.location);
    let foreign = foreign.filter(|location| moved::differs(state.snapshots.location.as_ref(), location));
    // A copy lacks what was acknowledged after it was made, so disks that are ahead of it count.
    let trusts_journals = found.is_some() && !is_moved && (revision.is_some() || foreign.is_none());
    let restore = Restore { timeline: Uuid::new_v4(), catalog, trusts_journals, inventories };
    check_size(&restore)?;

    let mut restored = ClusterState::clone(&*node.linearizable().await?);
    let mut report = restored.restore(restore.clone(), now_ms())?;
    check_journals(&restored, &mut report).await;
    if let Some(relocation) = &relocation {
        moved::explain(relocation, &restored, &mut report);
    }
    if let Some((own, other)) = state.snapshots.location.as_ref().zip(foreign).filter(|_| !state.is_blank()) {
        match revision {
            Some(_) => report.losses.push(format!("this cluster leaves its store {own} for the state in {other}")),
            None => report.notes.push(format!("{other} has nothing newer, so this cluster keeps its store {own}")),
        }
    }
    if revision.is_none() && (wanted.copy || !wanted.relocate.is_empty()) {
        report.notes.push("--copy and --relocate have no effect, since no catalog is taken from the store".to_owned());
    }
    if revision.is_some() || !trusts_journals || state.is_behind_an_executor() {
        report.notes.push(age_note(&restored, revision.is_some()));
    }
    if is_copy && !wanted.take_over {
        report.notes.push(
            "this cluster is a copy: it leaves the original's store and executors alone, follows no change stream and \
             writes to no source; once the original is gone for good, run `ancho cluster restore --take-over`"
                .to_owned(),
        );
    }
    if restored.cold_tiers().next().is_some() {
        report.notes.push(format!(
            "unless all executors of the old cluster join this one, no unused cold file is deleted; once the old \
             cluster is gone for good, delete everything in {}/ below each cold tier's location",
            claims_folder(&restored.cluster_id)
        ));
    }
    let applied = !wanted.dry_run && (wanted.accept_loss || report.losses.is_empty());
    if applied {
        propose(node, Command::Restore(Box::new(restore))).await?;
        report.losses.extend(displaced(&restored, &node.state()));
        if is_copy && wanted.take_over {
            propose(node, Command::TakeOverFromOriginal {}).await?;
            report.notes.push("this cluster has taken over the sources of its original".to_owned());
        }
        tracing::warn!(cluster = restored.cluster_id, catalog = ?revision, ?report, "the cluster was restored");
        protect(engine, &restored, &mut report).await;
    }
    Ok(json!({
        "applied": applied, "cluster_id": restored.cluster_id, "catalog_revision": revision,
        "executors": surveyed, "unreached": unreached, "tables": tables(&restored, &report),
        "missing": missing(&restored, &report), "losses": report.losses, "notes": report.notes,
    }))
}

/// The report is made before the restore is applied. A table that was created in between may have taken an ID.
fn displaced(expected: &ClusterState, found: &ClusterState) -> Vec<String> {
    let names: BTreeSet<_> = found.listed().map(|table| &table.name).collect();
    let loss = |table: &Table| {
        format!(
            "table {} is missing, because the cluster changed during the restore; see aside/ in the executors' data \
             directories",
            table.name
        )
    };
    expected.listed().filter(|table| !names.contains(&table.name)).map(|table| loss(table)).collect()
}

/// Executors have rows and new tables, but nothing else that came after a backup.
fn age_note(restored: &ClusterState, from_store: bool) -> String {
    let backup = if from_store { "the stored catalog" } else { "the backup of the schedulers" };
    let admins = restored.users().filter(|(_, user)| user.role == Some(Role::Admin));
    let admins: Vec<&str> = admins.map(|(name, _)| name.as_str()).collect();
    let admins =
        if admins.is_empty() { String::new() } else { format!("; these users are admins: {}", admins.join(", ")) };
    format!(
        "users, passwords, API keys, grants, views, schemas, datasets, and the names, options and constraints of tables \
         are as old as {backup}; repeat any later change, above all DROP USER, DROP API KEY and REVOKE{admins}"
    )
}

/// The newest catalog of the cluster that is to be restored; `None` if this one keeps none.
async fn find_catalog(state: &ClusterState, wanted: &Wanted) -> Result<Option<Found>> {
    let locations = match wanted.location()? {
        Some(location) => {
            // The second is where the older spec section `snapshots` puts it.
            vec![location.below(STATE_FOLDER), location]
        }
        None if !wanted.params.is_empty() => return Err(Error::invalid("--param needs --from")),
        None => state.snapshots.location.iter().cloned().collect(),
    };
    for location in &locations {
        if !wanted.take_over {
            state.check_not_original(&location.address())?;
        }
        let store = location.open()?;
        let clusters = archive::clusters(&store).await?;
        if let Some(cluster) = choose_cluster(state, wanted.cluster.as_deref(), &clusters)?
            && let Some(name) = archive::newest(&store, cluster).await?
        {
            return Ok(Some(Found { location: location.clone(), store, name }));
        }
    }
    let is_lost = state.is_blank() && !state.is_behind_an_executor();
    match locations.last() {
        Some(location) if is_lost || wanted.from.is_some() || wanted.cluster.is_some() => {
            let of = wanted.cluster.as_ref().map(|cluster| format!(" of cluster {cluster}")).unwrap_or_default();
            Err(Error::not_found(format!(
                "{location} has no catalog{of}; give the cluster's runtime.state.location with --from"
            )))
        }
        None if is_lost || wanted.cluster.is_some() => Err(Error::invalid(
            "this cluster has no object store to restore from; give the lost cluster's runtime.state.location with --from",
        )),
        _ => Ok(None),
    }
}

/// A cluster that was in use restores itself. A blank one becomes the only cluster that the store knows.
fn choose_cluster<'a>(
    state: &'a ClusterState,
    named: Option<&'a str>,
    clusters: &'a BTreeSet<String>,
) -> Result<Option<&'a str>> {
    if named.is_some() {
        return Ok(named);
    }
    if !state.is_blank() || clusters.contains(&state.cluster_id) {
        return Ok(Some(&state.cluster_id));
    }
    let ids: Vec<&str> = clusters.iter().map(String::as_str).collect();
    if ids.len() > 1 {
        return Err(Error::invalid(format!(
            "the store has the catalogs of several clusters; choose one with --cluster: {}",
            ids.join(", ")
        )));
    }
    Ok(ids.first().copied())
}

/// Asks every executor whose address is known. Returns the answers, and the errors by address. A copy asks only those
/// that have come to it, since the others may serve the original.
async fn take_inventories(
    state: &ClusterState,
    catalog: Option<&Catalog>,
    is_copy: bool,
) -> (Vec<Inventory>, BTreeMap<String, String>) {
    let own = state.executors.values().filter(|executor| !is_copy || executor.liveness == Liveness::Up);
    let mut urls: BTreeSet<String> = own.map(|executor| executor.url.clone()).collect();
    urls.extend(state.waiting().values().map(|waiting| waiting.url.clone()));
    if let Some(catalog) = catalog.filter(|_| !is_copy) {
        urls.extend(catalog.executors().map(|executor| executor.url.clone()));
    }
    let (mut inventories, mut unreached) = (BTreeMap::new(), BTreeMap::new());
    for (url, answer) in join_all(urls.into_iter().map(|url| ask_when_current(state, url))).await {
        match answer {
            Ok(inventory) => {
                inventories.insert(inventory.executor.clone(), Inventory { url, ..inventory });
            }
            Err(error) => {
                unreached.insert(url, error.message);
            }
        }
    }
    (inventories.into_values().collect(), unreached)
}

/// An executor that moved to the current timeline after its inventory would refuse the restored state.
async fn ask_when_current(state: &ClusterState, url: String) -> (String, Result<Inventory>) {
    let lags = |inventory: &Inventory| {
        state.live_executors().any(|executor| executor.id == inventory.executor)
            && inventory.seen.as_ref().map(Seen::timeline) != Some(state.history().current())
    };
    let deadline = Instant::now() + CATCH_UP.0;
    loop {
        let answer = ask(&url).await;
        if !answer.as_ref().is_ok_and(lags) || Instant::now() >= deadline {
            return (url, answer);
        }
        tokio::time::sleep(CATCH_UP.1).await;
    }
}

async fn ask(url: &str) -> Result<Inventory> {
    let call = async {
        let channel = rpc::channel(url)?;
        let mut client = RecoveryClient::new(channel).max_decoding_message_size(MAX_RESTORE_BYTES);
        let reply = client.inventory(InventoryRequest {}).await.map_err(Error::from)?.into_inner();
        serde_json::from_slice::<Inventory>(&reply.inventory)
            .map_err(|e| Error::unsupported(format!("its inventory cannot be read by this release: {e}")))
    };
    let late = |_| Err(Error::unavailable(format!("it did not answer within {INVENTORY_TIMEOUT:?}")));
    tokio::time::timeout(INVENTORY_TIMEOUT, call).await.unwrap_or_else(late)
}

fn check_size(restore: &Restore) -> Result<()> {
    let bytes = serde_json::to_vec(restore).map_err(|e| Error::internal(e.to_string()))?.len();
    if bytes > MAX_RESTORE_BYTES {
        return Err(Error::unsupported(format!(
            "the catalog and the executors' inventories have {} MiB, and a restore takes at most {} MiB; stop the \
             executors, restore the catalog alone, then start them and restore again",
            bytes >> 20,
            MAX_RESTORE_BYTES >> 20
        )));
    }
    Ok(())
}

/// Partitions that are to come from their journals are missing if objects of these are.
async fn check_journals(state: &ClusterState, report: &mut RestoreReport) {
    match journals::incomplete(state, &report.from_store).await {
        Ok(incomplete) => {
            report.from_store.retain(|id| !incomplete.contains_key(id));
            report.missing.extend(incomplete);
        }
        Err(error) => report.notes.push(format!("the journals could not be checked: {}", error.message)),
    }
}

/// Brings the restored catalog, and the adopted rows of `object_store` tables, into the store.
async fn protect(engine: &StatementContext, restored: &ClusterState, report: &mut RestoreReport) {
    if let Err(error) = engine.node().save_catalog().await {
        report.notes.push(format!("the restored catalog is not in the object store yet: {}", error.message));
    }
    for table in restored.tables.values() {
        let adopted = table.partitions.keys().any(|id| report.adopted.contains(id));
        if adopted && let Err(error) = Box::pin(engine.begin_journals(table.id)).await {
            report.notes.push(format!("table {}: {}", table.name, error.message));
        }
    }
}

fn tables(state: &ClusterState, report: &RestoreReport) -> Vec<Value> {
    let listed = state.listed().map(|table| {
        let count = |of: &BTreeSet<PartitionId>| table.partitions.keys().filter(|id| of.contains(*id)).count();
        let lost = table.partitions.values().filter(|partition| report.missing.contains_key(&partition.id));
        json!({
            "table": table.name.to_string(), "partitions": table.partitions.len(), "rows": table.rows(),
            "adopted": count(&report.adopted), "from_store": count(&report.from_store),
            "missing_rows": lost.map(|partition| partition.rows).sum::<u64>(),
        })
    });
    listed.collect()
}

fn reloads(state: &ClusterState, table: &Table) -> bool {
    table.is_reloadable() && !(state.is_copy() && table.is_streamed())
}

fn missing(state: &ClusterState, report: &RestoreReport) -> Vec<Value> {
    let listed = report.missing.iter().filter_map(|(id, why)| {
        let (table, partition) = state.find_partition(*id)?;
        Some(json!({
            "table": table.name.to_string(), "partition": id, "key": partition.key.display(), "rows": partition.rows,
            "why": why, "reloads": reloads(state, table),
        }))
    });
    listed.collect()
}

#[cfg(test)]
mod tests {
    use ancho_control::state::testing::{Cluster, new_table};

    use super::*;

    /// The tables get their IDs in this order.
    fn with_tables(names: &[&str]) -> ClusterState {
        let mut cluster = Cluster::with_executors(&["a"]);
        for name in names {
            cluster.create(new_table(name, 1, &["a"]));
        }
        cluster.0
    }

    #[test]
    fn a_table_whose_id_another_has_taken_is_reported_as_lost() {
        let expected = with_tables(&["kept", "orders"]);
        assert!(displaced(&expected, &expected).is_empty());
        assert!(displaced(&expected, &with_tables(&["newcomer", "kept", "orders"])).is_empty());
        let losses = displaced(&expected, &with_tables(&["kept", "newcomer"]));
        assert_eq!(losses.len(), 1, "{losses:?}");
        assert!(losses[0].contains("orders is missing"), "{losses:?}");
    }
}

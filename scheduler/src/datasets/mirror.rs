//! Datasets that mirror what another cluster publishes: the table's rows are always those of one of its snapshots, all
//! partitions at once.
//!
//! Which snapshot that is says [`reader::choose`]; how its rows come here is that of a load. Whatever fails leaves the table with
//! the rows that it has. What waits for its first snapshot is no table yet, so that nobody takes it for an empty one.
use std::sync::Arc;

use ancho_common::{
    durability::{DURABILITY, REPLICAS},
    error::{Error, ErrorKind, Result},
    ids::TableId,
    snapshot::{
        Head, HeadEntry, Served, SnapshotLocation, SnapshotSet, SnapshotStore, names,
        policy::{OnFailure, SnapshotPolicy},
        reader::{self, Choice},
    },
    spec::DatasetSpec,
};
use ancho_control::{
    raft::submit::propose,
    state::{Awaited, ClusterState, Command, Dataset, Table, TableName},
};
use ancho_frontend::caller::Caller;
use futures::future::BoxFuture;
use serde_json::Value;

use super::apply::{Applier, dataset_of, declared, done, is_made_for, loadable, matched, table_of};
use crate::{
    context::StatementContext,
    snapshot::contents::{Contents, head_of},
    write::WriteKind,
};

/// [`Applier::mirror`] for whoever is not part of a statement.
pub(crate) fn mirrored<'a>(engine: &'a StatementContext, spec: &'a DatasetSpec) -> BoxFuture<'a, Result<Value>> {
    Box::pin(mirror(engine, spec))
}

async fn mirror(engine: &StatementContext, spec: &DatasetSpec) -> Result<Value> {
    Applier::new(engine).mirror(spec, false).await
}

/// As [`mirrored`], for a spec that was read from the table a while ago. `None` if another one was applied since: going on
/// would put the former settings back.
pub(super) fn mirrored_if_current<'a>(
    engine: &'a StatementContext,
    spec: &'a DatasetSpec,
) -> BoxFuture<'a, Result<Option<Value>>> {
    Box::pin(async move {
        let state = engine.node().linearizable().await?;
        if let Some(table) = state.table(&TableName::of_dataset(&spec.name))
            && declared(table)?.spec()? != *spec
        {
            return Ok(None);
        }
        Applier::new(engine).mirror_on(&state, spec, false).await.map(Some)
    })
}

/// What is published of a table.
struct Published<'a> {
    location: &'a SnapshotLocation,
    store: &'a SnapshotStore,
    folder: &'a str,
    head: &'a Head,
}

impl Applier<'_> {
    /// Brings the table of a dataset to the snapshot that it should show, and says what was done. One that is `lost` is made anew.
    ///
    /// # Errors
    /// The store does not answer, or what it has cannot be used; the table has the rows that it had.
    pub async fn mirror(&self, spec: &DatasetSpec, lost: bool) -> Result<Value> {
        self.mirror_on(&*self.engine().node().linearizable().await?, spec, lost).await
    }

    async fn mirror_on(&self, state: &ClusterState, spec: &DatasetSpec, lost: bool) -> Result<Value> {
        let name = TableName::of_dataset(&spec.name);
        let location = SnapshotLocation::of(&spec.source).map_err(Error::invalid)?;
        let (store, folder) = (location.open()?, names::dataset_folder(&name.dataset_name()));
        let former = state.table(&name).map(Arc::as_ref);
        let dataset = former.map(declared).transpose()?;
        if former.is_some_and(|table| table.load.is_some()) {
            return Err(Error::conflict(format!("table {name} is being loaded already; it is looked at again")));
        }
        let head = match head_of(&store, &folder).await {
            // It is tried again by whoever looks for newer snapshots.
            Err(error) if error.kind == ErrorKind::Unavailable && former.is_none() && !name.is_pinned_copy() => {
                tracing::warn!(table = %name, %error, "what a dataset mirrors cannot be read yet");
                None
            }
            head => head?,
        };
        if name.is_pinned_copy() && head.as_ref().is_none_or(|head| head.pinned.is_none()) {
            propose(self.engine().node(), Command::DropTable { name, if_exists: true }).await?;
            return Ok(done(spec, "dropped", 0));
        }
        // What it serves of another place means nothing at this one.
        let served = dataset.filter(|dataset| dataset.from == spec.source.from.to_string());
        let served = served.and_then(|dataset| dataset.served.as_ref());
        let Some((head, entry)) = head.as_ref().and_then(|head| Some((head, wanted(&name, head, served)?))) else {
            return match former {
                None => self.wait_for(state, spec).await,
                Some(_) => Err(Error::not_found(format!(
                    "no usable head of snapshots of table {name} is in {location}; the table keeps its rows"
                ))),
            };
        };
        let published = Published { location: &location, store: &store, folder: &folder, head };
        let Some(table) = former.filter(|_| !lost) else {
            let rows = self.first_that_loads(spec, &published, entry, former.map(|table| table.id)).await?;
            return Ok(done(spec, "created", rows));
        };
        let shown = served.is_some_and(|served| served.id == entry.id);
        if shown && declared(table)?.definition == spec.definition() {
            return Ok(done(spec, "unchanged", table.rows()));
        }
        let contents = Contents::open(&location, &store, &folder, entry).await?;
        let taken = Dataset { served: Some(Served::of(head, entry)), ..dataset_of(spec) };
        let layout = completed(spec, &contents.set);
        if !is_made_for(table, &layout, &contents.schema) {
            return Ok(done(spec, "replaced", self.make_of(spec, &published, entry, Some(table.id)).await?));
        }
        self.adjust(table, &layout, shown.then(|| spec.definition())).await?;
        if shown {
            return Ok(done(spec, "adjusted", table.rows()));
        }
        let rows = self.load_published(WriteKind::Refresh(&taken), (table.id, table.version), &contents).await?;
        tell(&name, entry, rows);
        Ok(done(spec, "refreshed", rows))
    }

    /// Gives a new dataset the rows that another cluster has published of it, if it wants that and there are any; otherwise they
    /// are to come from its source. What this cluster has published itself is of a table that somebody has dropped, and stays away.
    pub(super) async fn bootstrap(&self, spec: &DatasetSpec) -> Result<Option<Value>> {
        let policy = policy_of(spec)?;
        if !policy.bootstraps || spec.acceleration.recreate {
            return Ok(None);
        }
        let state = self.engine().node().linearizable().await?;
        let is_new = state.table(&TableName::of_dataset(&spec.name)).is_none();
        let Some(location) = state.snapshots.location_for(&spec.table_params()).filter(|_| is_new) else {
            return Ok(None);
        };
        let restored = async {
            let (store, folder) = (location.open()?, names::dataset_folder(&spec.name));
            let Some(head) = head_of(&store, &folder).await?.filter(|head| head.cluster_id != state.cluster_id) else {
                return Ok(None);
            };
            let Choice::Take(entry) = reader::choose(&head, None) else { return Ok(None) };
            let published = Published { location: &location, store: &store, folder: &folder, head: &head };
            // As in a running cluster: another source replaces the rows, unless the dataset appends.
            let source =
                Contents::open(&location, &store, &folder, entry).await.ok().and_then(|contents| contents.set.source);
            if let Some(source) = source.filter(|source| *source != spec.source.from.to_string() && !spec.appends()) {
                tracing::warn!(dataset = spec.name, source, "the snapshot is of another source, and is not used");
                return Ok(None);
            }
            let rows = self.first_that_loads(spec, &published, entry, None).await?;
            Ok(Some(done(&DatasetSpec { source: location.as_source(), ..spec.clone() }, "restored", rows)))
        };
        restored.await.or_else(|error: Error| {
            if policy.on_failure == OnFailure::Retry {
                return Err(error.context(&format!("with `retry` its rows come from {location} only; apply it again")));
            }
            tracing::warn!(dataset = spec.name, %error, "no snapshot could be restored; the source is read");
            Ok(None)
        })
    }

    /// Makes a dataset anew of the snapshot that it began with, if it still has just those rows. Answers whether it did.
    pub(super) async fn bootstrap_again(&self, spec: &DatasetSpec, lost: &Table) -> Result<bool> {
        let (dataset, state) = (declared(lost)?, self.engine().node().state());
        let Some(served) = &dataset.served else { return Ok(false) };
        let restored = async {
            let contents = self.engine().publisher().contents(&state, lost, served.id).await?;
            let table = table_of(spec, lost.name.clone(), Arc::clone(&contents.schema), dataset.clone())?;
            self.create(table, Some(lost.id), |id| {
                self.load_published(WriteKind::Reload(dataset, lost), (id, 0), &contents)
            })
            .await
        };
        match (restored.await, policy_of(spec)?.on_failure) {
            (Ok(_), _) => Ok(true),
            (Err(error), OnFailure::Retry) => Err(error),
            (Err(error), OnFailure::Fallback) if error.kind == ErrorKind::Unavailable => Err(error),
            (Err(error), _) => {
                tracing::warn!(dataset = spec.name, %error, "no snapshot could be restored; the source is read");
                Ok(false)
            }
        }
    }

    /// Makes a table that has no rows to show of a snapshot, or of an older one if that is damaged and the dataset falls back.
    async fn first_that_loads(
        &self,
        spec: &DatasetSpec,
        published: &Published<'_>,
        wanted: &HeadEntry,
        former: Option<TableId>,
    ) -> Result<u64> {
        let falls_back = policy_of(spec)?.on_failure == OnFailure::Fallback;
        let mut failure = None;
        for entry in published.head.back_from(wanted.id) {
            match Box::pin(self.make_of(spec, published, entry, former)).await {
                Err(error) if error.kind == ErrorKind::Corrupt && falls_back => {
                    tracing::warn!(dataset = spec.name, snapshot = %entry.id, %error, "a snapshot cannot be used; falling back");
                    failure.get_or_insert(error);
                }
                made => return made,
            }
        }
        Err(failure.unwrap_or_else(|| published.head.unknown(wanted.id)))
    }

    /// Makes the table anew, with the rows of a snapshot.
    async fn make_of(
        &self,
        spec: &DatasetSpec,
        published: &Published<'_>,
        entry: &HeadEntry,
        former: Option<TableId>,
    ) -> Result<u64> {
        let contents = Contents::open(published.location, published.store, published.folder, entry).await?;
        let (name, mirrors) = (TableName::of_dataset(&spec.name), spec.source.is_published());
        let same_log = spec.follows_changes() && contents.set.source == Some(spec.source.from.to_string());
        let taken = Dataset {
            served: Some(Served::of(published.head, entry)),
            position: contents.set.position.filter(|_| same_log),
            ..dataset_of(spec)
        };
        let layout = if mirrors { completed(spec, &contents.set) } else { spec.clone() };
        let table = table_of(&layout, name.clone(), Arc::clone(&contents.schema), taken.clone())?;
        let rows = self
            .create(table, former, |id| self.load_published(WriteKind::Refresh(&taken), (id, 0), &contents))
            .await?;
        tell(&name, entry, rows);
        Ok(rows)
    }

    /// Declares a dataset that nothing is published of.
    async fn wait_for(&self, state: &ClusterState, spec: &DatasetSpec) -> Result<Value> {
        let dataset = Awaited { definition: spec.definition(), from: spec.source.from.to_string() };
        if state.awaited.get(&spec.name) != Some(&dataset) {
            let command = Command::AwaitDataset { name: TableName::of_dataset(&spec.name), dataset };
            propose(self.engine().node(), command).await?;
        }
        Ok(done(spec, "waiting", 0))
    }

    /// Puts the rows of a snapshot in the place of those that the table has at this version, in one commit.
    async fn load_published(
        &self,
        kind: WriteKind<'_>,
        (table, version): (TableId, u64),
        contents: &Contents,
    ) -> Result<u64> {
        let loaded = self.engine().attempts(|state, attempt| async move {
            let table = loadable(&state, table)?;
            if table.version != version {
                let text =
                    format!("table {} was brought to another snapshot meanwhile; it is looked at again", table.name);
                return Err(Error::conflict(text).into());
            }
            let plan = matched(Arc::clone(&contents.rows) as _, &table)?;
            let (writer, caller) = (self.engine().writer(), Caller::default());
            writer.write(&attempt, &state, &table, plan, kind, &caller).await
        });
        loaded.await.map_err(|e| e.context(&format!("loading snapshot {}", contents.set.id)))
    }
}

/// The snapshot that the table is to show; none while nothing is published, or the head is older than what is served.
fn wanted<'a>(name: &TableName, head: &'a Head, served: Option<&Served>) -> Option<&'a HeadEntry> {
    let own = || served.and_then(|served| head.entry(served.id));
    match reader::choose(head, served) {
        Choice::Wait => None,
        Choice::Take(entry) => Some(entry),
        Choice::Keep => own(),
        Choice::KeepSinceStale => {
            tracing::warn!(table = %name, head_version = head.head_version, "an old head of snapshots was read; it says nothing");
            own()
        }
        Choice::KeepSinceNewer(older) => {
            tracing::warn!(
                table = %name, current = %older.id, served = ?served.map(|served| served.id),
                "the current snapshot is older than the one that is served, and not pinned: the newer one is kept"
            );
            own()
        }
    }
}

/// A dataset with what it leaves to the snapshot: key, partitions, parameters.
fn completed(spec: &DatasetSpec, set: &SnapshotSet) -> DatasetSpec {
    let mut completed = spec.clone();
    let acceleration = &mut completed.acceleration;
    if acceleration.partition_by.is_empty() {
        acceleration.partition_by.clone_from(&set.partition_spec.expressions);
    }
    acceleration.primary_key.clone_from(&set.primary_key);
    let own = std::mem::take(&mut acceleration.params);
    // How many copies it keeps, and where, is each cluster's own business.
    let published = set.params.clone().into_iter().filter(|(name, _)| name != REPLICAS && name != DURABILITY);
    acceleration.params = published.chain(own).collect();
    completed
}

pub(super) fn policy_of(spec: &DatasetSpec) -> Result<SnapshotPolicy> {
    SnapshotPolicy::of(&spec.acceleration.snapshots, true)
        .map_err(|(option, problem)| Error::invalid(format!("{option}: {problem}")))
}

fn tell(name: &TableName, entry: &HeadEntry, rows: u64) {
    tracing::info!(table = %name, snapshot = %entry.id, rows, "a published snapshot is served");
}

#[cfg(test)]
mod tests {
    use ancho_common::{
        partition::PartitionSpec,
        snapshot::{ENGINE, FORMAT},
        spec::ClusterSpec,
    };
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_dataset_takes_from_the_snapshot_what_it_does_not_say() {
        let spec = |more: &str| {
            let yaml = format!(
                "datasets:\n  - from: file:///published\n    name: t\n    params: {{file_format: snapshot}}\n    acceleration:\n      enabled: true\n{more}"
            );
            ClusterSpec::parse(&yaml).unwrap().datasets.remove(0)
        };
        let params = [("cayenne_sort_columns", "id"), ("indexes", "id")];
        let set = SnapshotSet {
            source: None,
            position: None,
            format: FORMAT,
            id: Uuid::nil(),
            dataset: "t".into(),
            cluster_id: "c".into(),
            table_id: 1,
            table_version: 1,
            epoch: 1,
            engine: ENGINE.into(),
            release: "0".into(),
            schema: String::new(),
            schema_fingerprint: String::new(),
            partition_spec: PartitionSpec::new(vec!["bucket(4, id)".into()]),
            primary_key: vec!["id".into()],
            params: params.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            rows: 0,
            bytes: 0,
            partitions: vec![],
        };
        let all = completed(&spec(""), &set).acceleration;
        assert_eq!((all.partition_by.len(), all.primary_key.len(), all.params.len()), (1, 1, 2));
        let own = "      partition_by: [id]\n      params:\n        cayenne_sort_columns: at\n";
        let own = completed(&spec(own), &set).acceleration;
        assert_eq!((own.partition_by, own.params["cayenne_sort_columns"].as_str()), (vec!["id".to_owned()], "at"));
        assert_eq!(own.primary_key, ["id"]);
    }
}

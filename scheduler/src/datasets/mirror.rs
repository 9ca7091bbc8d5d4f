//! Datasets that mirror what another cluster publishes: the table's rows are always those of one of its snapshots, all
//! partitions at once.
//!
//! Which snapshot that is says [`reader::choose`]; its rows come as copies of its new files, or else by a load. Whatever fails leaves the table with
//! the rows that it has. What waits for its first snapshot is no table yet, so that nobody takes it for an empty one.
use std::sync::Arc;

use ancho_control::{
    raft::submit::propose,
    state::{Awaited, ClusterState, Command, Dataset, Table, TableName},
};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::TableId,
    partition::PartitionSpec,
    snapshot::{
        Head, HeadEntry, Served, SnapshotLocation, SnapshotSet, SnapshotStore, names,
        policy::{OnFailure, SnapshotPolicy},
        reader::{self, Choice},
    },
    spec::DatasetSpec,
};
use ancho_frontend::caller::Caller;
use futures::future::BoxFuture;
use serde_json::Value;

use super::{
    apply::{Applier, dataset_of, declared, done, loadable, matched, table_of},
    mirror_layout::MirrorLayout,
};
use crate::{
    context::StatementContext,
    snapshot::contents::{Contents, head_after, head_of},
    write::{WriteKind, difference::StoredVersion},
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

impl Published<'_> {
    fn files(&self, contents: &Contents, layout: &PartitionSpec) -> Result<StoredVersion> {
        StoredVersion::of_snapshot((self.location, self.folder), &contents.set, layout.clone())
    }

    /// The set of the snapshot whose rows a mirror has, if it can still be read.
    async fn served_set(&self, table: &Table, served: Option<&Served>) -> Option<SnapshotSet> {
        let is_as_loaded = table.dataset.as_ref()?.loaded_version == table.version;
        let id = served.filter(|_| is_as_loaded)?.id;
        // The head may not list it. Without its checksum it still does no harm: only its manifests' checksums are compared.
        let bytes = self.store.read(&names::set(self.folder, id)).await.ok()?;
        SnapshotSet::decode(&bytes).ok().filter(|set| set.id == id)
    }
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
        // What it serves of another place means nothing at this one.
        let served = dataset.filter(|dataset| dataset.from == spec.source.from.to_string());
        let served = served.and_then(|dataset| dataset.served.as_ref());
        let head = match served.filter(|_| !lost) {
            Some(served) => head_after(&store, &folder, served).await,
            // Without rows it may have to fall back on an older snapshot.
            None => head_of(&store, &folder).await,
        };
        let head = match head {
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
        let (contents, layout) = Contents::open_with_layout(&location, &store, &folder, entry).await?;
        let taken = Dataset { served: Some(Served::of(head, entry)), ..dataset_of(spec) };
        let layout = MirrorLayout::of(spec, &contents.set, layout);
        if !layout.fits(table, &contents.schema) {
            return Ok(done(spec, "replaced", self.make_of(spec, &published, entry, Some(table.id)).await?));
        }
        self.adjust(table, &layout.spec, shown.then(|| spec.definition())).await?;
        if shown {
            return Ok(done(spec, "adjusted", table.rows()));
        }
        let (kind, at) = (WriteKind::Refresh(&taken), (table.id, table.version));
        let rows = if let Some(copied) = &layout.copied {
            let former = published.served_set(table, served).await.map(|set| set.partitions).unwrap_or_default();
            let files = StoredVersion { former, ..published.files(&contents, copied)? };
            Box::pin(self.copy_published(kind, at, &files, &contents)).await?
        } else {
            self.load_published(kind, at, &contents).await?
        };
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
        let (contents, layout) =
            Contents::open_with_layout(published.location, published.store, published.folder, entry).await?;
        let (name, mirrors) = (TableName::of_dataset(&spec.name), spec.source.is_published());
        let same_log = spec.follows_changes() && contents.set.source == Some(spec.source.from.to_string());
        let taken = Dataset {
            served: Some(Served::of(published.head, entry)),
            position: contents.set.position.filter(|_| same_log),
            ..dataset_of(spec)
        };
        let layout = if mirrors {
            MirrorLayout::of(spec, &contents.set, layout)
        } else {
            MirrorLayout { spec: spec.clone(), copied: None }
        };
        let table = layout.new_table(name.clone(), Arc::clone(&contents.schema), taken.clone())?;
        let kind = WriteKind::Refresh(&taken);
        let rows = if let Some(copied) = &layout.copied {
            let files = published.files(&contents, copied)?;
            Box::pin(self.create(table, former, |id| self.copy_published(kind, (id, 0), &files, &contents))).await?
        } else {
            self.create(table, former, |id| self.load_published(kind, (id, 0), &contents)).await?
        };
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

    /// As [`load_published`](Self::load_published), by copying the files that the table lacks, where that is possible.
    async fn copy_published(
        &self,
        kind: WriteKind<'_>,
        (table, version): (TableId, u64),
        files: &StoredVersion,
        contents: &Contents,
    ) -> Result<u64> {
        let copied = self.engine().attempts(|state, _| async move {
            let (table, caller) = (at_version(&state, table, version)?, Caller::default());
            Ok(self.engine().writer().copy_files(&table, files, kind, &caller).await?)
        });
        match copied.await {
            Err(error) if error.kind == ErrorKind::Unsupported => {
                tracing::info!(snapshot = %contents.set.id, reason = %error, "a mirror rewrites all rows of a snapshot");
                Box::pin(self.load_published(kind, (table, version), contents)).await
            }
            copied => copied.map_err(|e| e.context(&format!("loading snapshot {}", contents.set.id))),
        }
    }

    /// Puts the rows of a snapshot in the place of those that the table has at this version, in one commit.
    async fn load_published(
        &self,
        kind: WriteKind<'_>,
        (table, version): (TableId, u64),
        contents: &Contents,
    ) -> Result<u64> {
        let loaded = self.engine().attempts(|state, attempt| async move {
            let table = at_version(&state, table, version)?;
            let plan = matched(Arc::clone(&contents.rows) as _, &table)?;
            let (writer, caller) = (self.engine().writer(), Caller::default());
            writer.write(&attempt, &state, &table, plan, kind, &caller).await
        });
        loaded.await.map_err(|e| e.context(&format!("loading snapshot {}", contents.set.id)))
    }
}

fn at_version(state: &ClusterState, table: TableId, version: u64) -> Result<Arc<Table>> {
    let table = loadable(state, table)?;
    if table.version != version {
        let text = format!("table {} was brought to another snapshot meanwhile; it is looked at again", table.name);
        return Err(Error::conflict(text));
    }
    Ok(table)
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

pub(super) fn policy_of(spec: &DatasetSpec) -> Result<SnapshotPolicy> {
    SnapshotPolicy::of(&spec.acceleration.snapshots, true)
        .map_err(|(option, problem)| Error::invalid(format!("{option}: {problem}")))
}

fn tell(name: &TableName, entry: &HeadEntry, rows: u64) {
    tracing::info!(table = %name, snapshot = %entry.id, rows, "a published snapshot is served");
}

//! Loads a version: its manifest and the files that no journal has come from an owner.
use std::{
    sync::{Arc, atomic::Ordering},
    time::{Duration, Instant},
};

use ancho_core::{
    compute_group::{END_EXPORT_CALL, PartitionSource, SOURCE_CALL},
    error::{Error, ErrorKind, Result},
    node_calls::{self, decode, encode},
};
use ancho_exec::plan::host::ScanPartition;
use ancho_proto::v1::{self as proto, ExportRequest};
use cayenne::{
    InstallOptions, Partition, PartitionManifest, PinnedVersion, StoreFolder, Tuning,
    transfer::{CachedPartition, RemoteSource},
};
use futures::future::BoxFuture;
use tracing::debug;

use super::{CALL_TIMEOUT, Entry, Member};
use crate::{
    fetch::Peer,
    host::{PartitionHost, table_params},
    storage::from_storage,
};

/// After so long a scheduler is asked again, since the table's options may have changed.
const SOURCE_LIFETIME: Duration = Duration::from_secs(30);

/// A version that an owner keeps until it is told that its files have been read.
struct Export {
    source: Arc<PartitionSource>,
    url: String,
    manifest: PartitionManifest,
    peer: Peer,
}

impl Member {
    pub(super) fn load(
        self: Arc<Self>,
        entry: Arc<Entry>,
        wanted: ScanPartition,
    ) -> BoxFuture<'static, Result<PinnedVersion>> {
        Box::pin(async move {
            let host = self.host.upgrade().ok_or_else(|| Error::unavailable("the executor is stopping"))?;
            let _alone = entry.loading.lock().await;
            let found = entry.state.lock().find(&wanted);
            if let Some(pin) = found {
                return Ok(pin);
            }
            let _turn = self.loads.acquire().await.map_err(|error| Error::internal(error.to_string()))?;
            let export = export(&host, &entry, &wanted).await?;
            let (channel, id) = (host.copies.channels().get(&export.url)?, encode(&export.peer.export_id())?);
            let loaded = self.install(&host, &entry, &wanted, export).await;
            // If this fails, the export expires.
            tokio::spawn(node_calls::call(channel, END_EXPORT_CALL, id, CALL_TIMEOUT));
            match loaded {
                Err(error) if error.kind == ErrorKind::Exhausted && self.make_room() => {
                    Err(Error::unavailable(error.message))
                }
                loaded => loaded,
            }
        })
    }

    async fn install(
        &self,
        host: &PartitionHost,
        entry: &Entry,
        wanted: &ScanPartition,
        export: Export,
    ) -> Result<PinnedVersion> {
        let Export { source, manifest, mut peer, .. } = export;
        let doing = format!("loading table {}, partition {}", manifest.table, manifest.partition);
        let (former, avoids_store) = {
            let state = entry.state.lock();
            (state.cached.clone(), state.avoids_store)
        };
        let mut options: InstallOptions = host.copies.install_options();
        let cached = if let Some(cached) = former.clone().filter(|cached| cached.accepts(&manifest)) {
            cached
        } else {
            // After a change of columns, it takes over the whole files.
            options.older_copy = former.as_ref().map(|former| former.partition().dir().to_path_buf());
            let dir = self.dir.join(format!("{}-{}", wanted.partition, self.created.fetch_add(1, Ordering::Relaxed)));
            let created = CachedPartition::create(&dir, &manifest, host.options.partitions.clone()).await;
            let created = Arc::new(created.map_err(|error| from_storage(&doing, error))?);
            let mut state = entry.state.lock();
            self.released.lock().extend(state.take_cached());
            state.cached = Some(Arc::clone(&created));
            created
        };
        let partition = cached.partition();
        let journal = host.attach_stores_of(partition, &source).filter(|_| !avoids_store);
        entry.state.lock().journal.clone_from(&journal);
        peer.remote = journal.map(|folder| RemoteSource { cache: Arc::clone(&host.snapshots.disk_cache), folder });
        let remote_bytes = partition.remote_bytes();
        let pin = cached.load(manifest, Arc::new(peer), &options).await.map_err(|error| from_storage(&doing, error))?;
        if let Err(error) = tune(partition, &source) {
            debug!(partition = %wanted.partition, %error, "a cached partition is read without its indexes");
        }
        if partition.remote_bytes() > remote_bytes {
            host.disk_cache.changed.notify_one();
        }
        let mut state = entry.state.lock();
        // It may have been found corrupt meanwhile.
        if state.cached.as_ref().is_some_and(|now| Arc::ptr_eq(now, &cached)) {
            state.keep(wanted, pin.clone());
        }
        Ok(pin)
    }
}

impl PartitionHost {
    /// Lets a cached partition reach its cold files. Returns the journal in which its large files may stay.
    fn attach_stores_of(&self, partition: &Partition, source: &PartitionSource) -> Option<StoreFolder> {
        let params = source.params.clone();
        let table = proto::Assignment { table_id: source.table.0, params, ..proto::Assignment::default() };
        self.settings.note(std::iter::once(&table));
        if let Some(tier) = self.cold_tier(source.table) {
            partition.set_cold_tier(tier);
            return None;
        }
        source.journal.clone().map(|(location, folder)| StoreFolder { location, folder })
    }
}

/// Applies the table's options that concern reads.
fn tune(partition: &Partition, source: &PartitionSource) -> Result<(), String> {
    let wanted = table_params::tuning(&table_params::parse(&source.params)?)?;
    let former = partition.tuning();
    let tuning =
        Tuning { indexes: wanted.indexes, scan_concurrency: wanted.scan_concurrency, ..Tuning::clone(&former) };
    if tuning == *former { Ok(()) } else { partition.tune(tuning).map_err(|error| error.to_string()) }
}

/// Asks the owners that are known, and if that fails, those that a scheduler names.
async fn export(host: &PartitionHost, entry: &Entry, wanted: &ScanPartition) -> Result<Export> {
    let known = entry.state.lock().source.clone();
    if let Some((source, since)) = known
        && source.epoch >= wanted.epoch
        && since.elapsed() < SOURCE_LIFETIME
        && let Ok(export) = export_from(host, source, wanted).await
    {
        return Ok(export);
    }
    entry.state.lock().source = None;
    let answer = host.ask_scheduler(SOURCE_CALL, encode(&wanted.partition)?).await?;
    let source = Arc::new(decode::<PartitionSource>(&answer)?);
    let export = export_from(host, Arc::clone(&source), wanted).await?;
    entry.state.lock().source = Some((source, Instant::now()));
    Ok(export)
}

async fn export_from(host: &PartitionHost, source: Arc<PartitionSource>, wanted: &ScanPartition) -> Result<Export> {
    let id = wanted.partition;
    let request = ExportRequest {
        partition_id: id.0,
        epoch: source.epoch,
        version: wanted.version,
        write_id: wanted.write_id.map(|write| write.to_string()).unwrap_or_default(),
        exact: true,
        ..ExportRequest::default()
    };
    let mut last = Error::unavailable(format!("partition id {id} has no owner that serves it"));
    for url in source.owners.clone() {
        match Peer::ask(host.copies.channels(), &url, request.clone()).await {
            Ok((json, peer)) => {
                let manifest = PartitionManifest::decode(&json)
                    .map_err(|error| from_storage(&format!("loading partition id {id} from {url}"), error))?;
                if (manifest.partition_id, manifest.version) != (id.0, wanted.version) {
                    return Err(Error::internal(format!("executor {url} sent another version of partition id {id}")));
                }
                return Ok(Export { source, url, manifest, peer });
            }
            Err(error) => last = error.context(&format!("loading partition id {id} from {url}")),
        }
    }
    Err(last)
}

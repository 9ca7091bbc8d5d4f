//! The places that may have a valid copy of a data file, and this executor as such a place for others.
use std::{io, ops::Range, sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::PartitionId,
    node_calls::{self, NodeCalls, decode, encode},
    scrub::{FileRange, PackedSources, READ_CALL, SOURCES_CALL},
};
use ancho_exec::plan::channels::Channels;
use ancho_macros::async_trait;
use bytes::Bytes;
use cayenne::{FileSource, ManifestFile, Partition};
use futures::FutureExt;

use crate::{
    fetch::{MAX_RANGE, Throttle},
    host::{PartitionHost, slot::Store},
    snapshots::{FindSpares, Spare},
};

const SCHEDULER_TIMEOUT: Duration = Duration::from_secs(3);
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// What kind of place a source is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Replica,
    ObjectStore,
}

/// A place that may have a file.
pub(super) struct Source {
    pub(super) origin: Origin,
    /// For people.
    pub(super) name: String,
    pub(super) files: Result<Arc<dyn FileSource>>,
}

/// Asks the schedulers. An assignment names neither the followers, nor the snapshot of a table that has a journal.
pub(super) async fn ask(host: &PartitionHost, partition: PartitionId) -> Result<PackedSources> {
    let mut outcome = Err(Error::unavailable("no scheduler is known"));
    for url in host.cluster().schedulers() {
        let channel = host.copies.channels().get(&url)?;
        outcome = node_calls::call(channel, SOURCES_CALL, encode(&partition)?, SCHEDULER_TIMEOUT).await;
        if outcome.is_ok() {
            break;
        }
    }
    decode(&outcome?)
}

/// The other replicas first, then the object stores.
pub(super) fn open(host: &PartitionHost, partition: PartitionId, known: &PackedSources) -> Vec<Source> {
    let (mut manifests, known) = (known.manifests.clone(), &known.sources);
    let replicas = known.owners.iter().filter(|(executor, _)| executor != host.id()).map(|(executor, url)| {
        let (channels, throttle) = (host.copies.channels().clone(), host.copies.throttle());
        let files: Arc<dyn FileSource> = Arc::new(Replica { channels, url: url.clone(), partition, throttle });
        Source { origin: Origin::Replica, name: format!("the replica on executor {executor}"), files: Ok(files) }
    });
    let stores = known.folders.iter().map(|(location, folder)| Source {
        origin: Origin::ObjectStore,
        name: format!("{folder} in the object store"),
        files: host.snapshots.repair_source(location, folder, std::mem::take(&mut manifests)),
    });
    replicas.chain(stores).collect()
}

/// The same places for a restore. It finds none while no scheduler answers.
pub(in crate::host) fn find_spares(host: &Arc<PartitionHost>, partition: PartitionId) -> FindSpares {
    let host = Arc::downgrade(host);
    Box::new(move || spares(host.upgrade(), partition).boxed())
}

async fn spares(host: Option<Arc<PartitionHost>>, partition: PartitionId) -> Vec<Spare> {
    let Some(host) = host else { return Vec::new() };
    let Ok(known) = ask(&host, partition).await else { return Vec::new() };
    let spare =
        |source: Source| Some(Spare { is_store: source.origin == Origin::ObjectStore, files: source.files.ok()? });
    open(&host, partition, &known).into_iter().filter_map(spare).collect()
}

/// The files of a partition on another executor.
#[derive(Debug)]
struct Replica {
    channels: Channels,
    url: String,
    partition: PartitionId,
    throttle: Arc<Throttle>,
}

impl Replica {
    async fn call(&self, wanted: FileRange) -> Result<Bytes> {
        let (channel, body) = (self.channels.get(&self.url)?, encode(&wanted)?);
        node_calls::call(channel, READ_CALL, body, READ_TIMEOUT).await
    }
}

#[async_trait]
impl FileSource for Replica {
    async fn read(&self, file: &ManifestFile, range: Range<u64>) -> io::Result<Bytes> {
        self.throttle.take(range.end - range.start).await;
        self.call(FileRange { partition: self.partition, file: file.id, range }).await.map_err(|error| {
            let kind = match error.kind {
                ErrorKind::NotFound => io::ErrorKind::NotFound,
                ErrorKind::Corrupt => io::ErrorKind::InvalidData,
                _ => io::ErrorKind::Other,
            };
            io::Error::new(kind, error.message)
        })
    }
}

/// Answers the reads of [`Replica`].
pub(super) fn serve(host: &Arc<PartitionHost>, calls: &NodeCalls) {
    let host = Arc::clone(host);
    calls.serve(READ_CALL, move |body| Box::pin(read(Arc::clone(&host), body)));
}

/// Needs no epoch, and works on a partition that is corrupt elsewhere: the caller verifies what it gets.
async fn read(host: Arc<PartitionHost>, body: Bytes) -> Result<Bytes> {
    let FileRange { partition, file, range } = decode(&body)?;
    host.check_lease()?;
    if range.start > range.end || range.end - range.start > MAX_RANGE {
        return Err(Error::invalid(format!("bytes {range:?} cannot be read: at most {MAX_RANGE} are given at a time")));
    }
    let slot = host.slot(partition).ok_or_else(|| host.unknown(partition))?;
    let read = match slot.store() {
        Store::Open(stored) => stored.read_for_repair(file, range).await,
        Store::Damaged(_) => Partition::read_closed_for_repair(&slot.dir, file, range).await,
        Store::Missing | Store::Unsupported(_) => return Err(Error::unavailable("the partition is not open there")),
    };
    read.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => Error::not_found(error.to_string()),
        io::ErrorKind::InvalidData => Error::corrupt(error.to_string()),
        _ => Error::unavailable(error.to_string()),
    })
}

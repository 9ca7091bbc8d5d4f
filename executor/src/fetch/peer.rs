//! Another executor as the source of a copy, and how fast all copies together may be fetched.
use std::{
    io,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use ancho_core::{
    error::{Error, Result},
    ids::{PartitionId, WriteId},
    node_calls::{self, decode, encode},
    snapshot::HOT_FILES_CALL,
};
use ancho_exec::plan::channels::Channels;
use ancho_macros::async_trait;
use ancho_proto::v1::{CompareRequest, ExportRequest, FollowedFiles, ReadRequest, transfer_client::TransferClient};
use bytes::Bytes;
use cayenne::{FileSource, ManifestFile, ManifestRun, PartitionManifest, transfer::RemoteSource};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until, timeout};
use tonic::{Code, transport::Channel};

use super::Hot;
use super::copies::CopyWanted;
use crate::{metric, storage::from_storage};

/// Longest range that is given at a time.
pub(crate) const MAX_RANGE: u64 = 8 << 20;
/// How long a peer may take to answer with the next message.
const PATIENCE: Duration = Duration::from_secs(30);

/// Files of one version on another executor.
#[derive(Debug)]
pub(crate) struct Peer {
    client: TransferClient<Channel>,
    export_id: String,
    /// Of copies of whole partitions.
    throttle: Option<Arc<Throttle>>,
    fetched: AtomicU64,
    /// Where a copy may leave files instead of fetching them from it.
    pub(crate) remote: Option<RemoteSource>,
}

impl Peer {
    /// Asks the source for its newest version: what it is, and where its files come from.
    pub(super) async fn export(
        channels: &Channels,
        throttle: &Arc<Throttle>,
        partition: PartitionId,
        wanted: &CopyWanted,
    ) -> Result<(PartitionManifest, Self)> {
        let request = ExportRequest {
            partition_id: partition.0,
            epoch: wanted.source_epoch,
            version: wanted.version,
            write_id: wanted.write.map(|id: WriteId| id.to_string()).unwrap_or_default(),
            ..ExportRequest::default()
        };
        let (json, peer) = Self::ask(channels, &wanted.url, request).await?;
        let manifest = PartitionManifest::decode(&json)
            .map_err(|e| from_storage(&format!("copying partition id {partition} from {}", wanted.url), e))?;
        if manifest.partition_id != partition.0 {
            return Err(Error::corrupt(format!(
                "executor {} answered with partition id {} instead of {partition}",
                wanted.url, manifest.partition_id
            )));
        }
        Ok((manifest, Self { throttle: Some(Arc::clone(throttle)), ..peer }))
    }

    /// Asks for a manifest. The files of what it names come at full speed: writes may be waiting for them.
    pub(crate) async fn ask(channels: &Channels, url: &str, request: ExportRequest) -> Result<(Vec<u8>, Self)> {
        let mut client = TransferClient::new(channels.get(url)?).max_decoding_message_size(2 * MAX_RANGE as usize);
        let silent = |_| Error::unavailable(format!("executor {url} does not answer"));
        let mut pieces = timeout(PATIENCE, client.export(request)).await.map_err(silent)??.into_inner();
        let (mut json, mut export_id) = (Vec::new(), String::new());
        while let Some(piece) = timeout(PATIENCE, pieces.message()).await.map_err(silent)?? {
            json.extend_from_slice(&piece.manifest);
            export_id = piece.export_id;
        }
        Ok((json, Self { client, export_id, throttle: None, fetched: AtomicU64::new(0), remote: None }))
    }

    /// Asks which of these partitions have other files there.
    pub(crate) async fn compare(channels: &Channels, url: &str, partitions: &[FollowedFiles]) -> Result<Vec<u64>> {
        let mut client = TransferClient::new(channels.get(url)?);
        let silent = |_| Error::unavailable(format!("executor {url} does not answer"));
        let request = CompareRequest { partitions: partitions.to_vec() };
        Ok(timeout(PATIENCE, client.compare(request)).await.map_err(silent)??.into_inner().partition_ids)
    }

    /// Asks an owner which files it has read lately.
    pub(super) async fn hot_files(channels: &Channels, url: &str, partition: PartitionId) -> Result<Hot> {
        decode(&node_calls::call(channels.get(url)?, HOT_FILES_CALL, encode(&partition)?, PATIENCE).await?)
    }

    /// What the source calls the version that it keeps for this peer.
    pub(crate) fn export_id(&self) -> &str {
        &self.export_id
    }

    /// Bytes that came.
    pub(super) fn fetched(&self) -> u64 {
        self.fetched.load(Ordering::Relaxed)
    }
}

#[async_trait]
impl FileSource for Peer {
    async fn read(&self, file: &ManifestFile, range: Range<u64>) -> io::Result<Bytes> {
        self.read_named(file.name(), range).await
    }

    async fn read_run(&self, run: &ManifestRun, range: Range<u64>) -> io::Result<Bytes> {
        self.read_named(run.name(), range).await
    }

    fn remote(&self) -> Option<&RemoteSource> {
        self.remote.as_ref()
    }
}

impl Peer {
    async fn read_named(&self, file: String, range: Range<u64>) -> io::Result<Bytes> {
        if let Some(throttle) = &self.throttle {
            throttle.take(range.end - range.start).await;
        }
        let request = ReadRequest { export_id: self.export_id.clone(), file, start: range.start, end: range.end };
        let mut client = self.client.clone();
        let reply =
            timeout(PATIENCE, client.read(request)).await.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?;
        let reply = reply.map_err(|status| {
            let kind = if status.code() == Code::NotFound { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
            // Without its code: whatever the peer lacks, for the caller it is a copy that failed and can be tried again.
            io::Error::new(kind, Error::from(status).message)
        })?;
        let bytes = reply.into_inner().bytes;
        let counter = if self.throttle.is_some() { metric::COPIED_BYTES } else { metric::REPLICATED_BYTES };
        metrics::counter!(counter).increment(bytes.len() as u64);
        self.fetched.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        if let Some(throttle) = &self.throttle {
            throttle.count(bytes.len() as u64);
        }
        Ok(bytes)
    }
}

/// Keeps all copies of a process together below a number of bytes a second.
#[derive(Debug)]
pub(crate) struct Throttle {
    rate: Option<u64>,
    inner: Mutex<Taken>,
}

#[derive(Debug)]
struct Taken {
    /// When the next bytes may be asked for.
    next: Instant,
    /// Bytes that came.
    bytes: u64,
}

impl Throttle {
    /// No limit if `None`.
    pub(crate) fn new(rate: Option<u64>) -> Self {
        Self { rate: rate.map(|rate| rate.max(1)), inner: Mutex::new(Taken { next: Instant::now(), bytes: 0 }) }
    }

    /// Waits until so many bytes may be asked for.
    pub(crate) async fn take(&self, bytes: u64) {
        let Some(rate) = self.rate else { return };
        let turn = {
            let mut taken = self.inner.lock();
            let turn = taken.next.max(Instant::now());
            taken.next = turn + Duration::from_secs_f64(bytes as f64 / rate as f64);
            turn
        };
        sleep_until(turn).await;
    }

    fn count(&self, bytes: u64) {
        self.inner.lock().bytes += bytes;
    }

    /// Bytes that came so far.
    pub(super) fn bytes(&self) -> u64 {
        self.inner.lock().bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn bytes_come_no_faster_than_allowed() {
        let (free, bound) = (Throttle::new(None), Throttle::new(Some(1_000_000)));
        free.take(1 << 60).await;
        let start = Instant::now();
        bound.take(200_000).await;
        bound.take(1).await;
        assert!(start.elapsed() >= Duration::from_millis(200), "{:?}", start.elapsed());
    }
}

//! Versions and staged writes of partitions for other executors: a manifest, and ranges of the files that it names. A version stays for as
//! long as somebody reads from it.
use std::{
    collections::HashMap,
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_core::{
    compute_group::END_EXPORT_CALL,
    error::{Error, Result},
    ids::{PartitionId, WriteId},
    node_calls::{NodeCalls, decode},
};
use ancho_proto::v1::{
    self as proto,
    transfer_server::{Transfer, TransferServer},
};
use bytes::Bytes;
use cayenne::{FileSource, ManifestFile, ManifestRun};
use futures::{StreamExt, stream, stream::BoxStream};
use parking_lot::Mutex;
use tonic::{Request, Response, Status};
use uuid::Uuid;

use crate::{
    fetch::MAX_RANGE,
    host::PartitionHost,
    ids::write_id,
    storage::{from_storage, out_of_descriptors},
};

/// Largest piece of a manifest.
const PIECE: usize = 1 << 20;
/// A version that nobody has read from for so long is let go.
const IDLE_LIMIT: Duration = Duration::from_secs(120);

/// The gRPC service for copies. Cheap to clone.
#[derive(Debug, Clone)]
pub struct TransferService {
    host: Arc<PartitionHost>,
    exports: Arc<Mutex<HashMap<Uuid, Export>>>,
}

#[derive(Debug, Clone)]
struct Export {
    source: Arc<dyn FileSource>,
    files: Arc<HashMap<String, Offered>>,
    used: Instant,
}

#[derive(Debug)]
enum Offered {
    Data(Box<ManifestFile>),
    Run(ManifestRun),
}

impl TransferService {
    /// Over a host.
    #[must_use]
    pub fn new(host: Arc<PartitionHost>) -> Self {
        Self { host, exports: Arc::default() }
    }

    /// As a tonic service.
    #[must_use]
    pub fn into_server(self) -> TransferServer<Self> {
        TransferServer::new(self).max_encoding_message_size(2 * MAX_RANGE as usize)
    }

    /// Answers [`END_EXPORT_CALL`]. A compute group may ask for many versions a second.
    pub(crate) fn serve(&self, calls: &NodeCalls) {
        let exports = Arc::clone(&self.exports);
        calls.serve(END_EXPORT_CALL, move |body| {
            let ended = decode::<String>(&body).map(|id| {
                // Dropped without the lock.
                let _export = Uuid::parse_str(&id).ok().and_then(|id| exports.lock().remove(&id));
                Bytes::new()
            });
            Box::pin(std::future::ready(ended))
        });
    }

    /// Lets go of versions that nobody reads from any more.
    pub(crate) fn reap(&self) {
        self.exports.lock().retain(|_, export| export.used.elapsed() < IDLE_LIMIT);
    }

    async fn export_version(&self, request: proto::ExportRequest) -> Result<(Uuid, Bytes)> {
        let partition = PartitionId(request.partition_id);
        let exported = |e| from_storage(&format!("copying partition id {partition}"), e);
        if let Some(write) = optional_id(&request.staged_write_id)? {
            let (manifest, files) = self.host.export_staged(partition, request.epoch, write).await?;
            let json = manifest.encode().map_err(exported)?;
            return Ok((self.keep(Arc::new(files), manifest.files, Vec::new()), json.into()));
        }
        let stored =
            self.host.reached(partition, request.epoch, request.version, optional_id(&request.write_id)?).await?;
        let pin = stored.pin(request.exact.then_some(request.version)).map_err(exported)?;
        if pin.placement_digest().to_string() == request.unless_files {
            return Ok((Uuid::nil(), Bytes::new()));
        }
        let manifest = pin.export_with_indexes().await.map_err(exported)?;
        let json = manifest.encode().map_err(exported)?;
        Ok((self.keep(Arc::new(pin), manifest.files, manifest.runs), json.into()))
    }

    /// Keeps files for those who come with the id that is answered.
    fn keep(&self, source: Arc<dyn FileSource>, files: Vec<ManifestFile>, runs: Vec<ManifestRun>) -> Uuid {
        let files = files.into_iter().map(|file| (file.name(), Offered::Data(Box::new(file))));
        let files = files.chain(runs.into_iter().map(|run| (run.name(), Offered::Run(run)))).collect();
        let id = Uuid::new_v4();
        self.exports.lock().insert(id, Export { source, files: Arc::new(files), used: Instant::now() });
        id
    }

    async fn read_range(&self, request: proto::ReadRequest) -> Result<Bytes> {
        self.host.check_lease()?;
        let proto::ReadRequest { export_id, file, start, end } = request;
        let gone = || Error::not_found(format!("export {export_id} is not kept any more; ask for a new one"));
        let id = Uuid::parse_str(&export_id).map_err(|_| gone())?;
        let export = {
            let mut exports = self.exports.lock();
            let export = exports.get_mut(&id).ok_or_else(gone)?;
            export.used = Instant::now();
            export.clone()
        };
        let known =
            export.files.get(&file).ok_or_else(|| Error::not_found(format!("export {id} has no file {file}")))?;
        let (bytes, read) = match known {
            Offered::Data(file) => (file.bytes, export.source.read(file, start..end)),
            Offered::Run(run) => (run.bytes, export.source.read_run(run, start..end)),
        };
        if start > end || end > bytes || end - start > MAX_RANGE {
            return Err(Error::invalid(format!(
                "bytes {start} to {end} of file {file} cannot be read: it has {bytes} bytes, of which {MAX_RANGE} are given at a \
                 time"
            )));
        }
        read.await.inspect_err(|_| self.host.report_damage()).map_err(|error| match error.kind() {
            _ if cayenne::is_out_of_descriptors(&error) => out_of_descriptors(&format!("reading file {file}"), &error),
            _ if cayenne::is_cold_unavailable(&error) => Error::unavailable(error.to_string()),
            io::ErrorKind::NotFound | io::ErrorKind::InvalidData => Error::corrupt(format!("file {file}: {error}")),
            _ => Error::internal(format!("reading file {file}: {error}")),
        })
    }
}

fn optional_id(text: &str) -> Result<Option<WriteId>> {
    (!text.is_empty()).then(|| write_id(text)).transpose()
}

#[ancho_macros::async_trait]
impl Transfer for TransferService {
    type ExportStream = BoxStream<'static, Result<proto::ExportChunk, Status>>;

    async fn export(&self, request: Request<proto::ExportRequest>) -> Result<Response<Self::ExportStream>, Status> {
        let (id, manifest) = self.export_version(request.into_inner()).await.map_err(|e| self.host.excuse(e))?;
        let pieces = (0..manifest.len().div_ceil(PIECE)).map(move |number| {
            let piece = manifest.slice(number * PIECE..((number + 1) * PIECE).min(manifest.len()));
            Ok(proto::ExportChunk { export_id: id.to_string(), manifest: piece })
        });
        Ok(Response::new(stream::iter(pieces).boxed()))
    }

    async fn compare(&self, request: Request<proto::CompareRequest>) -> Result<Response<proto::CompareReply>, Status> {
        self.host.check_lease()?;
        let followed = request.into_inner().partitions;
        let other = followed.iter().filter(|files| self.host.has_other_files(files));
        Ok(Response::new(proto::CompareReply { partition_ids: other.map(|files| files.partition_id).collect() }))
    }

    async fn read(&self, request: Request<proto::ReadRequest>) -> Result<Response<proto::ReadReply>, Status> {
        Ok(Response::new(proto::ReadReply { bytes: self.read_range(request.into_inner()).await? }))
    }
}

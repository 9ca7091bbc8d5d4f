//! A cluster that answers as it is told, and a store that records its requests and fails one of them.
use std::{collections::BTreeSet, fmt, sync::Arc};

use ancho_control::state::{ClusterState, Command, Executor, testing::Cluster};
use ancho_core::{
    cold_tier::ColdUsage,
    error::{Error, Result},
    release::ClusterVersion,
    snapshot::SnapshotStore,
};
use ancho_macros::async_trait;
use futures::{StreamExt, stream, stream::BoxStream};
use object_store::{
    CopyOptions, GetOptions, GetResult, ListResult, MultipartUpload, ObjectMeta, ObjectStore, PutMultipartOptions,
    PutOptions, PutPayload, PutResult, Result as StoreResult, memory::InMemory, path::Path,
};
use parking_lot::Mutex;

use super::ClusterView;

/// Cluster `c`.
pub(crate) fn cluster_of(executors: &[&str]) -> Cluster {
    let mut cluster = Cluster::with_executors(executors);
    cluster.ok(Command::InitCluster { cluster_id: "c".into() });
    cluster.ok(Command::RaiseClusterVersion { to: ClusterVersion::V4 });
    cluster
}

pub(crate) async fn keys(store: &SnapshotStore) -> BTreeSet<String> {
    store.list("v1").await.unwrap().into_iter().map(|object| object.key).collect()
}

pub(crate) struct Scripted {
    pub(crate) state: ClusterState,
    /// Of each executor; `None` if they do not answer.
    pub(crate) usage: Option<ColdUsage>,
    /// A newer state is known elsewhere.
    pub(crate) is_stale: bool,
}

impl Scripted {
    pub(crate) fn holding(state: &ClusterState, files: &[&String]) -> Self {
        let keys = files.iter().map(|key| key.trim_end_matches(".vortex").to_owned()).collect();
        Self { state: state.clone(), usage: Some(ColdUsage { keys, unknown: BTreeSet::new() }), is_stale: false }
    }
}

#[async_trait]
impl ClusterView for Scripted {
    async fn state(&self) -> Result<Arc<ClusterState>> {
        Ok(Arc::new(self.state.clone()))
    }

    async fn usage(&self, _executor: &Executor, folders: &[String]) -> Result<ColdUsage> {
        let mut usage = self.usage.clone().ok_or_else(|| Error::unavailable("no answer"))?;
        usage.keys.retain(|key| folders.iter().any(|folder| super::is_below(folder, key)));
        Ok(usage)
    }

    async fn check_before_cleanup(&self) -> Result<()> {
        if self.is_stale { Err(Error::conflict("a newer state is known")) } else { Ok(()) }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Faulty {
    inner: InMemory,
    requests: Mutex<Vec<String>>,
    failing: Mutex<Option<usize>>,
}

impl Faulty {
    pub(crate) fn open() -> (Arc<Self>, SnapshotStore) {
        let faulty = Arc::new(Self::default());
        (faulty.clone(), SnapshotStore::bucket(faulty, Path::default(), "memory".into()))
    }

    /// Returns the requests so far, and counts anew. The request with the number `failing` will fail.
    pub(crate) fn restart(&self, failing: Option<usize>) -> Vec<String> {
        *self.failing.lock() = failing;
        std::mem::take(&mut *self.requests.lock())
    }

    fn request(&self, method: &str, path: Option<&Path>) -> StoreResult<()> {
        let mut requests = self.requests.lock();
        let fails = *self.failing.lock() == Some(requests.len());
        requests.push(format!("{method} {}", path.cloned().unwrap_or_default()));
        if fails { Err(object_store::Error::Generic { store: "test", source: "a fault".into() }) } else { Ok(()) }
    }
}

impl fmt::Display for Faulty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("faulty")
    }
}

/// Writes, listings and deletes fail after they have done some of their work.
#[async_trait]
impl ObjectStore for Faulty {
    async fn put_opts(&self, path: &Path, payload: PutPayload, options: PutOptions) -> StoreResult<PutResult> {
        let written = self.inner.put_opts(path, payload, options).await;
        self.request("PUT", Some(path)).and(written)
    }

    async fn put_multipart_opts(
        &self,
        path: &Path,
        options: PutMultipartOptions,
    ) -> StoreResult<Box<dyn MultipartUpload>> {
        self.inner.put_multipart_opts(path, options).await
    }

    async fn get_opts(&self, path: &Path, options: GetOptions) -> StoreResult<GetResult> {
        self.request("GET", Some(path))?;
        self.inner.get_opts(path, options).await
    }

    fn delete_stream(&self, paths: BoxStream<'static, StoreResult<Path>>) -> BoxStream<'static, StoreResult<Path>> {
        match self.request("DELETE", None) {
            Ok(()) => self.inner.delete_stream(paths),
            Err(error) => self.inner.delete_stream(paths.skip(1).boxed()).chain(stream::iter([Err(error)])).boxed(),
        }
    }

    fn list(&self, prefix: Option<&Path>) -> BoxStream<'static, StoreResult<ObjectMeta>> {
        match self.request("LIST", prefix) {
            Ok(()) => self.inner.list(prefix),
            Err(error) => self.inner.list(prefix).take(3).chain(stream::iter([Err(error)])).boxed(),
        }
    }

    async fn list_with_delimiter(&self, prefix: Option<&Path>) -> StoreResult<ListResult> {
        self.request("LIST", prefix)?;
        self.inner.list_with_delimiter(prefix).await
    }

    async fn copy_opts(&self, from: &Path, to: &Path, options: CopyOptions) -> StoreResult<()> {
        self.inner.copy_opts(from, to, options).await
    }
}

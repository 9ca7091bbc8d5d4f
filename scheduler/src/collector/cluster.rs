//! Where a sweep gets the state and the executors' answers.
use std::{sync::Arc, time::Duration};

use ancho_control::{
    collector::ClusterView,
    raft::RaftNode,
    state::{ClusterState, Executor},
};
use ancho_core::{
    cold_tier::{ColdUsage, USAGE_CALL},
    error::{Error, Result},
    ids::PartitionId,
    node_calls::{self, decode, encode},
    snapshot::RELEASE_FILES_CALL,
};
use ancho_exec::plan::channels::Channels;
use ancho_macros::async_trait;

/// How long an executor may take to answer. Far less than it keeps a partition that it has handed over.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The cluster of a running scheduler.
#[derive(Clone)]
pub(crate) struct Connected {
    pub(crate) node: RaftNode,
    pub(crate) channels: Channels,
}

#[async_trait]
impl ClusterView for Connected {
    async fn state(&self) -> Result<Arc<ClusterState>> {
        self.node.linearizable().await
    }

    async fn usage(&self, executor: &Executor, folders: &[String]) -> Result<ColdUsage> {
        let (channel, request) = (self.channels.get(&executor.url)?, encode(&folders)?);
        decode(&node_calls::call(channel, USAGE_CALL, request, TIMEOUT).await?)
    }

    async fn release(&self, executor: &Executor, partition: PartitionId, keys: &[String]) -> Result<()> {
        let (channel, request) = (self.channels.get(&executor.url)?, encode(&(partition, keys))?);
        node_calls::call(channel, RELEASE_FILES_CALL, request, TIMEOUT).await.map(drop)
    }

    async fn check_before_cleanup(&self) -> Result<()> {
        self.node.check_before_cleanup().await
    }
}

/// A state that its caller vouches for. Its executors cannot be asked, so whatever they might hold stays.
pub(crate) struct Offline(pub(crate) Arc<ClusterState>);

#[async_trait]
impl ClusterView for Offline {
    async fn state(&self) -> Result<Arc<ClusterState>> {
        Ok(Arc::clone(&self.0))
    }

    async fn usage(&self, _executor: &Executor, _folders: &[String]) -> Result<ColdUsage> {
        Err(Error::unavailable("only a running scheduler can ask it"))
    }

    async fn check_before_cleanup(&self) -> Result<()> {
        Ok(())
    }
}

//! Where the writes of a partition go.
use std::fmt::Debug;

use ancho_proto::v1;

use crate::{
    runtime::{
        error::{Error, Result},
        ids::{ExecutorId, PartitionId},
    },
    table::partition::PartitionKey,
};

/// A partition and the executor that takes its writes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route {
    /// Key of the partition.
    pub key: PartitionKey,
    /// Its id.
    pub partition: PartitionId,
    /// Epoch of the owner.
    pub epoch: u64,
    /// Owner.
    pub executor: ExecutorId,
    /// Where it is reached.
    pub url: String,
}

impl Route {
    /// As a message.
    #[must_use]
    pub fn to_proto(&self) -> v1::Route {
        v1::Route {
            // A list of optional strings always serialises.
            key: serde_json::to_string(&self.key).unwrap_or_default(),
            partition_id: self.partition.0,
            epoch: self.epoch,
            executor_id: self.executor.0.clone(),
            executor_url: self.url.clone(),
        }
    }

    /// From a message.
    ///
    /// # Errors
    /// The key is malformed.
    pub fn from_proto(route: &v1::Route) -> Result<Self> {
        Ok(Self {
            key: serde_json::from_str(&route.key)
                .map_err(|e| Error::internal(format!("a route has the malformed key {:?}: {e}", route.key)))?,
            partition: PartitionId(route.partition_id),
            epoch: route.epoch,
            executor: ExecutorId(route.executor_id.clone()),
            url: route.executor_url.clone(),
        })
    }
}

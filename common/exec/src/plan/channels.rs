//! Connections between processes: one lazily connected, self-healing HTTP/2 channel per address.
//!
//! A connection attempt ends after two seconds and a silent peer is noticed by keep-alive within fifteen, so that no
//! query waits for a host that is gone.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{compute::network, error::Result};
use async_trait::async_trait;
use datafusion::error::DataFusionError;
use datafusion_distributed::{
    ChannelResolver, WorkerChannel,
    grpc::{BoxCloneSyncChannel, create_worker_client},
};
use parking_lot::Mutex;
use tonic::transport::Channel;
use url::Url;

use super::reports::Reporting;

pub use ancho_core::rpc::CONNECTION_WINDOW;
pub use ancho_core::rpc::KEEP_ALIVE_INTERVAL;
pub use ancho_core::rpc::KEEP_ALIVE_TIMEOUT;
pub use ancho_core::rpc::MAX_FRAME;
pub use ancho_core::rpc::MAX_HEADER_LIST;
pub use ancho_core::rpc::STREAM_WINDOW;
pub use ancho_core::rpc::endpoint;

/// Channels by address; cheap to clone, shared by everything in a process.
#[derive(Debug, Clone, Default)]
pub struct Channels {
    open: Arc<Mutex<HashMap<String, Channel>>>,
}

impl Channels {
    /// The channel to an address such as `http://10.0.0.1:50052`. Connects with the first use.
    ///
    /// # Errors
    /// The address is not a URL.
    pub fn get(&self, url: &str) -> Result<Channel> {
        let mut open = self.open.lock();
        if let Some(channel) = open.get(url) {
            return Ok(channel.clone());
        }
        let endpoint = endpoint(url)?;
        // The connection's tasks belong to the network runtime, also when a query needs it first.
        let network = network();
        let _entered = network.as_ref().map(tokio::runtime::Handle::enter);
        let channel = endpoint.connect_lazy();
        open.insert(url.to_owned(), channel.clone());
        Ok(channel)
    }
}

#[async_trait]
impl ChannelResolver for Channels {
    async fn get_worker_client_for_url(&self, url: &Url) -> Result<Box<dyn WorkerChannel>, DataFusionError> {
        // `Url` adds a slash to a bare authority; the same address must be the same channel.
        let channel = self.get(url.as_str().trim_end_matches('/'))?;
        Ok(Box::new(Reporting(create_worker_client(BoxCloneSyncChannel::new(channel)))))
    }
}

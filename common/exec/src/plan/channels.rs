//! Connections between processes: lazily connected, self-healing HTTP/2 channels, two per address.
//!
//! The tasks of queries have one to themselves, so that results that nobody fetches cannot hold up a commit.
//!
//! A connection attempt ends after two seconds and a silent peer is noticed by keep-alive within fifteen, so that no
//! query waits for a host that is gone.
use std::{
    collections::HashMap,
    sync::{Arc, OnceLock, Weak},
};

use ancho_core::{compute::network, error::Result, rpc};
use async_trait::async_trait;
use datafusion::error::DataFusionError;
use datafusion_distributed::{
    ChannelResolver, Worker, WorkerChannel,
    grpc::{BoxCloneSyncChannel, create_worker_client},
};
use parking_lot::Mutex;
use tonic::transport::Channel;
use url::Url;

use super::{reports::Reporting, undelivered::UndeliveredPlans};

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
    calls: Pool,
    tasks: Pool,
    pub(super) undelivered: UndeliveredPlans,
    /// Weak, since the worker holds these channels.
    own_worker: Arc<OnceLock<Weak<Worker>>>,
}

#[derive(Debug, Clone, Default)]
struct Pool(Arc<Mutex<HashMap<String, Channel>>>);

impl Channels {
    /// The channel to an address such as `http://10.0.0.1:50052`. Connects with the first use.
    ///
    /// # Errors
    /// The address is not a URL.
    pub fn get(&self, url: &str) -> Result<Channel> {
        self.calls.get(url)
    }

    /// Lets the tasks of this process read each other's rows without a connection, while `worker` lives.
    #[doc(hidden)]
    pub fn set_own_worker(&self, worker: &Arc<Worker>) {
        self.own_worker.get_or_init(|| Arc::downgrade(worker));
    }

    pub(super) fn own_worker(&self) -> Option<Arc<Worker>> {
        self.own_worker.get()?.upgrade()
    }

    /// The channel that the tasks of queries use, for other calls whose results may stay unread.
    pub(super) fn for_results(&self, url: &str) -> Result<Channel> {
        self.tasks.get(url)
    }
}

impl Pool {
    fn get(&self, url: &str) -> Result<Channel> {
        let mut open = self.0.lock();
        if let Some(channel) = open.get(url) {
            return Ok(channel.clone());
        }
        let endpoint = endpoint(url)?;
        // The connection's tasks belong to the network runtime, also when a query needs it first.
        let network = network();
        let _entered = network.as_ref().map(tokio::runtime::Handle::enter);
        let channel = rpc::connect_lazy(endpoint);
        open.insert(url.to_owned(), channel.clone());
        Ok(channel)
    }
}

#[async_trait]
impl ChannelResolver for Channels {
    async fn get_worker_client_for_url(&self, url: &Url) -> Result<Box<dyn WorkerChannel>, DataFusionError> {
        // `Url` adds a slash to a bare authority; the same address must be the same channel.
        let channel = self.tasks.get(url.as_str().trim_end_matches('/'))?;
        Ok(Box::new(Reporting(create_worker_client(BoxCloneSyncChannel::new(channel)))))
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn tasks_do_not_share_the_connection_of_other_calls() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let channels = Channels::default();
        channels.get_worker_client_for_url(&Url::parse(&url).unwrap()).await.unwrap();
        assert!(channels.tasks.0.lock().contains_key(&url));
        assert!(channels.calls.0.lock().is_empty());
    }
}

//! Connections between processes: lazily connected, self-healing HTTP/2 channels.
//!
//! The tasks of queries have their own, so that results that nobody fetches cannot hold up a commit. One thread drives a
//! connection, so on many cores they take turns among several.
//!
//! A connection attempt ends after two seconds and a silent peer is noticed by keep-alive within fifteen, so that no
//! query waits for a host that is gone.
use std::{
    collections::{HashMap, VecDeque},
    fmt::Debug,
    num::NonZero,
    sync::{Arc, LazyLock, OnceLock, Weak},
};

use ancho_core::{compute::network, error::Result, rpc};
use ancho_macros::async_trait;
use ancho_proto::v1::{StageReply, StageRequest};
use datafusion::error::DataFusionError;
use datafusion_distributed::{ChannelResolver, Worker, WorkerChannel};
use futures::{future::BoxFuture, stream::BoxStream};
use parking_lot::Mutex;
use tonic::transport::Channel;
use url::Url;

use super::{
    one_call::{self, Half},
    reports::Reporting,
    undelivered::UndeliveredPlans,
};

use ancho_core::rpc::endpoint;

/// Connections to each address for tasks.
static TASK_CONNECTIONS: LazyLock<usize> =
    LazyLock::new(|| task_connections(std::thread::available_parallelism().map_or(1, NonZero::get)));

/// Odd, since calls that send a plan alternate with those that fetch its rows.
fn task_connections(cores: usize) -> usize {
    (cores / 4).min(7) | 1
}

/// Channels by address; cheap to clone, shared by everything in a process.
#[derive(Debug, Clone, Default)]
pub struct Channels {
    calls: Pool,
    tasks: Pool,
    pub(super) undelivered: UndeliveredPlans,
    /// Weak, since the worker holds these channels.
    own_worker: Arc<OnceLock<Weak<Worker>>>,
    /// With this executor's address.
    own_stage: Arc<OnceLock<(String, Box<dyn LocalStage>)>>,
}

/// The executor's call `Stage`, for senders in its own process.
pub trait LocalStage: Debug + Send + Sync {
    fn call(&self, requests: BoxStream<'static, StageRequest>) -> BoxFuture<'static, Result<StageReply>>;
}

#[derive(Debug, Clone, Default)]
struct Pool(Arc<Mutex<HashMap<String, VecDeque<Channel>>>>);

impl Channels {
    /// The channel to an address such as `http://10.0.0.1:50052`. Connects with the first use.
    ///
    /// # Errors
    /// The address is not a URL.
    pub fn get(&self, url: &str) -> Result<Channel> {
        self.calls.get(url, 1)
    }

    /// Lets the tasks of this process read each other's rows without a connection, while `worker` lives.
    pub fn set_own_worker(&self, worker: &Arc<Worker>) {
        self.own_worker.get_or_init(|| Arc::downgrade(worker));
    }

    /// Lets writes hand rows to the executor at `url`, which is this process, without a connection.
    pub fn set_own_stage(&self, url: &str, stage: Box<dyn LocalStage>) {
        self.own_stage.get_or_init(|| (url.to_owned(), stage));
    }

    pub(super) fn own_stage(&self, url: &str) -> Option<&dyn LocalStage> {
        let (own, stage) = self.own_stage.get()?;
        if own == url { Some(&**stage) } else { None }
    }

    pub(super) fn own_worker(&self) -> Option<Arc<Worker>> {
        self.own_worker.get()?.upgrade()
    }

    /// The channel that the tasks of queries use, for other calls whose results may stay unread.
    pub(super) fn for_results(&self, url: &str) -> Result<Channel> {
        self.tasks.get(url, *TASK_CONNECTIONS)
    }

    /// A client of the worker at an address, whose first call may be one `half` of a joined call.
    pub(super) fn worker(&self, url: &str, half: Option<Half>) -> Result<Box<dyn WorkerChannel>> {
        Ok(Box::new(Reporting(one_call::connect(self.for_results(url)?, half))))
    }
}

impl Pool {
    /// The next of so many channels to an address.
    fn get(&self, url: &str, connections: usize) -> Result<Channel> {
        let mut open = self.0.lock();
        if let Some(channels) = open.get_mut(url).filter(|channels| channels.len() >= connections) {
            channels.rotate_left(1);
            return Ok(channels[channels.len() - 1].clone());
        }
        let endpoint = endpoint(url)?;
        // The connection's tasks belong to the network runtime, also when a query needs it first.
        let network = network();
        let _entered = network.as_ref().map(tokio::runtime::Handle::enter);
        let channel = rpc::connect_lazy(endpoint);
        open.entry(url.to_owned()).or_default().push_back(channel.clone());
        Ok(channel)
    }
}

#[async_trait]
impl ChannelResolver for Channels {
    async fn get_worker_client_for_url(&self, url: &Url) -> Result<Box<dyn WorkerChannel>, DataFusionError> {
        // `Url` adds a slash to a bare authority; the same address must be the same channel.
        Ok(self.worker(url.as_str().trim_end_matches('/'), None)?)
    }
}

#[cfg(test)]
mod tests {
    use ancho_proto::v1::{ProbeRequest, scheduler_client::SchedulerClient};
    use tokio::{net::TcpListener, time::timeout};

    use super::*;

    #[tokio::test]
    async fn calls_take_turns_among_connections_that_follow_the_cores() {
        assert_eq!([1, 2, 4, 8, 16, 64].map(task_connections), [1, 1, 1, 3, 5, 7]);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (url, pool) = (format!("http://{}", listener.local_addr().unwrap()), Pool::default());
        // Channels connect with their first call, so only the last three do.
        for channel in (0..9).map(|_| pool.get(&url, 3).unwrap()).skip(6) {
            tokio::spawn(async move { SchedulerClient::new(channel).probe(ProbeRequest::default()).await.is_ok() });
        }
        let mut accepted = Vec::new();
        while accepted.len() < 3 {
            accepted.push(
                timeout(ancho_core::rpc::KEEP_ALIVE_INTERVAL, listener.accept())
                    .await
                    .expect("a connection is missing"),
            );
        }
        assert_eq!(pool.0.lock()[&url].len(), 3);
    }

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

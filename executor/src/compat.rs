//! Released items that the product no longer uses.
use std::sync::Arc;

use ancho_common::plan::{host::ScanHost, running::RunningQueries};
use datafusion::execution::runtime_env::RuntimeEnv;
use datafusion_distributed::Worker;

use crate::{
    cluster::KnownCluster,
    worker::{SchedulerAssigner, cluster_worker},
};

/// The query worker of an executor: `host` holds its partitions, `scheduler_urls` place rows of new partitions, and
/// queries share the memory of `runtime`.
#[must_use]
pub fn query_worker(host: Arc<dyn ScanHost>, scheduler_urls: Vec<String>, runtime: Arc<RuntimeEnv>) -> Worker {
    let cluster = KnownCluster::default();
    cluster.set_schedulers(scheduler_urls);
    Arc::unwrap_or_clone(cluster_worker(
        host,
        SchedulerAssigner::new(Arc::new(cluster)),
        runtime,
        RunningQueries::default(),
    ))
}

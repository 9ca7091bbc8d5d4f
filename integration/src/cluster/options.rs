//! The settings that both kinds of test cluster have.
use std::time::Duration;

/// The size and timeouts of a cluster. The builders' methods document the fields.
#[derive(Debug, Clone)]
pub(super) struct ClusterOptions {
    pub(super) schedulers: usize,
    pub(super) executors: usize,
    pub(super) streams: usize,
    pub(super) partition_wait: Duration,
    pub(super) session_ttl: Duration,
    pub(super) failover_after: Duration,
}

impl Default for ClusterOptions {
    fn default() -> Self {
        Self {
            schedulers: 1,
            executors: 2,
            streams: 2,
            partition_wait: Duration::from_secs(30),
            session_ttl: Duration::from_secs(10),
            failover_after: Duration::from_secs(60),
        }
    }
}

//! Probes of executors, by schedulers and by each other.
//!
//! Silence is counted in ticks of the observer, not by the clock, so that the observer's own stall does not count.
use std::time::Duration;

use ancho_proto::v1::{DemandRequest, executor_client::ExecutorClient};
use tokio::time::Instant;
use tonic::{Status, transport::Channel};

/// The node call that asks an executor which of a list of URLs do not answer it.
pub const UNREACHABLE_CALL: &str = "Unreachable";
/// The node call that an executor answers with its name.
pub const NAME_CALL: &str = "Name";
/// The node call of a stopping executor to a scheduler. It takes the executor's ID, its incarnation, and whether its
/// partitions may be moved now. It answers whether there is more to wait for.
pub const HAND_OVER_CALL: &str = "HandOver";
/// The node call that asks a scheduler which of a list of partitions may still go back to the executor that handed them over.
pub const BORROWED_CALL: &str = "BorrowedPartitions";
/// The node call with which a new leader tells an executor its URL.
pub const LEADER_CALL: &str = "Leader";

/// Time between two probes.
pub const TICK: Duration = Duration::from_millis(200);
/// Ticks without an answer after which an executor is silent.
pub const SILENT_TICKS: u32 = 6;

/// Waits for one tick. Returns whether it counts: a late one means that the observer was stalled.
pub async fn tick() -> bool {
    let started = Instant::now();
    tokio::time::sleep(TICK).await;
    started.elapsed() < 2 * TICK
}

/// Asks an executor for a sign of life.
///
/// # Errors
/// The connection fails.
pub async fn ping(channel: Channel) -> Result<(), Status> {
    // An empty demand does nothing. Every release answers it, and not on the threads that queries keep busy.
    ExecutorClient::new(channel).demand(DemandRequest::default()).await.map(drop)
}

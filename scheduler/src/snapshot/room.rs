//! Whether the executors have disk space for the second copy that a pinned dataset needs.
use std::time::Duration;

use ancho_control::state::{ClusterState, Table};
use ancho_core::{
    error::{Error, Result},
    node_calls::{self, decode},
    snapshot::{HeadEntry, ROOM_CALL},
    table_options::cold::is_location,
};
use ancho_exec::plan::channels::Channels;
use bytes::Bytes;
use futures::future::join_all;

/// How long an executor may take to answer.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Refuses a copy that is larger than the free space of all executors together. One that passes may still fill a single disk.
pub(super) async fn check(channels: &Channels, state: &ClusterState, table: &Table, entry: &HeadEntry) -> Result<()> {
    // With a cold tier the copy may be larger than the disks.
    if table.params.keys().any(|name| is_location(name)) {
        return Ok(());
    }
    let calls: Vec<_> = state.live_owners().map(|executor| ask(channels.clone(), executor.url.clone())).collect();
    let rooms = join_all(calls).await;
    let Some((needed, free)) = shortage(entry.bytes, table.replicas(), &rooms) else { return Ok(()) };
    Err(Error::exhausted(format!(
        "snapshot {} was not pinned: its copy needs {needed} bytes of disk, and the executors have {free} bytes free \
         beyond --disk-reserve; free some space or add an executor",
        entry.id
    )))
}

/// `None` if the executor does not say.
async fn ask(channels: Channels, url: String) -> Option<u64> {
    let body = node_calls::call(channels.get(&url).ok()?, ROOM_CALL, Bytes::new(), TIMEOUT).await.ok()?;
    decode(&body).ok()
}

/// The needed and the free bytes, if the executors are known to have too few.
fn shortage(bytes: u64, replicas: usize, rooms: &[Option<u64>]) -> Option<(u64, u64)> {
    let needed = bytes.saturating_mul(replicas.min(rooms.len()) as u64);
    let free = rooms.iter().try_fold(0_u64, |sum, room| room.map(|room| sum.saturating_add(room)))?;
    (needed > free).then_some((needed, free))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_replica_counts_and_an_unknown_disk_refuses_nothing() {
        let rooms = [Some(70), Some(30)];
        assert_eq!(shortage(100, 1, &rooms), None);
        assert_eq!(shortage(101, 1, &rooms), Some((101, 100)));
        assert_eq!(shortage(60, 2, &rooms), Some((120, 100)));
        // Two executors hold at most two replicas.
        assert_eq!(shortage(50, 3, &rooms), None);
        assert_eq!(shortage(100, 1, &[Some(0), None]), None);
        assert_eq!(shortage(100, 1, &[]), None);
    }
}

//! Gives the key indexes of several partitions their [shares](crate::keys::division) of one memory.

use std::time::Instant;

use crate::keys::division::{Claim, LastUse, divide};
use crate::keys::memory::SMALL;
use crate::partition::Partition;
use crate::partition::keyed::Keyed;

/// Divides `bytes` among the key indexes of these partitions, in place of their `key_memory_bytes`. Call it every few seconds.
/// It blocks while an index is updated.
///
/// An index over its share shrinks at once. Those that can be better if they are built again are returned, and
/// [lack keys](Partition::lacks_keys) until then.
pub fn share_key_memory(partitions: &[Partition], bytes: usize, now: Instant) -> Vec<Partition> {
    let (mut members, mut claims) = (Vec::new(), Vec::new());
    for partition in partitions {
        if let Some(keyed) = partition.inner.unique_key()
            && let Some(claim) = claim_of(partition, keyed, now)
        {
            members.push((partition, keyed));
            claims.push(claim);
        }
    }
    let (shares, mut outgrown) = (divide(bytes as u64, &claims), Vec::new());
    for (((partition, keyed), claim), share) in members.into_iter().zip(claims).zip(shares) {
        if keyed.take_share(&claim, share, now) {
            outgrown.push(partition.clone());
        }
    }
    outgrown
}

/// `None` if the partition is closed.
fn claim_of(partition: &Partition, keyed: &Keyed, now: Instant) -> Option<Claim> {
    let pin = partition.pin(None).ok()?;
    let local = pin.files().iter().filter(|entry| entry.file.is_local());
    let local_rows: u64 = local.map(|entry| entry.rows()).sum();
    let (exact_bytes, is_exact) =
        keyed.with_index(|indexed| (indexed.index.exact_bytes(local_rows), indexed.index.is_exact()));
    let last_use = match keyed.demand.last_use(pin.version(), now) {
        LastUse::Idle if exact_bytes <= SMALL as u64 => LastUse::Earlier,
        other => other,
    };
    Some(Claim { rows: pin.summary().rows, exact_bytes, is_exact, last_use })
}

impl Partition {
    /// Undoes [`share_key_memory`], so that `key_memory_bytes` bounds the index again. Blocks while the index is updated.
    pub fn stop_sharing_key_memory(&self) {
        if let Some(keyed) = self.inner.unique_key() {
            keyed.with_index(|indexed| indexed.is_shared = false);
        }
    }
}

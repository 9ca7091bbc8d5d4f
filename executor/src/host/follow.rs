//! What a follower does: it stages each write that the primary has sealed, and takes over the files that the primary has
//! rewritten, since writes name the rows that they delete by file and position.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, Result},
    ids::{PartitionId, WriteId},
};
use ancho_proto::v1::{ExportRequest, FollowedFiles};
use cayenne::{Alignment, InstallOptions, Partition, PartitionManifest, StagedManifest};
use futures::{StreamExt, stream};
use tracing::{debug, warn};

use super::{PartitionHost, slot::Slot};
use crate::{fetch::Peer, storage::from_storage};

/// How often the primary of a partition that is written to is asked for its files …
const ALIGN_EVERY: Duration = Duration::from_secs(1);
/// … and after how many such rounds that of any other one.
const IDLE_ROUNDS: u64 = 10;
/// Partitions that one call asks a primary about.
const COMPARED_AT_ONCE: usize = 1000;
/// Partitions that are aligned at a time.
const AT_ONCE: usize = 4;
/// How long versions and assignments of a partition may wait for the primary's answer.
const LOCKED_PATIENCE: Duration = Duration::from_secs(2);

/// The primary of a partition.
struct Primary<'a> {
    url: &'a str,
    epoch: u64,
}

impl PartitionHost {
    /// Stages, durably, what the primary has sealed. Asking again is fine.
    ///
    /// # Errors
    /// As [`writable`](Self::writable); `Unavailable` where the primary does not answer; `Conflict` when rows that the write
    /// deletes were changed since.
    pub(crate) async fn replicate(
        &self,
        id: PartitionId,
        epoch: u64,
        schema_version: u64,
        write: WriteId,
    ) -> Result<()> {
        let (assignment, partition) = self.writable(id, epoch, Some(schema_version)).await?;
        let (Some(slot), Some(url)) = (self.slot(id), &assignment.primary) else { return Err(self.unknown(id)) };
        let failed = |e| from_storage(&format!("replicating write {write}"), e);
        let request =
            ExportRequest { partition_id: id.0, epoch, staged_write_id: write.to_string(), ..Default::default() };
        let (json, peer) = Peer::ask(self.copies.channels(), url, request).await?;
        let manifest = StagedManifest::decode(&json).map_err(failed)?;
        if partition.lacks_files_of(&manifest) {
            self.reach(&slot, manifest.version, manifest.version_write.map(WriteId)).await?;
        }
        if partition.lacks_files_of(&manifest) {
            self.align(&slot, &Primary { url, epoch }).await?;
        }
        // Not behind copies, whose memory may wait for their rate.
        let options = InstallOptions { limit: None, in_flight: 2, ..self.copies.install_options() };
        partition.stage_copy(&manifest, Arc::new(peer), &options).await.map_err(failed)?;
        slot.note_staged(write, epoch);
        self.check_whole(id, epoch)
    }

    /// Takes over what primaries rewrite, for as long as it is polled.
    pub(crate) async fn follow_primaries(self: Arc<Self>) {
        for round in 1..=u64::MAX {
            tokio::time::sleep(ALIGN_EVERY).await;
            let changed = std::mem::take(&mut *self.changed_followers.lock());
            let due = match round.is_multiple_of(IDLE_ROUNDS) {
                true => self.all_slots(),
                false => changed.into_iter().filter_map(|id| self.slot(id)).collect(),
            };
            let mut by_primary: BTreeMap<String, Vec<FollowedFiles>> = BTreeMap::new();
            for (url, files) in due.iter().filter_map(|slot| followed_files(slot)) {
                by_primary.entry(url).or_default().push(files);
            }
            let host = &self;
            let follow = |(url, partitions): (String, Vec<FollowedFiles>)| async move {
                if let Err(error) = host.follow_primary(&url, &partitions).await {
                    debug!(%url, %error, "a primary does not say which files it has rewritten");
                }
            };
            stream::iter(by_primary).for_each_concurrent(AT_ONCE, follow).await;
        }
    }

    /// Aligns those of these partitions that have other files at their primary.
    async fn follow_primary(&self, url: &str, partitions: &[FollowedFiles]) -> Result<()> {
        for some in partitions.chunks(COMPARED_AT_ONCE) {
            let other = Peer::compare(self.copies.channels(), url, some).await?;
            let align = |id: u64| async move {
                if let Some(slot) = self.slot(PartitionId(id))
                    && let Some((url, epoch)) = slot.primary()
                    && let Err(error) = self.align(&slot, &Primary { url: &url, epoch }).await
                {
                    debug!(place = %slot.place(), %error, "the primary's files are not taken over yet");
                }
            };
            stream::iter(other).for_each_concurrent(AT_ONCE, align).await;
        }
        Ok(())
    }

    /// Whether a follower is to ask for the files of a partition that is held here. Touches no disk.
    pub(crate) fn has_other_files(&self, theirs: &FollowedFiles) -> bool {
        let held = self.slot(PartitionId(theirs.partition_id)).filter(|slot| slot.epoch() == Some(theirs.epoch));
        let Some(partition) = held.and_then(|slot| slot.partition().ok()) else { return false };
        !partition.pin(Some(theirs.version)).is_ok_and(|pin| pin.placement_digest().as_bytes()[..] == theirs.digest[..])
    }

    /// Makes the files here those of the primary. They are fetched while writes go on; only the swap holds versions up.
    async fn align(&self, slot: &Arc<Slot>, primary: &Primary<'_>) -> Result<()> {
        let _one = slot.aligning.lock().await;
        let partition = slot.fit_partition()?;
        let mut alignment = partition.begin_alignment().map_err(not_aligned)?;
        // A frozen primary must not keep the lock from the writes of its successor.
        let rewritten = tokio::select! {
            rewritten = self.fetch_rewritten(slot, &partition, primary, &mut alignment) => rewritten?,
            error = end_of_epoch(slot, primary.epoch) => return Err(error),
        };
        if rewritten.is_none() {
            return Ok(());
        }
        let work = slot.work.lock().await;
        let swapped = self.swap(slot, &partition, primary, alignment).await;
        drop(work);
        self.note_written(&partition);
        self.announce_slot(slot);
        swapped
    }

    /// To be called with the slot's work lock held.
    async fn swap(
        &self,
        slot: &Slot,
        partition: &Partition,
        primary: &Primary<'_>,
        mut alignment: Alignment,
    ) -> Result<()> {
        self.check_held(slot.id, primary.epoch)?;
        let rest = self.fetch_rewritten(slot, partition, primary, &mut alignment);
        let late = |_| Error::unavailable(format!("executor {} does not answer in time", primary.url));
        let Some(manifest) = tokio::time::timeout(LOCKED_PATIENCE, rest).await.map_err(late)?? else { return Ok(()) };
        if partition.has_diverged_from(&manifest) {
            warn!(place = %slot.place(), "files were rewritten under a former primary; the replica is to be copied anew");
            return Err(slot.diverge(primary.epoch));
        }
        for write in partition.writes_outlived_by(&manifest) {
            partition.discard(write).await.map_err(not_aligned)?;
            slot.note_discarded(WriteId(write));
        }
        alignment.commit(&manifest).await.map_err(not_aligned)
    }

    /// Fetches the files that the primary has for the version that is current here. `None` if they are the same.
    async fn fetch_rewritten(
        &self,
        slot: &Slot,
        partition: &Partition,
        primary: &Primary<'_>,
        alignment: &mut Alignment,
    ) -> Result<Option<PartitionManifest>> {
        let pin = partition.pin(None).map_err(not_aligned)?;
        let request = ExportRequest {
            partition_id: slot.id.0,
            epoch: primary.epoch,
            version: pin.version(),
            write_id: slot.write_of(pin.version()).map(|id| id.to_string()).unwrap_or_default(),
            exact: true,
            unless_files: pin.placement_digest().to_string(),
            staged_write_id: String::new(),
        };
        let (json, peer) = Peer::ask(self.copies.channels(), primary.url, request).await?;
        if json.is_empty() {
            return Ok(None);
        }
        let manifest = PartitionManifest::decode(&json).map_err(not_aligned)?;
        alignment.fetch(&manifest, Arc::new(peer), &self.copies.install_options()).await.map_err(not_aligned)?;
        // If they only differed in which are cold, nothing is left to swap.
        let digest = manifest.files.iter().fold(0, |sum: u128, file| sum.wrapping_add(file.id.as_u128()));
        Ok((digest != pin.files_digest().as_u128()).then_some(manifest))
    }
}

/// The primary of a partition that follows one, and the files that it has here.
fn followed_files(slot: &Slot) -> Option<(String, FollowedFiles)> {
    let (url, epoch) = slot.primary()?;
    let pin = slot.fit_partition().ok()?.pin(None).ok()?;
    let digest = pin.placement_digest().as_bytes().iter().copied().collect();
    Some((url, FollowedFiles { partition_id: slot.id.0, epoch, version: pin.version(), digest }))
}

async fn end_of_epoch(slot: &Slot, epoch: u64) -> Error {
    while slot.epoch() == Some(epoch) {
        ancho_core::probe::tick().await;
    }
    Error::stale_route(format!("{} has other owners now", slot.place()))
}

fn not_aligned(error: cayenne::Error) -> Error {
    from_storage("taking over rewritten files", error)
}

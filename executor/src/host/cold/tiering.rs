//! The background work of each table with a cold tier: uploading its oldest files, rewriting cold files that are mostly
//! deleted, and fetching the metadata of files that another executor uploaded.
use std::{
    collections::{HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use ancho_core::ids::TableId;
use cayenne::{CompactionResources, Partition, TierFile};
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, warn};
use uuid::Uuid;

use super::TableTier;
use crate::{
    host::{
        Duty, PartitionHost,
        disk_cache::plan::{Limits, to_offload},
        slot::Slot,
    },
    lease::Lease,
    metric,
};

const TICK: Duration = Duration::from_millis(100);

/// Metadata and the files of running writes are looked after at least this often, whatever the table's interval.
const UPKEEP_EVERY: Duration = Duration::from_secs(10);

/// The files of superseded versions may take this fraction of the local limit, on top of it.
const SUPERSEDED_SHARE: u64 = 4;

/// The latest round of a table.
struct Latest {
    task: AbortOnDropHandle<()>,
    begun: Instant,
    /// When a round last checked the limits.
    checked: Instant,
    gauges: Arc<Gauges>,
}

/// The gauges of a table, which go to 0 when it leaves.
struct Gauges {
    executor: String,
    table: String,
}

/// One round of work for a table.
struct Round {
    tier: Arc<TableTier>,
    held: Vec<Held>,
    checks_limits: bool,
    gauges: Arc<Gauges>,
}

struct Held {
    slot: Arc<Slot>,
    epoch: u64,
    partition: Partition,
    lease: Arc<Lease>,
}

impl PartitionHost {
    /// Works for as long as it is polled. Each table has its own task, so a store that hangs delays no other.
    pub(crate) async fn tier_tables(self: Arc<Self>) {
        let mut latest: HashMap<TableId, Latest> = HashMap::new();
        loop {
            tokio::time::sleep(TICK).await;
            let tiers = self.cold_tiers.0.lock().clone();
            latest.retain(|table, _| tiers.contains_key(table));
            if tiers.is_empty() {
                self.cold_tiers.1.notified().await;
            }
            for (table, tier) in tiers {
                if let Some(begun) = self.begin_round(table, tier, latest.get(&table)) {
                    latest.insert(table, begun);
                }
            }
        }
    }

    /// `None` if no round is due.
    fn begin_round(&self, table: TableId, tier: Arc<TableTier>, latest: Option<&Latest>) -> Option<Latest> {
        let checked = latest.map(|latest| latest.checked).filter(|at| at.elapsed() < tier.settings.check_interval);
        let is_early = |latest: &Latest| checked.is_some() && latest.begun.elapsed() < UPKEEP_EVERY;
        if latest.is_some_and(|latest| !latest.task.is_finished() || is_early(latest)) {
            return None;
        }
        let (mut held, mut name) = (Vec::new(), String::new());
        for slot in self.all_slots().into_iter().filter(|slot| slot.table() == Some(table)) {
            if let (Some(assignment), Ok(partition)) = (slot.assignment(), slot.fit_partition())
                && assignment.duty == Duty::Hold
            {
                held.push(Held { slot, epoch: assignment.epoch, partition, lease: Arc::clone(&self.lease) });
                name = assignment.table;
            }
        }
        let gauges = match latest.filter(|latest| latest.gauges.table == name) {
            Some(latest) => Arc::clone(&latest.gauges),
            None => Arc::new(Gauges { executor: self.executor_id.0.clone(), table: name }),
        };
        let round = Round { tier, held, checks_limits: checked.is_none(), gauges: Arc::clone(&gauges) };
        let runner = self.compaction.read().clone()?;
        let task = runner.spawn(|resources| round.run(resources))?;
        Some(Latest { task, begun: Instant::now(), checked: checked.unwrap_or_else(Instant::now), gauges })
    }
}

impl Round {
    async fn run(self, resources: CompactionResources) {
        if let Err(error) = self.work(&resources).await {
            self.report(&error);
        }
        let files = self.held.iter().flat_map(|held| held.partition.tier_files());
        let (cold, local): (Vec<TierFile>, Vec<TierFile>) = files.partition(|file| file.is_cold);
        self.gauges.set(local.iter().map(|file| file.bytes).sum(), cold.iter().map(|file| file.bytes).sum());
    }

    /// Ends at the first sign of an outage. Other failures stay with their partition.
    async fn work(&self, resources: &CompactionResources) -> cayenne::Result<()> {
        self.tier.tier.offload_unpublished().await;
        if self.checks_limits {
            self.upload_oldest(resources).await?;
            for held in &self.held {
                if held.is_primary() {
                    let rewritten = held.partition.compact_cold(self.tier.settings.file_bytes, resources).await;
                    let rewritten = self.unless_outage(held, rewritten)?;
                    if rewritten.is_some_and(|report| report.passes > 0) {
                        // Its output is on disk.
                        self.upload_oldest(resources).await?;
                    }
                }
            }
            self.upload_superseded().await?;
        }
        for held in &self.held {
            self.unless_outage(held, held.partition.fetch_cold_metadata().await)?;
        }
        Ok(())
    }

    async fn upload_oldest(&self, resources: &CompactionResources) -> cayenne::Result<()> {
        let settings = &self.tier.settings;
        let primaries: Vec<&Held> = self.held.iter().filter(|held| held.is_primary()).collect();
        let files: Vec<Vec<TierFile>> = primaries.iter().map(|held| held.partition.tier_files()).collect();
        let limits = Limits { bytes: settings.local_bytes, files: settings.local_files };
        let chosen = to_offload(&files, limits.of_primaries(primaries.len(), self.held.len()));
        for (at, held) in primaries.into_iter().enumerate() {
            let Some(newest) = chosen[at].last().filter(|_| held.is_primary()) else { continue };
            let ids: Vec<Uuid> = chosen[at].iter().map(|file| file.id).collect();
            let mut staying: HashSet<Uuid> = files[at].iter().map(|file| file.id).collect();
            for id in &ids {
                staying.remove(id);
            }
            // If this fails, as on a full disk, the files go as they are.
            self.unless_outage(held, held.partition.compact_for_offload(&ids, settings.file_bytes, resources).await)?;
            for file in held.partition.tier_files() {
                let goes = !file.is_cold && file.written_ms <= newest.written_ms && !staying.contains(&file.id);
                if goes && held.is_primary() {
                    self.unless_outage(held, held.partition.offload(file.id).await)?;
                }
            }
        }
        Ok(())
    }

    /// Superseded versions are kept for minutes, in which a busy table could fill the disk with their files. Followers
    /// upload their own, since they align only the current version.
    async fn upload_superseded(&self) -> cayenne::Result<()> {
        let limits = Limits { bytes: Some(self.tier.settings.unpublished_bytes() / SUPERSEDED_SHARE), files: None };
        let choose = || {
            let files: Vec<Vec<TierFile>> = self.held.iter().map(|held| held.partition.superseded_files()).collect();
            to_offload(&files, limits)
        };
        if choose().iter().all(Vec::is_empty) {
            return Ok(());
        }
        for held in &self.held {
            self.unless_outage(held, held.partition.collect_garbage(SystemTime::now()).await)?;
        }
        let chosen = choose();
        for (held, files) in self.held.iter().zip(chosen) {
            for file in files {
                if held.is_held() {
                    self.unless_outage(held, held.partition.offload(file.id).await)?;
                }
            }
        }
        Ok(())
    }

    fn unless_outage<T>(&self, held: &Held, outcome: cayenne::Result<T>) -> cayenne::Result<Option<T>> {
        match outcome {
            Ok(value) => return Ok(Some(value)),
            Err(error) if cayenne::is_cold_unavailable(&error) => return Err(error),
            Err(error) if held.slot.epoch() == Some(held.epoch) => self.report(&error),
            Err(error) => debug!(%error, "a partition changed hands during work on its cold tier"),
        }
        Ok(None)
    }

    fn report(&self, error: &cayenne::Error) {
        warn!(table = self.gauges.table, %error, "work on the cold tier failed and is tried again");
        metrics::counter!(metric::COLD_FAILURES, "table" => self.gauges.table.clone()).increment(1);
    }
}

impl Held {
    /// Asked before each step, since a round can take long.
    fn is_held(&self) -> bool {
        self.lease.is_held() && self.slot.epoch() == Some(self.epoch)
    }

    fn is_primary(&self) -> bool {
        self.is_held() && !self.partition.tuning().follows
    }
}

impl Gauges {
    fn set(&self, local: u64, cold: u64) {
        if self.table.is_empty() {
            return;
        }
        for (tier, bytes) in [("local", local), ("cold", cold)] {
            let (executor, table) = (self.executor.clone(), self.table.clone());
            metrics::gauge!(metric::TIER_BYTES, "executor" => executor, "table" => table, "tier" => tier)
                .set(metric::number(usize::try_from(bytes).unwrap_or(usize::MAX)));
        }
    }
}

impl Drop for Gauges {
    fn drop(&mut self) {
        self.set(0, 0);
    }
}

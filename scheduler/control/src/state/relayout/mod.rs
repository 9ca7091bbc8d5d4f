//! A relayout gives a table other partitions while it is in use.
//!
//! ```text
//!   Waiting ─Begin─► Copying ─► CatchingUp ─Close─► Closing ─Swap─► Done
//!                       ▲            ▲─────Reopen──────┘
//!                       └─ Begin, from any of these, starts over with a new copy
//! ```
//!
//! The new partitions belong to a hidden table, the *copy*, so placement, writes and journals treat them like any others.
//! The swap raises the table's `schema_version`, which outdates all plans, routes and reads of the old layout.
mod former;
mod swap;
#[cfg(test)]
pub(super) mod tests;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_core::{
    durability::DURABILITY,
    error::{Error, Result},
    ids::{PartitionId, TableId},
    partition::PartitionSpec,
    table_options::{INDEXES, TableOptions, cold::is_of_cold_tier, index_list},
};
use serde::{Deserialize, Serialize};

pub(super) use self::former::LayoutChange;
use super::{
    CONSTRAINTS, ClusterState, GENERATION, NewPartition, Outcome, Partitions, SnapshotPart, Table, TableName,
    apply::Applied, statistics::empty_columns,
};

/// How long commits are held for the last round. With its second run, a write then waits less than 2 s.
pub const MAX_HOLD: Duration = Duration::from_millis(HOLD_MS);
const HOLD_MS: u64 = 1200;
/// Begin the schemas of the hidden tables. The ID of their table follows.
pub(super) const COPY_SCHEMA: &str = "__ancho_relayout_";
const FORMER_SCHEMA: &str = "__ancho_former_";

/// The latest relayout of a table.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Relayout {
    /// The revision that requested it.
    pub id: u64,
    pub spec: PartitionSpec,
    /// No statement asked for it.
    pub automatic: bool,
    pub phase: RelayoutPhase,
    /// When the phase began, in milliseconds since the epoch.
    pub changed_ms: u64,
    /// Each attempt has its own, which fences the leaders of earlier ones.
    pub copy: Option<TableId>,
    pub rows_copied: u64,
    pub rounds: u64,
    pub restarts: u64,
    /// Why it failed, or last started over.
    pub error: Option<super::Refusal>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RelayoutPhase {
    Waiting,
    Copying,
    CatchingUp,
    Closing,
    Done,
    Failed,
    Cancelled,
}

/// A command about layouts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RelayoutChange {
    /// Queues a relayout. One that a statement asks for replaces an automatic one.
    Request {
        table: TableId,
        schema_version: u64,
        spec: PartitionSpec,
        automatic: bool,
    },
    Cancel {
        table: TableId,
    },
    /// Creates the copy. The outcome has its ID.
    Begin {
        table: TableId,
        job: u64,
        schema_version: u64,
        partitions: Vec<NewPartition>,
    },
    /// Drops the copy. Unless that is final, the relayout waits for its next attempt.
    Abort {
        table: TableId,
        job: u64,
        error: super::Refusal,
        is_final: bool,
    },
    /// Refused unless this is the copy of the current attempt.
    Advance {
        copy: TableId,
        step: RelayoutStep,
    },
    /// Takes former layouts from their executors.
    Release {
        tables: Vec<TableId>,
    },
    /// As `EnsurePartitions`, for keys that were computed under this version of the table's definition.
    AddPartitions {
        table: TableId,
        schema_version: u64,
        partitions: Vec<NewPartition>,
    },
    /// Adds numbered partitions to a keyless table. Its rows and its `schema_version` stay, so nothing under way is
    /// outdated. Skipped if the table has changed its layout since, or is about to.
    Grow {
        table: TableId,
        schema_version: u64,
        spec: PartitionSpec,
        partitions: Vec<NewPartition>,
    },
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RelayoutStep {
    Copied {
        rows: u64,
    },
    /// Also ends a hold.
    CatchUp {
        rounds: u64,
    },
    /// Gives the copy an index, which the table does not take over.
    Index {
        column: String,
    },
    /// Holds the table's commits for [`MAX_HOLD`].
    Close,
    /// The copy has the rows of this version of the table. The outcome is `Outdated` if it is too late for that.
    Swap {
        version: u64,
        /// What was uploaded beside the table's snapshots.
        uploaded: BTreeMap<PartitionId, SnapshotPart>,
    },
}

impl RelayoutPhase {
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Copying => "copying",
            Self::CatchingUp => "catching_up",
            Self::Closing => "closing",
            Self::Done => "done",
            Self::Failed => "failed",
            Self::Cancelled => "cancelled",
        }
    }
}

impl Relayout {
    /// It waits or runs.
    #[must_use]
    pub fn is_active(&self) -> bool {
        !matches!(self.phase, RelayoutPhase::Done | RelayoutPhase::Failed | RelayoutPhase::Cancelled)
    }
}

impl Table {
    /// It holds the future partitions of another table.
    #[must_use]
    pub fn is_relayout_copy(&self) -> bool {
        self.name.schema.starts_with(COPY_SCHEMA)
    }

    /// It holds the partitions that another table had before a swap.
    #[must_use]
    pub fn is_former_layout(&self) -> bool {
        self.name.schema.starts_with(FORMER_SCHEMA)
    }

    /// That other table.
    #[must_use]
    pub fn layout_owner(&self) -> Option<TableId> {
        let schema = &self.name.schema;
        schema.strip_prefix(COPY_SCHEMA).or_else(|| schema.strip_prefix(FORMER_SCHEMA))?.parse().ok().map(TableId)
    }

    /// Whether its columns and options are still those that a copy was made with.
    #[must_use]
    pub fn is_defined_as(&self, copy: &Self) -> bool {
        (self.schema_version, self.params_version) == (copy.schema_version, copy.params_version)
    }

    fn hidden_name(&self, prefix: &str) -> TableName {
        TableName { schema: format!("{prefix}{}", self.id), table: self.name.table.clone() }
    }

    /// Refuses partition keys that may be of another layout.
    ///
    /// # Errors
    /// `StaleRoute`.
    pub fn check_routed_at(&self, schema_version: u64) -> Result<()> {
        if self.schema_version == schema_version {
            return Ok(());
        }
        Err(Error::stale_route(format!(
            "the columns or the partitioning of table {} were changed while rows were written; run the statement again",
            self.name
        )))
    }
}

impl ClusterState {
    /// The latest relayout of each table.
    pub fn relayouts(&self) -> impl Iterator<Item = (TableId, &Relayout)> {
        self.relayouts.iter().map(|(table, job)| (*table, job))
    }

    #[must_use]
    pub fn relayout(&self, table: TableId) -> Option<&Relayout> {
        self.relayouts.get(&table)
    }

    /// Whether a table is the source or the copy of a running relayout.
    #[must_use]
    pub fn is_in_relayout(&self, table: &Table) -> bool {
        table.is_relayout_copy()
            || self.relayout(table.id).is_some_and(|job| job.is_active() && job.phase != RelayoutPhase::Waiting)
    }

    /// For how much longer the commits of a table are held. The hold ends by itself, since its leader may die.
    #[must_use]
    pub fn commit_hold(&self, table: TableId, now_ms: u64) -> Option<Duration> {
        let job = self.relayout(table).filter(|job| job.phase == RelayoutPhase::Closing)?;
        let passed = now_ms.abs_diff(job.changed_ms);
        (passed < HOLD_MS).then(|| Duration::from_millis(HOLD_MS - passed))
    }

    pub(super) fn change_relayout(&mut self, change: RelayoutChange, now_ms: u64) -> Applied {
        match change {
            RelayoutChange::Request { table, schema_version, spec, automatic } => {
                self.existing_table(table)?.check_routed_at(schema_version)?;
                self.request_relayout(table, spec, automatic, now_ms)?;
            }
            RelayoutChange::Cancel { table } => {
                let name = &self.existing_table(table)?.name;
                if !self.relayout(table).is_some_and(Relayout::is_active) {
                    return Err(Error::not_found(format!("table {name} is not being repartitioned")));
                }
                self.drop_copy(table);
                self.enter_phase(table, RelayoutPhase::Cancelled, now_ms, |_| ());
            }
            RelayoutChange::Begin { table, job, schema_version, partitions } => {
                let spec = self.active_relayout(table, job)?.spec.clone();
                let source = Arc::clone(self.existing_table(table)?);
                source.check_routed_at(schema_version)?;
                self.drop_copy(table);
                let id = self.create_copy(&source, spec, partitions);
                self.enter_phase(table, RelayoutPhase::Copying, now_ms, |job| {
                    job.restarts += u64::from(job.copy.replace(id).is_some());
                    (job.rows_copied, job.rounds) = (0, 0);
                });
                return Ok(Outcome::Table { id, created: true });
            }
            RelayoutChange::Abort { table, job, error, is_final } => {
                self.active_relayout(table, job)?;
                self.drop_copy(table);
                let phase = if is_final { RelayoutPhase::Failed } else { RelayoutPhase::Waiting };
                self.enter_phase(table, phase, now_ms, |job| job.error = Some(error));
            }
            RelayoutChange::Advance { copy, step } => return self.advance_relayout(copy, step, now_ms),
            RelayoutChange::Release { tables } => tables.into_iter().for_each(|id| self.release_layout(id)),
            RelayoutChange::AddPartitions { table, schema_version, partitions } => {
                self.existing_table(table)?.check_routed_at(schema_version)?;
                return self.ensure_partitions(table, partitions);
            }
            RelayoutChange::Grow { table, schema_version, spec, partitions } => {
                self.grow(table, schema_version, spec, partitions)?;
            }
        }
        Ok(Outcome::Done)
    }

    fn request_relayout(&mut self, id: TableId, spec: PartitionSpec, automatic: bool, now_ms: u64) -> Result<()> {
        let table = self.existing_table(id)?;
        if table.load.is_some() {
            return Err(super::lookup::still_loading(table));
        }
        if let Some(job) = self.relayout(id).filter(|job| job.is_active()) {
            if job.spec == spec {
                return Ok(());
            }
            if automatic || !job.automatic {
                return Err(Error::already_exists(format!(
                    "table {0} is being repartitioned; wait for that, or run ALTER TABLE {0} CANCEL PARTITION BY",
                    table.name
                )));
            }
        }
        let phase = if table.partition_spec == spec { RelayoutPhase::Done } else { RelayoutPhase::Waiting };
        self.drop_copy(id);
        let job = Relayout {
            id: self.revision,
            spec,
            automatic,
            phase,
            changed_ms: now_ms,
            copy: None,
            rows_copied: 0,
            rounds: 0,
            restarts: 0,
            error: None,
        };
        self.relayouts.insert(id, job);
        Ok(())
    }

    fn active_relayout(&self, table: TableId, id: u64) -> Result<&Relayout> {
        let job = self.relayout(table).filter(|job| job.id == id && job.is_active());
        job.ok_or_else(|| Error::not_found(format!("relayout {id} has ended")))
    }

    fn create_copy(&mut self, source: &Table, spec: PartitionSpec, partitions: Vec<NewPartition>) -> TableId {
        let mut params = source.params.clone();
        // Its rows are checked and computed already. Cold files would land in the directory of the wrong table.
        params.retain(|name, _| ![CONSTRAINTS, GENERATION].contains(&name.as_str()) && !is_of_cold_tier(name));
        params.insert(DURABILITY.to_owned(), source.durability().as_str().to_owned());
        self.next_table += 1;
        let id = TableId(self.next_table);
        let mut copy = Table {
            id,
            name: source.hidden_name(COPY_SCHEMA),
            partition_spec: spec,
            params,
            dataset: None,
            version: 0,
            alterations: Vec::new(),
            partitions: Partitions::new(),
            columns: empty_columns(&source.schema.0),
            ..source.clone()
        };
        for partition in partitions {
            self.add_partition(&mut copy, partition);
        }
        self.tables.insert(id, Arc::new(copy));
        id
    }

    fn advance_relayout(&mut self, copy: TableId, step: RelayoutStep, now_ms: u64) -> Applied {
        let copy = Arc::clone(self.existing_table(copy)?);
        let table = copy.layout_owner().filter(|_| copy.is_relayout_copy());
        let table = table.ok_or_else(|| Error::internal(format!("table {} is no copy of a relayout", copy.name)))?;
        match step {
            RelayoutStep::Copied { rows } => {
                if let Some(job) = self.relayouts.get_mut(&table) {
                    job.rows_copied = rows;
                }
            }
            RelayoutStep::CatchUp { rounds } => self.enter_phase(table, RelayoutPhase::CatchingUp, now_ms, |job| {
                (job.rounds, job.rows_copied) = (rounds, copy.rows());
            }),
            RelayoutStep::Index { column } => {
                let (mut indexes, own) = (TableOptions::parse(&copy.params).indexes, vec![column]);
                indexes.retain(|index| *index != own);
                // Of equally wide indexes, a scan uses the first.
                indexes.insert(0, own);
                if let Some(copy) = self.tables.get_mut(&copy.id).map(Arc::make_mut) {
                    copy.params.insert(INDEXES.to_owned(), index_list(&indexes));
                }
            }
            RelayoutStep::Close => self.enter_phase(table, RelayoutPhase::Closing, now_ms, |_| ()),
            RelayoutStep::Swap { version, uploaded } => return self.swap(table, &copy, version, uploaded, now_ms),
        }
        Ok(Outcome::Done)
    }

    fn enter_phase(&mut self, table: TableId, phase: RelayoutPhase, now_ms: u64, change: impl FnOnce(&mut Relayout)) {
        if let Some(job) = self.relayouts.get_mut(&table) {
            (job.phase, job.changed_ms) = (phase, now_ms);
            change(job);
        }
    }

    fn drop_copy(&mut self, table: TableId) {
        if let Some(copy) = self.relayout(table).and_then(|job| job.copy) {
            self.remove_table(copy);
        }
    }

    /// For a table that is dropped.
    pub(super) fn forget_relayout(&mut self, table: TableId) {
        self.drop_copy(table);
        self.relayouts.remove(&table);
    }
}

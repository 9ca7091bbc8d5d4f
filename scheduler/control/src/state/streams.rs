//! What change streams need besides their positions: copies that catch up unseen, columns that follow the source's, and
//! a status that every scheduler can show.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    alter::ColumnChange,
    error::Error,
    ids::{TableId, WriteId},
};
use serde::{Deserialize, Serialize};

use super::{
    apply::Applied,
    cluster::{ClusterState, Table},
    command::{Command, Outcome},
    positions::PositionUpdate,
};

/// A scheduler with streams reports at least this often.
pub const REPORT_EVERY_MS: u64 = 10_000;
/// After so long without a report, nothing says that its streams are still followed.
const SILENCE_MS: u64 = 15_000;
/// A smaller lag is not reported, so a stream that keeps up adds nothing to the reports.
pub const REPORTED_LAG_MS: u64 = 2000;

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StreamChange {
    /// Applies a commit, or a move of positions, that concerns tables which are being loaded.
    WithCopies { command: Box<Command>, copies: Copies },
    /// Changes the columns of a dataset and moves its position, both or neither.
    Alter { schema_version: u64, changes: Vec<(WriteId, ColumnChange)>, position: PositionUpdate },
    /// What has changed since the scheduler's last report.
    Report { scheduler: u64, tables: BTreeMap<TableId, StreamStatus>, log_bytes: BTreeMap<String, u64> },
}

/// The tables of a commit that are being loaded.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copies {
    /// Their loads go on.
    pub hidden: Vec<TableId>,
    /// Their loads end with the commit.
    pub shown: Vec<TableId>,
}

/// What a stream's scheduler has measured.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StreamStatus {
    pub scheduler: u64,
    /// The time of the oldest change that may not be visible.
    pub behind_since_ms: Option<u64>,
    /// The other datasets of its source do not wait for it.
    pub commits_apart: bool,
    /// Its lag is above the dataset's limit.
    pub is_overdue: bool,
    /// The name of the source's log.
    pub log: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct StreamReports {
    tables: BTreeMap<TableId, StreamStatus>,
    /// What the source keeps of each log.
    log_bytes: BTreeMap<String, u64>,
    /// When each scheduler last reported.
    reported_ms: BTreeMap<u64, u64>,
}

impl StreamReports {
    pub(crate) fn is_empty(&self) -> bool {
        self.tables.is_empty()
    }
}

impl Copies {
    /// The command that applies a commit to these tables too.
    #[must_use]
    pub fn around(&self, command: Command) -> Command {
        if self.hidden.is_empty() && self.shown.is_empty() {
            return command;
        }
        Command::Streams(Box::new(StreamChange::WithCopies { command: Box::new(command), copies: self.clone() }))
    }
}

impl StreamChange {
    /// The commit that it wraps.
    pub(crate) fn commit(&self) -> Option<&Command> {
        if let Self::WithCopies { command, .. } = self { Some(command) } else { None }
    }
}

impl ClusterState {
    #[must_use]
    pub fn stream_status(&self, table: TableId) -> Option<&StreamStatus> {
        self.stream_reports.tables.get(&table)
    }

    #[must_use]
    pub fn streams_reported_ms(&self, scheduler: u64) -> Option<u64> {
        self.stream_reports.reported_ms.get(&scheduler).copied()
    }

    /// How much of its log the source of a table keeps for this cluster.
    #[must_use]
    pub fn source_log_bytes(&self, table: TableId) -> Option<u64> {
        self.stream_reports.log_bytes.get(self.stream_status(table)?.log.as_ref()?).copied()
    }

    /// The time of the oldest change that may not be visible; `None` while the stream keeps up.
    #[must_use]
    pub fn stream_behind_since_ms(&self, table: &Table, now_ms: u64) -> Option<u64> {
        let Some(status) = self.stream_status(table.id) else {
            // Cluster version 2 has no reports.
            let has_no_reports = self.stream_reports.is_empty();
            return self.refresh_state(&table.name.to_string())?.behind_since_ms.filter(|_| has_no_reports);
        };
        let reported = self.streams_reported_ms(status.scheduler);
        status.behind_since_ms.or(reported.filter(|at| now_ms.saturating_sub(*at) > SILENCE_MS))
    }

    /// Why a dataset needs attention.
    #[must_use]
    pub fn dataset_error(&self, table: &Table) -> Option<String> {
        let mut causes: Vec<&str> =
            self.troubles.get(&table.name.to_string()).map(String::as_str).into_iter().collect();
        let status = self.stream_status(table.id);
        if status.is_some_and(|status| status.commits_apart) {
            causes.push("it commits apart from the other datasets of its source until it has caught up");
        }
        if status.is_some_and(|status| status.is_overdue) {
            causes.push("its lag is above `changes_max_lag`");
        }
        (!causes.is_empty()).then(|| causes.join("; "))
    }

    pub(super) fn change_streams(&mut self, change: StreamChange, now_ms: u64) -> Applied {
        // On a copy, since a later step may be refused.
        let mut next = self.clone();
        let outcome = match change {
            StreamChange::WithCopies { command, copies } => next.commit_with_copies(*command, &copies, now_ms)?,
            StreamChange::Alter { schema_version, changes, position } => {
                next.alter_dataset(position.table, schema_version, changes, now_ms)?;
                next.set_positions(vec![position])?
            }
            StreamChange::Report { scheduler, tables, log_bytes } => {
                next.report_streams(scheduler, tables, log_bytes, now_ms);
                Outcome::Done
            }
        };
        if matches!(outcome, Outcome::Done | Outcome::Committed { .. }) {
            *self = next;
        }
        Ok(outcome)
    }

    fn commit_with_copies(&mut self, command: Command, copies: &Copies, now_ms: u64) -> Applied {
        let (mut loads, awaited) = (Vec::new(), self.awaited.clone());
        for id in copies.hidden.iter().chain(&copies.shown) {
            loads.push((*id, self.streamed_table(*id)?.load.take()));
        }
        let outcome = self.execute(command, now_ms)?;
        self.awaited = awaited;
        for (id, load) in loads {
            self.streamed_table(id)?.load = load;
        }
        for id in &copies.shown {
            let table = Arc::clone(self.existing_table(*id)?);
            if let Some(replaced) = self.replaced_by(&table)? {
                self.inherit_comments(replaced, *id);
                self.retire_table(replaced);
            }
            self.streamed_table(*id)?.load = None;
            self.awaited.remove(&table.name.to_string());
        }
        Ok(outcome)
    }

    fn alter_dataset(
        &mut self,
        id: TableId,
        schema_version: u64,
        changes: Vec<(WriteId, ColumnChange)>,
        now_ms: u64,
    ) -> Result<(), Error> {
        // Only statements are refused for datasets and loads.
        let table = self.streamed_table(id)?;
        let kept = (table.dataset.take(), table.load.take());
        for (version, (write_id, change)) in (schema_version..).zip(changes) {
            self.alter_columns(id, version, change, write_id, now_ms)?;
        }
        let table = self.streamed_table(id)?;
        (table.dataset, table.load) = kept;
        Ok(())
    }

    fn report_streams(
        &mut self,
        scheduler: u64,
        tables: BTreeMap<TableId, StreamStatus>,
        log_bytes: BTreeMap<String, u64>,
        now_ms: u64,
    ) {
        let reports = Arc::make_mut(&mut self.stream_reports);
        reports.tables.extend(tables);
        reports.tables.retain(|id, _| self.tables.contains_key(id));
        reports.log_bytes.extend(log_bytes);
        reports.log_bytes.retain(|log, _| reports.tables.values().any(|status| status.log.as_ref() == Some(log)));
        reports.reported_ms.insert(scheduler, now_ms);
        reports.reported_ms.retain(|id, _| reports.tables.values().any(|status| status.scheduler == *id));
    }

    fn streamed_table(&mut self, id: TableId) -> Result<&mut Table, Error> {
        let gone = || Error::conflict(format!("table with id {id} was dropped or replaced meanwhile"));
        self.tables.get_mut(&id).map(Arc::make_mut).ok_or_else(gone)
    }
}

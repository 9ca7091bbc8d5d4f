//! Former versions of a table, as far as its partitions or the commit log remember their commits.
use std::{cell::LazyCell, sync::Arc, time::Duration};

use ancho_core::error::Error;
use arrow::datatypes::SchemaRef;

use super::{
    cluster::{ClusterState, ColumnSummary, CommitRecord, Partition, Table},
    commit_log::CommitLog,
    writes::KEEP_COMMITS,
};

impl ClusterState {
    /// As [`Table::version_at`], also beyond the commits that partitions remember.
    ///
    /// # Errors
    /// As there.
    pub fn table_version_at(&self, table: &Table, at_ms: u64) -> Result<u64, Error> {
        let remembered = table.version_at(at_ms);
        match self.commit_log.version_at(table, at_ms) {
            Some(logged) => Ok(logged.max(remembered.unwrap_or(0))),
            None => remembered,
        }
    }

    /// As [`Table::as_of`], also beyond the commits that partitions remember. Such a partition lists no commits.
    ///
    /// # Errors
    /// As there.
    pub fn table_as_of(&self, table: &Table, version: u64, now_ms: u64, retention: Duration) -> Result<Table, Error> {
        table.former(version, now_ms, retention, &self.commit_log)
    }
}

impl Table {
    /// The version that was current at a time, in milliseconds since the epoch.
    ///
    /// # Errors
    /// `NotFound`: the time is before the first commit, or before those that are remembered.
    pub fn version_at(&self, at_ms: u64) -> Result<u64, Error> {
        let known =
            || self.partitions.values().flat_map(|partition| &partition.commits).filter(|c| c.table_version > 0);
        let found = known().filter(|commit| commit.at_ms <= at_ms).map(|commit| commit.table_version).max();
        found.ok_or_else(|| {
            let oldest = known().map(|commit| commit.table_version).min();
            let oldest = oldest.map_or_else(String::new, |version| format!("; its oldest known version is {version}"));
            Error::not_found(format!("table {} had no version at that time{oldest}", self.name))
        })
    }

    /// The table as it was at a version, for reading. Owners keep what was superseded for `retention`.
    ///
    /// # Errors
    /// `NotFound`: there is no such version yet, it is not remembered any more, or owners need not have it any more.
    pub fn as_of(&self, version: u64, now_ms: u64, retention: Duration) -> Result<Self, Error> {
        self.former(version, now_ms, retention, &CommitLog::default())
    }

    /// Its columns at a version.
    ///
    /// # Errors
    /// `NotFound` if they are not remembered.
    pub fn schema_at(&self, version: u64) -> Result<SchemaRef, Error> {
        match self.alterations.iter().position(|alteration| alteration.version > version) {
            None => Ok(Arc::clone(&self.schema.0)),
            Some(0) if self.alterations.len() >= KEEP_COMMITS => Err(Error::not_found(format!(
                "version {version} of table {} has expired: its columns were changed {KEEP_COMMITS} times since",
                self.name
            ))),
            Some(next) => Ok(Arc::clone(&self.alterations[next].before.0)),
        }
    }

    fn former(&self, version: u64, now_ms: u64, retention: Duration, log: &CommitLog) -> Result<Self, Error> {
        if version > self.version {
            return Err(Error::not_found(format!(
                "table {} has no version {version} yet; its newest is {}",
                self.name, self.version
            )));
        }
        let expired = |limit: &str| {
            Error::not_found(format!(
                "version {version} of table {} has expired; former versions are kept for {} seconds{limit}",
                self.name,
                retention.as_secs()
            ))
        };
        let kept = |at_ms: u64| u128::from(now_ms.saturating_sub(at_ms)) < retention.as_millis();
        let unknown = || match log.complete_after_ms() {
            None => expired(&format!(", and for at most the last {KEEP_COMMITS} commits of a partition")),
            Some(at_ms) if kept(at_ms) => expired(&format!(
                ", but the cluster's history of commits reaches back only {} seconds at present",
                now_ms.saturating_sub(at_ms) / 1000
            )),
            Some(_) => expired(""),
        };
        let mut table = self.clone();
        // Changes that are not remembered may lie between that version and the first that is.
        let forgotten = self.schema_version > self.alterations.len() as u64 && self.alterations.len() >= KEEP_COMMITS;
        if let Some(next) = self.alterations.iter().find(|alteration| alteration.version > version) {
            if forgotten && self.alterations.first().is_some_and(|first| first.version == next.version) {
                return Err(expired(&format!(", and for at most the last {KEEP_COMMITS} changes of columns")));
            }
            table.schema = next.before.clone();
            for later in self.alterations.iter().rev().take_while(|alteration| alteration.version > version) {
                for part in later.change.parts().iter().rev() {
                    if let ancho_core::alter::ColumnChange::Rename { name, to } = part {
                        table.partition_spec.rename_column(to, name);
                    }
                }
            }
        }
        let columns = vec![ColumnSummary::default(); table.schema.0.fields().len()];
        let logged = LazyCell::new(|| log.after(self, version));
        for partition in table.partitions.values_mut() {
            let superseded_ms = match partition.go_back(version) {
                Some(next) => next.map(|next| next.at_ms),
                None => {
                    let later = (*logged).as_ref().and_then(|all| all.get(&partition.id)).ok_or_else(unknown)?;
                    partition.version = partition.version.checked_sub(later.commits).ok_or_else(unknown)?;
                    partition.commits.clear();
                    Some(later.first_ms)
                }
            };
            if !superseded_ms.is_none_or(kept) {
                return Err(expired(""));
            }
            partition.columns.clone_from(&columns);
        }
        table.columns = columns;
        table.version = version;
        Ok(table)
    }
}

impl Partition {
    /// Goes back to the last commit up to a version of the table. Answers the one after it, if there is one; nothing if what
    /// was before is not remembered.
    fn go_back(&mut self, table_version: u64) -> Option<Option<CommitRecord>> {
        let later = self.commits.iter().position(|commit| commit.table_version > table_version);
        let Some(later) = later else { return Some(None) };
        let next = self.commits[later];
        if later == 0 && next.version > 1 {
            return None;
        }
        self.commits.truncate(later);
        self.version = self.commits.last().map_or(0, |commit| commit.version);
        Some(Some(next))
    }
}

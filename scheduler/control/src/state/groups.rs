//! Group commit: one write that answers several requests.
use std::collections::BTreeSet;

use ancho_core::error::Error;

use super::{
    apply::Applied,
    cluster::ClusterState,
    command::{Command, Outcome, WriteRequest},
};

impl ClusterState {
    /// Commits a write for all its requests or for none.
    pub(super) fn commit_group(&mut self, requests: Vec<WriteRequest>, command: Command, now_ms: u64) -> Applied {
        let Command::CommitWrite { table, write_id, parts, request: None, .. } = &command else {
            return Err(Error::internal("a group commits one write that has no request of its own"));
        };
        let (table, write_id) = (*table, *write_id);
        let (mut seen, mut overlapping) = (BTreeSet::new(), Vec::new());
        for request in &requests {
            let known = self.written.find(&request.id);
            if known.is_some_and(|record| record.write_id == Some(write_id)) {
                let parts = self.tables.get(&table).and_then(|table| self.committed_before(table, write_id, parts));
                let rows = requests.iter().map(|request| request.rows).fold(0, u64::saturating_add);
                return Ok(parts.map_or(Outcome::Repeated { rows }, |parts| Outcome::Committed { parts }));
            }
            if known.is_some() || !seen.insert(request.id.as_str()) {
                overlapping.push(request.id.clone());
            }
        }
        if !overlapping.is_empty() {
            return Ok(Outcome::Overlaps { requests: overlapping });
        }
        let outcome = self.execute(command, now_ms)?;
        if matches!(outcome, Outcome::Committed { .. }) {
            for request in requests {
                self.note_written(request, table, write_id, now_ms);
            }
        }
        Ok(outcome)
    }
}

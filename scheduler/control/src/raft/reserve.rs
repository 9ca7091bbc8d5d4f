//! Disk space that a scheduler keeps for its log, since it must stop when an append fails.
//!
//! Half of the reserve is occupied by a ballast file, which is given back when the disk fills up. The scheduler then takes
//! no new rows or tables, so that the space lasts for elections, executors and deletes.
use std::{
    fs::File,
    path::{Path, PathBuf},
    sync::Arc,
};

use ancho_core::{
    disk::{Disk, occupy},
    error::{Error, Result},
};
use parking_lot::Mutex;

use crate::state::Command;

const BALLAST_BYTES: u64 = 8 << 20;
/// On a small disk the ballast is this part of it, so that the reserve is no larger than an executor's.
const BALLAST_SHARE: u64 = 40;

/// Belongs to the thread that writes the log.
pub(super) struct Reserve {
    dir: PathBuf,
    ballast: Option<(File, u64)>,
    /// The last measurement. The ballast counts as free.
    pub(super) disk: Arc<Mutex<Option<Disk>>>,
}

impl Reserve {
    pub(super) fn new(dir: &Path) -> Self {
        Self { dir: dir.to_owned(), ballast: None, disk: Arc::default() }
    }

    /// Measures the disk, and takes or releases the ballast.
    pub(super) fn adjust(&mut self) {
        let Ok(mut disk) = Disk::of(&self.dir, 0) else { return };
        let bytes = BALLAST_BYTES.min(disk.total_bytes / BALLAST_SHARE);
        disk.reserve_bytes = 2 * bytes;
        disk.free_bytes = disk.free_bytes.saturating_add(self.ballast.as_ref().map_or(0, |(_, held)| *held));
        let was_full = self.disk.lock().replace(disk).map(|former| former.is_full());
        if was_full == Some(disk.is_full()) {
            return;
        }
        if disk.is_full() {
            self.ballast = None;
            tracing::error!(dir = %self.dir.display(), "the disk is full; this scheduler takes no new rows or tables");
            return;
        }
        match occupy(&self.dir.join("ballast"), bytes) {
            Ok(file) => self.ballast = Some((file, bytes)),
            Err(error) => tracing::warn!(%error, "cannot reserve disk space for the log"),
        }
    }
}

/// Refuses new rows and tables on a scheduler whose disk is full.
pub(super) fn check(scheduler: u64, disk: Option<Disk>, command: &Command) -> Result<()> {
    let Some(disk) = disk.filter(|disk| disk.is_full() && adds_data(command)) else { return Ok(()) };
    Err(Error::exhausted(format!(
        "the disk of scheduler {scheduler} is full: {} bytes are free, and it keeps {} for its log; free some space \
         there or use another scheduler; reads and deletes go on",
        disk.free_bytes, disk.reserve_bytes
    )))
}

fn adds_data(command: &Command) -> bool {
    match command {
        Command::Named { command, .. }
        | Command::WithPositions { command, .. }
        | Command::WithReads { command, .. }
        | Command::Owned { command, .. }
        | Command::WithOutbox { command, .. }
        | Command::WithLocks { command, .. }
        | Command::CommitGroup { command, .. }
        | Command::InRefresh { command, .. } => adds_data(command),
        Command::CommitWrite { parts, .. } => parts.iter().any(|part| part.rows > 0),
        Command::CommitTransaction { parts, .. } | Command::CommitDefinitions { parts, .. } => {
            parts.iter().any(|part| part.staged.rows > 0)
        }
        Command::Streams(change) => change.commit().is_some_and(adds_data),
        Command::CreateTable(_) => true,
        _ => false,
    }
}

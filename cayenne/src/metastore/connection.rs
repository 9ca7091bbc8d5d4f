//! The connection of a metastore: opened when it is needed, and closed when the [pool](super::pool) needs its place.

use std::fs::File;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use rusqlite::config::DbConfig;
use rusqlite::{Connection, ErrorCode, OpenFlags};

use super::pool::{KeptLog, Permit};
use super::{Metastore, SyncGroup, refused, setting};
use crate::descriptors::directory_lock::FileIdentity;
use crate::descriptors::limit::shortage;
use crate::error::{Error, Result};
use crate::format::layout;
use crate::options::metastore::MetastoreTuning;

/// Statements that stay compiled: those of a write's whole life.
const CACHED_STATEMENTS: usize = 32;
/// How often SQLite must fail to open a file while descriptors are left, before that is put down to the file. Other threads
/// may have closed some in between.
const ATTEMPTS: usize = 8;

/// A connection with what it holds, in the order in which they are given up.
pub(super) struct Open {
    pub(super) connection: Connection,
    _log: Option<HeldLog>,
    /// `None` for a metastore in memory or one that is only read, which stay open.
    pub(super) permit: Option<Permit>,
}

impl Open {
    pub(super) fn in_memory(connection: Connection) -> Self {
        Self { connection, _log: None, permit: None }
    }
}

/// The sync group has a descriptor of the log until this is dropped, so that a commit never lacks one for its sync.
struct HeldLog(Arc<SyncGroup>);

impl Drop for HeldLog {
    fn drop(&mut self) {
        self.0.hold(None);
    }
}

impl Metastore {
    /// The connection, which is opened if it was closed. Blocks.
    pub(crate) fn connection(&self) -> Result<&Connection> {
        let open = match self.open.get() {
            Some(open) => open,
            None => {
                let opened = self.connect()?;
                self.open.get_or_init(|| opened)
            }
        };
        if let Some(permit) = &open.permit {
            permit.touch();
        }
        Ok(&open.connection)
    }

    /// Whether it holds no descriptor.
    pub(crate) fn is_idle(&self) -> bool {
        self.open.get().is_none()
    }

    /// Whether it is idle, and the database at its path is not the one that it had open, or was found to lack commits.
    pub(crate) fn is_replaced(&self) -> bool {
        let Some(known) = self.database.filter(|_| self.is_idle() && !self.closed) else { return false };
        if self.lacks_commits.get() {
            return true;
        }
        match std::fs::metadata(self.dir.join(layout::METASTORE)) {
            Ok(found) => FileIdentity::of(&found) != known,
            Err(error) => error.kind() == ErrorKind::NotFound,
        }
    }

    /// Gives up the connection until it is needed again, and answers whether there was one. Commits that are not durable yet
    /// stay in the log, where their sync finds them, or SQLite writes them into the database and syncs that.
    pub(crate) fn close_idle(&mut self) -> bool {
        let Some(open) = self.open.take() else { return false };
        self.closed_at = newest_generation(&open.connection).ok().or(self.closed_at);
        let bytes = std::fs::metadata(self.dir.join(layout::METASTORE_LOG)).map_or(0, |log| log.len());
        let keep = || open.connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, true).is_ok();
        // A commit that failed may be whole in the log, and would be recovered from it.
        self.kept_log.set(KeptLog::admit(bytes).filter(|_| !self.commit_failed && keep()));
        true
    }

    /// Lets go of the database, after the log of an open one was written into it. Everything fails afterwards.
    pub(crate) fn close(&mut self) {
        self.closed = true;
        self.open.take();
        self.kept_log.set(None);
    }

    fn connect(&self) -> Result<Open> {
        if self.closed {
            return Err(Error::Closed { place: Arc::clone(&self.place) });
        }
        let log = self.dir.join(layout::METASTORE_LOG);
        let permit = (!self.read_only).then(|| Permit::acquire(self.shared.clone(), log.clone()));
        if self.is_replaced() {
            return Err(self.damaged(format!("{} is gone or was replaced", layout::METASTORE)));
        }
        let connection = open_database(&self.dir, self.read_only)?;
        // Without the log that was kept it is a sound database of an earlier time, and the next commit would hide the gap.
        if let Some(expected) = self.closed_at
            && newest_generation(&connection).map_err(self.failed("read versions"))? < expected
        {
            self.lacks_commits.set(true);
            return Err(self.damaged(format!("commits are missing: {} was removed or replaced", layout::METASTORE_LOG)));
        }
        let held = match permit.as_ref().map(|_| File::open(&log)) {
            Some(Ok(file)) => {
                self.log.hold(Some(file));
                Some(HeldLog(Arc::clone(&self.log)))
            }
            Some(Err(source)) if source.kind() != ErrorKind::NotFound => return Err(Error::io("open", log, source)),
            _ => None,
        };
        let open = Open { connection, _log: held, permit };
        self.apply_tuning(&open, &self.tuning.get())?;
        self.kept_log.set(None);
        Ok(open)
    }
}

fn newest_generation(connection: &Connection) -> rusqlite::Result<i64> {
    let sql = "SELECT generation FROM versions ORDER BY version DESC LIMIT 1";
    connection.prepare_cached(sql)?.query_row([], |row| row.get(0))
}

fn open_database(dir: &Path, read_only: bool) -> Result<Connection> {
    const ACTION: &str = "open the database";
    let mut attempts = 1;
    let source = loop {
        let source = match open_once(dir, read_only, false) {
            Ok(connection) => return Ok(connection),
            Err(source) => source,
        };
        if source.sqlite_error_code() != Some(ErrorCode::CannotOpen) {
            break source;
        }
        if let Some(refusal) = shortage() {
            return Err(Error::io("open", dir.join(layout::METASTORE), refusal));
        }
        if attempts == ATTEMPTS {
            break source;
        }
        attempts += 1;
    };
    let code = source.sqlite_error_code();
    if read_only || !matches!(code, Some(ErrorCode::DiskFull | ErrorCode::SystemIoFailure | ErrorCode::CannotOpen)) {
        return Err(refused(ACTION, dir, source));
    }
    // With no room for the index of its log SQLite can still keep the index in memory.
    tracing::warn!(path = %dir.display(), error = %source, "the disk is full; the partition is opened all the same");
    open_once(dir, read_only, true).map_err(|source| refused(ACTION, dir, source))
}

/// Opens the database and reads from it once. `exclusive` keeps the index of the log in memory.
fn open_once(dir: &Path, read_only: bool, exclusive: bool) -> rusqlite::Result<Connection> {
    let access = if read_only { OpenFlags::SQLITE_OPEN_READ_ONLY } else { OpenFlags::SQLITE_OPEN_READ_WRITE };
    let flags = access | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags(dir.join(layout::METASTORE), flags)?;
    connection.busy_timeout(MetastoreTuning::default().busy_timeout)?;
    connection.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
    // Otherwise SQLite compiles some cached statements again for each bound value.
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true)?;
    if exclusive {
        connection.pragma_update(None, "locking_mode", "EXCLUSIVE")?;
    }
    if !read_only {
        connection.pragma_update(None, "journal_mode", "WAL")?;
        // Commits share syncs. `FAST` zeroes deleted content only in pages that are written anyway.
        connection
            .execute_batch("PRAGMA synchronous = NORMAL; PRAGMA foreign_keys = ON; PRAGMA secure_delete = FAST")?;
    }
    let _: i64 = setting(&connection, "format")?;
    Ok(connection)
}

//! The SQLite side of a partition: what exists, which version sees it, what is staged.
//!
//! What changes with time carries *generations*: a file or a deletion vector is part of generation `g` when
//! `added_generation <= g < removed_generation`; a staged file has no `added_generation`. A version is one row
//! of `versions` and names its newest generation. Publishing inserts a version with a new generation, replacing
//! files gives the current version a new one; either is one transaction, which is the commit point.
//!
//! Every call blocks; callers run it on a blocking thread.

mod change;
mod format;
mod read;
mod runs;
mod schemas;
mod statistics;
mod sync_group;
mod table_settings;
mod transfer;
mod upkeep;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arrow::datatypes::Schema;
use rusqlite::{Connection, OpenFlags, OptionalExtension, Transaction, TransactionBehavior, params};

use crate::error::{Error, Place, Result};
use crate::format::layout;
use crate::keys::encoder::KeyEncoding;
use crate::keys::spec::TableSettings;
use crate::options::PartitionIdentity;
use crate::options::metastore::MetastoreTuning;
use crate::state::records::Schemas;
use format::FORMAT;
use schemas::encode_schema;

pub(crate) use change::{Expired, NewWrite};
pub(crate) use schemas::decode_defaults;
pub(crate) use sync_group::{Committed, SyncGroup};

/// Statements that stay compiled: those of a write's whole life.
const CACHED_STATEMENTS: usize = 32;

/// An open metastore.
pub(crate) struct Metastore {
    connection: Connection,
    dir: PathBuf,
    place: Arc<Place>,
    schemas: Schemas,
    log: Arc<SyncGroup>,
    closed: bool,
}

impl Metastore {
    /// Writes the metastore of an empty partition, as [`new_database`] does.
    pub(crate) fn create(
        dir: &Path,
        in_memory: bool,
        identity: &PartitionIdentity,
        schema: &Schema,
        table: &TableSettings,
        encoding: Option<KeyEncoding>,
        now_ms: u64,
    ) -> Result<Option<Connection>> {
        let schema_ipc = encode_schema(schema)?;
        new_database(dir, in_memory, "create tables", |tx| {
            tx.execute_batch(format::TABLES)?;
            tx.execute_batch(format::DELETE_TABLES)?;
            tx.execute_batch(format::TAIL)?;
            {
                let mut set = tx.prepare("INSERT INTO settings (key, value) VALUES (?1, ?2)")?;
                set.execute(params!["format", FORMAT])?;
                set.execute(params!["table", identity.table])?;
                set.execute(params!["partition", identity.partition])?;
                set.execute(params!["partition_id", identity.partition_id.to_string()])?;
                for (key, value) in table_settings::to_rows(table) {
                    set.execute(params![key, value])?;
                }
                if let Some(encoding) = encoding {
                    set.execute(params![table_settings::KEY_ENCODING, encoding.id()])?;
                }
            }
            tx.execute("INSERT INTO schemas (schema_id, arrow_ipc) VALUES (1, ?1)", params![schema_ipc])?;
            tx.execute(
            "INSERT INTO versions (version, kind, schema_id, rows, bytes, published_ms) VALUES (0, 'create', 1, 0, 0, ?1)",
            params![signed(now_ms)],
        )?;
            Ok(())
        })
    }

    /// Opens an existing metastore and reads whose it is. One of an older format is converted after `convert` agreed.
    pub(crate) fn open(
        dir: &Path,
        read_only: bool,
        in_memory: Option<Connection>,
        convert: impl FnOnce() -> Result<()>,
    ) -> Result<(Self, PartitionIdentity)> {
        let failed = |action: &'static str| {
            let path = dir.to_path_buf();
            move |source| Error::Metastore { action, path, source }
        };
        let mut connection = match in_memory.map_or_else(|| connect(dir, read_only, false), Ok) {
            // With no room for the index of its log SQLite can still keep the index in memory.
            Err(source) if !read_only && out_of_space(&source) => {
                tracing::warn!(path = %dir.display(), error = %source, "the disk is full; the partition is opened all the same");
                connect(dir, read_only, true)
            }
            other => other,
        }
        .map_err(failed("open the database"))?;
        let format: i64 = setting(&connection, "format").map_err(failed("read the format"))?;
        if format::convertible(format) && !read_only {
            convert()?;
            format::convert(&mut connection, format).map_err(failed("convert an older format"))?;
            tracing::info!(path = %dir.display(), from = format, to = FORMAT, "converted the metastore");
        } else if format != FORMAT {
            return Err(Error::Format { path: dir.to_path_buf(), found: format, supported: FORMAT });
        }
        let read_identity = || -> rusqlite::Result<(String, String, String)> {
            Ok((
                setting(&connection, "table")?,
                setting(&connection, "partition")?,
                setting(&connection, "partition_id")?,
            ))
        };
        let (table, partition, id) = read_identity().map_err(failed("read the identity"))?;
        let place = Arc::new(Place { table: table.clone(), partition: partition.clone() });
        let damaged = |detail: String| Error::MetastoreDamaged { place: Arc::clone(&place), detail };
        let identity = PartitionIdentity {
            table,
            partition,
            partition_id: id.parse().map_err(|_| damaged(format!("partition id '{id}' is no number")))?,
        };
        if !read_only {
            connection.execute_batch(format::RUNS).map_err(failed("make the table of indexes"))?;
            // From here on commits share syncs.
            connection.pragma_update(None, "synchronous", "NORMAL").map_err(failed("set it up"))?;
        }
        let mut metastore = Self {
            connection,
            dir: dir.to_path_buf(),
            place,
            schemas: Schemas::new(),
            log: Arc::new(SyncGroup::new(dir.join(layout::METASTORE_LOG))),
            closed: false,
        };
        metastore.schemas = metastore.read_schemas()?;
        Ok((metastore, identity))
    }

    /// Lets go of the database, after its log was written into it. Everything fails afterwards.
    pub(crate) fn close(&mut self) {
        if self.closed {
            return;
        }
        self.closed = true;
        // The last connection to a database writes its log into it.
        match Connection::open_in_memory() {
            Ok(nothing) => self.connection = nothing,
            Err(error) => {
                tracing::warn!(path = %self.dir.display(), %error, "the metastore stays open until its last user has gone")
            }
        }
    }

    /// Where commits are made durable, without the lock of the metastore.
    pub(crate) fn log(&self) -> &Arc<SyncGroup> {
        &self.log
    }

    fn failed(&self, action: &'static str) -> impl FnOnce(rusqlite::Error) -> Error + use<> {
        let path = self.dir.clone();
        let closed = self.closed.then(|| Arc::clone(&self.place));
        move |source| match closed {
            Some(place) => Error::Closed { place },
            None => Error::Metastore { action, path, source },
        }
    }

    fn begin(&mut self) -> Result<Transaction<'_>> {
        if self.closed {
            return Err(Error::Closed { place: Arc::clone(&self.place) });
        }
        self.log.check().map_err(|source| Error::io("write to", self.dir.join(layout::METASTORE), source))?;
        let failed = self.failed("begin a transaction");
        self.connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(failed)
    }
}

/// Makes a database. One in memory is answered; one on disk is complete and durable under a temporary name, from where
/// [`Metastore::put_in_place`] takes it.
fn new_database(
    dir: &Path,
    in_memory: bool,
    action: &'static str,
    fill: impl FnOnce(&Transaction<'_>) -> rusqlite::Result<()>,
) -> Result<Option<Connection>> {
    let temporary = dir.join(layout::NEW_METASTORE);
    layout::remove_file(&temporary)?;
    let make = || {
        let mut connection = if in_memory { Connection::open_in_memory() } else { Connection::open(&temporary) }?;
        // Nobody counts on it under this name, so one sync at the end is enough.
        connection.pragma_update(None, "synchronous", "OFF")?;
        connection.pragma_update(None, "journal_mode", "MEMORY")?;
        let tx = connection.transaction()?;
        fill(&tx)?;
        tx.commit()?;
        if !in_memory {
            connection.pragma_update(None, "journal_mode", "WAL")?;
            return connection.close().map(|()| None).map_err(|(_, source)| source);
        }
        connection.execute_batch("PRAGMA foreign_keys = ON; PRAGMA temp_store = MEMORY")?;
        Ok(Some(connection))
    };
    let made = make().map_err(|source| Error::Metastore { action, path: dir.to_path_buf(), source })?;
    if !in_memory {
        std::fs::File::open(&temporary)
            .and_then(|file| file.sync_all())
            .map_err(|source| Error::io("sync", &temporary, source))?;
    }
    Ok(made)
}

/// Opens the database and reads from it once. `exclusive` keeps the index of the log in memory.
fn connect(dir: &Path, read_only: bool, exclusive: bool) -> rusqlite::Result<Connection> {
    let access = if read_only { OpenFlags::SQLITE_OPEN_READ_ONLY } else { OpenFlags::SQLITE_OPEN_READ_WRITE };
    let flags = access | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags(dir.join(layout::METASTORE), flags)?;
    connection.busy_timeout(MetastoreTuning::default().busy_timeout)?;
    connection.set_prepared_statement_cache_capacity(CACHED_STATEMENTS);
    if exclusive {
        connection.pragma_update(None, "locking_mode", "EXCLUSIVE")?;
    }
    if !read_only {
        connection.pragma_update(None, "journal_mode", "WAL")?;
        connection.pragma_update(None, "synchronous", "FULL")?;
        connection.pragma_update(None, "foreign_keys", true)?;
    }
    let _: i64 = setting(&connection, "format")?;
    Ok(connection)
}

fn out_of_space(error: &rusqlite::Error) -> bool {
    use rusqlite::ErrorCode;
    let code = error.sqlite_error_code();
    matches!(code, Some(ErrorCode::DiskFull | ErrorCode::SystemIoFailure | ErrorCode::CannotOpen))
}

fn setting<T: rusqlite::types::FromSql>(connection: &Connection, key: &str) -> rusqlite::Result<T> {
    connection
        .query_row("SELECT value FROM settings WHERE key = ?1", params![key], |row| row.get(0))
        .optional()?
        .ok_or(rusqlite::Error::QueryReturnedNoRows)
}

// SQLite integers are signed; counts and versions never reach the sign bit.
fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

fn unsigned(value: i64) -> u64 {
    u64::try_from(value).unwrap_or(0)
}

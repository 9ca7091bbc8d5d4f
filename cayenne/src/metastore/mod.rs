//! The SQLite side of a partition: what exists, which version sees it, what is staged.
//!
//! What changes with time carries *generations*: a file or a deletion vector is part of generation `g` when
//! `added_generation <= g < removed_generation`; a staged file has no `added_generation`. A version is one row
//! of `versions` and names its newest generation. Publishing inserts a version with a new generation, replacing
//! files gives the current version a new one; either is one transaction, which is the commit point.
//!
//! Every call blocks; callers run it on a blocking thread.

mod change;
mod cold;
mod connection;
mod differences;
mod format;
mod pool;
mod read;
mod remote;
mod runs;
mod schemas;
mod scrub;
mod statistics;
mod sync_group;
mod table_settings;
mod transfer;
mod upkeep;

pub(crate) use statistics::MIN_STORED_CHECKSUMS;

use std::cell::{Cell, OnceCell};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};

use arrow::datatypes::Schema;
use parking_lot::Mutex;
use rusqlite::{Connection, ErrorCode, Transaction, TransactionBehavior, params};

use crate::descriptors::directory_lock::FileIdentity;
use crate::descriptors::limit::shortage;
use crate::error::{Error, Place, Result};
use crate::format::layout;
use crate::keys::encoder::KeyEncoding;
use crate::keys::spec::TableSettings;
use crate::options::PartitionIdentity;
use crate::options::metastore::MetastoreTuning;
use crate::state::records::Schemas;
use connection::Open;
use format::FORMAT;
use pool::KeptLog;
use schemas::encode_schema;

pub(crate) use change::{Expired, NewWrite};
pub use pool::{MetastoreUsage, metastore_usage};
pub(crate) use remote::RemoteRecord;
pub(crate) use schemas::decode_defaults;
pub(crate) use sync_group::{Committed, SyncGroup};

/// The metastore of an open partition.
pub(crate) struct Metastore {
    /// Empty while it is idle.
    open: OnceCell<Open>,
    /// Itself, for the pool.
    shared: Weak<Mutex<Self>>,
    dir: PathBuf,
    /// Of the file that it was opened from.
    database: Option<FileIdentity>,
    place: Arc<Place>,
    schemas: Schemas,
    log: Arc<SyncGroup>,
    kept_log: Cell<Option<KeptLog>>,
    /// The newest generation when it last became idle.
    closed_at: Option<i64>,
    /// It had an older one when it was opened again.
    lacks_commits: Cell<bool>,
    tuning: Cell<MetastoreTuning>,
    warned_of_vacuum: Cell<bool>,
    read_only: bool,
    commit_failed: bool,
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
    ) -> Result<(Arc<Mutex<Self>>, PartitionIdentity)> {
        let log = in_memory.is_none().then(|| dir.join(layout::METASTORE_LOG));
        let file = log.as_ref().and_then(|_| std::fs::metadata(dir.join(layout::METASTORE)).ok());
        let shared = Arc::new_cyclic(|shared| {
            Mutex::new(Self {
                open: in_memory.map(Open::in_memory).map(OnceCell::from).unwrap_or_default(),
                shared: Weak::clone(shared),
                dir: dir.to_path_buf(),
                database: file.as_ref().map(FileIdentity::of),
                // Until the database has said whose it is.
                place: Arc::new(Place { table: String::new(), partition: dir.display().to_string() }),
                schemas: Schemas::new(),
                log: Arc::new(SyncGroup::new(log)),
                kept_log: Cell::new(None),
                closed_at: None,
                lacks_commits: Cell::new(false),
                tuning: Cell::default(),
                warned_of_vacuum: Cell::new(false),
                read_only,
                commit_failed: false,
                closed: false,
            })
        });
        let identity = shared.lock().read_header(convert)?;
        Ok((shared, identity))
    }

    /// Checks the format, and reads the identity and the schemas.
    fn read_header(&mut self, convert: impl FnOnce() -> Result<()>) -> Result<PartitionIdentity> {
        let (connection, dir) = (self.connection()?, &self.dir);
        let format: i64 = setting(connection, "format").map_err(self.failed("read the format"))?;
        if format::convertible(format) && !self.read_only {
            convert()?;
            format::convert(connection, format).map_err(self.failed("convert an older format"))?;
            tracing::info!(path = %dir.display(), from = format, to = FORMAT, "converted the metastore");
        } else if !(FORMAT..=differences::DIFFERENCE_FORMAT).contains(&format) {
            return Err(Error::Format { path: dir.clone(), found: format, supported: FORMAT });
        }
        let text = |key: &str| setting::<String>(connection, key).map_err(self.failed("read the identity"));
        let (table, partition, id) = (text("table")?, text("partition")?, text("partition_id")?);
        if !self.read_only {
            connection.execute_batch(format::RUNS).map_err(self.failed("make the table of indexes"))?;
        }
        self.place = Arc::new(Place { table: table.clone(), partition: partition.clone() });
        let partition_id = id.parse().map_err(|_| self.damaged(format!("partition id '{id}' is no number")))?;
        self.schemas = self.read_schemas()?;
        Ok(PartitionIdentity { table, partition, partition_id })
    }

    /// Where commits are made durable, without the lock of the metastore.
    pub(crate) fn log(&self) -> &Arc<SyncGroup> {
        &self.log
    }

    fn failed(&self, action: &'static str) -> impl FnOnce(rusqlite::Error) -> Error + use<> {
        let path = self.dir.clone();
        move |source| refused(action, &path, source)
    }

    fn begin(&self) -> Result<Transaction<'_>> {
        let connection = self.connection()?;
        self.log.check().map_err(|source| Error::io("write to", self.dir.join(layout::METASTORE), source))?;
        let begun = Transaction::new_unchecked(connection, TransactionBehavior::Immediate);
        begun.map_err(|source| refused("begin a transaction", &self.dir, source))
    }
}

/// SQLite's refusal, or the system's where that is behind it.
fn refused(action: &'static str, dir: &Path, source: rusqlite::Error) -> Error {
    if source.sqlite_error_code() == Some(ErrorCode::CannotOpen)
        && let Some(refusal) = shortage()
    {
        return Error::io("open", dir.join(layout::METASTORE), refusal);
    }
    Error::Metastore { action, path: dir.to_path_buf(), source }
}

/// Makes a database with all tables. One in memory is answered; one on disk is complete and durable under a temporary
/// name, from where [`Metastore::put_in_place`] takes it.
fn new_database(
    dir: &Path,
    in_memory: bool,
    action: &'static str,
    fill: impl FnOnce(&Transaction<'_>) -> rusqlite::Result<()>,
) -> Result<Option<Connection>> {
    let temporary = dir.join(layout::NEW_METASTORE);
    layout::remove_file(&temporary)?;
    if !in_memory {
        write_template(dir, &temporary)?;
    }
    let make = || {
        let mut connection = if in_memory { Connection::open_in_memory() } else { Connection::open(&temporary) }?;
        connection.execute_batch(UNSYNCED)?;
        if in_memory {
            format::create_tables(&connection)?;
        }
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
    let made = make().map_err(|source| refused(action, dir, source))?;
    if !in_memory {
        std::fs::File::open(&temporary)
            .and_then(|file| file.sync_all())
            .map_err(|source| Error::io("sync", &temporary, source))?;
    }
    Ok(made)
}

/// Nobody counts on a database under its temporary name, so one sync at the end is enough.
const UNSYNCED: &str = "PRAGMA synchronous = OFF; PRAGMA journal_mode = MEMORY";

/// Writes a database with empty tables. Copying the bytes of the first one is several times faster than creating them.
fn write_template(dir: &Path, path: &Path) -> Result<()> {
    static TEMPLATE: OnceLock<Vec<u8>> = OnceLock::new();
    if let Some(template) = TEMPLATE.get() {
        return std::fs::write(path, template).map_err(|source| Error::io("write", path, source));
    }
    let create = || {
        let connection = Connection::open(path)?;
        connection.execute_batch(UNSYNCED)?;
        format::create_tables(&connection)?;
        connection.close().map_err(|(_, source)| source)
    };
    create().map_err(|source| refused("create tables", dir, source))?;
    let template = std::fs::read(path).map_err(|source| Error::io("read", path, source))?;
    TEMPLATE.get_or_init(|| template);
    Ok(())
}

fn setting<T: rusqlite::types::FromSql>(connection: &Connection, key: &str) -> rusqlite::Result<T> {
    connection.prepare_cached("SELECT value FROM settings WHERE key = ?1")?.query_row(params![key], |row| row.get(0))
}

// SQLite integers are signed; counts and versions never reach the sign bit.
fn signed(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

fn unsigned(value: i64) -> u64 {
    u64::try_from(value).unwrap_or(0)
}

//! An ordinary connection to a server that can replicate logically.
use std::time::Duration;

use ancho_core::{
    error::{Error, Result},
    source::remote::postgres::ConnectOptions,
};
use tokio::time::{sleep, timeout};
use tokio_postgres::{Client, types::Type};

use super::{
    position::History,
    wire::{Lsn, malformed},
};
use crate::postgres::{
    catalog::get,
    connection::{Connection, connect, no_reply, timed},
};

/// The first version whose `pgoutput` sends emitted messages.
const OLDEST_VERSION: i32 = 140_000;
const OLDEST_STANDBY: i32 = 160_000;
const FLUSH_TIMEOUT: Duration = Duration::from_secs(60);

/// How far the log can be decoded.
pub(super) const FLUSHED: &str =
    "CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END";

/// The end of the log. If that is not flushed yet, taking a transaction ID adds a commit record, which the server
/// flushes soon; otherwise an idle server's streams might not get there.
const END_OF_LOG: &str = "SELECT lsn::text, \
    CASE WHEN pg_is_in_recovery() THEN NULL WHEN lsn > pg_current_wal_flush_lsn() THEN txid_current() END FROM (SELECT \
    CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_insert_lsn() END) log (lsn)";

/// Waits for locks end before the default `deadlock_timeout`, so the application is never a deadlock's victim. Commits
/// are flushed, but hold no lock while a standby is away.
const SESSION: &str = "SELECT current_setting('server_version_num')::int4, pg_is_in_recovery(), \
    current_setting('wal_level'), current_setting('hot_standby_feedback')::bool, set_config('jit', 'off', false), \
    set_config('lock_timeout', '500ms', false), set_config('synchronous_commit', 'local', false), \
    set_config('idle_in_transaction_session_timeout', '10s', false), \
    (SELECT set_config(name, '0', false) FROM pg_settings WHERE name = 'idle_session_timeout'), \
    set_config('default_transaction_isolation', 'read committed', false)";

pub(super) struct Server {
    pub client: Connection,
    /// `server_version_num`.
    pub version: i32,
    pub is_standby: bool,
    wal_level: String,
    has_feedback: bool,
}

impl Server {
    pub(super) async fn connect(options: &ConnectOptions) -> Result<Self> {
        let client = Box::pin(connect(options)).await?;
        let row = timed(client.query_typed_one(SESSION, &[])).await?;
        let (version, is_standby) = (get(&row, 0)?, get(&row, 1)?);
        Ok(Self { client, version, is_standby, wal_level: get(&row, 2)?, has_feedback: get(&row, 3)? })
    }

    /// Connects, and checks that the server can replicate logically.
    pub(super) async fn checked(options: &ConnectOptions) -> Result<Self> {
        let server = Self::connect(options).await?;
        if server.is_too_old() {
            return Err(Error::unsupported("`refresh_mode: changes` needs PostgreSQL 14 or later"));
        }
        if server.is_standby
            && (server.version < OLDEST_STANDBY || options.publication.is_none() || !server.has_feedback)
        {
            return Err(Error::unsupported(
                "`refresh_mode: changes` on a standby needs PostgreSQL 16 or later, `hot_standby_feedback = on`, and a \
                 `pg_publication` that was created on the primary; otherwise connect to the primary",
            ));
        }
        if server.wal_level != "logical" {
            return Err(Error::invalid(format!(
                "`refresh_mode: changes` needs `wal_level = logical`, but the server has `{}`; run \
                 `ALTER SYSTEM SET wal_level = logical` and restart it",
                server.wal_level
            )));
        }
        Ok(server)
    }

    pub(super) fn is_too_old(&self) -> bool {
        self.version < OLDEST_VERSION
    }

    pub(super) async fn run(&self, sql: &str) -> Result<()> {
        timed(self.client.batch_execute(sql)).await
    }

    /// Whether a query with one text parameter has a row that says `true`.
    pub(super) async fn holds(&self, sql: &str, parameter: &str) -> Result<bool> {
        let rows = timed(self.client.query_typed(sql, &[(&parameter, Type::TEXT)])).await?;
        rows.first().map_or(Ok(false), |row| Ok(get::<Option<bool>>(row, 0)? == Some(true)))
    }

    /// Its system and timeline, without a WAL sender. Standbys and some hosted services do not tell.
    pub(super) async fn identify(&self) -> Option<History> {
        let sql = "SELECT system_identifier, left(pg_walfile_name(pg_current_wal_lsn()), 8) FROM pg_control_system() \
            WHERE NOT pg_is_in_recovery()";
        let row = timed(self.client.query_typed_one(sql, &[])).await.ok()?;
        let timeline = u32::from_str_radix(get::<&str>(&row, 1).ok()?, 16).ok()?;
        Some(History { system: get::<i64>(&row, 0).ok()?.cast_unsigned(), timeline, forks: Vec::new() })
    }

    pub(super) async fn flushed(&self) -> Result<Lsn> {
        lsn(&self.client, &format!("SELECT ({FLUSHED})::text")).await
    }

    /// The end of the log, once a crash can no longer take it back.
    pub(super) async fn durable_end(&self) -> Result<Lsn> {
        let end = end_of_log(&self.client).await?;
        let flushing = async {
            while self.flushed().await? < end {
                sleep(Duration::from_millis(10)).await;
            }
            Ok::<_, Error>(end)
        };
        timeout(FLUSH_TIMEOUT, flushing).await.map_err(|_| no_reply(FLUSH_TIMEOUT))?
    }
}

pub(super) async fn end_of_log(client: &Client) -> Result<Lsn> {
    lsn(client, END_OF_LOG).await
}

async fn lsn(client: &Client, sql: &str) -> Result<Lsn> {
    let row = timed(client.query_typed_one(sql, &[])).await?;
    Lsn::parse(get::<&str>(&row, 0)?).ok_or_else(|| malformed("the end of the log is no position"))
}

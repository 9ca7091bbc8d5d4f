//! The replication slot that the tables of a database share, or that one subscriber has to itself.
use std::time::Duration;

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, postgres::ConnectOptions},
};
use postgres_protocol::escape::escape_identifier;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep};
use tokio_postgres::{Client, Row, types::Type};

use super::{
    connection::ReplicationConnection,
    position::Token,
    publication,
    server::{FLUSHED, Server},
    wire::{Lsn, malformed},
};
use crate::postgres::{catalog::get, connection::timed};

/// How long the holder of a slot has to exit.
const TAKE_OVER_TIMEOUT: Duration = Duration::from_secs(10);
/// Longer than creating a slot may take.
const LOCK_TIMEOUT: Duration = Duration::from_secs(130);
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// Datasets share a slot if they agree in these. The slot's name depends on the list, so it must stay as it is.
const SHARED_PARAMS: [&str; 9] = [
    "pg_connection_string",
    "pg_host",
    "pg_port",
    "pg_db",
    "pg_user",
    "pg_sslmode",
    "pg_sslrootcert",
    "pg_publication",
    "pg_event_triggers",
];

/// What the subscribers of one cluster start with.
pub(super) fn cluster_prefix(subscriber: &str) -> &str {
    subscriber.rfind('_').map_or("", |last| &subscriber[..=last])
}

/// It depends on the parameters as they are written, so it outlasts a secret that comes to name a promoted standby.
pub(super) fn shared_name(subscriber: &str, remote: &Remote) -> String {
    let params = serde_json::to_vec(&SHARED_PARAMS.map(|key| remote.params.get(key))).unwrap_or_default();
    format!("{}s{}", cluster_prefix(subscriber), hex::encode(&Sha256::digest(params)[..6]))
}

#[derive(Debug, Clone)]
pub(super) struct Slot {
    pub name: String,
    pub publication: String,
    /// The publication is ours to create and drop.
    pub owns_publication: bool,
}

impl Slot {
    pub(super) fn own(subscriber: &str, options: &ConnectOptions) -> Result<Self> {
        let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
        if !(1..=48).contains(&subscriber.len()) || !subscriber.bytes().all(allowed) {
            return Err(Error::invalid(format!("{subscriber:?} cannot name a replication slot")));
        }
        Ok(Self::named(subscriber.to_owned(), options))
    }

    fn named(name: String, options: &ConnectOptions) -> Self {
        let publication = options.publication.clone().unwrap_or_else(|| name.clone());
        Self { name, publication, owns_publication: options.publication.is_none() }
    }

    pub(super) fn shared(subscriber: &str, remote: &Remote, options: &ConnectOptions) -> Result<Self> {
        Ok(Self::named(shared_name(&Self::own(subscriber, options)?.name, remote), options))
    }

    /// The slot that a position belongs to.
    pub(super) fn of(token: &Token, subscriber: &str, remote: &Remote, options: &ConnectOptions) -> Result<Self> {
        if token.is_shared() { Self::shared(subscriber, remote, options) } else { Self::own(subscriber, options) }
    }

    /// Keeps other sessions from creating or dropping it, until [`unlock`](Self::unlock) or the end of this one.
    pub(super) async fn lock(&self, server: &Server) -> Result<()> {
        let deadline = Instant::now() + LOCK_TIMEOUT;
        while !server.holds("SELECT pg_try_advisory_lock(hashtextextended($1, 0))", &self.name).await? {
            if Instant::now() > deadline {
                return Err(Error::unavailable(format!(
                    "another session is changing the replication slot `{}`",
                    self.name
                )));
            }
            sleep(RETRY_PAUSE).await;
        }
        // In case this process hangs.
        server.run("SET idle_session_timeout = '150s'").await
    }

    pub(super) async fn unlock(server: &Server) -> Result<()> {
        server.run("SELECT pg_advisory_unlock_all()").await
    }

    /// Creates the slot. Returns where its changes start, and the snapshot of the state before them, which is valid
    /// until `connection` is used again or closed.
    pub(super) async fn create(&self, connection: &mut ReplicationConnection, kind: Kind) -> Result<(Lsn, String)> {
        let options = match kind {
            Kind::Plain => "LOGICAL pgoutput EXPORT_SNAPSHOT",
            Kind::Failover => "LOGICAL pgoutput (FAILOVER)",
            Kind::Temporary => "TEMPORARY LOGICAL pgoutput EXPORT_SNAPSHOT",
        };
        let command = format!("CREATE_REPLICATION_SLOT \"{}\" {options}", self.name);
        let row = connection.command(&command).await.map_err(|error| error.context("create a replication slot"))?;
        let start = row.get(1).and_then(|text| Lsn::parse(text));
        start.zip(row.get(2).cloned()).ok_or_else(|| malformed("a new slot has no position"))
    }

    /// Has the server send the transactions that end after `position`, even if the slot is further back.
    pub(super) async fn start(&self, connection: &mut ReplicationConnection, position: Lsn) -> Result<()> {
        // Replication commands have no backslash escapes.
        let publication = escape_identifier(&self.publication).replace('\'', "''");
        let options = format!("proto_version '1', publication_names '{publication}', messages 'true'");
        let command = format!("START_REPLICATION SLOT \"{}\" LOGICAL {position} ({options})", self.name);
        connection.command(&command).await.map(drop)
    }

    /// The slot has all changes after this place. It is `Corrupt` if the slot is lost.
    pub(super) async fn confirmed(&self, client: &Client) -> Result<Lsn> {
        let lost = |why: &str| Error::corrupt(format!("the replication slot `{}` {why}", self.name));
        let columns = "restart_lsn IS NULL OR wal_status IS NOT DISTINCT FROM 'lost', confirmed_flush_lsn::text";
        let row = self.select(client, columns).await?.ok_or_else(|| lost("no longer exists"))?;
        if get::<bool>(&row, 0)? {
            return Err(lost("was invalidated, and the server has removed its log; see `max_slot_wal_keep_size`"));
        }
        get::<Option<&str>>(&row, 1)?.and_then(Lsn::parse).ok_or_else(|| lost("is being created anew"))
    }

    /// Fails with `Corrupt` unless the slot has all changes after `position`.
    pub(super) fn check(&self, confirmed: Lsn, position: Lsn) -> Result<()> {
        if confirmed <= position {
            return Ok(());
        }
        let name = &self.name;
        Err(Error::corrupt(format!(
            "the replication slot `{name}` has advanced beyond the dataset's position {position}"
        )))
    }

    /// The server keeps its log from the start of the oldest transaction that the slot may have to decode.
    pub(super) async fn held_bytes(&self, client: &Client) -> Result<Option<u64>> {
        let Some(row) = self.select(client, &format!("({FLUSHED} - restart_lsn)::int8")).await? else {
            return Ok(None);
        };
        Ok(get::<Option<i64>>(&row, 0)?.map(|bytes| u64::try_from(bytes).unwrap_or(0)))
    }

    /// Ends the server process that holds the slot. That of a former leader stays until its connection times out.
    pub(super) async fn take_over(&self, client: &Client) -> Result<()> {
        let deadline = Instant::now() + TAKE_OVER_TIMEOUT;
        // A process that is blocked on writing to its client can need a second signal.
        while let Some(row) = self.select(client, "active, pg_terminate_backend(active_pid)").await?
            && get::<bool>(&row, 0)?
        {
            if Instant::now() > deadline {
                return Err(Error::unavailable(format!("the replication slot `{}` is still in use", self.name)));
            }
            sleep(RETRY_PAUSE).await;
        }
        Ok(())
    }

    /// Drops the slot and our publication, if they exist.
    pub(super) async fn remove(&self, client: &Client) -> Result<()> {
        self.take_over(client).await?;
        self.select(client, "pg_drop_replication_slot(slot_name)::text").await?;
        if self.owns_publication { publication::remove(client, &self.publication).await } else { Ok(()) }
    }

    async fn select(&self, client: &Client, columns: &str) -> Result<Option<Row>> {
        let sql = format!(
            "SELECT {columns} FROM pg_replication_slots WHERE slot_name::text = $1 AND database = current_database()"
        );
        Ok(timed(client.query_typed(&sql, &[(&self.name, Type::TEXT)])).await?.into_iter().next())
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Kind {
    Plain,
    /// Standbys can keep a copy of it, from PostgreSQL 17 on.
    Failover,
    /// It ends with its connection.
    Temporary,
}

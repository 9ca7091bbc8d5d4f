//! What the server keeps for a subscriber: a replication slot and, unless the user named one, a publication.
use std::time::Duration;

use ancho_common::{
    error::{Error, ErrorKind, Result},
    source::remote::postgres::ConnectOptions,
};
use postgres_protocol::escape::escape_identifier;
use tokio::time::{Instant, sleep};
use tokio_postgres::{Client, Row, types::Type};

use super::{
    connection::ReplicationConnection,
    definition::Definition,
    wire::{Lsn, malformed},
};
use crate::postgres::{catalog::get, connection::timed};

/// How long the holder of a slot has to exit.
const TAKE_OVER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone)]
pub(super) struct Slot {
    pub name: String,
    pub publication: String,
    /// The publication is ours to create and drop.
    owns_publication: bool,
}

impl Slot {
    pub(super) fn new(subscriber: &str, options: &ConnectOptions) -> Result<Self> {
        let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
        if !(1..=48).contains(&subscriber.len()) || !subscriber.bytes().all(allowed) {
            return Err(Error::invalid(format!("{subscriber:?} cannot name a replication slot")));
        }
        let publication = options.publication.as_deref().unwrap_or(subscriber).to_owned();
        Ok(Self { name: subscriber.to_owned(), publication, owns_publication: options.publication.is_none() })
    }

    /// Publishes `table`, a quoted name, unless the user named a publication.
    pub(super) async fn create_publication(&self, client: &Client, table: &str, definition: &Definition) -> Result<()> {
        if !self.owns_publication {
            return Ok(());
        }
        if let Some(cause) = definition.blocked_writes() {
            return Err(Error::unsupported(format!(
                "publishing {table} would make its updates and deletes fail, since {cause}; set its `REPLICA IDENTITY` \
                 to `DEFAULT` or `USING INDEX`, or use `refresh_mode: full`"
            )));
        }
        // Also without such columns: they may be added later.
        let generated = if definition.can_publish_generated { ", publish_generated_columns = stored" } else { "" };
        let sql = format!(
            "SET LOCAL lock_timeout = '10s'; \
             CREATE PUBLICATION {} FOR TABLE ONLY {table} WITH (publish_via_partition_root = true{generated})",
            escape_identifier(&self.publication)
        );
        timed(client.batch_execute(&sql)).await.map_err(|mut error| {
            if error.kind == ErrorKind::Invalid {
                error.message.push_str(
                    "; the user must own the table and have CREATE on the database, or `pg_publication` must name an \
                     existing publication",
                );
            }
            error.context("create a publication")
        })
    }

    /// Creates the slot. Returns where its changes start, and the snapshot of the state before them, which is valid
    /// until `connection` is used again or closed.
    pub(super) async fn create(&self, connection: &mut ReplicationConnection) -> Result<(Lsn, String)> {
        let command = format!("CREATE_REPLICATION_SLOT \"{}\" LOGICAL pgoutput EXPORT_SNAPSHOT", self.name);
        let row = connection.command(&command).await.map_err(|error| error.context("create a replication slot"))?;
        let start = row.get(1).and_then(|text| Lsn::parse(text));
        start.zip(row.get(2).cloned()).ok_or_else(|| malformed("a new slot has no position"))
    }

    /// Has the server send the transactions that end after `position`, even if the slot is further back.
    pub(super) async fn start(&self, connection: &mut ReplicationConnection, position: Lsn) -> Result<()> {
        // Replication commands have no backslash escapes.
        let publication = escape_identifier(&self.publication).replace('\'', "''");
        let options = format!("proto_version '1', publication_names '{publication}', binary 'true', messages 'true'");
        let command = format!("START_REPLICATION SLOT \"{}\" LOGICAL {position} ({options})", self.name);
        connection.command(&command).await.map(drop)
    }

    /// Fails with `Corrupt` unless the slot has all changes after `position`.
    pub(super) async fn check(&self, client: &Client, position: Lsn) -> Result<()> {
        let lost = |why: &str| Error::corrupt(format!("the replication slot `{}` {why}", self.name));
        let columns = "restart_lsn IS NULL OR wal_status IS NOT DISTINCT FROM 'lost', confirmed_flush_lsn::text";
        let row = self.select(client, columns).await?.ok_or_else(|| lost("no longer exists"))?;
        if get::<bool>(&row, 0)? {
            return Err(lost("was invalidated, and the server has removed its log; see `max_slot_wal_keep_size`"));
        }
        match get::<Option<&str>>(&row, 1)?.and_then(Lsn::parse) {
            Some(confirmed) if confirmed <= position => Ok(()),
            _ => Err(lost(&format!("has advanced beyond the dataset's position {position}"))),
        }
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
            sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// Drops the slot and our publication, if they exist.
    pub(super) async fn remove(&self, client: &Client) -> Result<()> {
        self.take_over(client).await?;
        self.select(client, "pg_drop_replication_slot(slot_name)::text").await?;
        self.drop_publication(client).await
    }

    /// Drops our publication if it makes the server reject updates and deletes, and returns why it does.
    pub(super) async fn unblock_writes(&self, client: &Client, definition: &Definition) -> Result<Option<String>> {
        let Some(cause) = definition.blocked_writes().filter(|_| self.owns_publication) else { return Ok(None) };
        tracing::warn!(publication = self.publication, cause, "dropping a publication that blocks the source's writes");
        self.drop_publication(client).await?;
        Ok(Some(cause))
    }

    /// The present, quoted name of the table in our publication.
    pub(super) async fn published_table(&self, client: &Client) -> Result<Option<String>> {
        let sql = "SELECT prrelid::regclass::text FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid \
                   WHERE pubname::text = $1";
        let row = first_row(client, sql, &self.publication).await?.filter(|_| self.owns_publication);
        row.map(|row| get::<String>(&row, 0)).transpose()
    }

    async fn drop_publication(&self, client: &Client) -> Result<()> {
        // `IF EXISTS` alone fails for a user whose transactions are read-only.
        let exists = "SELECT 1 FROM pg_publication WHERE pubname::text = $1";
        if self.owns_publication && first_row(client, exists, &self.publication).await?.is_some() {
            let sql = format!("DROP PUBLICATION IF EXISTS {}", escape_identifier(&self.publication));
            timed(client.batch_execute(&sql)).await?;
        }
        Ok(())
    }

    async fn select(&self, client: &Client, columns: &str) -> Result<Option<Row>> {
        let sql = format!(
            "SELECT {columns} FROM pg_replication_slots WHERE slot_name::text = $1 AND database = current_database()"
        );
        first_row(client, &sql, &self.name).await
    }
}

async fn first_row(client: &Client, sql: &str, name: &str) -> Result<Option<Row>> {
    Ok(timed(client.query_typed(sql, &[(&name, Type::TEXT)])).await?.into_iter().next())
}

//! The changes of a table, by logical replication with the built-in `pgoutput` plugin.
//!
//! A subscriber has a replication slot and a publication ([`slot`]). Creating the slot exports the snapshot of the
//! initial copy. A task ([`stream`]) then reads the replication [`connection`], and the [`decoder`] turns its messages
//! ([`pgoutput`]) into events. The log does not carry DDL, so the task also polls the catalog ([`definition`]) and
//! compares it with the fingerprint in the stored [`position`].
mod connection;
mod decoder;
mod definition;
mod pgoutput;
mod position;
mod slot;
mod stream;
mod wire;

use std::sync::Arc;

use ancho_common::{
    error::{Error, ErrorKind, Result},
    source::remote::{
        Remote,
        postgres::{ConnectOptions, table_name},
    },
};
use async_trait::async_trait;
use postgres_protocol::escape::escape_identifier;
use tokio_postgres::Client;

use self::{
    connection::ReplicationConnection,
    decoder::Decoder,
    definition::Lookup,
    position::{Fingerprint, Token},
    slot::Slot,
    stream::{CATALOG_INTERVAL, Stream, Watch},
    wire::{Lsn, malformed},
};
use super::{
    catalog::{describe, get},
    connection::{connect, timed},
    table::PostgresTable,
};
use crate::{
    changes::{ChangeSource, ChangeStream, Followed, InitialCopy, Position},
    table::SourceTableRef,
};

/// The first version whose `pgoutput` sends binary values.
const OLDEST_VERSION: i32 = 140_000;

/// The end of the log. If that is not flushed yet, taking a transaction ID adds a commit record, which the server
/// flushes soon; otherwise an idle server's streams might not get there.
const END_OF_LOG: &str = "SELECT lsn::text, CASE WHEN lsn > pg_current_wal_flush_lsn() THEN txid_current() END \
    FROM pg_current_wal_insert_lsn() lsn";

pub(crate) fn changes(remote: &Remote) -> Result<Arc<dyn ChangeSource>> {
    let table = table_name(remote)?.iter().map(|part| escape_identifier(part)).collect::<Vec<_>>().join(".");
    Ok(Arc::new(Replication { remote: remote.clone(), table }))
}

/// Why a stream ends.
#[derive(Debug, PartialEq, Eq)]
enum Stop {
    SchemaChanged(String),
    Failed(Error),
}

impl From<Error> for Stop {
    fn from(error: Error) -> Self {
        Self::Failed(error)
    }
}

#[derive(Debug)]
struct Replication {
    remote: Remote,
    /// Quoted for SQL.
    table: String,
}

#[async_trait]
impl ChangeSource for Replication {
    fn group(&self) -> Option<String> {
        let options = ConnectOptions::resolve(&self.remote).ok()?;
        Some(format!("postgres://{}:{}/{}", options.host, options.port, options.database))
    }

    async fn describe(&self) -> Result<SourceTableRef> {
        Ok(Arc::new(Box::pin(PostgresTable::open(&self.remote)).await?.without_generated_columns()))
    }

    async fn subscribe(&self, subscriber: &str, primary_key: &[String]) -> Result<InitialCopy> {
        let options = ConnectOptions::resolve(&self.remote)?;
        let slot = Slot::new(subscriber, &options)?;
        let client = Box::pin(connect(&options)).await?;
        slot.remove(&client).await?;
        let created = Box::pin(self.create(&client, &options, &slot, primary_key)).await;
        if created.is_err()
            && let Err(error) = slot.remove(&client).await
        {
            tracing::warn!(%error, slot = %slot.name, "could not remove the slot of a failed subscription");
        }
        created
    }

    async fn follow(&self, subscriber: &str, position: &Position, columns: &Followed) -> Result<Box<dyn ChangeStream>> {
        match Box::pin(self.resume(subscriber, position, columns)).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(Stop::SchemaChanged(detail)) => Ok(Box::new(Stream::schema_changed(detail))),
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    async fn end_order(&self) -> Result<Option<u64>> {
        let client = Box::pin(connect(&ConnectOptions::resolve(&self.remote)?)).await?;
        let row = timed(client.query_typed_one(END_OF_LOG, &[])).await?;
        Ok(Some(Lsn::parse(get::<&str>(&row, 0)?).ok_or_else(|| malformed("the end of the log is no position"))?.0))
    }

    async fn is_outdated(&self, subscriber: &str, position: &Position, columns: &Followed) -> Result<bool> {
        let options = ConnectOptions::resolve(&self.remote)?;
        let slot = Slot::new(subscriber, &options)?;
        let client = Box::pin(connect(&options)).await?;
        let lookup = Lookup::new(check_server(&client).await?, &self.table, &slot.publication);
        let fingerprint = Token::parse(&position.token)?.fingerprint;
        let mut watch = Watch { client, slot, lookup, followed: columns.clone(), fingerprint };
        match watch.check().await {
            Ok(_) => Ok(false),
            Err(Stop::SchemaChanged(_)) => Ok(true),
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    async fn guard(&self, subscriber: &str) -> Result<()> {
        let options = ConnectOptions::resolve(&self.remote)?;
        let slot = Slot::new(subscriber, &options)?;
        let client = Box::pin(connect(&options)).await?;
        while let Some(table) = slot.published_table(&client).await? {
            let lookup = Lookup::new(OLDEST_VERSION, &table, &slot.publication);
            if let Some(definition) = lookup.read(&client).await? {
                slot.unblock_writes(&client, &definition).await?;
            }
            tokio::time::sleep(CATALOG_INTERVAL).await;
        }
        Ok(())
    }

    async fn unsubscribe(&self, subscriber: &str) -> Result<()> {
        let options = ConnectOptions::resolve(&self.remote)?;
        let slot = Slot::new(subscriber, &options)?;
        match Box::pin(connect(&options)).await {
            Ok(client) => slot.remove(&client).await,
            // A dropped database takes its slots and publications with it.
            Err(error) if error.kind == ErrorKind::NotFound => Ok(()),
            Err(error) => Err(error),
        }
    }
}

impl Replication {
    async fn create(
        &self,
        client: &Client,
        options: &ConnectOptions,
        slot: &Slot,
        primary_key: &[String],
    ) -> Result<InitialCopy> {
        let lookup = Lookup::new(check_server(client).await?, &self.table, &slot.publication);
        let missing = || Error::not_found(format!("PostgreSQL has no table {}", self.table));
        // Publishing a table without a replica identity would make its owner's updates and deletes fail.
        let unpublished = lookup.read(client).await?.ok_or_else(missing)?;
        unpublished.check_table(&self.table, primary_key)?;
        let mut connection = Box::pin(ReplicationConnection::open(options)).await?;
        let (system, _) = connection.identify_system().await?;
        // The slot decodes with the catalog as it was at each change, so the publication has to exist first.
        slot.create_publication(client, &self.table, &unpublished).await?;
        let definition = lookup.read(client).await?.ok_or_else(missing)?;
        definition.check_publication(&self.table, &slot.publication)?;
        let (lsn, snapshot) = slot.create(&mut connection).await?;
        // The snapshot lasts as long as the connection; the table exports it again.
        let table = Box::pin(PostgresTable::at_snapshot(&self.remote, &snapshot)).await?;
        let position = Token { system, lsn, fingerprint: Fingerprint::of(&definition, None) }.position();
        Ok(InitialCopy { table: Arc::new(table.without_generated_columns()), position })
    }

    async fn resume(&self, subscriber: &str, position: &Position, followed: &Followed) -> Result<Stream, Stop> {
        let options = ConnectOptions::resolve(&self.remote)?;
        let slot = Slot::new(subscriber, &options)?;
        let mut token = Token::parse(&position.token)?;
        let client = Box::pin(connect(&options)).await?;
        let lookup = Lookup::new(check_server(&client).await?, &self.table, &slot.publication);
        let mut connection = Box::pin(ReplicationConnection::open(&options)).await?;
        let (system, end) = connection.identify_system().await?;
        token.check_server(system, end)?;
        slot.check(&client, token.lsn).await?;

        let mut watch =
            Watch { client, slot: slot.clone(), lookup, followed: followed.clone(), fingerprint: token.fingerprint };
        token.fingerprint = watch.check().await?;
        let decoder = Decoder::new(&Box::pin(describe(&watch.client, &self.remote)).await?, followed, token)?;
        slot.take_over(&watch.client).await?;
        slot.start(&mut connection, token.lsn).await?;
        // The former holder may have advanced the slot meanwhile, and the server would skip ahead without a word.
        slot.check(&watch.client, token.lsn).await?;
        Ok(Stream::start(connection, decoder.with_receipts_of(subscriber), watch))
    }
}

/// Checks that the server can replicate logically, and returns its `server_version_num`.
async fn check_server(client: &Client) -> Result<i32> {
    let sql = "SELECT current_setting('server_version_num')::int4, current_setting('wal_level'), pg_is_in_recovery()";
    let row = timed(client.query_typed_one(sql, &[])).await?;
    let (version, wal_level): (i32, &str) = (get(&row, 0)?, get(&row, 1)?);
    if version < OLDEST_VERSION {
        return Err(Error::unsupported("`refresh_mode: changes` needs PostgreSQL 14 or later"));
    }
    if get::<bool>(&row, 2)? {
        return Err(Error::unsupported(
            "`refresh_mode: changes` is not supported on a standby; connect to the primary",
        ));
    }
    if wal_level != "logical" {
        return Err(Error::invalid(format!(
            "`refresh_mode: changes` needs `wal_level = logical`, but the server has `{wal_level}`; run \
             `ALTER SYSTEM SET wal_level = logical` and restart it"
        )));
    }
    Ok(version)
}

//! The changes of tables, by logical replication with the built-in `pgoutput` plugin.
//!
//! The tables of a database share a replication [`slot`] and a [`publication`]. A table comes to them with a copy
//! ([`joining`]), or from a slot of its own ([`moving`]). The [`reader`] reads the replication [`connection`], and the
//! [`router`] hands its messages ([`pgoutput`]) to the [`decoder`] of each table. The log does not carry DDL, so the reader
//! also polls the catalog ([`versions`], [`watch`], [`definition`]) and compares it with the fingerprint in each stored [`position`].
mod connection;
mod decoder;
mod defaults;
mod definition;
mod generated;
mod joining;
mod layout;
mod moving;
mod pgoutput;
mod position;
mod publication;
mod reader;
mod router;
mod server;
mod slot;
mod snapshot;
mod trading;
mod versions;
mod watch;
mod wire;

use std::sync::Arc;

use ancho_core::{
    error::{Error, ErrorKind, Result},
    source::remote::{
        Remote,
        postgres::{ConnectOptions, table_name},
    },
};
use ancho_macros::async_trait;
use postgres_protocol::escape::escape_identifier;

use self::{joining::Joining, position::Token, reader::CATALOG_INTERVAL, server::Server, slot::Slot, watch::Watch};
use super::{catalog::describe, pool, table::PostgresTable};
use crate::{
    changes::{
        ChangeSource, ChangeStream, Evolution, Followed, InitialCopy, Others, Position,
        shared_log::{Follower, SharedLog},
    },
    table::SourceTableRef,
};

pub(crate) fn changes(remote: &Remote) -> Result<Arc<dyn ChangeSource>> {
    Ok(Arc::new(Replication::new(remote)?))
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

#[derive(Debug, Clone)]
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

    fn log(&self, subscriber: &str) -> Option<String> {
        Some(slot::shared_name(subscriber, &self.remote))
    }

    fn follows_without_key(&self) -> bool {
        true
    }

    fn settles_at(&self, position: &Position) -> Option<u64> {
        Token::parse(&position.token).map_or(position.order, |token| Some(token.furthest().0))
    }

    async fn describe(&self) -> Result<SourceTableRef> {
        let table = Box::pin(PostgresTable::open(&self.remote)).await?.with_logged_key();
        if !table.description().columns.iter().any(|column| column.generated) {
            return Ok(Arc::new(table));
        }
        let options = ConnectOptions::resolve(&self.remote)?;
        let server = Server::checked(&options).await?;
        let definition =
            definition::read(&server, &self.table, options.publication.as_deref().unwrap_or_default()).await?;
        Ok(Arc::new(
            table.without_generated_columns(&generated::unavailable(&server, &self.remote, &definition).await?),
        ))
    }

    async fn subscribe(&self, subscriber: &str, primary_key: &[String]) -> Result<InitialCopy> {
        Joining::new(self, subscriber, primary_key).await?.alone().await
    }

    async fn join(&self, subscriber: &str, primary_key: &[String]) -> Result<InitialCopy> {
        Joining::new(self, subscriber, primary_key).await?.together().await
    }

    async fn follow(&self, subscriber: &str, position: &Position, columns: &Followed) -> Result<Box<dyn ChangeStream>> {
        if Token::parse(&position.token)?.is_shared() {
            return Err(Error::unavailable("the position is in a slot that other tables share"));
        }
        SharedLog::follow_alone(reader::open, Follower::new(&self.remote, subscriber, position, columns)).await
    }

    async fn follow_shared(
        &self,
        log: &SharedLog,
        subscriber: &str,
        position: &Position,
        columns: &Followed,
    ) -> Result<Box<dyn ChangeStream>> {
        moving::follow(self, log, Follower::new(&self.remote, subscriber, position, columns)).await
    }

    async fn end_order(&self) -> Result<Option<u64>> {
        let client = pool::get(&ConnectOptions::resolve(&self.remote)?).await?;
        Ok(Some(server::end_of_log(&client).await?.0))
    }

    async fn held_bytes(&self, subscriber: &str) -> Result<Option<u64>> {
        let options = ConnectOptions::resolve(&self.remote)?;
        let client = pool::get(&options).await?;
        let own = Slot::own(subscriber, &options)?.held_bytes(&client).await?;
        Ok(own.max(Slot::shared(subscriber, &self.remote, &options)?.held_bytes(&client).await?))
    }

    async fn is_outdated(&self, subscriber: &str, position: &Position, columns: &Followed) -> Result<bool> {
        let (server, slot, token) = self.resolve(subscriber, position).await?;
        match self.watch(&token, columns).check(&server, &slot).await {
            Ok(_) => Ok(false),
            Err(Stop::SchemaChanged(_)) => Ok(true),
            Err(Stop::Failed(error)) => Err(error),
        }
    }

    async fn evolve(&self, subscriber: &str, position: &Position, columns: &Followed) -> Result<Option<Evolution>> {
        let (server, slot, token) = self.resolve(subscriber, position).await?;
        let definition = definition::read(&server, &self.table, &slot.publication).await?;
        let Some(fingerprint) = self.watch(&token, columns).evolve(&server, &slot, &definition).await? else {
            return Ok(None);
        };
        // The new fingerprint would hide DDL that ran after the caller's look at the table.
        let described = Box::pin(describe(&server.client, &self.remote)).await?;
        let now = described.schema();
        let known = token.fingerprint.layout.as_ref().map_or(0, |layout| layout.last);
        let is_missed = |name: &str| now.index_of(name).is_ok() && columns.schema.index_of(name).is_err();
        let mut added = definition.columns.iter().filter(|column| columns.all_columns && column.number > known);
        let mut fields = columns.schema.fields().iter();
        if added.any(|column| is_missed(&column.name))
            || !fields
                .all(|field| now.field_with_name(field.name()).is_ok_and(|now| now.data_type() == field.data_type()))
        {
            return Err(Error::unavailable(format!("the columns of {} have changed again", self.table)));
        }
        let mut defaults = Vec::new();
        for column in &definition.columns {
            let is_new = column.number > known && columns.schema.index_of(&column.name).is_ok();
            if is_new && definition.heaps.iter().any(|heap| heap.filled.contains(&column.name)) {
                defaults.push((column.name.clone(), defaults::read(&server, &described, &column.name).await?));
            }
        }
        Ok(Some(Evolution { position: Token { fingerprint, ..token }.position(), defaults }))
    }

    async fn guard(&self, subscriber: &str) -> Result<()> {
        self.guard_matching(&format!("^{subscriber}$")).await
    }

    async fn guard_log(&self, subscriber: &str) -> Result<()> {
        self.guard_matching(&format!("^{}([0-9]+|s[0-9a-f]{{12}})$", slot::cluster_prefix(subscriber))).await
    }

    async fn unsubscribe(&self, subscriber: &str) -> Result<()> {
        self.drop_own_slot(subscriber).await.map(drop)
    }

    async fn leave(&self, subscriber: &str, others: &Others<'_>) -> Result<()> {
        let Some(server) = self.drop_own_slot(subscriber).await?.filter(|server| !server.is_too_old()) else {
            return Ok(());
        };
        let slot = Slot::shared(subscriber, &self.remote, &ConnectOptions::resolve(&self.remote)?)?;
        slot.lock(&server).await?;
        let tables: Vec<String> = others().iter().map(|other| Ok(Self::new(other)?.table)).collect::<Result<_>>()?;
        if tables.is_empty() {
            slot.remove(&server.client).await?;
        } else if slot.owns_publication {
            publication::retain(&server, &slot.publication, &tables).await?;
        }
        Slot::unlock(&server).await
    }
}

impl Replication {
    fn new(remote: &Remote) -> Result<Self> {
        let table = table_name(remote)?.iter().map(|part| escape_identifier(part)).collect::<Vec<_>>().join(".");
        Ok(Self { remote: remote.clone(), table })
    }

    fn watch(&self, token: &Token, followed: &Followed) -> Watch {
        let (table, fingerprint) = (self.table.clone(), token.fingerprint.clone());
        Watch { table, followed: followed.clone(), fingerprint, changed_partitions: Vec::new() }
    }

    async fn resolve(&self, subscriber: &str, position: &Position) -> Result<(Server, Slot, Token)> {
        let (options, token) = (ConnectOptions::resolve(&self.remote)?, Token::parse(&position.token)?);
        let slot = Slot::of(&token, subscriber, &self.remote, &options)?;
        Ok((Server::checked(&options).await?, slot, token))
    }

    /// Guards the publications whose names match a regular expression.
    async fn guard_matching(&self, pattern: &str) -> Result<()> {
        let options = ConnectOptions::resolve(&self.remote)?;
        let server = Server::connect(&options).await?;
        loop {
            let names = publication::in_use(&server, pattern).await?;
            if names.is_empty() || options.publication.is_some() {
                return Ok(());
            }
            for name in names {
                publication::unblock_writes(&server, &name).await?;
            }
            tokio::time::sleep(CATALOG_INTERVAL).await;
        }
    }

    /// Returns the connection, unless the database was dropped, which takes its slots and publications with it.
    async fn drop_own_slot(&self, subscriber: &str) -> Result<Option<Server>> {
        let options = ConnectOptions::resolve(&self.remote)?;
        let slot = Slot::own(subscriber, &options)?;
        match Server::connect(&options).await {
            Ok(server) => {
                slot.remove(&server.client).await?;
                Ok(Some(server))
            }
            Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}

//! How a table comes to a slot, and the state from which its stream starts.
//!
//! A table joins the shared slot with an ordinary snapshot. That is no prefix of the log, since transactions become
//! visible in another order than they are logged. So its stream starts at a place whose earlier transactions the
//! snapshot is known to see, and leaves out the later ones that it sees too.
use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    source::remote::postgres::{ConnectOptions, wants_event_triggers},
};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep},
};
use tokio_postgres::types::Type;

use super::{
    Replication,
    connection::ReplicationConnection,
    definition::{self, Definition},
    generated,
    layout::Layout,
    position::{Fingerprint, History, Token},
    publication,
    server::Server,
    slot::{Kind, Slot},
    snapshot::Snapshot,
    wire::Lsn,
};
use crate::{
    changes::InitialCopy,
    postgres::{catalog::get, connection::timed, table::PostgresTable},
    table::SourceTable,
};

const WRITERS_TIMEOUT: Duration = Duration::from_secs(60);
const LONGEST_PAUSE: Duration = Duration::from_millis(250);
/// How often a copy tries to find a standby at rest.
const STANDBY_ATTEMPTS: usize = 20;

/// The transactions that may have changed rows of the relations $1. Each keeps its lock until it is visible.
const WRITERS: &str = "SELECT ARRAY(SELECT DISTINCT virtualtransaction FROM pg_locks WHERE relation = ANY ($1) AND granted \
    AND mode IN ('RowExclusiveLock', 'AccessExclusiveLock') \
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database()))";

/// Ends our readers of the snapshot with the `xmin` $2, if a statement has waited a second for their lock on $1.
const GIVE_WAY: &str = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = session_user \
    AND application_name = current_setting('application_name') AND backend_xid IS NULL AND backend_xmin::text = $2 \
    AND pid IN (SELECT unnest(pg_blocking_pids(pid)) FROM pg_locks WHERE relation = ANY ($1) AND NOT granted \
    AND mode = 'AccessExclusiveLock' AND waitstart < clock_timestamp() - interval '1 s')";

/// Copies take turns with temporary slots, so that one spare slot is enough.
static TEMPORARY_SLOTS: Semaphore = Semaphore::const_new(1);

pub(super) struct Joining {
    source: Replication,
    pub options: ConnectOptions,
    pub server: Server,
    pub own: Slot,
    pub shared: Slot,
    key: Vec<String>,
}

/// A table at a snapshot.
struct Pinned {
    table: PostgresTable,
    definition: Definition,
    snapshot: Snapshot,
    xmin: String,
}

impl Joining {
    /// Checks all that can be checked before the source is changed. An empty key stands for the table's own, if any.
    pub(super) async fn new(source: &Replication, subscriber: &str, key: &[String]) -> Result<Self> {
        let options = ConnectOptions::resolve(&source.remote)?;
        let (own, server) = (Slot::own(subscriber, &options)?, Server::checked(&options).await?);
        let (table, named) = (&source.table, options.publication.as_deref());
        let definition = definition::read(&server, table, named.unwrap_or_default()).await?;
        let key = if key.is_empty() { definition.logged_key() } else { key }.to_vec();
        definition.check_table(table, &key)?;
        match named {
            Some(name) => definition.check_publication(table, name)?,
            None => publication::check_harmless(table, &definition)?,
        }
        let shared = Slot::shared(subscriber, &source.remote, &options)?;
        Ok(Self { source: source.clone(), options, server, own, shared, key })
    }

    /// A copy from a slot of the table's own.
    pub(super) async fn alone(self) -> Result<InitialCopy> {
        self.own.remove(&self.server.client).await?;
        match Box::pin(self.create_own()).await {
            Ok((pinned, token)) => Ok(self.hand_over(pinned, &token)),
            Err(error) => {
                let removing = async {
                    self.server.run("ROLLBACK").await?;
                    self.own.remove(&self.server.client).await
                };
                if let Err(error) = removing.await {
                    tracing::warn!(%error, slot = self.own.name, "could not remove the slot of a failed subscription");
                }
                Err(error)
            }
        }
    }

    async fn create_own(&self) -> Result<(Pinned, Token)> {
        let mut connection = Box::pin(ReplicationConnection::open(&self.options)).await?;
        let system = connection.identify_system().await?.system;
        // The slot decodes with the catalog as it was at each change, so the publication has to exist first.
        if self.own.owns_publication {
            publication::create(&self.server, &self.own.publication).await?;
            publication::add(&self.server, &self.own.publication, &self.source.table).await?;
        }
        let (lsn, snapshot) = self.own.create(&mut connection, Kind::Plain).await?;
        self.server.client.begin(Some(&snapshot)).await?;
        let pinned = self.pin(&self.own).await?;
        let fingerprint = Fingerprint::of(&pinned.definition, None);
        Ok((pinned, Token { system, lsn, fingerprint, timeline: None, copy: None }))
    }

    /// A copy for the shared slot.
    pub(super) async fn together(self) -> Result<InitialCopy> {
        self.shared.lock(&self.server).await?;
        let Some((history, published)) = Box::pin(self.enter()).await? else { return Box::pin(self.alone()).await };
        let (lsn, pinned, copy) = if self.server.is_standby {
            let lsn = Box::pin(self.begin_on_standby()).await?;
            (lsn, self.pin(&self.shared).await?, None)
        } else {
            let lsn = self.server.flushed().await?;
            self.wait_for_writers(&published).await?;
            self.server.client.begin(None).await?;
            let pinned = self.pin(&self.shared).await?;
            let copy = (self.server.durable_end().await?, pinned.snapshot.clone());
            (lsn, pinned, Some(copy))
        };
        let version = |definition: &Definition| definition.publication.as_ref().map(|found| found.version.clone());
        if version(&pinned.definition) != version(&published) || pinned.definition.oid != published.oid {
            return Err(Error::unavailable(format!(
                "{} or its publication changed during the copy",
                self.source.table
            )));
        }
        let layout = Layout::of(&pinned.definition, &pinned.table.schema());
        let fingerprint = Fingerprint::of(&pinned.definition, None).with_layout(layout);
        let token = Token { system: history.system, lsn, fingerprint, timeline: Some(history.timeline), copy };
        Ok(self.hand_over(pinned, &token))
    }

    /// With the shared slot's lock, which it releases: has that slot keep the table's changes from now on.
    /// `None` for a partition whose changes it sends as those of an ancestor.
    pub(super) async fn enter(&self) -> Result<Option<(History, Definition)>> {
        let (server, table, name) = (&self.server, &self.source.table, &self.shared.publication);
        let history = self.provide_slot().await?;
        Slot::unlock(server).await?;
        let has_table = |definition: &Definition| definition.publication.as_ref().is_some_and(|found| found.has_table);
        let mut definition = definition::read(server, table, name).await?;
        if self.shared.owns_publication {
            if !has_table(&definition) {
                publication::add(server, name, table).await?;
                definition = definition::read(server, table, name).await?;
            }
            if definition.is_partition && !has_table(&definition) {
                return Ok(None);
            }
            if publication::caches_stale_entries(server) {
                self.wait_for_writers(&definition).await?;
                publication::invalidate(server, name).await?;
            }
        }
        Ok(Some((history, definition)))
    }

    /// Creates the shared slot and its publication unless both are intact. The positions in earlier ones are then refused.
    async fn provide_slot(&self) -> Result<History> {
        let (server, slot) = (&self.server, &self.shared);
        let is_intact = match slot.confirmed(&server.client).await {
            Ok(_) => !slot.owns_publication || publication::is_intact(server, &slot.publication).await?,
            Err(error) if error.kind == ErrorKind::Corrupt => false,
            Err(error) => return Err(error),
        };
        if is_intact && let Some(history) = server.identify().await {
            return Ok(history);
        }
        let mut connection = Box::pin(ReplicationConnection::open(&self.options)).await?;
        let history = connection.identify_system().await?;
        if is_intact {
            return Ok(history);
        }
        self.renew_publication().await?;
        let kind = if server.version >= 170_000 && !server.is_standby { Kind::Failover } else { Kind::Plain };
        if let Err(error) = slot.create(&mut connection, kind).await {
            slot.remove(&server.client).await?;
            return Err(error);
        }
        Ok(history)
    }

    /// Drops the shared slot, and gives it an empty publication.
    pub(super) async fn renew_publication(&self) -> Result<()> {
        let (server, slot) = (&self.server, &self.shared);
        slot.remove(&server.client).await?;
        if slot.owns_publication {
            publication::create(server, &slot.publication).await?;
            if wants_event_triggers(&self.source.remote) {
                publication::protect(server, &slot.publication).await;
            }
        }
        Ok(())
    }

    /// Waits for the transactions that have written to the table so far, without a lock that others would queue behind.
    pub(super) async fn wait_for_writers(&self, definition: &Definition) -> Result<()> {
        let (deadline, mut pause) = (Instant::now() + WRITERS_TIMEOUT, Duration::from_millis(2));
        let mut waiting = self.writers(definition).await?;
        while !waiting.is_empty() {
            if Instant::now() > deadline {
                let (table, seconds) = (&self.source.table, WRITERS_TIMEOUT.as_secs());
                return Err(Error::unavailable(format!(
                    "a transaction that wrote to {table} is still open after {seconds} s"
                )));
            }
            sleep(pause).await;
            pause = LONGEST_PAUSE.min(pause * 2);
            let open = self.writers(definition).await?;
            waiting.retain(|transaction| open.contains(transaction));
        }
        Ok(())
    }

    async fn writers(&self, definition: &Definition) -> Result<Vec<String>> {
        let relations = relations(definition);
        get(&timed(self.server.client.query_typed_one(WRITERS, &[(&relations, Type::OID_ARRAY)])).await?, 0)
    }

    /// Begins a transaction that sees exactly the log up to a place. A standby shows neither the primary's writers nor
    /// which of them a snapshot sees.
    async fn begin_on_standby(&self) -> Result<Lsn> {
        let is_at_rest = "SELECT pg_last_wal_receive_lsn() = $1::pg_lsn AND pg_last_wal_replay_lsn() = $1::pg_lsn";
        for _ in 0..STANDBY_ATTEMPTS {
            let lsn = self.server.flushed().await?;
            self.server.client.begin(None).await?;
            if self.server.holds(is_at_rest, &lsn.to_string()).await? {
                return Ok(lsn);
            }
            self.server.run("ROLLBACK").await?;
        }
        let _turn = TEMPORARY_SLOTS.acquire().await;
        let mut connection = Box::pin(ReplicationConnection::open(&self.options)).await?;
        let (lsn, snapshot) = self.own.create(&mut connection, Kind::Temporary).await?;
        self.server.client.begin(Some(&snapshot)).await?;
        Ok(lsn)
    }

    /// The table at the snapshot of the open transaction, which this ends.
    async fn pin(&self, slot: &Slot) -> Result<Pinned> {
        let (server, source) = (&self.server, &self.source);
        let sql = "SELECT pg_export_snapshot(), pg_snapshot_xmin(pg_current_snapshot())::xid::text";
        let exported = timed(server.client.query_typed_one(sql, &[])).await?;
        let table = Box::pin(PostgresTable::at_snapshot(&source.remote, get::<&str>(&exported, 0)?)).await?;
        let definition = definition::read(server, &source.table, &slot.publication).await?;
        let snapshot = Snapshot::current(&server.client).await?;
        server.run("COMMIT").await?;
        definition.check_table(&source.table, &self.key)?;
        definition.check_publication(&source.table, &slot.publication)?;
        let table =
            table.without_generated_columns(&generated::unavailable(server, &source.remote, &definition).await?);
        Ok(Pinned { table, definition, snapshot, xmin: get(&exported, 1)? })
    }

    fn hand_over(self, pinned: Pinned, token: &Token) -> InitialCopy {
        let table = Arc::new(pinned.table);
        tokio::spawn(give_way(self.server, Arc::downgrade(&table), relations(&pinned.definition), pinned.xmin));
        InitialCopy { table, position: token.position() }
    }
}

fn relations(definition: &Definition) -> Vec<u32> {
    definition.heaps.iter().map(|heap| heap.oid).chain([definition.oid]).collect()
}

/// Ends a copy that keeps DDL waiting, since all other statements on the table queue behind that.
async fn give_way(server: Server, copy: Weak<PostgresTable>, relations: Vec<u32>, xmin: String) {
    let mut next_check = Instant::now() + LONGEST_PAUSE;
    while copy.strong_count() > 0 {
        if Instant::now() >= next_check {
            match timed(server.client.query_typed(GIVE_WAY, &[(&relations, Type::OID_ARRAY), (&xmin, Type::TEXT)]))
                .await
            {
                Ok(ended) if ended.is_empty() => {}
                Ok(_) => tracing::warn!("ending a copy, since DDL in the source waits for it"),
                Err(error) => {
                    tracing::warn!(%error, "cannot check whether DDL in the source waits for a copy");
                    return;
                }
            }
            next_check = Instant::now() + LONGEST_PAUSE;
        }
        // Often, so that small copies do not pile up connections.
        sleep(Duration::from_millis(20)).await;
    }
}

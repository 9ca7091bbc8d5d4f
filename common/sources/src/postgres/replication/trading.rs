//! On a server without a free slot, one table trades its own for the shared one.
//!
//! A new slot would start too late for that table, so the shared one is a copy of another table's that is further back.
//! If this is interrupted, the table finds its slot lost, and is copied again.
use std::time::Duration;

use ancho_core::error::{Error, Result};
use tokio::time::{Instant, sleep};
use tokio_postgres::types::Type;

use super::{
    connection::ReplicationConnection,
    definition::{self, Definition},
    joining::Joining,
    publication,
    slot::cluster_prefix,
    wire::Lsn,
};
use crate::postgres::{catalog::get, connection::timed};

const WRITERS_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn is_needed(joining: &Joining) -> Result<bool> {
    let sql = "SELECT count(*) >= current_setting('max_replication_slots')::int4 AND bool_and(slot_name::text <> $1) \
        FROM pg_replication_slots";
    joining.server.holds(sql, &joining.shared.name).await
}

/// With the shared slot's lock: publishes the table, and waits for the transactions that cannot see the publication.
pub(super) async fn publish(joining: &Joining, table: &str) -> Result<Definition> {
    let (server, slot) = (&joining.server, &joining.shared);
    model(joining, Lsn(u64::MAX)).await?;
    if slot.owns_publication {
        joining.renew_publication().await?;
        publication::add(server, &slot.publication, table).await?;
        let next: String =
            get(&timed(server.client.query_typed_one("SELECT pg_current_xact_id()::text", &[])).await?, 0)?;
        let deadline = Instant::now() + WRITERS_TIMEOUT;
        while !server.holds("SELECT pg_snapshot_xmin(pg_current_snapshot()) > $1::xid8", &next).await? {
            if Instant::now() > deadline {
                return Err(Error::unavailable("a write transaction stays open"));
            }
            sleep(Duration::from_millis(50)).await;
        }
    }
    definition::read(server, table, &slot.publication).await
}

/// Replaces the table's own slot by a shared one that has all changes after `position`.
pub(super) async fn trade(joining: &Joining, position: Lsn) -> Result<()> {
    let (client, name) = (&joining.server.client, &joining.shared.name);
    let model = model(joining, position).await?;
    joining.own.remove(client).await?;
    let sql = "SELECT FROM pg_copy_logical_replication_slot($1::name, $2::name)";
    timed(client.query_typed(sql, &[(&model, Type::TEXT), (name, Type::TEXT)])).await?;
    if joining.server.version >= 170_000 {
        let altering = async {
            let mut connection = Box::pin(ReplicationConnection::open(&joining.options)).await?;
            connection.command(&format!("ALTER_REPLICATION_SLOT \"{name}\" (FAILOVER)")).await
        };
        if let Err(error) = altering.await {
            tracing::warn!(slot = name, %error, "the replication slot is no failover slot");
        }
    }
    Ok(())
}

/// The slot of another table of this cluster that has all changes after `position`.
async fn model(joining: &Joining, position: Lsn) -> Result<String> {
    let sql = format!(
        "SELECT slot_name::text FROM pg_replication_slots WHERE starts_with(slot_name::text, $1) AND slot_name::text <> $2 \
         AND database = current_database() AND wal_status <> 'lost' AND confirmed_flush_lsn <= '{position}' \
         ORDER BY active DESC, confirmed_flush_lsn LIMIT 1"
    );
    let (own, prefix) = (&joining.own.name, cluster_prefix(&joining.own.name));
    let rows = timed(joining.server.client.query_typed(&sql, &[(&prefix, Type::TEXT), (own, Type::TEXT)])).await?;
    get(
        rows.first().ok_or_else(|| Error::unavailable("no replication slot is free; raise `max_replication_slots`"))?,
        0,
    )
}

//! The publications that Ancho owns. Their names are those of slots, and need no escaping.
//!
//! The server rejects updates and deletes of a published table without a replica identity. So no such table is added,
//! an event trigger removes one that loses it, and a poll does so for users who may not create event triggers.
use std::time::Duration;

use ancho_core::error::{Error, ErrorKind, Result};
use tokio::time::{Instant, sleep};
use tokio_postgres::{Client, types::Type};

use super::{
    definition::{self, Definition},
    server::Server,
};
use crate::postgres::{catalog::get, connection::timed};

const BLOCKING: &str = include_str!("blocking.sql");
/// How long adding a table waits for locks.
const ADD_TIMEOUT: Duration = Duration::from_secs(10);
const HAS_TRIGGERS: &str = "SELECT true FROM pg_event_trigger WHERE evtname::text = $1 || '_rewrite'";
/// Whether an open transaction has altered the publication.
const IS_LOCKED: &str = "SELECT true FROM pg_locks JOIN pg_publication p ON p.oid = objid WHERE pubname::text = $1 \
    AND classid = 'pg_publication'::regclass AND mode = 'AccessExclusiveLock' AND granted \
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";
/// For each major version, the first release that invalidates the decoder's cache for transactions in progress.
const FIXED_RELEASES: [i32; 4] = [140_018, 150_013, 160_009, 170_005];

/// Whether it exists, with the settings that it was created with.
pub(super) async fn is_intact(server: &Server, name: &str) -> Result<bool> {
    let sql = "SELECT pubinsert AND pubupdate AND pubdelete AND pubtruncate AND pubviaroot \
        AND coalesce(to_jsonb(p) ->> 'pubgencols', 's') = 's' FROM pg_publication p WHERE pubname::text = $1";
    server.holds(sql, name).await
}

pub(super) async fn create(server: &Server, name: &str) -> Result<()> {
    let generated = if server.version >= 180_000 { ", publish_generated_columns = stored" } else { "" };
    let sql = format!("CREATE PUBLICATION \"{name}\" WITH (publish_via_partition_root = true{generated})");
    server.run(&sql).await.map_err(with_advice)
}

/// Creates the event triggers if the user may. Hosted services allow that to some who are no superusers.
pub(super) async fn protect(server: &Server, name: &str) {
    let sql = include_str!("triggers.sql").replace("/* blocking */", &BLOCKING.replace("$1", "'@'")).replace('@', name);
    if let Err(error) = server.run(&sql).await {
        tracing::info!(publication = name, %error, "without event triggers, a lost replica identity is noticed by polling");
    }
}

pub(super) async fn has_triggers(server: &Server, name: &str) -> Result<bool> {
    server.holds(HAS_TRIGGERS, name).await
}

pub(super) fn check_harmless(table: &str, definition: &Definition) -> Result<()> {
    let Some(cause) = definition.blocked_writes() else { return Ok(()) };
    Err(Error::unsupported(format!(
        "publishing {table} would make its updates and deletes fail, since {cause}; set its `REPLICA IDENTITY` to \
         `DEFAULT` or `USING INDEX`, or use `refresh_mode: full`"
    )))
}

/// Publishes `table`, a quoted name, unless that is done.
pub(super) async fn add(server: &Server, name: &str, table: &str) -> Result<()> {
    let deadline = Instant::now() + ADD_TIMEOUT;
    loop {
        let Err(error) = try_add(server, name, table).await else { return Ok(()) };
        server.run("ROLLBACK").await?;
        if error.kind != ErrorKind::Unavailable || Instant::now() > deadline {
            return Err(with_advice(error));
        }
        sleep(Duration::from_millis(50)).await;
    }
}

async fn try_add(server: &Server, name: &str, table: &str) -> Result<()> {
    server.run(&format!("BEGIN; {}", lock(table))).await?;
    let definition = definition::read(server, table, name).await?;
    check_harmless(table, &definition)?;
    let is_listed = format!(
        "SELECT true FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE pubname::text = $1 AND prrelid = {}",
        definition.oid
    );
    match server.holds(&is_listed, name).await? {
        true => server.run("COMMIT").await,
        false => server.run(&format!("ALTER PUBLICATION \"{name}\" ADD TABLE ONLY {table}; COMMIT")).await,
    }
}

/// Neither holding this lock nor waiting for it delays reads and writes. It is taken first, so the wait can be part of
/// no deadlock, and can last until autovacuum gives way.
fn lock(table: &str) -> String {
    format!(
        "SET LOCAL lock_timeout = '2s'; LOCK TABLE ONLY {table} IN SHARE UPDATE EXCLUSIVE MODE; SET LOCAL lock_timeout = '500ms'"
    )
}

/// Whether decoding a transaction that wrote to a table before it was published makes the server skip later ones too.
pub(super) fn caches_stale_entries(server: &Server) -> bool {
    FIXED_RELEASES.iter().any(|fixed| fixed / 10_000 == server.version / 10_000 && server.version < *fixed)
}

/// Has decoders read all publications again.
pub(super) async fn invalidate(server: &Server, name: &str) -> Result<()> {
    let passing = format!("\"{name}_{}\"", rand::random::<u32>());
    server.run(&format!("CREATE PUBLICATION {passing}; DROP PUBLICATION {passing}")).await
}

/// Removes all tables but those with these quoted names.
pub(super) async fn retain(server: &Server, name: &str, tables: &[String]) -> Result<()> {
    let sql = "SELECT prrelid::regclass::text FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid \
        WHERE pubname::text = $1 AND prrelid NOT IN (SELECT coalesce(to_regclass(name)::oid, 0) FROM unnest($2) name)";
    for row in timed(server.client.query_typed(sql, &[(&name, Type::TEXT), (&tables, Type::TEXT_ARRAY)])).await? {
        drop_table(server, name, get::<&str>(&row, 0)?).await?;
    }
    Ok(())
}

async fn drop_table(server: &Server, name: &str, table: &str) -> Result<()> {
    let sql = format!("ALTER PUBLICATION \"{name}\" DROP TABLE ONLY {table}");
    match server.run(&format!("{}; {sql}", lock(table))).await {
        // Only the lock needs a privilege on the table, which may have a new owner.
        Err(error) if error.kind == ErrorKind::Invalid => server.run(&sql).await,
        result => result,
    }
}

/// Removes the tables whose updates and deletes fail because they are published.
pub(super) async fn unblock_writes(server: &Server, name: &str) -> Result<()> {
    for table in blocked(server, name).await? {
        // Dropping the publication would wait just as long. The next poll tries again.
        if server.holds(IS_LOCKED, name).await? {
            break;
        }
        tracing::warn!(
            publication = name,
            table,
            "unpublishing a table, since the source rejects its updates and deletes"
        );
        // `CREATE INDEX CONCURRENTLY` can hold the lock for hours. Copying all tables again is the lesser harm.
        if drop_table(server, name, &table).await.is_err()
            && !server.holds(IS_LOCKED, name).await?
            && blocked(server, name).await?.contains(&table)
        {
            return remove(&server.client, name).await;
        }
    }
    Ok(())
}

async fn blocked(server: &Server, name: &str) -> Result<Vec<String>> {
    let rows = timed(server.client.query_typed(BLOCKING, &[(&name, Type::TEXT)])).await?;
    rows.iter().map(|row| get::<String>(row, 1)).collect()
}

/// The user's publications that have tables, and whose names match a regular expression.
pub(super) async fn in_use(server: &Server, pattern: &str) -> Result<Vec<String>> {
    let sql = "SELECT pubname::text FROM pg_publication p WHERE pubname::text ~ $1 AND pg_has_role(pubowner, 'USAGE') \
        AND EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = p.oid)";
    let rows = timed(server.client.query_typed(sql, &[(&pattern, Type::TEXT)])).await?;
    rows.iter().map(|row| get::<String>(row, 0)).collect()
}

/// Whether the table's last rewrite by `ALTER TABLE` replaced this file, and only cast values.
pub(super) async fn was_cast(server: &Server, name: &str, table: u32, file: u32) -> Result<bool> {
    let sql = format!("SELECT was_cast FROM \"{name}\".rewrites WHERE relation = {table} AND old_file = $1::oid");
    Ok(!server.is_standby && has_triggers(server, name).await? && server.holds(&sql, &file.to_string()).await?)
}

/// Drops it with its triggers, if they exist.
pub(super) async fn remove(client: &Client, name: &str) -> Result<()> {
    // `IF EXISTS` alone fails for a user whose transactions are read-only.
    let sql = "SELECT EXISTS (SELECT FROM pg_publication WHERE pubname::text = $1), EXISTS (SELECT FROM pg_proc \
        JOIN pg_namespace n ON n.oid = pronamespace WHERE nspname::text = $1 AND proname = 'note_rewrite')";
    let found = timed(client.query_typed_one(sql, &[(&name, Type::TEXT)])).await?;
    if get::<bool>(&found, 0)? {
        timed(client.batch_execute(&format!("DROP PUBLICATION IF EXISTS \"{name}\""))).await?;
    }
    if get::<bool>(&found, 1)? {
        timed(
            client.batch_execute(&format!(
                "DROP EVENT TRIGGER IF EXISTS \"{name}\", \"{name}_before\", \"{name}_rewrite\""
            )),
        )
        .await?;
        // A statement may be about to call their functions.
        sleep(Duration::from_millis(100)).await;
        timed(client.batch_execute(&format!("DROP SCHEMA IF EXISTS \"{name}\" CASCADE"))).await?;
    }
    Ok(())
}

fn with_advice(mut error: Error) -> Error {
    if error.kind == ErrorKind::Invalid {
        error.message.push_str(
            "; the user must own the table and have CREATE on the database, or `pg_publication` must name an existing \
             publication",
        );
    }
    error.context("publish the table")
}

//! What the catalog shows of sessions: `pg_settings`, `pg_stat_activity` and `pg_locks`.
use std::{collections::BTreeSet, net::SocketAddr};

use ancho_control::state::locks::{Lock, LockTarget};
use ancho_core::{error::Result, postgres::Setting};
use arrow::temporal_conversions::timestamp_ms_to_datetime;
use futures::future::BoxFuture;

use super::{
    model::{Catalog, DATABASE_OID},
    provider::{Rows, row},
    value::Value,
};
use crate::catalog::CATALOG;

/// Its rows come from the other schedulers, so only a scan has them.
pub(super) const ACTIVITY: &str = "pg_stat_activity";

/// What the catalog shows of a client's connection, as an extension of its sessions.
pub struct Connection {
    /// For `pg_backend_pid()`.
    pub process_id: Option<i32>,
    pub settings: Box<dyn Fn() -> Vec<Setting> + Send + Sync>,
    /// The sessions of all schedulers.
    pub backends: Box<dyn Fn() -> BoxFuture<'static, Result<Vec<Backend>>> + Send + Sync>,
}

/// A session.
pub struct Backend {
    pub process_id: i32,
    pub user: String,
    pub application: Option<String>,
    /// `None` if the user may not see them.
    pub details: Option<BackendDetails>,
}

/// Times are milliseconds since the epoch.
pub struct BackendDetails {
    pub client: Option<SocketAddr>,
    pub state: String,
    pub query: String,
    pub started_ms: u64,
    pub transaction_ms: Option<u64>,
    pub query_ms: Option<u64>,
    pub changed_ms: u64,
}

pub(super) fn settings(catalog: &Catalog, rows: &mut Rows) {
    for setting in catalog.connection.iter().flat_map(|connection| (connection.settings)()) {
        let Setting { name, value, default, vartype, unit, range, labels, is_read_only } = setting;
        row!(rows, name: name, setting: &value, unit: unit, vartype: vartype,
            context: if is_read_only { "internal" } else { "user" },
            source: if value == default { "default" } else { "session" },
            min_val: range.map(|range| range.0), max_val: range.map(|range| range.1), enumvals: labels,
            boot_val: &default, reset_val: &default, pending_restart: false);
    }
}

pub(super) async fn backends(catalog: &Catalog) -> Result<Vec<Backend>> {
    match &catalog.connection {
        Some(connection) => (connection.backends)().await,
        None => Ok(Vec::new()),
    }
}

pub(super) fn activity(catalog: &Catalog, backends: &[Backend], rows: &mut Rows) {
    let waiters: Vec<&Lock> = catalog.state.locks().all().iter().filter(|lock| !lock.is_granted()).collect();
    for Backend { process_id, user, application, details } in backends {
        let details = details.as_ref();
        let awaited = waiters.iter().find(|lock| lock.request.process_id == *process_id);
        let wait = details.and_then(|details| match awaited {
            Some(lock) => Some(("Lock", lock_type(lock))),
            None => (details.state != "active").then_some(("Client", "ClientRead")),
        });
        let client = details.and_then(|details| details.client);
        row!(rows, datid: DATABASE_OID, datname: CATALOG, pid: *process_id, usename: user,
            usesysid: catalog.roles.get(user).copied(), application_name: application.as_deref().unwrap_or_default(),
            client_addr: client.map(|client| client.ip().to_canonical().to_string()),
            client_port: client.map(|client| i32::from(client.port())),
            backend_start: instant(details.map(|details| details.started_ms)),
            xact_start: instant(details.and_then(|details| details.transaction_ms)),
            query_start: instant(details.and_then(|details| details.query_ms)),
            state_change: instant(details.map(|details| details.changed_ms)),
            wait_event_type: wait.map(|wait| wait.0), wait_event: wait.map(|wait| wait.1),
            state: details.map(|details| &details.state),
            query: details.map_or("<insufficient privilege>", |details| details.query.as_str()),
            backend_type: details.map(|_| "client backend"));
    }
}

pub(super) fn locks(catalog: &Catalog, rows: &mut Rows) {
    for lock in catalog.state.locks().all() {
        let (relation, key) = match lock.request.target {
            LockTarget::Table(id) => {
                let oid = catalog.state.tables.get(&id).and_then(|table| catalog.by_name.get(&table.name));
                // The user may not see the table.
                let Some(oid) = oid else { continue };
                (Some(*oid), None)
            }
            LockTarget::Key(key) => (None, Some(((key >> 32) & 0xffff_ffff, key & 0xffff_ffff, 1_i16))),
            LockTarget::Keys(first, second) => {
                (None, Some((i64::from(first.cast_unsigned()), i64::from(second.cast_unsigned()), 2)))
            }
        };
        row!(rows, locktype: lock_type(lock), database: DATABASE_OID, relation: relation,
            classid: key.map(|key| key.0), objid: key.map(|key| key.1), objsubid: key.map(|key| key.2),
            pid: lock.request.process_id, mode: format!("{:?}Lock", lock.request.mode), granted: lock.is_granted(),
            fastpath: false, waitstart: instant(lock.waits_since_ms));
    }
}

/// `pg_blocking_pids`: the sessions that one waits for.
pub(super) fn blocking(catalog: &Catalog, process_id: &Value) -> Value {
    let locks = catalog.state.locks();
    let is_own = |lock: &Lock| !lock.is_granted() && process_id.int() == Some(lock.request.process_id.into());
    let own = locks.all().iter().enumerate().filter(|(_, lock)| is_own(lock));
    let blockers: BTreeSet<i32> =
        own.flat_map(|(at, _)| locks.blockers(at)).map(|lock| lock.request.process_id).collect();
    Vec::from_iter(blockers).into()
}

fn lock_type(lock: &Lock) -> &'static str {
    if matches!(lock.request.target, LockTarget::Table(_)) { "relation" } else { "advisory" }
}

fn instant(milliseconds: Option<u64>) -> Option<String> {
    Some(timestamp_ms_to_datetime(i64::try_from(milliseconds?).ok()?)?.and_utc().to_rfc3339())
}

//! The connections of a process for catalog queries and scans, by server, database and user.
//!
//! A query holds a connection for each of its tables while it asks for the next, so a fixed size would deadlock. A pool
//! therefore has a reserve, for a task that holds a connection already and for a request that has waited. Other
//! pools, nodes and applications use the same server, so the server's own count limits the reserve.
use std::{
    ops::Deref,
    sync::{Arc, Weak},
    time::Duration,
};

use ancho_core::{
    compute::network,
    error::{Error, Result},
    source::remote::postgres::ConnectOptions,
};
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, oneshot},
    task,
    time::{sleep, timeout},
};

use super::{
    catalog::get as column,
    connection::{Connection, connect, timed},
};

/// Connections beyond `connection_pool_size`.
const RESERVE: usize = 24;
const RESERVE_AFTER: Duration = Duration::from_millis(500);
/// The share of the server's connections that are open.
const USAGE: &str = "SELECT pg_catalog.sum(numbackends)::float8 / pg_catalog.current_setting('max_connections')::float8 \
    FROM pg_catalog.pg_stat_database";
/// Up to which share the reserve is used. A task that holds a connection may go further, so that it can finish.
const MAX_USAGE: f64 = 0.75;
const MAX_USAGE_OF_HOLDERS: f64 = 0.9;
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// A connection that takes longer is still running an abandoned statement.
const RESET_TIMEOUT: Duration = Duration::from_secs(1);

static POOLS: Mutex<Vec<Weak<Pool>>> = Mutex::new(Vec::new());

#[derive(Debug)]
struct Pool {
    options: ConnectOptions,
    /// Splits have a pool of their own, since the connections that hold their snapshots wait for them.
    reads_splits: bool,
    regular: Arc<Semaphore>,
    reserve: Arc<Semaphore>,
    /// Waiting requests connect one by one, so that each counts those before it.
    turn: tokio::sync::Mutex<()>,
    /// The most recent is last. Each has a timer, whose receiver closes when it expires.
    idle: Mutex<Vec<(Arc<Connection>, oneshot::Sender<()>)>>,
    /// The task that asked for each connection in use.
    holders: Mutex<Vec<Option<task::Id>>>,
}

/// A connection that returns to its pool when it is dropped.
#[derive(Debug)]
pub(super) struct Pooled {
    connection: Arc<Connection>,
    pool: Arc<Pool>,
    permit: Option<OwnedSemaphorePermit>,
    holder: Option<task::Id>,
    /// If false, dropping it closes it and cancels its statement.
    pub(super) is_reusable: bool,
}

/// A connection for catalog queries, or to hold a snapshot.
pub(super) async fn get(options: &ConnectOptions) -> Result<Pooled> {
    Box::pin(Pool::of(options, false).get()).await
}

pub(super) async fn for_split(options: &ConnectOptions) -> Result<Pooled> {
    Box::pin(Pool::of(options, true).get()).await
}

impl Pool {
    fn of(options: &ConnectOptions, reads_splits: bool) -> Arc<Self> {
        let mut pools = POOLS.lock();
        pools.retain(|pool| pool.strong_count() > 0);
        let fits = |pool: &Arc<Self>| pool.options == *options && pool.reads_splits == reads_splits;
        if let Some(pool) = pools.iter().filter_map(Weak::upgrade).find(fits) {
            return pool;
        }
        let pool = Arc::new(Self {
            options: options.clone(),
            reads_splits,
            regular: Arc::new(Semaphore::new(options.max_connections)),
            reserve: Arc::new(Semaphore::new(RESERVE)),
            turn: tokio::sync::Mutex::default(),
            idle: Mutex::default(),
            holders: Mutex::default(),
        });
        pools.push(Arc::downgrade(&pool));
        pool
    }

    async fn get(self: Arc<Self>) -> Result<Pooled> {
        let holder = task::try_id();
        let holds_one = holder.is_some() && self.holders.lock().contains(&holder);
        let (permit, reserved) = tokio::select! {
            biased;
            permit = Arc::clone(&self.regular).acquire_owned() => (permit.ok(), None),
            reserved = timeout(WAIT_TIMEOUT, Box::pin(self.take_reserve(holds_one))) => {
                let (permit, connection) = reserved.map_err(|_| self.exhausted())??;
                (Some(permit), Some(connection))
            }
        };
        let connection = match reserved {
            Some(connection) => connection,
            None => self.idle_or_new().await?,
        };
        self.holders.lock().push(holder);
        Ok(Pooled { connection, pool: self, permit, holder, is_reusable: true })
    }

    /// Waits until both the reserve and the server have room.
    async fn take_reserve(&self, holds_one: bool) -> Result<(OwnedSemaphorePermit, Arc<Connection>)> {
        let (max_usage, _turn) = if holds_one {
            (MAX_USAGE_OF_HOLDERS, None)
        } else {
            sleep(RESERVE_AFTER).await;
            (MAX_USAGE, Some(self.turn.lock().await))
        };
        let permit = Arc::clone(&self.reserve).acquire_owned().await.map_err(|_| self.exhausted())?;
        loop {
            let connection = self.idle_or_new().await?;
            let usage = timed(connection.query_typed_one(USAGE, &[])).await?;
            if column::<Option<f64>>(&usage, 0)?.is_none_or(|usage| usage <= max_usage) {
                return Ok((permit, connection));
            }
            drop(connection);
            sleep(RESERVE_AFTER).await;
        }
    }

    async fn idle_or_new(&self) -> Result<Arc<Connection>> {
        loop {
            let idle = self.idle.lock().pop();
            let Some((connection, _)) = idle else { return Ok(Arc::new(connect(&self.options).await?)) };
            // The server may have gone without a word.
            if matches!(timeout(RESET_TIMEOUT, connection.batch_execute("")).await, Ok(Ok(()))) {
                return Ok(connection);
            }
        }
    }

    fn exhausted(&self) -> Error {
        Error::unavailable(format!(
            "no connection to PostgreSQL at {} became free in {} s; raise `connection_pool_size`, and the server's \
             `max_connections` if it has few left",
            self.options.host,
            WAIT_TIMEOUT.as_secs()
        ))
    }

    /// Keeps a connection until it is taken or expires.
    async fn keep(self: Arc<Self>, connection: Arc<Connection>, permit: Option<OwnedSemaphorePermit>) {
        let is_reset = matches!(timeout(RESET_TIMEOUT, connection.reset()).await, Ok(Ok(())));
        if !is_reset || self.idle.lock().len() >= self.options.max_connections {
            return;
        }
        let (timer, taken) = oneshot::channel();
        self.idle.lock().push((connection, timer));
        drop(permit);
        let _ = timeout(IDLE_TIMEOUT, taken).await;
        self.idle.lock().retain(|(_, timer)| !timer.is_closed());
    }
}

impl Deref for Pooled {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.connection
    }
}

impl Drop for Pooled {
    fn drop(&mut self) {
        let mut holders = self.pool.holders.lock();
        if let Some(place) = holders.iter().position(|holder| *holder == self.holder) {
            holders.swap_remove(place);
        }
        drop(holders);
        if let Some(runtime) = network().filter(|_| self.is_reusable) {
            runtime.spawn(Arc::clone(&self.pool).keep(Arc::clone(&self.connection), self.permit.take()));
        }
    }
}

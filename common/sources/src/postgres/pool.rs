//! The connections of a process for catalog queries and scans, by server, database and user.
//!
//! A query holds a connection for each of its tables while it asks for the next, so a fixed size would deadlock. A pool
//! therefore has a reserve, for a task that holds a connection already and for a request that has waited.
use std::{
    ops::Deref,
    sync::{Arc, Weak},
    time::Duration,
};

use ancho_common::{
    compute::network,
    error::{Error, Result},
    source::remote::postgres::ConnectOptions,
};
use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, oneshot},
    task,
    time::timeout,
};

use super::connection::{Connection, connect};

/// Connections beyond `connection_pool_size`.
const RESERVE: usize = 24;
const RESERVE_AFTER: Duration = Duration::from_millis(500);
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
            idle: Mutex::default(),
            holders: Mutex::default(),
        });
        pools.push(Arc::downgrade(&pool));
        pool
    }

    async fn get(self: Arc<Self>) -> Result<Pooled> {
        let holder = task::try_id();
        let holds_one = holder.is_some() && self.holders.lock().contains(&holder);
        let from_reserve = async {
            tokio::time::sleep(if holds_one { Duration::ZERO } else { RESERVE_AFTER }).await;
            timeout(WAIT_TIMEOUT, Arc::clone(&self.reserve).acquire_owned()).await.ok()?.ok()
        };
        let permit = tokio::select! {
            biased;
            permit = Arc::clone(&self.regular).acquire_owned() => permit.ok(),
            permit = from_reserve => permit,
        };
        if permit.is_none() {
            let (count, host) = (self.options.max_connections + RESERVE, &self.options.host);
            return Err(Error::unavailable(format!(
                "all {count} connections to PostgreSQL at {host} stayed in use for {} s; raise `connection_pool_size`",
                WAIT_TIMEOUT.as_secs()
            )));
        }
        let connection = loop {
            let idle = self.idle.lock().pop();
            match idle {
                None => break Arc::new(connect(&self.options).await?),
                // The server may have gone without a word.
                Some((connection, _)) => {
                    if matches!(timeout(RESET_TIMEOUT, connection.batch_execute("")).await, Ok(Ok(()))) {
                        break connection;
                    }
                }
            }
        };
        self.holders.lock().push(holder);
        Ok(Pooled { connection, pool: self, permit, holder, is_reusable: true })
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

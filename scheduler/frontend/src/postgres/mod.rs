//! The PostgreSQL protocol, as an adapter over [`Statements`]. Each connection is one task.
//!
//! * `wire`, `failure` – messages on a socket, and errors as clients get them
//! * `login`, `startup`, `cancel` – what a new connection asks for
//! * `connection`, `execute` – the messages of a session, and the running of a portal
//! * `statement`, `portal`, `named`, `cursor`, `tag` – what a session holds
//! * `parameters`, `rows`, `copy` – values in both directions
mod cancel;
mod connection;
pub mod copy;
mod cursor;
mod execute;
mod failure;
mod login;
mod named;
mod parameters;
mod portal;
mod rows;
mod startup;
mod statement;
mod tag;
mod wire;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use ancho_core::tls::{Listener, Socket};
use futures::StreamExt;
use metrics::{describe_counter, describe_gauge, gauge};
use tokio::{
    net::TcpListener,
    sync::Semaphore,
    task::JoinSet,
    time::{Instant, timeout_at},
};
use tokio_util::sync::CancellationToken;

pub use self::cancel::Cancels;
use self::{
    connection::{CONNECTIONS, Connection},
    failure::{Failure, TOO_MANY_CONNECTIONS},
    wire::{FATAL_ERRORS, Wire},
};
use crate::{auth::SharedAuthenticator, session::Sessions, statements::Statements};

/// The size of the batches that are encoded at a time.
pub(crate) const SLICE_BYTES: usize = 256 << 10;
/// Connections that have not logged in. They count separately, so that a full scheduler still takes cancel requests.
const MAX_LOGINS: usize = 1024;

/// The settings of the port.
#[derive(Debug, Clone)]
pub struct PostgresOptions {
    /// `None` leaves the port out.
    pub address: Option<SocketAddr>,
    pub max_connections: usize,
    pub login_timeout: Duration,
}

impl Default for PostgresOptions {
    fn default() -> Self {
        Self { address: None, max_connections: 1000, login_timeout: Duration::from_secs(10) }
    }
}

/// What the connections of a scheduler share.
pub(crate) struct Server {
    pub options: PostgresOptions,
    pub statements: Statements,
    pub authenticator: Option<SharedAuthenticator>,
    pub sessions: Sessions,
    pub cancels: Cancels,
    pub stop: CancellationToken,
}

struct Slots {
    logins: Semaphore,
    sessions: Semaphore,
}

impl Server {
    /// Serves until `stop`, and then waits for running statements. Dropping it closes all connections.
    pub(crate) async fn serve(self, listener: TcpListener) {
        describe_gauge!(CONNECTIONS, "Clients that are logged in on the PostgreSQL port");
        describe_counter!(FATAL_ERRORS, "Connections to the PostgreSQL port that were refused or ended by an error");
        gauge!(CONNECTIONS).increment(0.0);
        let slots =
            Slots { logins: Semaphore::new(MAX_LOGINS), sessions: Semaphore::new(self.options.max_connections) };
        let (server, slots) = (Arc::new(self), Arc::new(slots));
        let (mut incoming, mut connections) = (Listener::before_tls(listener).incoming(), JoinSet::new());
        while let Some(Some(Ok(socket))) = server.stop.run_until_cancelled(incoming.next()).await {
            while connections.try_join_next().is_some() {}
            connections.spawn(Arc::clone(&server).serve_one(socket, Arc::clone(&slots)));
        }
        drop(incoming);
        while connections.join_next().await.is_some() {}
    }

    async fn serve_one(self: Arc<Self>, socket: Socket, slots: Arc<Slots>) {
        let too_many = |text: String| Failure::new(TOO_MANY_CONNECTIONS, text);
        let (wire, deadline) = (Wire::new(socket), Instant::now() + self.options.login_timeout);
        let Ok(logging_in) = slots.logins.try_acquire() else {
            return wire.close(too_many(format!("{MAX_LOGINS} clients are logging in; try again"))).await;
        };
        let login = self.stop.run_until_cancelled(timeout_at(deadline, Box::pin(login::accept(&self, wire)))).await;
        let Some(Ok(Some((wire, context)))) = login else { return };
        let Ok(_slot) = slots.sessions.try_acquire() else {
            let most = self.options.max_connections;
            return wire.close(too_many(format!("too many connections: --postgres-max-connections is {most}"))).await;
        };
        drop(logging_in);
        Box::pin(Connection::new(self, wire, context).serve()).await;
    }
}

//! Connections to the server, and read-only transactions on them.
use std::{
    ops::Deref,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    source::remote::postgres::{ConnectOptions, SslMode},
};
use postgres_protocol::escape::escape_literal;
use rustls::ClientConfig;
use tokio::time::{sleep, timeout};
use tokio_postgres::{Client, Config, config};
use tokio_postgres_rustls::MakeRustlsConnect;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{
    driver::{Borrowed, Driver},
    error::of_client,
};
use crate::tls::{Verify, client_config};

/// How long a statement other than `COPY` may take.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a dropped connection has to end by itself before its statement is cancelled.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(200);

/// A scan lasts as long as its consumer needs, so the server's time limits are lifted. The lock timeout matters:
/// `ALTER TABLE` waits for the scheduler's lock and a split behind it, a deadlock that the server cannot see.
const SETTINGS: &str = "SELECT pg_catalog.set_config(name, wanted, true) FROM pg_catalog.pg_settings JOIN (VALUES \
    ('statement_timeout', '0'), ('idle_in_transaction_session_timeout', '0'), ('transaction_timeout', '0'), \
    ('lock_timeout', '10s'), ('tcp_keepalives_idle', '30'), ('tcp_keepalives_interval', '10')) AS s (name, wanted) \
    USING (name)";

/// An open connection. Dropping it closes it and cancels a running statement.
#[derive(Debug)]
pub(super) struct Connection {
    client: Client,
    driver: Weak<Driver>,
    has_begun: AtomicBool,
    _close: DropGuard,
}

impl Deref for Connection {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

impl Connection {
    /// Lets the calling task read from the socket itself.
    pub(super) fn borrow_driver(&self) -> Result<Borrowed> {
        self.driver.upgrade().and_then(Driver::lend).ok_or_else(|| Error::unavailable("PostgreSQL: connection closed"))
    }

    /// Ends the transaction of [`begin`](Self::begin), and clears the session. It fails within any other transaction.
    pub(super) async fn reset(&self) -> Result<()> {
        if self.has_begun.swap(false, Ordering::Relaxed) {
            timed(self.batch_execute("ROLLBACK")).await?;
        }
        timed(self.batch_execute("DISCARD ALL")).await
    }

    /// Starts a read-only transaction that sees one state: the exported `snapshot`, or the current one.
    pub(super) async fn begin(&self, snapshot: Option<&str>) -> Result<()> {
        self.has_begun.store(true, Ordering::Relaxed);
        let begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";
        let Some(snapshot) = snapshot else {
            return timed(self.batch_execute(&format!("{begin}; {SETTINGS}"))).await;
        };
        let sql = format!("{begin}; SET TRANSACTION SNAPSHOT {}; {SETTINGS}", escape_literal(snapshot));
        // Whatever the SQLSTATE, which differs among versions, the exporting connection is gone or on another server.
        timed(self.batch_execute(&sql)).await.map_err(|error| {
            Error::unavailable(format!("the snapshot of the scan is no longer available: {}", error.message))
        })
    }
}

/// Connects and authenticates.
pub(super) async fn connect(options: &ConnectOptions) -> Result<Connection> {
    ancho_core::compute::on_network(Box::pin(establish(options))).await
}

async fn establish(options: &ConnectOptions) -> Result<Connection> {
    let mut config = Config::new();
    config
        .host(&options.host)
        .port(options.port)
        .dbname(&options.database)
        .user(&options.user)
        .application_name(&options.application_name)
        .keepalives_idle(Duration::from_secs(30))
        .keepalives_interval(Duration::from_secs(10))
        .keepalives_retries(3)
        .ssl_mode(match options.ssl_mode {
            SslMode::Disable => config::SslMode::Disable,
            SslMode::Prefer => config::SslMode::Prefer,
            SslMode::Require | SslMode::VerifyCa | SslMode::VerifyFull => config::SslMode::Require,
        });
    if let Some(password) = &options.password {
        config.password(password);
    }
    if let Some(server_options) = &options.server_options {
        config.options(server_options);
    }
    if options.requires_channel_binding {
        config.channel_binding(config::ChannelBinding::Require);
    }
    let tls = MakeRustlsConnect::new(tls_config(options)?);
    let limit = options.connect_timeout;
    let connected = match timeout(limit, Box::pin(config.connect(tls.clone()))).await {
        Ok(connected) => connected.map_err(|error| connect_error(error, options)),
        Err(_) => Err(no_reply(limit)),
    };
    let (client, connection) =
        connected.map_err(|error| error.context(&format!("connect to {}:{}", options.host, options.port)))?;

    let (dropped, cancel) = (CancellationToken::new(), client.cancel_token());
    let close = dropped.clone().drop_guard();
    let driver = Driver::new(async move {
        if let Err(error) = connection.await {
            tracing::debug!(error = %of_client(error), "a connection to PostgreSQL ended");
        }
    });
    let opened =
        Connection { client, driver: Arc::downgrade(&driver), has_begun: AtomicBool::new(false), _close: close };
    tokio::spawn(async move {
        let abandoned = async {
            dropped.cancelled().await;
            sleep(CLOSE_TIMEOUT).await;
        };
        tokio::select! {
            () = driver.run() => return,
            () = abandoned => {}
        }
        drop(driver);
        // If this fails, the server notices the closed socket when it next writes.
        let _ = timeout(limit, Box::pin(cancel.cancel_query(tls))).await;
    });
    Ok(opened)
}

/// The TLS settings for the SSL mode. As in libpq, `require` verifies the authority if one is given.
pub(super) fn tls_config(options: &ConnectOptions) -> Result<ClientConfig> {
    let root = options.root_certificate.as_deref();
    let verify = match options.ssl_mode {
        SslMode::VerifyFull => Verify::Full,
        SslMode::VerifyCa => Verify::Ca,
        SslMode::Require if root.is_some() => Verify::Ca,
        SslMode::Disable | SslMode::Prefer | SslMode::Require => Verify::None,
    };
    client_config(verify, root)
}

/// Waits for a short statement.
pub(super) async fn timed<T>(call: impl Future<Output = Result<T, tokio_postgres::Error>>) -> Result<T> {
    timeout(STATEMENT_TIMEOUT, call).await.map_err(|_| no_reply(STATEMENT_TIMEOUT))?.map_err(of_client)
}

pub(super) fn no_reply(limit: Duration) -> Error {
    Error::unavailable(format!("PostgreSQL did not reply within {} s", limit.as_secs()))
}

fn connect_error(error: tokio_postgres::Error, options: &ConnectOptions) -> Error {
    let from_server = error.as_db_error().is_some();
    let mut error = of_client(error);
    if !from_server && error.kind == ErrorKind::Invalid {
        error.message.push_str(match options.ssl_mode {
            SslMode::Disable => "; check `pg_pass`",
            _ => "; check `pg_sslmode` (verify-full by default), `pg_sslrootcert` and `pg_pass`",
        });
    }
    error
}

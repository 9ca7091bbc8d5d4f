//! Connections to the server: over TCP only, read-only, and with a session that does not depend on its settings.
use std::{net::IpAddr, panic::AssertUnwindSafe, path::PathBuf, time::Duration};

use ancho_core::{
    compute::on_network,
    error::{Error, Result, panic_text},
    source::remote::mysql::{ConnectOptions, SslMode},
    tls::{crypto_provider, system_certificates},
};
use futures::FutureExt;
use mysql_async::{Conn, DriverError, OptsBuilder, Row, SslOpts, Value, prelude::Queryable};
use tokio::time::timeout;

use super::error::{is_other_host, of_client};
use crate::tls::{Verify, client_config};

/// For the connection, TLS and authentication together.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a statement other than a scan may take.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// The longest row. The server's `max_allowed_packet` limits single values, so a row may exceed it.
const MAX_PACKET: usize = 1 << 30;

/// A scan lasts as long as its consumer needs, so the limits on statements and blocked writes are lifted.
/// `sql_select_limit` would drop rows silently. An empty `sql_mode` is NULL in MariaDB's mode `EMPTY_STRING_IS_NULL`.
/// MySQL runs the first comment, and MariaDB the second.
const SETTINGS: &str = "SET NAMES utf8mb4, sql_mode = 'NO_ENGINE_SUBSTITUTION', time_zone = '+00:00', \
    sql_auto_is_null = 0, sql_select_limit = 18446744073709551615, net_write_timeout = 86400, lock_wait_timeout = 30 \
    /*!50708 , max_execution_time = 0 */ /*M!100101 , max_statement_time = 0 */";
const ISOLATION: &str = "SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY";

const LOCK_WAIT_TIMEOUT: u16 = 1205;

/// An open connection. Dropping it closes it at once.
pub(super) struct Connection(Option<Conn>);

impl Connection {
    /// Connects, authenticates and sets up the session.
    pub(super) async fn open(options: &ConnectOptions) -> Result<Self> {
        // The driver panics if an account needs an authentication plugin that it was built without.
        let connecting = AssertUnwindSafe(on_network(Box::pin(establish(options)))).catch_unwind();
        let connected = match timeout(CONNECT_TIMEOUT, connecting).await {
            Ok(Ok(connected)) => connected,
            Ok(Err(panic)) => Err(Error::unsupported(format!("MySQL: cannot log in: {}", panic_text(&*panic)))),
            Err(_) => Err(no_reply(CONNECT_TIMEOUT)),
        };
        let conn =
            connected.map_err(|error| error.context(&format!("connect to {}:{}", options.host, options.port)))?;
        let mut connection = Self(Some(conn));
        connection.rows(format!("{SETTINGS}; {ISOLATION}")).await?;
        Ok(connection)
    }

    pub(super) fn conn(&mut self) -> Result<&mut Conn> {
        self.0.as_mut().ok_or_else(|| Error::internal("a closed connection was used"))
    }

    pub(super) fn into_conn(mut self) -> Result<Conn> {
        self.0.take().ok_or_else(|| Error::internal("a closed connection was used"))
    }

    pub(super) async fn times_out_on_lock(&mut self, sql: String) -> bool {
        let Some(conn) = &mut self.0 else { return false };
        matches!(conn.query_drop(sql).await, Err(mysql_async::Error::Server(error)) if error.code == LOCK_WAIT_TIMEOUT)
    }

    /// The rows of a short statement. Read them with [`text_at`].
    pub(super) async fn rows(&mut self, sql: String) -> Result<Vec<Row>> {
        within(STATEMENT_TIMEOUT, self.conn()?.query::<Row, String>(sql)).await
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        // The driver's own `Drop` would read a whole abandoned result. This sends QUIT if the connection is idle, and
        // otherwise gives up at the first wait, which closes the socket.
        if let Some(conn) = self.0.take() {
            drop(conn.disconnect().now_or_never());
        }
    }
}

/// A value of [`Connection::rows`]; `None` for NULL.
pub(super) fn text_at(row: &Row, index: usize) -> Option<&str> {
    match row.as_ref(index)? {
        Value::Bytes(bytes) => std::str::from_utf8(bytes).ok(),
        _ => None,
    }
}

/// Waits for a call to the server.
pub(super) async fn within<T>(limit: Duration, call: impl Future<Output = mysql_async::Result<T>>) -> Result<T> {
    timeout(limit, call).await.map_err(|_| no_reply(limit))?.map_err(of_client)
}

fn no_reply(limit: Duration) -> Error {
    Error::unavailable(format!("MySQL did not reply within {} s", limit.as_secs()))
}

/// No handler for `LOCAL INFILE` is set, so the server cannot ask for files.
async fn establish(options: &ConnectOptions) -> Result<Conn> {
    let plain = OptsBuilder::default()
        .ip_or_hostname(options.host.clone())
        .tcp_port(options.port)
        .db_name(options.database.clone())
        .user(Some(options.user.clone()))
        .pass(options.password.clone())
        .prefer_socket(false)
        .tcp_keepalive(Some(Duration::from_secs(30)))
        .max_allowed_packet(Some(MAX_PACKET));
    if options.ssl_mode != SslMode::Disabled {
        let ssl = ssl_options(options)?;
        // The system's authorities sign for anybody, so they prove nothing without the host.
        let accepts_any_host = options.ssl_mode == SslMode::VerifyCa && options.root_certificate.is_some();
        // The driver skips the host only if the error's text has this word. rustls now words it otherwise, but quotes
        // the host. A real host name is tried first, since a proxy may route by it.
        let any_host = ssl
            .clone()
            .with_danger_skip_domain_validation(true)
            .with_danger_tls_hostname_override(Some("NotValidForName"));
        let first = if accepts_any_host && options.host.parse::<IpAddr>().is_ok() { any_host.clone() } else { ssl };
        match Conn::new(plain.clone().ssl_opts(first)).await {
            Err(error) if accepts_any_host && is_other_host(&error) => {
                return Conn::new(plain.ssl_opts(any_host)).await.map_err(of_client);
            }
            Err(mysql_async::Error::Driver(DriverError::NoClientSslFlagFromServer))
                if options.ssl_mode == SslMode::Preferred => {}
            connected => return connected.map_err(of_client),
        }
    }
    Conn::new(plain).await.map_err(of_client)
}

/// The driver takes no `ClientConfig`, but builds its own from these.
fn ssl_options(options: &ConnectOptions) -> Result<SslOpts> {
    // It uses the process's provider, and would panic without one in a build that has a second. An installed one stays.
    let _ = crypto_provider().install_default();
    let only_given_roots = SslOpts::default().with_disable_built_in_roots(true);
    if let Some(path) = &options.root_certificate {
        // For its errors, which name the file and do not quote it.
        client_config(Verify::Full, Some(path.as_str()))?;
        return Ok(only_given_roots.with_root_certs(vec![PathBuf::from(path).into()]));
    }
    if options.ssl_mode == SslMode::Preferred {
        return Ok(SslOpts::default().with_danger_accept_invalid_certs(true));
    }
    let system = system_certificates();
    Ok(only_given_roots.with_root_certs(system.iter().map(|certificate| certificate.to_vec().into()).collect()))
}

//! The connection pools of this process. Sources with the same settings share one; credentials belong to requests.
use std::{
    error::Error as StdError,
    io,
    time::{Duration, Instant},
};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    source::{Secret, remote::http::Options},
};
use parking_lot::Mutex;
use reqwest::{Client, redirect::Policy};
use url::Host;

use crate::tls::{Verify, client_config};

/// After this time a pool is replaced, so that root certificates are read again.
const LIFETIME: Duration = Duration::from_secs(300);

/// Global, since a split is read without any context, and a TLS handshake for each would dominate small requests.
static POOLS: Mutex<Vec<(Settings, Instant, Client)>> = Mutex::new(Vec::new());

#[derive(PartialEq)]
struct Settings {
    root_certificate: Option<String>,
    is_loopback: bool,
    connect_timeout: Duration,
    max_idle: usize,
    idle_timeout: Duration,
}

/// A client that follows no redirects.
pub(super) fn pool(options: &Options) -> Result<Client> {
    let settings = Settings {
        root_certificate: options.root_certificate.as_ref().map(Secret::resolve).transpose()?,
        is_loopback: match options.url.host() {
            Some(Host::Domain(name)) => name == "localhost",
            Some(Host::Ipv4(address)) => address.is_loopback(),
            Some(Host::Ipv6(address)) => address.is_loopback(),
            None => false,
        },
        connect_timeout: options.connect_timeout,
        max_idle: options.pool_max_idle,
        idle_timeout: options.pool_idle_timeout,
    };
    let mut pools = POOLS.lock();
    pools.retain(|(_, made, _)| made.elapsed() < LIFETIME);
    if let Some((_, _, client)) = pools.iter().find(|(known, ..)| *known == settings) {
        return Ok(client.clone());
    }
    let builder = Client::builder()
        .tls_backend_preconfigured(client_config(Verify::Full, settings.root_certificate.as_deref())?)
        .redirect(Policy::none())
        .user_agent(concat!("ancho/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(settings.connect_timeout)
        .pool_max_idle_per_host(settings.max_idle)
        .pool_idle_timeout(settings.idle_timeout);
    let builder = if settings.is_loopback { builder.no_proxy() } else { builder };
    let client = builder.build().map_err(request_error)?;
    pools.push((settings, Instant::now(), client.clone()));
    Ok(client)
}

pub(super) fn request_error(error: reqwest::Error) -> Error {
    if error.is_connect() && error.is_timeout() {
        return Error::unavailable("no connection to the server was made within `connect_timeout`");
    }
    transport_error("the request failed", error)
}

/// Transient, unless TLS refused the server. The URL is left out, since its query may have a secret.
pub(crate) fn transport_error(context: &str, error: reqwest::Error) -> Error {
    let error = error.without_url();
    let mut cause: &(dyn StdError + 'static) = &error;
    loop {
        // An I/O error's `source` skips the error that it wraps.
        cause = match (cause.downcast_ref::<io::Error>().and_then(io::Error::get_ref), cause.source()) {
            (Some(wrapped), _) => wrapped,
            (None, Some(source)) => source,
            (None, None) => break,
        };
    }
    let kind =
        if error.is_builder() || cause.is::<rustls::Error>() { ErrorKind::Invalid } else { ErrorKind::Unavailable };
    Error::new(kind, format!("{context}: {cause}"))
}

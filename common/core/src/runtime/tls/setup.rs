//! The TLS settings of the process, and the thread that reloads their files.
use std::{
    path::PathBuf,
    sync::{Arc, OnceLock},
    thread,
    time::Duration,
};

use rustls::{ClientConfig, ServerConfig, pki_types::UnixTime};

use super::{
    CA_FILE, CERTIFICATE_FILE, KEY_FILE,
    credentials::{Node, Public},
    failure::Throttle,
    reload::Reloading,
};
use crate::runtime::error::{Error, Result};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const DAY: u64 = 24 * 60 * 60;
/// A certificate with fewer days left gets a warning each day.
const WARNING_DAYS: u64 = 30;

const EXPIRY: &str = "ancho_tls_certificate_expiry_timestamp_seconds";
const RELOADS: &str = "ancho_tls_reloads_total";

static INSTALLED: OnceLock<Arc<Tls>> = OnceLock::new();

/// The steps from a cluster without TLS to one with it. Nodes that are one step apart work together.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Mode {
    /// Accepts TLS and plaintext, and connects to other nodes in plaintext.
    Allow,
    /// Accepts TLS and plaintext, and connects to other nodes with TLS.
    Prefer,
    /// Accepts only TLS, and connects with it.
    #[default]
    Require,
}

/// What a listener is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Port {
    /// Calls from other nodes.
    Internal,
    /// Flight SQL.
    Flight,
    /// The HTTP API.
    Http,
    /// Prometheus, and an executor's health checks.
    Metrics,
}

impl Port {
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Internal => "internal",
            Self::Flight => "flight",
            Self::Http => "http",
            Self::Metrics => "metrics",
        }
    }
}

/// The TLS settings of a node.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// Holds the CAs and the node's certificate and key. Without it, nodes talk in plaintext.
    pub dir: Option<PathBuf>,
    /// The certificate and the key that clients are served with, instead of the node's.
    pub public: Option<[PathBuf; 2]>,
    /// Whether plaintext is still in use.
    pub mode: Mode,
    /// Flight SQL and HTTP accept plaintext too, whatever the mode.
    pub plaintext_clients: bool,
    /// The metrics port uses TLS too.
    pub metrics: bool,
}

/// Loads the certificates for all listeners and channels that this process creates from now on, and keeps them current.
///
/// # Errors
/// A file is missing or not valid, or this is the second call.
pub fn install(options: Options) -> Result<()> {
    let tls = Arc::new(Tls::load(options)?);
    INSTALLED.set(tls.clone()).map_err(|_| Error::internal("TLS is set up already"))?;
    let watch = move || {
        let warnings = Throttle::new(Duration::from_secs(DAY));
        loop {
            tls.reload();
            tls.report_expiry(&warnings);
            thread::sleep(POLL_INTERVAL);
        }
    };
    let started = thread::Builder::new().name("tls-reload".to_owned()).spawn::<_, ()>(watch);
    started.map(drop).map_err(|e| Error::internal(format!("starting the thread that reloads certificates: {e}")))
}

/// Whether this process offers TLS on such a port.
#[must_use]
pub fn is_served_on(port: Port) -> bool {
    installed().is_some_and(|tls| tls.server(port).is_some())
}

pub(super) fn installed() -> Option<Arc<Tls>> {
    INSTALLED.get().cloned()
}

/// The settings with their current certificates.
pub(super) struct Tls {
    options: Options,
    node: Option<Reloading<Node, 3>>,
    public: Option<Reloading<Public, 2>>,
}

impl Tls {
    pub(super) fn load(options: Options) -> Result<Self> {
        let files = options.dir.as_ref().map(|dir| [CA_FILE, CERTIFICATE_FILE, KEY_FILE].map(|name| dir.join(name)));
        let node = files.map(|files| Reloading::load(files, Node::load)).transpose()?;
        let public = options.public.clone().map(|files| Reloading::load(files, Public::load)).transpose()?;
        Ok(Self { options, node, public })
    }

    /// `None` for a port without TLS.
    pub(super) fn server(&self, port: Port) -> Option<Arc<ServerConfig>> {
        let node = self.node.as_ref().map(Reloading::get);
        let public = self.public.as_ref().map(Reloading::get);
        let public = public.as_deref().or(node.as_ref().map(|node| &node.public));
        match port {
            Port::Internal => node.as_ref().map(|node| node.server.clone()),
            Port::Flight => public.map(|public| public.grpc.clone()),
            Port::Metrics if !self.options.metrics => None,
            Port::Http | Port::Metrics => public.map(|public| public.http.clone()),
        }
    }

    pub(super) fn postgres_server(&self) -> Option<Arc<ServerConfig>> {
        let public = self.public.as_ref().map(|public| public.get().postgres.clone());
        public.or_else(|| self.node.as_ref().map(|node| node.get().public.postgres.clone()))
    }

    /// `None` if other nodes are called in plaintext.
    pub(super) fn client(&self) -> Option<Arc<ClientConfig>> {
        self.node.as_ref().filter(|_| self.options.mode != Mode::Allow).map(|node| node.get().client.clone())
    }

    pub(super) fn accepts_plaintext(&self, port: Port) -> bool {
        self.options.mode != Mode::Require
            || (self.options.plaintext_clients && matches!(port, Port::Flight | Port::Http))
    }

    pub(super) fn reload(&self) {
        let node = self.node.as_ref().map(|node| ("node", node.poll()));
        let public = self.public.as_ref().map(|public| ("public", public.poll()));
        for (certificate, outcome) in node.into_iter().chain(public) {
            metrics::counter!(RELOADS, "result" => "ok").increment(u64::from(matches!(outcome, Ok(true))));
            metrics::counter!(RELOADS, "result" => "error").increment(u64::from(outcome.is_err()));
            match outcome {
                Ok(true) => tracing::info!(certificate, "reloaded the TLS files"),
                Ok(false) => {}
                Err(error) => tracing::warn!(certificate, "keeping the previous TLS files: {}", error.message),
            }
        }
    }

    /// Sets the gauges each time, since the recorder is installed after the certificates are loaded.
    fn report_expiry(&self, warnings: &Throttle) {
        let node = self.node.as_ref().map(Reloading::get);
        let node = node.map(|node| [("node", node.public.expiry), ("ca", node.ca_expiry)]);
        let public = self.public.as_ref().map(|public| ("public", public.get().expiry));
        let all: Vec<(&'static str, u64)> = node.into_iter().flatten().chain(public).collect();
        metrics::describe_gauge!(EXPIRY, "When the certificate in use expires, in seconds since 1970");
        metrics::describe_counter!(RELOADS, "Changes of the TLS files that were loaded or rejected");
        for &(certificate, expiry) in &all {
            metrics::gauge!(EXPIRY, "certificate" => certificate).set(expiry as f64);
        }
        if let Some((certificate, expiry)) = all.into_iter().min_by_key(|(_, expiry)| *expiry) {
            let days_left = expiry.saturating_sub(UnixTime::now().as_secs()) / DAY;
            if days_left < WARNING_DAYS && warnings.allows() {
                tracing::warn!(certificate, days_left, "a TLS certificate is about to expire; renew it");
            }
        }
    }
}

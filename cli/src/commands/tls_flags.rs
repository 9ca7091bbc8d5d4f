//! The TLS flags of schedulers and executors.
use std::path::PathBuf;

use ancho_core::tls::{self, Mode, Options, Port};

/// The flags of both kinds of node.
#[derive(Debug, clap::Args)]
pub(super) struct NodeTlsArgs {
    /// Directory with ca.crt, node.crt and node.key (see `ancho tls init`): turns on TLS for clients and mutual TLS between
    /// nodes. Changed files are reloaded
    #[arg(long, value_name = "DIR", env = "ANCHO_TLS_DIR")]
    pub(super) tls_dir: Option<PathBuf>,
    /// To turn on TLS in a running cluster, restart the nodes one by one with allow, then prefer, then require, the default
    #[arg(long, value_name = "MODE", value_enum, env = "ANCHO_TLS_MODE")]
    tls_mode: Option<ModeArg>,
    /// Use TLS on the metrics port too
    #[arg(long)]
    tls_metrics: bool,
}

impl NodeTlsArgs {
    /// Whether the internal port takes only nodes with a certificate.
    pub(super) fn is_required(&self) -> bool {
        self.tls_dir.is_some() && matches!(self.tls_mode, None | Some(ModeArg::Require))
    }
}

/// The flags of a node that serves clients.
#[derive(Debug, Default, clap::Args)]
pub(super) struct ClientTlsArgs {
    /// Certificate chain in PEM format that clients get instead of node.crt; reloaded when it changes
    #[arg(long, value_name = "FILE", requires = "tls_key", env = "ANCHO_TLS_CERT")]
    tls_cert: Option<PathBuf>,
    /// Private key of --tls-cert
    #[arg(long, value_name = "FILE", requires = "tls_cert", env = "ANCHO_TLS_KEY")]
    pub(super) tls_key: Option<PathBuf>,
    /// Accept clients without TLS too, as behind a proxy that terminates TLS
    #[arg(long)]
    tls_plaintext_clients: bool,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum ModeArg {
    /// Accept TLS and plaintext; call other nodes in plaintext
    Allow,
    /// Accept TLS and plaintext; call other nodes with TLS
    Prefer,
    /// Use only TLS
    Require,
}

/// Sets up TLS for this process, before it listens or calls anybody.
pub(super) fn install(node: &NodeTlsArgs, clients: &ClientTlsArgs) -> anyhow::Result<()> {
    let mut options = Options::default();
    options.dir.clone_from(&node.tls_dir);
    options.public = clients.tls_cert.clone().zip(clients.tls_key.clone()).map(<[PathBuf; 2]>::from);
    options.mode = match node.tls_mode {
        Some(ModeArg::Allow) => Mode::Allow,
        Some(ModeArg::Prefer) => Mode::Prefer,
        Some(ModeArg::Require) | None => Mode::Require,
    };
    options.plaintext_clients = clients.tls_plaintext_clients;
    options.metrics = node.tls_metrics;
    if options.dir.is_some() || options.public.is_some() {
        return Ok(tls::install(options)?);
    }
    let given = [
        ("--tls-mode", node.tls_mode.is_some()),
        ("--tls-metrics", node.tls_metrics),
        ("--tls-plaintext-clients", clients.tls_plaintext_clients),
    ];
    match given.iter().find(|(_, is_given)| *is_given) {
        Some((flag, _)) => anyhow::bail!("{flag} needs certificates: give --tls-dir, which `ancho tls init` fills"),
        None => Ok(()),
    }
}

/// How the URL of a port of this process starts.
pub(super) fn scheme(port: Port) -> &'static str {
    match (port, tls::is_served_on(port)) {
        (Port::Flight, true) => "grpc+tls",
        (Port::Flight, false) => "grpc",
        (_, true) => "https",
        (_, false) => "http",
    }
}

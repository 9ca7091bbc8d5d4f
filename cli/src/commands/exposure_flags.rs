//! The flags that say who else may reach a node.
use std::net::IpAddr;

use ancho_core::origins::{Authority, parse_host};

#[derive(Debug, clap::Args)]
pub(super) struct ExposureArgs {
    /// Listen beyond loopback without both authentication and TLS, so that whoever reaches a port has all data
    #[arg(long, env = "ANCHO_ALLOW_INSECURE")]
    allow_insecure: bool,
    /// Hosts of proxies through which browsers reach the HTTP ports, as HOST or HOST:PORT; other origins are refused
    #[arg(long, value_name = "HOST,…", value_delimiter = ',', value_parser = parse_host, env = "ANCHO_ALLOWED_HOSTS")]
    pub(super) allowed_hosts: Vec<Authority>,
}

impl ExposureArgs {
    /// Refuses to open a node to other machines if it lacks either protection. Without mutual TLS, the internal port
    /// bypasses authentication.
    pub(super) fn check(&self, bind: IpAddr, requires_tls: bool, admits_all_clients: bool) -> anyhow::Result<()> {
        let missing = match (requires_tls, admits_all_clients) {
            _ if bind.to_canonical().is_loopback() => return Ok(()),
            (true, false) => return Ok(()),
            (true, true) => "--admin-password-file",
            (false, false) => "--tls-dir (in --tls-mode require)",
            (false, true) => "--admin-password-file and --tls-dir (in --tls-mode require)",
        };
        let danger = format!("whoever reaches {bind} can read, change and drop everything");
        anyhow::ensure!(self.allow_insecure, "{danger}: give {missing}, or accept that with --allow-insecure");
        tracing::warn!("{danger}: give {missing}");
        Ok(())
    }
}

//! Clusters with mutual TLS, TLS for clients and authentication.
use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use ancho_core::{
    identity::ADMIN,
    tls::{CA_FILE, authority},
};
use anyhow::Context;

use super::{ProcessBuilder, Processes, READY_LIMIT, http_get};
use crate::{client::Client, wait::wait_until};

/// The password of `admin` in a secure cluster.
pub const ADMIN_PASSWORD: &str = "the admin's pässword: 4711";

const TLS_DIR: &str = "tls";
const HTTP_TIMEOUT: Duration = Duration::from_secs(60);

impl ProcessBuilder {
    /// Turns on TLS and authentication. The clients of the cluster are logged in as `admin`.
    #[must_use]
    pub fn secure(mut self) -> Self {
        self.secure = true;
        self
    }

    /// Writes the certificates and the password into `dir`, and adds the flags that name them.
    pub(super) fn write_secrets(&mut self, dir: &Path) -> anyhow::Result<()> {
        let (tls, password) = (dir.join(TLS_DIR), dir.join("admin-password"));
        let addresses = (0..self.options.schedulers).map(|host| self.address(host));
        let hosts: Vec<String> = addresses.filter(|ip| !ip.is_loopback()).map(|ip| ip.to_string()).collect();
        authority::init(&tls, &hosts)?;
        fs::write(&password, ADMIN_PASSWORD)?;
        let tls = format!("--tls-dir={}", tls.display());
        self.scheduler_flags.extend([tls.clone(), format!("--admin-password-file={}", password.display())]);
        self.executor_flags.push(tls);
        Ok(())
    }
}

impl Processes {
    /// The directory of the certificates, which exists in a secure cluster.
    #[must_use]
    pub fn tls_dir(&self) -> PathBuf {
        self.dir.path().join(TLS_DIR)
    }

    /// The certificate that the clients of a secure cluster trust.
    #[must_use]
    pub fn ca_path(&self) -> PathBuf {
        self.tls_dir().join(CA_FILE)
    }

    /// The token of `admin` in a secure cluster, issued by the first scheduler.
    #[must_use]
    pub fn admin_token(&self) -> Option<&str> {
        self.admin_token.as_deref()
    }

    /// A client of a scheduler (from 0) without credentials.
    ///
    /// # Errors
    /// The CA's certificate cannot be read.
    pub fn anonymous_client(&self, scheduler: usize) -> anyhow::Result<Client> {
        let url = self.flight_url(scheduler);
        Ok(if self.builder.secure { Client::with_tls(&url, &self.ca_path())? } else { Client::new(&url)? })
    }

    /// Adds the credentials of `admin`, if the cluster needs any.
    pub(super) fn with_admin(&self, client: Client) -> Client {
        match &self.admin_token {
            Some(token) => client.with_token(token),
            None if self.builder.secure => client.with_password(ADMIN, ADMIN_PASSWORD),
            None => client,
        }
    }

    /// Gets a new token for the clients that are made from now on. The old one ends if all schedulers lose their state.
    ///
    /// # Errors
    /// The first scheduler issues none in time.
    pub async fn log_in(&mut self) -> anyhow::Result<()> {
        let client = self.anonymous_client(0)?;
        let login = || async { Ok(Some(client.log_in(ADMIN, ADMIN_PASSWORD).await?)) };
        self.admin_token = Some(wait_until("admin logs in", READY_LIMIT, login).await?);
        Ok(())
    }

    /// The `http://` or `https://` URL of a scheduler (from 0), without a slash at its end.
    #[must_use]
    pub fn http_url(&self, scheduler: usize) -> String {
        let (address, port) = self.http_address(scheduler);
        format!("{}://{address}:{port}", if self.builder.secure { "https" } else { "http" })
    }

    /// An HTTP client that trusts the cluster, and has no credentials.
    ///
    /// # Errors
    /// The CA's certificate cannot be read.
    pub fn http_client(&self) -> anyhow::Result<reqwest::Client> {
        let mut builder = reqwest::Client::builder().no_proxy().timeout(HTTP_TIMEOUT).tls_built_in_root_certs(false);
        if self.builder.secure {
            let pem = fs::read(self.ca_path()).context("read the CA's certificate")?;
            builder = builder.add_root_certificate(reqwest::Certificate::from_pem(&pem)?);
        }
        Ok(builder.build()?)
    }

    /// The status and body with which a scheduler (from 0) says whether it is ready.
    pub(super) async fn readiness(&self, scheduler: usize) -> anyhow::Result<(u16, String)> {
        const PATH: &str = "/v1/ready?scope=node";
        if !self.builder.secure {
            let (address, port) = self.http_address(scheduler);
            return tokio::task::spawn_blocking(move || http_get(address, port, PATH)).await?;
        }
        let request = self.http_client()?.get(self.http_url(scheduler) + PATH);
        let response = request.timeout(Duration::from_secs(5)).send().await?;
        Ok((response.status().as_u16(), response.text().await?))
    }
}

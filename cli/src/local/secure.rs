//! The certificates and the admin password of a secure local cluster.
use std::{
    env, fs,
    io::Write,
    path::{Path, PathBuf},
};

use ancho_core::{
    identity::{ADMIN, Secret},
    tls::{CA_FILE, authority},
};
use anyhow::{Context, bail};

use crate::connection::Credentials;

/// The nodes would inherit these, and then lock out the command that waits for them.
const NODE_VARIABLES: [&str; 3] = ["ANCHO_ADMIN_PASSWORD", "ANCHO_ADMIN_PASSWORD_FILE", "ANCHO_TLS_DIR"];

/// The secrets in a cluster's directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Secrets(PathBuf);

impl Secrets {
    pub(crate) fn of(dir: &Path) -> Self {
        Self(dir.to_owned())
    }

    /// The cluster's directory.
    pub(super) fn dir(&self) -> &Path {
        &self.0
    }

    pub(super) fn tls_dir(&self) -> PathBuf {
        self.0.join("tls")
    }

    pub(crate) fn ca(&self) -> PathBuf {
        self.tls_dir().join(CA_FILE)
    }

    pub(crate) fn password_file(&self) -> PathBuf {
        self.0.join("admin-password")
    }

    /// Creates those that are missing.
    pub(super) fn create(&self) -> anyhow::Result<()> {
        if !self.ca().exists() {
            authority::init(&self.tls_dir(), &[])?;
        }
        let path = self.password_file();
        if !path.exists() {
            // Only its owner can read a temporary file.
            let mut file = tempfile::NamedTempFile::new_in(&self.0).context("create the admin password")?;
            writeln!(file, "{}", uuid::Uuid::new_v4().simple())?;
            file.as_file().sync_all()?;
            file.persist(&path).with_context(|| format!("write {}", path.display()))?;
        }
        Ok(())
    }

    pub(super) fn admin(&self) -> anyhow::Result<Credentials> {
        let path = self.password_file();
        let text = fs::read_to_string(&path).with_context(|| format!("read the admin password {}", path.display()))?;
        Ok(Credentials::password(ADMIN, &Secret::new(text.trim_end_matches(['\r', '\n'])))?)
    }
}

/// Refuses to start a cluster without TLS and authentication where the environment asks for them.
pub(super) fn check_environment_is_plain() -> anyhow::Result<()> {
    if let Some(name) = NODE_VARIABLES.iter().find(|name| env::var_os(name).is_some()) {
        bail!("{name} is set, but a local cluster has its own certificates and password: unset it, or give --secure");
    }
    Ok(())
}

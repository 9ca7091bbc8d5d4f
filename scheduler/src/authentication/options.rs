//! The settings of authentication.
use std::{path::PathBuf, time::Duration};

use ancho_core::{
    error::{Error, Result},
    identity::Secret,
};
use url::Url;

use super::passwords;

const MAX_TOKEN_LIFETIME: Duration = Duration::from_secs(365 * 24 * 3600);

/// How clients authenticate. All schedulers of a cluster should have the same settings.
#[derive(Debug, Clone)]
pub struct AuthOptions {
    /// The password of the built-in user `admin`, who cannot log in without one.
    pub admin_password: Option<Secret>,
    /// How long the token of a login is valid.
    pub token_lifetime: Duration,
    /// Failed logins per minute for one user from one address. An address has ten times as many over all users.
    pub login_failures: u16,
    /// Accepts the JWTs of an identity provider.
    pub jwt: Option<JwtOptions>,
    /// PostgreSQL clients log in with SCRAM, and new passwords get a verifier.
    pub scram: bool,
}

impl Default for AuthOptions {
    fn default() -> Self {
        Self {
            admin_password: None,
            token_lifetime: Duration::from_secs(12 * 3600),
            login_failures: 10,
            jwt: None,
            scram: false,
        }
    }
}

impl AuthOptions {
    pub(super) fn check(&self) -> Result<()> {
        if let Some(password) = &self.admin_password {
            passwords::check(password).map_err(|error| error.context("user admin"))?;
        }
        if !(Duration::from_secs(1)..=MAX_TOKEN_LIFETIME).contains(&self.token_lifetime) {
            return Err(Error::invalid("--token-lifetime must be between 1s and 365d"));
        }
        Ok(())
    }
}

/// Which JWTs are accepted.
#[derive(Debug, Clone)]
pub struct JwtOptions {
    /// The provider's public keys.
    pub keys: JwksSource,
    /// The claim `iss` must equal this.
    pub issuer: String,
    /// The claim `aud` must include this.
    pub audience: String,
    /// The claim with the role or a list of roles; dots lead into nested objects.
    pub role_claim: String,
}

/// Where a JSON Web Key Set is.
#[derive(Debug, Clone)]
pub enum JwksSource {
    /// An `https` URL, or an `http` URL on loopback.
    Url(Url),
    /// A local file.
    File(PathBuf),
}

//! The scheduler's flags for authentication.
use std::{env, fs, path::PathBuf, time::Duration};

use ancho_core::identity::Secret;
use ancho_scheduler::authentication::{AuthOptions, JwksSource, JwtOptions};
use anyhow::Context;

use crate::values::duration;

/// It is no flag, so that the password shows neither in the process list nor in `--help`.
const ADMIN_PASSWORD_VARIABLE: &str = "ANCHO_ADMIN_PASSWORD";

/// How clients authenticate.
#[derive(Debug, clap::Args)]
pub struct AuthArgs {
    /// Require credentials from clients; an admin password or a JWKS implies it
    #[arg(long, env = "ANCHO_AUTH")]
    auth: bool,
    /// File with the password of the built-in user admin; without it, ANCHO_ADMIN_PASSWORD is read
    #[arg(long, value_name = "FILE", env = "ANCHO_ADMIN_PASSWORD_FILE")]
    pub(super) admin_password_file: Option<PathBuf>,
    /// How long the token of a login is valid
    #[arg(long, value_name = "TIME", default_value = "12h", value_parser = duration)]
    token_lifetime: Duration,
    /// Failed logins per minute for one user from one address; an address has ten times as many over all users
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u16).range(1..))]
    login_failures: u16,
    /// Accept JWTs that are signed by a key of the JWKS at this https URL
    #[arg(long, value_name = "URL", env = "ANCHO_JWT_JWKS_URL", conflicts_with = "jwt_jwks_file")]
    jwt_jwks_url: Option<url::Url>,
    /// Accept JWTs that are signed by a key of the JWKS in this file
    #[arg(long, value_name = "FILE", env = "ANCHO_JWT_JWKS_FILE")]
    jwt_jwks_file: Option<PathBuf>,
    /// The issuer (iss) that a JWT must have; required with a JWKS
    #[arg(long, value_name = "TEXT", env = "ANCHO_JWT_ISSUER")]
    jwt_issuer: Option<String>,
    /// The audience (aud) that a JWT must include; required with a JWKS
    #[arg(long, value_name = "TEXT", env = "ANCHO_JWT_AUDIENCE")]
    jwt_audience: Option<String>,
    /// The claim of a JWT that names a role, such as read, or a list of roles; dots lead into nested objects
    #[arg(long, value_name = "NAME", default_value = "role", env = "ANCHO_JWT_ROLE_CLAIM")]
    jwt_role_claim: String,
}

impl AuthArgs {
    /// The settings; `None` if authentication is off.
    ///
    /// # Errors
    /// The password cannot be read, or the flags for JWTs are incomplete.
    pub fn options(&self) -> anyhow::Result<Option<AuthOptions>> {
        let options = AuthOptions {
            admin_password: self.admin_password()?,
            jwt: self.jwt()?,
            token_lifetime: self.token_lifetime,
            login_failures: self.login_failures,
            ..AuthOptions::default()
        };
        let is_on = self.auth || options.admin_password.is_some() || options.jwt.is_some();
        Ok(is_on.then_some(options))
    }

    fn admin_password(&self) -> anyhow::Result<Option<Secret>> {
        let Some(path) = &self.admin_password_file else {
            let text = env::var_os(ADMIN_PASSWORD_VARIABLE).map(|value| value.into_string().ok());
            let text = text.map(|text| text.with_context(|| format!("{ADMIN_PASSWORD_VARIABLE} is not UTF-8")));
            return Ok(text.transpose()?.map(Secret::new));
        };
        let text =
            fs::read_to_string(path).with_context(|| format!("read --admin-password-file {}", path.display()))?;
        Ok(Some(Secret::new(text.trim_end_matches(['\r', '\n']))))
    }

    fn jwt(&self) -> anyhow::Result<Option<JwtOptions>> {
        let url = self.jwt_jwks_url.clone().map(JwksSource::Url);
        let keys = url.or_else(|| self.jwt_jwks_file.clone().map(JwksSource::File));
        match (keys, self.jwt_issuer.clone(), self.jwt_audience.clone()) {
            (None, None, None) => Ok(None),
            (Some(keys), Some(issuer), Some(audience)) => {
                Ok(Some(JwtOptions { keys, issuer, audience, role_claim: self.jwt_role_claim.clone() }))
            }
            _ => anyhow::bail!("JWTs need --jwt-issuer, --jwt-audience, and --jwt-jwks-url or --jwt-jwks-file"),
        }
    }
}

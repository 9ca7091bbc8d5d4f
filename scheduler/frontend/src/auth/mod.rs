//! Authenticates every request before a handler sees it.
//!
//! The layers in front of Flight and HTTP read the credentials, look up the route's rule, and put a [`Principal`] into
//! the request's extensions. The scheduler's [`Authenticator`] decides whether credentials are valid.
//!
//! [`Principal`]: crate::request::Principal
mod credentials;
mod flight_layer;
mod http_layer;
pub mod rules;
pub mod scram;

use std::{fmt, net::SocketAddr, sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, Result},
    identity::{Identity, Role, Secret},
    tls::Connection,
};
use futures::future::BoxFuture;
use http::{Extensions, HeaderMap, header};

pub(crate) use self::http_layer::check_origins;
pub use self::{
    credentials::{API_KEY_HEADER, Credentials, TOKEN_COOKIE},
    flight_layer::{ProtectedFlight, handshake_token},
    http_layer::protect_http,
};

/// Checks credentials. `peer` is the client's address, for rate limits and the audit log.
pub trait Authenticator: fmt::Debug + Send + Sync + 'static {
    /// The user whom the credentials prove.
    fn authenticate<'a>(
        &'a self,
        credentials: &'a Credentials,
        peer: Option<SocketAddr>,
    ) -> BoxFuture<'a, Result<Identity, Rejection>>;

    /// Exchanges a password for a token. Any other valid credential is its own token.
    fn log_in<'a>(
        &'a self,
        credentials: &'a Credentials,
        peer: Option<SocketAddr>,
    ) -> BoxFuture<'a, Result<Login, Rejection>>;

    /// Revokes the token that the user authenticated with, if it was one.
    fn log_out<'a>(&'a self, user: &'a Identity, peer: Option<SocketAddr>) -> BoxFuture<'a, Result<()>>;

    /// Checks that the user has the role that `route` needs.
    fn require<'a>(
        &'a self,
        user: &'a Identity,
        role: Role,
        route: &'a str,
        peer: Option<SocketAddr>,
    ) -> BoxFuture<'a, Result<()>>;

    /// The role of a user who logged in earlier; an error if the credential is no longer valid.
    fn current_role(&self, user: &Identity) -> Result<Option<Role>> {
        Ok(user.role)
    }

    /// The verifier for a SCRAM exchange, whether or not the user exists; `None` if SCRAM is off.
    fn scram_verifier<'a>(&'a self, _user: &'a str) -> BoxFuture<'a, Result<Option<Secret>>> {
        Box::pin(async { Ok(None) })
    }

    /// Ends a SCRAM exchange. `proved` is its verifier if the client knew the password.
    fn finish_scram<'a>(
        &'a self,
        _user: &'a str,
        _proved: Option<&'a Secret>,
        _peer: SocketAddr,
    ) -> BoxFuture<'a, Result<Identity, Rejection>> {
        Box::pin(async { Err(Error::unauthenticated("SCRAM is off").into()) })
    }
}

/// An authenticator shared by the front ends.
pub type SharedAuthenticator = Arc<dyn Authenticator>;

/// A successful login.
#[derive(Debug, Clone)]
pub struct Login {
    /// Who logged in.
    pub user: Identity,
    /// What the client sends as `Bearer` from now on.
    pub token: Secret,
    /// How long the token is valid, if the scheduler issued it.
    pub lifetime: Option<Duration>,
}

/// Why a request is not let in.
#[derive(Debug, Clone)]
pub struct Rejection {
    /// What the client is told.
    pub error: Error,
    /// When another attempt will be looked at.
    pub retry_after: Option<Duration>,
}

impl From<Error> for Rejection {
    fn from(error: Error) -> Self {
        Self { retry_after: error.kind.retryable().then_some(Duration::from_secs(1)), error }
    }
}

impl Rejection {
    fn add_retry_after(&self, headers: &mut HeaderMap) {
        if let Some(wait) = self.retry_after {
            let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
            headers.insert(header::RETRY_AFTER, seconds.into());
        }
    }
}

fn peer(extensions: &Extensions) -> Option<SocketAddr> {
    extensions.get::<Connection>().map(Connection::peer)
}

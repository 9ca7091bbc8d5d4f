//! Checks passwords, tokens, API keys and JWTs for the front ends.
//!
//! Valid credentials are checked on this scheduler's own state, which costs no round trip. Others are checked again on
//! the newest state before they are rejected, so a new user or key works everywhere at once. Statements confirm the user
//! on the state that they run on: see [`ClusterState::current_role`].
pub(crate) mod api_keys;
mod jwks;
mod jwt;
mod options;
mod outcomes;
pub(crate) mod passwords;
mod scram;
mod throttle;
mod tokens;

use std::{fmt, net::SocketAddr, sync::Arc, time::Duration};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{ApiKey, ClusterState, Command, UserChange},
};
use ancho_core::{
    clock::now_ms,
    error::{Error, ErrorKind, Result},
    identity::{ADMIN, Credential, Identity, Role, Secret},
};
use ancho_frontend::auth::{Authenticator, Credentials, Login, Rejection, SharedAuthenticator};
use futures::future::BoxFuture;

pub use self::options::{AuthOptions, JwksSource, JwtOptions};
use self::{
    jwt::JwtVerifier,
    passwords::VerifiedPasswords,
    scram::Scram,
    throttle::{Client, Throttle},
    tokens::{Claims, TokenKeys},
};
use crate::audit::AuditLog;

/// How long a login waits for the newest state.
const STATE_TIMEOUT: Duration = Duration::from_secs(3);

/// A scheduler's authenticator.
pub(crate) struct Authentication {
    node: RaftNode,
    audit: AuditLog,
    admin_password: Option<Secret>,
    token_lifetime: Duration,
    token_keys: TokenKeys,
    verified: VerifiedPasswords,
    throttle: Throttle,
    jwt: Option<JwtVerifier>,
    scram: Option<Scram>,
}

impl fmt::Debug for Authentication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Authentication").finish_non_exhaustive()
    }
}

impl Authentication {
    /// # Errors
    /// `Invalid` for options that cannot work.
    pub(crate) async fn start(options: AuthOptions, node: RaftNode, audit: AuditLog) -> Result<SharedAuthenticator> {
        options.check()?;
        outcomes::describe();
        let AuthOptions { admin_password, token_lifetime, login_failures, jwt, scram } = options;
        let scram = match admin_password.as_ref().filter(|_| scram) {
            Some(password) => Some(Scram { admin: Some(passwords::scram_verifier(password).await?) }),
            None => scram.then_some(Scram { admin: None }),
        };
        let jwt = match jwt {
            Some(options) => Some(JwtVerifier::start(options).await?),
            None => None,
        };
        if admin_password.is_none() && jwt.is_none() {
            tracing::info!("without --admin-password-file, only users who were created with SQL can log in");
        }
        Ok(Arc::new(Self {
            node,
            audit,
            token_keys: TokenKeys::new(admin_password.clone()),
            admin_password,
            token_lifetime,
            verified: VerifiedPasswords::default(),
            throttle: Throttle::new(login_failures),
            jwt,
            scram,
        }))
    }

    async fn newest_state(&self) -> Result<Arc<ClusterState>> {
        Box::pin(self.node.linearizable_within(STATE_TIMEOUT)).await
    }

    async fn identify(&self, credentials: &Credentials, peer: Option<SocketAddr>) -> Result<Identity, Rejection> {
        let outcome = match credentials {
            Credentials::Bearer(bearer) => self.by_bearer(bearer.expose(), None, peer).await,
            // For tools that know only user and password.
            Credentials::Password { user, password } if api_keys::is_api_key(password.expose()) => {
                self.by_bearer(password.expose(), Some(user.as_str()), peer).await
            }
            Credentials::Password { user, password } => {
                self.throttled(user, "password", peer, self.check_password(user, password)).await
            }
        };
        outcomes::count(outcome.as_ref().err().map(|rejection| rejection.error.kind));
        outcome
    }

    /// Runs the check of a password under the rate limit, and records it.
    async fn throttled(
        &self,
        name: &str,
        method: &str,
        peer: Option<SocketAddr>,
        check: impl Future<Output = Result<Identity>>,
    ) -> Result<Identity, Rejection> {
        let client = Client::new(peer, name);
        // One attempt at a time makes the limit exact, and hashes a burst of equal credentials once.
        let _turn = self.throttle.turn(&client).lock_owned().await;
        // Counted in advance: a client could disconnect as soon as it sees that the answer takes a while.
        self.count_failure(&client, name, peer)?;
        let outcome = check.await;
        let is_news = outcome.is_err() || self.throttle.succeeded(&client);
        if is_news {
            self.audit.record_as(name, peer, "login", method, outcome.as_ref().map(|_| ()));
        }
        Ok(outcome?)
    }

    async fn check_password(&self, name: &str, password: &Secret) -> Result<Identity> {
        let wrong = || Error::unauthenticated("wrong user name or password");
        if name == ADMIN {
            // Needs no state, so an operator can look at a cluster that has lost its majority.
            if self.admin_password.as_ref().is_some_and(|known| passwords::are_equal(known, password)) {
                return Ok(admin(Credential::External));
            }
            passwords::verify(password, None).await?;
            return Err(wrong());
        }
        if let Some((user, hash)) = password_user(&self.node.state(), name)
            && self.verified.contains(name, &hash, password)
        {
            return Ok(user);
        }
        let newest = self.newest_state().await;
        let state = newest.as_ref().map_or_else(|_| self.node.state(), Arc::clone);
        let found = password_user(&state, name);
        let is_right = passwords::verify(password, found.as_ref().map(|(_, hash)| hash)).await?;
        match found.filter(|_| is_right) {
            Some((user, hash)) => {
                self.verified.insert(name, &hash, password);
                Ok(user)
            }
            None => Err(newest.err().unwrap_or_else(wrong)),
        }
    }

    /// `owner` is the user whom the client named with an API key.
    async fn by_bearer(
        &self,
        bearer: &str,
        owner: Option<&str>,
        peer: Option<SocketAddr>,
    ) -> Result<Identity, Rejection> {
        let (method, outcome) = if api_keys::is_api_key(bearer) || tokens::is_token(bearer) {
            let method = if tokens::is_token(bearer) { "token" } else { "API key" };
            (method, self.check_issued(bearer, owner).await)
        } else if let Some(jwt) = &self.jwt {
            ("JWT", jwt.verify(bearer).await)
        } else {
            ("token", Err(tokens::invalid()))
        };
        let error = match outcome {
            Ok(user) => return Ok(user),
            Err(error) => error,
        };
        match self.count_failure(&Client::of_bearer(peer), "", peer) {
            Ok(()) => self.audit.record_as(owner.unwrap_or_default(), peer, "login", method, Err(&error)),
            Err(rejection) if api_keys::is_api_key(bearer) => return Err(rejection),
            // The limit only spares the audit log: a client with an expired token has to learn that it must log in.
            Err(_) => {}
        }
        Err(error.into())
    }

    /// Checks a token or an API key.
    async fn check_issued(&self, bearer: &str, owner: Option<&str>) -> Result<Identity> {
        let claims = tokens::is_token(bearer).then(|| Claims::of(bearer, now_ms())).transpose()?;
        if let Ok(user) = self.check_issued_on(&self.node.state(), bearer, claims.as_ref(), owner).await {
            return Ok(user);
        }
        let newest = self.newest_state().await?;
        self.check_issued_on(&newest, bearer, claims.as_ref(), owner).await
    }

    async fn check_issued_on(
        &self,
        state: &ClusterState,
        bearer: &str,
        claims: Option<&Claims>,
        owner: Option<&str>,
    ) -> Result<Identity> {
        let Some(claims) = claims else {
            let digest = api_keys::digest(bearer);
            let unknown = || Error::unauthenticated("the API key is not valid");
            let is_owner = |user: &str| owner.is_none_or(|owner| owner.is_empty() || owner == user);
            let key = state.api_key(&digest).filter(|key| is_owner(&key.user)).ok_or_else(unknown)?;
            check_expiry(key)?;
            return self.identity(state, &key.user, Credential::ApiKey { digest }).ok_or_else(unknown);
        };
        let user = self.identity(state, &claims.user, claims.credential()).ok_or_else(tokens::invalid)?;
        let key = self.token_keys.of(state, &user).await?.ok_or_else(tokens::invalid)?;
        tokens::check_signature(bearer, &key)?;
        state.current_role(&user)?;
        Ok(user)
    }

    fn identity(&self, state: &ClusterState, name: &str, credential: Credential) -> Option<Identity> {
        if name == ADMIN {
            return self.admin_password.is_some().then(|| admin(credential));
        }
        state.user(name).filter(|_| state.role_attributes(name).can_login).map(|user| Identity {
            name: name.to_owned(),
            role: user.role,
            id: user.id.clone(),
            credential,
        })
    }

    fn count_failure(&self, client: &Client, name: &str, peer: Option<SocketAddr>) -> Result<(), Rejection> {
        self.throttle.count_failure(client).map_err(|blocked| {
            let seconds = blocked.wait.as_secs() + 1;
            let error = Error::exhausted(format!("too many failed logins; try again in {seconds} s"));
            if blocked.is_first {
                self.audit.record_as(name, peer, "login", "rate limit", Err(&error));
            }
            Rejection { error, retry_after: Some(Duration::from_secs(seconds)) }
        })
    }

    async fn issue(&self, credentials: &Credentials, peer: Option<SocketAddr>) -> Result<Login, Rejection> {
        let user = self.identify(credentials, peer).await?;
        let (token, lifetime) = match credentials {
            Credentials::Password { password, .. } if !api_keys::is_api_key(password.expose()) => {
                let claims = Claims::new(&user, now_ms(), self.token_lifetime);
                (claims.signed(&self.signing_key(&user).await?)?, Some(self.token_lifetime))
            }
            // A new token would outlive the credential.
            Credentials::Password { password: bearer, .. } | Credentials::Bearer(bearer) => (bearer.clone(), None),
        };
        self.audit.record_as(&user.name, peer, "login", "token", Ok(()));
        Ok(Login { user, token, lifetime })
    }

    async fn signing_key(&self, user: &Identity) -> Result<Secret> {
        if let Some(key) = self.token_keys.of(&self.node.state(), user).await? {
            return Ok(key);
        }
        if user.id != ADMIN {
            let secret = Secret::new(api_keys::random_hex());
            Box::pin(propose(&self.node, Command::Users(UserChange::InitTokenSecret { secret }))).await?;
        }
        let newest = self.newest_state().await?;
        let key = self.token_keys.of(&newest, user).await?;
        key.ok_or_else(|| Error::unavailable("the cluster has not formed yet; try again"))
    }

    async fn revoke(&self, user: &Identity, peer: Option<SocketAddr>) -> Result<()> {
        let outcome = match &user.credential {
            Credential::Token { id, expires_ms, .. } => {
                let change =
                    UserChange::RevokeToken { user: user.name.clone(), id: id.clone(), expires_ms: *expires_ms };
                Box::pin(propose(&self.node, Command::Users(change))).await.map(drop)
            }
            _ => Ok(()),
        };
        self.audit.record_as(&user.name, peer, "logout", "token", outcome.as_ref().copied());
        outcome
    }

    async fn check_role(&self, user: &Identity, role: Role, route: &str, peer: Option<SocketAddr>) -> Result<()> {
        if user.role >= Some(role) || self.newest_state().await?.access(user)?.has_role(role) {
            return Ok(());
        }
        let role = format!("{role:?}").to_lowercase();
        let error = Error::new(ErrorKind::PermissionDenied, format!("{route} needs the role {role}"));
        self.audit.record_as(&user.name, peer, "request", route, Err(&error));
        Err(error)
    }
}

impl Authenticator for Authentication {
    fn authenticate<'a>(
        &'a self,
        credentials: &'a Credentials,
        peer: Option<SocketAddr>,
    ) -> BoxFuture<'a, Result<Identity, Rejection>> {
        Box::pin(self.identify(credentials, peer))
    }

    fn log_in<'a>(
        &'a self,
        credentials: &'a Credentials,
        peer: Option<SocketAddr>,
    ) -> BoxFuture<'a, Result<Login, Rejection>> {
        Box::pin(self.issue(credentials, peer))
    }

    fn log_out<'a>(&'a self, user: &'a Identity, peer: Option<SocketAddr>) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.revoke(user, peer))
    }

    fn require<'a>(
        &'a self,
        user: &'a Identity,
        role: Role,
        route: &'a str,
        peer: Option<SocketAddr>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(self.check_role(user, role, route, peer))
    }

    fn current_role(&self, user: &Identity) -> Result<Option<Role>> {
        let state = self.node.state();
        if let Credential::ApiKey { digest } = &user.credential {
            state.api_key(digest).map(check_expiry).transpose()?;
        }
        state.current_role(user)
    }

    fn scram_verifier<'a>(&'a self, user: &'a str) -> BoxFuture<'a, Result<Option<Secret>>> {
        Box::pin(self.verifier_to_offer(user))
    }

    fn finish_scram<'a>(
        &'a self,
        user: &'a str,
        proved: Option<&'a Secret>,
        peer: SocketAddr,
    ) -> BoxFuture<'a, Result<Identity, Rejection>> {
        Box::pin(self.by_scram(user, proved, peer))
    }
}

fn check_expiry(key: &ApiKey) -> Result<()> {
    if key.expires_ms.is_some_and(|expires_ms| expires_ms <= now_ms()) {
        return Err(Error::unauthenticated(format!("API key {} has expired", key.name)));
    }
    Ok(())
}

fn admin(credential: Credential) -> Identity {
    Identity { name: ADMIN.to_owned(), role: Some(Role::Admin), id: ADMIN.to_owned(), credential }
}

/// The user of this name with the hash of their password, if they have one.
fn password_user(state: &ClusterState, name: &str) -> Option<(Identity, Secret)> {
    let user = state.user(name).filter(|_| state.role_attributes(name).can_login)?;
    let credential = Credential::Password { version: user.password_version };
    let identity = Identity { name: name.to_owned(), role: user.role, id: user.id.clone(), credential };
    Some((identity, user.password_hash.clone()?))
}

//! SCRAM logins of the PostgreSQL port. The front end runs the exchange; here are its verifiers, rate limit and audit.
use std::net::SocketAddr;

use ancho_control::state::{ClusterState, User};
use ancho_core::{
    error::{Error, Result},
    identity::{ADMIN, Credential, Identity, Secret},
};
use ancho_frontend::auth::{Rejection, scram};
use sha2::{Digest, Sha256};

use super::{Authentication, admin, outcomes, password_user, passwords};

pub(super) struct Scram {
    /// The verifier of the built-in user.
    pub(super) admin: Option<Secret>,
}

impl Authentication {
    /// A user without a verifier gets one that no password matches, so that a client cannot tell which users exist.
    pub(super) async fn verifier_to_offer(&self, name: &str) -> Result<Option<Secret>> {
        if self.scram.is_none() {
            return Ok(None);
        }
        let newest = if name == ADMIN { None } else { self.newest_state().await.ok() };
        let state = newest.unwrap_or_else(|| self.node.state());
        if let Some((_, verifier)) = self.scram_user(&state, name) {
            return Ok(Some(verifier));
        }
        // The salt must be equal on all schedulers, and not computable by a client.
        let decoy = Identity { id: "SCRAM decoy".to_owned(), ..admin(Credential::External) };
        let key = self.signing_key(&decoy).await?;
        let salt: [u8; 32] = Sha256::digest(format!("{} {name}", key.expose())).into();
        scram::verifier_of_key(rand::random::<[u8; 32]>().to_vec(), &salt[..passwords::SALT_BYTES]).map(Some)
    }

    pub(super) async fn by_scram(
        &self,
        name: &str,
        proved: Option<&Secret>,
        peer: SocketAddr,
    ) -> Result<Identity, Rejection> {
        let check = async {
            let found = self.scram_user(&self.node.state(), name).filter(|(_, verifier)| Some(verifier) == proved);
            found.map(|(user, _)| user).ok_or_else(|| {
                Error::unauthenticated("wrong user name or password, or it was set without --postgres-scram")
            })
        };
        let outcome = self.throttled(name, "SCRAM", Some(peer), check).await;
        outcomes::count(outcome.as_ref().err().map(|rejection| rejection.error.kind));
        outcome
    }

    fn scram_user(&self, state: &ClusterState, name: &str) -> Option<(Identity, Secret)> {
        if name == ADMIN {
            return Some((admin(Credential::External), self.scram.as_ref()?.admin.clone()?));
        }
        let (user, hash) = password_user(state, name)?;
        Some((user, Secret::new(User::split_hash(&hash).1?)))
    }
}

//! Login tokens: claims with an HMAC-SHA256 signature, which every scheduler can check without keeping a session.
use std::time::Duration;

use ancho_control::state::ClusterState;
use ancho_core::{
    error::{Error, Result},
    identity::{ADMIN, Credential, Identity, Secret},
};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, DecodingKey, EncodingKey, crypto};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

use super::passwords;

const PREFIX: &str = "ancho_token_";

/// What a token says. It has no role, so a change of role applies to existing tokens.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Claims {
    pub(super) user: String,
    id: String,
    /// Of the user's password.
    version: u64,
    expires_ms: u64,
}

impl Claims {
    pub(super) fn new(user: &Identity, now_ms: u64, lifetime: Duration) -> Self {
        Self {
            user: user.name.clone(),
            id: uuid::Uuid::new_v4().simple().to_string(),
            version: if let Credential::Password { version } = user.credential { version } else { 0 },
            expires_ms: now_ms.saturating_add(u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX)),
        }
    }

    /// The claims of a token that has not expired. They are not to be trusted before [`check_signature`].
    pub(super) fn of(token: &str, now_ms: u64) -> Result<Self> {
        let (encoded, _) = token.strip_prefix(PREFIX).and_then(|rest| rest.rsplit_once('.')).ok_or_else(invalid)?;
        let json = URL_SAFE_NO_PAD.decode(encoded).map_err(|_| invalid())?;
        let claims: Self = serde_json::from_slice(&json).map_err(|_| invalid())?;
        if claims.expires_ms <= now_ms {
            return Err(Error::unauthenticated("the token has expired; log in again"));
        }
        Ok(claims)
    }

    pub(super) fn credential(&self) -> Credential {
        Credential::Token { id: self.id.clone(), version: self.version, expires_ms: self.expires_ms }
    }

    pub(super) fn signed(&self, key: &Secret) -> Result<Secret> {
        let json = serde_json::to_vec(self).map_err(|e| Error::internal(format!("cannot encode a token: {e}")))?;
        let message = format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(json));
        let signature = EncodingKey::from_secret(key.expose().as_bytes())
            .and_then(|key| crypto::sign(message.as_bytes(), &key, Algorithm::HS256))
            .map_err(|e| Error::internal(format!("cannot sign a token: {e}")))?;
        Ok(Secret::new(format!("{message}.{signature}")))
    }
}

pub(super) fn is_token(text: &str) -> bool {
    text.starts_with(PREFIX)
}

pub(super) fn check_signature(token: &str, key: &Secret) -> Result<()> {
    let (message, signature) = token.rsplit_once('.').ok_or_else(invalid)?;
    let key = DecodingKey::from_secret(key.expose().as_bytes()).map_err(|_| invalid())?;
    match crypto::verify(signature, message.as_bytes(), &key, Algorithm::HS256) {
        Ok(true) => Ok(()),
        _ => Err(invalid()),
    }
}

pub(super) fn invalid() -> Error {
    Error::unauthenticated("the token is not valid; log in again")
}

/// The keys that sign each user's tokens.
pub(super) struct TokenKeys {
    admin_password: Option<Secret>,
    /// The built-in user's key, with the ID of the Raft group that it was derived for.
    admin_key: Mutex<Option<(String, Secret)>>,
}

impl TokenKeys {
    pub(super) fn new(admin_password: Option<Secret>) -> Self {
        Self { admin_password, admin_key: Mutex::default() }
    }

    /// A user's key; `None` while the state lacks what it is made from.
    pub(super) async fn of(&self, state: &ClusterState, user: &Identity) -> Result<Option<Secret>> {
        if user.id != ADMIN {
            return Ok(state.token_secret().map(|secret| Secret::new(format!("{}:{}", secret.expose(), user.id))));
        }
        // Derived from the password, so that a new password ends the tokens. A restore keeps the group's ID.
        let group = state.group_id();
        let Some(password) = self.admin_password.as_ref().filter(|_| !group.is_empty()) else { return Ok(None) };
        let mut known = self.admin_key.lock().await;
        if known.as_ref().is_none_or(|(known_group, _)| known_group != group) {
            let key = passwords::derive_key(password, &format!("admin tokens of {group}")).await?;
            *known = Some((group.clone(), key));
        }
        Ok(known.as_ref().map(|(_, key)| key.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_valid_unchanged_and_until_it_expires() {
        let credential = Credential::Password { version: 3 };
        let user = Identity { name: "änn".into(), role: None, id: "1".into(), credential };
        let (claims, key) = (Claims::new(&user, 1000, Duration::from_secs(1)), Secret::new("key"));
        let token = claims.signed(&key).unwrap();
        let token = token.expose();
        assert_eq!(Claims::of(token, 1999).unwrap(), claims);
        assert_eq!(claims.version, 3);
        assert!(Claims::of(token, 2000).is_err());
        assert_eq!(check_signature(token, &key), Ok(()));
        assert_eq!(check_signature(token, &Secret::new("other")), Err(invalid()));

        let longer = Claims { expires_ms: 9000, ..claims }.signed(&key).unwrap();
        let mixed = format!("{}.{}", longer.expose().split_once('.').unwrap().0, token.split_once('.').unwrap().1);
        assert_eq!(check_signature(&mixed, &key), Err(invalid()));
    }
}

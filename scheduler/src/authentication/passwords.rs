//! Argon2id hashes of passwords, computed off the network threads in bounded memory.
use std::collections::HashMap;

use ancho_control::state::{MAX_USERS, User};
use ancho_core::{
    error::{Error, Result},
    identity::Secret,
};
use ancho_frontend::auth::scram;
use argon2::{Argon2, PasswordHash, PasswordHasher, PasswordVerifier};
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use tokio::sync::Semaphore;

use super::api_keys;

const MAX_PASSWORD_BYTES: usize = 1024;
pub(super) const SALT_BYTES: usize = 16;

/// Hashes that the process computes at a time. Each takes 19 MiB.
static RUNNING: Semaphore = Semaphore::const_new(2);
/// Hashes that run or wait.
static ADMITTED: Semaphore = Semaphore::const_new(256);

/// Checks a new password.
pub(super) fn check(password: &Secret) -> Result<()> {
    let text = password.expose();
    if text.is_empty() || text.len() > MAX_PASSWORD_BYTES {
        return Err(Error::invalid(format!("a password must have 1 to {MAX_PASSWORD_BYTES} bytes")));
    }
    if api_keys::is_api_key(text) {
        return Err(Error::invalid(format!("a password cannot begin with {}, as API keys do", api_keys::PREFIX)));
    }
    Ok(())
}

/// The hash of a new password, with a random salt, in PHC format.
///
/// # Errors
/// `Invalid` for a password that is not allowed; `Exhausted` if too many hashes wait.
pub(crate) async fn hash(password: &Secret) -> Result<Secret> {
    check(password)?;
    let password = password.clone();
    let salt: [u8; SALT_BYTES] = rand::random();
    run(move || {
        let hash: PasswordHash =
            Argon2::default().hash_password_with_salt(password.expose().as_bytes(), &salt).map_err(failed)?;
        Ok(Secret::new(hash.to_string()))
    })
    .await
}

/// The SCRAM verifier of a password, with a random salt.
pub(crate) async fn scram_verifier(password: &Secret) -> Result<Secret> {
    let (password, salt) = (password.clone(), rand::random::<[u8; SALT_BYTES]>());
    run(move || scram::verifier(&password, &salt)).await
}

/// Whether a password has this hash. Without a hash it takes as long, so that timing does not tell which users exist.
pub(super) async fn verify(password: &Secret, hash: Option<&Secret>) -> Result<bool> {
    let Some(hash) = hash.cloned() else { return derive_key(password, "no such user").await.map(|_| false) };
    let password = password.clone();
    run(move || {
        let hash = PasswordHash::new(User::split_hash(&hash).0).map_err(failed)?;
        let argon2 = Argon2::default();
        Ok(PasswordVerifier::<PasswordHash>::verify_password(&argon2, password.expose().as_bytes(), &hash).is_ok())
    })
    .await
}

/// A key that depends only on the password and on a salt of at least 8 bytes.
pub(super) async fn derive_key(password: &Secret, salt: &str) -> Result<Secret> {
    let (password, salt) = (password.clone(), salt.to_owned());
    run(move || {
        let mut key = [0; 32];
        Argon2::default()
            .hash_password_into(password.expose().as_bytes(), salt.as_bytes(), &mut key)
            .map_err(failed)?;
        Ok(Secret::new(hex::encode(key)))
    })
    .await
}

/// Compares in a time that tells nothing about either.
pub(super) fn are_equal(a: &Secret, b: &Secret) -> bool {
    let [a, b]: [[u8; 32]; 2] = [a, b].map(|secret| Sha256::digest(secret.expose()).into());
    a[..].ct_eq(&b[..]).into()
}

async fn run<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let admitted = ADMITTED.try_acquire().map_err(|_| Error::exhausted("too many logins at once; try again"))?;
    let running = RUNNING.acquire().await.map_err(failed)?;
    // The thread holds the permits, since it goes on when the client leaves.
    let thread = tokio::task::spawn_blocking(move || {
        let _permits = (admitted, running);
        work()
    });
    thread.await.map_err(failed)?
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::internal(format!("cannot hash a password: {error}"))
}

/// For each user, a fast digest of the password that was last verified, so that Basic credentials are hashed once.
#[derive(Default)]
pub(super) struct VerifiedPasswords(Mutex<HashMap<String, [u8; 32]>>);

impl VerifiedPasswords {
    pub(super) fn contains(&self, user: &str, hash: &Secret, password: &Secret) -> bool {
        let digest = Self::digest(hash, password);
        self.0.lock().get(user).is_some_and(|known| known[..].ct_eq(&digest[..]).into())
    }

    pub(super) fn insert(&self, user: &str, hash: &Secret, password: &Secret) {
        let mut known = self.0.lock();
        // Only dropped users can make it larger.
        if known.len() > MAX_USERS {
            known.clear();
        }
        known.insert(user.to_owned(), Self::digest(hash, password));
    }

    /// It includes the stored hash, so a change of the password invalidates it.
    fn digest(hash: &Secret, password: &Secret) -> [u8; 32] {
        Sha256::new().chain_update(hash.expose()).chain_update(password.expose()).finalize().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_hash_verifies_only_its_password() {
        let (right, wrong) = (Secret::new("pä:ss"), Secret::new("pä:s"));
        let stored = hash(&right).await.unwrap();
        assert!(stored.expose().starts_with("$argon2id$v=19$m=19456,t=2,p=1$"));
        assert!(verify(&right, Some(&stored)).await.unwrap());
        assert!(!verify(&wrong, Some(&stored)).await.unwrap());
        assert!(!verify(&right, None).await.unwrap());

        let verified = VerifiedPasswords::default();
        verified.insert("ann", &stored, &right);
        assert!(verified.contains("ann", &stored, &right) && !verified.contains("ann", &stored, &wrong));
        assert!(!verified.contains("ann", &Secret::new("a later hash"), &right));
    }
}

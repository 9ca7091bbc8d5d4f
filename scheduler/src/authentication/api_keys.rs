//! The form of API keys. They are random, so a fast hash protects them.
use ancho_core::identity::Secret;
use sha2::{Digest, Sha256};

/// Lets the scheduler, and secret scanners, tell a key from other credentials.
pub(super) const PREFIX: &str = "ancho_key_";

/// A new key.
pub(crate) fn generate() -> Secret {
    Secret::new(format!("{PREFIX}{}", random_hex()))
}

/// What the cluster state keeps of a key.
pub(crate) fn digest(key: &str) -> String {
    hex::encode(Sha256::digest(key))
}

pub(super) fn is_api_key(text: &str) -> bool {
    text.starts_with(PREFIX)
}

/// 256 bits from a cryptographic generator.
pub(super) fn random_hex() -> String {
    hex::encode(rand::random::<[u8; 32]>())
}

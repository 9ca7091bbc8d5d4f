//! An identity provider that signs JWTs.
use std::{
    fs,
    path::Path,
    sync::Arc,
    time::{SystemTime, UNIX_EPOCH},
};

use ancho_scheduler::authentication::{JwksSource, JwtOptions};
use anyhow::{Context, Result};
use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use rustls::{SignatureScheme, crypto::ring::sign::any_eddsa_type, pki_types::PrivatePkcs8KeyDer, sign::SigningKey};
use serde_json::{Value, json};

/// What precedes the seed of an Ed25519 key in PKCS #8.
const PKCS8_PREFIX: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
const KEY_BYTES: usize = 32;

pub(super) struct Provider(Arc<dyn SigningKey>);

impl Provider {
    /// With a new key.
    pub(super) fn new() -> Result<Self> {
        let seed: [u8; KEY_BYTES] = rand::random();
        Ok(Self(any_eddsa_type(&PrivatePkcs8KeyDer::from([PKCS8_PREFIX.as_slice(), seed.as_slice()].concat()))?))
    }

    /// Writes the public key to `file`, and returns the options that trust it.
    pub(super) fn publish(&self, file: &Path) -> Result<JwtOptions> {
        let info = self.0.public_key().context("no public key")?.to_vec();
        let key = URL_SAFE_NO_PAD.encode(&info[info.len() - KEY_BYTES..]);
        fs::write(file, json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": key }] }).to_string())?;
        let keys = JwksSource::File(file.to_owned());
        Ok(JwtOptions { keys, issuer: "idp".into(), audience: "ancho".into(), role_claim: "role".into() })
    }

    /// A JWT that expires so many seconds from now.
    pub(super) fn sign(&self, role: &str, seconds: i64) -> Result<String> {
        self.signed(role, &json!(role), seconds)
    }

    /// A JWT whose claim names several roles.
    pub(super) fn sign_for(&self, subject: &str, roles: &[&str]) -> Result<String> {
        self.signed(subject, &json!(roles), 3600)
    }

    fn signed(&self, subject: &str, role: &Value, seconds: i64) -> Result<String> {
        let expiry = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs().saturating_add_signed(seconds);
        let claims = json!({ "iss": "idp", "aud": "ancho", "sub": subject, "role": role, "exp": expiry });
        let signed = [json!({ "alg": "EdDSA" }), claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signer = self.0.choose_scheme(&[SignatureScheme::ED25519]).context("no signer")?;
        Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signer.sign(signed.as_bytes())?)))
    }
}

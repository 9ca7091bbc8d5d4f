//! The session cookie. It needs no signature: it holds only what its client could set anyway.
use std::collections::BTreeMap;

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use http::{HeaderMap, header};
use prost::Message;
use sha2::{Digest, Sha256};
use uuid::Uuid;

use super::settings::Settings;

/// The name that the Flight specification suggests.
pub const COOKIE_NAME: &str = "arrow_flight_session_id";

/// What a cookie says.
pub(super) struct Cookie {
    pub key: Uuid,
    pub version: u64,
    pub settings: Settings,
}

#[derive(Clone, PartialEq, Message)]
struct Wire {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    /// A digest of the owner: a browser keeps its cookies when another user logs in.
    #[prost(bytes = "vec", tag = "2")]
    owner: Vec<u8>,
    #[prost(uint64, tag = "3")]
    version: u64,
    #[prost(btree_map = "string, string", tag = "4")]
    settings: BTreeMap<String, String>,
}

fn digest(owner: &str) -> Vec<u8> {
    Sha256::digest(owner.as_bytes())[..16].to_vec()
}

impl Cookie {
    /// The cookie of a request, if it is valid and was issued to this owner.
    pub(super) fn of(headers: &HeaderMap, owner: &str) -> Option<Self> {
        let lines = headers.get_all(header::COOKIE).into_iter().filter_map(|line| line.to_str().ok());
        let mut pairs = lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='));
        let (_, value) = pairs.find(|(name, _)| *name == COOKIE_NAME)?;
        let bytes = URL_SAFE_NO_PAD.decode(value.trim_matches('"')).ok()?;
        let wire = Wire::decode(bytes.as_slice()).ok().filter(|wire| wire.owner == digest(owner))?;
        let settings = Settings::restored(&wire.settings).ok()?;
        Some(Self { key: Uuid::from_slice(&wire.key).ok()?, version: wire.version, settings })
    }

    /// The value of `set-cookie`.
    pub(super) fn header(&self, owner: &str, secure: bool) -> String {
        let wire = Wire {
            key: self.key.as_bytes().to_vec(),
            owner: digest(owner),
            version: self.version,
            settings: self.settings.changed(),
        };
        let value = URL_SAFE_NO_PAD.encode(wire.encode_to_vec());
        let secure = if secure { "; Secure" } else { "" };
        format!("{COOKIE_NAME}={value}; Path=/; HttpOnly; SameSite=Strict{secure}")
    }

    /// The value of `set-cookie` that makes a client forget the cookie.
    pub(super) fn removal() -> String {
        format!("{COOKIE_NAME}=closed; Path=/; Max-Age=0")
    }
}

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

/// The `set-cookie` header that finds out whether a client returns cookies, without giving it a session.
pub(super) const PROBE: &str = "ancho_cookies=1; Path=/; HttpOnly; SameSite=Strict";
const PROBE_NAME: &str = "ancho_cookies";

/// What a cookie says.
pub(super) struct Cookie {
    pub key: Uuid,
    pub version: u64,
    pub settings: Settings,
    /// The ID of the session that has the client's temporary tables or advisory locks.
    pub holder: Option<String>,
    /// As [`Session::transaction`](super::Session::transaction).
    pub transaction: Option<String>,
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
    #[prost(string, optional, tag = "5")]
    holder: Option<String>,
    #[prost(string, optional, tag = "6")]
    transaction: Option<String>,
}

fn digest(owner: &str) -> Vec<u8> {
    Sha256::digest(owner.as_bytes())[..16].to_vec()
}

fn pairs(headers: &HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    let lines = headers.get_all(header::COOKIE).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(';')).filter_map(|pair| pair.trim().split_once('='))
}

/// Whether a request has any cookie that a scheduler gave its client.
pub(super) fn are_returned(headers: &HeaderMap) -> bool {
    pairs(headers).any(|(name, _)| name == COOKIE_NAME || name == PROBE_NAME)
}

impl Cookie {
    /// The cookie of a request, if it is valid and was issued to this owner.
    pub(super) fn of(headers: &HeaderMap, owner: &str) -> Option<Self> {
        let (_, value) = pairs(headers).find(|(name, _)| *name == COOKIE_NAME)?;
        let bytes = URL_SAFE_NO_PAD.decode(value.trim_matches('"')).ok()?;
        let wire = Wire::decode(bytes.as_slice()).ok().filter(|wire| wire.owner == digest(owner))?;
        let settings = Settings::restored(&wire.settings).ok()?;
        let key = Uuid::from_slice(&wire.key).ok()?;
        Some(Self { key, version: wire.version, settings, holder: wire.holder, transaction: wire.transaction })
    }

    /// The value of `set-cookie`.
    pub(super) fn header(&self, owner: &str, secure: bool) -> String {
        let wire = Wire {
            key: self.key.as_bytes().to_vec(),
            owner: digest(owner),
            version: self.version,
            settings: self.settings.changed(),
            holder: self.holder.clone(),
            transaction: self.transaction.clone(),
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

//! The OAuth tokens of this process, so that not every query logs in.
use ancho_core::{clock::now_ms, error::Result};
use parking_lot::Mutex;
use reqwest::{
    Body, Request,
    header::{AUTHORIZATION, HeaderValue},
};
use serde::Deserialize;
use serde_json::Value;

use super::expiring::Expiring;

const MAX_TOKENS: usize = 256;

/// The newest first.
static TOKENS: Mutex<Vec<(Login, Expiring<String>)>> = Mutex::new(Vec::new());

/// The server, the credentials and the scope of a request for a token. It has secrets, and so no `Debug`.
#[derive(Clone, PartialEq)]
pub(super) struct Login {
    url: String,
    authorization: Option<HeaderValue>,
    form: Option<Vec<u8>>,
}

#[derive(Deserialize)]
pub(super) struct Token {
    access_token: String,
    /// Seconds. Some servers write them as a string.
    #[serde(default)]
    expires_in: Value,
}

impl Login {
    pub(super) fn of(request: &Request) -> Self {
        Self {
            url: request.url().to_string(),
            authorization: request.headers().get(AUTHORIZATION).cloned(),
            form: request.body().and_then(Body::as_bytes).map(<[u8]>::to_vec),
        }
    }

    /// Its token, unless that is due for renewal.
    pub(super) fn kept(&self) -> Option<String> {
        TOKENS.lock().iter().find(|(login, _)| login == self).and_then(|(_, token)| token.fresh(now_ms()))
    }

    pub(super) fn forget(&self) {
        TOKENS.lock().retain(|(login, _)| login != self);
    }

    /// The token to use after this answer to the request.
    pub(super) fn keep(&self, answer: Result<Token>) -> Result<String> {
        let (mut tokens, now) = (TOKENS.lock(), now_ms());
        let Token { access_token, expires_in } = match answer {
            Ok(token) => token,
            Err(error) => {
                let Some((_, token)) = tokens.iter_mut().find(|(login, _)| login == self) else { return Err(error) };
                return token.despite(error, now);
            }
        };
        let seconds = expires_in.as_u64().or_else(|| expires_in.as_str()?.parse().ok());
        let expiry = seconds.map(|seconds| now.saturating_add(seconds.saturating_mul(1000)));
        tokens.retain(|(login, _)| login != self);
        tokens.truncate(MAX_TOKENS - 1);
        tokens.insert(0, (self.clone(), Expiring::new(access_token.clone(), expiry, now)));
        Ok(access_token)
    }
}

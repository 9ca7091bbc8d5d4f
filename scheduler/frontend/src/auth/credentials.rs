//! Reads credentials from the headers of a request.
use ancho_core::{
    error::{Error, Result},
    identity::Secret,
};
use base64::{Engine, engine::general_purpose::STANDARD_PAD_INDIFFERENT};
use http::{HeaderMap, HeaderValue, header};

/// The header that may carry an API key in place of `authorization`.
pub const API_KEY_HEADER: &str = "x-api-key";
/// The cookie that `POST /v1/login` sets.
pub const TOKEN_COOKIE: &str = "ancho_token";

const MAX_CREDENTIAL_BYTES: usize = 16 * 1024;

/// What a client presents.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Credentials {
    /// A user's name and password.
    Password {
        /// The name, as it is stored.
        user: String,
        /// The password, or an API key of that user.
        password: Secret,
    },
    /// A token, an API key or a JWT.
    Bearer(Secret),
}

impl Credentials {
    /// From `authorization` or `x-api-key`; `None` without both.
    pub(super) fn of_headers(headers: &HeaderMap) -> Result<Option<Self>> {
        // Drivers append the token of a handshake to the headers that they were configured with.
        if let Some(value) = headers.get_all(header::AUTHORIZATION).iter().next_back() {
            return Self::of_authorization(text(value)?).map(Some);
        }
        headers.get(API_KEY_HEADER).map(|key| text(key).map(|key| Self::Bearer(Secret::new(key)))).transpose()
    }

    /// From the cookie of a login.
    pub(super) fn of_cookie(headers: &HeaderMap) -> Option<Self> {
        // Other cookies of the host may hold any bytes.
        let cookies = headers.get_all(header::COOKIE).iter().flat_map(|line| line.as_bytes().split(|b| *b == b';'));
        cookies
            .filter_map(|cookie| std::str::from_utf8(cookie).ok()?.trim().split_once('='))
            .find(|(name, token)| *name == TOKEN_COOKIE && (1..=MAX_CREDENTIAL_BYTES).contains(&token.len()))
            .map(|(_, token)| Self::Bearer(Secret::new(token)))
    }

    fn of_authorization(value: &str) -> Result<Self> {
        match value.split_once(' ') {
            Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
                Ok(Self::Bearer(Secret::new(token.trim())))
            }
            Some((scheme, encoded)) if scheme.eq_ignore_ascii_case("basic") => {
                // The Go and ADBC drivers send no padding.
                let pair = STANDARD_PAD_INDIFFERENT.decode(encoded.trim()).ok().and_then(|b| String::from_utf8(b).ok());
                let (user, password) = pair.as_deref().and_then(|pair| pair.split_once(':')).ok_or_else(|| {
                    Error::unauthenticated("Basic credentials must be user:password in UTF-8 and base64")
                })?;
                Ok(Self::Password { user: user.to_owned(), password: Secret::new(password) })
            }
            _ => Err(Error::unauthenticated("the authorization header must be `Basic CREDENTIALS` or `Bearer TOKEN`")),
        }
    }
}

fn text(value: &HeaderValue) -> Result<&str> {
    value.to_str().ok().filter(|text| text.len() <= MAX_CREDENTIAL_BYTES).map(str::trim).ok_or_else(|| {
        Error::unauthenticated(format!("credentials must be at most {MAX_CREDENTIAL_BYTES} ASCII characters"))
    })
}

pub(super) fn missing() -> Error {
    Error::unauthenticated("authentication is required; send a user and password, a token or an API key")
}

#[cfg(test)]
mod tests {
    use ancho_core::error::ErrorKind;

    use super::*;

    fn headers(name: &'static str, value: &str) -> HeaderMap {
        let mut headers = HeaderMap::new();
        headers.insert(name, HeaderValue::from_bytes(value.as_bytes()).unwrap());
        headers
    }

    #[test]
    fn credentials_are_read_as_drivers_write_them() {
        let password = Credentials::Password { user: "ann".into(), password: Secret::new("p:w") };
        let bearer = Credentials::Bearer(Secret::new("t"));
        for (name, value, expected) in [
            ("authorization", "Basic YW5uOnA6dw==", &password),
            ("authorization", "basic YW5uOnA6dw", &password),
            ("authorization", "BEARER  t", &bearer),
            ("x-api-key", "t", &bearer),
        ] {
            assert_eq!(Credentials::of_headers(&headers(name, value)).unwrap().as_ref(), Some(expected), "{value}");
        }
        assert_eq!(Credentials::of_cookie(&headers("cookie", "a=ä; my_ancho_token=x; ancho_token=t")), Some(bearer));
        assert_eq!(Credentials::of_headers(&HeaderMap::new()), Ok(None));
    }

    #[test]
    fn malformed_credentials_are_unauthenticated() {
        for value in ["", "Bearer", "Bearer ", "Basic YW5u", "Basic !", "Digest x", "Bearer ä"] {
            let error = Credentials::of_headers(&headers("authorization", value)).unwrap_err();
            assert_eq!(error.kind, ErrorKind::Unauthenticated, "{value}");
        }
    }
}

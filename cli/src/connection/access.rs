//! Where a cluster is, whom to trust, and who the client is.
use std::path::PathBuf;

use ancho_core::{
    error::{Error, Result},
    identity::Secret,
};
use base64::{Engine, engine::general_purpose::STANDARD};

/// What a [`Connection`](super::Connection) is opened with.
#[derive(Debug, Clone, Default)]
pub(crate) struct Access {
    /// Schedulers, in the order in which they are tried.
    pub(crate) urls: Vec<String>,
    /// The file of the trusted CAs; the system's without it.
    pub(crate) ca: Option<PathBuf>,
    pub(crate) credentials: Credentials,
}

/// How the client proves who it is. The secrets are values of the header `authorization`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Credentials {
    #[default]
    None,
    /// Exchanged for a token, and again when that has expired.
    Login(Secret),
    /// Sent with every call.
    Fixed(Secret),
}

impl Access {
    /// Without credentials. `urls` are separated by commas.
    pub(crate) fn at(urls: &str) -> Self {
        Self { urls: urls.split(',').map(|url| url.trim().to_owned()).collect(), ..Self::default() }
    }

    /// Sends the password with every call, so that polling does not fill the audit log with logins.
    pub(crate) fn without_login(mut self) -> Self {
        if let Credentials::Login(header) = &self.credentials {
            self.credentials = Credentials::Fixed(header.clone());
        }
        self
    }
}

impl Credentials {
    pub(crate) fn password(user: &str, password: &Secret) -> Result<Self> {
        if user.contains(':') {
            return Err(Error::invalid("a user name has no `:`; give the password with --password-file"));
        }
        let pair = STANDARD.encode(format!("{user}:{}", password.expose()));
        Ok(Self::Login(Secret::new(format!("Basic {pair}"))))
    }

    /// A token, an API key or a JWT.
    pub(crate) fn token(token: &Secret) -> Result<Self> {
        let token = token.expose().trim();
        if token.is_empty() || !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Error::invalid("a token or API key is one word of ASCII characters, without `Bearer`"));
        }
        Ok(Self::Fixed(Secret::new(format!("Bearer {token}"))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_become_headers_and_are_never_shown() {
        let password = Credentials::password("ann", &Secret::new("p:w")).unwrap();
        assert_eq!(password, Credentials::Login(Secret::new("Basic YW5uOnA6dw==")));
        assert_eq!(format!("{password:?}"), "Login([redacted])");
        assert_eq!(Credentials::token(&Secret::new(" t\n")).unwrap(), Credentials::Fixed(Secret::new("Bearer t")));
        for wrong in ["", "Bearer hunter2", "hunter2\nä"] {
            let error = Credentials::token(&Secret::new(wrong)).unwrap_err();
            assert!(!format!("{error:?}").contains("hunter2"), "{error}");
        }
        assert!(Credentials::password("ann:hunter2", &Secret::new("p")).is_err());
    }
}

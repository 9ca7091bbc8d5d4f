//! Who a client is, once it has authenticated.
use std::fmt;

use serde::{Deserialize, Serialize};

/// The name and ID of the built-in user, whose password comes from the scheduler's flags.
pub const ADMIN: &str = "admin";

/// How the names of the users of JWTs begin.
pub const JWT_PREFIX: &str = "jwt:";

/// What a user may do everywhere. Each role includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Queries every table.
    Read,
    /// Also creates, changes and drops tables, views and schemas.
    Write,
    /// Also manages users, datasets, locations and the cluster.
    Admin,
}

/// An authenticated user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Identity {
    /// The user's name.
    pub name: String,
    /// Without a role, the user has only what was granted.
    pub role: Option<Role>,
    /// Tells the user from an earlier one of the same name, and from one that a JWT names.
    pub id: String,
    /// What the user presented.
    pub credential: Credential,
}

/// The roles that a JWT names follow the ID, each after a line break. No name has one.
impl Identity {
    /// The same user as a member of these roles.
    #[must_use]
    pub fn claiming<'a>(mut self, roles: impl IntoIterator<Item = &'a str>) -> Self {
        for role in roles.into_iter().filter(|role| !role.contains('\n')) {
            self.id.push('\n');
            self.id.push_str(role);
        }
        self
    }

    pub fn claimed_roles(&self) -> impl Iterator<Item = &str> {
        self.id.split('\n').skip(1)
    }

    /// The ID without the claimed roles, which may differ from one JWT to the next.
    #[must_use]
    pub fn stable_id(&self) -> &str {
        self.id.split('\n').next().unwrap_or_default()
    }
}

/// What a user authenticated with, so that a newer cluster state can tell whether it is still valid.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Credential {
    /// Something that the cluster state does not hold: a JWT, or the built-in user's password.
    #[default]
    External,
    /// A password.
    Password {
        /// How often the user's password had been changed.
        version: u64,
    },
    /// A token from a login with a password.
    Token {
        /// The token's random ID.
        id: String,
        /// How often the user's password had been changed.
        version: u64,
        /// When it expires, in milliseconds since the epoch.
        expires_ms: u64,
    },
    /// An API key.
    ApiKey {
        /// SHA-256 of the key.
        digest: String,
    },
}

/// Text that `Debug` does not show.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Secret(String);

impl Secret {
    /// Wraps the text.
    pub fn new(text: impl Into<String>) -> Self {
        Self(text.into())
    }

    /// The text itself.
    #[must_use]
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[redacted]")
    }
}

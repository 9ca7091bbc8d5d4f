//! Who a client is, once it has authenticated.
use serde::{Deserialize, Serialize};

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
}

//! `system.users` and `system.api_keys`. They show no hash.
use ancho_control::state::{ApiKey, ClusterState};
use ancho_core::identity::{ADMIN, Role};

use super::arrays::{Columns, flags, optional_texts, optional_times, texts};

/// The columns of `system.users`: the built-in user, whose password the state knows nothing of, then the others.
pub(super) fn users(state: &ClusterState) -> Columns {
    let created = state.users().map(|(name, user)| (name.as_str(), Some(user)));
    let all: Vec<_> = [(ADMIN, None)].into_iter().chain(created).collect();
    vec![
        ("user_name", texts(&all, |(name, _)| *name)),
        ("role", optional_texts(&all, |(_, user)| user.map_or(Some(Role::Admin), |user| user.role).map(role_name))),
        ("has_password", flags(&all, |(_, user)| user.map(|user| user.password_hash.is_some()))),
        ("built_in", flags(&all, |(_, user)| user.is_none())),
        ("created_at", optional_times(&all, |(_, user)| user.map(|user| user.created_ms))),
    ]
}

/// The columns of `system.api_keys`.
pub(super) fn api_keys(state: &ClusterState) -> Columns {
    let mut all: Vec<&ApiKey> = state.api_keys().collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    vec![
        ("key_name", texts(&all, |key| key.name.as_str())),
        ("user_name", texts(&all, |key| key.user.as_str())),
        ("created_at", optional_times(&all, |key| Some(key.created_ms))),
        ("expires_at", optional_times(&all, |key| key.expires_ms)),
    ]
}

pub(super) fn role_name(role: Role) -> &'static str {
    match role {
        Role::Read => "read",
        Role::Write => "write",
        Role::Admin => "admin",
    }
}

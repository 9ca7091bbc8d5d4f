//! `system.users` and `system.api_keys`. They show no hash.
use std::sync::Arc;

use ancho_common::identity::{ADMIN, Role};
use ancho_control::state::{ApiKey, ClusterState};
use arrow::array::{ArrayRef, BooleanArray, StringArray, TimestampMillisecondArray};

/// The columns of `system.users`: the built-in user, whose password the state knows nothing of, then the others.
pub(super) fn users(state: &ClusterState) -> Vec<(&'static str, ArrayRef)> {
    let created = state.users().map(|(name, user)| (name.as_str(), Some(user)));
    let all: Vec<_> = [(ADMIN, None)].into_iter().chain(created).collect();
    let roles = all.iter().map(|(_, user)| {
        user.map_or(Some(Role::Admin), |user| user.role).map(|role| match role {
            Role::Read => "read",
            Role::Write => "write",
            Role::Admin => "admin",
        })
    });
    vec![
        ("user_name", texts(all.iter().map(|(name, _)| Some(*name)))),
        ("role", texts(roles)),
        ("has_password", flags(all.iter().map(|(_, user)| user.map(|user| user.password_hash.is_some())))),
        ("built_in", flags(all.iter().map(|(_, user)| Some(user.is_none())))),
        ("created_at", times(all.iter().map(|(_, user)| user.map(|user| user.created_ms)))),
    ]
}

/// The columns of `system.api_keys`.
pub(super) fn api_keys(state: &ClusterState) -> Vec<(&'static str, ArrayRef)> {
    let mut all: Vec<&ApiKey> = state.api_keys().collect();
    all.sort_by(|a, b| a.name.cmp(&b.name));
    vec![
        ("key_name", texts(all.iter().map(|key| Some(key.name.as_str())))),
        ("user_name", texts(all.iter().map(|key| Some(key.user.as_str())))),
        ("created_at", times(all.iter().map(|key| Some(key.created_ms)))),
        ("expires_at", times(all.iter().map(|key| key.expires_ms))),
    ]
}

fn texts<'a>(values: impl Iterator<Item = Option<&'a str>>) -> ArrayRef {
    Arc::new(values.collect::<StringArray>())
}

fn flags(values: impl Iterator<Item = Option<bool>>) -> ArrayRef {
    Arc::new(values.collect::<BooleanArray>())
}

fn times(values: impl Iterator<Item = Option<u64>>) -> ArrayRef {
    let values = values.map(|at| at.and_then(|at| i64::try_from(at).ok()));
    Arc::new(values.collect::<TimestampMillisecondArray>().with_timezone("UTC"))
}

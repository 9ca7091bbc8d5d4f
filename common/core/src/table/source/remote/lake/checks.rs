//! What is wrong with the declaration of a lake table.
use std::collections::BTreeMap;

use super::{
    catalog::{Catalog, has_bearer},
    checked, location,
    settings::{Scope, is, setting, store_params},
};
use crate::table::source::{
    Secret,
    remote::{
        Problem, Remote, RemoteKind,
        rules::{self, Rule},
    },
};

/// Checks `from` and `params`.
#[must_use]
pub fn problems(remote: &Remote) -> Vec<Problem> {
    // A catalog's table may be in any store.
    let scopes = match Catalog::of(remote) {
        Ok(Some(_)) => Ok(vec![Scope::Catalog, Scope::S3, Scope::Gcs, Scope::Azure]),
        Ok(None) if remote.kind == RemoteKind::Databricks => Ok(vec![Scope::S3, Scope::Gcs, Scope::Azure]),
        Ok(None) => location(remote.target()).map(|location| vec![Scope::of(&location)]),
        Err(message) => Err(message),
    };
    let mut problems = Vec::new();
    // The `from` of an entry of `catalogs` names no table, and its parameters are checked all the same.
    let scopes = scopes.unwrap_or_else(|message| {
        problems.push(Problem { param: None, message });
        vec![Scope::Catalog, Scope::S3, Scope::Gcs, Scope::Azure]
    });
    let mut keys: BTreeMap<String, &String> = BTreeMap::new();
    for (key, value) in &remote.params {
        let message = match setting(remote.kind, key) {
            None => Some("unknown parameter".to_owned()),
            Some((scope, _)) if scope != Scope::Any && !scopes.contains(&scope) => {
                Some("this parameter does not apply to the table's location: remove it".to_owned())
            }
            Some((_, name)) => match keys.insert(name.clone(), key) {
                Some(other) => Some(format!("`{other}` is the same setting: keep one of them")),
                None => check_value(&name, value).err(),
            },
        };
        problems.extend(message.map(|message| Problem { param: Some(key.clone()), message }));
    }
    if let (Some(key), true) = (keys.get("token"), keys.contains_key("oauth2_credential")) {
        let message = "give a token or `iceberg_oauth2_credential`, not both".to_owned();
        problems.push(Problem { param: Some((*key).clone()), message });
    }
    if let Some(key) = keys.get("sigv4_enabled").filter(|_| is(remote, "sigv4_enabled", "true") && has_bearer(remote)) {
        problems.push(rules::at(key, "a signed request has no token: remove one of them"));
    }
    if problems.iter().all(|problem| problem.param.is_none()) {
        problems.extend(scopes.iter().filter_map(|scope| store_problem(remote, *scope, &keys)));
    }
    problems
}

fn check_value(name: &str, value: &Secret) -> Result<(), String> {
    let rule = match name {
        "token" | "oauth2_credential" => Rule::Secret,
        "client_timeout" => Rule::Duration,
        "sigv4_enabled" => Rule::OneOf(&["true", "false"]),
        "credential_vending" => Rule::OneOf(&["enabled", "disabled"]),
        _ => Rule::Text,
    };
    rule.check(value)
}

/// What the checks of file sources find. `keys` has the declared name of each setting.
fn store_problem(remote: &Remote, scope: Scope, keys: &BTreeMap<String, &String>) -> Option<Problem> {
    let root = match scope {
        Scope::S3 => "s3://bucket/",
        Scope::Gcs => "gs://bucket/",
        Scope::Azure => "abfs://container/",
        Scope::Any | Scope::Local | Scope::Catalog => return None,
    };
    let mut params = store_params(remote, scope);
    params.retain(|name, value| name != "s3_endpoint" || !value.contains("${"));
    let (name, error) = checked(root, params).err()?;
    let key = name.and_then(|name| keys.get(&name));
    let key = key.or_else(|| keys.values().find(|key| setting(remote.kind, key).is_some_and(|(of, _)| of == scope)));
    Some(Problem { param: key.map(|key| (*key).clone()), message: error.message })
}

//! Every HTTP route.
use std::{collections::BTreeSet, fs, path::Path};

use ancho_frontend::auth::rules::HTTP_ROUTES;
use anyhow::Result;

use super::{
    Allowed::{self, IsAnswered, Succeeds},
    Level::{self, Admin, Public, Read, User, Write},
    Matrix,
    calls::Call,
};

const LOGIN: &str = r#"{"user": "admin", "password": "correct-horse"}"#;
const SNAPSHOT: &str = r#"{"snapshot_id": "00000000-0000-0000-0000-000000000000"}"#;

/// Method, route, body, and who may call it. The parameters of a route name nothing that exists.
const ROUTES: &[(&str, &str, &str, Level, Allowed)] = &[
    ("GET", "/health", "", Public, Succeeds),
    ("GET", "/v1/ready", "", Public, Succeeds),
    ("GET", "/v1/openapi.json", "", Public, Succeeds),
    ("GET", "/", "", Public, Succeeds),
    ("GET", "/console/{file}", "", Public, IsAnswered),
    ("POST", "/v1/login", LOGIN, Public, Succeeds),
    ("POST", "/v1/login", "", User, Succeeds),
    ("POST", "/v1/logout", "", Public, Succeeds),
    ("GET", "/v1/whoami", "", User, Succeeds),
    ("POST", "/v1/sql", "SELECT 1", User, Succeeds),
    ("POST", "/v1/queries", "SELECT 1", User, Succeeds),
    ("GET", "/v1/queries", "", User, Succeeds),
    ("GET", "/v1/queries/{id}", "", User, IsAnswered),
    ("DELETE", "/v1/queries/{id}", "", User, IsAnswered),
    ("GET", "/v1/queries/{id}/results", "", User, IsAnswered),
    ("POST", "/v1/queries/{id}/cancel", "", User, IsAnswered),
    ("GET", "/v1/queries/{id}/profile", "", User, IsAnswered),
    ("POST", "/v1/queries/{id}/kill", "", User, IsAnswered),
    ("GET", "/v1/status", "", User, Succeeds),
    ("GET", "/v1/sql/active", "", User, Succeeds),
    ("POST", "/v1/sql/{id}/cancel", "", User, IsAnswered),
    ("GET", "/v1/queries/{id}/status", "", User, IsAnswered),
    ("GET", "/v1/queries/{id}/results/chunks/{offset}", "", User, IsAnswered),
    ("GET", "/v1/cluster", "", Read, Succeeds),
    ("GET", "/v1/cluster/usage", "", Read, Succeeds),
    ("POST", "/v1/cluster/drain", "{}", Admin, IsAnswered),
    ("POST", "/v1/cluster/undrain", "{}", Admin, IsAnswered),
    ("POST", "/v1/cluster/remove", "{}", Admin, IsAnswered),
    ("POST", "/v1/cluster/add-scheduler", "{}", Admin, IsAnswered),
    ("POST", "/v1/cluster/remove-scheduler", "{}", Admin, IsAnswered),
    ("POST", "/v1/cluster/rebalance", "{}", Admin, Succeeds),
    ("POST", "/v1/partitions/recover", "{}", Admin, IsAnswered),
    ("GET", "/v1/catalogs", "", Read, Succeeds),
    ("GET", "/v1/datasets", "", User, Succeeds),
    ("POST", "/v1/datasets/{name}/cdc", "[]", Write, IsAnswered),
    ("PATCH", "/v1/datasets/{name}/acceleration", r#"{"refresh_sql": ""}"#, Admin, IsAnswered),
    ("POST", "/v1/datasets/{name}/acceleration/refresh", "", Admin, IsAnswered),
    ("DELETE", "/v1/datasets/{name}/acceleration/refresh", "", Admin, IsAnswered),
    ("GET", "/v1/datasets/{name}/acceleration/snapshots", "", Read, IsAnswered),
    ("POST", "/v1/datasets/{name}/acceleration/snapshots", "", Write, IsAnswered),
    ("PUT", "/v1/datasets/{name}/acceleration/snapshots/pin", SNAPSHOT, Write, IsAnswered),
    ("DELETE", "/v1/datasets/{name}/acceleration/snapshots/pin", "", Write, IsAnswered),
    ("POST", "/v1/datasets/{name}/acceleration/snapshots/current", SNAPSHOT, Write, IsAnswered),
    ("POST", "/v1/datasets/{name}/acceleration/snapshots/restore", SNAPSHOT, Write, IsAnswered),
    ("POST", "/v1/datasets/{name}/acceleration/snapshots/verify", "", Admin, IsAnswered),
    // What has no rule is not public.
    ("GET", "/v1/unknown", "", User, IsAnswered),
];

pub(super) async fn check(matrix: &mut Matrix) -> Result<()> {
    let cases = ROUTES.iter().map(|case| format!("{} {}", case.0, case.1)).collect();
    let rules = HTTP_ROUTES.iter().map(|rule| format!("{} {}", rule.0, rule.1)).collect();
    matrix.covers("the cases of routes", &cases, &rules);
    // The metrics and the probes have a port of their own.
    let ruled = HTTP_ROUTES.iter().map(|rule| rule.1).chain(["/metrics", "/v1/quorum"]).map(str::to_owned).collect();
    let mut added = BTreeSet::new();
    added_by_hand(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../scheduler/frontend/src"), &mut added)?;
    matrix.covers("HTTP_ROUTES", &ruled, &added);

    for &(method, route, body, needs, allowed) in ROUTES {
        matrix.check(&Call::Http(method, route.replace(['{', '}'], ""), body.to_owned()), needs, allowed).await?;
    }
    let wrong_password = Call::Http("POST", "/v1/login".to_owned(), LOGIN.replace("correct", "wrong"));
    matrix.refuses(&wrong_password, User).await
}

/// The paths that are given to a router directly, and not through the table of rules.
fn added_by_hand(dir: &Path, found: &mut BTreeSet<String>) -> Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            added_by_hand(&path, found)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") && !path.ends_with("http/routes.rs") {
            let text = fs::read_to_string(&path)?;
            let arguments = text.split(".route(").skip(1).filter_map(|rest| rest.split(',').next());
            found.extend(arguments.map(|argument| argument.trim().trim_matches('"').to_owned()));
        }
    }
    Ok(())
}

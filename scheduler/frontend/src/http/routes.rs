//! The handler of each route. Only the rows of [`HTTP_ROUTES`] are served, so no route exists without a rule.
use ancho_core::error::Error;
use axum::{
    Router,
    response::Response,
    routing::{MethodFilter, MethodRouter, delete, get, patch, post},
};

use super::{
    actions::{self, SNAPSHOTS, act, of_dataset, of_snapshot, of_statement, show},
    cdc,
    error::HttpError,
    extract::Name,
    openapi, queries, spice, sql,
};
use crate::{auth::rules::HTTP_ROUTES, console};

pub(super) fn all() -> Router {
    let handlers = HTTP_ROUTES.iter().filter_map(|&(method, path, _)| Some((path, handler(method, path)?)));
    handlers.fold(Router::new(), |router, (path, handler)| router.route(path, handler))
}

fn handler(method: &str, path: &str) -> Option<MethodRouter> {
    Some(match (method, path) {
        ("GET", "/health") => get(async || "ok"),
        ("GET", "/v1/ready") => get(actions::ready),
        ("GET", "/v1/openapi.json") => get(openapi::serve),
        ("GET", "/") => get(async || console::page()),
        ("GET", "/console/{file}") => get(console_file),
        ("POST", "/v1/sql") => post(sql::sql),
        ("POST", "/v1/queries") => post(queries::submit),
        ("GET", "/v1/queries") => get(queries::list),
        ("GET", "/v1/queries/{id}") => get(queries::status),
        ("DELETE", "/v1/queries/{id}") => delete(queries::remove),
        ("GET", "/v1/queries/{id}/results") => get(queries::results),
        ("POST", "/v1/queries/{id}/cancel") => post(queries::cancel),
        ("GET", "/v1/queries/{id}/profile") => of_statement(MethodFilter::GET, "ancho.query_profile"),
        ("POST", "/v1/queries/{id}/kill") => of_statement(MethodFilter::POST, "ancho.kill_query"),
        ("GET", "/v1/status") => get(spice::status),
        ("GET", "/v1/sql/active") => get(spice::active),
        ("POST", "/v1/sql/{id}/cancel") => post(spice::cancel),
        ("GET", "/v1/queries/{id}/status") => get(queries::spice::status),
        ("GET", "/v1/queries/{id}/results/chunks/{offset}") => get(queries::spice::chunk),
        ("GET", "/v1/cluster") => show("ancho.cluster_status"),
        ("GET", "/v1/cluster/usage") => show("ancho.cluster_usage"),
        ("POST", "/v1/cluster/drain") => act("ancho.drain"),
        ("POST", "/v1/cluster/undrain") => act("ancho.undrain"),
        ("POST", "/v1/cluster/remove") => act("ancho.remove_executor"),
        ("POST", "/v1/cluster/add-scheduler") => act("ancho.add_scheduler"),
        ("POST", "/v1/cluster/remove-scheduler") => act("ancho.remove_scheduler"),
        ("POST", "/v1/cluster/rebalance") => act("ancho.rebalance"),
        ("POST", "/v1/partitions/recover") => act("ancho.recover"),
        ("GET", "/v1/catalogs") => show("ancho.catalogs"),
        ("GET", "/v1/datasets") => show("ancho.datasets"),
        ("POST", "/v1/datasets/{name}/cdc") => post(cdc::receive),
        ("PATCH", "/v1/datasets/{name}/acceleration") => patch(actions::set_refresh_sql),
        ("POST", "/v1/datasets/{name}/acceleration/refresh") => post(actions::refresh),
        ("DELETE", "/v1/datasets/{name}/acceleration/refresh") => {
            of_dataset(MethodFilter::DELETE, "ancho.cancel_refresh", None)
        }
        ("GET", "/v1/datasets/{name}/acceleration/snapshots") => of_dataset(MethodFilter::GET, SNAPSHOTS, None),
        ("POST", "/v1/datasets/{name}/acceleration/snapshots") => {
            of_dataset(MethodFilter::POST, SNAPSHOTS, Some("create"))
        }
        ("PUT", "/v1/datasets/{name}/acceleration/snapshots/pin") => of_snapshot(MethodFilter::PUT, "pin"),
        ("DELETE", "/v1/datasets/{name}/acceleration/snapshots/pin") => {
            of_dataset(MethodFilter::DELETE, SNAPSHOTS, Some("unpin"))
        }
        ("POST", "/v1/datasets/{name}/acceleration/snapshots/current") => of_snapshot(MethodFilter::POST, "pin"),
        ("POST", "/v1/datasets/{name}/acceleration/snapshots/restore") => of_snapshot(MethodFilter::POST, "restore"),
        ("POST", "/v1/datasets/{name}/acceleration/snapshots/verify") => {
            of_dataset(MethodFilter::POST, SNAPSHOTS, Some("verify"))
        }
        // `auth::protect_http` adds the routes for logging in.
        _ => return None,
    })
}

async fn console_file(Name(name): Name) -> Result<Response, HttpError> {
    console::asset(&name).ok_or_else(|| Error::not_found(format!("the console has no file {name}; open /")).into())
}

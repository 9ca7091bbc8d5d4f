//! HTTP: SQL for scripts, asynchronous queries, health and administration. `openapi.yaml` describes every route.
//!
//! * `routes` – the handler of each row of [`HTTP_ROUTES`](crate::auth::rules::HTTP_ROUTES)
//! * `sql`, `queries`, `actions`, `cdc`, `openapi`, `spice` – the handlers
//! * `context`, `extract`, [`parameters`] – what they read from a request
//! * `encoding`, [`render`], `typed`, `cell` – rows in the format that `Accept` asks for
//!
//! Errors are `{"code", "sqlstate", "message", "retryable"}` with the status of their kind. An error after the first
//! rows went out breaks the connection off, so that a short answer is never taken for a whole one.
mod actions;
mod cdc;
mod cell;
mod context;
mod encoding;
mod error;
mod extract;
mod openapi;
pub mod parameters;
mod queries;
pub mod render;
mod routes;
mod spice;
mod sql;
mod typed;

use std::sync::Arc;

use axum::{Extension, Router, extract::DefaultBodyLimit, middleware::from_fn_with_state};

pub use self::queries::{QueryPeers, SharedPeers, answer_peer};
use crate::{jobs::Jobs, service::Service, session::Sessions};

/// Size that parts of an answer aim for.
const SLICE_BYTES: usize = 256 * 1024;

/// Name of this front end in metrics.
const FRONTEND: &str = "http";

/// The routes over a service, with the sessions and jobs that other front ends share, and the other schedulers.
pub(crate) fn router_over(
    service: Arc<dyn Service>,
    sessions: Sessions,
    jobs: Jobs,
    peers: Option<SharedPeers>,
) -> Router {
    routes::all()
        .fallback(error::no_such_path)
        .method_not_allowed_fallback(error::no_such_method)
        .layer(Extension(queries::Directory::new(jobs, peers)))
        .layer(DefaultBodyLimit::max(extract::MAX_BODY_BYTES))
        .layer(from_fn_with_state((service, sessions), context::with_context))
}

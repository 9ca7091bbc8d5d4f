//! The metrics, health and readiness of the process over HTTP.
use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock, Weak},
};

use ancho_core::{
    origins::OriginCheck,
    recorder,
    tls::{Listener, Port},
};
use axum::{
    Json, Router,
    extract::{Request, State},
    http::{StatusCode, header::CONTENT_TYPE},
    middleware::map_request_with_state,
    routing::get,
};
use tokio_util::sync::CancellationToken;

use crate::{
    error::{Error, Result},
    host::PartitionHost,
    metric, server,
};

/// Installs the recorder and serves until `stop`; `host` is set once it is open. Answers the address, which is needed for port 0.
pub(crate) async fn start(
    address: SocketAddr,
    origins: &OriginCheck,
    host: Arc<OnceLock<Weak<PartitionHost>>>,
    draining: CancellationToken,
    stop: CancellationToken,
) -> Result<SocketAddr> {
    recorder::start().map_err(|e| Error::Options(e.message))?;
    metric::describe();
    let (listener, bound) = server::listen(address).await?;
    let text = || async { ([(CONTENT_TYPE, "text/plain; version=0.0.4")], recorder::render()) };
    let ready = move || async move {
        let mut reasons = host
            .get()
            .and_then(Weak::upgrade)
            .map_or_else(|| vec!["partitions are not open".to_owned()], |host| host.unreadiness());
        if draining.is_cancelled() {
            reasons = vec!["the executor is stopping".to_owned()];
        }
        let status = if reasons.is_empty() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        (status, Json(serde_json::json!({ "ready": reasons.is_empty(), "reasons": reasons })))
    };
    let router =
        Router::new().route("/health", get(async || "ok")).route("/v1/ready", get(ready)).route("/metrics", get(text));
    let router = router.layer(map_request_with_state(origins.open_at(bound), check_origin));
    tokio::spawn(async move {
        if let Err(error) = Listener::new(listener, Port::Metrics).serve_http(router, stop).await {
            tracing::warn!(%error, "metrics are not served any more");
        }
    });
    Ok(bound)
}

async fn check_origin(State(origins): State<OriginCheck>, request: Request) -> Result<Request, (StatusCode, String)> {
    origins.check(&request).map_err(|error| (StatusCode::FORBIDDEN, error.message))?;
    Ok(request)
}

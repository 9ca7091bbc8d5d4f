//! A scheduler's probes on its metrics port, where they need neither credentials nor a certificate.
use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use axum::{Router, routing::get};
use http::StatusCode;
use tokio_util::sync::CancellationToken;

/// `/health`, and `/v1/quorum`, which says whether to send clients here. `/v1/ready` cannot: one unavailable partition
/// fails it on all schedulers.
pub(crate) fn router(has_quorum: Arc<AtomicBool>, draining: CancellationToken) -> Router {
    let quorum = move || std::future::ready(answer(has_quorum.load(Ordering::Relaxed), draining.is_cancelled()));
    Router::new().route("/health", get(async || "ok")).route("/v1/quorum", get(quorum))
}

fn answer(has_quorum: bool, is_stopping: bool) -> (StatusCode, &'static str) {
    match (has_quorum, is_stopping) {
        (_, true) => (StatusCode::SERVICE_UNAVAILABLE, "the scheduler is stopping"),
        (false, false) => (StatusCode::SERVICE_UNAVAILABLE, "the scheduler has not caught up with a leader"),
        (true, false) => (StatusCode::OK, "ok"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_scheduler_with_a_quorum_takes_clients() {
        let statuses =
            [answer(true, false), answer(false, false), answer(true, true)].map(|(status, _)| status.as_u16());
        assert_eq!(statuses, [200, 503, 503]);
    }
}

//! Counts the checks of credentials for Prometheus.
use ancho_core::error::ErrorKind;
use metrics::{counter, describe_counter};

const CHECKS: &str = "ancho_authentications_total";

/// Makes the series appear before they first count, or Prometheus would miss their first increase.
pub(super) fn describe() {
    describe_counter!(CHECKS, "Checks of a password, token, API key or JWT");
    for result in ["ok", "rejected", "throttled", "error"] {
        counter!(CHECKS, "result" => result).increment(0);
    }
}

pub(super) fn count(failure: Option<ErrorKind>) {
    let result = match failure {
        None => "ok",
        Some(ErrorKind::Unauthenticated) => "rejected",
        Some(ErrorKind::Exhausted) => "throttled",
        Some(_) => "error",
    };
    counter!(CHECKS, "result" => result).increment(1);
}

//! What the header `Cache-Control` of a request asks of the results cache.
use std::time::Duration;

use http::{HeaderMap, header::CACHE_CONTROL};

/// Other directives are ignored, as HTTP demands. Those that allow a stale result have nothing to allow.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CacheControl {
    /// Run the query in any case.
    pub no_cache: bool,
    /// Do not keep its result.
    pub no_store: bool,
    pub max_age: Option<Duration>,
}

impl CacheControl {
    pub(crate) fn of(headers: &HeaderMap) -> Self {
        let mut control = Self::default();
        let values = headers.get_all(CACHE_CONTROL).into_iter().filter_map(|value| value.to_str().ok());
        for directive in values.flat_map(|value| value.split(',')) {
            let directive = directive.trim().to_ascii_lowercase();
            control.no_cache |= directive == "no-cache";
            control.no_store |= directive == "no-store";
            if let Some(seconds) = directive.strip_prefix("max-age=") {
                control.max_age = Some(Duration::from_secs(seconds.trim_matches('"').parse().unwrap_or(0)));
            }
        }
        control
    }
}

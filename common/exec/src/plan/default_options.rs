//! Leaves out the headers for the options of datafusion-distributed that are at their defaults.
//!
//! The library sends one header for each option with every task. A worker starts from the same defaults, since the plan
//! key names the library's release.
use std::sync::LazyLock;

use datafusion::config::ExtensionOptions;
use datafusion_distributed::DistributedConfig;
use http::{HeaderMap, HeaderName, HeaderValue};

/// How the library begins the names of these headers.
const PREFIX: &str = "x-datafusion-distributed-config-distributed.";

static DEFAULTS: LazyLock<HeaderMap> = LazyLock::new(|| headers_of(&DistributedConfig::default()));

/// Removes them from the headers of a task.
pub(super) fn omit(headers: &mut HeaderMap) {
    for (name, default) in DEFAULTS.iter() {
        if headers.get(name) == Some(default) {
            headers.remove(name);
        }
    }
}

fn headers_of(config: &DistributedConfig) -> HeaderMap {
    let headers = config.entries().into_iter().filter_map(|entry| {
        let name = HeaderName::try_from(format!("{PREFIX}{}", entry.key)).ok()?;
        Some((name, HeaderValue::from_str(&entry.value?).ok()?))
    });
    headers.collect()
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::SessionConfig;
    use datafusion_distributed::DistributedExt;

    use super::*;

    #[test]
    fn a_worker_gets_the_same_options_from_the_headers_that_remain() {
        let mut sent = DistributedConfig::default();
        (sent.compression, sent.shuffle_batch_size) = ("none".to_owned(), 7);
        let mut headers = headers_of(&sent);
        omit(&mut headers);
        assert_eq!(headers.len(), 2, "{headers:?}");

        let mut worker = SessionConfig::new();
        worker.set_distributed_option_extension_from_headers::<DistributedConfig>(&headers).unwrap();
        assert_eq!(headers_of(DistributedConfig::from_session_config(&worker).unwrap()), headers_of(&sent));
    }
}

//! Reads the Prometheus counters of a cluster's nodes.
use std::{fs, path::Path};

use ancho_core::tls::http_client_builder;
use anyhow::Context;

/// The sum of a counter over its labels and these `/metrics` URLs.
pub(super) async fn counter(urls: &[String], name: &str) -> anyhow::Result<u64> {
    let (client, mut sum) = (http_client_builder(None)?.no_proxy().build()?, 0);
    for url in urls {
        let text = client.get(url.as_str()).send().await?.error_for_status()?.text().await?;
        for (_, value) in text.lines().filter_map(|line| line.strip_prefix(name)?.rsplit_once(' ')) {
            sum += value.parse::<u64>()?;
        }
    }
    Ok(sum)
}

/// The URLs of executors that were started with `--metrics-port 0`. Each announces its own when it is ready.
pub(super) fn executor_urls(cluster_dir: &Path, executors: usize) -> anyhow::Result<Vec<String>> {
    let url = |number: usize| -> anyhow::Result<String> {
        let file = cluster_dir.join("run").join(format!("executor-{number}.ready"));
        let text = fs::read_to_string(&file).with_context(|| format!("read {}", file.display()))?;
        let url = text.split_whitespace().find(|word| word.ends_with("/metrics"));
        Ok(url.with_context(|| format!("executor-{number} serves no metrics"))?.to_owned())
    };
    (1..=executors).map(url).collect()
}

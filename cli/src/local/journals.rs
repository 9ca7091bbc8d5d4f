//! Waits for asynchronous journals, so that the store of a stopped cluster has every commit.
use std::{path::Path, time::Duration};

use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use super::{file::ClusterFile, membership::first_status};

const WAIT_LIMIT: Duration = Duration::from_secs(10);
/// A cluster that does not answer must still stop soon.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);

/// Returns the tables that are still behind after [`WAIT_LIMIT`], as far as the cluster says.
pub(crate) async fn wait_for_journals(dir: &Path) -> Vec<String> {
    let mut behind = Vec::new();
    let Ok(Some(cluster)) = ClusterFile::read(dir) else { return behind };
    let end = Instant::now() + WAIT_LIMIT;
    while let Ok(Some(tables)) = timeout(STATUS_TIMEOUT, Box::pin(lagging(&cluster))).await {
        behind = tables;
        if behind.is_empty() || Instant::now() >= end {
            break;
        }
        sleep(PAUSE).await;
    }
    behind
}

async fn lagging(cluster: &ClusterFile) -> Option<Vec<String>> {
    let status: Value = first_status(cluster, |_| true).await?;
    let lags = |table: &&Value| table["protection"]["journal"] == "async" && table["protection"]["restores"] != "all";
    let tables = status["tables"].as_array()?.iter().filter(lags);
    Some(tables.filter_map(|table| table["name"].as_str().map(str::to_owned)).collect())
}

//! Results that have begun and bulk ingestions, while an executor with one of three replicas is killed or frozen.
mod failover;
mod ingestions;
mod results;

use std::time::Duration;

use ancho_integration::{
    cluster::processes::{ProcessBuilder, Processes},
    wait_until,
};
use anyhow::Result;

const RESUMED: &str = "ancho_scheduler_resumed_statements_total";
const SPOOLED: &str = "ancho_scheduler_spool_bytes";
const LIMIT: Duration = Duration::from_secs(40);

fn replicated(executors: usize, flags: &str) -> ProcessBuilder {
    let builder = ProcessBuilder::default().executors(executors).session_ttl(Duration::from_secs(3));
    builder.scheduler_flags(format!("--default-replicas 3 {flags}").trim())
}

async fn wait_for_metric(cluster: &Processes, name: &str, holds: fn(f64) -> bool) -> Result<()> {
    wait_until(name, LIMIT, || async { Ok(holds(cluster.metric(name).await?).then_some(())) }).await
}

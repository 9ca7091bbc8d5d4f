//! The zones in `ancho cluster status`, and the tables that the loss of each would take.
use std::{collections::BTreeMap, io::Write};

use crate::{
    cluster_status::{ClusterStatus, ExecutorStatus},
    output::{escaped, table},
};

/// Prints nothing unless an executor names a zone.
pub(super) fn print(
    ClusterStatus { executors, tables, .. }: &ClusterStatus,
    out: &mut dyn Write,
) -> anyhow::Result<()> {
    let mut zones: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for ExecutorStatus { url, zone, .. } in executors {
        zones.entry(zone.clone()).or_default().push(url);
    }
    if zones.keys().all(String::is_empty) {
        return Ok(());
    }
    let mut rows = table(&["zone", "executors"]);
    for (zone, urls) in &zones {
        rows.add_row([if zone.is_empty() { "(none)".to_owned() } else { escaped(zone).into_owned() }, urls.join("\n")]);
    }
    writeln!(out, "{rows}")?;
    for zone in zones.keys() {
        let names: Vec<_> =
            tables.iter().filter(|t| t.critical_zones.contains(zone)).map(|t| escaped(&t.name)).collect();
        if !names.is_empty() {
            writeln!(out, "ZONE RISK: losing zone {} would take partitions of {}", escaped(zone), names.join(", "))?;
        }
    }
    Ok(())
}

//! The zones in `ancho cluster status`, and the tables that the loss of each would take.
use std::{collections::BTreeMap, io::Write};

use anyhow::Context;
use serde::Deserialize;

use crate::output::{escaped, table};

#[derive(Deserialize)]
struct Status {
    #[serde(default)]
    executors: Vec<Executor>,
    #[serde(default)]
    tables: Vec<Table>,
}

#[derive(Deserialize)]
struct Executor {
    url: String,
    #[serde(default)]
    zone: String,
}

#[derive(Deserialize)]
struct Table {
    name: String,
    #[serde(default)]
    critical_zones: Vec<String>,
}

/// Prints nothing unless an executor names a zone.
pub(super) fn print(reply: &[u8], out: &mut dyn Write) -> anyhow::Result<()> {
    let Status { executors, tables } = serde_json::from_slice(reply).context("read the cluster's answer")?;
    let mut zones: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for Executor { url, zone } in executors {
        zones.entry(zone).or_default().push(url);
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

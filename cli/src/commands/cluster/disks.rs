//! The disks of the nodes, in `ancho cluster status`.
use std::io::Write;

use ancho_common::disk::Disk;
use anyhow::Context;
use serde::Deserialize;

use crate::output::{align_right, size, table};

#[derive(Deserialize)]
struct Nodes {
    #[serde(default)]
    schedulers: Vec<Node>,
    #[serde(default)]
    executors: Vec<Node>,
}

#[derive(Deserialize)]
struct Node {
    url: String,
    disk: Option<Disk>,
}

/// Prints the disks that the reply of `ancho.cluster_status` has, and a line for each full one.
pub(super) fn print(reply: &[u8], out: &mut dyn Write) -> anyhow::Result<()> {
    let Nodes { schedulers, executors } = serde_json::from_slice(reply).context("read the cluster's answer")?;
    let (mut rows, mut warnings) = (table(&["disk of", "url", "free", "size", "state"]), Vec::new());
    for (role, nodes) in [("scheduler", schedulers), ("executor", executors)] {
        for Node { url, disk } in nodes {
            let Some(disk) = disk else { continue };
            if disk.is_full() {
                let reserve = size(disk.reserve_bytes);
                warnings.push(format!("DISK FULL: {role} {url} takes no new rows until {reserve} are free"));
            }
            rows.add_row([
                role.to_owned(),
                url,
                size(disk.free_bytes),
                size(disk.total_bytes),
                disk.state().to_owned(),
            ]);
        }
    }
    align_right(&mut rows, &[2, 3]);
    if !rows.is_empty() {
        writeln!(out, "{rows}")?;
    }
    for warning in warnings {
        writeln!(out, "{warning}")?;
    }
    Ok(())
}

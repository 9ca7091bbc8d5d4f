//! The disks of the nodes, in `ancho cluster status`.
use std::io::Write;

use crate::{
    cluster_status::ClusterStatus,
    output::{align_right, size, table},
};

/// Prints the disks that the nodes report, and a line for each full one.
pub(super) fn print(status: &ClusterStatus, out: &mut dyn Write) -> anyhow::Result<()> {
    let schedulers = status.schedulers.iter().map(|node| ("scheduler", &node.url, &node.disk));
    let executors = status.executors.iter().map(|node| ("executor", &node.url, &node.disk));
    let (mut rows, mut warnings) = (table(&["disk of", "url", "free", "size", "state"]), Vec::new());
    for (role, url, disk) in schedulers.chain(executors) {
        let Some(disk) = disk else { continue };
        if disk.is_full() {
            let reserve = size(disk.reserve_bytes);
            warnings.push(format!("DISK FULL: {role} {url} takes no new rows until {reserve} are free"));
        }
        rows.add_row([
            role,
            url.as_str(),
            size(disk.free_bytes).as_str(),
            size(disk.total_bytes).as_str(),
            disk.state(),
        ]);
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

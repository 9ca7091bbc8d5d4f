//! The compute groups in `ancho cluster status`.
use std::{collections::BTreeMap, io::Write};

use crate::{
    cluster_status::ClusterStatus,
    output::{escaped, table},
};

/// Prints nothing unless an executor is in a group.
pub(super) fn print(status: &ClusterStatus, out: &mut dyn Write) -> anyhow::Result<()> {
    let mut groups: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for executor in &status.executors {
        if let Some(group) = executor.compute_group.as_deref() {
            groups.entry(group).or_default().push(&executor.url);
        }
    }
    if groups.is_empty() {
        return Ok(());
    }
    let mut rows = table(&["compute group", "executors"]);
    for (group, urls) in groups {
        rows.add_row([escaped(group).into_owned(), urls.join("\n")]);
    }
    writeln!(out, "{rows}")?;
    Ok(())
}

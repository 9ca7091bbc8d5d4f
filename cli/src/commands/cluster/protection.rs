//! The part of `ancho cluster status` that says what a lost disk, or the loss of all nodes, would cost.
use std::{collections::BTreeMap, io::Write, time::Duration};

use crate::{
    cluster_status::{ClusterStatus, Protection},
    output::{align_right, escaped, grouped, table},
};

fn restored(protection: &Protection) -> String {
    let rows = grouped(protection.restorable_rows);
    match protection.restores.as_str() {
        "all" => "all rows".to_owned(),
        "earlier" => format!("an earlier commit ({rows} rows)"),
        "source" => "a reload from its source".to_owned(),
        "partial" => format!("SOME PARTITIONS ({rows} rows)"),
        "nothing" => "NO ROWS".to_owned(),
        other => other.to_owned(),
    }
}

pub(super) fn print(status: &ClusterStatus, out: &mut dyn Write) -> anyhow::Result<()> {
    let tables: Vec<(String, &Protection)> =
        status.tables.iter().filter_map(|t| Some((escaped(&t.name).into_owned(), t.protection.as_ref()?))).collect();
    if tables.is_empty() {
        return Ok(());
    }
    if let Some(store) = &status.store {
        let mut rows = table(&["table", "copies", "journal", "lag", "a restore brings back"]);
        for (name, p) in &tables {
            let lag = p.lag_ms.map_or("-".to_owned(), |ms| format!("{:.1} s", Duration::from_millis(ms).as_secs_f64()));
            rows.add_row([name.clone(), p.copies.to_string(), p.journal.clone(), lag, restored(p)]);
        }
        align_right(&mut rows, &[1, 3]);
        writeln!(out, "object store: {}\n{rows}", escaped(store))?;
    } else {
        writeln!(out, "no catalog in an object store: nothing can be restored if all nodes are lost")?;
    }
    for (name, bytes) in &status.store_only_bytes {
        writeln!(
            out,
            "reads of {} depend on the object store: {} MiB are not on local disks",
            escaped(name),
            grouped(bytes.div_ceil(1 << 20))
        )?;
    }
    if status.catalog_at_risk {
        writeln!(
            out,
            "AT RISK: the catalog is on one scheduler's disk; add schedulers, or set runtime.state.location"
        )?;
    }
    let mut by_advice: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (name, protection) in &tables {
        if let Some(advice) = &protection.advice {
            by_advice.entry(advice.as_str()).or_default().push(name.as_str());
        }
    }
    for (advice, names) in by_advice {
        writeln!(out, "AT RISK: one lost disk would lose rows of {}\n  {advice}", names.join(", "))?;
    }
    Ok(())
}

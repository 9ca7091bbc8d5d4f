//! The warning of `apply` for writes that only the stored rows have, if it discards them or a refresh will. No I/O.
use ancho_control::state::{Partition, Table};
use ancho_core::spec::{DatasetSpec, Writes};

use super::decision::{Change, is_disabled, stores_rows};

/// The actions of `apply` after which the table has none of its former rows.
const RELOADED: [&str; 3] = [Change::Created.name(), Change::Refreshed.name(), Change::Replaced.name()];
/// Those that leave the stored definition in effect.
const NOT_APPLIED: [&str; 2] = ["failed", Change::Blocked.name()];

/// What is known of a dataset's writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Written {
    Certainly,
    /// Its commits do not show whether statements or its source made them.
    Possibly,
}

/// For a table and its number of layout `swaps` before `spec` was applied, and the `action` that the apply reports.
pub(super) fn warning(former: &Table, swaps: u64, spec: &DatasetSpec, action: &str) -> Option<String> {
    let was = former.dataset.as_ref()?.spec().ok()?;
    let written = written(former, swaps, &was)?;
    let consequence = if RELOADED.contains(&action) {
        "this apply replaced its rows, which discards what was written"
    } else {
        next_refresh(written, &was, if NOT_APPLIED.contains(&action) { &was } else { spec })?
    };
    let cause = match written {
        Written::Certainly => "it was written to since its last load",
        Written::Possibly => "it may have been written to",
    };
    Some(format!("dataset {}: {cause}, and {consequence}", spec.name))
}

/// `None` if it has only what its source gave, or what its source gets too.
fn written(table: &Table, swaps: u64, spec: &DatasetSpec) -> Option<Written> {
    let loaded = table.dataset.as_ref().filter(|_| stores_rows(spec) && !table.is_published_elsewhere())?;
    // Its batches look like the commits of statements, and leave their rows alone.
    if spec.is_topic() {
        return None;
    }
    let is_newer =
        |partition: &Partition| partition.commits.last().is_some_and(|c| c.table_version > loaded.loaded_version);
    let has_newer = table.partitions.values().any(is_newer);
    if spec.is_streamed() {
        return (has_newer && spec.writes() == Writes::Local).then_some(Written::Possibly);
    }
    if has_newer {
        // After a restore or a loss, the last load is not known.
        return Some(if loaded.refreshed_at_ms.is_some() { Written::Certainly } else { Written::Possibly });
    }
    // Other loads keep what was written before them. A swap advances the version, but is no load.
    (loaded.refresh_mode != "full" && loaded.loaded_version > 1 + swaps).then_some(Written::Possibly)
}

/// What the refreshes of `spec` do to the writes.
fn next_refresh(written: Written, was: &DatasetSpec, spec: &DatasetSpec) -> Option<&'static str> {
    if is_disabled(spec) {
        None
    } else if spec.is_streamed() {
        // The key `write_mode: acceleration` has this notice of its own.
        let was_local = was.writes() == Writes::Local && spec.writes() != Writes::Local;
        was_local.then_some("the source's changes overwrite what was written, and a new copy of the table discards it")
    } else if spec.acceleration.recreate || !(spec.appends() || spec.follows_changes()) {
        Some(
            "a refresh discards what was written; copy the rows with CREATE TABLE … AS to keep them, or set \
             `access: read` to refuse writes",
        )
    } else {
        let text = "a refresh can undo changes to rows that the source has too, and a change of `refresh_mode` can \
                    discard all writes; copy the rows with CREATE TABLE … AS to keep them";
        (written == Written::Certainly).then_some(text)
    }
}

//! Writes that only the stored rows have: loads stop for them, or `apply` warns if the owner has accepted their loss. No I/O.
use ancho_control::state::{Partition, Table};
use ancho_core::{
    error::{Error, Result},
    spec::{DatasetSpec, Writes},
};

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

/// Comes before `spec` loads rows into `table`, or replaces it.
///
/// # Errors
/// `Invalid` if statements have written to it since its last load, and `spec` does not accept the loss of that.
pub(super) fn check_expendable(table: &Table, spec: &DatasetSpec) -> Result<()> {
    if unaccepted(table, spec) != Some(Written::Certainly) {
        return Ok(());
    }
    Err(Error::invalid(format!(
        "dataset {} was written to since its last load, and is not loaded again, since that could discard the writes; save \
         its rows with CREATE TABLE … AS, then apply it once with `mode: file_create` to discard them, or with \
         `write_mode: acceleration` to let refreshes do so",
        spec.name
    )))
}

/// Whether statements may ever have written to `table`, and `spec` does not accept the loss of that.
pub(super) fn may_have_writes_to_keep(table: &Table, spec: &DatasetSpec) -> bool {
    unaccepted(table, spec).is_some()
}

fn unaccepted(table: &Table, spec: &DatasetSpec) -> Option<Written> {
    let was = table.dataset.as_ref()?.spec().ok().filter(|was| !was.is_view())?;
    written(table, 0, &was).filter(|_| !spec.acceleration.recreate && !spec.writes().may_be_undone())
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
    let is_newer = |partition: &Partition| {
        let mut newer =
            partition.commits.iter().rev().take_while(|commit| commit.table_version > loaded.loaded_version);
        newer.any(|commit| table.alteration(commit.write_id).is_none())
    };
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
    } else if written == Written::Certainly && !spec.acceleration.recreate && !spec.writes().may_be_undone() {
        Some(
            "its refreshes fail until it is applied once with `mode: file_create`, or with `write_mode: acceleration`; \
             copy the rows with CREATE TABLE … AS to keep them",
        )
    } else if spec.acceleration.recreate || !(spec.appends() || spec.follows_changes()) {
        Some("a refresh discards what was written; copy the rows with CREATE TABLE … AS to keep them")
    } else {
        let text = "a refresh can undo changes to rows that the source has too, and a change of `refresh_mode` can \
                    discard all writes; copy the rows with CREATE TABLE … AS to keep them";
        (written == Written::Certainly).then_some(text)
    }
}

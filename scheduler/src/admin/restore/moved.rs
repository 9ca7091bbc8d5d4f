//! A restore from another location than the one that the catalog was written to, and what the report says about it.
use std::fs;

use ancho_control::state::{Catalog, ClusterState, Relocation, RestoreReport};
use ancho_core::{
    error::{Error, Result},
    snapshot::{SnapshotLocation, address::Address},
    source::Location,
};

use super::{STATE_FOLDER, Wanted, reloads};
use crate::{context::StatementContext, files::Use};

/// Checks the flags, and the locations that they name.
pub(super) async fn check(engine: &StatementContext, wanted: &Wanted) -> Result<()> {
    if wanted.copy && wanted.take_over {
        return Err(Error::invalid("--copy and --take-over contradict each other"));
    }
    if wanted.from.is_none() && (wanted.copy || !wanted.relocate.is_empty()) {
        return Err(Error::invalid("--copy and --relocate need --from"));
    }
    if let Some(given) = wanted.location()? {
        engine.check_location(Use::Declaration, "a restore", &given.as_source().from).await?;
    }
    for (old, new) in &wanted.relocate {
        let new = Location::parse(old).and(Location::parse(new));
        let new = new.map_err(|problem| Error::invalid(format!("--relocate: {problem}")))?;
        engine.check_location(Use::Declaration, "--relocate", &new).await?;
    }
    Ok(())
}

/// Whether there is a location, and it holds other objects than `found`.
pub(super) fn differs(location: Option<&SnapshotLocation>, found: &SnapshotLocation) -> bool {
    let real = |location: &SnapshotLocation| match location.as_source().from {
        Location::File(path) => fs::canonicalize(path).ok(),
        _ => None,
    };
    location.is_some_and(|own| own.address() != found.address() && real(own).is_none_or(|own| Some(own) != real(found)))
}

/// The rules for a catalog that was read at `found`; `None` if it stays as it is.
pub(super) fn relocation(
    wanted: &Wanted,
    catalog: &Catalog,
    found: &SnapshotLocation,
    is_copy: bool,
) -> Result<Option<Relocation>> {
    let (Some(given), Some(old)) = (wanted.location()?, catalog.location()) else { return Ok(None) };
    if !is_copy && wanted.relocate.is_empty() && !differs(Some(old), found) {
        return Ok(None);
    }
    let mut relocation = Relocation::new(is_copy);
    // Of two rules for one URL, the first counts.
    relocation.move_store(old.address(), found.address(), wanted.params.clone());
    for (from, to) in &wanted.relocate {
        let is_in_store = Address::new(to, "").below(&given.address()).is_some();
        relocation.move_url(from, to, is_in_store.then(|| wanted.params.clone()));
    }
    if let Some(root) = old.address().parent_of(STATE_FOLDER).filter(|_| given != *found) {
        relocation.move_store(root, given.address(), wanted.params.clone());
    }
    Ok(Some(relocation))
}

/// Says what the restored cluster does without.
pub(super) fn explain(relocation: &Relocation, restored: &ClusterState, report: &mut RestoreReport) {
    let is_complete =
        report.missing.keys().filter_map(|id| restored.find_partition(*id)).all(|(table, _)| reloads(restored, table));
    // The restored catalog no longer names these locations, so a second restore could not add them.
    let lines = if is_complete { &mut report.notes } else { &mut report.losses };
    lines.extend(relocation.left().map(|url| {
        format!("the snapshots and journals in {url} are not used; copy them too, and add --relocate {url}=COPY")
    }));
    for (id, url) in relocation.without_cold_tier() {
        report.notes.extend(restored.tables.get(id).map(|table| {
            format!(
                "table {} has no cold tier here, so all its files go to the executors' disks; --relocate \
                 {url}=s3://BUCKET/PREFIX gives it a new one",
                table.name
            )
        }));
    }
}

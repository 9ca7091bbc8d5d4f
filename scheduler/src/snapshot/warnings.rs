//! Snapshot settings of a dataset that have no effect in this cluster.
use ancho_control::state::ClusterState;
use ancho_core::{
    snapshot::{SnapshotLocation, policy::SnapshotPolicy},
    spec::DatasetSpec,
};

/// What `apply` should warn of.
pub(crate) fn of(state: &ClusterState, spec: &DatasetSpec) -> Option<String> {
    let params = spec.table_params();
    let policy = SnapshotPolicy::of(&params, true).ok()?;
    let warning = match state.snapshots.location_for(&params) {
        // Automatic snapshots without a location are refused when the table is created.
        None if policy.bootstraps && !policy.creates && !spec.source.is_published() => {
            "`snapshots: bootstrap_only` has no effect without `snapshots_location` or `runtime.state.location`, so the \
             source is read"
        }
        Some(location) if policy.automatic.is_some() && reads_from(spec, &location) => {
            "it publishes no snapshots, since they would go to the location that it reads: remove `snapshots`, or set \
             another `snapshots_location`"
        }
        _ => return None,
    };
    Some(format!("dataset {}: {warning}", spec.name))
}

/// Whether a dataset mirrors the snapshots in a location.
pub(super) fn reads_from(spec: &DatasetSpec, location: &SnapshotLocation) -> bool {
    spec.source.is_published()
        && SnapshotLocation::of(&spec.source).is_ok_and(|source| source.to_string() == location.to_string())
}

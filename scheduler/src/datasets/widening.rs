//! Gives a `numeric` without a precision 76 digits when its values need them. The stored definition records that.
use std::time::Duration;

use ancho_common::{
    error::{ErrorKind, Result},
    source::{
        Location,
        remote::mapping::{has_native_types, widen},
    },
    spec::DatasetSpec,
};
use ancho_control::state::{ClusterState, TableName};

/// How long the source may search for such values: after a load has failed, and without that sign.
const SEARCH_LIMIT: Duration = Duration::from_secs(30 * 60);
const GLANCE_LIMIT: Duration = Duration::from_secs(2);

/// The spec to try next, if such a value has failed a load.
pub(super) async fn after<T>(state: &ClusterState, spec: &DatasetSpec, loaded: &Result<T>) -> Option<DatasetSpec> {
    loaded.as_ref().err().filter(|error| error.kind == ErrorKind::OutOfRange)?;
    Box::pin(widened(state, spec, SEARCH_LIMIT)).await
}

/// The spec to apply in place of one whose load would not fail on such a value.
pub(super) async fn before(state: &ClusterState, spec: &DatasetSpec) -> Option<DatasetSpec> {
    spec.source.remote().filter(|_| !spec.refresh().stores_rows())?;
    Box::pin(widened(state, spec, GLANCE_LIMIT)).await
}

async fn widened(state: &ClusterState, spec: &DatasetSpec, limit: Duration) -> Option<DatasetSpec> {
    spec.source.remote().filter(|remote| has_native_types(remote))?;
    // As declared: a refresh keeps the columns whatever the spec says.
    let mut wider = DatasetSpec::from_definition(&spec.definition()).ok()?;
    let table = state.table(&TableName::of_dataset(&spec.name));
    let is_loaded = table.and_then(|table| table.dataset.as_ref()?.refreshed_at_ms).is_some();
    if is_loaded && (wider.keeps_columns || spec.appends()) && !spec.acceleration.recreate {
        return None;
    }
    wider.acceleration.recreate = spec.acceleration.recreate;
    let Location::Remote(remote) = &mut wider.source.from else { return None };
    let source = ancho_sources::open(remote).await.ok()?;
    let columns = source.outgrown_columns(limit).await.ok().filter(|columns| !columns.is_empty())?;
    tracing::info!(dataset = spec.name, ?columns, "widening numeric columns to DECIMAL(76, 24)");
    for column in &columns {
        widen(remote, column);
    }
    Some(wider)
}

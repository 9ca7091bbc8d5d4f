//! Applies a whole spec: its settings, its catalogs and then each dataset.
use ancho_control::{
    raft::submit::propose,
    state::{ClusterState, Command, TableName},
};
use ancho_core::{
    error::{Error, Result},
    release::ClusterVersion,
    spec::{ClusterSpec, DatasetSpec, environment_notices, results_cache::ResultsCacheOptions},
};
use serde_json::{Value, json};

use super::Applier;
use crate::{
    datasets::{self, column_types, comparisons, local_writes, queries},
    snapshot,
};

impl Applier<'_> {
    /// Applies a YAML spec; the answer lists each dataset with what happened to it. One that cannot be loaded is listed
    /// as `failed`, with the error, and keeps no other from being applied.
    ///
    /// # Errors
    /// `Invalid` with every problem of the spec.
    pub async fn apply(&self, yaml: &str) -> Result<Value> {
        let mut spec = ClusterSpec::parse(yaml).map_err(|problems| {
            let lines: Vec<String> = problems.iter().map(ToString::to_string).collect();
            Error::invalid(format!("the spec cannot be applied: {}", lines.join("; ")))
        })?;
        let mut warnings = std::mem::take(&mut spec.warnings);
        Box::pin(self.engine.check_spec(&spec)).await?;
        let state = self.engine.node().linearizable().await?;
        spec.datasets.iter_mut().try_for_each(|dataset| settle_sql(&state, dataset))?;
        Box::pin(queries::applying::resolve(&state, &mut spec.datasets)).await?;
        drop(state);
        let caches = match spec.results_cache {
            Some(options) => Box::pin(self.set_results_cache(options)).await?,
            None => None,
        };
        Box::pin(datasets::catalogs::admit(self.engine, &spec.catalogs)).await?;
        for dataset in &mut spec.datasets {
            Box::pin(column_types::settle(self.engine, dataset)).await?;
        }
        let mut new_location = None;
        if let Some(location) = &spec.snapshots {
            let state = self.engine.node().linearizable().await?;
            if state.snapshots.location.as_ref() != Some(location) {
                propose(self.engine.node(), Command::SetSnapshotLocation { location: location.clone() }).await?;
                new_location = Some(location.to_string());
            }
        }
        let state = self.engine.node().linearizable().await?;
        for dataset in &mut spec.datasets {
            settle_files(&state, spec.stated_headers.contains(&dataset.name), dataset)?;
        }
        warnings.extend(spec.datasets.iter_mut().filter_map(|dataset| comparisons::settle_mapping(&state, dataset)));
        warnings.extend(spec.datasets.iter().filter_map(|dataset| snapshot::warnings::of(&state, dataset)));
        warnings.extend(datasets::streams::triggers_notice(&state, &spec.datasets, &spec.catalogs));
        drop(state);
        warnings.extend(Box::pin(datasets::streams::server_warnings(&spec.datasets, &spec.catalogs)).await);
        warnings.extend(environment_notices(|name| std::env::var_os(name).is_some()));
        for warning in &warnings {
            tracing::warn!("{warning}");
        }
        let mut changes = Vec::new();
        for catalog in &spec.catalogs {
            changes.extend(Box::pin(datasets::catalogs::apply(self.engine.node(), catalog, &mut warnings)).await?);
        }
        if !spec.catalogs.is_empty() {
            // Views can name the tables of a catalog by now.
            Box::pin(queries::applying::resolve(&self.engine.node().state(), &mut spec.datasets)).await?;
        }
        for dataset in &spec.datasets {
            let former = self.engine.node().state().table(&TableName::of_dataset(&dataset.name)).cloned();
            let swaps = former.as_ref().map_or(0, |table| self.engine.node().state().swap_count(table.id));
            let work = Box::pin(self.dataset(dataset, false));
            let applied = Box::pin(datasets::refresher::apply(self.engine, dataset, work)).await;
            datasets::note(self.engine.node(), &dataset.name, applied.as_ref().err()).await;
            warnings.extend(self.engine.request.notices.take());
            if applied.is_ok() {
                warnings.extend(Box::pin(comparisons::warnings(self.engine, dataset)).await);
            }
            let change = applied.unwrap_or_else(|error| failed(dataset, &error));
            let action = change["action"].as_str().unwrap_or_default();
            if let Some(warning) = former.and_then(|table| local_writes::warning(&table, swaps, dataset, action)) {
                tracing::warn!("{warning}");
                warnings.push(warning);
            }
            changes.push(change);
        }
        Ok(json!({ "changes": changes, "warnings": warnings, "location": new_location, "results_cache": caches }))
    }

    /// Returns whether the cache is on, if this changed its settings.
    async fn set_results_cache(&self, options: Option<ResultsCacheOptions>) -> Result<Option<bool>> {
        let state = self.engine.node().state();
        if state.results_cache() != options {
            propose(self.engine.node(), Command::SetResultsCache { options }).await?;
            return Ok(Some(options.is_some()));
        }
        Ok(None)
    }
}

/// SQL that the dataset or view of this name has already keeps its meaning.
fn settle_sql(state: &ClusterState, spec: &mut DatasetSpec) -> Result<()> {
    let name = TableName::of_dataset(&spec.name);
    let former = state.table(&name).and_then(|table| table.dataset.as_ref()?.spec().ok());
    let mut kept = former.map(|former| former.stored_sql()).unwrap_or_default();
    kept.extend(state.view(&name).map(|view| view.sql.clone()));
    spec.settle_sql(&kept, state.cluster_version() >= ClusterVersion::V5)
}

/// Records that the header of CSV files is detected, unless the spec states it. A dataset that takes the first line of
/// the same files as their header goes on doing so, since its columns and rows would change.
///
/// # Errors
/// An option needs a later cluster version.
fn settle_files(state: &ClusterState, states_header: bool, spec: &mut DatasetSpec) -> Result<()> {
    if spec.source.read_options().and_then(|options| options.json_path).is_some_and(|path| path.has_members()) {
        state.require(ClusterVersion::V5, "a dataset with `*` in json_path")?;
    }
    let former = state.table(&TableName::of_dataset(&spec.name)).and_then(|table| table.dataset.as_ref()?.spec().ok());
    let former = former.filter(|former| former.source.from.to_string() == spec.source.from.to_string());
    let detects = match former.and_then(|former| former.source.read_options()) {
        Some(stored) if stored.csv.has_header => stored.detects_header,
        // A scheduler of version 4 would take the setting for a change of the spec, and load the dataset again.
        _ => state.cluster_version() >= ClusterVersion::V5,
    };
    if detects && !states_header {
        spec.source.detect_header();
    }
    Ok(())
}

fn failed(spec: &DatasetSpec, error: &Error) -> Value {
    json!({
        "table": TableName::of_dataset(&spec.name).to_string(), "action": "failed", "detail": error.message,
        "error": error.kind,
    })
}

#[cfg(test)]
mod tests {
    use ancho_control::state::Request;
    use ancho_core::ids::RequestId;

    use super::*;

    /// The definition of a new dataset at a cluster version.
    fn stored(to: ClusterVersion, file: &str, params: &str) -> Result<String> {
        let (mut state, command) = (ClusterState::default(), Command::RaiseClusterVersion { to });
        state.apply(Request { id: RequestId::new(), now_ms: 0, command }).outcome.unwrap();
        let yaml = format!("datasets: [{{name: T, from: 'file:///{file}', params: {{{params}}}}}]");
        let ClusterSpec { mut datasets, stated_headers, .. } = ClusterSpec::parse(&yaml).unwrap();
        settle_files(&state, stated_headers.contains(&datasets[0].name), &mut datasets[0])?;
        Ok(datasets[0].definition())
    }

    #[test]
    fn version_4_stores_neither_a_detected_header_nor_the_members_of_an_object() {
        let (v4, v5) = (ClusterVersion::V4, ClusterVersion::V5);
        let csv = |version, params| stored(version, "a.csv", params).unwrap();
        assert_eq!(csv(v4, ""), csv(v5, "csv_has_header: true"));
        assert_eq!(csv(v5, ""), csv(v4, "csv_has_header: auto"));
        assert!(stored(v4, "a.json", "json_path: '*'").unwrap_err().message.contains("json_path"));
        assert!(stored(v5, "a.json", "json_path: '*'").unwrap().contains(r#"["","json_path=$.*"]"#));
    }
}

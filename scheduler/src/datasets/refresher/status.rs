//! How fresh each dataset is, and which datasets keep the cluster from being ready.
use std::collections::BTreeMap;

use ancho_control::{
    refresh::{self, Declared, Policy},
    state::{ClusterState, Table, TableName},
};
use ancho_core::{
    clock::now_ms,
    source::remote::kafka::{self, position::TopicPosition},
    spec::{DatasetSpec, ReadyState},
};
use arrow::temporal_conversions::timestamp_ms_to_datetime;
use serde_json::{Value, json};

use super::{Specs, millis};
use crate::{
    context::StatementContext,
    datasets::{checkpoint::Checkpoint, queries::graph::Graph},
};

/// Times are milliseconds since the epoch.
#[derive(Debug, Clone, Copy)]
pub(super) struct Freshness {
    pub(super) last_refresh_ms: Option<u64>,
    /// Only with a schedule.
    pub(super) next_refresh_ms: Option<u64>,
    /// How far the rows may be behind the source.
    pub(super) lag_ms: Option<u64>,
}

impl Freshness {
    pub(super) fn of(engine: &StatementContext, dataset: &Declared<'_>, spec: &DatasetSpec, policy: &Policy) -> Self {
        let now = now_ms();
        let mut last_refresh_ms = dataset.last_refresh_ms();
        let mut measured = None;
        if let Some(table) = dataset.table.filter(|_| spec.is_streamed() || spec.follows_topic()) {
            let commits = table.partitions.values().filter_map(|partition| partition.commits.last());
            last_refresh_ms = last_refresh_ms.max(commits.map(|commit| commit.at_ms).max());
            measured = if spec.is_streamed() {
                crate::datasets::streams::status::lag(engine, table).map(millis)
            } else {
                let state = engine.node().state();
                let position = state.position(table.id).and_then(TopicPosition::parse);
                position.map(|position| position.lag_ms(state.dataset_error(table).is_some(), now))
            };
        }
        let stores_rows = policy.is_refreshed || spec.is_streamed() || spec.source.is_published();
        let age = last_refresh_ms.filter(|_| stores_rows).map(|at| now.saturating_sub(at));
        let next = dataset.next(policy, now).filter(|_| policy.is_scheduled());
        let lag_ms = measured.or(age).filter(|_| !spec.is_pushed());
        Self { last_refresh_ms, next_refresh_ms: next.map(|next| next.due_ms), lag_ms }
    }
}

/// The fields that `/v1/datasets` adds for each dataset, by name.
pub(crate) fn fields(engine: &StatementContext, state: &ClusterState) -> BTreeMap<String, Value> {
    let (mut specs, all) = (Specs::default(), refresh::datasets(state));
    let (all, graph) = (specs.of(&all), Graph::of(state, &[]));
    let described = all.iter().copied().map(|(dataset, spec, policy)| {
        let mut freshness = Freshness::of(engine, &dataset, spec, policy);
        if spec.follows_inputs() {
            let ancestors = graph.ancestors(&TableName::of_dataset(dataset.name)).unwrap_or_default();
            let above = all.iter().filter(|(other, ..)| ancestors.contains(&TableName::of_dataset(other.name)));
            let times =
                above.filter_map(|(other, spec, policy)| Freshness::of(engine, other, spec, policy).next_refresh_ms);
            freshness.next_refresh_ms = times.chain(freshness.next_refresh_ms).min();
        }
        let (options, stream) = (spec.refresh(), dataset.table.and_then(|table| state.stream_status(table.id)));
        let view = dataset.table.filter(|_| spec.is_view());
        let fields = json!({
            "acceleration_enabled": options.accelerated,
            "refresh_mode": options.accelerated.then_some(&spec.acceleration.refresh_mode),
            "incremental": view.is_some_and(|table| Checkpoint::of(state, table).basis.is_some()),
            "refreshing": dataset.is_running() || dataset.is_loading,
            "last_refresh": freshness.last_refresh_ms.and_then(rfc3339),
            "next_refresh": freshness.next_refresh_ms.and_then(rfc3339),
            "warning": warning(state, &dataset, spec),
            "lag_ms": freshness.lag_ms,
            "commits_apart": stream.is_some_and(|stream| stream.commits_apart),
            "source_log_bytes": dataset.table.and_then(|table| state.source_log_bytes(table.id)),
            "refresh_sql_override": state.refresh_sql_override(dataset.name).map(ancho_core::dialect::SqlDialect::shown),
        });
        (dataset.name.to_owned(), fields)
    });
    described.collect()
}

/// Why a dataset without an error may lack rows.
fn warning(state: &ClusterState, dataset: &Declared<'_>, spec: &DatasetSpec) -> Option<String> {
    let Some(table) = dataset.table else {
        let text = "its topic has no message yet; the first one creates the table, unless you declare its columns";
        return (!dataset.is_loading && has_empty_topic(state, dataset.name)).then(|| text.to_owned());
    };
    if spec.is_topic() && spec.source.remote().is_some_and(kafka::is_paused) {
        return Some(format!(
            "it reads no messages until you follow it again, or apply it without `{}`",
            kafka::PAUSED
        ));
    }
    crate::datasets::streams::warning(state, spec, table.id)
}

/// Whether a dataset without a table has reached its topic, and waits for a message.
pub(crate) fn has_empty_topic(state: &ClusterState, name: &str) -> bool {
    let is_topic = |definition| DatasetSpec::from_definition(definition).is_ok_and(|spec| spec.is_topic());
    !state.troubles.contains_key(name) && state.definition_of(name).is_some_and(is_topic)
}

/// Why datasets are not ready. A failed refresh is no reason, since the stored rows are still served.
pub(crate) fn not_ready(state: &ClusterState) -> Vec<String> {
    let mut reasons = Vec::new();
    for dataset in refresh::datasets(state) {
        let reason = match dataset.table {
            None if dataset.is_loading => "is being loaded",
            None if has_empty_topic(state, dataset.name) => continue,
            None => "waits for its source",
            Some(table) if waits_for_append(state, table) => "has not been refreshed since it was restored",
            Some(_) => continue,
        };
        if DatasetSpec::from_definition(dataset.definition).is_ok_and(|spec| !spec.is_materialized_view()) {
            reasons.push(format!("dataset {} {reason}", dataset.name));
        }
    }
    reasons
}

/// Whether queries wait for the first append after a bootstrap. With the other ready states they read the source.
pub(crate) fn waits_for_append(state: &ClusterState, table: &Table) -> bool {
    let spec = || table.dataset.as_ref()?.spec().ok();
    state.awaits_first_append(table) && spec().is_some_and(|spec| spec.refresh().ready_state == ReadyState::OnLoad)
}

fn rfc3339(at_ms: u64) -> Option<String> {
    Some(timestamp_ms_to_datetime(at_ms.try_into().ok()?)?.and_utc().to_rfc3339())
}

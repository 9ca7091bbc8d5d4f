//! Keeps the leader and an apply from loading the same messages. Only one of them could commit.
use ancho_control::state::{ClusterState, Executor, TableName};
use ancho_core::{ids::TableId, source::remote::kafka::position::TopicPosition, spec::DatasetSpec};

use crate::context::StatementContext;

/// Whether the leader starts no batch now: an apply or a refresh runs, or no executor could.
pub(super) fn holds_back(state: &ClusterState, name: &str) -> bool {
    state.refresh_state(name).is_some_and(|known| known.run.is_some())
        || state.table(&TableName::of_dataset(name)).is_some_and(|table| table.load.is_some())
        || !state.executors.values().any(Executor::may_take)
}

/// Waits while the leader reads the backlog of a new table, whose apply does not hold it back.
pub(super) async fn await_backlog(engine: &StatementContext, spec: &DatasetSpec, table: TableId) {
    let position = |state: &ClusterState| state.position(table).and_then(TopicPosition::parse);
    let Some(first) = position(&engine.node().state()).filter(|_| spec.follows_topic()) else { return };
    let (definition, mut states) = (spec.definition(), engine.node().watch());
    let is_reading = |state: &ClusterState| {
        let is_behind = |now: TopicPosition| {
            now.partitions.iter().zip(&first.partitions).any(|(own, first)| own.next < own.end.min(first.end))
        };
        position(state).is_some_and(is_behind)
            && state.definition_of(&spec.name) == Some(definition.as_str())
            && !state.troubles.contains_key(&spec.name)
            && !holds_back(state, &spec.name)
    };
    // It fails only when the node stops, which the next load reports.
    let _ = states.wait_for(|state| !is_reading(state)).await;
}

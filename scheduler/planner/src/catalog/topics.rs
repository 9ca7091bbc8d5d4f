//! `system.topics`: how far each `kafka:` dataset has read the partitions of its topic.
use ancho_control::state::{Access, ClusterState, Table};
use ancho_core::{
    clock::now_ms,
    source::remote::kafka::position::{Progress, TopicPosition},
};

use super::{
    arrays::{Columns, numbers, optional_texts, texts},
    guard::shown_cause,
};

pub(super) const NAME: &str = "topics";

struct Row<'a> {
    table: &'a Table,
    topic: &'a str,
    partition: u64,
    progress: Progress,
    lag_ms: u64,
    error: Option<String>,
}

pub(super) fn columns(state: &ClusterState, access: &Access) -> Columns {
    let mut all = Vec::new();
    for table in state.listed().filter(|table| table.load.is_none()) {
        let Some(topic) = table.dataset.as_ref().and_then(|dataset| dataset.from.strip_prefix("kafka:")) else {
            continue;
        };
        let Some(position) = state.position(table.id).and_then(TopicPosition::parse) else { continue };
        let error =
            state.dataset_error(table).map(|cause| shown_cause((state, access), &table.name, &cause).to_owned());
        let lag_ms = position.lag_ms(error.is_some(), now_ms());
        for (partition, progress) in (0..).zip(position.partitions) {
            all.push(Row { table, topic, partition, progress, lag_ms, error: error.clone() });
        }
    }
    let offset = |offset: i64| u64::try_from(offset).unwrap_or(0);
    vec![
        ("table_name", texts(&all, |row| row.table.name.to_string())),
        ("topic", texts(&all, |row| row.topic)),
        ("partition", numbers(&all, |row| row.partition)),
        ("next_offset", numbers(&all, |row| offset(row.progress.next))),
        ("end_offset", numbers(&all, |row| offset(row.progress.end))),
        ("lag_messages", numbers(&all, |row| offset(row.progress.end - row.progress.next))),
        ("lag_ms", numbers(&all, |row| row.lag_ms)),
        ("error_message", optional_texts(&all, |row| row.error.as_deref())),
    ]
}

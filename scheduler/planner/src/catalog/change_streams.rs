//! `system.change_streams`: how far each streamed dataset is behind its source.
use std::sync::Arc;

use ancho_common::clock::now_ms;
use ancho_control::state::ClusterState;
use arrow::array::{ArrayRef, BooleanArray, StringArray, UInt64Array};

pub(super) const NAME: &str = "change_streams";

pub(super) fn columns(state: &ClusterState) -> Vec<(&'static str, ArrayRef)> {
    let all: Vec<_> =
        state.listed().filter(|table| table.load.is_none() && (table.is_streamed() || table.is_pushed())).collect();
    let (now, statuses) = (now_ms(), || all.iter().map(|table| state.stream_status(table.id)));
    let names = StringArray::from_iter_values(all.iter().map(|table| table.name.to_string()));
    let schedulers: UInt64Array = statuses().map(|status| status.map(|status| status.scheduler)).collect();
    let lags = all.iter().map(|table| state.stream_behind_since_ms(table, now).map_or(0, |at| now.saturating_sub(at)));
    // Only the sender of `cdc:` knows what it has not sent.
    let lags: UInt64Array = lags.zip(&all).map(|(lag, table)| (!table.is_pushed()).then_some(lag)).collect();
    let apart: Vec<bool> = statuses().map(|status| status.is_some_and(|status| status.commits_apart)).collect();
    let logs: StringArray = statuses().map(|status| status.and_then(|status| status.log.as_deref())).collect();
    let bytes: UInt64Array = all.iter().map(|table| state.source_log_bytes(table.id)).collect();
    let errors: StringArray = all.iter().map(|table| state.dataset_error(table)).collect();
    vec![
        ("table_name", Arc::new(names)),
        ("scheduler", Arc::new(schedulers)),
        ("lag_ms", Arc::new(lags)),
        ("commits_apart", Arc::new(BooleanArray::from(apart))),
        ("source_log", Arc::new(logs)),
        ("source_log_bytes", Arc::new(bytes)),
        ("error_message", Arc::new(errors)),
    ]
}

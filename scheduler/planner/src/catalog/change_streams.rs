//! `system.change_streams`: how far each streamed dataset is behind its source.
use ancho_control::state::{Access, ClusterState, Table};
use ancho_core::clock::now_ms;

use super::{
    arrays::{Columns, flags, numbers, optional_texts, texts},
    guard::shown_cause,
};

pub(super) const NAME: &str = "change_streams";

pub(super) fn columns(state: &ClusterState, access: &Access) -> Columns {
    let all: Vec<_> =
        state.listed().filter(|table| table.load.is_none() && (table.is_streamed() || table.is_pushed())).collect();
    let now = now_ms();
    let lag = |table: &Table| state.stream_behind_since_ms(table, now).map_or(0, |at| now.saturating_sub(at));
    let error =
        |table: &Table| Some(shown_cause((state, access), &table.name, &state.dataset_error(table)?).to_owned());
    vec![
        ("table_name", texts(&all, |table| table.name.to_string())),
        ("scheduler", numbers(&all, |table| state.stream_status(table.id).map(|status| status.scheduler))),
        // Only the sender of `cdc:` knows what it has not sent.
        ("lag_ms", numbers(&all, |table| (!table.is_pushed()).then(|| lag(table)))),
        ("commits_apart", flags(&all, |table| state.stream_status(table.id).is_some_and(|it| it.commits_apart))),
        ("source_log", optional_texts(&all, |table| state.stream_status(table.id)?.log.as_deref())),
        ("source_log_bytes", numbers(&all, |table| state.source_log_bytes(table.id))),
        ("error_message", optional_texts(&all, |table| error(table))),
    ]
}

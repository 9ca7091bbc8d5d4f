//! `system.write_back` and `system.rejected_writes`: the writes that wait for their sources, and what holds them up.
use ancho_control::state::{Access, ClusterState, DeliveryReport, Table};
use ancho_core::spec::Writes;

use super::{
    arrays::{Columns, numbers, optional_texts, texts},
    guard::shown_cause,
};

/// One row for each dataset with write-back.
pub(super) fn datasets(state: &ClusterState, access: &Access) -> Columns {
    let all = reports(state);
    vec![
        ("table_name", texts(&all, |(table, _)| table.name.to_string())),
        ("pending_writes", numbers(&all, |(table, _)| state.pending_writes(table.id))),
        ("rejected_keys", numbers(&all, |(_, report)| report.rejected_keys)),
        (
            "error_message",
            optional_texts(&all, |(table, report)| {
                Some(shown_cause((state, access), &table.name, report.error.as_deref()?).to_owned())
            }),
        ),
    ]
}

/// One row for each rejected key that is listed.
pub(super) fn rejected(state: &ClusterState) -> Columns {
    let mut all: Vec<(&Table, String, String)> = Vec::new();
    for (table, report) in reports(state) {
        all.extend(report.rejected.into_iter().map(|(key, error)| (table, key, error)));
    }
    vec![
        ("table_name", texts(&all, |(table, ..)| table.name.to_string())),
        ("row_key", texts(&all, |(_, key, _)| key)),
        ("error_message", texts(&all, |(.., error)| error)),
    ]
}

fn reports(state: &ClusterState) -> Vec<(&Table, DeliveryReport)> {
    let tables = state.listed().filter(|table| table.writes() == Writes::Back);
    tables.map(|table| (table.as_ref(), state.delivery_report(table.id))).collect()
}

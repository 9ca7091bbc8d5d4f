//! `system.relayouts`: the latest change of each table's partitioning.
use ancho_control::state::{Access, ClusterState, relayout::RelayoutPhase};

use super::{
    arrays::{Columns, flags, numbers, optional_texts, texts, times},
    guard::shown_cause,
};

/// The columns of the table, with their names.
pub(super) fn columns(state: &ClusterState, access: &Access) -> Columns {
    let all: Vec<_> = state.relayouts().filter_map(|(id, job)| Some((state.tables.get(&id)?, job))).collect();
    let total =
        numbers(&all, |(table, job)| if job.phase == RelayoutPhase::Done { job.rows_copied } else { table.rows() });
    let causes = optional_texts(&all, |(table, job)| {
        Some(shown_cause((state, access), &table.name, &job.error.as_ref()?.message))
    });
    vec![
        ("table_name", texts(&all, |(table, _)| table.name.to_string())),
        ("partition_by", texts(&all, |(_, job)| job.spec.shown())),
        ("automatic", flags(&all, |(_, job)| job.automatic)),
        ("phase", texts(&all, |(_, job)| job.phase.as_str())),
        ("rows_copied", numbers(&all, |(_, job)| job.rows_copied)),
        ("rows_total", total),
        ("rounds", numbers(&all, |(_, job)| job.rounds)),
        ("restarts", numbers(&all, |(_, job)| job.restarts)),
        ("changed_at", times(&all, |(_, job)| job.changed_ms)),
        ("error", causes),
    ]
}

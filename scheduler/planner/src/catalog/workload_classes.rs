//! `system.workload_classes`.
use ancho_control::state::{ClusterState, workload_classes::WorkloadClass};

use super::arrays::{Columns, flags, numbers, optional_texts, texts};

pub(super) const NAME: &str = "workload_classes";

pub(super) fn columns(state: &ClusterState) -> Columns {
    let all: Vec<(&str, bool)> = state.workload_classes().into_iter().collect();
    let number =
        |of: fn(WorkloadClass) -> Option<u64>| numbers(&all, |(name, _)| state.workload_class(name).and_then(of));
    let users = |which: usize| {
        optional_texts(&all, |(name, _)| {
            Some(state.workload_class_users(name)[which].join(",")).filter(|it| !it.is_empty())
        })
    };
    vec![
        ("class_name", texts(&all, |(name, _)| *name)),
        ("weight", number(|class| Some(u64::from(class.workload.weight)))),
        ("memory_percent", number(|class| Some(u64::from(class.workload.memory_percent)))),
        ("spill_quota_bytes", number(|class| class.workload.spill_bytes)),
        ("slots", number(|class| class.slots)),
        ("statement_timeout_ms", number(|class| class.timeout.map(|time| time.as_millis() as u64))),
        ("built_in", flags(&all, |(_, is_built_in)| *is_built_in)),
        ("users", users(0)),
        ("grantees", users(1)),
        ("compute_group", optional_texts(&all, |(name, _)| state.compute_group_of(name))),
    ]
}

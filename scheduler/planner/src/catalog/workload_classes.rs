//! `system.workload_classes`.
use std::sync::Arc;

use ancho_control::state::{ClusterState, workload_classes::WorkloadClass};
use arrow::array::{ArrayRef, BooleanArray, StringArray, UInt64Array};

pub(super) const NAME: &str = "workload_classes";

pub(super) fn columns(state: &ClusterState) -> Vec<(&'static str, ArrayRef)> {
    let all = state.workload_classes();
    let number = |of: fn(WorkloadClass) -> Option<u64>| -> ArrayRef {
        Arc::new(all.keys().map(|name| state.workload_class(name).and_then(of)).collect::<UInt64Array>())
    };
    let users = |which: usize| -> ArrayRef {
        let lists = all.keys().map(|name| state.workload_class_users(name)[which].join(","));
        Arc::new(lists.map(|list| (!list.is_empty()).then_some(list)).collect::<StringArray>())
    };
    let names: ArrayRef = Arc::new(StringArray::from_iter_values(all.keys()));
    let built_in: ArrayRef = Arc::new(BooleanArray::from(all.values().copied().collect::<Vec<bool>>()));
    vec![
        ("class_name", names),
        ("weight", number(|class| Some(u64::from(class.workload.weight)))),
        ("memory_percent", number(|class| Some(u64::from(class.workload.memory_percent)))),
        ("spill_quota_bytes", number(|class| class.workload.spill_bytes)),
        ("slots", number(|class| class.slots)),
        ("statement_timeout_ms", number(|class| class.timeout.map(|time| time.as_millis() as u64))),
        ("built_in", built_in),
        ("users", users(0)),
        ("grantees", users(1)),
    ]
}

//! `system.write_back` and `system.rejected_writes`: the writes that wait for their sources, and what holds them up.
use std::sync::Arc;

use ancho_common::spec::Writes;
use ancho_control::state::{ClusterState, DeliveryReport, Table};
use arrow::array::{ArrayRef, StringArray, UInt64Array};

/// One row for each dataset with write-back.
pub(super) fn datasets(state: &ClusterState) -> Vec<(&'static str, ArrayRef)> {
    let all = reports(state);
    let names = StringArray::from_iter_values(all.iter().map(|(table, _)| table.name.to_string()));
    let pending = UInt64Array::from_iter_values(all.iter().map(|(table, _)| state.pending_writes(table.id)));
    let rejected = UInt64Array::from_iter_values(all.iter().map(|(_, report)| report.rejected_keys));
    let errors: StringArray = all.iter().map(|(_, report)| report.error.as_deref()).collect();
    vec![
        ("table_name", Arc::new(names)),
        ("pending_writes", Arc::new(pending)),
        ("rejected_keys", Arc::new(rejected)),
        ("error_message", Arc::new(errors)),
    ]
}

/// One row for each rejected key that is listed.
pub(super) fn rejected(state: &ClusterState) -> Vec<(&'static str, ArrayRef)> {
    let (mut names, mut keys, mut errors) = (Vec::new(), Vec::new(), Vec::new());
    for (table, report) in reports(state) {
        for (key, error) in report.rejected {
            names.push(table.name.to_string());
            keys.push(key);
            errors.push(error);
        }
    }
    let texts = |values: Vec<String>| Arc::new(StringArray::from(values)) as ArrayRef;
    vec![("table_name", texts(names)), ("row_key", texts(keys)), ("error_message", texts(errors))]
}

fn reports(state: &ClusterState) -> Vec<(&Table, DeliveryReport)> {
    let tables = state.listed().filter(|table| table.writes() == Writes::Back);
    tables.map(|table| (table.as_ref(), state.delivery_report(table.id))).collect()
}

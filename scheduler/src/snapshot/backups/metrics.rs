//! Gauges for the lag of journals, tables with one copy and the number of partitions. Every scheduler takes them from the replicated state.
use std::{collections::BTreeMap, time::Duration};

use ancho_control::{
    raft::RaftNode,
    refresh,
    state::{ClusterState, is_internal_schema},
};
use ancho_core::{clock::now_ms, recorder::show_tables};
use metrics::{Unit, describe_gauge, gauge};

const LAG: &str = "ancho_journal_lag_seconds";
const AT_RISK: &str = "ancho_table_at_risk";
const PARTITIONS: &str = "ancho_table_partitions";
const UPDATE_EVERY: Duration = Duration::from_secs(2);

pub(crate) async fn run(node: RaftNode) {
    describe_gauge!(LAG, Unit::Seconds, "Age of the oldest commit of a table that the object store lacks");
    describe_gauge!(AT_RISK, "1 if the loss of one executor's disk would lose rows of a table");
    describe_gauge!(PARTITIONS, "Partitions of a table, which may have at most 10,000");
    let listed = node.clone();
    let _tables = show_tables(Box::new(move || table_names(&listed.state())));
    let mut shown: BTreeMap<(&'static str, String), f64> = BTreeMap::new();
    loop {
        tokio::time::sleep(UPDATE_EVERY).await;
        let (state, now_ms) = (node.state(), now_ms());
        // The last value would keep an alert firing for a table that has none now, or that takes the name of a dropped one.
        shown.values_mut().for_each(|value| *value = f64::NAN);
        for table in state.listed().filter(|t| !t.name.is_temporary() && !is_internal_schema(&t.name.schema)) {
            shown.insert((AT_RISK, table.name.to_string()), f64::from(u8::from(state.is_at_risk(table, now_ms))));
            shown.insert((PARTITIONS, table.name.to_string()), table.partitions.len() as f64);
            if let Some(lag_ms) = state.journal_lag_ms(table, now_ms) {
                shown.insert((LAG, table.name.to_string()), Duration::from_millis(lag_ms).as_secs_f64());
            }
        }
        for ((metric, table), value) in &shown {
            let metric = *metric;
            gauge!(metric, "table" => table.clone()).set(*value);
        }
        shown.retain(|_, value| !value.is_nan());
    }
}

/// What any metric of a scheduler may have a series for. A dataset that waits for its source is no table yet.
fn table_names(state: &ClusterState) -> Vec<String> {
    let datasets = refresh::datasets(state).into_iter().map(|dataset| dataset.name.to_owned());
    state.tables.values().map(|table| table.name.to_string()).chain(datasets).collect()
}

//! The cluster's default for the option `replicas`. It is stored in a table's options, so a later default changes no table.
use std::collections::BTreeMap;

use ancho_core::{durability::REPLICAS, table_options::IN_MEMORY};

use crate::state::{ClusterState, Command, Dataset, TableName, definitions::is_pending_schema, is_internal_schema};

/// Adds it to a new table without the option, and to one whose option is reset.
pub(super) fn fill(state: &ClusterState, command: &mut Command, default: usize) {
    let (name, dataset, params, held) = match command {
        Command::CreateTable(new) => (&new.name, new.dataset.as_ref(), &mut new.params, 1),
        Command::SetParams { table, params, .. } => {
            let Some(table) = state.tables.get(table).filter(|table| table.params.contains_key(REPLICAS)) else {
                return;
            };
            (&table.name, table.dataset.as_ref(), params, table.replicas())
        }
        _ => return,
    };
    // A table with more replicas than executors might not take writes. An outage must not cost it a replica, though.
    let available = state.executors.values().filter(|executor| executor.may_take()).count();
    let replicas = default.min(available.max(held));
    if replicas > 1 && applies_to(name, dataset, params) {
        params.entry(REPLICAS.to_owned()).or_insert_with(|| replicas.to_string());
    }
}

/// Whether it is a user's table with rows on disk.
fn applies_to(name: &TableName, dataset: Option<&Dataset>, params: &BTreeMap<String, String>) -> bool {
    let stores_rows = |dataset: &Dataset| dataset.spec().is_ok_and(|spec| spec.refresh().stores_rows());
    !name.is_temporary()
        && (!is_internal_schema(&name.schema) || is_pending_schema(&name.schema))
        && !params.contains_key(IN_MEMORY)
        && dataset.is_none_or(stores_rows)
}

#[cfg(test)]
mod tests {
    use ancho_core::{ids::RequestId, snapshot::SnapshotLocation};

    use super::*;
    use crate::{
        placement,
        state::{
            NewTable, Request,
            testing::{Cluster, new_table},
        },
    };

    #[test]
    fn the_default_for_replicas_yields_to_the_option_and_to_the_number_of_executors() {
        for (default, given, expected) in [(1, None, 1), (2, None, 2), (3, None, 2), (2, Some("1"), 1)] {
            let mut cluster = Cluster::with_executors(&["a", "b"]);
            cluster.ok(Command::InitCluster { cluster_id: "one".into() });
            cluster.ok(Command::RaiseClusterVersion { to: ancho_core::release::ClusterVersion::V4 });
            cluster.ok(Command::BeginTimeline { id: uuid::Uuid::new_v4() });
            let location = SnapshotLocation::parse("s3://lake/state", &BTreeMap::new()).unwrap();
            cluster.ok(Command::SetSnapshotLocation { location });
            let params = BTreeMap::from_iter(given.map(|given| (REPLICAS.to_owned(), given.to_owned())));
            let command = Command::CreateTable(Box::new(NewTable { params, ..new_table("t", 1, &[]) }));
            let mut request = Request { id: RequestId::new(), now_ms: 0, command };
            placement::stamp(&cluster.0, &mut request, default);
            cluster.ok(request.command);
            let table = cluster.0.listed().next().unwrap();
            assert_eq!((table.replicas(), cluster.0.coverage(table, 0).copies), (expected, expected));
            assert_eq!(cluster.0.journals_async(table), expected > 1);
        }
    }
}

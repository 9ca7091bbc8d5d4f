//! Which tables depend on the object store for reads, for the cluster status.
use std::collections::BTreeMap;

use ancho_control::{
    raft::RaftNode,
    state::{Access, ClusterState},
};
use ancho_core::{node_calls::decode, snapshot::STORE_ONLY_CALL};
use ancho_exec::plan::channels::Channels;
use serde_json::Value;

use crate::survey;

/// By table, the bytes of data files that an owner does not have whole on its disk. Each replica counts.
pub(crate) struct StoreOnly(BTreeMap<String, u64>);

impl StoreOnly {
    /// Asks the executors that are up.
    pub(crate) async fn gather(node: &RaftNode, channels: &Channels) -> Self {
        let mut tables = BTreeMap::new();
        for (_, answer) in survey::ask(node, channels, STORE_ONLY_CALL).await {
            for (table, bytes) in
                answer.and_then(|body| decode::<BTreeMap<String, u64>>(&body).ok()).unwrap_or_default()
            {
                *tables.entry(table).or_default() += bytes;
            }
        }
        Self(tables)
    }

    /// Without the tables whose policies restrict the user.
    pub(crate) fn visible_to(mut self, access: &Access, state: &ClusterState) -> Self {
        for (name, _) in state.all_row_security().filter(|(name, _)| state.hides_part(access, name)) {
            self.0.remove(&name.to_string());
        }
        self
    }

    pub(crate) fn add_to_status(self, status: &mut Value) {
        if !self.0.is_empty() {
            status["store_only_bytes"] = self.0.into_iter().collect();
        }
    }
}

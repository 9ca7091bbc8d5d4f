//! The compute group that a query runs on, in place of the owners of its partitions.
use std::collections::BTreeSet;

use ancho_control::{
    placement::compute_groups::members,
    state::{ClusterState, Executor},
};
use ancho_core::error::Error;
use ancho_exec::plan::session::plan_key;
use datafusion::prelude::SessionConfig;

/// In the session of such a query.
#[derive(Debug)]
pub(crate) struct ComputeGroup {
    pub(crate) name: String,
    /// The URLs of executors that do not answer. A member that is only slow keeps its partitions, which it has cached.
    pub(crate) avoid: BTreeSet<String>,
}

impl ComputeGroup {
    pub(crate) fn members<'a>(&self, state: &'a ClusterState) -> Vec<&'a Executor> {
        members(state, &self.name, &plan_key(), &self.avoid)
    }

    pub(crate) fn has_no_member(&self) -> Error {
        let name = &self.name;
        Error::unavailable(format!("no executor of compute group {name} is up; start one with --group {name}"))
    }
}

/// The executors that may run a session's tasks: the members of its group, or else those of no group.
pub(crate) fn executors<'a>(state: &'a ClusterState, config: &SessionConfig) -> Vec<&'a Executor> {
    match config.get_extension::<ComputeGroup>() {
        Some(group) => group.members(state),
        None => state.live_owners().collect(),
    }
}

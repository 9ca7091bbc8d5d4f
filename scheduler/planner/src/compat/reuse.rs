//! Released methods for reusable plans.
use std::sync::Arc;

use ancho_control::state::ClusterState;
use datafusion::execution::SendableRecordBatchStream;

use crate::{attempt::Attempt, refusal::PlanResult, reuse::ReusablePlan};

impl ReusablePlan {
    /// Whether planning its statement on `state` would give the same plan.
    #[must_use]
    pub fn is_valid_on(&self, state: &ClusterState) -> bool {
        self.basis().holds_on(state) && !self.is_outdated_by(state)
    }

    /// Whether one of its tables has changed or is gone.
    #[must_use]
    pub fn is_outdated_by(&self, state: &ClusterState) -> bool {
        self.basis().statistics.iter().any(|then| state.tables.get(&then.id).is_none_or(|now| !Arc::ptr_eq(now, then)))
    }
}

impl Attempt {
    /// As [`Attempt::stream`], without optimizing what an earlier run has. The plan must be valid on this attempt's state.
    ///
    /// # Errors
    /// As [`Attempt::stream`].
    pub async fn stream_reusing(&mut self, reusable: &ReusablePlan) -> PlanResult<SendableRecordBatchStream> {
        self.stream_cached(reusable, None).await
    }
}

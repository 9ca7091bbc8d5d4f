//! What may differ between two plans of one statement.

/// What may differ between two plans of the same statement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PlanOptions {
    /// Joins of tables bucketed alike may skip the shuffle.
    pub colocate: bool,
    /// Rows are gathered right above the scans: for what cannot run in pieces, or cannot be sent.
    pub gather: bool,
    /// The planner is told the least and the greatest value of columns.
    pub bounds: bool,
    /// Reads are spread over all replicas, and do not prefer primaries.
    pub any_replica: bool,
}

impl Default for PlanOptions {
    fn default() -> Self {
        Self { colocate: true, gather: false, bounds: true, any_replica: true }
    }
}

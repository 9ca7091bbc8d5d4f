//! The build side and the exchange of one join of a finished logical plan.
use ancho_semantics::asof::is_asof;
use datafusion::logical_expr::{Join, JoinType};

use super::size::{Cluster, Exchange, Size};
use crate::statistics::Estimator;

/// An estimate is trusted if it keeps at least one in this many rows of the largest table.
const TRUSTED_REDUCTION: f64 = 256.0;
/// A build side of known size may be twice as large as others that are broadcast, if the probe side has this many rows
/// for each copied one.
const PROBES_PER_COPY: f64 = 4.0;

/// See the module.
#[derive(Debug, Clone, Copy)]
pub(crate) struct JoinPlan {
    /// The right input is the build side.
    pub swap: bool,
    build: Size,
    probe: Size,
    /// The join emits no row of its build side by itself.
    may_broadcast: bool,
}

impl JoinPlan {
    /// `None` if an input has no known size.
    pub fn of(join: &Join, estimator: &Estimator) -> Option<Self> {
        use JoinType::{Inner, Left, LeftAnti, LeftMark, LeftSemi, Right, RightAnti, RightMark, RightSemi};
        let (left, right) = (Size::of(&join.left, estimator)?, Size::of(&join.right, estimator)?);
        let swap = match join.join_type {
            Left if is_asof(join) => true,
            Inner if is_clearly_smaller(&left, &right) => false,
            Inner if is_clearly_smaller(&right, &left) => true,
            // A null-aware hash join exists for one side only.
            other => other.supports_swap() && (!join.null_aware || join.on.is_empty()) && right.is_smaller_than(&left),
        };
        let may_broadcast = match join.join_type {
            Inner => true,
            Left | LeftSemi | LeftAnti | LeftMark => swap,
            Right | RightSemi | RightAnti | RightMark => !swap,
            JoinType::Full => false,
        };
        let (build, probe) = if swap { (right, left) } else { (left, right) };
        Some(Self { swap, build, probe, may_broadcast })
    }

    /// Whether the probe side's rows stay where they are, however they are bucketed.
    pub fn is_broadcast(&self, cluster: &Cluster) -> bool {
        self.may_broadcast && self.exchange(cluster) != Exchange::Partitioned
    }

    /// The exchange, if the join may be broadcast.
    pub fn exchange(&self, cluster: &Cluster) -> Exchange {
        let is_known = self.build.unfiltered <= 2.0 * self.build.rows;
        let is_worth_more = self.probe.rows >= PROBES_PER_COPY * self.build.rows * cluster.tasks as f64;
        let broadcast_bytes = cluster.broadcast_bytes.saturating_mul(if is_known && is_worth_more { 2 } else { 1 });
        Cluster { broadcast_bytes, ..*cluster }.exchange(&self.build, &self.probe)
    }
}

/// With at most half the rows, and no more bytes, an input is the better build side even if its size is an estimate:
/// its keys then filter the other one's scan.
fn is_clearly_smaller(own: &Size, other: &Size) -> bool {
    let exact = |size: &Size| Size { unfiltered: size.rows, ..*size };
    own.unfiltered <= TRUSTED_REDUCTION * own.rows
        && 2.0 * own.rows <= other.rows
        && exact(own).is_smaller_than(&exact(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(rows: f64, unfiltered: f64) -> Size {
        Size { rows, unfiltered, width: 40.0 }
    }

    #[test]
    fn a_moderate_reduction_is_trusted() {
        assert!(is_clearly_smaller(&size(8e4, 6e6), &size(2e5, 2e5)));
        assert!(!is_clearly_smaller(&size(15e4, 6e6), &size(2e5, 2e5)));
        assert!(!is_clearly_smaller(&size(8e4, 6e9), &size(2e5, 2e5)));
        assert!(!is_clearly_smaller(&Size { width: 400.0, ..size(8e4, 6e6) }, &size(2e5, 2e5)));
    }

    #[test]
    fn a_larger_table_is_broadcast_to_spare_a_much_larger_shuffle() {
        let cluster = Cluster { tasks: 2, broadcast_bytes: 16 << 20, colocate: false };
        let exchange = |build: Size, probe: f64| {
            JoinPlan { swap: false, build, probe: size(probe, probe), may_broadcast: true }.exchange(&cluster)
        };
        assert_eq!(exchange(size(5e5, 5e5), 1e7), Exchange::Broadcast);
        assert_eq!(exchange(size(5e5, 5e5), 2e6), Exchange::Partitioned);
        assert_eq!(exchange(size(5e5, 2e6), 1e7), Exchange::Partitioned);
        assert_eq!(exchange(size(1e6, 1e6), 1e8), Exchange::Partitioned);
    }
}

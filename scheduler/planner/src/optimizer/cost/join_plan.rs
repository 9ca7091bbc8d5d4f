//! The build side and the exchange of one join of a finished logical plan.
use ancho_semantics::asof::is_asof;
use datafusion::logical_expr::{Join, JoinType, LogicalPlan, TableType};

use super::size::{Cluster, Exchange, FEW_ROWS, Size};
use crate::statistics::Estimator;

/// An estimate is trusted if it keeps at least one in this many rows of the largest table.
const TRUSTED_REDUCTION: f64 = 256.0;
/// A build side of known size may be twice as large as others that are broadcast, if the probe side has this many rows
/// for each copied one.
const PROBES_PER_COPY: f64 = 4.0;
/// So may one of a trusted estimate, if the probe side has this many bytes for each copied one.
const BYTES_PER_COPY: f64 = 3.0;
/// Executors cache a table of this many rows, and build on half as many in less time than a stage takes to start.
const CACHED_ROWS: f64 = 65_536.0;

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
            _ if is_asof(join) => true,
            Inner if !join.on.is_empty() && spares_stage(&join.left, &left, &right) => false,
            Inner if !join.on.is_empty() && spares_stage(&join.right, &right, &left) => true,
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
        match (Cluster { broadcast_bytes, ..*cluster }).exchange(&self.build, &self.probe) {
            Exchange::Partitioned if self.spares_wide_shuffle(cluster) => match cluster.colocate {
                true => Exchange::BroadcastUnlessColocated,
                false => Exchange::Broadcast,
            },
            exchange => exchange,
        }
    }

    fn spares_wide_shuffle(&self, cluster: &Cluster) -> bool {
        let (build, probe) = (&self.build, &self.probe);
        let bytes = build.rows * build.width;
        probe.width >= 2.0 * build.width
            && build.unfiltered <= TRUSTED_REDUCTION * build.rows
            && bytes < 2.0 * cluster.broadcast_bytes as f64
            && probe.rows * probe.width >= BYTES_PER_COPY * bytes * cluster.tasks as f64
    }
}

/// Whether `input` is a cached table and the other input is not. However few its rows, that one would need a broadcast.
fn spares_stage(mut input: &LogicalPlan, own: &Size, other: &Size) -> bool {
    if own.unfiltered > CACHED_ROWS || 2.0 * own.rows > CACHED_ROWS || other.unfiltered <= FEW_ROWS as f64 {
        return false;
    }
    loop {
        input = match input {
            LogicalPlan::Projection(projection) => &projection.input,
            LogicalPlan::Filter(filter) => &filter.input,
            LogicalPlan::SubqueryAlias(alias) => &alias.input,
            LogicalPlan::TableScan(scan) => return scan.source.table_type() == TableType::Base,
            _ => return false,
        };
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
        let wide = Size { width: 200.0, ..size(2e6, 2e6) };
        let plan = JoinPlan { swap: false, build: size(5e5, 5e7), probe: wide, may_broadcast: true };
        assert_eq!(plan.exchange(&cluster), Exchange::Broadcast);
    }
}

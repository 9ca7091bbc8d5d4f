//! The window functions that need no random access to their partition.
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::ScalarValue,
    logical_expr::{WindowFrameBound, WindowFrameUnits},
    physical_expr::{aggregate::AggregateFunctionExpr, expressions::Literal},
    physical_plan::{
        WindowExpr,
        windows::{PlainAggregateWindowExpr, StandardWindowExpr, WindowUDFExpr},
    },
};

#[derive(Debug)]
pub(super) enum Function {
    Counted(Counted),
    PercentRank,
    CumeDist,
    /// With its number of buckets, at least 1.
    Ntile(u64),
    /// An aggregate whose frame is the whole partition.
    Total(Arc<AggregateFunctionExpr>),
}

/// A function that only counts the rows up to the current one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Counted {
    RowNumber,
    Rank,
    DenseRank,
}

impl Function {
    pub(super) fn of(window: &dyn WindowExpr) -> Option<Self> {
        if let Some(aggregate) = window.as_any().downcast_ref::<PlainAggregateWindowExpr>() {
            let is_total = spans_partition(window) && is_unfiltered(aggregate);
            return is_total.then(|| Self::Total(Arc::new(aggregate.get_aggregate_expr().clone())));
        }
        let standard = window.as_any().downcast_ref::<StandardWindowExpr>()?;
        let call = standard.get_standard_func_expr().as_any().downcast_ref::<WindowUDFExpr>()?;
        match call.fun().name() {
            "row_number" => Some(Self::Counted(Counted::RowNumber)),
            "rank" => Some(Self::Counted(Counted::Rank)),
            "dense_rank" => Some(Self::Counted(Counted::DenseRank)),
            "percent_rank" => Some(Self::PercentRank),
            "cume_dist" => Some(Self::CumeDist),
            "ntile" => match call.args().first()?.downcast_ref::<Literal>()?.value().cast_to(&DataType::UInt64) {
                Ok(ScalarValue::UInt64(Some(buckets @ 1..))) => Some(Self::Ntile(buckets)),
                _ => None,
            },
            _ => None,
        }
    }
}

fn spans_partition(window: &dyn WindowExpr) -> bool {
    let frame = window.get_window_frame();
    let all_are_peers = frame.units == WindowFrameUnits::Range && window.order_by().is_empty();
    let reaches_edge =
        |bound: &WindowFrameBound| bound.is_unbounded() || (all_are_peers && *bound == WindowFrameBound::CurrentRow);
    reaches_edge(&frame.start_bound) && reaches_edge(&frame.end_bound)
}

/// DataFusion does not export the accessor for `FILTER`. If this text changes, aggregates only stop spilling, and a test
/// fails.
pub(super) fn is_unfiltered(aggregate: &dyn WindowExpr) -> bool {
    format!("{aggregate:?}").ends_with(" filter: None }")
}

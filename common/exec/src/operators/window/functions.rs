//! What a window calls, and the functions that need no random access to their partition.
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::ScalarValue,
    logical_expr::{WindowFrameBound, WindowFrameUnits},
    physical_expr::{aggregate::AggregateFunctionExpr, expressions::Literal, window::SlidingAggregateWindowExpr},
    physical_plan::{
        WindowExpr,
        windows::{PlainAggregateWindowExpr, StandardWindowExpr, WindowUDFExpr},
    },
};

pub(super) enum Call<'a> {
    Window(&'a WindowUDFExpr),
    Aggregate(&'a AggregateFunctionExpr),
}

impl<'a> Call<'a> {
    /// `None` for an aggregate with `FILTER` or an order of its own.
    pub(super) fn of(window: &'a dyn WindowExpr) -> Option<Self> {
        let any = window.as_any();
        if let Some(standard) = any.downcast_ref::<StandardWindowExpr>() {
            return standard.get_standard_func_expr().as_any().downcast_ref().map(Self::Window);
        }
        let call = match any.downcast_ref::<PlainAggregateWindowExpr>() {
            Some(plain) => plain.get_aggregate_expr(),
            None => any.downcast_ref::<SlidingAggregateWindowExpr>()?.get_aggregate_expr(),
        };
        (call.order_bys().is_empty() && is_unfiltered(window)).then_some(Self::Aggregate(call))
    }
}

/// Whether the call is reversed, and whether it has `IGNORE NULLS`. DataFusion has no accessors for these. If the text
/// changes, its own evaluator runs, and a test fails.
pub(super) fn flags(call: &WindowUDFExpr) -> Option<(bool, bool)> {
    let text = format!("{call:?}");
    let flags = text.strip_suffix(" }")?.rsplit_once("is_reversed: ")?.1.split_once(", ignore_nulls: ")?;
    Some((flags.0.parse().ok()?, flags.1.parse().ok()?))
}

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
            let call = aggregate.get_aggregate_expr();
            // Its accumulator ignores `DISTINCT`.
            let needs_kernel = call.is_distinct() && call.fun().name() == "approx_percentile_cont";
            let is_total = !needs_kernel && spans_partition(window) && is_unfiltered(aggregate);
            return is_total.then(|| Self::Total(Arc::new(call.clone())));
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

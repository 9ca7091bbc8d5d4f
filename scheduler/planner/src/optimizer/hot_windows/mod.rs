//! The rule `ancho_split_hot_windows`: a window partition that has more rows than one stream's share is cut into
//! [pieces](ancho_exec::plan::window_pieces), which are shuffled, sorted and computed like partitions of their own.
//!
//! * `calls` – the functions and frames that can be split, and the rows that they need of other pieces
//! * `split` – the plan that computes them from pieces
//! * `nodes` – its two steps that are no ordinary operators
mod calls;
mod nodes;
mod split;

use std::ptr;

use ancho_core::tree::Tree;
use ancho_exec::plan::window_pieces::{HotKey, OrderColumn, encode_order};
use ancho_semantics::dialect::floats::is_key_function;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult},
    error::Result,
    execution::SessionState,
    logical_expr::{Expr, LogicalPlan, SortExpr, Window},
};

use self::calls::Calls;
pub(crate) use self::nodes::PiecesPlanner;
use super::{cost::size::largest_input, hints::is_enabled};
use crate::{
    distribute::{compute_group, topology::Topology},
    statistics::{Estimator, FrequentKey, LARGE_WINDOW_ROWS, large_windows},
};

/// Its name in `disable_rules`.
pub(super) const NAME: &str = "ancho_split_hot_windows";

/// With fewer streams in the cluster, the further columns and steps cost what is gained.
const MIN_STREAMS: usize = 4;
/// Pieces are hashed to streams, so it takes many to load all evenly.
const PIECES_PER_STREAM: usize = 16;
const MAX_PIECES: usize = 512;
/// Most rows that one stream holds back and copies.
const MAX_COPIES: usize = 4096;
/// All copies together add at most one row to so many.
const ROWS_PER_COPY: usize = 8;

/// Whether a window of the plan is split if its statistics show a hot key.
pub(super) fn may_split(plan: &LogicalPlan, session: &SessionState) -> bool {
    candidates(plan).iter().any(Option::is_some) && streams(session).is_some()
}

/// Splits the windows of `plan` by the estimates for `plain`, which has the same windows.
pub(super) fn rewrite(
    plan: LogicalPlan,
    plain: &LogicalPlan,
    estimator: &Estimator,
    session: &SessionState,
) -> Result<LogicalPlan> {
    let Some(streams) = streams(session) else { return Ok(plan) };
    let choose = |(window, calls): (&Window, Calls<'_>)| hot_keys(window, &calls, estimator, streams);
    let mut chosen: Vec<Option<Vec<HotKey>>> = candidates(plain).into_iter().map(|own| own.and_then(choose)).collect();
    if chosen.iter().all(Option::is_none) {
        return Ok(plan);
    }
    plan.transform_up(|node| {
        let LogicalPlan::Window(window) = &node else { return Ok(Transformed::no(node)) };
        let Some(hot_keys) = chosen.pop().flatten() else { return Ok(Transformed::no(node)) };
        let split = Calls::of(window).map(|calls| split::plan(window, &calls, hot_keys, session)).transpose()?;
        Ok(split.map_or(Transformed::no(node), Transformed::yes))
    })
    .data()
}

/// The streams that the cluster runs at once for a query; `None` if the rule does not apply.
fn streams(session: &SessionState) -> Option<usize> {
    let topology = session.config().get_extension::<Topology>().filter(|topology| !topology.gather)?;
    let streams: usize = compute_group::executors(&topology.state, session.config())
        .iter()
        .map(|executor| topology.streams.min(executor.streams as usize))
        .sum();
    (streams >= MIN_STREAMS && is_enabled(session, NAME)).then_some(streams)
}

/// An entry for each window, in the reverse of the order in which a plan is rewritten from its leaves.
fn candidates(plan: &LogicalPlan) -> Vec<Option<(&Window, Calls<'_>)>> {
    let large = large_windows(plan);
    if large.is_empty() || largest_input(plan).is_none() {
        return Vec::new();
    }
    let (mut found, mut whole, mut stack) = (Vec::new(), Vec::new(), vec![(plan, true)]);
    while let Some((node, is_result)) = stack.pop() {
        if let LogicalPlan::Window(window) = node {
            let calls = Calls::of(window).filter(|calls| {
                // A result or a limit is one stream anyway, and shows the window's order. A grouping or a write does not.
                let stays_in_order = calls.partition_by.is_empty() && (is_result || has_order(&window.input));
                !stays_in_order && large.iter().any(|other| ptr::eq(*other, window))
            });
            if calls.is_none() {
                whole.extend(calls::keys(window).map(|(partition_by, _)| partition_by));
            }
            found.push(calls.map(|calls| (window, calls)));
        }
        let is_result = match node {
            LogicalPlan::Aggregate(_) | LogicalPlan::Extension(_) => false,
            LogicalPlan::Limit(_) => true,
            _ => is_result,
        };
        stack.extend(node.inputs().into_iter().map(|input| (input, is_result)));
    }
    // Another window would gather the same partitions again.
    found.into_iter().map(|own| own.filter(|(_, calls)| !whole.contains(&calls.partition_by))).collect()
}

fn has_order(plan: &LogicalPlan) -> bool {
    plan.exists(|node| Ok(matches!(node, LogicalPlan::Sort(_) | LogicalPlan::Limit(_)))).unwrap_or(true)
}

/// `None` if the window's partitions are spread well enough, or cannot be cut.
fn hot_keys(window: &Window, calls: &Calls<'_>, estimator: &Estimator, streams: usize) -> Option<Vec<HotKey>> {
    let key: Vec<&Expr> = calls.partition_by.iter().map(stored).collect();
    let order: Vec<&Expr> = calls.order_by.iter().map(|key| stored(&key.expr)).collect();
    let least = LARGE_WINDOW_ROWS.max(estimator.rows(&window.input) / streams as f64);
    let mut hot = estimator.frequent_keys(&window.input, &key, &order)?;
    hot.retain(|key| key.rows >= least);
    let (rows, copies) = (hot.iter().map(|key| key.rows).sum::<f64>(), calls.reach().copies());
    let pieces = (PIECES_PER_STREAM * streams).min(MAX_PIECES).min(MAX_COPIES / copies);
    let pieces = pieces.min(rows as usize / (ROWS_PER_COPY * streams * copies));
    let cut = |key: &FrequentKey| {
        let bounds = bounds(key, calls.order_by, (pieces as f64 * key.rows / rows).round() as usize)?;
        (!bounds.is_empty()).then(|| HotKey { key: key.key.clone(), bounds })
    };
    Some(hot.iter().filter_map(cut).collect::<Vec<_>>()).filter(|keys| !keys.is_empty())
}

/// The value behind the canonical form of a float. Samples only choose the cuts, so the difference does not matter.
fn stored(key: &Expr) -> &Expr {
    match key {
        Expr::ScalarFunction(call) if is_key_function(call.name()) => call.args.first().unwrap_or(key),
        _ => key,
    }
}

/// Cuts the sampled rows of a key into at most so many pieces of about the same size.
fn bounds(key: &FrequentKey, order: &[SortExpr], pieces: usize) -> Option<Vec<Vec<u8>>> {
    if order.is_empty() {
        return Some(vec![Vec::new(); pieces.saturating_sub(1)]);
    }
    let sampled = (0_u32..).zip(order).take(key.order.len());
    let sampled: Vec<OrderColumn> = sampled.map(|(index, own)| OrderColumn::of(index, own)).collect();
    let rows = encode_order(&sampled, &key.order).ok()??;
    let mut sorted: Vec<&[u8]> = rows.iter().map(|row| row.data()).collect();
    sorted.sort_unstable();
    let mut bounds: Vec<&[u8]> = (0..pieces).map(|piece| sorted[piece * sorted.len() / pieces]).collect();
    bounds.dedup();
    Some(bounds.into_iter().skip(1).map(<[u8]>::to_vec).collect())
}

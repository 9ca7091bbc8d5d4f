//! Cost-based rules that reduce rows before they are joined or grouped.
//!
//! * `outer_joins` makes an outer join an inner one where a join above it drops the padded rows.
//! * `anti_joins` makes it an anti join where a filter keeps only those.
//! * `not_in` makes an ordinary anti join of `NOT IN` over nullable values.
//! * `semi_joins` moves a semi or anti join down to the input that has its key.
//! * `aggregate_keys` restricts an aggregate to the groups that a join above it can match.
//! * `eager_aggregation` groups an input of a join before the join; `partials` splits and combines the calls.
//! * `running` aggregates the matches of an inequality by a sort, which `sweep` plans.
//! * `scan_keys` filters a scan by the keys of a join in another stage; `exchanges` tells where stages end.
//! * `index_keys` does the same for a few keys and a scan with a primary key or an index.
//! * `copies` makes the semi joins of `aggregate_keys` and `scan_keys`.
//! * `lineage` follows columns down a plan, and `expressions` says which expressions may be moved.
pub(crate) mod aggregate_keys;
pub(crate) mod anti_joins;
mod copies;
pub(crate) mod eager_aggregation;
pub(crate) mod exchanges;
mod expressions;
pub(crate) mod index_keys;
mod lineage;
pub(crate) mod not_in;
pub(crate) mod outer_joins;
pub(super) mod partials;
pub(crate) mod running;
pub(crate) mod scan_keys;
pub(crate) mod semi_joins;
mod sweep;

use ancho_core::tree::Tree;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult},
    error::Result,
    logical_expr::LogicalPlan,
};

/// A rule examines at most this many nodes of a plan, each with at most `MAX_SUBPLAN_NODES` below it. Together they
/// bound the planning time, and the depth of the rules' own recursion.
const MAX_CANDIDATES: usize = 48;
const MAX_SUBPLAN_NODES: usize = 200;

/// Offers the candidate nodes to `rewrite`, inputs first. It returns a node's replacement, if it has one.
fn rewrite_candidates(
    plan: LogicalPlan,
    is_candidate: impl Fn(&LogicalPlan) -> bool,
    mut rewrite: impl FnMut(&LogicalPlan) -> Result<Option<LogicalPlan>>,
) -> Result<LogicalPlan> {
    // A work table may be read only once, and its size is unknown.
    let is_recursive = |node: &LogicalPlan| matches!(node, LogicalPlan::RecursiveQuery(_));
    // Rewriting copies every node of a shared plan, so a search comes first.
    if !plan.exists(|node| Ok(is_candidate(node)))? || plan.exists(|node| Ok(is_recursive(node)))? {
        return Ok(plan);
    }
    let mut examined = 0;
    plan.transform_up(|node| {
        if examined >= MAX_CANDIDATES || !is_candidate(&node) || !has_at_most(&node, MAX_SUBPLAN_NODES)? {
            return Ok(Transformed::no(node));
        }
        examined += 1;
        Ok(match rewrite(&node)? {
            Some(replacement) => Transformed::yes(replacement),
            None => Transformed::no(node),
        })
    })
    .data()
}

fn has_at_most(plan: &LogicalPlan, nodes: usize) -> Result<bool> {
    let mut seen = 0;
    let has_more = plan.exists(|_| {
        seen += 1;
        Ok(seen > nodes)
    })?;
    Ok(!has_more)
}

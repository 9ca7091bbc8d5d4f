//! The optimized plan as a tree of nodes with estimates, for `EXPLAIN (FORMAT JSON)`.
use datafusion::logical_expr::LogicalPlan;

use super::names::unmarked;
use crate::{
    attempt::Attempt,
    catalog::guard::reads_protected,
    refusal::PlanResult,
    statistics::{self, Estimator},
};

#[derive(Debug)]
pub struct Node {
    pub kind: String,
    /// Its expressions, as the text format shows them.
    pub details: String,
    /// The schema and the name of the table that it scans.
    pub relation: Option<(String, String)>,
    /// `None` if the user may read only a part of a table.
    pub rows: Option<f64>,
    pub inputs: Vec<Node>,
}

/// # Errors
/// The statement cannot be planned.
pub async fn of(attempt: &Attempt, plan: LogicalPlan) -> PlanResult<Node> {
    if reads_protected(attempt.session()) {
        return Ok(node(&plan, None));
    }
    if let Some((costed, estimator)) = attempt.planned(plan.clone()).await?.costed {
        return Ok(node(&costed, Some(&estimator)));
    }
    let optimized = attempt.session().optimize(&plan)?;
    let estimator = statistics::collect(attempt, &optimized).await;
    Ok(node(&optimized, Some(&estimator)))
}

fn node(plan: &LogicalPlan, estimator: Option<&Estimator>) -> Node {
    let line = unmarked(&plan.display().to_string());
    let (kind, details) = line.split_once(':').unwrap_or((&line, ""));
    let relation = match plan {
        LogicalPlan::TableScan(scan) => {
            let schema = scan.table_name.schema().unwrap_or(crate::catalog::DEFAULT_SCHEMA);
            Some((schema.to_owned(), scan.table_name.table().to_owned()))
        }
        _ => None,
    };
    Node {
        kind: kind.to_owned(),
        details: details.trim().to_owned(),
        relation,
        rows: estimator.map(|estimator| estimator.rows(plan)),
        inputs: plan.inputs().into_iter().map(|input| node(input, estimator)).collect(),
    }
}

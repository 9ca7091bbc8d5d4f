//! The optimized plan as a tree of nodes with estimates, for the formats of `EXPLAIN` that PostgreSQL's clients read.
use ancho_exec::plan::scan::estimated_width;
use datafusion::logical_expr::LogicalPlan;

use super::names::unmarked;
use crate::{
    attempt::Attempt,
    catalog::guard::reads_protected,
    refusal::PlanResult,
    statistics::{self, Estimator},
};

/// The rows of each node for a user who may read only a part of a table, since any estimate would tell of the rest.
const ASSUMED_ROWS: f64 = 1000.0;
/// PostgreSQL's `cpu_tuple_cost`, so that `postgres_fdw` can weigh these costs against its own.
const ROW_COST: f64 = 0.01;

#[derive(Debug, Default)]
pub struct Node {
    pub kind: String,
    /// Its expressions, as the text format shows them.
    pub details: String,
    /// The schema and the name of the table that it scans.
    pub relation: Option<(String, String)>,
    pub rows: f64,
    /// Bytes per row.
    pub width: usize,
    /// The work before its first row, with that of its inputs.
    pub startup_cost: f64,
    pub total_cost: f64,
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
    let rows = estimator.map_or(ASSUMED_ROWS, |estimator| estimator.rows(plan));
    let inputs = Vec::from_iter(plan.inputs().into_iter().map(|input| node(input, estimator)));
    let (startup_cost, total_cost) = costs(plan, rows, &inputs);
    Node {
        kind: kind.to_owned(),
        details: details.trim().to_owned(),
        relation,
        rows,
        width: plan.schema().fields().iter().map(|field| estimated_width(field.data_type())).sum(),
        startup_cost,
        total_cost,
        inputs,
    }
}

/// The cost of the first row and of all. An operator pays for each row that it collects and for each that it yields.
fn costs(plan: &LogicalPlan, rows: f64, inputs: &[Node]) -> (f64, f64) {
    let collected = match plan {
        LogicalPlan::Aggregate(_) | LogicalPlan::Distinct(_) | LogicalPlan::Sort(_) | LogicalPlan::Window(_) => Some(0),
        LogicalPlan::Join(_) => (0..inputs.len()).min_by(|a, b| inputs[*a].rows.total_cmp(&inputs[*b].rows)),
        _ => None,
    };
    let (mut startup, mut total) = (0.0, rows * ROW_COST);
    for (at, input) in inputs.iter().enumerate() {
        let is_collected = collected == Some(at);
        let all = input.total_cost + if is_collected { input.rows * ROW_COST } else { 0.0 };
        startup += if is_collected { all } else { input.startup_cost };
        total += all;
    }
    (startup, total)
}

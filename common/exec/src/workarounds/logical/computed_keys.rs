//! Computes sort keys that are conditions, remainders or volatile as columns below the operator that sorts by them. No report is known.
//!
//! DataFusion never finds rows sorted by `abs(x) <= 2`, even right after sorting them: it fails to derive the range of the
//! comparison, takes that for "not sorted", and rejects its own plan. It evaluates `random()` anew in each step of a sort,
//! and fails to sort by it where no column is read.
use std::sync::Arc;

use datafusion::{
    common::{
        Column,
        tree_node::{Transformed, TreeNode},
    },
    error::Result,
    logical_expr::{Expr, LogicalPlan, Operator, Projection, expr_rewriter::NamePreserver},
    optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule},
};

use super::Rewritten;

#[derive(Debug)]
pub(super) struct ComputeSortKeys;

impl OptimizerRule for ComputeSortKeys {
    fn name(&self) -> &'static str {
        "ancho_compute_sort_keys"
    }

    fn apply_order(&self) -> Option<ApplyOrder> {
        Some(ApplyOrder::BottomUp)
    }

    fn rewrite(&self, mut node: LogicalPlan, config: &dyn OptimizerConfig) -> Rewritten {
        let original = Arc::clone(node.schema());
        let mut computed: Vec<(Expr, Column)> = Vec::new();
        let mut extract = |key: &mut Expr| {
            if needs_column(key) {
                let known = computed.iter().find(|(value, _)| value == key).map(|(_, column)| column.clone());
                let column = known.unwrap_or_else(|| {
                    let column = Column::from_name(config.alias_generator().next("__ancho_key"));
                    computed.push((key.clone(), column.clone()));
                    column
                });
                *key = Expr::Column(column);
            }
        };
        let input = match &mut node {
            LogicalPlan::Sort(sort) => {
                sort.expr.iter_mut().for_each(|key| extract(&mut key.expr));
                &mut sort.input
            }
            LogicalPlan::Window(window) => {
                extract_from_calls(&mut window.window_expr, &mut extract);
                &mut window.input
            }
            LogicalPlan::Aggregate(aggregate) => {
                extract_from_calls(&mut aggregate.aggr_expr, &mut extract);
                &mut aggregate.input
            }
            _ => return Ok(Transformed::no(node)),
        };
        if computed.is_empty() {
            return Ok(Transformed::no(node));
        }
        let keys = computed.into_iter().map(|(value, column)| value.alias(column.name));
        *input = Arc::new(project(input.schema().columns(), keys, Arc::clone(input))?);
        project(original.columns(), [], Arc::new(node.recompute_schema()?)).map(Transformed::yes)
    }
}

fn project(columns: Vec<Column>, more: impl IntoIterator<Item = Expr>, input: Arc<LogicalPlan>) -> Result<LogicalPlan> {
    Projection::try_new(columns.into_iter().map(Expr::Column).chain(more).collect(), input).map(LogicalPlan::Projection)
}

fn extract_from_calls(calls: &mut [Expr], extract: &mut impl FnMut(&mut Expr)) {
    for call in calls {
        if keys_of(call).iter().any(|key| needs_column(key)) {
            let name = NamePreserver::new_for_projection().save(call);
            keys_of(call).into_iter().for_each(&mut *extract);
            *call = name.restore(std::mem::take(call));
        }
    }
}

fn keys_of(call: &mut Expr) -> Vec<&mut Expr> {
    match call {
        Expr::Alias(alias) => keys_of(&mut alias.expr),
        Expr::WindowFunction(window) => {
            let params = &mut window.params;
            params.partition_by.iter_mut().chain(params.order_by.iter_mut().map(|key| &mut key.expr)).collect()
        }
        Expr::AggregateFunction(aggregate) => {
            let params = &mut aggregate.params;
            // With `DISTINCT` the sort key must remain the argument.
            let sorted = params.distinct && !params.order_by.is_empty();
            let arguments = params.args.iter_mut().filter(|_| sorted);
            params.order_by.iter_mut().map(|key| &mut key.expr).chain(arguments).collect()
        }
        _ => Vec::new(),
    }
}

fn needs_column(key: &Expr) -> bool {
    use Operator::{And, Gt, GtEq, Lt, LtEq, Modulo, Or};
    let is_condition = |part: &Expr| match part {
        Expr::BinaryExpr(binary) => matches!(binary.op, And | Or | Gt | GtEq | Lt | LtEq | Modulo),
        part => matches!(part, Expr::Not(_)),
    };
    key.is_volatile() || key.exists(|part| Ok(is_condition(part))).unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::still_wrong_on_tables;

    #[tokio::test]
    async fn canary_rows_are_never_sorted_by_a_comparison() {
        let query = "SELECT id, row_number() OVER (PARTITION BY abs(k) <= 1 ORDER BY id) FROM u";
        still_wrong_on_tables(query, &["1|1", "2|1", "3|1", "4|2"]).await;
    }

    #[tokio::test]
    async fn canary_rows_without_columns_cannot_be_shuffled() {
        let query = "SELECT count(*) FROM (SELECT id FROM t WHERE id > 0 ORDER BY random() LIMIT 3)";
        still_wrong_on_tables(query, &["3"]).await;
    }
}

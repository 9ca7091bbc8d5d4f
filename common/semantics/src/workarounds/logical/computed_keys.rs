//! Reduces sort keys to distinct columns and constants: an expression is computed below the operator that sorts by it.
//!
//! DataFusion never finds rows sorted by `abs(x) <= 2` or `ln(x)`, even right after sorting them: it fails to derive the
//! range of a part, takes that for "not sorted", and rejects its own plan. It evaluates `random()` anew in each step of a
//! sort, and fails to sort by it where no column is read. No report is known for these.
//!
//! An aggregate with a repeated key fails or panics (apache/datafusion#25400). Simplification and `DISTINCT ON` produce
//! such keys, so this rule runs after both.
use std::sync::Arc;

use datafusion::{
    common::{Column, tree_node::Transformed},
    error::Result,
    logical_expr::{Expr, LogicalPlan, Projection, SortExpr, expr_rewriter::NamePreserver},
    optimizer::{ApplyOrder, OptimizerConfig, OptimizerRule},
};

use super::{Rewritten, unaliased};

#[derive(Debug)]
pub struct ComputeSortKeys;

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
        let mut shortened = false;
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
                for call in &mut aggregate.aggr_expr {
                    shortened |= drop_repeated_keys(call);
                }
                extract_from_calls(&mut aggregate.aggr_expr, &mut extract);
                &mut aggregate.input
            }
            _ => return Ok(Transformed::no(node)),
        };
        if computed.is_empty() {
            return Ok(Transformed::new_transformed(node, shortened));
        }
        let keys = computed.into_iter().map(|(value, column)| value.unalias().alias(column.name));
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
    match key {
        Expr::Alias(alias) => needs_column(&alias.expr),
        Expr::Column(_) | Expr::Literal(..) | Expr::Placeholder(_) => false,
        _ => true,
    }
}

/// Keeps the first of equal keys, which leaves no tie for the others to break. Tells whether there were any.
fn drop_repeated_keys(call: &mut Expr) -> bool {
    let Some(keys) = order_of(call) else { return false };
    let mut first: Vec<SortExpr> = Vec::new();
    for key in keys.iter() {
        // Simplification leaves the former name on a key of `DISTINCT ON`.
        if !first.iter().any(|earlier| unaliased(&earlier.expr) == unaliased(&key.expr)) {
            first.push(key.clone());
        }
    }
    if first.len() == keys.len() {
        return false;
    }
    let name = NamePreserver::new_for_projection().save(call);
    if let Some(keys) = order_of(call) {
        *keys = first;
    }
    *call = name.restore(std::mem::take(call));
    true
}

fn order_of(call: &mut Expr) -> Option<&mut Vec<SortExpr>> {
    match call {
        Expr::Alias(alias) => order_of(&mut alias.expr),
        Expr::AggregateFunction(aggregate) => Some(&mut aggregate.params.order_by),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, TABLES, context, rows, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_rows_are_never_sorted_by_a_comparison() {
        let query = "SELECT id, row_number() OVER (PARTITION BY abs(k) <= 1 ORDER BY id) FROM u";
        still_wrong_on_tables(query, &["1|1", "2|1", "3|1", "4|2"], Fails("does not satisfy order requirements")).await;
    }

    #[tokio::test]
    async fn canary_rows_are_never_sorted_by_a_function_of_a_remainder() {
        let query = "SELECT id, row_number() OVER (PARTITION BY abs(id % 2) ORDER BY id) FROM u";
        still_wrong_on_tables(query, &["1|1", "2|1", "3|2", "4|2"], Fails("does not satisfy order requirements")).await;
    }

    #[tokio::test]
    async fn canary_keys_of_an_aggregate_become_equal() {
        let query = "SELECT DISTINCT ON (k) id FROM u ORDER BY k, id, id DESC";
        // Depending on the plan it fails or panics.
        let outcome = tokio::spawn(async move {
            let context = context();
            rows(&context, TABLES[1]).await.unwrap();
            rows(&context, query).await
        });
        assert!(!matches!(outcome.await, Ok(Ok(_))), "DataFusion answers this now; remove the workaround");
    }

    #[tokio::test]
    async fn canary_rows_without_columns_cannot_be_shuffled() {
        let query = "SELECT count(*) FROM (SELECT id FROM t WHERE id > 0 ORDER BY random() LIMIT 3)";
        still_wrong_on_tables(query, &["3"], Fails("must either specify a row count")).await;
    }
}

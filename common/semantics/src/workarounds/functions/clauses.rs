//! `ORDER BY`, `DISTINCT`, `FILTER` and default arguments in calls of aggregate functions.
use ancho_core::expressions::may_fail;
use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, not_impl_err, tree_node::Transformed},
    error::Result,
    functions_aggregate::first_last::first_value_udaf,
    logical_expr::{Case, Expr, ExprSchemable, cast, expr::NullTreatment, lit},
};

use crate::workarounds::correlated::has_subquery;

/// The arguments that a window function with `EXCLUDE` takes before those of its aggregate.
pub(crate) const EXCLUSION_ARGUMENTS: usize = 3;
/// What its name has before that of its aggregate.
pub(crate) const EXCLUSION_PREFIX: &str = "ancho_excluding_";

/// Aggregates whose result does not depend on the order of rows, besides the `regr_` family.
const UNORDERED: &[&str] = &[
    "approx_distinct",
    "approx_median",
    "avg",
    "bit_and",
    "bit_or",
    "bit_xor",
    "bool_and",
    "bool_or",
    "corr",
    "count",
    "covar_pop",
    "covar_samp",
    "max",
    "median",
    "min",
    "stddev",
    "stddev_pop",
    "sum",
    "var",
    "var_pop",
];

fn name_and_arguments(expr: &mut Expr) -> Option<(&str, &mut Vec<Expr>)> {
    match expr {
        Expr::AggregateFunction(call) => Some((call.func.name(), &mut call.params.args)),
        Expr::WindowFunction(call) => {
            let call = call.as_mut();
            Some((call.fun.name(), &mut call.params.args))
        }
        _ => None,
    }
}

/// `approx_distinct` refuses floats, so it counts their texts. No report is known.
pub(super) fn estimate_floats(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let Some(("approx_distinct", args)) = name_and_arguments(&mut expr) else { return Transformed::no(expr) };
    let is_float = args.first().is_some_and(|value| value.get_type(schema).is_ok_and(|given| given.is_floating()));
    if is_float {
        args[0] = cast(std::mem::take(&mut args[0]), DataType::Utf8View);
    }
    Transformed::new_transformed(expr, is_float)
}

/// Gives `string_agg` a comma if it has no separator, as DuckDB does. Its accumulators need one.
pub(super) fn add_separator(mut expr: Expr) -> Transformed<Expr> {
    let Some((name, args)) = name_and_arguments(&mut expr) else { return Transformed::no(expr) };
    let (aggregate, before) = name.strip_prefix(EXCLUSION_PREFIX).map_or((name, 0), |own| (own, EXCLUSION_ARGUMENTS));
    let is_missing = aggregate == "string_agg" && args.len() == before + 1;
    if is_missing {
        args.push(lit(","));
    }
    Transformed::new_transformed(expr, is_missing)
}

/// `any_value` ignores its `ORDER BY`; with one it is the first value that is not NULL. No report is known.
pub(super) fn order_any_value(mut expr: Expr) -> Transformed<Expr> {
    let Expr::AggregateFunction(call) = &mut expr else { return Transformed::no(expr) };
    let ordered = call.func.name() == "any_value" && !call.params.order_by.is_empty();
    if ordered {
        call.func = first_value_udaf();
        call.params.null_treatment = Some(NullTreatment::IgnoreNulls);
    }
    Transformed::new_transformed(expr, ordered)
}

/// Removes sort keys that have no effect.
///
/// DataFusion passes the keys to accumulators that take them for arguments, so that `count(a ORDER BY b)` skips the rows
/// where `b` is NULL (apache/datafusion#24997, #25402). A repeated key makes it panic (#25400).
pub(super) fn drop_needless_order(expr: Expr) -> Transformed<Expr> {
    let Expr::AggregateFunction(mut call) = expr else { return Transformed::no(expr) };
    let name = call.func.name();
    let is_unordered = UNORDERED.contains(&name) || name.starts_with("regr_");
    let mut changed = false;
    for key in std::mem::take(&mut call.params.order_by) {
        if is_unordered || call.params.order_by.iter().any(|earlier| earlier.expr == key.expr) {
            changed = true;
        } else {
            call.params.order_by.push(key);
        }
    }
    Transformed::new_transformed(Expr::AggregateFunction(call), changed)
}

/// Refuses `DISTINCT` where the accumulator would ignore it (apache/datafusion#26484, #25461).
pub(super) fn check_distinct(expr: &Expr) -> Result<()> {
    let name = match expr {
        Expr::AggregateFunction(call) if call.params.distinct => call.func.name(),
        Expr::WindowFunction(call) if call.params.distinct => call.fun.name(),
        _ => return Ok(()),
    };
    if matches!(name, "corr" | "covar_pop" | "covar_samp" | "nth_value") || name.starts_with("regr_") {
        return not_impl_err!("DISTINCT in {name}; remove the duplicates in a subquery with SELECT DISTINCT");
    }
    Ok(())
}

/// Evaluates an argument that may fail only for the rows that pass the `FILTER`.
///
/// DataFusion evaluates it for all rows of a grouped aggregate (apache/datafusion#24444), and wherever two aggregates
/// share it (#26184).
pub(super) fn guard_filtered_arguments(mut expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let (filter, operands): (_, Vec<&mut Expr>) = match &mut expr {
        Expr::AggregateFunction(call) => {
            let params = &mut call.params;
            // With DISTINCT, a sort key must stay equal to the argument.
            let keys = params.order_by.iter_mut().map(|key| &mut key.expr);
            (params.filter.clone(), params.args.iter_mut().chain(keys).collect())
        }
        Expr::WindowFunction(call) => (call.params.filter.clone(), call.params.args.iter_mut().collect()),
        _ => (None, Vec::new()),
    };
    let mut changed = false;
    if let Some(filter) = filter.filter(|filter| can_repeat(filter)) {
        for operand in operands {
            if operand.any_column_refs() && may_fail(operand, schema) {
                let branch = (filter.clone(), Box::new(std::mem::take(operand)));
                *operand = Expr::Case(Case::new(None, vec![branch], None));
                changed = true;
            }
        }
    }
    Transformed::new_transformed(expr, changed)
}

fn can_repeat(filter: &Expr) -> bool {
    !filter.is_volatile() && !has_subquery(filter)
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, Rows, context, rows, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_any_value_ignores_its_order() {
        still_wrong_on_tables("SELECT any_value(x ORDER BY id DESC) FROM t", &["1"], Rows(&["10"])).await;
    }

    #[tokio::test]
    async fn canary_count_takes_its_sort_key_for_an_argument() {
        still_wrong_on_tables("SELECT count(id ORDER BY x) FROM t WHERE id > 0", &["5"], Rows(&["4"])).await;
    }

    #[tokio::test]
    async fn canary_distinct_is_ignored() {
        let rows = rows(&context(), "SELECT regr_count(DISTINCT a, b) FROM (VALUES (1, 2), (1, 2)) v(a, b)").await;
        assert_eq!(rows.ok(), Some(vec!["2".to_owned()]), "DataFusion has changed; remove the workaround");
    }

    #[tokio::test]
    async fn canary_arguments_are_evaluated_before_the_filter() {
        let sql = "SELECT sum(6 / (id - 1)) FILTER (WHERE id > 1) FROM t WHERE k = 1 GROUP BY k";
        still_wrong_on_tables(sql, &["6"], Fails("Divide by zero")).await;
    }
}

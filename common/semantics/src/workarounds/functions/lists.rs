//! Membership in lists, their extremes, lists of untyped NULLs, and series of dates.
use std::sync::Arc;

use arrow::{
    array::{Array, AsArray, BooleanArray, new_empty_array},
    buffer::NullBuffer,
    datatypes::{DataType, IntervalMonthDayNanoType},
};
use datafusion::{
    common::{DFSchema, ScalarValue, exec_err, tree_node::Transformed},
    error::Result,
    functions_nested::{
        array_has::{ArrayHas, array_has_all_udf, array_has_any_udf, array_has_udf},
        concat::array_concat_udf,
        expr_fn::{array_empty, array_position},
        min_max::{array_max_udf, array_min_udf},
        range::{gen_series_udf, range_udf},
    },
    logical_expr::{
        Case, ColumnarValue, Expr, ExprSchemable, ScalarFunctionArgs, ScalarUDF,
        binary::binary_numeric_coercion,
        lit,
        simplify::{ExprSimplifyResult, SimplifyContext},
    },
};

use super::{
    local_series,
    patched::{Patch, coerced},
};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        array_concat(),
        array_has(),
        NullLists.on(array_has_all_udf()),
        NullLists.on(array_has_any_udf()),
        NoRows.on(array_max_udf()),
        NoRows.on(array_min_udf()),
        DateSteps.on(gen_series_udf()),
        DateSteps.on(range_udf()),
    ]
}

pub(super) fn array_has() -> Arc<ScalarUDF> {
    Membership.on(array_has_udf())
}

pub(super) fn array_concat() -> Arc<ScalarUDF> {
    NullIsList.on(array_concat_udf())
}

/// `array_concat` gives an untyped NULL the type of the elements, and then refuses it. No report is known.
#[derive(Debug, PartialEq, Eq, Hash)]
struct NullIsList;

impl Patch for NullIsList {
    const COERCES: bool = true;

    fn coerce(&self, builtin: &ScalarUDF, types: &[DataType]) -> Result<Vec<DataType>> {
        let list = types.iter().find(|given| given.is_list());
        let typed: Vec<DataType> =
            types.iter().map(|given| list.filter(|_| given.is_null()).unwrap_or(given).clone()).collect();
        builtin.coerce_types(&typed)
    }
}

/// DataFusion turns `array_has` of a written-out list into `IN`, for which a NULL element makes a miss NULL instead of
/// false (apache/datafusion#24246). It also refuses most pairs of a decimal and another number.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Membership;

impl Patch for Membership {
    const COERCES: bool = true;

    fn coerce(&self, builtin: &ScalarUDF, types: &[DataType]) -> Result<Vec<DataType>> {
        coerced(builtin, types).or_else(|refusal| {
            let [DataType::List(item), value] = types else { return Err(refusal) };
            let common = binary_numeric_coercion(item.data_type(), value).ok_or(refusal)?;
            Ok(vec![DataType::new_list(common.clone(), true), common])
        })
    }

    fn simplify(&self, builtin: &ScalarUDF, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        let is_like_in = match args.first() {
            Some(Expr::Literal(ScalarValue::List(list), _)) => list.values().logical_null_count() == 0,
            Some(Expr::Literal(ScalarValue::LargeList(list), _)) => list.values().logical_null_count() == 0,
            Some(Expr::ScalarFunction(list)) => {
                list.args.iter().all(|element| matches!(info.nullable(element), Ok(false)))
            }
            _ => false,
        };
        if is_like_in { builtin.simplify(args, info) } else { Ok(ExprSimplifyResult::Original(args)) }
    }
}

/// If no list that is searched for has an element, NULL lists are overlooked (apache/datafusion#24986).
#[derive(Debug, PartialEq, Eq, Hash)]
struct NullLists;

impl Patch for NullLists {
    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let rows = args.number_rows;
        let mut nulls = None;
        for list in &args.args {
            let of_list = match list {
                ColumnarValue::Array(lists) => lists.logical_nulls(),
                ColumnarValue::Scalar(list) => list.is_null().then(|| NullBuffer::new_null(rows)),
            };
            nulls = NullBuffer::union(nulls.as_ref(), of_list.as_ref());
        }
        let result = builtin.inner().invoke_with_args(args)?;
        if nulls.is_none() {
            return Ok(result);
        }
        let result = result.into_array(rows)?;
        let nulls = NullBuffer::union(nulls.as_ref(), result.nulls());
        Ok(ColumnarValue::Array(Arc::new(BooleanArray::new(result.as_boolean().values().clone(), nulls))))
    }
}

/// The least and greatest of elements such as strings fail without rows, as after a `FILTER`. No report is known.
#[derive(Debug, PartialEq, Eq, Hash)]
struct NoRows;

impl Patch for NoRows {
    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        match args.args.as_slice() {
            [ColumnarValue::Array(lists)] if lists.is_empty() => {
                Ok(ColumnarValue::Array(new_empty_array(args.return_type())))
            }
            _ => builtin.inner().invoke_with_args(args),
        }
    }
}

/// A series of dates with a step like `1 month -1 day` is empty. DataFusion 56 refuses it (apache/datafusion#25520).
/// Series of timestamps may be [`local_series`].
#[derive(Debug, PartialEq, Eq, Hash)]
struct DateSteps;

impl Patch for DateSteps {
    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if let ([_, _, steps], DataType::List(element)) = (args.args.as_slice(), args.return_type())
            && element.data_type() == &DataType::Date32
            && let Some(steps) = steps.to_array(args.number_rows)?.as_primitive_opt::<IntervalMonthDayNanoType>()
            && steps.iter().flatten().any(|step| step.months.signum() * step.days.signum() < 0)
        {
            return exec_err!("the months and days in the step of {} must have the same sign", builtin.name());
        }
        local_series::lists(builtin.name(), &args).unwrap_or_else(|| builtin.inner().invoke_with_args(args))
    }
}

/// Mends the calls that the SQL planner makes for operators, which bypass the session's functions.
pub(super) fn patch_operator(expr: Expr) -> Transformed<Expr> {
    let Expr::ScalarFunction(mut call) = expr else { return Transformed::no(expr) };
    if matches!(call.name(), "array_has_all" | "array_has_any") {
        let builtin = if call.name() == "array_has_all" { array_has_all_udf() } else { array_has_any_udf() };
        call.func = NullLists.on(builtin);
        return Transformed::yes(Expr::ScalarFunction(call));
    }
    match call.args.as_slice() {
        [list, value] if call.func.inner().is::<ArrayHas>() && !becomes_in(list, value) && !value.is_volatile() => {
            let rewritten = equals_any(list, value);
            // Named here, since an alias around a whole grouping set would not do.
            Transformed::yes(rewritten.alias(Expr::ScalarFunction(call).schema_name().to_string()))
        }
        _ => Transformed::no(Expr::ScalarFunction(call)),
    }
}

/// A constant list becomes an `IN` list, which is what `= ANY` means, unless the whole call is folded first.
fn becomes_in(list: &Expr, value: &Expr) -> bool {
    let is_null = list.as_literal().is_some_and(ScalarValue::is_null);
    !list.any_column_refs() && (is_null || value.any_column_refs() || value.contains_outer() || list.contains_outer())
}

/// `value = ANY(list)`: unlike `array_has`, false for an empty list and NULL for a miss in a list with a NULL. No upstream
/// report is known.
fn equals_any(list: &Expr, value: &Expr) -> Expr {
    let found = array_has().call(vec![list.clone(), value.clone()]);
    let has_null = array_position(list.clone(), lit(ScalarValue::Null), lit(1_i64)).is_not_null();
    let if_empty = vec![(Box::new(array_empty(list.clone())), Box::new(lit(false)))];
    let otherwise = found.or(has_null.and(lit(ScalarValue::Boolean(None))));
    Expr::Case(Case::new(None, if_empty, Some(Box::new(otherwise))))
}

/// `make_array` of untyped NULL columns makes one list for the whole batch (apache/datafusion#25924). As a constant it
/// is evaluated for one row.
pub(super) fn fold_null_elements(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    match expr {
        Expr::ScalarFunction(mut call)
            if call.name() == "make_array"
                && call.args.iter().any(|element| element.as_literal().is_none())
                && call.args.iter().all(|element| matches!(element.get_type(schema), Ok(DataType::Null))) =>
        {
            call.args.fill(lit(ScalarValue::Null));
            Transformed::yes(Expr::ScalarFunction(call))
        }
        other => Transformed::no(other),
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, Rows, context, rows, still_wrong, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_array_has_becomes_in() {
        still_wrong_on_tables("SELECT array_has([k, 1], 2) FROM t WHERE id = 4", &["false"], Rows(&["NULL"])).await;
    }

    #[tokio::test]
    async fn canary_array_concat_refuses_null() {
        still_wrong(&["SELECT array_concat([1], NULL)"], &["[1]"], Fails("array_concat")).await;
    }

    #[tokio::test]
    async fn canary_any_overlooks_null_elements() {
        still_wrong(&["SELECT 2 = ANY(l) FROM (VALUES ([1, NULL])) v(l)"], &["NULL"], Rows(&["false"])).await;
    }

    #[tokio::test]
    async fn canary_a_null_list_has_all_of_nothing() {
        still_wrong(
            &["SELECT array_has_all(l, []) FROM (VALUES ([1]), (NULL)) v(l)"],
            &["true", "NULL"],
            Rows(&["true", "true"]),
        )
        .await;
    }

    #[tokio::test]
    async fn canary_make_array_of_null_columns_has_one_row() {
        still_wrong(
            &["SELECT cardinality([z]) FROM (VALUES (NULL), (NULL)) v(z)"],
            &["1", "1"],
            Fails("returned a different number of rows"),
        )
        .await;
    }

    #[tokio::test]
    async fn canary_a_step_with_mixed_signs_gives_no_dates() {
        let sql = "SELECT generate_series(DATE '2024-01-01', DATE '2024-03-01', INTERVAL '1 month -1 day')";
        let rows = rows(&context(), sql).await;
        assert_eq!(rows.ok(), Some(vec!["[]".to_owned()]), "DataFusion has changed; remove the workaround");
    }
}

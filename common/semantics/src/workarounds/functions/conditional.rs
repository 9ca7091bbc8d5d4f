//! `coalesce`, `nvl` (`ifnull`), `nvl2`, `greatest` and `least`.
use std::sync::Arc;

use arrow::{
    compute::{is_not_null, kernels::zip::zip},
    datatypes::DataType,
};
use datafusion::{
    common::{internal_err, utils::take_function_args},
    error::Result,
    functions::core,
    logical_expr::{
        ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF,
        simplify::{ExprSimplifyResult, SimplifyContext},
    },
};

use super::patched::{Patch, coerced};
use crate::workarounds::time_units::unified;

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let (greatest, least) = (AnyTimeUnit.on(core::greatest()), AnyTimeUnit.on(core::least()));
    vec![Coalesce.on(core::coalesce()), Nvl.on(core::nvl()), Nvl2.on(core::nvl2()), greatest, least]
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct AnyTimeUnit;

impl Patch for AnyTimeUnit {
    fn coerce(&self, builtin: &ScalarUDF, types: &[DataType]) -> Result<Vec<DataType>> {
        builtin.coerce_types(&unified(types))
    }
}

/// DataFusion turns `coalesce` into a `CASE` that evaluates a volatile argument twice (apache/datafusion#25561).
#[derive(Debug, PartialEq, Eq, Hash)]
struct Coalesce;

impl Patch for Coalesce {
    fn coerce(&self, builtin: &ScalarUDF, types: &[DataType]) -> Result<Vec<DataType>> {
        AnyTimeUnit.coerce(builtin, types)
    }

    fn simplify(&self, builtin: &ScalarUDF, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        if args.iter().rev().skip(1).any(Expr::is_volatile) {
            return Ok(ExprSimplifyResult::Original(args));
        }
        builtin.simplify(args, info)
    }

    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let Some((last, others)) = args.args.split_last() else {
            return internal_err!("{} has no argument", builtin.name());
        };
        let mut result = last.to_array(args.number_rows)?;
        for value in others.iter().rev() {
            let value = value.to_array(args.number_rows)?;
            result = zip(&is_not_null(&value)?, &value, &result)?;
        }
        Ok(ColumnarValue::Array(result))
    }
}

/// `nvl` turns decimals into doubles, and dates and times into strings (apache/datafusion#25964).
#[derive(Debug, PartialEq, Eq, Hash)]
struct Nvl;

impl Patch for Nvl {
    const COERCES: bool = true;

    fn coerce(&self, builtin: &ScalarUDF, types: &[DataType]) -> Result<Vec<DataType>> {
        take_function_args::<2, _>(builtin.name(), types)?;
        let is_kept = |t: &DataType| t.is_integer() || matches!(t, DataType::Null | DataType::Boolean);
        // Next to a string or a float the conversion is intended: `nvl(ts, 'never')`.
        let converts = types.iter().any(|t| t.is_string() || t.is_floating());
        if !converts
            && !types.iter().all(is_kept)
            && let Ok(common) = AnyTimeUnit.coerce(&core::coalesce(), types)
        {
            return Ok(common);
        }
        coerced(builtin, types)
    }

    fn simplify(&self, builtin: &ScalarUDF, args: Vec<Expr>, info: &SimplifyContext) -> Result<ExprSimplifyResult> {
        Coalesce.simplify(builtin, args, info)
    }

    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        Coalesce.invoke(builtin, args)
    }
}

/// `nvl2` converts its result to a type in common with the value that it only tests (apache/datafusion#26498).
#[derive(Debug, PartialEq, Eq, Hash)]
struct Nvl2;

impl Patch for Nvl2 {
    fn coerce(&self, builtin: &ScalarUDF, types: &[DataType]) -> Result<Vec<DataType>> {
        let [tested, if_not_null, if_null] = take_function_args(builtin.name(), types)?;
        let common = AnyTimeUnit.coerce(builtin, &[if_not_null.clone(), if_not_null.clone(), if_null.clone()])?;
        Ok(std::iter::once(tested.clone()).chain(common.into_iter().skip(1)).collect())
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_coalesce_evaluates_a_volatile_argument_twice() {
        let sql = "SELECT min(coalesce(CASE WHEN random() < 0.5 THEN 1 END, 1)::TEXT IS NOT DISTINCT FROM '1') \
                   FROM generate_series(1, 1000)";
        still_wrong(&[sql], &["true"], Rows(&["false"])).await;
    }

    #[tokio::test]
    async fn canary_nvl_turns_decimals_into_doubles() {
        still_wrong(
            &["SELECT nvl(12345678901234567890.25, 0)"],
            &["12345678901234567890.25"],
            Rows(&["1.2345678901234567e19"]),
        )
        .await;
    }

    #[tokio::test]
    async fn canary_nvl2_takes_the_type_of_the_tested_value() {
        still_wrong_on_tables("SELECT max(nvl2(s, x, 9)) FROM t", &["10"], Rows(&["9"])).await;
    }
}

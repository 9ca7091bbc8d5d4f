//! Ranks, and lengths and positions of lists, as `BIGINT`.
//!
//! DataFusion's are unsigned, so arithmetic with an integer turns decimal, and a negative difference fails. No report is
//! known.
use std::{ops::Range, sync::Arc};

use arrow::{
    array::ArrayRef,
    compute::{SortOptions, cast},
    datatypes::{DataType, FieldRef},
};
use datafusion::{
    common::{ScalarValue, tree_node::Transformed},
    error::Result,
    functions_nested::{
        cardinality::cardinality_udf,
        dimension::{array_dims_udf, array_ndims_udf},
        length::array_length_udf,
        position::{array_position_udf, array_positions_udf},
    },
    functions_window::{
        ntile::ntile_udwf,
        rank::{dense_rank_udwf, rank_udwf},
        row_number::row_number_udwf,
    },
    logical_expr::{
        ColumnarValue, Documentation, Expr, LimitEffect, PartitionEvaluator, ScalarFunctionArgs, ScalarUDF, Signature,
        WindowUDF, WindowUDFImpl,
        function::{PartitionEvaluatorArgs, WindowUDFFieldArgs},
    },
    physical_expr::PhysicalExpr,
};

use super::patched::Patch;

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let sizes = [array_dims_udf(), array_length_udf(), array_ndims_udf(), cardinality_udf()];
    sizes.into_iter().chain([array_position_udf(), array_positions_udf()]).map(|builtin| Signed.on(builtin)).collect()
}

pub(super) fn array_length() -> Arc<ScalarUDF> {
    Signed.on(array_length_udf())
}

/// Window functions that every session registers, in place of built-in ones of the same name.
pub fn window_functions() -> Vec<Arc<WindowUDF>> {
    let builtins = [row_number_udwf(), rank_udwf(), dense_rank_udwf(), ntile_udwf()];
    builtins.map(|builtin| Arc::new(WindowUDF::from(SignedRank(builtin)))).into()
}

/// A call of `row_number`. Plans must not use DataFusion's, since executors find this one under its name.
#[must_use]
pub fn row_number() -> Expr {
    WindowUDF::from(SignedRank(row_number_udwf())).call(Vec::new())
}

/// A call of `rank`, for the same reason.
#[must_use]
pub fn rank() -> Expr {
    WindowUDF::from(SignedRank(rank_udwf())).call(Vec::new())
}

/// Mends the call that the SQL planner makes for `ALL`, which bypasses the session's functions.
pub(super) fn patch_operator(expr: Expr) -> Transformed<Expr> {
    match expr {
        Expr::ScalarFunction(call) if call.func == cardinality_udf() => {
            Transformed::yes(Signed.on(call.func).call(call.args))
        }
        other => Transformed::no(other),
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Signed;

impl Patch for Signed {
    fn result_type(&self, builtin: DataType) -> DataType {
        if builtin.is_nested() { DataType::new_list(DataType::Int64, true) } else { DataType::Int64 }
    }

    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let planned = args.return_type().clone();
        builtin.inner().invoke_with_args(args)?.cast_to(&planned, None)
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct SignedRank(Arc<WindowUDF>);

impl WindowUDFImpl for SignedRank {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn signature(&self) -> &Signature {
        self.0.signature()
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        Ok(Arc::new(Arc::unwrap_or_clone(self.0.field(args)?).with_data_type(DataType::Int64)))
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs) -> Result<Box<dyn PartitionEvaluator>> {
        Ok(Box::new(SignedEvaluator(self.0.inner().partition_evaluator(args)?)))
    }

    fn sort_options(&self) -> Option<SortOptions> {
        self.0.sort_options()
    }

    fn limit_effect(&self, args: &[Arc<dyn PhysicalExpr>]) -> LimitEffect {
        self.0.inner().limit_effect(args)
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.0.documentation()
    }
}

#[derive(Debug)]
struct SignedEvaluator(Box<dyn PartitionEvaluator>);

impl PartitionEvaluator for SignedEvaluator {
    fn evaluate(&mut self, values: &[ArrayRef], range: &Range<usize>) -> Result<ScalarValue> {
        Ok(match self.0.evaluate(values, range)? {
            ScalarValue::UInt64(rank) => ScalarValue::Int64(rank.map(u64::cast_signed)),
            other => other,
        })
    }

    fn evaluate_all(&mut self, values: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
        Ok(cast(&self.0.evaluate_all(values, rows)?, &DataType::Int64)?)
    }

    fn evaluate_all_with_rank(&self, rows: usize, peers: &[Range<usize>]) -> Result<ArrayRef> {
        Ok(cast(&self.0.evaluate_all_with_rank(rows, peers)?, &DataType::Int64)?)
    }

    fn is_causal(&self) -> bool {
        self.0.is_causal()
    }

    fn supports_bounded_execution(&self) -> bool {
        self.0.supports_bounded_execution()
    }

    fn include_rank(&self) -> bool {
        self.0.include_rank()
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn canary_ranks_and_lengths_are_unsigned() {
        still_wrong(&["SELECT row_number() OVER () / 2"], &["0"], Rows(&["0.5000"])).await;
        still_wrong(&["SELECT cardinality([7]) / 2"], &["0"], Rows(&["0.5000"])).await;
    }
}

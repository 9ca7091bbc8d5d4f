//! Built-in aggregates with another choice of accumulator.
use std::sync::{Arc, LazyLock};

use arrow::{
    array::{Array, ArrayRef},
    datatypes::{DataType, FieldRef},
};
use datafusion::{
    common::ScalarValue,
    error::Result,
    functions_aggregate::{
        approx_distinct::approx_distinct_udaf,
        array_agg::array_agg_udaf,
        bit_and_or_xor::bit_xor_udaf,
        correlation::corr_udaf,
        median::median_udaf,
        percentile_cont::percentile_cont_udaf,
        regr::{regr_count_udaf, regr_r2_udaf},
        stddev::stddev_pop_udaf,
        string_agg::string_agg_udaf,
        variance::var_pop_udaf,
    },
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, Documentation, GroupsAccumulator, ReversedUDAF, Signature,
        TypeSignature, Volatility,
        function::{AccumulatorArgs, AggregateFunctionSimplification, StateFieldsArgs},
        utils::AggregateOrderSensitivity,
    },
    physical_expr::PhysicalSortExpr,
};

use super::results::{Corrected, Correction};

/// The signature of `string_agg`. A missing separator is [added](super::clauses::add_separator) before it runs.
static OPTIONAL_SEPARATOR: LazyLock<Signature> = LazyLock::new(|| {
    let mut forms = match string_agg_udaf().signature().type_signature.clone() {
        TypeSignature::OneOf(forms) => forms,
        only => vec![only],
    };
    forms.push(TypeSignature::Exact(vec![DataType::Utf8View]));
    Signature::one_of(forms, Volatility::Immutable)
});

pub(super) fn aggregates() -> Vec<Arc<AggregateUDF>> {
    [
        (array_agg_udaf(), Fix::Ordering),
        (string_agg_udaf(), Fix::Ordering),
        (bit_xor_udaf(), Fix::Xor),
        (corr_udaf(), Fix::StableMoments),
        (approx_distinct_udaf(), Fix::Signed),
        (regr_count_udaf(), Fix::Signed),
        (var_pop_udaf(), Fix::NotFinite),
        (stddev_pop_udaf(), Fix::NotFinite),
        (regr_r2_udaf(), Fix::PerfectFit),
        (percentile_cont_udaf(), Fix::Percentile),
        (median_udaf(), Fix::Median),
    ]
    .into_iter()
    .map(|(builtin, fix)| Patched { builtin, fix }.function())
    .collect()
}

/// `array_agg` or `string_agg` for a window that the optimizer must not evaluate backwards.
pub(super) fn irreversible(builtin: Arc<AggregateUDF>) -> Arc<AggregateUDF> {
    Patched { builtin, fix: Fix::Irreversible }.function()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Fix {
    /// Once reversed to share a sort, a `DISTINCT` aggregate returns the opposite order (apache/datafusion#26440).
    /// `string_agg` also demands an input order that it does not need.
    Ordering,
    /// A reversed window collects its frame backwards. Found with apache/datafusion#24887.
    Irreversible,
    /// The grouped accumulator ignores `DISTINCT` (apache/datafusion#24989), and a moving frame that holds only NULLs
    /// gives 0 (#26485).
    Xor,
    /// The grouped accumulator subtracts sums of squares, which cancel far from zero (apache/datafusion#24953).
    StableMoments,
    /// The count is unsigned.
    Signed,
    /// The variance of any single value is 0.
    NotFinite,
    /// `regr_r2` of a horizontal line is NULL.
    PerfectFit,
    /// The weight of the interpolation is cut to six digits.
    Percentile,
    /// The sum of the two middle floats may overflow.
    Median,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
struct Patched {
    builtin: Arc<AggregateUDF>,
    fix: Fix,
}

impl Patched {
    fn function(self) -> Arc<AggregateUDF> {
        Arc::new(AggregateUDF::from(self))
    }

    fn correction(&self, args: &AccumulatorArgs) -> Result<Option<Correction>> {
        Ok(match self.fix {
            Fix::Signed => Some(Correction::Signed),
            Fix::NotFinite => Some(Correction::NotFinite),
            Fix::PerfectFit => Some(Correction::PerfectFit),
            Fix::Percentile => Correction::percentile(args)?,
            Fix::Median => {
                let of_floats = args.expr_fields.first().is_some_and(|values| values.data_type().is_floating());
                of_floats.then_some(Correction::Percentile { fraction: 0.5, is_distinct: args.is_distinct })
            }
            Fix::StableMoments => Some(Correction::Correlation),
            Fix::Ordering | Fix::Irreversible | Fix::Xor => None,
        })
    }

    fn corrected(&self, inner: Box<dyn Accumulator>, args: &AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let Some(correction) = self.correction(args)? else { return Ok(inner) };
        Ok(Box::new(Corrected(inner, correction)))
    }
}

impl AggregateUDFImpl for Patched {
    fn name(&self) -> &str {
        self.builtin.name()
    }

    fn aliases(&self) -> &[String] {
        self.builtin.aliases()
    }

    fn signature(&self) -> &Signature {
        if self.name() == "string_agg" { &OPTIONAL_SEPARATOR } else { self.builtin.signature() }
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.builtin.coerce_types(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        if self.fix == Fix::Signed { Ok(DataType::Int64) } else { self.builtin.return_type(types) }
    }

    fn return_field(&self, fields: &[FieldRef]) -> Result<FieldRef> {
        let field = self.builtin.return_field(fields)?;
        if self.fix == Fix::Signed {
            return Ok(Arc::new(Arc::unwrap_or_clone(field).with_data_type(DataType::Int64)));
        }
        Ok(field)
    }

    fn is_nullable(&self) -> bool {
        self.builtin.is_nullable()
    }

    fn default_value(&self, data_type: &DataType) -> Result<ScalarValue> {
        if self.fix == Fix::Signed { Ok(ScalarValue::Int64(Some(0))) } else { self.builtin.default_value(data_type) }
    }

    fn simplify(&self) -> Option<AggregateFunctionSimplification> {
        self.builtin.simplify()
    }

    fn supports_within_group_clause(&self) -> bool {
        self.builtin.supports_within_group_clause()
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        self.builtin.state_fields(args)
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        if self.fix == Fix::Ordering && args.is_distinct && args.is_reversed {
            // This accumulator sorts by itself, so it can have the order that was asked for.
            let order_bys: Vec<_> = args.order_bys.iter().map(PhysicalSortExpr::reverse).collect();
            return self.builtin.accumulator(AccumulatorArgs { order_bys: &order_bys, is_reversed: false, ..args });
        }
        self.corrected(self.builtin.accumulator(args.clone())?, &args)
    }

    fn groups_accumulator_supported(&self, args: AccumulatorArgs) -> bool {
        let is_faulty = self.fix == Fix::StableMoments || (self.fix == Fix::Xor && args.is_distinct);
        !is_faulty && self.builtin.groups_accumulator_supported(args)
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        let inner = self.builtin.create_groups_accumulator(args.clone())?;
        let Some(correction) = self.correction(&args)? else { return Ok(inner) };
        Ok(Box::new(Corrected(inner, correction)))
    }

    fn create_sliding_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let inner = self.corrected(self.builtin.create_sliding_accumulator(args.clone())?, &args)?;
        if self.fix == Fix::Xor {
            return Ok(Box::new(NullIfEmpty { inner, values: 0 }));
        }
        Ok(inner)
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        match self.builtin.order_sensitivity() {
            // `string_agg` sorts by itself, yet demands sorted input, so two calls with different orders are refused.
            AggregateOrderSensitivity::HardRequirement if self.fix == Fix::Ordering => {
                AggregateOrderSensitivity::SoftRequirement
            }
            other => other,
        }
    }

    fn with_beneficial_ordering(self: Arc<Self>, is_ordered: bool) -> Result<Option<Arc<dyn AggregateUDFImpl>>> {
        let Some(builtin) = self.builtin.as_ref().clone().with_beneficial_ordering(is_ordered)? else {
            // `string_agg` sorts either way.
            return Ok(self.order_sensitivity().is_beneficial().then_some(self as Arc<dyn AggregateUDFImpl>));
        };
        Ok(Some(Arc::new(Self { builtin: Arc::new(builtin), fix: self.fix })))
    }

    fn reverse_expr(&self) -> ReversedUDAF {
        match self.builtin.reverse_udf() {
            _ if self.fix == Fix::Irreversible => ReversedUDAF::NotSupported,
            ReversedUDAF::Reversed(builtin) => ReversedUDAF::Reversed(Self { builtin, fix: self.fix }.function()),
            other => other,
        }
    }

    fn supports_null_handling_clause(&self) -> bool {
        self.builtin.supports_null_handling_clause()
    }

    fn documentation(&self) -> Option<&Documentation> {
        self.builtin.documentation()
    }
}

/// An accumulator over a moving frame that gives NULL while the frame has no value.
#[derive(Debug)]
struct NullIfEmpty {
    inner: Box<dyn Accumulator>,
    values: usize,
}

fn count_values(arguments: &[ArrayRef]) -> usize {
    arguments.first().map_or(0, |values| values.len() - values.logical_null_count())
}

impl Accumulator for NullIfEmpty {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.values += count_values(arguments);
        self.inner.update_batch(arguments)
    }

    fn retract_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        self.values -= count_values(arguments);
        self.inner.retract_batch(arguments)
    }

    fn supports_retract_batch(&self) -> bool {
        self.inner.supports_retract_batch()
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let value = self.inner.evaluate()?;
        if self.values == 0 { ScalarValue::try_from(value.data_type()) } else { Ok(value) }
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.evaluate()?])
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        self.update_batch(states)
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.inner.size()
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, Rows, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_a_reversed_distinct_aggregate_has_the_opposite_order() {
        let sql = "SELECT array_agg(DISTINCT k ORDER BY k), array_agg(DISTINCT k ORDER BY k DESC) FROM t WHERE k < 3";
        still_wrong_on_tables(sql, &["[1, 2]|[2, 1]"], Rows(&["[1, 2]|[1, 2]"])).await;
    }

    #[tokio::test]
    async fn canary_string_aggs_need_one_order() {
        let sql = "SELECT string_agg(a, '' ORDER BY a), string_agg(a, '' ORDER BY b) FROM (VALUES ('x', 2), ('y', 1)) v(a, b)";
        still_wrong_on_tables(sql, &["xy|yx"], Fails("Conflicting ordering requirements")).await;
    }

    #[tokio::test]
    async fn canary_a_reversed_window_collects_backwards() {
        let sql = "SELECT array_agg(id) OVER (ORDER BY id) FROM (SELECT id FROM t ORDER BY id DESC LIMIT 2)";
        still_wrong_on_tables(sql, &["[4]", "[4, 5]"], Rows(&["[5, 4]", "[4]"])).await;
    }

    #[tokio::test]
    async fn canary_grouped_bit_xor_ignores_distinct() {
        still_wrong_on_tables(
            "SELECT bit_xor(DISTINCT k), count(*) FROM u WHERE k = 1 GROUP BY k",
            &["1|2"],
            Fails("expected List(Int32) but found Int32"),
        )
        .await;
    }

    #[tokio::test]
    async fn canary_bit_xor_of_a_frame_of_nulls_is_zero() {
        let sql = "SELECT bit_xor(x) OVER (ORDER BY id ROWS CURRENT ROW) FROM t WHERE id < 3";
        still_wrong_on_tables(sql, &["10", "NULL"], Rows(&["10", "0"])).await;
    }

    #[tokio::test]
    async fn canary_grouped_corr_cancels() {
        let sql = "SELECT corr(id + 1000000000, id + 1000000000) > 0.99 FROM t WHERE k = 1 GROUP BY k";
        still_wrong_on_tables(sql, &["true"], Rows(&["NULL"])).await;
    }
}

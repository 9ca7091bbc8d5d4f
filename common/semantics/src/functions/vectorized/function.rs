//! The functions `ancho_grouped_<name>(arguments…, sort keys…, options)`, and the method that computes each.
use std::{
    any::Any,
    sync::{Arc, LazyLock},
};

use arrow::{
    compute::SortOptions,
    datatypes::{DataType, Field, FieldRef, Schema},
};
use datafusion::{
    common::{Result, ScalarValue, internal_err, plan_err},
    functions_aggregate::all_default_aggregate_functions,
    logical_expr::{
        Accumulator, AggregateUDF, AggregateUDFImpl, GroupsAccumulator, Signature, Volatility,
        function::{AccumulatorArgs, StateFieldsArgs},
        utils::AggregateOrderSensitivity,
    },
    physical_expr::{
        PhysicalExpr,
        aggregate::{AggregateExprBuilder, AggregateFunctionExpr},
        expressions::{Column, Literal},
    },
};

use super::accumulator::{Grouped, Ungrouped};
use crate::{
    dialect::floats::moments::formula,
    functions::{
        callable_aggregates,
        ordered::{MODE_DESCENDING, QUANTILE_DESCENDING},
    },
};

/// The sort options of so many keys fit into [`Options`].
pub(super) const MAX_KEYS: usize = 28;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Method {
    First,
    Last,
    /// All arguments of the first row, as a struct.
    FirstRow,
    /// `min` and `max`.
    Extreme,
    /// The value beside the first key.
    ByKey,
    List,
    Text,
    Nth,
    Mode,
    Quantile,
    CountDistinct,
    /// The original function over the distinct values.
    Distinct,
    /// `median` and `percentile_cont`.
    Percentile,
    Moments,
    Digest,
    WeightedDigest,
}

impl Method {
    /// For the function of this name. A call with `DISTINCT` takes the last.
    pub(super) fn of(function: &str) -> &'static [Self] {
        match function {
            "first_value" | "any_value" => &[Self::First],
            "last_value" => &[Self::Last],
            "min" | "max" => &[Self::Extreme],
            "min_by" | "arg_min" | "argmin" | "max_by" | "arg_max" | "argmax" => &[Self::ByKey],
            "array_agg" => &[Self::List],
            "string_agg" => &[Self::Text],
            "nth_value" => &[Self::Nth],
            "mode" | MODE_DESCENDING => &[Self::Mode],
            "quantile_disc" | QUANTILE_DESCENDING => &[Self::Quantile],
            "count" | "approx_distinct" => &[Self::CountDistinct],
            "sum" | "avg" | "bit_xor" => &[Self::Distinct],
            "var" | "var_pop" | "stddev" | "stddev_pop" => &[Self::Moments, Self::Distinct],
            "median" | "percentile_cont" => &[Self::Percentile, Self::Distinct],
            "approx_median" => &[Self::Digest],
            "approx_percentile_cont" => &[Self::Digest, Self::Distinct],
            "approx_percentile_cont_with_weight" => &[Self::WeightedDigest],
            other if other == "regr_count" || formula(other).is_some() => &[Self::Moments],
            _ => &[],
        }
    }

    pub(super) fn collects(self) -> bool {
        self.counts() || matches!(self, Self::List | Self::Text | Self::Nth | Self::CountDistinct | Self::Distinct)
    }

    /// Whether it keeps a count beside each value.
    pub(super) fn counts(self) -> bool {
        matches!(self, Self::Mode | Self::Quantile)
    }

    /// Whether the argument at this position must be a literal.
    pub(super) fn is_constant(self, position: usize) -> bool {
        match self {
            Self::Text | Self::Nth => position == 1,
            Self::Quantile | Self::Distinct | Self::Percentile | Self::Digest => position > 0,
            Self::WeightedDigest => position > 1,
            _ => false,
        }
    }

    /// The positions of the other arguments and the sort keys, and the types that they are held in.
    fn columns(self, inputs: &[FieldRef]) -> Vec<(usize, DataType)> {
        let held = |input: &DataType| match decoded(input) {
            _ if matches!(self, Self::Moments | Self::Digest | Self::WeightedDigest) => DataType::Float64,
            DataType::Float16 | DataType::Float32 if self == Self::Percentile => DataType::Float64,
            // Each part of a list of views would be sent with all its text.
            DataType::Utf8 | DataType::Utf8View if self.collects() => DataType::LargeUtf8,
            DataType::Binary | DataType::BinaryView if self.collects() => DataType::LargeBinary,
            other => other,
        };
        let positions = (0..inputs.len().saturating_sub(1)).filter(|position| !self.is_constant(*position));
        positions.map(|position| (position, held(inputs[position].data_type()))).collect()
    }
}

/// The type with the values of its dictionaries, as far as Arrow can encode those again.
pub(super) fn decoded(data_type: &DataType) -> DataType {
    let field = |field: &FieldRef| Arc::new(field.as_ref().clone().with_data_type(decoded(field.data_type())));
    match data_type {
        DataType::Dictionary(_, values) if values.is_string() || values.is_binary() || values.is_numeric() => {
            values.as_ref().clone()
        }
        DataType::List(item) => DataType::List(field(item)),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(field).collect()),
        other => other.clone(),
    }
}

/// Whether a call may keep all its rows, and so take long to merge or finish.
#[must_use]
pub fn collects_rows(call: &AggregateFunctionExpr) -> bool {
    let vectorized = (call.fun().inner().as_ref() as &dyn Any).downcast_ref::<Vectorized>();
    vectorized.is_some_and(|function| function.method.collects())
        || Method::of(call.fun().name()).contains(&Method::Percentile)
}

/// The order in which a function that has no `ORDER BY` compares its values.
pub(super) fn own_order(function: &str) -> SortOptions {
    // This only places the NULLs inside lists.
    let ascending = SortOptions { descending: false, nulls_first: !matches!(function, "min" | "max") };
    match function {
        "max" | "max_by" | "arg_max" | "argmax" | "bool_or" | MODE_DESCENDING | QUANTILE_DESCENDING => !ascending,
        _ => ascending,
    }
}

/// The clauses of a call. They are its last argument, since plans refer to functions by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Options {
    pub(super) is_distinct: bool,
    pub(super) ignores_nulls: bool,
    /// Of the last columns, which may include the value.
    pub(super) order: Vec<SortOptions>,
}

impl Options {
    pub(super) fn encode(&self) -> u64 {
        let push = |bits: u64, high: bool, low: bool| (bits << 2) | (u64::from(high) << 1) | u64::from(low);
        let order = self.order.iter().rev().fold(1, |bits, key| push(bits, key.descending, key.nulls_first));
        push(order, self.is_distinct, self.ignores_nulls)
    }

    fn decode(bits: u64) -> Self {
        let keys = (1..=MAX_KEYS).map(|key| bits >> (2 * key)).take_while(|rest| *rest > 1);
        let order = keys.map(|rest| SortOptions { descending: rest & 2 != 0, nulls_first: rest & 1 != 0 }).collect();
        Self { is_distinct: bits & 2 != 0, ignores_nulls: bits & 1 != 0, order }
    }
}

/// One call in a plan.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) method: Method,
    pub(super) original: Arc<AggregateUDF>,
    pub(super) options: Options,
    /// See [`Method::columns`].
    pub(super) columns: Vec<(usize, DataType)>,
    pub(super) constants: Vec<ScalarValue>,
    pub(super) value_type: DataType,
    pub(super) result_type: DataType,
}

impl Call {
    pub(super) fn keys<'a, T>(&self, columns: &'a [T]) -> &'a [T] {
        &columns[columns.len() - self.options.order.len()..]
    }

    /// Of a percentile; a median has no such argument.
    pub(super) fn fraction(&self) -> f64 {
        if let Some(ScalarValue::Float64(Some(fraction))) = self.constants.first() { *fraction } else { 0.5 }
    }

    /// The original function without any clause.
    pub(super) fn plain(&self) -> Result<AggregateFunctionExpr> {
        let mut arguments: Vec<Arc<dyn PhysicalExpr>> = vec![Arc::new(Column::new("value", 0))];
        for constant in &self.constants {
            arguments.push(Arc::new(Literal::new(constant.clone())));
        }
        let schema = Arc::new(Schema::new(vec![Field::new("value", self.value_type.clone(), true)]));
        AggregateExprBuilder::new(Arc::clone(&self.original), arguments).schema(schema).alias("value").build()
    }
}

/// The functions, for decoding plans. Statements cannot call them.
pub(in crate::functions) fn registered() -> &'static [Arc<AggregateUDF>] {
    static ALL: LazyLock<Vec<Arc<AggregateUDF>>> = LazyLock::new(|| {
        let mut all: Vec<Arc<AggregateUDF>> = Vec::new();
        for original in callable_aggregates().into_iter().chain(all_default_aggregate_functions()) {
            let of_row = (original.name() == "first_value").then_some(Method::FirstRow);
            for method in Method::of(original.name()).iter().copied().chain(of_row) {
                let function = function(&original, method, false);
                if all.iter().all(|known| known.name() != function.name()) {
                    all.push(function);
                }
            }
        }
        all
    });
    &ALL
}

pub(super) fn function(original: &Arc<AggregateUDF>, method: Method, is_planned: bool) -> Arc<AggregateUDF> {
    let suffix = match method {
        Method::FirstRow => "s",
        Method::Distinct | Method::CountDistinct => "_distinct",
        _ => "",
    };
    let name = format!("ancho_grouped_{}{suffix}", original.name());
    let signature = Signature::user_defined(Volatility::Immutable);
    Arc::new(AggregateUDF::from(Vectorized { name, original: Arc::clone(original), method, is_planned, signature }))
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Vectorized {
    name: String,
    original: Arc<AggregateUDF>,
    method: Method,
    /// The rule has made the call, so its arguments are valid.
    is_planned: bool,
    signature: Signature,
}

impl Vectorized {
    fn grouped(&self, args: &AccumulatorArgs) -> Result<Grouped> {
        let last = args.exprs.len().saturating_sub(1);
        let mut constants = Vec::new();
        for (position, expr) in args.exprs.iter().enumerate() {
            if position == last || self.method.is_constant(position) {
                let Some(literal) = expr.downcast_ref::<Literal>() else {
                    return internal_err!("argument {position} of {} is not constant", self.name);
                };
                constants.push(literal.value().clone());
            }
        }
        let Some(ScalarValue::UInt64(Some(options))) = constants.pop() else {
            return internal_err!("{} has no options", self.name);
        };
        Ok(Grouped::new(Arc::new(Call {
            method: self.method,
            original: Arc::clone(&self.original),
            options: Options::decode(options),
            columns: self.method.columns(args.expr_fields),
            constants,
            value_type: decoded(args.expr_fields[0].data_type()),
            result_type: args.return_type().clone(),
        })))
    }
}

impl AggregateUDFImpl for Vectorized {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        if !self.is_planned {
            return plan_err!("{} is internal; call {}", self.name, self.original.name());
        }
        Ok(given.to_vec())
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        internal_err!("{} has a result field", self.name)
    }

    fn return_field(&self, inputs: &[FieldRef]) -> Result<FieldRef> {
        // The arguments that the original looks at for its type.
        let used = if self.method == Method::WeightedDigest { 3 } else { 1 };
        if inputs.len() <= used {
            return plan_err!("{} is internal; call {}", self.name, self.original.name());
        }
        if self.method != Method::FirstRow {
            return self.original.return_field(&inputs[..used]);
        }
        let field = |at: usize| inputs[at].as_ref().clone().with_name(format!("c{at}")).with_nullable(true);
        Ok(Arc::new(Field::new(self.name(), DataType::Struct((0..inputs.len() - 1).map(field).collect()), true)))
    }

    fn is_nullable(&self) -> bool {
        self.original.is_nullable()
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        let columns = self.method.columns(args.input_fields).into_iter().map(|(_, held)| held);
        let list = |item: DataType| DataType::new_list(item, true);
        let types: Vec<DataType> = match self.method {
            Method::Percentile => columns.map(list).collect(),
            Method::Moments => vec![DataType::Float64; 3 * columns.len()],
            Method::Digest | Method::WeightedDigest => vec![list(DataType::Float64); 2],
            method if method.collects() => {
                columns.chain(method.counts().then_some(DataType::UInt64)).map(list).collect()
            }
            _ => columns.chain([DataType::Boolean]).collect(),
        };
        let field = |(at, held): (usize, DataType)| Arc::new(Field::new(format!("{}[{at}]", args.name), held, true));
        Ok(types.into_iter().enumerate().map(field).collect())
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        Ok(Box::new(Ungrouped::new(self.grouped(&args)?)))
    }

    fn groups_accumulator_supported(&self, _: AccumulatorArgs) -> bool {
        true
    }

    fn create_groups_accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn GroupsAccumulator>> {
        Ok(Box::new(self.grouped(&args)?))
    }

    fn order_sensitivity(&self) -> AggregateOrderSensitivity {
        AggregateOrderSensitivity::Insensitive
    }
}

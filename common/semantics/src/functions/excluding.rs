//! Window functions for frames with `EXCLUDE`, which DataFusion lacks.
//!
//! `ancho_excluding_sum(what, filter, distinct, x)` aggregates the rest of the frame anew for each row. Ancho's window
//! operator has kernels for most such calls.
use std::{any::Any, ops::Range, sync::Arc};

use ancho_core::{
    error::{Condition, Error},
    limits::watch::checkpoint,
};
use arrow::{
    array::{Array, ArrayRef, AsArray},
    compute::{filter, partition},
    datatypes::{DataType, Field, FieldRef, Schema},
};
use datafusion::{
    common::{Result, ScalarValue, internal_err, plan_err},
    functions_aggregate::{all_default_aggregate_functions, array_agg::array_agg_udaf},
    logical_expr::{
        Accumulator, AggregateUDF, PartitionEvaluator, Signature, Volatility, WindowUDF, WindowUDFImpl,
        function::{AccumulatorArgs, PartitionEvaluatorArgs, WindowUDFFieldArgs},
        type_coercion::functions::fields_with_udf,
    },
    physical_expr::{
        PhysicalExpr,
        expressions::{Column, Literal},
    },
};

use crate::workarounds::functions::{EXCLUSION_ARGUMENTS as OWN_ARGUMENTS, EXCLUSION_PREFIX};

/// What the name of such a function has before that of its aggregate.
pub const PREFIX: &str = EXCLUSION_PREFIX;

/// The first argument for `EXCLUDE CURRENT ROW`.
pub const CURRENT_ROW: &str = "current row";
/// The first argument for `EXCLUDE GROUP`.
pub const GROUP: &str = "group";
/// The first argument for `EXCLUDE TIES`.
pub const TIES: &str = "ties";
/// The first argument of a call that only has a filter.
pub const NO_OTHERS: &str = "no others";

/// The aggregates that have such a function.
#[rustfmt::skip]
pub const AGGREGATES: &[&str] = &[
    "array_agg", "avg", "bit_and", "bit_or", "bit_xor", "bool_and", "bool_or", "count", "first_value", "last_value", "max",
    "max_by", "median", "min", "min_by", "mode", "nth_value", "stddev", "stddev_pop", "stddev_samp", "string_agg", "sum",
    "var_pop", "var_samp",
];

/// Most rows in all frames of one partition.
const MAX_FRAME_ROWS: usize = 2_000_000_000;

/// `own` are the aggregates that replace or add to DataFusion's.
pub(super) fn functions(own: Vec<Arc<AggregateUDF>>) -> Vec<Arc<WindowUDF>> {
    let all = [own, all_default_aggregate_functions()].concat();
    let function = |name: &&str| {
        let aggregate = all.iter().find(|f| f.name() == *name || f.aliases().iter().any(|alias| alias == *name))?;
        Some(Excluding::function(name, Arc::clone(aggregate)))
    };
    AGGREGATES.iter().filter_map(function).collect()
}

pub(super) fn array_agg() -> Arc<WindowUDF> {
    Excluding::function("array_agg", array_agg_udaf())
}

/// The aggregate of one of these functions.
#[must_use]
pub fn aggregate_of(function: &WindowUDF) -> Option<&AggregateUDF> {
    Some((function.inner().as_ref() as &dyn Any).downcast_ref::<Excluding>()?.aggregate.as_ref())
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Excluding {
    name: String,
    aggregate: Arc<AggregateUDF>,
    signature: Signature,
}

impl Excluding {
    fn function(name: &str, aggregate: Arc<AggregateUDF>) -> Arc<WindowUDF> {
        let signature = Signature::user_defined(Volatility::Immutable);
        Arc::new(WindowUDF::from(Self { name: format!("{PREFIX}{name}"), aggregate, signature }))
    }

    fn of_aggregate<'a, T>(&self, arguments: &'a [T]) -> Result<&'a [T]> {
        match arguments.get(OWN_ARGUMENTS..) {
            Some(rest) if !rest.is_empty() => Ok(rest),
            _ => plan_err!("{} needs an argument", self.aggregate.name()),
        }
    }
}

impl WindowUDFImpl for Excluding {
    fn name(&self) -> &str {
        &self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn coerce_types(&self, given: &[DataType]) -> Result<Vec<DataType>> {
        let field = |data_type: &DataType| Arc::new(Field::new("value", data_type.clone(), true));
        let fields: Vec<FieldRef> = self.of_aggregate(given)?.iter().map(field).collect();
        let mut types = vec![DataType::Utf8, DataType::Boolean, DataType::Boolean];
        types.extend(fields_with_udf(&fields, &*self.aggregate)?.iter().map(|field| field.data_type().clone()));
        Ok(types)
    }

    fn field(&self, args: WindowUDFFieldArgs) -> Result<FieldRef> {
        let result = self.aggregate.return_field(self.of_aggregate(args.input_fields())?)?;
        Ok(Arc::new(Field::new(args.name(), result.data_type().clone(), true)))
    }

    fn partition_evaluator(&self, args: PartitionEvaluatorArgs) -> Result<Box<dyn PartitionEvaluator>> {
        let fields = self.of_aggregate(args.input_fields())?;
        // Some aggregates read a constant argument from its expression.
        let expr = |(at, expr): (usize, &Arc<dyn PhysicalExpr>)| -> Arc<dyn PhysicalExpr> {
            match expr.downcast_ref::<Literal>() {
                Some(_) => Arc::clone(expr),
                None => Arc::new(Column::new(fields[at].name(), at)),
            }
        };
        Ok(Box::new(Evaluator {
            aggregate: Arc::clone(&self.aggregate),
            result: self.aggregate.return_field(fields)?,
            schema: Schema::new(fields.to_vec()),
            exprs: self.of_aggregate(args.input_exprs())?.iter().enumerate().map(expr).collect(),
            row: 0,
            peers: Vec::new(),
            frame_rows: 0,
        }))
    }
}

/// Is called for each row of one whole partition, in order.
#[derive(Debug)]
struct Evaluator {
    aggregate: Arc<AggregateUDF>,
    result: FieldRef,
    schema: Schema,
    exprs: Vec<Arc<dyn PhysicalExpr>>,
    row: usize,
    /// The runs of rows with equal sort keys.
    peers: Vec<Range<usize>>,
    frame_rows: usize,
}

impl Evaluator {
    fn accumulator(&self, is_distinct: bool) -> Result<Box<dyn Accumulator>> {
        self.aggregate.accumulator(AccumulatorArgs {
            return_field: Arc::clone(&self.result),
            schema: &self.schema,
            ignore_nulls: false,
            order_bys: &[],
            is_reversed: false,
            name: self.aggregate.name(),
            is_distinct,
            exprs: &self.exprs,
            expr_fields: self.schema.fields(),
        })
    }

    /// The rows of the partition that are not excluded for the current one.
    fn kept(&self, what: &str, rows: usize) -> [Range<usize>; 3] {
        let row = self.row..self.row + 1;
        let peers = self.peers.get(self.peers.partition_point(|peers| peers.end <= self.row));
        let excluded = match what {
            NO_OTHERS => 0..0,
            CURRENT_ROW => row.clone(),
            _ => peers.cloned().unwrap_or(0..rows),
        };
        [0..excluded.start, if what == TIES { row } else { 0..0 }, excluded.end..rows]
    }
}

impl PartitionEvaluator for Evaluator {
    fn uses_window_frame(&self) -> bool {
        true
    }

    /// The sort keys follow the arguments in `values`.
    fn evaluate(&mut self, values: &[ArrayRef], frame: &Range<usize>) -> Result<ScalarValue> {
        let [what, wanted, distinct, rest @ ..] = values else { return internal_err!("EXCLUDE lacks arguments") };
        let (arguments, keys) = rest.split_at(self.exprs.len());
        if self.row == 0 && !keys.is_empty() {
            self.peers = partition(keys)?.ranges();
        }
        checkpoint()?;
        self.frame_rows += frame.len();
        if self.frame_rows > MAX_FRAME_ROWS {
            let message = format!(
                "the frames with EXCLUDE in one partition have more than {MAX_FRAME_ROWS} rows in all; use smaller frames, \
                 or subtract the excluded rows from an aggregate of the whole frame"
            );
            return Err(Error::invalid(message).with(Condition::LimitExceeded).into());
        }
        let mut accumulator = self.accumulator(distinct.as_boolean().value(0))?;
        for kept in self.kept(what.as_string::<i32>().value(0), what.len()) {
            let (start, end) = (kept.start.max(frame.start), kept.end.min(frame.end));
            if start >= end {
                continue;
            }
            let wanted = wanted.as_boolean().slice(start, end - start);
            if wanted.true_count() > 0 {
                let rows = arguments.iter().map(|argument| filter(&argument.slice(start, end - start), &wanted));
                accumulator.update_batch(&rows.collect::<std::result::Result<Vec<_>, _>>()?)?;
            }
        }
        self.row += 1;
        accumulator.evaluate()
    }
}

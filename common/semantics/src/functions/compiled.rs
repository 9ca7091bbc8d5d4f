//! A function that evaluates planned expressions: `ancho_compiled(program, input, …)`.
//!
//! The program is a binary literal, so the call travels like any other. It holds one or more physical expressions over
//! the inputs. The result is the first of them that is not NULL, and each is evaluated only for rows that still need it.
use std::sync::{Arc, LazyLock};

use ancho_core::schema;
use arrow::{
    array::{ArrayRef, RecordBatch, RecordBatchOptions, new_null_array},
    compute::{is_null, kernels::zip::zip},
    datatypes::{DataType, Field, FieldRef, Schema, SchemaRef},
};
use datafusion::{
    common::{ScalarValue, internal_err, plan_datafusion_err, plan_err},
    error::Result,
    logical_expr::{
        ColumnarValue, Expr, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature, Volatility,
        expr::ScalarFunction, lit,
    },
    physical_expr::PhysicalExpr,
};
use prost::Message;
use xxhash_rust::xxh64::xxh64;

use super::{decoded::Decoded, scalar::strict_cast, session::CONTEXT};
use crate::sealed;

const NAME: &str = "ancho_compiled";
const VOLATILE_NAME: &str = "ancho_compiled_volatile";

/// Most bytes of programs that are kept decoded.
const CACHED_BYTES: usize = 16 << 20;

pub(super) fn function(volatile: bool) -> Arc<ScalarUDF> {
    let volatility = if volatile { Volatility::Volatile } else { Volatility::Immutable };
    Arc::new(ScalarUDF::from(Compiled(Signature::variadic_any(volatility))))
}

pub(super) fn is_call(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if matches!(call.name(), NAME | VOLATILE_NAME))
}

/// The call that yields the first of `alternatives` that is not NULL. They read `inputs` as the columns of `columns`.
pub(super) fn call(
    alternatives: &[Arc<dyn PhysicalExpr>],
    columns: &Schema,
    result: &Field,
    volatile: bool,
    inputs: Vec<Expr>,
) -> Result<Expr> {
    let wire = Wire {
        columns: schema::to_ipc(columns),
        result: schema::to_ipc(&Schema::new(vec![result.clone().with_name(NAME)])),
        alternatives: alternatives.iter().map(sealed::encode_expr).collect::<Result<_>>()?,
    };
    let program = lit(ScalarValue::Binary(Some(wire.encode_to_vec())));
    let args = std::iter::once(program).chain(inputs).collect();
    Ok(Expr::ScalarFunction(ScalarFunction::new_udf(function(volatile), args)))
}

/// The array in the type that was planned for it. Folding constants can change the type of an argument afterwards.
pub(super) fn as_type(array: ArrayRef, data_type: &DataType) -> Result<ArrayRef> {
    if array.data_type() == data_type { Ok(array) } else { strict_cast(&array, data_type) }
}

/// The columns as a program reads them: the optimizer may move its call to where they can be NULL.
pub(super) fn nullable(columns: &Schema) -> Schema {
    Schema::new(columns.fields().iter().map(|field| field.as_ref().clone().with_nullable(true)).collect::<Vec<_>>())
}

#[derive(Clone, PartialEq, Message)]
struct Wire {
    #[prost(bytes = "vec", tag = "1")]
    columns: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    result: Vec<u8>,
    #[prost(bytes = "vec", repeated, tag = "3")]
    alternatives: Vec<Vec<u8>>,
}

struct Program {
    /// The inputs as they were when the result's nullability was derived.
    declared: SchemaRef,
    columns: SchemaRef,
    result: FieldRef,
    alternatives: Vec<Arc<dyn PhysicalExpr>>,
}

impl Program {
    fn of(argument: Option<&ScalarValue>) -> Result<Arc<Self>> {
        static CACHE: LazyLock<Decoded<Program>> = LazyLock::new(|| Decoded::new(CACHED_BYTES));
        let Some(ScalarValue::Binary(Some(bytes))) = argument else { return plan_err!("{NAME} needs a program") };
        CACHE.get(bytes, || Ok((Self::decode(bytes)?, bytes.len())))
    }

    fn decode(bytes: &[u8]) -> Result<Self> {
        let wire = Wire::decode(bytes).map_err(|error| plan_datafusion_err!("{NAME} needs a program: {error}"))?;
        let declared = schema::from_ipc(&wire.columns)?;
        let columns = Arc::new(nullable(&declared));
        let Some(result) = schema::from_ipc(&wire.result)?.fields().first().cloned() else {
            return plan_err!("the program of {NAME} has no result");
        };
        let alternatives = wire.alternatives.iter().map(|bytes| sealed::decode_expr(bytes, &columns, &CONTEXT));
        Ok(Self { alternatives: alternatives.collect::<Result<_>>()?, declared, columns, result })
    }

    fn evaluate(&self, inputs: &[ColumnarValue], rows: usize) -> Result<ArrayRef> {
        let columns = inputs.iter().zip(self.columns.fields());
        let columns = columns.map(|(input, field)| as_type(input.to_array(rows)?, field.data_type()));
        let options = RecordBatchOptions::new().with_row_count(Some(rows));
        let batch =
            RecordBatch::try_new_with_options(Arc::clone(&self.columns), columns.collect::<Result<_>>()?, &options)?;
        let mut result = new_null_array(self.result.data_type(), rows);
        for alternative in &self.alternatives {
            let missing = is_null(&result)?;
            if missing.true_count() == 0 {
                break;
            }
            let values = alternative.evaluate_selection(&batch, &missing)?.into_array(rows)?;
            let values = as_type(values, self.result.data_type())?;
            result = if missing.true_count() == rows { values } else { zip(&missing, &values, &result)? };
        }
        Ok(result)
    }
}

#[derive(Debug, PartialEq, Eq, Hash)]
struct Compiled(Signature);

impl ScalarUDFImpl for Compiled {
    fn name(&self) -> &str {
        if self.0.volatility == Volatility::Volatile { VOLATILE_NAME } else { NAME }
    }

    /// A binary literal shows its first bytes only, which would give different programs one name.
    fn schema_name(&self, args: &[Expr]) -> Result<String> {
        let Some((Expr::Literal(ScalarValue::Binary(Some(program)), _), inputs)) = args.split_first() else {
            return plan_err!("{NAME} needs a program");
        };
        let inputs: Vec<String> = inputs.iter().map(|input| input.schema_name().to_string()).collect();
        Ok(format!("{NAME}({:x},{})", xxh64(program, 0), inputs.join(",")))
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, _: &[DataType]) -> Result<DataType> {
        internal_err!("the type of {NAME} is in its program")
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        let program = Program::of(args.scalar_arguments.first().copied().flatten())?;
        let mut inputs = args.arg_fields.iter().skip(1).zip(program.declared.fields());
        let nullable =
            program.result.is_nullable() || inputs.any(|(now, then)| now.is_nullable() && !then.is_nullable());
        Ok(Arc::new(program.result.as_ref().clone().with_nullable(nullable)))
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let Some((ColumnarValue::Scalar(program), inputs)) = args.args.split_first() else {
            return plan_err!("{NAME} needs a program");
        };
        let program = Program::of(Some(program))?;
        stacker::maybe_grow(sealed::STACK_RED_ZONE, sealed::STACK_SEGMENT, || {
            program.evaluate(inputs, args.number_rows)
        })
        .map(ColumnarValue::Array)
    }
}

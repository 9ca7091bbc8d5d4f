//! Bounds the copies that `unnest` makes of a row's other values, one for each element of its list.
use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef};
use datafusion::{
    common::{Column, plan_err, tree_node::Transformed},
    error::Result,
    logical_expr::{
        ColumnarValue, Expr, LogicalPlan, Projection, ReturnFieldArgs, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl,
        Signature, Unnest, Volatility,
    },
};

use super::{memory::process_memory, sizes, too_large};

const NAME: &str = "ancho_unnested";
/// DataFusion makes about this many rows at a time, but never splits a list.
const BATCH_ROWS: u64 = 8192;

/// Puts the check below an `unnest` whose unused columns are pruned.
///
/// # Errors
/// Never for a valid plan.
pub fn guard(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let LogicalPlan::Unnest(unnest) = node else { return Ok(Transformed::no(node)) };
    let schema = unnest.input.schema();
    let column = |index: usize| Expr::Column(Column::from(schema.qualified_field(index)));
    let is_list = |index: usize| unnest.list_type_columns.iter().any(|(list, _)| *list == index);
    let all = 0..schema.fields().len();
    let copied = all.clone().filter(|index| !is_list(*index) && may_be_large(schema.field(*index).data_type()));
    let copied: Vec<Expr> = copied.map(column).collect();
    if copied.is_empty() || unnest.list_type_columns.is_empty() || is_guard(&unnest.input) {
        return Ok(Transformed::no(LogicalPlan::Unnest(unnest)));
    }
    let columns = all.map(|index| {
        if !is_list(index) {
            return column(index);
        }
        let (table, field) = schema.qualified_field(index);
        let args = [column(index)].into_iter().chain(copied.clone()).collect();
        function().call(args).alias_qualified(table.cloned(), field.name())
    });
    let input = Arc::new(LogicalPlan::Projection(Projection::try_new(columns.collect(), Arc::clone(&unnest.input))?));
    Ok(Transformed::yes(LogicalPlan::Unnest(Unnest { input, ..unnest })))
}

/// Copies of views and dictionaries share their bytes.
fn may_be_large(data_type: &DataType) -> bool {
    use DataType::{Binary, FixedSizeBinary, LargeBinary, LargeUtf8, Utf8};
    data_type.is_nested() || matches!(data_type, Utf8 | LargeUtf8 | Binary | LargeBinary | FixedSizeBinary(_))
}

fn is_guard(plan: &LogicalPlan) -> bool {
    let LogicalPlan::Projection(projection) = plan else { return false };
    projection.expr.iter().any(|expr| {
        matches!(expr, Expr::Alias(alias) if matches!(&*alias.expr, Expr::ScalarFunction(call) if call.name() == NAME))
    })
}

pub fn function() -> Arc<ScalarUDF> {
    // Volatile, so that it stays where it is put.
    Arc::new(ScalarUDF::from(Unnested(Signature::variadic_any(Volatility::Volatile))))
}

/// Its first argument, a list, if there is room for a copy of the others for each element.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Unnested(Signature);

impl ScalarUDFImpl for Unnested {
    fn name(&self) -> &str {
        NAME
    }

    fn signature(&self) -> &Signature {
        &self.0
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        types.first().cloned().map_or_else(|| plan_err!("{NAME} needs a list"), Ok)
    }

    fn return_field_from_args(&self, args: ReturnFieldArgs) -> Result<FieldRef> {
        args.arg_fields.first().cloned().map_or_else(|| plan_err!("{NAME} needs a list"), Ok)
    }

    fn invoke_with_args(&self, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let [list, others @ ..] = args.args.as_slice() else { return plan_err!("{NAME} needs a list") };
        let (mut total, mut batch) = (0_u64, 0_u64);
        for row in 0..args.number_rows {
            let bytes: u64 = others.iter().map(|value| sizes::row_bytes(value, row)).sum();
            let copies = sizes::row_length(list, row)?;
            total = total.saturating_add(bytes.saturating_mul(copies));
            batch = batch.max(bytes.saturating_mul(copies.max(BATCH_ROWS)));
        }
        let (bytes, limit) = (total.min(batch), process_memory() / 2);
        if bytes <= limit {
            return Ok(list.clone());
        }
        Err(too_large(format!(
            "unnest would make {} MiB of copies of the other columns; the limit is {} MiB, half of --memory",
            bytes >> 20,
            limit >> 20
        ))
        .into())
    }
}

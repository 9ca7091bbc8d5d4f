//! The filters of the stable scan protocol: a column compared with constants of its own type.
//!
//! A filter must mean the same in every release, so floats (NaN, signed zeros), intervals and casts are left out.
use std::sync::Arc;

use ancho_core::{ipc, row_ids};
use ancho_proto::v1::StableScanFilter;
use arrow::{
    array::{Array, RecordBatch},
    datatypes::{DataType, Field, Schema},
};
use datafusion::{
    common::ScalarValue,
    logical_expr::{Expr, Operator},
    physical_expr::{
        PhysicalExpr,
        expressions::{BinaryExpr, Column, Literal, in_list, is_not_null, is_null},
    },
};

use super::wire::to_ipc;

const COMPARISONS: [(&str, Operator); 6] = [
    ("=", Operator::Eq),
    ("<>", Operator::NotEq),
    ("<", Operator::Lt),
    ("<=", Operator::LtEq),
    (">", Operator::Gt),
    (">=", Operator::GtEq),
];
const IN: &str = "IN";
const IS_NULL: &str = "IS NULL";
const IS_NOT_NULL: &str = "IS NOT NULL";

/// Largest encoded operands of a filter that is sent.
const MAX_VALUES_BYTES: usize = 64 << 10;

/// The column at an index, if filters on it can be sent.
fn filterable(schema: &Schema, index: usize) -> Option<&Field> {
    let field = (index < row_ids::own_columns(schema)).then(|| schema.field(index))?;
    let kind = field.data_type();
    let exact = matches!(kind, DataType::Boolean | DataType::Date32 | DataType::Timestamp(..));
    (exact || kind.is_integer() || kind.is_decimal() || kind.is_string()).then_some(field)
}

/// The message for a conjunct over a table's columns, if the protocol can express it.
#[must_use]
pub fn encode(filter: &Expr, schema: &Schema) -> Option<StableScanFilter> {
    let (column, operator, operands): (&Expr, &str, Vec<&Expr>) = match filter {
        Expr::BinaryExpr(binary) => {
            let (name, _) = COMPARISONS.iter().find(|(_, op)| *op == binary.op)?;
            (binary.left.as_ref(), *name, vec![binary.right.as_ref()])
        }
        Expr::InList(list) if !list.negated => (list.expr.as_ref(), IN, list.list.iter().collect()),
        Expr::IsNull(column) => (column.as_ref(), IS_NULL, Vec::new()),
        Expr::IsNotNull(column) => (column.as_ref(), IS_NOT_NULL, Vec::new()),
        _ => return None,
    };
    let Expr::Column(column) = column else { return None };
    let index = schema.index_of(&column.name).ok()?;
    let field = filterable(schema, index)?;
    let constant = |operand: &Expr| match operand {
        Expr::Literal(value, _) if !value.is_null() && value.data_type() == *field.data_type() => Some(value.clone()),
        _ => None,
    };
    let constants = operands.into_iter().map(constant).collect::<Option<Vec<_>>>()?;
    let values = match constants.is_empty() {
        true => Vec::new(),
        false => {
            to_ipc(&RecordBatch::try_from_iter([("value", ScalarValue::iter_to_array(constants).ok()?)]).ok()?).ok()?
        }
    };
    (values.len() <= MAX_VALUES_BYTES).then(|| StableScanFilter {
        column: index as u64,
        operator: operator.to_owned(),
        values: values.into(),
    })
}

/// The predicate over a table's columns; `None` for a filter that this release does not understand.
#[must_use]
pub fn decode(filter: &StableScanFilter, schema: &Schema) -> Option<Arc<dyn PhysicalExpr>> {
    let index = usize::try_from(filter.column).ok()?;
    let field = filterable(schema, index)?;
    let column: Arc<dyn PhysicalExpr> = Arc::new(Column::new(field.name(), index));
    match filter.operator.as_str() {
        IS_NULL => is_null(column).ok(),
        IS_NOT_NULL => is_not_null(column).ok(),
        IN => in_list(column, constants(filter, field)?, &false, schema).ok(),
        name => {
            let (_, operator) = COMPARISONS.iter().find(|(known, _)| *known == name)?;
            let [constant] = <[_; 1]>::try_from(constants(filter, field)?).ok()?;
            Some(Arc::new(BinaryExpr::new(column, *operator, constant)))
        }
    }
}

fn constants(filter: &StableScanFilter, field: &Field) -> Option<Vec<Arc<dyn PhysicalExpr>>> {
    let batch = ipc::read_batch(&filter.values).ok()?;
    let values = batch.columns().first().filter(|values| values.data_type() == field.data_type())?;
    let constant = |row| {
        let value = ScalarValue::try_from_array(values, row).ok()?;
        Some(Arc::new(Literal::new(value)) as Arc<dyn PhysicalExpr>)
    };
    (0..values.len()).map(constant).collect()
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{ArrayRef, AsArray, Float64Array, Int64Array, StringArray},
        datatypes::Int64Type,
    };
    use datafusion::{
        physical_plan::filter::batch_filter,
        prelude::{col, lit},
    };

    use super::*;

    fn rows() -> RecordBatch {
        let columns: [(&str, ArrayRef); 3] = [
            ("k", Arc::new(Int64Array::from(vec![1, 2, 3]))),
            ("s", Arc::new(StringArray::from(vec![Some("a"), None, Some("c")]))),
            ("f", Arc::new(Float64Array::from(vec![0.0, -0.0, f64::NAN]))),
        ];
        RecordBatch::try_from_iter(columns).unwrap()
    }

    #[test]
    fn a_filter_keeps_its_meaning() {
        let (rows, two) = (rows(), || lit(2_i64));
        for (filter, kept) in [
            (col("k").eq(two()), &[2_i64][..]),
            (col("k").not_eq(two()), &[1, 3]),
            (col("k").lt(two()), &[1]),
            (col("k").lt_eq(two()), &[1, 2]),
            (col("k").gt(two()), &[3]),
            (col("k").gt_eq(two()), &[2, 3]),
            (col("s").in_list(vec![lit("c"), lit("x")], false), &[3]),
            (col("s").is_null(), &[2]),
            (col("s").is_not_null(), &[1, 3]),
        ] {
            let predicate = decode(&encode(&filter, &rows.schema()).unwrap(), &rows.schema()).unwrap();
            let found = batch_filter(&rows, &predicate).unwrap();
            assert_eq!(found.column(0).as_primitive::<Int64Type>().values().to_vec(), kept, "{filter}");
        }
    }

    #[test]
    fn other_filters_are_not_sent() {
        for filter in [
            col("f").eq(lit(0.0)),
            col("k").eq(lit(2_i32)),
            col("k").eq(col("k")),
            lit(2_i64).lt(col("k")),
            col("k").in_list(vec![lit(2_i64)], true),
            col("k").eq(lit(1_i64)).or(col("s").is_null()),
        ] {
            assert_eq!(encode(&filter, &rows().schema()), None, "{filter}");
        }
    }
}

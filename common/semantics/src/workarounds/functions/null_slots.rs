//! What is left in the slots of NULL lists and structs.
//!
//! Arrow lets a NULL list keep its elements and a NULL struct its fields; `CASE` and `nullif` make such values. They
//! show again in field access (apache/datafusion#25122), `unnest` of a struct (#25389), `array_append` and
//! `array_prepend` (#25229), and break `array_repeat` (#25230). So the arguments of these are cleared first.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, StructArray, UInt64Array},
    compute::{is_null, nullif, take},
    datatypes::DataType,
};
use datafusion::{
    common::{Column, DFSchema, tree_node::Transformed},
    error::Result,
    logical_expr::{Expr, ExprSchemable, LogicalPlan, Projection, Unnest},
};

use super::identity::Identity;

/// The same values, with empty NULL lists and maps, and NULL in the fields of NULL structs.
pub(super) fn clear(array: ArrayRef) -> Result<ArrayRef> {
    match array.data_type() {
        DataType::Struct(_) => clear_fields(array.as_struct()),
        DataType::List(_) | DataType::LargeList(_) | DataType::Map(..) if array.null_count() > 0 => {
            let rows = UInt64Array::new((0..array.len() as u64).collect(), array.nulls().cloned());
            Ok(take(&array, &rows, None)?)
        }
        _ => Ok(array),
    }
}

fn clear_fields(structs: &StructArray) -> Result<ArrayRef> {
    let null_rows = (structs.null_count() > 0).then(|| is_null(structs)).transpose()?;
    let mut columns = Vec::with_capacity(structs.num_columns());
    for column in structs.columns() {
        let has_validity = !matches!(column.data_type(), DataType::Union(..) | DataType::RunEndEncoded(..));
        let column = match &null_rows {
            Some(null_rows) if has_validity => nullif(column, null_rows)?,
            _ => Arc::clone(column),
        };
        // One call of `get_field` may follow a whole path.
        columns.push(column.as_struct_opt().map(clear_fields).transpose()?.unwrap_or(column));
    }
    let (fields, nulls) = (structs.fields().clone(), structs.nulls().cloned());
    Ok(Arc::new(StructArray::try_new_with_length(fields, columns, nulls, structs.len())?))
}

/// Clears the argument of a call that would read the slots of its NULLs.
pub(super) fn clear_argument(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let Expr::ScalarFunction(mut call) = expr else { return Transformed::no(expr) };
    let position = match call.name() {
        "get_field" | "array_append" | "array_repeat" => 0,
        "array_prepend" => 1,
        _ => return Transformed::no(Expr::ScalarFunction(call)),
    };
    match call.args.get_mut(position) {
        Some(argument) if argument.get_type(schema).is_ok_and(|data_type| data_type.is_nested()) => {
            *argument = Identity::ClearNullSlots.around(std::mem::take(argument));
            Transformed::yes(Expr::ScalarFunction(call))
        }
        _ => Transformed::no(Expr::ScalarFunction(call)),
    }
}

/// Clears the structs that an `unnest` expands into columns.
pub(super) fn clear_unnested(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    match node {
        LogicalPlan::Unnest(unnest) if !unnest.struct_type_columns.is_empty() => {
            let columns = unnest.input.schema().iter().enumerate().map(|(index, (table, field))| {
                let column = Expr::Column(Column::from((table, field)));
                if unnest.struct_type_columns.contains(&index) {
                    Identity::ClearNullSlots.around(column).alias_qualified(table.cloned(), field.name())
                } else {
                    column
                }
            });
            let cleared = Projection::try_new(columns.collect(), Arc::clone(&unnest.input))?;
            let input = Arc::new(LogicalPlan::Projection(cleared));
            Ok(Transformed::yes(LogicalPlan::Unnest(Unnest { input, ..unnest })))
        }
        other => Ok(Transformed::no(other)),
    }
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, Rows, still_wrong};

    const TABLE: &str =
        "CREATE TABLE n (id INT, l INT[], r STRUCT<p INT>) AS VALUES (1, [1], {p: 1}), (2, [2], {p: 2})";

    #[tokio::test]
    async fn canary_a_null_struct_has_fields() {
        still_wrong(&[TABLE, "SELECT nullif(r, r)['p'] FROM n"], &["NULL", "NULL"], Rows(&["1", "2"])).await;
        still_wrong(&[TABLE, "SELECT unnest(nullif(r, r)) FROM n"], &["NULL", "NULL"], Rows(&["1", "2"])).await;
    }

    #[tokio::test]
    async fn canary_a_null_list_has_elements() {
        still_wrong(
            &[TABLE, "SELECT array_append(nullif(l, [1]), 9) FROM n"],
            &["[9]", "[2, 9]"],
            Rows(&["[1, 9]", "[2, 9]"]),
        )
        .await;
        still_wrong(
            &[TABLE, "SELECT array_repeat(nullif(l, [1]), 1)[1] FROM n"],
            &["NULL", "[2]"],
            Fails("Max offset of 2 exceeds length of values 1"),
        )
        .await;
    }
}

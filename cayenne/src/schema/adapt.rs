//! Converts values that were stored under an older schema.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, FixedSizeListArray, GenericListArray, OffsetSizeTrait, StructArray, new_null_array,
};
use arrow::datatypes::{DataType, Field, FieldRef, TimeUnit};
use arrow::error::{ArrowError, Result as ArrowResult};

use super::table_schema::relabel;
use crate::format::intervals;

/// Values of an older form of a field in its newer form.
pub(crate) fn adapt(array: &ArrayRef, to: &Field) -> ArrowResult<ArrayRef> {
    if array.data_type() == to.data_type() {
        return Ok(Arc::clone(array));
    }
    Ok(match (array.data_type(), to.data_type()) {
        (DataType::Struct(_), DataType::Struct(fields)) => {
            let old = array.as_struct();
            let columns = fields.iter().map(|field| match old.column_by_name(field.name()) {
                Some(column) => adapt(column, field),
                None => Ok(new_null_array(field.data_type(), old.len())),
            });
            let columns = columns.collect::<ArrowResult<Vec<_>>>()?;
            Arc::new(StructArray::try_new_with_length(fields.clone(), columns, old.nulls().cloned(), old.len())?)
        }
        (DataType::List(_), DataType::List(item)) => adapt_list::<i32>(array, item)?,
        (DataType::LargeList(_), DataType::LargeList(item)) => adapt_list::<i64>(array, item)?,
        (DataType::FixedSizeList(_, size), DataType::FixedSizeList(item, _)) => {
            let old = array.as_fixed_size_list();
            let items = adapt(old.values(), item)?;
            let nulls = old.nulls().cloned();
            Arc::new(FixedSizeListArray::try_new_with_length(Arc::clone(item), *size, items, nulls, old.len())?)
        }
        (DataType::Int64, DataType::Timestamp(_, zone)) => {
            adapt(&relabel(array, &DataType::Timestamp(TimeUnit::Microsecond, zone.clone()))?, to)?
        }
        (from @ DataType::Struct(_), DataType::Interval(_)) => intervals::from_structs(array.as_struct())
            .ok_or_else(|| ArrowError::CastError(format!("values of type {from} cannot be read as intervals")))?,
        (from, to) if from.is_nested() || to.is_nested() => {
            return Err(ArrowError::CastError(format!("values of type {from} cannot be read as {to}")));
        }
        (_, to) => ancho_types::infinity::cast(array, to)?,
    })
}

fn adapt_list<O: OffsetSizeTrait>(array: &ArrayRef, item: &FieldRef) -> ArrowResult<ArrayRef> {
    let old = array.as_list::<O>();
    let items = adapt(old.values(), item)?;
    Ok(Arc::new(GenericListArray::try_new(Arc::clone(item), old.offsets().clone(), items, old.nulls().cloned())?))
}

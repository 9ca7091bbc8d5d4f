//! Functions of lists and maps that have DuckDB's or Trino's name and, in DataFusion, another meaning. No reports are known.
use std::sync::Arc;

use ancho_core::{
    calendar::instants::on_arrays,
    error::{Condition, Error},
    schema::item_of,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, ListArray, UInt64Array, make_comparator},
    buffer::{NullBuffer, OffsetBuffer},
    compute::{SortOptions, cast, concat, take},
    datatypes::{DataType, Field, Int64Type},
};
use datafusion::{
    common::{ScalarValue, plan_err},
    error::Result,
    functions_nested::{
        array_compact::array_compact_udf, extract::array_element_udf, map_extract::map_extract_udf,
        set_ops::array_distinct_udf, sort::array_sort_udf,
    },
    logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF, binary::binary_numeric_coercion},
};

use super::patched::{Patch, coerced};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        NullIsLargest.on(array_sort_udf()),
        WithoutAliases("array_distinct").on(array_distinct_udf()),
        DropsNulls.on(array_distinct_udf()),
        Lookup::MapExtract.on(map_extract_udf()),
        Lookup::ElementAt.on(map_extract_udf()),
    ]
}

/// The built-in function, whose alias has become a function of its own.
#[derive(Debug, PartialEq, Eq, Hash)]
struct WithoutAliases(&'static str);

impl Patch for WithoutAliases {
    fn only_name(&self) -> Option<&'static str> {
        Some(self.0)
    }
}

/// `array_sort` puts NULLs first in both directions, where `ORDER BY` takes NULL for the largest value. It also sorts a
/// whole batch by the options of its first row.
#[derive(Debug, PartialEq, Eq, Hash)]
struct NullIsLargest;

impl Patch for NullIsLargest {
    fn invoke(&self, builtin: &ScalarUDF, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        if args.number_rows > 1 && args.args.iter().skip(1).any(|option| matches!(option, ColumnarValue::Array(_))) {
            let (columns, mut sorted) = (ColumnarValue::values_to_arrays(&args.args)?, Vec::new());
            for row in 0..args.number_rows {
                let own = columns.iter().map(|column| ColumnarValue::Array(column.slice(row, 1))).collect();
                let call = ScalarFunctionArgs { args: own, number_rows: 1, ..args.clone() };
                sorted.push(self.invoke(builtin, call)?.into_array(1)?);
            }
            let sorted: Vec<&dyn Array> = sorted.iter().map(|list| &**list).collect();
            return Ok(ColumnarValue::Array(concat(&sorted)?));
        }
        let direction = args.args.get(1).map(|direction| direction.to_array(1)).transpose()?;
        let direction = direction.as_ref().and_then(|words| words.as_string_opt::<i32>()?.iter().next()?);
        let nulls =
            if direction.is_some_and(|word| word.eq_ignore_ascii_case("DESC")) { "NULLS FIRST" } else { "NULLS LAST" };
        for default in ["ASC", nulls].into_iter().skip(args.args.len().saturating_sub(1)) {
            args.args.push(ColumnarValue::Scalar(ScalarValue::from(default)));
            args.arg_fields.push(Arc::new(Field::new("", DataType::Utf8, false)));
        }
        builtin.inner().invoke_with_args(args)
    }
}

/// `list_distinct` keeps a NULL, which is right only for Trino's `array_distinct`.
#[derive(Debug, PartialEq, Eq, Hash)]
struct DropsNulls;

impl Patch for DropsNulls {
    fn only_name(&self) -> Option<&'static str> {
        Some("list_distinct")
    }

    fn invoke(&self, builtin: &ScalarUDF, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let planned = args.return_type().clone();
        args.args = vec![builtin.inner().invoke_with_args(args.clone())?];
        array_compact_udf().inner().invoke_with_args(args)?.cast_to(&planned, None)
    }
}

/// A missing key and a NULL map both give `[NULL]`, like a NULL value. `element_at` of a list is an internal error.
#[derive(Debug, PartialEq, Eq, Hash)]
enum Lookup {
    MapExtract,
    ElementAt,
}

impl Patch for Lookup {
    const COERCES: bool = true;

    fn only_name(&self) -> Option<&'static str> {
        Some(if *self == Self::ElementAt { "element_at" } else { "map_extract" })
    }

    fn coerce(&self, builtin: &ScalarUDF, types: &[DataType]) -> Result<Vec<DataType>> {
        match (self, types) {
            (_, [DataType::Map(..) | DataType::Null, key]) => {
                let mut taken = builtin.coerce_types(types)?;
                // In the type of the map's keys, 1.4 would find 1.
                if let Some(common) = binary_numeric_coercion(&taken[1], key).filter(|_| !taken[1].is_floating()) {
                    taken[1] = if key.is_floating() { DataType::Float64 } else { common };
                }
                Ok(taken)
            }
            (Self::ElementAt, [list, position])
                if item_of(list).is_some() && (position.is_integer() || position.is_null()) =>
            {
                coerced(&array_element_udf(), types)
            }
            (Self::ElementAt, _) => plan_err!("element_at takes an array and an integer, or a map and a key"),
            (Self::MapExtract, _) => plan_err!("map_extract takes a map and a key"),
        }
    }

    fn overload_type(&self, _: &ScalarUDF, types: &[DataType]) -> Result<Option<DataType>> {
        Ok(types.first().and_then(item_of).map(|item| item.data_type().clone()))
    }

    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        match args.args.first().map(ColumnarValue::data_type) {
            Some(DataType::Map(..)) => on_arrays(&args.args, |arrays| values_of_keys(&arrays[0], &arrays[1])),
            Some(DataType::List(_) | DataType::LargeList(_)) => {
                if args.args[1].to_array(1)?.as_primitive::<Int64Type>().iter().any(|position| position == Some(0)) {
                    let message = "positions in element_at start at 1, or at -1 from the end";
                    return Err(Error::invalid(message).with(Condition::BadArgument).into());
                }
                array_element_udf().inner().invoke_with_args(args)
            }
            _ => builtin.inner().invoke_with_args(args),
        }
    }
}

/// For each map, a list with the value of the key, or an empty one.
fn values_of_keys(maps: &ArrayRef, keys: &ArrayRef) -> Result<ArrayRef> {
    let (maps, offsets) = (maps.as_map(), maps.as_map().value_offsets());
    let stored = cast(maps.keys(), keys.data_type())?;
    let compare = make_comparator(&stored, keys, SortOptions::default())?;
    let nulls = NullBuffer::union(maps.nulls(), keys.logical_nulls().as_ref());
    let find = |row: usize| {
        let is_known = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
        (offsets[row] as usize..offsets[row + 1] as usize).find(|entry| is_known && compare(*entry, row).is_eq())
    };
    let found: Vec<Option<usize>> = (0..maps.len()).map(find).collect();
    let positions = UInt64Array::from_iter_values(found.iter().flatten().map(|entry| *entry as u64));
    let field = Arc::new(Field::new_list_field(maps.value_type().clone(), true));
    let lengths = OffsetBuffer::from_lengths(found.iter().map(|entry| usize::from(entry.is_some())));
    Ok(Arc::new(ListArray::try_new(field, lengths, take(maps.values(), &positions, None)?, nulls)?))
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn canary_the_meanings_differ() {
        for (sql, right, wrong) in [
            ("SELECT list_sort([2, NULL, 1])[1]", "1", "NULL"),
            ("SELECT array_length(list_distinct([1, NULL]))", "1", "2"),
            ("SELECT array_length(element_at(map([1], [2]), 3))", "0", "1"),
        ] {
            still_wrong(&[sql], &[right], Rows(&[wrong])).await;
        }
    }
}

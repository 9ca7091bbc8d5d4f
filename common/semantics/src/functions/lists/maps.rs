//! `map_concat` and `map_from_entries`, as in DuckDB.
use std::{
    collections::{HashMap, HashSet, hash_map::Entry},
    sync::Arc,
};

use ancho_core::{convert::type_name, limits::memory};
use arrow::{
    array::{Array, ArrayRef, AsArray, MapArray, StructArray, new_null_array},
    buffer::{NullBuffer, OffsetBuffer},
    compute::interleave,
    datatypes::{DataType, Field, FieldRef, Fields},
    row::{RowConverter, SortField},
};
use datafusion::{
    common::Result,
    logical_expr::{ScalarUDF, binary::type_union_resolution},
};

use super::{item_field, plain_lists, wrong_arguments};
use crate::functions::{
    ordered::canonical,
    scalar::{Scalar, Takes::AsGiven, bad_argument, strict_cast},
};

pub(super) fn functions() -> [Arc<ScalarUDF>; 2] {
    [
        Scalar::new("map_concat", &[AsGiven], DataType::Null, map_concat)
            .variadic()
            .returning(|types| Ok(MapType::common(types)?.data_type())),
        Scalar::new("map_from_entries", &[AsGiven], DataType::Null, map_from_entries)
            .returning(|types| Ok(MapType::of_entries(&types[0])?.data_type())),
    ]
    .map(Scalar::function)
}

struct MapType {
    key: DataType,
    value: DataType,
}

/// The entries of each map, or `None` for NULL. An entry is the number of an array, and a position in it.
type Entries = Vec<Option<Vec<(usize, usize)>>>;

impl MapType {
    fn of_pair(entry: &DataType) -> Option<Self> {
        if entry.is_null() {
            return Some(Self { key: DataType::Null, value: DataType::Null });
        }
        let DataType::Struct(fields) = entry else { return None };
        let [key, value] = &fields[..] else { return None };
        Some(Self { key: key.data_type().clone(), value: value.data_type().clone() })
    }

    fn of_entries(list: &DataType) -> Result<Self> {
        item_field(list).and_then(|item| Self::of_pair(item.data_type())).ok_or_else(|| {
            wrong_arguments(format!("map_from_entries takes an array of key-value pairs, not {}", type_name(list)))
        })
    }

    fn common(maps: &[DataType]) -> Result<Self> {
        let (mut keys, mut values) = (Vec::new(), Vec::new());
        for map in maps {
            let own = match map {
                DataType::Map(entry, _) => Self::of_pair(entry.data_type()),
                DataType::Null => Self::of_pair(map),
                _ => None,
            };
            let own = own.ok_or_else(|| wrong_arguments(format!("map_concat takes maps, not {}", type_name(map))))?;
            keys.push(own.key);
            values.push(own.value);
        }
        let common = |mut types: Vec<DataType>, what: &str| {
            types.dedup();
            let found = if types.len() == 1 { types.pop() } else { type_union_resolution(&types) };
            found.ok_or_else(|| wrong_arguments(format!("the {what} of the maps in map_concat have no common type")))
        };
        Ok(Self { key: common(keys, "keys")?, value: common(values, "values")? })
    }

    fn fields(&self) -> Fields {
        Fields::from(vec![Field::new("key", self.key.clone(), false), Field::new("value", self.value.clone(), true)])
    }

    fn entry(&self) -> FieldRef {
        Arc::new(Field::new("entries", DataType::Struct(self.fields()), false))
    }

    fn data_type(&self) -> DataType {
        DataType::Map(self.entry(), false)
    }

    fn key_converter(&self) -> Result<RowConverter> {
        Ok(RowConverter::new(vec![SortField::new(self.key.clone())])?)
    }

    fn build(&self, keys: &[ArrayRef], values: &[ArrayRef], maps: &Entries) -> Result<ArrayRef> {
        let positions: Vec<(usize, usize)> = maps.iter().flatten().flatten().copied().collect();
        let pick = |arrays: &[ArrayRef]| {
            let arrays: Vec<&dyn Array> = arrays.iter().map(|array| &**array).collect();
            interleave(&arrays, &positions)
        };
        let entries = StructArray::try_new(self.fields(), vec![pick(keys)?, pick(values)?], None)?;
        let offsets = OffsetBuffer::from_lengths(maps.iter().map(|map| map.as_ref().map_or(0, Vec::len)));
        let nulls: NullBuffer = maps.iter().map(Option::is_some).collect();
        Ok(Arc::new(MapArray::try_new(self.entry(), offsets, entries, Some(nulls), false)?))
    }
}

/// A key keeps its first place and its last value. NULL maps are skipped.
fn map_concat(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let types: Vec<DataType> = arguments.iter().map(|maps| maps.data_type().clone()).collect();
    let result = MapType::common(&types)?;
    let converter = result.key_converter()?;
    let typed = |maps: &ArrayRef| {
        if maps.data_type().is_null() { new_null_array(&result.data_type(), rows) } else { Arc::clone(maps) }
    };
    let arguments: Vec<ArrayRef> = arguments.iter().map(typed).collect();
    let (mut keys, mut values, mut encoded, mut bytes) = (Vec::new(), Vec::new(), Vec::new(), 0);
    for maps in &arguments {
        // A slice of rows has the entries of the whole batch.
        let (maps, offsets) = (maps.as_map(), maps.as_map().value_offsets());
        let entries = maps.entries().slice(offsets[0] as usize, (offsets[rows] - offsets[0]) as usize);
        let own_keys = strict_cast(entries.column(0), &result.key)?;
        let own_encoded = converter.convert_columns(&[canonical(&own_keys)])?;
        bytes += own_encoded.size() as u64;
        memory::check("map_concat", bytes, rows)?;
        keys.push(own_keys);
        values.push(strict_cast(entries.column(1), &result.value)?);
        encoded.push(own_encoded);
    }
    let mut merged: Entries = Vec::with_capacity(rows);
    for row in 0..rows {
        let (mut entries, mut places) = (Vec::new(), HashMap::<&[u8], usize>::new());
        for (source, maps) in arguments.iter().enumerate().filter(|(_, maps)| maps.is_valid(row)) {
            let offsets = maps.as_map().value_offsets();
            for position in (offsets[row]..offsets[row + 1]).map(|at| (at - offsets[0]) as usize) {
                match places.entry(encoded[source].row(position).data()) {
                    Entry::Vacant(place) => {
                        place.insert(entries.len());
                        entries.push((source, position));
                    }
                    Entry::Occupied(place) => entries[*place.get()] = (source, position),
                }
            }
        }
        merged.push(arguments.iter().any(|maps| maps.is_valid(row)).then_some(entries));
    }
    result.build(&keys, &values, &merged)
}

fn map_from_entries(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let result = MapType::of_entries(arguments[0].data_type())?;
    let lists = plain_lists(&arguments[0])?;
    let pairs = match lists.values().as_struct_opt() {
        Some(pairs) => pairs.clone(),
        None => StructArray::new_null(result.fields(), lists.values().len()),
    };
    let offsets = lists.value_offsets();
    let encoded = result.key_converter()?.convert_columns(&[canonical(pairs.column(0))])?;
    let missing = NullBuffer::union(pairs.nulls(), pairs.column(0).logical_nulls().as_ref());
    let entries_of = |row: usize| -> Result<Vec<(usize, usize)>> {
        let (mut entries, mut seen) = (Vec::new(), HashSet::new());
        for position in offsets[row] as usize..offsets[row + 1] as usize {
            if missing.as_ref().is_some_and(|missing| missing.is_null(position)) {
                return Err(bad_argument("an entry or a key of map_from_entries cannot be NULL".to_owned()));
            }
            if !seen.insert(encoded.row(position).data()) {
                return Err(bad_argument("the keys of map_from_entries must be unique".to_owned()));
            }
            entries.push((0, position));
        }
        Ok(entries)
    };
    let maps = (0..rows).map(|row| lists.is_valid(row).then(|| entries_of(row)).transpose());
    result.build(&pairs.columns()[..1], &pairs.columns()[1..], &maps.collect::<Result<Entries>>()?)
}

//! The leaf types that the library reads wrongly or incompletely.
//!
//! It wraps INT96 timestamps around, drops the months of intervals and does not mark UUIDs. So the first two are read as
//! 12 plain bytes and decoded here, at any depth of nesting.
use std::{slice::Iter, sync::Arc};

use ancho_core::{
    calendar::instants::{tick, year_month_day},
    convert::{BadValue, timestamp_range},
    limits::types::nested_fields,
    parameters::TypeFlag,
};
use arrow::{
    array::{
        Array, ArrayRef, AsArray, FixedSizeBinaryArray, IntervalMonthDayNanoArray, OffsetSizeTrait, StringViewArray,
        TimestampMicrosecondArray, TimestampNanosecondArray, make_array,
    },
    datatypes::{DataType, Field, FieldRef, IntervalMonthDayNano, IntervalUnit, TimeUnit},
    error::ArrowError,
    temporal_conversions::time64ns_to_time,
};
use parquet::{
    arrow::{ARROW_SCHEMA_META_KEY, parquet_to_arrow_schema},
    basic::{ConvertedType, LogicalType, Type as Physical},
    errors::{ParquetError, Result},
    file::metadata::FileMetaData,
    schema::types::{ColumnDescriptor, SchemaDescPtr, SchemaDescriptor, Type, TypePtr},
};

use super::super::binary::as_uuid;

pub(super) const SPARK_SCHEMA_KEY: &str = "org.apache.spark.sql.parquet.row.metadata";
const JULIAN_DAY_OF_1970: i128 = 2_440_588;
const NANOSECONDS_PER_DAY: i128 = 86_400_000_000_000;

/// What the target type takes of INT96 values.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    Microseconds,
    Nanoseconds,
    /// As `Nanoseconds`, and strings for values that no timestamp holds.
    Strings,
}

/// What a leaf needs after the library has read it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Leaf {
    Plain,
    Uuid,
    /// A string whose encoding the library does not check, such as JSON.
    UncheckedString,
    /// `padded`: it is required, so it has zeros where a struct around it is NULL.
    Int96 {
        unit: TimeUnit,
        zone: Option<Arc<str>>,
        padded: bool,
    },
    /// Parquet's milliseconds are unsigned, but Arrow's writer stores signed ones.
    Interval {
        signed: bool,
    },
}

impl Leaf {
    /// `from_arrow`: the file has an Arrow schema, which `data_type` reflects.
    fn new(column: &ColumnDescriptor, data_type: &DataType, from_arrow: bool) -> Self {
        match without_dictionaries(data_type) {
            DataType::Timestamp(unit, zone) if column.physical_type() == Physical::INT96 => Self::Int96 {
                unit: if from_arrow { unit } else { TimeUnit::Microsecond },
                zone,
                padded: column.max_def_level() > 0 && !column.self_type().is_optional(),
            },
            DataType::Interval(_) => Self::Interval { signed: from_arrow },
            DataType::FixedSizeBinary(16) if column.logical_type_ref() == Some(&LogicalType::Uuid) => Self::Uuid,
            other if other.is_string() && column.converted_type() != ConvertedType::UTF8 => Self::UncheckedString,
            _ => Self::Plain,
        }
    }
}

/// A top-level column.
#[derive(Debug, Clone)]
pub(super) struct FileColumn {
    /// As the library sees it.
    pub field: FieldRef,
    /// Index of its first leaf in the file.
    pub first_leaf: usize,
    pub leaves: Vec<Leaf>,
}

impl FileColumn {
    /// The field that describes the column's values.
    pub fn described(&self) -> Field {
        describe(&self.field, &mut self.leaves.iter())
    }

    /// Whether it has INT96 values that are described in microseconds.
    pub fn has_coarse_int96(&self) -> bool {
        self.leaves.iter().any(|leaf| matches!(leaf, Leaf::Int96 { unit: TimeUnit::Microsecond, .. }))
    }

    /// Changes to nanoseconds the INT96 leaves that have any in what the library has read.
    pub fn observe(&mut self, array: &ArrayRef) {
        for (leaf, values) in self.leaves.iter_mut().zip(leaf_arrays(array)) {
            if let Leaf::Int96 { unit, .. } = leaf
                && has_nanoseconds(values.as_fixed_size_binary())
            {
                *unit = TimeUnit::Nanosecond;
            }
        }
    }

    /// Finishes what the library has read as `field`. INT96 values keep their nanoseconds unless `target` is a coarser
    /// timestamp.
    pub fn finish(&self, field: &Field, array: &ArrayRef, target: &DataType) -> Result<(Field, ArrayRef), BadValue> {
        if self.leaves.iter().all(|leaf| *leaf == Leaf::Plain) {
            return Ok((field.clone(), Arc::clone(array)));
        }
        let targets = leaf_types(target);
        let has_nanoseconds = targets.iter().any(|leaf| matches!(leaf, DataType::Timestamp(TimeUnit::Nanosecond, _)));
        let has_timestamps = targets.iter().any(|leaf| matches!(leaf, DataType::Timestamp(..)));
        let wanted = if has_timestamps && !has_nanoseconds {
            Wanted::Microseconds
        } else if !has_timestamps && targets.iter().any(|leaf| leaf.is_string()) {
            Wanted::Strings
        } else {
            Wanted::Nanoseconds
        };
        finish(field, array, &mut self.leaves.iter(), wanted)
    }
}

/// The top-level columns of a file.
pub(super) fn columns(file: &FileMetaData) -> Result<Vec<FileColumn>> {
    let schema = parquet_to_arrow_schema(file.schema_descr(), file.key_value_metadata())?;
    let from_arrow = file.key_value_metadata().into_iter().flatten().any(|pair| pair.key == ARROW_SCHEMA_META_KEY);
    let (mut columns, mut first_leaf) = (Vec::new(), 0);
    for field in schema.fields() {
        let stored = file.schema_descr().columns().iter().skip(first_leaf);
        let types = leaf_types(field.data_type());
        let leaves = stored.zip(&types).map(|(column, data_type)| Leaf::new(column, data_type, from_arrow)).collect();
        columns.push(FileColumn { field: Arc::clone(field), first_leaf, leaves });
        first_leaf += types.len();
    }
    if first_leaf != file.schema_descr().num_columns() {
        return Err(ParquetError::General("its schema has a structure that is not supported".to_owned()));
    }
    Ok(columns)
}

/// Whether only its INT96 values can tell their unit. An Arrow schema states it, and Spark has only microseconds.
pub(super) fn lacks_int96_unit(file: &FileMetaData) -> bool {
    let mut pairs = file.key_value_metadata().into_iter().flatten();
    !pairs.any(|pair| pair.key == ARROW_SCHEMA_META_KEY || pair.key == SPARK_SCHEMA_KEY)
}

/// The schema with 12 plain bytes, which are encoded alike, in place of INT96 values and intervals.
pub(super) fn decoder_schema(schema: &SchemaDescriptor) -> Result<SchemaDescPtr> {
    fn rewrite(node: &TypePtr) -> Result<TypePtr> {
        match node.as_ref() {
            Type::GroupType { basic_info, fields } => {
                let fields = fields.iter().map(rewrite).collect::<Result<_>>()?;
                Ok(Arc::new(Type::GroupType { basic_info: basic_info.clone(), fields }))
            }
            Type::PrimitiveType { basic_info, physical_type, .. }
                if (*physical_type == Physical::INT96 || basic_info.converted_type() == ConvertedType::INTERVAL)
                    && basic_info.logical_type_ref() != Some(&LogicalType::Unknown) =>
            {
                let bytes = Type::primitive_type_builder(basic_info.name(), Physical::FIXED_LEN_BYTE_ARRAY);
                bytes.with_repetition(basic_info.repetition()).with_length(12).build().map(Arc::new)
            }
            Type::PrimitiveType { .. } => Ok(Arc::clone(node)),
        }
    }
    Ok(Arc::new(SchemaDescriptor::new(rewrite(&schema.root_schema_ptr())?)))
}

/// The type with its values' type in place of each dictionary.
pub(super) fn without_dictionaries(data_type: &DataType) -> DataType {
    match data_type {
        DataType::Dictionary(_, values) => values.as_ref().clone(),
        other => map_children(other, |child| child.clone().with_data_type(without_dictionaries(child.data_type()))),
    }
}

pub(super) fn map_children(data_type: &DataType, mut map: impl FnMut(&Field) -> Field) -> DataType {
    let mut map = |child: &FieldRef| Arc::new(map(child.as_ref()));
    match data_type {
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(map).collect()),
        DataType::List(item) => DataType::List(map(item)),
        DataType::LargeList(item) => DataType::LargeList(map(item)),
        DataType::ListView(item) => DataType::ListView(map(item)),
        DataType::LargeListView(item) => DataType::LargeListView(map(item)),
        DataType::FixedSizeList(item, size) => DataType::FixedSizeList(map(item), *size),
        DataType::Map(entries, sorted) => DataType::Map(map(entries), *sorted),
        other => other.clone(),
    }
}

/// In the order of a file's leaves.
fn leaf_types(data_type: &DataType) -> Vec<&DataType> {
    match nested_fields(data_type) {
        [] => vec![data_type],
        fields => fields.iter().flat_map(|field| leaf_types(field.data_type())).collect(),
    }
}

/// As [`leaf_types`].
fn leaf_arrays(array: &ArrayRef) -> Vec<ArrayRef> {
    if nested_fields(array.data_type()).is_empty() {
        return vec![Arc::clone(array)];
    }
    let data = array.to_data();
    data.child_data().iter().flat_map(|child| leaf_arrays(&make_array(child.clone()))).collect()
}

fn describe(field: &Field, leaves: &mut Iter<'_, Leaf>) -> Field {
    let with_type = |data_type: DataType| field.clone().with_data_type(data_type);
    if !nested_fields(field.data_type()).is_empty() {
        return with_type(map_children(field.data_type(), |child| describe(child, leaves)));
    }
    match leaves.next() {
        Some(Leaf::Uuid) => as_uuid(with_type(DataType::FixedSizeBinary(16))),
        Some(Leaf::Int96 { unit, zone, .. }) => with_type(DataType::Timestamp(*unit, zone.clone())),
        Some(Leaf::Interval { .. }) => with_type(DataType::Interval(IntervalUnit::MonthDayNano)),
        Some(Leaf::Plain | Leaf::UncheckedString) | None => field.clone(),
    }
}

fn finish(
    field: &Field,
    array: &ArrayRef,
    leaves: &mut Iter<'_, Leaf>,
    wanted: Wanted,
) -> Result<(Field, ArrayRef), BadValue> {
    let array = match nested_fields(array.data_type()) {
        [] => match leaves.next() {
            Some(Leaf::Uuid) => return Ok((as_uuid(field.clone()), Arc::clone(array))),
            Some(Leaf::Int96 { zone, padded, .. }) => {
                timestamps(array.as_fixed_size_binary(), zone.clone(), *padded, wanted)?
            }
            Some(Leaf::Interval { signed }) => intervals(array.as_fixed_size_binary(), *signed),
            Some(Leaf::UncheckedString) => check_strings(array)?,
            Some(Leaf::Plain) | None => Arc::clone(array),
        },
        fields => {
            let data = array.to_data();
            let (mut new_fields, mut new_data) = (Vec::new(), Vec::new());
            for (child, values) in fields.iter().zip(data.child_data()) {
                let (child, values) = finish(child, &make_array(values.clone()), leaves, wanted)
                    .map_err(|bad| BadValue { row: parent_row(array, bad.row), ..bad })?;
                new_fields.push(child);
                new_data.push(values.to_data());
            }
            let mut new_fields = new_fields.into_iter();
            let data_type = map_children(array.data_type(), |old| new_fields.next().unwrap_or_else(|| old.clone()));
            let rebuilt = data.into_builder().data_type(data_type).child_data(new_data).build();
            make_array(rebuilt.map_err(|error: ArrowError| BadValue { row: 0, message: error.to_string() })?)
        }
    };
    Ok((field.clone().with_data_type(array.data_type().clone()), array))
}

/// The row of a nested array that holds this index of its children.
fn parent_row(parent: &ArrayRef, index: usize) -> usize {
    fn find<O: OffsetSizeTrait>(offsets: &[O], index: usize) -> usize {
        offsets.partition_point(|offset| offset.as_usize() <= index).saturating_sub(1)
    }
    match parent.data_type() {
        DataType::List(_) => find(parent.as_list::<i32>().value_offsets(), index),
        DataType::LargeList(_) => find(parent.as_list::<i64>().value_offsets(), index),
        DataType::ListView(_) => find(parent.as_list_view::<i32>().value_offsets(), index),
        DataType::LargeListView(_) => find(parent.as_list_view::<i64>().value_offsets(), index),
        DataType::Map(..) => find(parent.as_map().value_offsets(), index),
        DataType::FixedSizeList(_, size) => index / (*size).max(1) as usize,
        _ => index,
    }
}

fn check_strings(array: &ArrayRef) -> Result<ArrayRef, BadValue> {
    let is_valid = |array: &ArrayRef| array.to_data().validate_full().is_ok();
    if is_valid(array) {
        return Ok(Arc::clone(array));
    }
    let row = (0..array.len()).find(|row| !is_valid(&array.slice(*row, 1))).unwrap_or(0);
    Err(BadValue { row, message: "the string is not valid UTF-8".to_owned() })
}

/// The little-endian integer at this position of three.
fn word(bytes: &[u8], position: usize) -> u32 {
    let at = position * 4;
    u32::from_le_bytes([bytes[at], bytes[at + 1], bytes[at + 2], bytes[at + 3]])
}

/// The nanoseconds since midnight of an INT96 value.
fn of_day(bytes: &[u8]) -> i64 {
    ((u64::from(word(bytes, 1)) << 32) | u64::from(word(bytes, 0))) as i64
}

/// Whether an INT96 value has digits below a microsecond.
fn has_nanoseconds(values: &FixedSizeBinaryArray) -> bool {
    values.iter().flatten().any(|bytes| of_day(bytes) % 1000 != 0)
}

/// An INT96 value in the form that Arrow gives a timestamp, for any year.
fn timestamp_text(mut since_1970: i128, of_day: i64) -> String {
    // Spark's microseconds since Julian day 0 overflow in the year 287564, which leaves a negative time of day.
    let lowest = i128::from(i64::MIN) * 1000;
    if of_day < 0 && (lowest - JULIAN_DAY_OF_1970 * NANOSECONDS_PER_DAY..lowest).contains(&since_1970) {
        since_1970 -= 2 * lowest;
    }
    let (year, month, day) = year_month_day(since_1970.div_euclid(NANOSECONDS_PER_DAY) as i64);
    let time = time64ns_to_time(since_1970.rem_euclid(NANOSECONDS_PER_DAY) as i64).unwrap_or_default();
    let rest = format!("-{month:02}-{day:02}T{time}");
    if (0..=9999).contains(&year) { format!("{year:04}{rest}") } else { format!("{year:+05}{rest}") }
}

/// Nanoseconds if they are wanted and hold every value. Otherwise microseconds, unless these drop digits that are wanted.
fn timestamps(
    values: &FixedSizeBinaryArray,
    zone: Option<Arc<str>>,
    padded: bool,
    wanted: Wanted,
) -> Result<ArrayRef, BadValue> {
    let since_1970 = |row: usize| {
        let bytes = values.value(row);
        if values.is_null(row) || (padded && bytes.iter().all(|byte| *byte == 0)) {
            return 0;
        }
        (i128::from(word(bytes, 2) as i32) - JULIAN_DAY_OF_1970) * NANOSECONDS_PER_DAY + i128::from(of_day(bytes))
    };
    let in_units = |unit: TimeUnit| -> Result<Vec<i64>, usize> {
        let (range, tick) = (timestamp_range(unit), i128::from(tick(unit)));
        let ticks = |row: usize| i64::try_from(since_1970(row).div_euclid(tick)).ok().filter(|it| range.contains(it));
        (0..values.len()).map(|row| ticks(row).ok_or(row)).collect()
    };
    let suffix = if zone.is_some() { "Z" } else { "" };
    let text = |row: usize| timestamp_text(since_1970(row), of_day(values.value(row))) + suffix;
    let strings = || -> ArrayRef {
        let texts = (0..values.len()).map(|row| values.is_valid(row).then(|| text(row)));
        Arc::new(texts.collect::<StringViewArray>())
    };
    let nulls = values.nulls().cloned();
    match (wanted != Wanted::Microseconds).then(|| in_units(TimeUnit::Nanosecond)) {
        Some(Ok(ticks)) => {
            return Ok(Arc::new(TimestampNanosecondArray::new(ticks.into(), nulls).with_timezone_opt(zone)));
        }
        Some(Err(row)) if has_nanoseconds(values) => {
            if wanted == Wanted::Strings {
                return Ok(strings());
            }
            let message = format!(
                "the column has nanoseconds, which reach only from 1677-09-21 to 2262-04-11, and this timestamp \
                 is out of that range; declare the type TIMESTAMP(6){TypeFlag} to drop them"
            );
            return Err(BadValue { row, message });
        }
        _ => {}
    }
    match in_units(TimeUnit::Microsecond) {
        Ok(ticks) => Ok(Arc::new(TimestampMicrosecondArray::new(ticks.into(), nulls).with_timezone_opt(zone))),
        Err(_) if wanted == Wanted::Strings => Ok(strings()),
        Err(row) => {
            let message = format!(
                "`{}` is out of range, since a timestamp holds the years -9999 to 99999; declare the column as \
                 TEXT{TypeFlag} to keep it",
                text(row)
            );
            Err(BadValue { row, message })
        }
    }
}

fn intervals(values: &FixedSizeBinaryArray, signed: bool) -> ArrayRef {
    let interval = |bytes: &[u8]| {
        let milliseconds = if signed { i64::from(word(bytes, 2) as i32) } else { i64::from(word(bytes, 2)) };
        IntervalMonthDayNano::new(word(bytes, 0) as i32, word(bytes, 1) as i32, milliseconds * 1_000_000)
    };
    Arc::new(values.iter().map(|bytes| bytes.map(interval)).collect::<IntervalMonthDayNanoArray>())
}

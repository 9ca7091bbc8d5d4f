//! The stored bounds of a file's zones, which decide many conditions before any chunk is read.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BooleanArray};
use arrow::compute::{is_null, nullif};
use arrow::datatypes::{DataType, Field, Schema, SchemaRef, UInt64Type};
use datafusion::common::pruning::PruningStatistics;
use datafusion::common::{Column, ScalarValue};
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::utils::collect_columns;
use datafusion::physical_optimizer::pruning::{PruningPredicate, PruningPredicateBuilder};
use vortex::array::arrays::StructArray;
use vortex::array::arrays::struct_::StructArrayExt;
use vortex::array::{ArrayRef as Encoded, VortexSessionExecute};
use vortex::dtype::DType;

use super::condition::{Summary, stored_integer};
use super::decode::decode;
use crate::cache::column_block::{Bounds, ZONE_ROWS, is_packable};
use crate::format::session::read_session;
use crate::scan::convert::is_exact;
use crate::scan::reader::PinnedFile;
use crate::schema::adapt::adapt;

/// The bounds of a column in a file's statistics, deleted rows included.
impl Summary for PinnedFile {
    fn bounds(&self, column: usize) -> Option<Bounds> {
        let known = self.entry.summary().columns.get(column)?;
        let (min, max) = (integer(known.min.as_ref()?)?, integer(known.max.as_ref()?)?);
        Some(Bounds { min, max, has_nulls: known.null_count > 0 })
    }
}

fn integer(value: &ScalarValue) -> Option<i64> {
    i64::try_from(stored_integer(value)?).ok()
}

/// Of one column, in the table's type. Whatever is missing or NULL is unknown.
#[derive(Default)]
pub(super) struct ZoneMap {
    min: Option<ArrayRef>,
    max: Option<ArrayRef>,
    null_counts: Option<ArrayRef>,
    integers: Vec<Option<Bounds>>,
    /// Long strings are cut, so these need not occur.
    strings: Vec<Option<(String, String)>>,
}

impl ZoneMap {
    /// From the stored table of a column that has `rows` rows of `dtype`, was `written` as one field and is `wanted` as another.
    pub(super) fn new(stored: Encoded, dtype: &DType, rows: u64, written: &Field, wanted: &Field) -> Self {
        let zones = stored.len();
        let Ok(table) = stored.execute::<StructArray>(&mut read_session().create_execution_ctx()) else {
            return Self::default();
        };
        // Its columns are named as calls of aggregate functions.
        let find = |call: &str| {
            let at = table.names().iter().position(|name| AsRef::<str>::as_ref(name).starts_with(call))?;
            Some(table.unmasked_field(at).clone())
        };
        let bound =
            |call: &str| decode(find(call).filter(|found| found.dtype().eq_ignore_nullability(dtype))?, written).ok();
        let counts = |call: &str| decode(find(call)?, &Field::new("count", DataType::UInt64, true)).ok();
        let adapted = |values: ArrayRef| {
            let values = adapt(&values, wanted).ok()?;
            if !wanted.data_type().is_floating() {
                return Some(values);
            }
            // The bounds leave NaN out, so a zone with one has none.
            let nans = counts("vortex.nan_count(")?;
            let has_nan: BooleanArray =
                nans.as_primitive_opt::<UInt64Type>()?.iter().map(|n| Some(n != Some(0))).collect();
            nullif(&values, &has_nan).ok()
        };
        let mut map = Self {
            min: bound("vortex.min(").or_else(|| bound("vortex.bounded_min(")).and_then(adapted),
            max: bound("vortex.max(").or_else(|| upper_bounds(find("vortex.bounded_max(")?, written)).and_then(adapted),
            null_counts: counts("vortex.null_count("),
            ..Self::default()
        };
        if is_packable(wanted.data_type()) {
            map.integers = (0..zones).map(|zone| map.integers_of(zone, rows)).collect();
        } else if wanted.data_type().is_string() {
            map.strings = (0..zones).map(|zone| map.strings_of(zone)).collect();
        }
        map
    }

    pub(super) fn values_of(&self, zone: usize) -> Option<(ScalarValue, ScalarValue)> {
        let value = |values: Option<&ArrayRef>| ScalarValue::try_from_array(values?, zone).ok();
        value(self.min.as_ref()).zip(value(self.max.as_ref()))
    }

    fn integers_of(&self, zone: usize, file_rows: u64) -> Option<Bounds> {
        let counts = self.null_counts.as_ref().and_then(|counts| counts.as_primitive_opt::<UInt64Type>());
        let nulls = counts.filter(|counts| counts.is_valid(zone)).map(|counts| counts.value(zone));
        if nulls == Some((file_rows - (zone * ZONE_ROWS) as u64).min(ZONE_ROWS as u64)) {
            return Some(Bounds { min: i64::MAX, max: i64::MIN, has_nulls: true });
        }
        let (min, max) = self.values_of(zone)?;
        Some(Bounds { min: integer(&min)?, max: integer(&max)?, has_nulls: nulls != Some(0) })
    }

    fn strings_of(&self, zone: usize) -> Option<(String, String)> {
        let (min, max) = self.values_of(zone)?;
        Some((min.try_as_str()??.to_owned(), max.try_as_str()??.to_owned()))
    }

    pub(super) fn bounds(&self, zone: u64) -> Option<Bounds> {
        *self.integers.get(zone as usize)?
    }

    pub(super) fn text_bounds(&self, zone: u64) -> Option<&(String, String)> {
        self.strings.get(zone as usize)?.as_ref()
    }

    pub(super) fn bytes(&self) -> usize {
        let arrays = [&self.min, &self.max, &self.null_counts].into_iter().flatten();
        let texts = self.strings.iter().flatten().map(|(min, max)| min.len() + max.len());
        let lists = size_of_val(self.integers.as_slice()) + size_of_val(self.strings.as_slice());
        arrays.map(|array| array.get_array_memory_size()).chain(texts).sum::<usize>() + lists
    }
}

/// The state of `bounded_max` is a struct, whose bound is NULL where no short one exists.
fn upper_bounds(states: Encoded, written: &Field) -> Option<ArrayRef> {
    let bound = Field::new("bound", written.data_type().clone(), true);
    let state = Field::new_struct("state", vec![bound, Field::new("unknown", DataType::Boolean, false)], true);
    let states = decode(states, &state).ok()?;
    nullif(states.as_struct_opt()?.column(0), &is_null(&states).ok()?).ok()
}

/// Prunes by a conjunct that the scan's own tests may not cover, such as a list of strings or a comparison of floats.
#[derive(Debug)]
pub(super) struct ZonePruner {
    pub(super) columns: Vec<usize>,
    predicate: PruningPredicate,
}

impl ZonePruner {
    pub(super) fn new(conjunct: &Arc<dyn PhysicalExpr>, table: &SchemaRef) -> Option<Self> {
        let columns: Vec<usize> = collect_columns(conjunct).iter().map(|column| column.index()).collect();
        let is_covered = |column: &usize| {
            let data_type = table.field(*column).data_type();
            is_packable(data_type) && !matches!(data_type, DataType::Decimal128(19.., _))
        };
        let is_float = |column: &usize| table.field(*column).data_type().is_floating();
        if columns.iter().all(is_covered) || !(is_exact(conjunct, table) || columns.iter().all(is_float)) {
            return None;
        }
        let builder = PruningPredicateBuilder::new().with_file_schema(Arc::clone(table));
        let predicate = builder.try_build(Arc::clone(conjunct)).ok()?;
        (!predicate.always_true()).then_some(Self { columns, predicate })
    }

    /// For each of a file's zones whether a row may pass, given the zone map of each of the pruner's columns.
    pub(super) fn prune(&self, table: &Schema, maps: &[Option<&ZoneMap>], zones: usize) -> Option<Vec<bool>> {
        let names = self.columns.iter().map(|column| table.field(*column).name().as_str());
        self.predicate.prune(&Zones { maps: names.zip(maps.iter().copied()).collect(), count: zones }).ok()
    }
}

struct Zones<'a> {
    maps: Vec<(&'a str, Option<&'a ZoneMap>)>,
    count: usize,
}

impl Zones<'_> {
    fn of(&self, column: &Column) -> Option<&ZoneMap> {
        self.maps.iter().find(|(name, _)| *name == column.name)?.1
    }
}

impl PruningStatistics for Zones<'_> {
    fn min_values(&self, column: &Column) -> Option<ArrayRef> {
        self.of(column)?.min.clone()
    }

    fn max_values(&self, column: &Column) -> Option<ArrayRef> {
        self.of(column)?.max.clone()
    }

    fn num_containers(&self) -> usize {
        self.count
    }

    fn null_counts(&self, column: &Column) -> Option<ArrayRef> {
        self.of(column)?.null_counts.clone()
    }

    /// Too many for the last zone, which is then never taken to be all NULL.
    fn row_counts(&self) -> Option<ArrayRef> {
        ScalarValue::UInt64(Some(ZONE_ROWS as u64)).to_array_of_size(self.count).ok()
    }

    fn contained(&self, _: &Column, _: &HashSet<ScalarValue>) -> Option<BooleanArray> {
        None
    }
}

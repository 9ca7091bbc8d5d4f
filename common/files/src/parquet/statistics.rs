//! Excludes row groups by their statistics, where those are certain to order values as the table does.
use std::{collections::HashSet, sync::Arc};

use ancho_core::{calendar::infinity, text_types::TextType};
use arrow::{
    array::{ArrayRef, BooleanArray, UInt64Array},
    datatypes::{DataType, Field, FieldRef, Schema},
};
use datafusion::{
    common::{Column, ScalarValue},
    physical_expr::{PhysicalExpr, split_conjunction, utils::reassign_expr_columns},
    physical_optimizer::pruning::{PruningPredicateBuilder, PruningStatistics},
};
use parquet::{
    arrow::arrow_reader::statistics::StatisticsConverter,
    basic::{ColumnOrder, SortOrder, Type as Physical},
    file::metadata::{ParquetMetaData, RowGroupMetaData},
};

use super::{super::binary::as_view, footer::Footer, leaves::Leaf};

/// For each row group, whether `predicate` may be true for one of its rows.
pub(super) fn possible_row_groups(
    footer: &Footer,
    columns: &[(usize, FieldRef)],
    predicate: &Arc<dyn PhysicalExpr>,
) -> Vec<bool> {
    let groups = footer.metadata.row_groups();
    let converters = columns.iter().filter_map(|(index, field)| converter(footer, *index, field)).collect();
    let statistics = Statistics { groups, converters };
    let schema = Arc::new(Schema::new(columns.iter().map(|(_, field)| Arc::clone(field)).collect::<Vec<_>>()));
    let mut possible = vec![true; groups.len()];
    // One by one, so that a condition on a column that the file lacks does not disable the others.
    for condition in split_conjunction(predicate) {
        let outcome = reassign_expr_columns(Arc::clone(condition), &schema)
            .and_then(|bound| PruningPredicateBuilder::new().with_file_schema(Arc::clone(&schema)).try_build(bound))
            .and_then(|pruning| pruning.prune(&statistics));
        for (possible, kept) in possible.iter_mut().zip(outcome.unwrap_or_default()) {
            *possible &= kept;
        }
    }
    possible
}

/// Whether the bounds of a column of dates or timestamps are infinite, or not known.
pub(super) fn may_have_infinite_times(footer: &Footer) -> bool {
    let groups = footer.metadata.row_groups();
    let times =
        footer.columns.iter().enumerate().filter(|(_, column)| infinity::of(column.field.data_type()).is_some());
    times.filter_map(|(index, column)| Some((column.first_leaf, converter(footer, index, &column.field)?))).any(
        |(leaf, column)| {
            let mut bounds = [column.row_group_mins(groups), column.row_group_maxes(groups)].into_iter().flatten();
            bounds.any(|bounds| infinity::occurs_in(&bounds)) || groups.iter().any(|group| lacks_bounds(group, leaf))
        },
    )
}

/// Whether a column may have values, but has no bounds.
fn lacks_bounds(group: &RowGroupMetaData, leaf: usize) -> bool {
    let statistics = group.column(leaf).statistics();
    let nulls = statistics.and_then(|known| known.null_count_opt()).unwrap_or(0);
    nulls < group.num_rows() as u64
        && statistics.and_then(|known| known.min_bytes_opt().zip(known.max_bytes_opt())).is_none()
}

/// Reads a column's statistics as values of `field`, if they can be trusted.
fn converter<'a>(footer: &'a Footer, index: usize, field: &'a Field) -> Option<StatisticsConverter<'a>> {
    let column = footer.columns.get(index)?;
    let data_type = field.data_type();
    let is_ordered = data_type.is_integer()
        || data_type.is_decimal()
        || data_type.is_string()
        || matches!(data_type, DataType::Date32 | DataType::Timestamp(..));
    let is_unchanged = column.leaves == [Leaf::Plain] && as_view(column.field.data_type()) == as_view(data_type);
    // Reading changes the spelling of a UUID.
    let is_unchanged = is_unchanged && TextType::of(field) != Some(TextType::Uuid);
    if !(is_ordered && is_unchanged && has_reliable_order(&footer.metadata, column.first_leaf)) {
        return None;
    }
    let schema = footer.metadata.file_metadata().schema_descr();
    let converter = StatisticsConverter::from_column_index(column.first_leaf, field, schema).ok()?;
    Some(converter.with_missing_null_counts_as_zero(false))
}

/// Old writers compared everything as signed, which is right for signed integers only.
fn has_reliable_order(metadata: &ParquetMetaData, leaf: usize) -> bool {
    let column = metadata.file_metadata().schema_descr().column(leaf);
    let is_signed_integer =
        matches!(column.physical_type(), Physical::INT32 | Physical::INT64) && column.sort_order() == SortOrder::SIGNED;
    let mut statistics = metadata.row_groups().iter().filter_map(|group| group.column(leaf).statistics());
    match metadata.file_metadata().column_order(leaf) {
        ColumnOrder::TYPE_DEFINED_ORDER(_) => {
            is_signed_integer || !statistics.any(|old| old.is_min_max_deprecated() && old.min_bytes_opt().is_some())
        }
        ColumnOrder::UNDEFINED => is_signed_integer,
        ColumnOrder::UNKNOWN => false,
    }
}

struct Statistics<'a> {
    groups: &'a [RowGroupMetaData],
    converters: Vec<StatisticsConverter<'a>>,
}

impl<'a> Statistics<'a> {
    fn of(&self, column: &Column) -> Option<&StatisticsConverter<'a>> {
        self.converters.iter().find(|converter| *converter.arrow_field().name() == column.name)
    }
}

impl PruningStatistics for Statistics<'_> {
    fn min_values(&self, column: &Column) -> Option<ArrayRef> {
        self.of(column)?.row_group_mins(self.groups).ok()
    }

    fn max_values(&self, column: &Column) -> Option<ArrayRef> {
        self.of(column)?.row_group_maxes(self.groups).ok()
    }

    fn num_containers(&self) -> usize {
        self.groups.len()
    }

    fn null_counts(&self, column: &Column) -> Option<ArrayRef> {
        Some(Arc::new(self.of(column)?.row_group_null_counts(self.groups).ok()?))
    }

    fn row_counts(&self) -> Option<ArrayRef> {
        Some(Arc::new(UInt64Array::from_iter_values(self.groups.iter().map(|group| group.num_rows() as u64))))
    }

    fn contained(&self, _column: &Column, _values: &HashSet<ScalarValue>) -> Option<BooleanArray> {
        None
    }
}

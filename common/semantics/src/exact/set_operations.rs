//! The result types of `INTERSECT` and `EXCEPT`. DataFusion plans them as joins, which would have the types of the left input.
use std::{collections::HashSet, slice, sync::Arc};

use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType, TimeUnit};
use datafusion::{
    common::{JoinType, NullEquality},
    error::Result,
    logical_expr::{Distinct, Expr, Join, LogicalPlan, cast, type_coercion::binary::type_union_coercion},
};

use super::{
    floats,
    former_set_operations::is_former,
    narrow_decimals::widened,
    operands::{Usage, element_type, projected, widens, with_element_type},
};

/// Whether the join is an `INTERSECT` or an `EXCEPT`. In a plan that was just bound, no other has this form.
pub fn is_set_operation(join: &Join) -> bool {
    matches!(join.join_type, JoinType::LeftSemi | JoinType::LeftAnti)
        && join.null_equality == NullEquality::NullEqualsNull
        && join.left.schema().fields().len() == join.right.schema().fields().len()
}

/// If the join is a set operation, casts the columns of its left input to the types of both. Returns whether it did.
/// In one that 0.3.0 stored, only the `computed` columns are cast.
pub(super) fn widen_result(join: &mut Join, computed: &HashSet<String>) -> Result<bool> {
    if !is_set_operation(join) {
        return Ok(false);
    }
    let [left, right] = [&join.left, &join.right].map(|input| Arc::clone(input.schema()));
    let is_former = is_former(join);
    convert_left(join, &|index, column| {
        let own = Some(left.field(index)).filter(|own| !is_former || computed.contains(own.name()))?.data_type();
        let result = result_type(own, right.field(index).data_type()).filter(|result| result != own)?;
        Some(cast(column, result))
    })
}

/// For a column's position and a reference to it, its new value, if any.
pub type Conversion<'a> = &'a dyn Fn(usize, Expr) -> Option<Expr>;

/// Converts columns of a branch, under the same names. Returns whether it changed one.
///
/// # Errors
/// A new value is not well typed.
pub fn convert_branch(branch: &mut Arc<LogicalPlan>, value: Conversion<'_>) -> Result<bool> {
    let columns = branch.schema().columns().into_iter().map(Expr::Column).enumerate();
    let row = columns.map(|(index, column)| value(index, column.clone()).unwrap_or(column)).collect();
    let converted = projected(Arc::clone(branch), row)?;
    let is_changed = !Arc::ptr_eq(branch, &converted);
    *branch = converted;
    Ok(is_changed)
}

/// The same for the left input of a set operation: below its `DISTINCT`, since a cast may make values equal.
///
/// # Errors
/// A new value is not well typed.
pub fn convert_left(join: &mut Join, value: Conversion<'_>) -> Result<bool> {
    let LogicalPlan::Distinct(Distinct::All(rows)) = join.left.as_ref() else {
        return convert_branch(&mut join.left, value);
    };
    let mut rows = Arc::clone(rows);
    let is_changed = convert_branch(&mut rows, value)?;
    if is_changed {
        join.left = Arc::new(LogicalPlan::Distinct(Distinct::All(rows)));
    }
    Ok(is_changed)
}

/// As for a union, except that every value of `own` must fit. `None` keeps `own`.
pub(super) fn result_type(own: &DataType, other: &DataType) -> Option<DataType> {
    if own == other {
        return None;
    }
    if own.is_list() && other.is_list() {
        let (mine, theirs) = (element_type(own), element_type(other));
        return result_type(mine, theirs).filter(|_| !mine.is_null()).map(|element| with_element_type(own, element));
    }
    match (own, other) {
        (DataType::Null, _) => Some(other.clone()).filter(widens),
        (DataType::Date32, DataType::Timestamp(_, zone)) => {
            Some(DataType::Timestamp(TimeUnit::Microsecond, zone.clone()))
        }
        (DataType::Timestamp(unit, None), DataType::Timestamp(_, zone)) => {
            Some(DataType::Timestamp(*unit, zone.clone()))
        }
        _ if !own.is_numeric() || !other.is_numeric() => None,
        _ if own.is_floating() && !other.is_floating() => None,
        _ => floats::target(own, slice::from_ref(other), Usage::Common)
            .or_else(|| with_room_for(own, type_union_coercion(&widened(own), &widened(other))?)),
    }
}

/// A decimal of the greatest precision gives up digits after the point, which only the other input has.
pub fn with_room_for(own: &DataType, common: DataType) -> Option<DataType> {
    let digits = match widened(own) {
        DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale) => {
            i16::from(precision) - i16::from(scale)
        }
        // A byte holds about 2.4 digits.
        _ => i16::try_from((own.primitive_width()? * 5).div_ceil(2)).ok()?,
    };
    let room = |precision: u8| i8::try_from(i16::from(precision) - digits).ok();
    Some(match common {
        DataType::Decimal128(all @ DECIMAL128_MAX_PRECISION, scale) => DataType::Decimal128(all, scale.min(room(all)?)),
        DataType::Decimal256(all @ DECIMAL256_MAX_PRECISION, scale) => DataType::Decimal256(all, scale.min(room(all)?)),
        other => other,
    })
}

//! Gives set operations and `VALUES` their final types before anything is bound to their columns.
//!
//! Until type coercion, DataFusion takes those of the first branch.
use std::sync::Arc;

use ancho_core::{dialect::Declared, tree::Tree};
use ancho_semantics::{
    exact::set_operations::{convert_branch, convert_left, is_set_operation, with_room_for},
    functions::postgresql::Function,
};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::{
    common::{DFSchema, tree_node::Transformed},
    error::Result,
    logical_expr::{Distinct, Expr as Planned, Join, LogicalPlan, LogicalPlanBuilder, Union, Values, cast},
};

use super::{
    numbers::{promotion, replace, type_of},
    quoted_numbers,
};
use crate::logical::text_types::declared;

/// Types the set operations and `VALUES` at the top of a plan. A view ends in a projection, so it keeps its own types.
pub(crate) fn type_set_operations(plan: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let is_passed = match &plan {
        LogicalPlan::Values(list) => return Ok(with_all_digits(list)?.map_or(Transformed::no(plan), Transformed::yes)),
        LogicalPlan::Join(join) => is_set_operation(join),
        LogicalPlan::Distinct(Distinct::All(_))
        | LogicalPlan::Limit(_)
        | LogicalPlan::Sort(_)
        | LogicalPlan::SubqueryAlias(_)
        | LogicalPlan::Union(_) => true,
        _ => false,
    };
    if !is_passed {
        return Ok(Transformed::no(plan));
    }
    let typed = plan.map_children(type_set_operations)?;
    let is_changed = typed.transformed;
    let is_char = |field: &FieldRef| matches!(Declared::of(field), Some(Declared::Char(_)));
    let has_chars = typed.data.inputs().iter().any(|input| input.schema().fields().iter().any(is_char));
    let shared = if has_chars { declared::of_columns(&typed.data) } else { Vec::new() };
    typed.transform_data(|plan| match plan {
        LogicalPlan::Union(mut union) => {
            let mut is_changed = read_quoted_numbers(&mut union.inputs)? || is_changed;
            let schemas = Vec::from_iter(union.inputs.iter().map(|input| Arc::clone(input.schema())));
            for (input, own) in union.inputs.iter_mut().zip(&schemas) {
                let value = |index, column| with_common_type(column, index, own, &schemas, &shared, |_, to| Some(to));
                is_changed |= convert_branch(input, &value)?;
            }
            let union = if is_changed { Union::try_new_with_loose_types(union.inputs)? } else { union };
            Ok(Transformed::new_transformed(LogicalPlan::Union(union), is_changed))
        }
        mut other => {
            let mut is_changed = is_changed;
            if let LogicalPlan::Join(join) = &mut other {
                is_changed |= type_inputs(join)?;
            }
            Ok(if is_changed { Transformed::yes(other.recompute_schema()?) } else { Transformed::no(other) })
        }
    })
}

/// Of an `INTERSECT` or an `EXCEPT`. Returns whether it changed one.
fn type_inputs(join: &mut Join) -> Result<bool> {
    let schemas = [&join.left, &join.right].map(|input| Arc::clone(input.schema()));
    let [left, right] = &schemas;
    let is_changed =
        convert_left(join, &|index, column| match [left, right].map(|own| own.field(index).data_type()) {
            // Unlike a union, the join would keep a NULL untyped.
            [DataType::Null, other] if !other.is_null() => Some(cast(column, other.clone())),
            _ => with_common_type(column, index, left, &schemas, &[], with_room_for),
        })?;
    // No result comes from the right, and only a float makes other numbers equal.
    let to_float = |_: &DataType, to: DataType| Some(to).filter(DataType::is_floating);
    let value = |index, column| with_common_type(column, index, right, &schemas, &[], to_float);
    Ok(convert_branch(&mut join.right, &value)? || is_changed)
}

/// Returns whether it changed a branch.
fn read_quoted_numbers(branches: &mut [Arc<LogicalPlan>]) -> Result<bool> {
    let schemas = Vec::from_iter(branches.iter().map(|branch| Arc::clone(branch.schema())));
    let mut is_changed = false;
    for branch in branches {
        let plan = Arc::clone(branch);
        is_changed |= convert_branch(branch, &|index, _| quoted_numbers::in_branch(&plan, index, &schemas))?;
    }
    Ok(is_changed)
}

/// `None` unless DataFusion has made a decimal of a float or a string. A written cast of a float goes through text.
fn with_all_digits(list: &Values) -> Result<Option<LogicalPlan>> {
    let none = DFSchema::empty();
    let float_of = |cell: &Planned| match cell {
        Planned::Cast(to) if to.field.data_type().is_decimal() => {
            Some(type_of(&to.expr, &none)).filter(DataType::is_floating)
        }
        _ => None,
    };
    let widest = |column: usize| list.values.iter().filter_map(|row| float_of(&row[column])).max();
    let floats: Vec<Option<DataType>> = (0..list.schema.fields().len()).map(widest).collect();
    if floats.iter().all(Option::is_none)
        && list.values.iter().flatten().all(|cell| quoted_numbers::in_cell(cell).is_none())
    {
        return Ok(None);
    }
    let mut rows = list.values.clone();
    for (cell, float) in rows.iter_mut().flat_map(|row| row.iter_mut().zip(&floats)) {
        let Some(float) = float else {
            replace(cell, |value| quoted_numbers::in_cell(&value).unwrap_or(value));
            continue;
        };
        replace(cell, |value| match value {
            Planned::Cast(added) => cast(*added.expr, float.clone()),
            other => cast(other, float.clone()),
        });
    }
    LogicalPlanBuilder::values(rows)?.build().map(Some)
}

/// A column of `branch`, if it must be converted. `shared`: for each column, the declared type that all branches have.
/// `target` chooses a type, given the column's own and the common one.
fn with_common_type(
    column: Planned,
    index: usize,
    branch: &DFSchema,
    branches: &[Arc<DFSchema>],
    shared: &[Option<Declared>],
    target: fn(&DataType, DataType) -> Option<DataType>,
) -> Option<Planned> {
    let (own, all) = (branch.field(index), || branches.iter().filter_map(|branch| branch.fields().get(index)));
    // Otherwise one branch's padding would apply to all.
    if matches!(Declared::of(own), Some(Declared::Char(_)))
        && shared.get(index).is_none_or(Option::is_none)
        && all().any(|other| Declared::of(other) != Declared::of(own))
    {
        return Some(Function::Text.call(vec![column]));
    }
    let types: Vec<DataType> = all().map(|field| field.data_type().clone()).collect();
    let own = own.data_type();
    target(own, promotion(&types)(own)?).filter(|to| to != own).map(|to| cast(column, to))
}

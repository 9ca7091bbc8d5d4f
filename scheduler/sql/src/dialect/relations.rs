//! Gives set operations and `VALUES` their final types before anything is bound to their columns.
//!
//! Until type coercion, DataFusion takes those of the first branch.
use std::sync::Arc;

use ancho_core::{dialect::Declared, tree::Tree};
use ancho_semantics::functions::postgresql::Function;
use arrow::datatypes::{DataType, FieldRef};
use datafusion::{
    common::{DFSchema, NullEquality, tree_node::Transformed},
    error::Result,
    logical_expr::{Distinct, Expr as Planned, LogicalPlan, LogicalPlanBuilder, Projection, Union, Values, cast},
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
        // `INTERSECT` and `EXCEPT`.
        LogicalPlan::Join(join) => join.null_equality == NullEquality::NullEqualsNull,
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
            let is_changed = read_quoted_numbers(&mut union.inputs)? || is_changed;
            let schemas: Vec<_> = union.inputs.iter().map(|input| Arc::clone(input.schema())).collect();
            let (mut inputs, mut is_changed) = (Vec::new(), is_changed);
            for input in union.inputs {
                let input = with_common_types(Arc::unwrap_or_clone(input), &schemas, &shared)?;
                is_changed |= input.transformed;
                inputs.push(Arc::new(input.data));
            }
            let union = if is_changed {
                Union::try_new_with_loose_types(inputs)?
            } else {
                Union { inputs, schema: union.schema }
            };
            Ok(Transformed::new_transformed(LogicalPlan::Union(union), is_changed))
        }
        other => {
            let plan = if is_changed { other.recompute_schema()? } else { other };
            let LogicalPlan::Join(join) = &plan else { return Ok(Transformed::no(plan)) };
            let schemas = [Arc::clone(join.left.schema()), Arc::clone(join.right.schema())];
            with_common_types(plan, &schemas, &[])
        }
    })
}

/// Returns whether it changed a branch.
fn read_quoted_numbers(branches: &mut [Arc<LogicalPlan>]) -> Result<bool> {
    let schemas = Vec::from_iter(branches.iter().map(|branch| Arc::clone(branch.schema())));
    let mut is_changed = false;
    for branch in branches {
        let plan: &LogicalPlan = branch;
        let read = with_columns(plan.clone(), &|index, _| quoted_numbers::in_branch(plan, index, &schemas))?;
        if read.transformed {
            *branch = Arc::new(read.data);
            is_changed = true;
        }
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

/// `shared`: for each column, the declared type that all branches have.
fn with_common_types(
    plan: LogicalPlan,
    branches: &[Arc<DFSchema>],
    shared: &[Option<Declared>],
) -> Result<Transformed<LogicalPlan>> {
    let (schema, is_join) = (Arc::clone(plan.schema()), matches!(plan, LogicalPlan::Join(_)));
    with_columns(plan, &|index, column| {
        let (own, all) = (schema.field(index), || branches.iter().filter_map(|branch| branch.fields().get(index)));
        // Otherwise one branch's padding would apply to all.
        if matches!(Declared::of(own), Some(Declared::Char(_)))
            && shared.get(index).is_none_or(Option::is_none)
            && all().any(|other| Declared::of(other) != Declared::of(own))
        {
            return Some(Function::Text.call(vec![column]));
        }
        let types: Vec<DataType> = all().map(|field| field.data_type().clone()).collect();
        let of_null = types.iter().find(|other| is_join && own.data_type().is_null() && !other.is_null());
        promotion(&types)(own.data_type()).or(of_null.cloned()).map(|common| cast(column, common))
    })
}

/// The plan with other values for some of its columns, under the same names.
fn with_columns(
    plan: LogicalPlan,
    value: &dyn Fn(usize, Planned) -> Option<Planned>,
) -> Result<Transformed<LogicalPlan>> {
    let columns = plan.schema().columns().into_iter().enumerate();
    let values = Vec::from_iter(columns.map(|(index, column)| match value(index, Planned::Column(column.clone())) {
        Some(value) => value.alias_qualified(column.relation, column.name),
        None => Planned::Column(column),
    }));
    if values.iter().all(|value| matches!(value, Planned::Column(_))) {
        return Ok(Transformed::no(plan));
    }
    Ok(Transformed::yes(LogicalPlan::Projection(Projection::try_new(values, Arc::new(plan))?)))
}

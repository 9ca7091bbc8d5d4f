//! The values that a statement gives the parameters of its template.
use ancho_core::sql_text::{List, Shape};
use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch},
    compute::cast,
    datatypes::{DataType, Schema},
};
use datafusion::common::ScalarValue;

/// There are none if one is not exactly a value of its parameter's type.
pub(super) struct Values {
    /// One for each parameter. Those that stand for an item of the list have the first.
    pub(super) all: Vec<ScalarValue>,
    /// For each of those, its value in each item.
    pub(super) items: Vec<Vec<ScalarValue>>,
}

impl Values {
    /// `bound` has one row, with a value for each placeholder.
    pub(super) fn of(shape: &Shape, bound: Option<&RecordBatch>, parameters: &Schema) -> Option<Self> {
        let literals = Self::of_literals(shape, parameters)?;
        match bound {
            Some(bound) => literals.after_row(shape, (bound, 0), parameters),
            None => Some(literals),
        }
    }

    /// The values of a bound row, and then these, which are those of the literals.
    pub(super) fn after_row(
        &self,
        shape: &Shape,
        (bound, row): (&RecordBatch, usize),
        parameters: &Schema,
    ) -> Option<Self> {
        let (mut all, mut items) = (Vec::with_capacity(parameters.fields().len()), Vec::new());
        for (at, (column, field)) in bound.columns().iter().zip(parameters.fields().iter()).enumerate() {
            if shape.list.as_ref().is_some_and(|list| list.parameters.contains(&at)) {
                let elements = elements(column, row, field.data_type())?;
                all.push(elements.first()?.clone());
                items.push(elements);
            } else if column.data_type() == field.data_type() {
                all.push(ScalarValue::try_from_array(column, row).ok()?);
            } else {
                return None;
            }
        }
        all.extend_from_slice(&self.all);
        items.extend_from_slice(&self.items);
        Some(Self { all, items })
    }

    /// Those of the parameters after the placeholders.
    pub(super) fn of_literals(shape: &Shape, parameters: &Schema) -> Option<Self> {
        let typed = shape.literals.iter().zip(parameters.fields().iter().skip(shape.placeholders));
        let mut all = typed.map(|(literal, field)| literal.exactly(field.data_type())).collect::<Option<Vec<_>>>()?;
        let mut items = Vec::new();
        if let Some(list) = shape.list.as_ref().filter(|list| !list.is_bound()) {
            for (index, at) in list.parameters.clone().enumerate() {
                let column = column_of(list, index, parameters.fields().get(at)?.data_type())?;
                all.push(column.first()?.clone());
                items.push(column);
            }
        }
        Some(Self { all, items })
    }
}

/// One value of each item of a list of literals.
fn column_of(list: &List, index: usize, wanted: &DataType) -> Option<Vec<ScalarValue>> {
    // An array has a type of its own, which no column changes: its strings are not dates.
    if list.is_array && !wanted.is_integer() && !wanted.is_string() {
        return None;
    }
    list.literals.iter().skip(index).step_by(list.parameters.len()).map(|literal| literal.exactly(wanted)).collect()
}

/// The elements of the list in a row. None of them is NULL.
fn elements(lists: &ArrayRef, row: usize, wanted: &DataType) -> Option<Vec<ScalarValue>> {
    let given = lists.as_list_opt::<i32>().filter(|lists| lists.is_valid(row))?.value(row);
    let from = given.data_type();
    let is_alike =
        from == wanted || (from.is_integer() && wanted.is_integer()) || (from.is_string() && wanted.is_string());
    if !is_alike {
        return None;
    }
    // An integer that does not fit becomes NULL.
    let values = cast(&given, wanted).ok().filter(|values| values.logical_null_count() == 0)?;
    (0..values.len()).map(|row| ScalarValue::try_from_array(&values, row).ok()).collect()
}
